//! `mako-raft transfer`: makes another process the leader, by preferring it.

use std::time::{Duration, Instant};

use mako_raft::shard::report::{Report, Voter, VoterProblem};

use crate::arguments::Transfer;
use crate::replicas::Replicas;
use crate::reported::Reported;
use crate::status::printable;
use crate::{ask, Unfinished};

/// Between two looks whether it leads.
const AGAIN: Duration = Duration::from_millis(200);
/// A leader that cannot be asked must not delay the command, which may be meant to replace it.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

pub fn run(wish: &Transfer) -> Result<String, Unfinished> {
    let replicas = Replicas::of(&wish.shard)?;
    // Every replica passes the command on to the leader.
    let found = replicas.any_control_socket();
    let replicas =
        found.as_ref().map_or(replicas.clone(), |(_, status)| replicas.updated_by(status));
    let target = replicas.voter(&wish.to)?;
    let (name, (socket, status)) = (&target.name, found?);
    if let Some(leader) = leader_status(&replicas, status) {
        check_successor(name, &leader)?;
    }
    let site = target.sites.first().map_or(0, |site| site.0);
    ask::order(&socket, &format!("/preferred-leader/{site}"))?;
    let until = Instant::now() + wish.timeout;
    loop {
        let left = until.saturating_duration_since(Instant::now()).max(AGAIN);
        let reason = match ask::status_within(&socket, left) {
            Ok(status) if status.leader() == Some(name) => {
                return Ok(format!("{name} is now the leader and the preferred leader.\n"));
            }
            Ok(status) => status.reason.clone(),
            Err(why) => Some(why.into()),
        };
        if Instant::now() >= until {
            let reason = reason.map_or_else(String::new, |reason| format!(" ({reason})"));
            return Err(Unfinished::NotYet(format!(
                "{name} is now the preferred leader, but has not taken over after {} s{reason}. \
                 It will take over once it is running, is connected and has a complete database; \
                 see mako-raft status.",
                wish.timeout.as_secs()
            )));
        }
        std::thread::sleep(AGAIN);
    }
}

/// The status of the leader that a replica names in its own `status`.
fn leader_status(replicas: &Replicas, status: Reported) -> Option<Reported> {
    let leader = replicas.process(status.leader()?).ok()?;
    if status.is_leader() {
        return Some(status);
    }
    replicas.status(leader, LEADER_TIMEOUT).ok()
}

/// Refuses a voter that is sick, or has diverged for good. One that is only absent, catching up or
/// about to reload may be preferred, and takes over when it is ready.
fn check_successor(name: &str, leader: &Report) -> Result<(), String> {
    use VoterProblem::{DatabaseDiverged, NoProgress, NotRecoverable, StuckCallbacks};
    let can_reload = leader.snapshot.as_ref().is_some_and(|snapshot| snapshot.sources > 0);
    let is_sick = |voter: &&Voter| match voter.reason.known() {
        Some(StuckCallbacks | NoProgress | NotRecoverable) => true,
        Some(DatabaseDiverged) => !can_reload,
        _ => false,
    };
    let mut voters = leader.assessment.iter().flat_map(|assessment| &assessment.voters);
    match voters.find(|voter| voter.process == name).filter(is_sick) {
        Some(voter) => Err(format!(
            "Leadership was not transferred: {}",
            printable(voter.explanation.as_deref().unwrap_or(name))
        )),
        None => Ok(()),
    }
}
