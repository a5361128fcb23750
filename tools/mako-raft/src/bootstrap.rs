//! `mako-raft init`, which creates a shard, and `mako-raft resume`, which lets a halted shard or an
//! excluded replica continue.

use std::time::{Duration, Instant};

use mako_raft::config::settings::BootstrapMode;
use mako_raft::shard::report::{Report, Role, Word};
use mako_raft::types::members::{is_learner, Verdict};

use crate::arguments::{Init, Resume};
use crate::cluster::{worst, Cluster};
use crate::replicas::{cluster_of, is_member, Observed, Replicas, Target, Timeout};
use crate::status::printable;
use crate::{ask, Unfinished};

/// The replica forgets a request that is not repeated.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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

fn init_shard(replicas: &Replicas, arguments: &Init) -> Result<String, Unfinished> {
    let is_voter = |status: &Report| !is_learner(&status.process);
    let target = match &arguments.process {
        Some(name) => Target::voter(replicas, name)?,
        None => Target::first(replicas, &[(is_voter, "a learner does not vote")])?,
    };
    let (socket, status) = target.into_parts();
    check_version(&status)?;
    check_shard(replicas, &status)?;
    let deadline = Instant::now() + arguments.timeout;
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
            Verdict::Pending(what) if Instant::now() >= deadline => {
                return Err(Unfinished::NotYet(format!(
                    "After {} s, the bootstrap still waits for {what}. Check with mako-raft \
                     status, and repeat the command if there is no shard.",
                    arguments.timeout.as_secs()
                )));
            }
            Verdict::Pending(_) => std::thread::sleep(POLL_INTERVAL),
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
    check_version(&status)?;
    let name = printable(socket.replica.process());
    let contradiction = status.replica.as_ref().and_then(|it| it.contradiction.as_ref());
    let has_conflict = status.snapshot.as_ref().is_some_and(|it| it.conflict_index.is_some());
    let chooses_history = !is_halted(&status) && (contradiction.is_some() || has_conflict);
    if chooses_history && contradiction.is_none() {
        let advice = "it or its leader runs an earlier release. Upgrade it, with its data";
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

fn check_version(status: &Report) -> Result<(), String> {
    if status.bootstrap != Word::Absent {
        return Ok(());
    }
    let name = printable(&status.process);
    Err(format!("{name} runs a version without this command. Upgrade it first."))
}

/// Says when the empty processes may be started, if only `first` has the shard's data.
pub fn start_order(mode: BootstrapMode, first: &str) -> String {
    match mode {
        BootstrapMode::Manual => {
            "With raft.bootstrap: manual, the replicas can start in any order. Do not run \
             mako-raft init.\n"
                .to_owned()
        }
        BootstrapMode::Auto => format!(
            "Start them only while {first} leads and they can reach it, or they may bootstrap an \
             empty shard.\n\
             To make it safe to start them in any order, set raft.bootstrap: manual \
             (recommended).\n"
        ),
    }
}
