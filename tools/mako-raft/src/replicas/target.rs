//! Chooses the replica that receives a command.

use std::time::Duration;

use bytes::Bytes;
use mako_raft::config::topology::Process;
use mako_raft::shard::report::{Report, Role};
use mako_raft::types::members::is_learner;

use super::discovery::members_with;
use super::race::{first_answer, Attempt};
use super::routes::{Contact, Purpose};
use super::{is_in_live_shard, Replicas, STATUS_TIMEOUT};
use crate::ask::{self, Failure, Socket};
use crate::reported::Reported;
use crate::status::printable;
use crate::{operator, Unfinished};

/// A frozen replica delays a search by this much if the search has another place to look.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);

/// Which replicas will do, and what is wrong with the others.
pub type Requirement = (fn(&Report) -> bool, &'static str);

/// A replica that accepts commands: on this machine, or with `--operator` on any.
pub struct Target {
    name: String,
    socket: Socket,
    status: Reported,
}

impl Target {
    /// The named process or the origin, or else [`Self::any`].
    pub fn find(shard: &Replicas, name: Option<&str>) -> Result<Self, Unfinished> {
        match name.or(shard.origin()) {
            Some(name) => Self::named(shard, name),
            None => Self::any(shard),
        }
    }

    /// The files need not list the process.
    pub fn named(shard: &Replicas, name: &str) -> Result<Self, Unfinished> {
        let reach = |members: &Replicas| Self::at(members, members.process(name)?);
        // An address in the files may lead to a replaced machine, so an operator asks the shard first.
        match operator::name().is_none().then(|| reach(shard)) {
            Some(Ok(target)) => Ok(target),
            local => {
                let members =
                    members_with(shard, Some(name)).map_err(|why| shard.unknown(name, &why))?;
                local
                    .filter(|_| members.table() == shard.table())
                    .unwrap_or_else(|| reach(&members))
            }
        }
    }

    /// The same for a command that a learner cannot carry out.
    pub fn voter(shard: &Replicas, name: &str) -> Result<Self, Unfinished> {
        if is_learner(name) {
            shard.voter(name)?;
        }
        Self::named(shard, name)
    }

    /// For a process of `members` that are already known to be current.
    pub fn at(members: &Replicas, process: &Process) -> Result<Self, Unfinished> {
        match members.routes.reach(members, process, Purpose::Commands, STATUS_TIMEOUT) {
            Ok(contact) => Ok(Self::new(contact)),
            Err(Failure::WrongReplica(why)) => Err(format!("{why}.").into()),
            Err(why) => Err(unreached(&format!("Cannot send commands to {}", process.name), &why)),
        }
    }

    /// The first member that knows a leader, or else the first replica.
    pub fn any(shard: &Replicas) -> Result<Self, Unfinished> {
        Self::first(shard, &[(is_in_live_shard, "it knows no leader"), (|_| true, "")])
    }

    /// The first replica that meets a requirement. These are in the order of preference.
    pub fn first(shard: &Replicas, requirements: &[Requirement]) -> Result<Self, Unfinished> {
        // The usual command on a replica's machine needs no network.
        if operator::name().is_none()
            && let Ok(contact) = search(std::slice::from_ref(shard), requirements[0], BRIEF_TIMEOUT)
        {
            return Ok(Self::new(contact));
        }
        // The files may also list a process that waits to be added, or is of another lineage.
        let mut tables = vec![members_with(shard, None)?, shard.clone(), shard.as_written()];
        tables.dedup_by_key(|it| it.table());
        let (last, preferred) = requirements.split_last().expect("the caller has a requirement");
        let brief = shard.scaled(BRIEF_TIMEOUT);
        let found = preferred.iter().find_map(|&it| search(&tables, it, brief).ok());
        let found = found.map_or_else(|| search(&tables, *last, STATUS_TIMEOUT), Ok);
        found.map(Self::new).map_err(|why| unreached("Found no replica for this command", &why))
    }

    fn new((socket, status): Contact) -> Self {
        Self { name: printable(socket.replica.process()), socket, status }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn socket(&self) -> &Socket {
        &self.socket
    }

    /// As it was before the command.
    pub fn status(&self) -> &Report {
        &self.status
    }

    pub fn into_parts(self) -> (Socket, Reported) {
        (self.socket, self.status)
    }

    pub fn role(&self) -> Option<Role> {
        self.status.role()
    }

    pub fn has_leader(&self) -> bool {
        self.status.leader().is_some()
    }

    /// See [`ask::fetch`].
    pub fn fetch(&self, path: &str) -> Result<Bytes, String> {
        ask::fetch(&self.socket, path)
    }
}

/// Tries the processes of all `tables` in order. A frozen one does not hold up the search.
fn search(
    tables: &[Replicas],
    (is_suitable, objection): Requirement,
    timeout: Duration,
) -> Result<Contact, Failure> {
    let (mut tried, mut attempts) = (Vec::new(), Vec::<Attempt<Contact>>::new());
    for members in tables {
        for process in members.processes() {
            // The name of a control socket may have the id, which differs between tables.
            let key = (&process.name, operator::name().is_none().then_some(process.id));
            if tried.contains(&key) {
                continue;
            }
            tried.push(key);
            let (members, process) = (members.clone(), process.clone());
            attempts.push(Box::new(move || {
                match members.routes.reach(&members, &process, Purpose::Commands, timeout) {
                    Ok(contact) if is_suitable(&contact.1) => Ok(contact),
                    Ok(_) => Err(Failure::Unreached(format!("{}: {objection}", process.name))),
                    // Replicas may share a path, and then its owner will do.
                    Err(failure) => Err(Failure::Unreached(failure.into())),
                }
            }));
        }
    }
    first_answer(attempts, tables[0].routes.head_start(), timeout).map_err(Failure::join)
}

fn unreached(what: &str, why: &Failure) -> Unfinished {
    printable(&format!("{what} {}: {why}. {}", operator::reach(), operator::remedy())).into()
}
