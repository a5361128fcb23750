//! The replicas of a shard, found by the files that its processes get.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use mako_raft::config::members::{MemberTable, Version};
use mako_raft::config::topology::{Process, Role};
use mako_raft::config::{self, Configuration};
use mako_raft::helper::certificates;
use mako_raft::helper::status::control_socket::location;
use mako_raft::helper::status::identity::Identity;
use mako_raft::shard::report::Report;
use mako_raft::tls::StatusClient;
use mako_raft::types::tls::StatusTls;

use crate::arguments::Shard;
use crate::ask::{self, Address, Failure, Socket};
use crate::reported::Reported;
use crate::status::printable;
use crate::{operator, Unfinished};

/// In the paths of `raft.tls`, this name selects the certificate for clients of the status port.
pub const CLIENT_CERTIFICATE: &str = "client";

/// Twice the time that a replica takes to report that its event loop does not answer.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// If the first way to reach a replica has not answered by then, the next is tried as well.
const HEAD_START: Duration = Duration::from_millis(500);

type Https = Result<Option<Arc<StatusClient>>, String>;

/// A shard as its files have it.
#[derive(Clone)]
pub struct Replicas {
    pub configuration: Arc<Configuration>,
    https: Arc<OnceLock<Https>>,
    /// The status of a process is accepted whatever its shard's fingerprint is.
    is_any_shard: bool,
}

impl Replicas {
    /// Reads the files and the environment as the library does, or a replica's description.
    pub fn of(shard: &Shard) -> Result<Self, Unfinished> {
        crate::shard_source::load(&shard.files).map(Self::new)
    }

    /// The shard's files. There are none if the configuration comes from a replica.
    pub fn files(&self) -> &[String] {
        &self.configuration.arguments.files
    }

    /// The replica whose data directory or control socket was given in place of files.
    pub fn origin(&self) -> Option<&str> {
        self.files().is_empty().then_some(&self.configuration.arguments.process)
    }

    /// The origin's socket is its own, and so is its status port on its host.
    fn configuration_of(&self, process: &Process) -> Arc<Configuration> {
        let mut configuration = self.configuration.clone();
        if let Some(origin) = self.origin().filter(|&origin| origin != process.name) {
            let settings = &mut Arc::make_mut(&mut configuration).settings;
            settings.control_socket.take_if(|place| !place.is_per_process());
            if self
                .process(origin)
                .is_ok_and(|origin| origin.host_address() == process.host_address())
            {
                settings.control_port = None;
            }
        }
        configuration
    }

    pub fn new(configuration: Configuration) -> Self {
        Self { configuration: Arc::new(configuration), https: Arc::default(), is_any_shard: false }
    }

    /// Whichever shard runs at these addresses. Commands are never sent to it.
    pub fn of_any_shard(&self) -> Self {
        Self { is_any_shard: true, ..self.clone() }
    }

    /// A warning for each host whose failure takes more than one voter away.
    pub fn shared_hosts(&self) -> Vec<String> {
        let voters = || self.processes().iter().filter(|it| it.role == Role::Voter);
        let warning = |first: &Process| {
            let host = first.host_address();
            let neighbours = voters().filter(|it| it.host_address() == host);
            let names: Vec<&str> = neighbours.map(|it| it.name.as_str()).collect();
            (names.len() > 1 && names[0] == first.name && !host.is_loopback()).then(|| {
                let (names, host) = (names.join(" and "), &first.host);
                printable(&format!(
                    "the voters {names} share the host {host} and would fail together; give each \
                     voter a machine of its own"
                ))
            })
        };
        voters().filter_map(warning).collect()
    }

    pub fn table(&self) -> Arc<MemberTable> {
        self.configuration.topology.member_table()
    }

    /// The same shard with the members that a replica reports, if those are newer. The members of a
    /// live shard also replace those of another lineage, whose version says nothing about them.
    pub fn updated_by(&self, status: &Report) -> Self {
        let own = self.table();
        let lineage = status.lineage().and_then(|it| u64::from_str_radix(&it.id, 16).ok());
        let is_foreign = is_in_live_shard(status)
            && own.owner().zip(lineage).is_some_and(|(owner, lineage)| owner != lineage as u32);
        // The files of a named shard may have been rendered for another size.
        let has_other_files =
            |table: &MemberTable| status.shard_name.is_some() && table.shard != own.shard;
        match reported_table(status) {
            Some(table) if has_other_files(&table) => self.with(Arc::new(table)),
            Some(table) if is_foreign || table.supersedes(&own) => self.with(Arc::new(table)),
            None if is_foreign => self.as_written(),
            _ => self.clone(),
        }
    }

