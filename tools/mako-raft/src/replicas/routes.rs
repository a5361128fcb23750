//! The ways from this machine to one replica, and what the command has learned about them.
//!
//! The member table has the addresses at which the replicas reach each other. An operator may need
//! others, so `--address` and the addresses in the files stay in use when the table changes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use mako_raft::config::members::{self, Address, MemberTable};
use mako_raft::config::topology::{Process, Topology};
use mako_raft::config::Configuration;
use mako_raft::helper::status::control_socket::location;
use mako_raft::shard::certificates;
use mako_raft::shard::report::{Report, Role};
use mako_raft::types::members::HostAddress;
use mako_raft::types::tls::Subject;

use super::credentials;
use super::race::{first_answer, Attempt};
use super::{reported_table, Replicas};
use crate::ask::{self, Failure, Socket};
use crate::operator;
use crate::reported::Reported;

/// If the first way to reach a replica has not answered by then, the next is tried as well.
const HEAD_START: Duration = Duration::from_millis(500);
/// A timeout leaves room for this many requests, each with its handshakes.
const EXCHANGES: u32 = 4;
/// The time that a request is assumed to take until a replica has answered.
const ASSUMED_EXCHANGE: Duration = Duration::from_secs(1);

/// A way that works, and the status that came over it.
pub type Contact = (Socket, Reported);

/// What a contact is needed for. Only an operator can give commands at a status port.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Status,
    Commands,
}

/// All versions of one shard's members share this.
pub struct Routes {
    /// The status ports from `--address`, by process.
    given: BTreeMap<String, Address>,
    /// The members in the sections `site`, `process` and `host`.
    written: Option<Topology>,
    certificates: Option<PathBuf>,
    learned: Mutex<Learned>,
}

#[derive(Default)]
struct Learned {
    /// By process: the address that it claims as a member, and the status port at which it did so.
    answered: BTreeMap<String, (Address, Address)>,
    /// By process: its quickest answer.
    exchanges: BTreeMap<String, Duration>,
}

impl Routes {
    /// `shard` is the shard's number in its cluster.
    pub fn new(configuration: &Configuration, shard: Option<usize>) -> Self {
        let given = operator::addresses().iter().filter(|it| it.shard.or(shard) == shard);
        let (topology, files) = (&configuration.topology, &configuration.arguments.files);
        let written = match topology.table {
            None if !files.is_empty() => Some(topology.member_table()),
            _ => members::written_in(files).ok(),
        };
        Self {
            given: given.map(|it| (it.process.clone(), it.address.clone())).collect(),
            written: written.map(|it| Topology::of_table(it.clone(), it.members[0].id)),
            certificates: operator::certificates(shard),
            learned: Mutex::default(),
        }
    }

    pub fn written(&self) -> Option<Arc<MemberTable>> {
        self.written.as_ref().map(Topology::member_table)
    }

    /// The processes that have an `--address`.
    pub fn given(&self) -> impl Iterator<Item = &str> {
        self.given.keys().map(String::as_str)
    }

    /// `base`, and time for the distance to the farthest replica that has answered.
    pub fn scaled(&self, base: Duration) -> Duration {
        base.saturating_add(EXCHANGES * self.exchange().unwrap_or(ASSUMED_EXCHANGE))
    }

    pub fn head_start(&self) -> Duration {
        HEAD_START + self.exchange().unwrap_or_default()
    }

    fn exchange(&self) -> Option<Duration> {
        self.learned().exchanges.values().max().copied()
    }

