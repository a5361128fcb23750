//! `mako-raft transfer`: makes another process the leader, by preferring it.

use std::time::Duration;

use mako_raft::shard::report::{Report, Voter, VoterProblem};
use mako_raft::Polling;

use crate::arguments::Transfer;
use crate::ask::Socket;
use crate::cluster::{self, Cluster};
use crate::replicas::{cluster_of, leader_of, Replicas, Target, Timeout};
use crate::status::printable;
use crate::{ask, Unfinished};

/// The last request gets this long for its answer, even at the timeout.
const ANSWER_TIME_MIN: Duration = Duration::from_millis(200);

pub fn run(wish: &Transfer) -> Result<String, Unfinished> {
    if let Some(cluster) = Cluster::named_by(&wish.shard.files)? {
        return move_leaders(&cluster, wish);
    }
    let replicas = Replicas::of(&wish.shard)?;
    if let Some((file, _)) = cluster_of(&replicas.configuration) {
        return move_leaders(&Cluster::read(&file)?, wish);
    }
    let target = Target::any(&replicas).map_err(|problem| match replicas.voter(&wish.to) {
        Ok(_) => problem,
        Err(unknown) => unknown.saying(format!("{}\n{}", problem.text(), unknown.text())),
    })?;
    if target.status().cluster.is_some() {
        let rule = "the leaders of a cluster move together; give the cluster file after -f";
        return Err(Unfinished::Arguments(rule.to_owned()));
    }
    // The command may be meant to replace a leader that cannot be asked.
    if let Ok(leader) = leader_of(&replicas.updated_by(target.status())) {
        check_successor(&wish.to, &leader)?;
    }
    request(&replicas, &target, &wish.to)?;
    await_leader(&replicas, target.socket(), wish)
}

/// One shard passes the request on to the others.
fn move_leaders(cluster: &Cluster, wish: &Transfer) -> Result<String, Unfinished> {
    let name = &wish.to;
    let checked = cluster.each(|number, shard| {
        let leader = leader_of(shard)?;
        cluster.difference(number, &leader).map_or(Ok(()), Err)?;
        shard.updated_by(&leader).voter(name)?;
        Ok(check_successor(name, &leader)?)
    });
    cluster::worst(&checked)?;
    let (shard, target) = cluster.first(Target::any)?;
    request(shard, &target, name)?;
    cluster.await_running(wish.timeout, |leader| leader.process == *name)?;
    Ok(format!("{name} now leads every shard.\n"))
}

/// Every replica passes the request on to its leader.
fn request(replicas: &Replicas, target: &Target, name: &str) -> Result<(), Unfinished> {
    let site = replicas.updated_by(target.status()).voter(name)?.sites.first().map_or(0, |it| it.0);
    Ok(ask::order(target.socket(), &format!("/preferred-leader/{site}"))?)
}

fn await_leader(
    replicas: &Replicas,
    socket: &Socket,
    wish: &Transfer,
) -> Result<String, Unfinished> {
    let (name, polling) = (&wish.to, Polling::begin());
    loop {
        let left =
            wish.timeout.saturating_sub(polling.waited()).max(replicas.scaled(ANSWER_TIME_MIN));
        let ask_target = |other: &Report| {
            let members = replicas.updated_by(other);
            let own = members.status(members.process(name).ok()?, left.min(Timeout::POLL.base));
            own.ok().as_deref().cloned()
        };
        let status =
            ask::status_within(socket, left).map(|it| most_reliable(name, &it, ask_target));
        let (leads, reason) = match status {
            Ok(status) if status.leader() == Some(name) && status.shard_accepts_logs => {
                return Ok(format!("{name} is now the leader and the preferred leader.\n"));
            }
            Ok(status) => (status.leader() == Some(name), status.reason),
            Err(why) => (false, Some(why.into())),
        };
        if polling.waited() >= wish.timeout {
            let reason = reason.map_or_else(String::new, |it| format!(" ({})", printable(&it)));
            if leads {
                return Err(Unfinished::NotYet(format!(
                    "{name} is now the leader, but accepts no logs after {} s{reason}. See mako-raft status.",
                    wish.timeout.as_secs()
                )));
            }
            // Only the leader knows why it does not hand over.
            let leader = leader_of(replicas).ok();
            let cause = leader.as_ref().and_then(|it| voter(name, it)?.explanation.as_deref());
            let cause = cause.map_or_else(String::new, |it| format!("{} ", printable(it)));
            return Err(Unfinished::NotYet(format!(
                "{name} is now the preferred leader, but has not taken over after {} s{reason}. \
                 {cause}It will take over once it is running, is connected and has a complete database; \
                 see mako-raft status.",
                wish.timeout.as_secs()
            )));
        }
        polling.pause();
    }
}

/// A follower assumes that a new leader accepts logs until it hears otherwise, so the target's own
/// status replaces that of another replica as soon as it leads. It may have no status port.
fn most_reliable(
    target: &str,
    status: &Report,
    ask_target: impl FnOnce(&Report) -> Option<Report>,
) -> Report {
    let is_hearsay = status.leader() == Some(target) && status.process != target;
    is_hearsay.then(|| ask_target(status)).flatten().unwrap_or_else(|| status.clone())
}

/// Refuses a voter that is sick, or has diverged for good. One that is only absent, catching up or
/// about to reload may be preferred, and takes over when it is ready.
fn check_successor(name: &str, leader: &Report) -> Result<(), String> {
    use VoterProblem::{DatabaseDiverged, HungDisk, NoProgress, NotRecoverable, StuckCallbacks};
    let can_reload = leader.snapshot.as_ref().is_some_and(|snapshot| snapshot.sources > 0);
    let is_sick = |voter: &&Voter| match voter.reason.known() {
        Some(StuckCallbacks | NoProgress | NotRecoverable | HungDisk) => true,
        Some(DatabaseDiverged) => !can_reload,
        _ => false,
    };
    match voter(name, leader).filter(is_sick) {
        Some(voter) => Err(format!(
            "Leadership was not transferred: {}",
            printable(voter.explanation.as_deref().unwrap_or(name))
        )),
        None => Ok(()),
    }
}

fn voter<'a>(name: &str, leader: &'a Report) -> Option<&'a Voter> {
    leader.assessment.as_ref()?.voters.iter().find(|voter| voter.process == name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(process: &str, leader: &str, accepts_logs: bool) -> Report {
        let replica = json!({ "leader": leader });
        let status =
            json!({ "process": process, "replica": replica, "shard_accepts_logs": accepts_logs });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn only_the_new_leader_knows_whether_it_accepts_logs() {
        let (follower, target) = (report("p2", "p1", true), report("p1", "p1", false));
        assert_eq!(most_reliable("p1", &follower, |_| Some(target.clone())), target);
        assert_eq!(most_reliable("p1", &follower, |_| None), follower);
        for status in [target, report("p2", "p2", true)] {
            assert_eq!(most_reliable("p1", &status, |_| panic!("p1 is asked")), status);
        }
    }
}