    /// The shard without any member table, if it has a name or the files are its original ones.
    pub fn as_written(&self) -> Self {
        let own = self.table();
        match config::members::written_in(&self.configuration.arguments.files) {
            Ok(written) if self.is_named() && written != own => self.with(written),
            Ok(written) if !own.is_seed() && written.shard == own.shard => self.with(written),
            _ => self.clone(),
        }
    }

    pub fn is_named(&self) -> bool {
        self.configuration.settings.shard_name.is_some()
    }

    fn with(&self, table: Arc<MemberTable>) -> Self {
        let first = table.members[0].id;
        Self::new(self.configuration.with_members(table, first))
    }

    /// Tells the operator if the files do not have the members of `table`.
    pub fn note_if_stale(&self, table: &MemberTable) {
        let files = &self.configuration.arguments.files;
        if config::members::written_in(files)
            .is_ok_and(|written| written.layout() != table.layout())
        {
            crate::complain(match self.is_named() {
                true => "warning: the files list other members than the shard has; see mako-raft member list",
                false => "warning: the members have changed; update the file with mako-raft member list -o",
            });
        }
    }

    /// `None` if the status ports speak HTTP. Any certificate on this machine serves as the client's.
    fn load_https(&self) -> Https {
        if let Some(name) = operator::name() {
            return operator::client(&self.configuration, name).map(|it| Some(Arc::new(it)));
        }
        let mode = self.configuration.settings.tls.status;
        let processes = self.processes().iter().map(|process| process.name.as_str());
        let names = [CLIENT_CERTIFICATE].into_iter().chain(processes);
        let files = names.filter_map(|name| certificates::files(&self.configuration, name));
        let files = files.filter(|_| mode != StatusTls::Off);
        let clients =
            files.map(|files| StatusClient::load(&files, mode == StatusTls::Mutual).map(Arc::new));
        clients
            .reduce(|first, next| first.or_else(|error| next.or(Err(error))))
            .transpose()
            .map_err(|error| error.to_string())
    }

    fn https(&self) -> Result<Option<Arc<StatusClient>>, Failure> {
        self.https.get_or_init(|| self.load_https()).clone().map_err(Failure::Unreached)
    }

    fn status_at(
        &self,
        process: &Process,
        address: (&str, u16),
        timeout: Duration,
    ) -> Result<Reported, Failure> {
        let client = self.https()?;
        let subject = certificates::subject(&self.configuration, process);
        let https = client.as_deref().map(|client| (client, &subject));
        let identity = Identity::of(&self.configuration, process.id);
        let identity = if self.is_any_shard { identity.in_any_shard() } else { identity };
        ask::status_at(&identity, address, https, timeout)
    }

    pub fn processes(&self) -> &[Process] {
        &self.configuration.topology.processes
    }

    /// The voter or learner with this name.
    pub fn process(&self, name: &str) -> Result<&Process, Unfinished> {
        let processes = || self.processes().iter();
        processes().find(|process| process.name == name).ok_or_else(|| {
            let names: Vec<&str> = processes().map(|process| process.name.as_str()).collect();
            let known = names.join(", ");
            Unfinished::Arguments(format!("unknown process {name:?}; expected one of {known}"))
        })
    }

    /// The voting process of this name.
    pub fn voter(&self, name: &str) -> Result<&Process, Unfinished> {
        let voters = || self.processes().iter().filter(|process| process.role == Role::Voter);
        voters().find(|process| process.name == name).ok_or_else(|| {
            let names: Vec<&str> = voters().map(|process| process.name.as_str()).collect();
            let known = names.join(", ");
            Unfinished::Arguments(format!(
                "{name:?} is not a voting process; expected one of {known}"
            ))
        })
    }

    /// The control socket of `process` on this machine, and the status that it shows there. Here and
    /// below, `--operator` takes the status ports on all machines instead.
    pub fn control_socket(&self, process: &Process) -> Result<(Socket, Reported), Unfinished> {
        self.find_socket(process, STATUS_TIMEOUT).map_err(|failure| match failure {
            Failure::WrongReplica(why) => Unfinished::Failed(format!("{why}.")),
            Failure::Unreached(why) => not_here(&format!("{} accepts no", process.name), &why),
        })
    }