    fn learned(&self) -> MutexGuard<'_, Learned> {
        self.learned.lock().expect("nothing panics under this lock")
    }

    /// Tries every way to `process`. Returns within `timeout`.
    pub fn reach(
        &self,
        shard: &Replicas,
        process: &Process,
        purpose: Purpose,
        timeout: Duration,
    ) -> Result<Contact, Failure> {
        let is_local = operator::name().is_none();
        let uses_ports = !is_local || purpose == Purpose::Status;
        let mut attempts =
            if uses_ports { self.port_attempts(shard, process, timeout) } else { Vec::new() };
        // The control socket of a replica on another machine is not worth a mention.
        let relevant = attempts.len().max(1);
        if is_local {
            let (shard, process) = (shard.clone(), process.clone());
            attempts.push(Box::new(move || shard.routes.at_socket(&shard, &process, timeout)));
        }
        first_answer(attempts, self.head_start(), timeout).map_err(|mut failures| {
            failures.truncate(relevant);
            Failure::join(failures)
        })
    }

    /// Asks a process of which only `--address` tells.
    pub fn reach_unlisted(
        &self,
        shard: &Replicas,
        name: &str,
        timeout: Duration,
    ) -> Option<Contact> {
        let (shard, port) = (shard.clone(), self.given.get(name)?.clone());
        let others = shard.processes().iter().map(|it| it.name.clone()).collect();
        let subject = Subject { process: name.to_owned(), hosts: vec![port.host.clone()], others };
        let attempt = move || shard.routes.at_port(&shard, subject, &port, timeout);
        first_answer(vec![Box::new(attempt)], HEAD_START, timeout).ok()
    }

    /// Whether the address in the files has led to the member, although the table has another.
    pub fn is_forwarded(&self, shard: &Replicas, process: &Process) -> bool {
        let written = self.written_port(shard, process);
        written.is_some()
            && written != status_port(shard, process)
            && written == self.answered_port(shard, process)
    }

    fn written_port(&self, shard: &Replicas, process: &Process) -> Option<Address> {
        let written = &self.written.as_ref()?.processes;
        status_port(shard, written.iter().find(|it| it.name == process.name)?)
    }

    /// During a move, both machines claim the new address.
    fn answered_port(&self, shard: &Replicas, process: &Process) -> Option<Address> {
        let (claimed, port) = self.learned().answered.get(&process.name)?.clone();
        let table = shard.table();
        (table.get(process.id)?.address == claimed && !table.unfinished_move(process.id))
            .then_some(port)
    }

    /// There is at least one, and the most promising comes first.
    fn port_attempts(
        &self,
        shard: &Replicas,
        process: &Process,
        timeout: Duration,
    ) -> Vec<Attempt<Contact>> {
        let attempt = |port: Address, may_be_stale: bool| -> Attempt<Contact> {
            let subject = certificates::subject(&shard.configuration, process);
            let shard = shard.clone();
            Box::new(move || {
                let contact = shard.routes.at_port(&shard, subject, &port, timeout)?;
                if may_be_stale && is_predecessor(&contact.1, &shard.table()) {
                    return Err(Failure::Unreached(format!("{port}: this is its former machine")));
                }
                Ok(contact)
            })
        };
        if let Some(port) = self.given.get(&process.name) {
            return vec![attempt(port.clone(), false)];
        }
        let own = status_port(shard, process);
        let candidates = self.answered_port(shard, process).into_iter().chain(own.clone());
        let (mut tried, mut attempts) = (Vec::new(), Vec::new());
        for port in candidates.chain(self.written_port(shard, process)) {
            if !tried.contains(&port) {
                attempts.push(attempt(port.clone(), own.as_ref() != Some(&port)));
                tried.push(port);
            }
        }
        if attempts.is_empty() {
            let reason = match shard.origin() {
                Some(_) => "it was not found on this machine, and has no known status port",
                None => "it has no status port",
            };
            attempts.push(Box::new(move || Err(Failure::Unreached(reason.to_owned()))));
        }
        attempts
    }

    fn at_port(
        &self,
        shard: &Replicas,
        subject: Subject,
        port: &Address,
        timeout: Duration,
    ) -> Result<Contact, Failure> {
        // The files are read for each contact, so that a command that keeps running gets renewals.
        let client = credentials::load(&shard.configuration, self.certificates.as_deref());
        let client = client.map_err(Failure::Unreached)?;
        let name = subject.process.clone();
        let (host, tls) = (HostAddress::parse(&port.host), client.map(|it| (it, subject)));
        let address = ask::Address::Remote { host, port: port.port, tls };
        let contact = self.ask(Socket { address, replica: shard.identity(&name) }, timeout)?;
        if let Some(member) = reported_table(&contact.1).as_ref().and_then(|it| it.named(&name)) {
            self.learned().answered.insert(name, (member.address.clone(), port.clone()));
        }
        Ok(contact)
    }

    fn at_socket(
        &self,
        shard: &Replicas,
        process: &Process,
        timeout: Duration,
    ) -> Result<Contact, Failure> {
        let paths = location::candidates(&shard.configuration_of(process), process.id);
        let mut first_failure = None;
        for address in paths.map_err(Failure::Unreached)?.into_iter().map(ask::Address::Control) {
            match self.ask(Socket { address, replica: shard.identity(&process.name) }, timeout) {
                Ok(contact) => return Ok(contact),
                Err(failure) => first_failure = first_failure.or(Some(failure)),
            }
        }
        Err(first_failure
            .unwrap_or_else(|| Failure::Unreached("no control socket was found".into())))
    }

    fn ask(&self, socket: Socket, timeout: Duration) -> Result<Contact, Failure> {
        let start = Instant::now();
        let status = ask::status_within(&socket, timeout)?;
        // The wait for a stalled event loop says nothing about the distance.
        if status.replica.is_some() {
            let (time, mut learned) = (start.elapsed(), self.learned());
            let quickest = learned.exchanges.entry(status.process.clone()).or_insert(time);
            *quickest = time.min(*quickest);
        }
        Ok((socket, status))
    }
}

fn status_port(shard: &Replicas, process: &Process) -> Option<Address> {
    let usual = shard.configuration_of(process).status_port_of(process);
    let port = match &shard.configuration.settings.status_listen {
        None => usual,
        Some(places) => places.first().and_then(|(_, port)| port.or(usual)),
    };
    Some(Address { host: process.host.clone(), port: port? })
}

/// An address in the files that differs from `table` is either a forward or out of date. In the
/// second case the replaced machine may still answer there, and may not know of its replacement.
fn is_predecessor(status: &Report, table: &MemberTable) -> bool {
    let address = |table: &MemberTable| table.named(&status.process).map(|it| it.address.clone());
    matches!(status.role(), Some(Role::Replaced | Role::Removed))
        || match reported_table(status) {
            Some(own) => address(&own) != address(table) && !own.supersedes(table),
            None => status.lineage().is_some() && !table.is_seed(),
        }
}
