//! `mako-raft init`, which creates a shard, and `mako-raft resume`, which lets a halted shard or an
//! excluded replica continue.

use std::time::Duration;

use mako_raft::config::settings::ControlPlace;
use mako_raft::shard::report::{Report, Role};
use mako_raft::types::members::{is_learner, Verdict};
use mako_raft::Polling;

use crate::arguments::{Init, Resume};
use crate::cluster::{worst, Cluster};
use crate::replicas::{cluster_of, is_member, Observed, Replicas, Target, Timeout};
use crate::status::printable;
use crate::{ask, operator, Unfinished};

/// `init` says what it waits for once that has lasted this long.
const QUIET_WAIT: Duration = Duration::from_secs(3);

/// The last line of the instructions after one replica has been given the shard's data.
pub const START_ORDER: &str = "The replicas can start in any order. Do not run mako-raft init.\n";

pub fn init(arguments: &Init) -> Result<String, Unfinished> {
    let Some(cluster) = Cluster::named_by(&arguments.shard.files)? else {
        return init_shard(&Replicas::of(&arguments.shard)?, arguments);
    };
    let results = cluster.each(|_, shard| init_shard(shard, arguments));
    let line = |(number, result): (usize, &Result<String, _>)| {
        Some(format!("Shard {number}: {}", result.as_ref().ok()?))
    };
    crate::print(&results.iter().enumerate().filter_map(line).collect::<String>());
    worst(&results).map(|()| String::new())
}

/// If two shards have the same name, a replica of the other one may answer.
fn check_shard(replicas: &Replicas, status: &Report) -> Result<(), String> {
    let Some((_, place)) = cluster_of(&replicas.configuration) else { return Ok(()) };
    match status.cluster.as_ref().filter(|it| (&it.name, it.shard) != (&place.name, place.shard)) {
        Some(other) => Err(format!(
            "No shard was created: the files describe {place}, but a replica of shard {} in {:?} \
             has answered. See mako-raft config check.",
            other.shard, other.name
        )),
        None => Ok(()),
    }
}

/// The time that `init` has left, and what it has told the operator about its wait.
struct Wait {
    polling: Polling,
    timeout: Duration,
    reported: String,
}

impl Wait {
    /// Pauses before the next attempt. Returns false at the timeout.
    fn pause(&mut self, reason: String) -> bool {
        let elapsed = self.polling.waited();
        if elapsed >= self.timeout {
            return false;
        }
        if elapsed >= QUIET_WAIT && reason != self.reported {
            crate::complain(&printable(&reason));
            self.reported = reason;
        }
        self.polling.pause();
        true
    }
}

fn find_voter(replicas: &Replicas, name: Option<&str>) -> Result<Target, Unfinished> {
    let is_voter = |status: &Report| !is_learner(&status.process);
    match name {
        Some(name) => Target::voter(replicas, name),
        None => Target::first(replicas, &[(is_voter, "a learner does not vote")]),
    }
}

fn init_shard(replicas: &Replicas, arguments: &Init) -> Result<String, Unfinished> {
    let mut wait =
        Wait { polling: Polling::begin(), timeout: arguments.timeout, reported: String::new() };
    // The replica on this machine may have just been started.
    let has_socket = replicas.configuration.settings.control_socket != Some(ControlPlace::Off);
    let may_appear = has_socket && operator::name().is_none();
    let target = loop {
        match find_voter(replicas, arguments.process.as_deref()) {
            Err(Unfinished::Failed(why))
                if may_appear && wait.pause(format!("Still trying. {why}")) => {}
            found => break found?,
        }
    };
    let (socket, status) = target.into_parts();
    check_shard(replicas, &status)?;
    loop {
        let interrupted = |why| format!("The outcome is unknown: {why}. See mako-raft status.");
        match ask::verdict(&socket, "/init").map_err(interrupted)? {
            Verdict::Done => return Ok("Created the shard.\n".to_owned()),
            Verdict::Refused(_) if arguments.if_not_exists && exists(replicas) => {
                return Ok("The shard exists already.\n".to_owned());
            }
            Verdict::Refused(reason) => {
                return Err(format!("No shard was created: {reason}.").into())
            }
            Verdict::Pending(what) if wait.pause(format!("Waiting for {what}.")) => {}
            Verdict::Pending(what) => {
                return Err(Unfinished::NotYet(format!(
                    "After {} s, the bootstrap still waits for {what}. Check with mako-raft \
                     status, and repeat the command if there is no shard.",
                    arguments.timeout.as_secs()
                )));
            }
        }
    }
}

/// A replica of this shard is a member of a lineage.
fn exists(replicas: &Replicas) -> bool {
    Observed::new(replicas).look(Timeout::FULL, |_, answers| {
        answers.iter().any(|(_, status)| status.as_deref().is_ok_and(is_member))
    })
}

pub fn resume(arguments: &Resume) -> Result<String, Unfinished> {
    let replicas = Replicas::of(&arguments.shard)?;
    let is_halted = |status: &Report| status.role() == Some(Role::Halted);
    let target = match &arguments.process {
        Some(name) => Target::named(&replicas, name)?,
        // If none is halted, any replica will say so.
        None => Target::first(&replicas, &[(is_halted, "it is not halted"), (|_| true, "")])?,
    };
    let (socket, status) = target.into_parts();
    let name = printable(socket.replica.process());
    let contradiction = status.replica.as_ref().and_then(|it| it.contradiction.as_ref());
    let has_conflict = status.snapshot.as_ref().is_some_and(|it| it.conflict_index.is_some());
    let chooses_history = !is_halted(&status) && (contradiction.is_some() || has_conflict);
    if chooses_history && contradiction.is_none() {
        let advice = "it has not compared its history with the leader's yet. Try again";
        return Err(format!("Cannot resume {name}: {advice}.").into());
    }
    if chooses_history && arguments.process.is_none() {
        let advice = "Name an excluded replica of the one to keep with -P; see docs/recovery.md";
        return Err(format!("The histories of this shard contradict each other. {advice}.").into());
    }
    ask::order(&socket, "/resume")
        .map_err(|reason| format!("Cannot resume {name}: {}.", printable(&reason)))?;
    if chooses_history {
        return Ok(format!(
            "Resumed {name} with its own history. Resume the other excluded replicas of that \
             history too, and check the shard with mako-raft status.\n"
        ));
    }
    Ok(format!("Resumed the shard of {name}. Check it with mako-raft status.\n"))
}