    /// The same for any replica on this machine. The first in the files that knows a leader is
    /// preferred, but a frozen one does not hold up the search.
    pub fn any_control_socket(&self) -> Result<(Socket, Reported), Unfinished> {
        let first = self.first_socket((|_| true, ""), STATUS_TIMEOUT)?;
        if is_in_live_shard(&first.1) {
            return Ok(first);
        }
        // That replica's table may be of another lineage, and lack the live shard's members.
        let mut candidates = vec![self.updated_by(&first.1), self.clone(), self.as_written()];
        candidates.dedup_by_key(|replicas| replicas.table().layout());
        let live = candidates.iter().find_map(|replicas| {
            replicas.first_socket((is_in_live_shard, "it knows no leader"), 2 * HEAD_START).ok()
        });
        Ok(live.unwrap_or(first))
    }

    /// The first suitable replica on this machine. `objection` says what is wrong with the others.
    pub fn first_socket(
        &self,
        (is_suitable, objection): (fn(&Report) -> bool, &'static str),
        timeout: Duration,
    ) -> Result<(Socket, Reported), Unfinished> {
        let attempt = |process: &Process| -> Attempt<_> {
            let (this, process) = (self.clone(), process.clone());
            // Replicas may share a path, and then its owner will do.
            let unreached = |failure: Failure| Failure::Unreached(failure.into());
            Box::new(move || {
                let found = this.find_socket(&process, timeout).map_err(unreached)?;
                let unsuitable = || Failure::Unreached(objection.to_owned());
                is_suitable(&found.1).then_some(found).ok_or_else(unsuitable)
            })
        };
        first_answer(self.processes().iter().map(attempt).collect(), timeout).map_err(|failures| {
            let mut reasons: Vec<String> = failures.into_iter().map(String::from).collect();
            reasons.dedup();
            not_here("No replica accepts", &reasons.join("; "))
        })
    }

    fn command_addresses(&self, process: &Process) -> Result<Vec<Address>, Failure> {
        if operator::name().is_none() {
            let paths = location::candidates(&self.configuration_of(process), process.id);
            return Ok(paths
                .map_err(Failure::Unreached)?
                .into_iter()
                .map(Address::Control)
                .collect());
        }
        let found = self.https()?.zip(self.status_port(process));
        let (client, port) =
            found.ok_or_else(|| Failure::Unreached("it has no status port".to_owned()))?;
        let subject = certificates::subject(&self.configuration, process);
        Ok(vec![Address::Remote { host: process.host_address(), port, client, subject }])
    }

    fn find_socket(
        &self,
        process: &Process,
        timeout: Duration,
    ) -> Result<(Socket, Reported), Failure> {
        let mut first_failure = None;
        for address in self.command_addresses(process)? {
            let socket = Socket { address, replica: Identity::of(&self.configuration, process.id) };
            match ask::status_within(&socket, timeout) {
                Ok(status) => return Ok((socket, status)),
                Err(failure) => first_failure = first_failure.or(Some(failure)),
            }
        }
        Err(first_failure
            .unwrap_or_else(|| Failure::Unreached("no control socket was found".into())))
    }

    /// What `process` says of itself, or why that is not known. Returns within `timeout`.
    pub fn status(&self, process: &Process, timeout: Duration) -> Result<Reported, String> {
        let (this, target) = (self.clone(), process.clone());
        let at_port = move || {
            let asked = match this.status_port(&target) {
                Some(port) => this.status_at(&target, (&target.host, port), timeout),
                None if this.origin().is_some() => {
                    let reason = "it was not found on this machine, and has no known status port";
                    Err(Failure::Unreached(reason.to_owned()))
                }
                None => Err(Failure::Unreached("it has no status port".to_owned())),
            };
            asked.or_else(|why| this.status_before_its_move(&target, timeout).ok_or(why))
        };
        // It may run here, with its port closed or taken by another program.
        let (this, target) = (self.clone(), process.clone());
        let at_socket = move || match this.find_socket(&target, timeout) {
            Ok((_, status)) => Ok(status),
            // A path in the files is normally another replica's on this machine.
            Err(failure) => Err(Failure::Unreached(failure.into())),
        };
        first_answer(vec![Box::new(at_port), Box::new(at_socket)], timeout)
            .map_err(|mut failures| failures.swap_remove(0).into())
    }

    /// Where the former files have `process`, if that is elsewhere. It may have been started there with the present ones.
    fn status_before_its_move(&self, process: &Process, timeout: Duration) -> Option<Reported> {
        let former = self.configuration.former.as_ref()?;
        let former = former.processes.iter().find(|former| former.id == process.id)?;
        let has_moved = former.peer_address() != process.peer_address();
        let ports = [self.status_port(former), self.status_port(process)].into_iter().flatten();
        let mut ports = ports.filter(|_| has_moved);
        ports.find_map(|port| self.status_at(process, (&former.host, port), timeout).ok())
    }

    fn status_port(&self, process: &Process) -> Option<u16> {
        let usual = self.configuration_of(process).status_port_of(process);
        match &self.configuration.settings.status_listen {
            None => usual,
            Some(places) => places.first().and_then(|(_, port)| port.or(usual)),
        }
    }

    /// What each process says, all asked at the same time.
    pub fn statuses(&self, timeout: Duration) -> Vec<(&Process, Result<Reported, String>)> {
        std::thread::scope(|scope| {
            let ask = |process| (process, scope.spawn(move || self.status(process, timeout)));
            let asked: Vec<_> = self.processes().iter().map(ask).collect();
            let gone = |_| Err("the request failed".to_owned());
            asked
                .into_iter()
                .map(|(process, it)| (process, it.join().unwrap_or_else(gone)))
                .collect()
        })
    }
}

/// The member table in a replica's status. Without a name, there is none before the first membership change.
pub fn reported_table(status: &Report) -> Option<MemberTable> {
    MemberTable::from_text(&status.membership.as_ref()?.table).ok()
}

/// The replica with this status belongs to a shard that has a leader.
pub fn is_in_live_shard(status: &Report) -> bool {
    is_member(status) && status.leader().is_some()
}

/// The replica with this status belongs to a shard, and has not been excluded from it.
pub fn is_member(status: &Report) -> bool {
    use mako_raft::shard::Role::{Halted, Removed, Replaced, Superseded, Unformed};
    status.replica.is_some()
        && !matches!(status.role(), Some(Unformed | Removed | Replaced | Superseded | Halted))
}

/// Ranks a replica's report of the members. The highest is the most reliable.
pub fn authority(status: &Report) -> (bool, Option<Version>, bool) {
    (is_in_live_shard(status), reported_table(status).map(|it| it.version), is_member(status))
}

fn not_here(subject: &str, reason: &str) -> Unfinished {
    let (reach, remedy) = (operator::reach(), operator::remedy());
    Unfinished::Failed(format!("{subject} commands {reach}: {reason}. {remedy}"))
}

type Attempt<T> = Box<dyn FnOnce() -> Result<T, Failure> + Send>;

/// Returns the first success, or else one failure for each attempt. An attempt starts when the one
/// before it has failed or has had its head start, and a wrong replica ends the search.
///
/// Attempts run on detached threads, because a name lookup or a trickling reply can outlast any
/// timeout on a socket.
fn first_answer<T: Send + 'static>(
    attempts: Vec<Attempt<T>>,
    timeout: Duration,
) -> Result<T, Vec<Failure>> {
    let deadline = Instant::now() + timeout;
    let count = attempts.len();
    let head_start = HEAD_START.min(timeout.div_f64(count as f64));
    let mut failures: Vec<_> =
        (0..count).map(|_| Failure::Unreached(ask::no_answer(timeout))).collect();
    let (sender, results) = mpsc::channel();
    let mut waiting = attempts.into_iter().enumerate();
    let mut failed = 0;
    while failed < count {
        if let Some((index, attempt)) = waiting.next() {
            let sender = sender.clone();
            std::thread::spawn(move || drop(sender.send((index, attempt()))));
        }
        let left = deadline.saturating_duration_since(Instant::now());
        match results.recv_timeout(if waiting.len() > 0 { head_start.min(left) } else { left }) {
            Ok((_, Ok(answer))) => return Ok(answer),
            Ok((_, Err(wrong @ Failure::WrongReplica(_)))) => return Err(vec![wrong]),
            Ok((index, Err(failure))) => (failures[index], failed) = (failure, failed + 1),
            Err(RecvTimeoutError::Timeout) if Instant::now() < deadline => {}
            Err(_) => break,
        }
    }
    Err(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endless() -> Attempt<u8> {
        Box::new(|| loop {
            std::thread::park();
        })
    }

    #[test]
    fn an_attempt_that_never_ends_neither_hides_the_next_nor_outlasts_the_timeout() {
        assert_eq!(first_answer(vec![endless(), Box::new(|| Ok(7))], STATUS_TIMEOUT).unwrap(), 7);
        let mut failures = first_answer(vec![endless()], Duration::from_millis(10)).unwrap_err();
        assert!(String::from(failures.remove(0)).starts_with("no answer within"));
    }
}
