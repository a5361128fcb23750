//! The resolver, through which every command finds the replicas of a shard.
//!
//! - this file: one version of the shard's members
//! - `discovery.rs`: from the files to the live members and their statuses. Read this next
//! - `target.rs`: which of them receives a command
//! - `routes.rs`: the addresses and sockets of one replica, and the time that an answer takes
//! - `credentials.rs`: the command's own certificate
//! - `race.rs`: tries several addresses or replicas
//!
//! # Design
//!
//! - The table says who the members are, but not how an operator reaches them. An address in the
//!   files stays in use, since it may be a port forward. It may also lead to a replaced machine,
//!   which is recognised by the address in its own table.
//! - Silence proves nothing. A drain treats a replica as down only if its leader misses it too.

mod credentials;
mod discovery;
mod race;
mod routes;
mod target;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use mako_raft::config::cluster::ClusterFile;
use mako_raft::config::members::{MemberTable, Version};
use mako_raft::config::topology::{Process, Role};
use mako_raft::config::Configuration;
use mako_raft::helper::status::identity::Identity;
use mako_raft::shard::report::Report;
use mako_raft::types::cluster::Place;

use crate::arguments::Shard;
use crate::ask::Socket;
use crate::reported::Reported;
use crate::status::printable;
use crate::{operator, shard_source, Unfinished};
#[cfg(feature = "tls")]
pub use credentials::CLIENT_CERTIFICATE;
pub use discovery::{best_status, check_reached, leader_of, Answers, Observed, Timeout};
use routes::{Purpose, Routes};
pub use target::Target;

/// Twice the time that a replica takes to report that its event loop does not answer.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// A shard, with the members in its files or in a replica's member table.
#[derive(Clone)]
pub struct Replicas {
    pub configuration: Arc<Configuration>,
    routes: Arc<Routes>,
    /// The status of a process is accepted whatever its shard's fingerprint is.
    is_any_shard: bool,
}

impl Replicas {
    /// Reads the files and the environment as the library does, or a replica's description.
    pub fn of(shard: &Shard) -> Result<Self, Unfinished> {
        let configuration = shard_source::load(&shard.files)?;
        let number = cluster_of(&configuration).map(|(_, place)| place.shard.into());
        if number.is_none() && operator::addresses().iter().any(|it| it.shard.is_some()) {
            let rule =
                "--address: no cluster file on this machine lists this shard; give only its \
                        own addresses, as PROCESS=HOST:PORT";
            return Err(Unfinished::Arguments(rule.to_owned()));
        }
        Ok(Self::numbered(configuration, number))
    }

    /// The shard with this number in a cluster file.
    pub fn in_cluster(files: &[String], number: usize) -> Result<Self, Unfinished> {
        Ok(Self::numbered(shard_source::load(files)?, Some(number)))
    }

    pub fn new(configuration: Configuration) -> Self {
        Self::numbered(configuration, None)
    }

    fn numbered(configuration: Configuration, number: Option<usize>) -> Self {
        let routes = Arc::new(Routes::new(&configuration, number));
        Self { configuration: Arc::new(configuration), routes, is_any_shard: false }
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
        match self.routes.written() {
            Some(written) if self.is_named() && written != own => self.with(written),
            Some(written) if !own.is_seed() && written.shard == own.shard => self.with(written),
            _ => self.clone(),
        }
    }

    pub fn is_named(&self) -> bool {
        self.configuration.settings.shard_name.is_some()
    }

    fn with(&self, table: Arc<MemberTable>) -> Self {
        let first = table.members[0].id;
        Self {
            configuration: Arc::new(self.configuration.with_members(table, first)),
            ..self.clone()
        }
    }

    /// A warning if the files have other members than these. A forward to a member is no mistake.
    pub fn stale_files(&self) -> Option<&'static str> {
        let (mut written, table) = ((*self.routes.written()?).clone(), self.table());
        for member in &mut written.members {
            if self.process(&member.name).is_ok_and(|it| self.routes.is_forwarded(self, it)) {
                member.address = table.named(&member.name)?.address.clone();
            }
        }
        (written.layout() != table.layout()).then(|| match self.is_named() {
            true => "the files list other members than the shard has; see mako-raft member list",
            false => "the members have changed; update the file with mako-raft member list -o",
        })
    }

    /// The processes that have an `--address`, but are not among these members.
    pub fn unlisted(&self) -> Vec<&str> {
        self.routes.given().filter(|name| self.process(name).is_err()).collect()
    }

    fn identity(&self, name: &str) -> Identity {
        let identity = Identity::named(&self.configuration, name);
        if self.is_any_shard {
            identity.in_any_shard()
        } else {
            identity
        }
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

    /// The error for a name that the files lack, if the shard could not be asked about it.
    pub fn unknown(&self, name: &str, cause: &str) -> Unfinished {
        let names: Vec<&str> = self.processes().iter().map(|it| it.name.as_str()).collect();
        let known = names.join(", ");
        Unfinished::Arguments(format!("unknown process {name:?}; expected one of {known}. It may be a new member, but {cause}"))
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

    /// [`Target::at`], in parts.
    pub fn control_socket(&self, process: &Process) -> Result<(Socket, Reported), Unfinished> {
        Target::at(self, process).map(Target::into_parts)
    }

    /// [`Target::any`], in parts.
    pub fn any_control_socket(&self) -> Result<(Socket, Reported), Unfinished> {
        Target::any(self).map(Target::into_parts)
    }

    /// What `process` says of itself, or why that is not known. Returns within `timeout`.
    pub fn status(&self, process: &Process, timeout: Duration) -> Result<Reported, String> {
        Ok(self.routes.reach(self, process, Purpose::Status, timeout)?.1)
    }

    /// A timeout that suits nearby replicas, extended for the distance to these.
    pub fn scaled(&self, base: Duration) -> Duration {
        self.routes.scaled(base)
    }
}

/// The cluster file that lists this shard, and its place there. `raft.cluster` is a path on the
/// replicas' machines, so a file of the same name beside the shard's files counts too.
pub fn cluster_of(configuration: &Configuration) -> Option<(String, Place)> {
    let configured = configuration.settings.cluster.as_ref()?;
    let name = configured.file_name()?;
    let beside = configuration.arguments.files.iter().map(|it| Path::new(it).with_file_name(name));
    [configured.clone()].into_iter().chain(beside).find_map(|path| {
        let file = path.to_string_lossy().into_owned();
        let place = ClusterFile::read(&file).ok()?.place_of(configuration).ok()?;
        Some((file, place))
    })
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

/// The member with this status knows of a change of members that `other`, of the same lineage, lacks.
pub fn has_later_members(status: &Report, other: &Report) -> bool {
    let version = |it| reported_table(it).filter(|it| !it.is_seed()).map(|it| it.version);
    is_member(status) && status.lineage() == other.lineage() && version(status) > version(other)
}

/// Ranks a replica's report of the members. The highest is the most reliable.
fn authority(status: &Report) -> (bool, Option<Version>, bool) {
    (is_in_live_shard(status), reported_table(status).map(|it| it.version), is_member(status))
}
