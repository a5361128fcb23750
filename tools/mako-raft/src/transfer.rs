//! `mako-raft transfer`: makes another process the leader, by preferring it.

use std::time::{Duration, Instant};

use mako_raft::shard::report::{Report, Voter, VoterProblem};

use crate::arguments::Transfer;
use crate::ask::Socket;
use crate::cluster::{self, Cluster};
use crate::replicas::Replicas;
use crate::reported::Reported;
use crate::status::{self, printable};
use crate::{ask, Unfinished};

/// Between two looks whether it leads.
const AGAIN: Duration = Duration::from_millis(200);
/// A leader that cannot be asked must not delay the command, which may be meant to replace it.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// A cluster of 0.4.0 forgets a request if another change of epoch comes first, so it is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3);

pub fn run(wish: &Transfer) -> Result<String, Unfinished> {
    if let Some(cluster) = Cluster::named_by(&wish.shard.files)? {
        return move_leaders(&cluster, wish);
    }
    let replicas = Replicas::of(&wish.shard)?;
    if let Some(file) = &replicas.configuration.settings.cluster {
        return move_leaders(&Cluster::read(&file.to_string_lossy())?, wish);
    }
    if replicas.any_control_socket().is_ok_and(|(_, status)| status.cluster.is_some()) {
        let rule = "the leaders of a cluster move together; give the cluster file after -f";
        return Err(Unfinished::Arguments(rule.to_owned()));
    }
    let socket = request(&replicas, &wish.to)?;
    await_leader(&socket, wish)
}

/// One shard passes the request on to the others.
fn move_leaders(cluster: &Cluster, wish: &Transfer) -> Result<String, Unfinished> {
    let name = &wish.to;
    let checked = cluster.each(|number, shard| {
        let leader =
            status::leader_of(shard, LEADER_TIMEOUT).ok_or("no leader was reached".to_owned())?;
        cluster.difference(number, &leader).map_or(Ok(()), Err)?;
        shard.updated_by(&leader).voter(name)?;
        check_successor(name, &leader)?;
        Ok(leader.assessment.is_some_and(|it| it.missing_links.is_some()))
    });
    cluster::worst(&checked)?;
    let is_remembered = checked.iter().all(|it| matches!(it, Ok(true)));
    let local = cluster.shards.iter().find(|it| it.any_control_socket().is_ok());
    let local = local.unwrap_or(&cluster.shards[0]);
    request(local, name)?;
    let mut requested_at = Instant::now();
    let repeat = || {
        if !is_remembered && requested_at.elapsed() >= REPEAT_INTERVAL {
            // The wait reports whatever keeps the leaders from moving.
            _ = request(local, name);
            requested_at = Instant::now();
        }
    };
    cluster.await_running(wish.timeout, |leader| leader.process == *name, repeat)?;
    Ok(format!("{name} now leads every shard.\n"))
}

/// Returns the socket that has taken the request.
fn request(replicas: &Replicas, name: &str) -> Result<Socket, Unfinished> {
    // Every replica passes the command on to the leader.
    let found = replicas.any_control_socket();
    let replicas =
        found.as_ref().map_or(replicas.clone(), |(_, status)| replicas.updated_by(status));
    let (target, (socket, status)) = (replicas.voter(name)?, found?);
    if let Some(leader) = leader_status(&replicas, status) {
        check_successor(name, &leader)?;
    }
    let site = target.sites.first().map_or(0, |site| site.0);
    ask::order(&socket, &format!("/preferred-leader/{site}"))?;
    Ok(socket)
}

fn await_leader(socket: &Socket, wish: &Transfer) -> Result<String, Unfinished> {
    let (name, until) = (&wish.to, Instant::now() + wish.timeout);
    loop {
        let left = until.saturating_duration_since(Instant::now()).max(AGAIN);
        let reason = match ask::status_within(socket, left) {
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
