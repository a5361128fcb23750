//! Finds the present members of a shard, starting from files that may be stale.

use std::time::Duration;

use mako_raft::config::topology::Process;
use mako_raft::shard::report::{Report, Role};

use crate::cluster::in_parallel;
use crate::replicas::{authority, is_in_live_shard, Replicas};
use crate::reported::Reported;

/// A process that has been removed for good must not slow every command down.
const WAITING_TIMEOUT: Duration = Duration::from_secs(1);

/// The name of each process, with its status or the reason why it was not reached.
pub type Survey = Vec<(String, Result<Reported, String>)>;

/// Follows the member tables that the replicas report, and returns the members with their answers.
///
/// The table of an empty process or of a leftover replica may lead to the shard, but it may also
/// lead away from it. If no leader is found, the members in `files` are therefore asked as well.
pub fn discover(
    known: &Replicas,
    files: &Replicas,
    ask: impl Fn(&Replicas) -> Survey,
) -> (Replicas, Survey) {
    let mut visited = Vec::new();
    let mut follow = |start: &Replicas| {
        let (mut next, mut last) = (Some(start.clone()), None);
        while let Some(replicas) = next.filter(|it| !visited.contains(&it.table())) {
            visited.push(replicas.table());
            let survey = ask(&replicas);
            next = successor(&replicas, &survey);
            last = Some((replicas, survey));
        }
        last
    };
    let is_live = |(_, survey): &(Replicas, Survey)| reached(survey).any(is_in_live_shard);
    let found = follow(known).expect("no table has been visited yet");
    let (members, mut survey) = match is_live(&found) {
        true => found,
        false => follow(files).filter(is_live).unwrap_or(found),
    };
    if files.is_named() {
        survey.extend(waiting(files, &members));
    }
    (members, survey)
}

/// The processes that only the files list, and that run and wait to be added.
fn waiting(files: &Replicas, members: &Replicas) -> Survey {
    let unlisted = files.processes().iter().filter(|it| members.process(&it.name).is_err());
    let ask =
        |_, process: &&Process| (process.name.clone(), files.status(process, WAITING_TIMEOUT));
    let mut survey = in_parallel(&unlisted.collect::<Vec<_>>(), ask);
    survey.retain(|(_, answer)| answer.as_ref().is_ok_and(|it| it.role() == Some(Role::Unformed)));
    survey
}

/// The members according to the best answer, unless they omit a replica that shows a split.
fn successor(replicas: &Replicas, survey: &Survey) -> Option<Replicas> {
    let best = reached(survey).max_by_key(|answer| authority(answer))?;
    let next = replicas.updated_by(best);
    let shows_split = |answer: &&Report| {
        answer.role() == Some(Role::Halted)
            || is_in_live_shard(answer) && answer.lineage() != best.lineage()
    };
    let address = |replicas: &Replicas, answer: &Report| {
        Some(replicas.table().named(&answer.process)?.address.clone())
    };
    let is_kept = |answer| address(&next, answer) == address(replicas, answer);
    reached(survey).filter(shows_split).all(is_kept).then_some(next)
}

fn reached(survey: &Survey) -> impl Iterator<Item = &Report> {
    survey.iter().flat_map(|(_, answer)| answer.as_deref())
}
