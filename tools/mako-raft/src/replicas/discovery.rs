//! Finds the present members of a shard, starting from files that may be stale.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use mako_raft::config::topology::Process;
use mako_raft::shard::report::{Report, Role};
use mako_raft::shard::verdict::{self, printable};

use super::{authority, has_later_members, is_in_live_shard, Replicas, STATUS_TIMEOUT};
use crate::ask::{no_answer, Failure};
use crate::cluster::in_parallel;
use crate::reported::Reported;

/// A decision to stop a replica does not rely on an answer that is older than this.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(500);

/// The name of each process, with its status or the reason why it was not reached.
pub type Answers<'a> = verdict::Answers<'a, Reported>;
type Survey = Vec<(String, Result<Reported, String>)>;

/// How long the replicas get for an answer.
#[derive(Clone, Copy)]
pub struct Timeout {
    /// Distant replicas get more if they need it, up to `limit`.
    pub base: Duration,
    pub limit: Duration,
}

impl Timeout {
    pub const FULL: Self = Self { base: STATUS_TIMEOUT, limit: STATUS_TIMEOUT };
    /// For a command that a silent replica must not hold up.
    pub const POLL: Self = Self { base: Duration::from_secs(2), limit: STATUS_TIMEOUT };
    /// The least time for the answer of a nearby replica.
    const MIN: Duration = Duration::from_secs(1);

    pub fn shortest(self) -> Self {
        Self { base: Self::MIN, ..self }
    }

    fn of(self, shard: &Replicas) -> Duration {
        self.base.max(shard.scaled(Self::MIN)).min(self.limit)
    }
}

/// A shard whose members are followed from one round of questions to the next.
pub struct Observed {
    files: Replicas,
    members: Replicas,
}

impl Observed {
    pub fn new(shard: &Replicas) -> Self {
        Self { files: shard.as_written(), members: shard.clone() }
    }

    pub fn files(&self) -> &Replicas {
        &self.files
    }

    /// As of the last round.
    pub fn members(&self) -> &Replicas {
        &self.members
    }

    /// Asks the present members, and passes them and their answers to `read`.
    pub fn look<T>(
        &mut self,
        timeout: Timeout,
        read: impl FnOnce(&Replicas, &Answers<'_>) -> T,
    ) -> T {
        self.look_with(&|| timeout, false, read)
    }

    /// The same with a timeout that may shrink. Answers grow old while a silent replica is awaited,
    /// so with `must_be_fresh` those that have answered are then asked again.
    pub fn look_with<T>(
        &mut self,
        timeout: &dyn Fn() -> Timeout,
        must_be_fresh: bool,
        read: impl FnOnce(&Replicas, &Answers<'_>) -> T,
    ) -> T {
        let start = Instant::now();
        let mut survey;
        (self.members, survey) = discover(&self.members, &self.files, timeout, &|_| false);
        let waiting = self.waiting(timeout().shortest());
        if must_be_fresh && start.elapsed() > ANSWER_AGE_MAX {
            let has_answered = |it: &Process| reached(&survey).any(|its| its.process == it.name);
            let fresh = ask(&self.members, has_answered, timeout().shortest(), &|_| false);
            for (old, new) in survey.iter_mut().filter(|(_, it)| it.is_ok()).zip(fresh) {
                *old = new;
            }
        }
        survey.extend(waiting);
        with_answers(survey, |answers| read(&self.members, answers))
    }

    /// Asks whichever shard runs at the addresses in the files.
    pub fn look_at_any_shard<T>(
        &self,
        timeout: Timeout,
        read: impl FnOnce(&Answers<'_>) -> T,
    ) -> T {
        with_answers(ask(&self.files.of_any_shard(), |_| true, timeout, &|_| false), read)
    }

    /// The processes that only the files of a named shard list, and that wait to be added.
    fn waiting(&self, timeout: Timeout) -> Survey {
        let may_wait =
            |it: &Process| self.files.is_named() && self.members.process(&it.name).is_err();
        let mut survey = ask(&self.files, may_wait, timeout, &|_| false);
        survey.retain(|(_, it)| it.as_ref().is_ok_and(|it| it.role() == Some(Role::Unformed)));
        survey
    }
}

/// Fails with the causes if no replica has answered. That says nothing about the shard itself.
pub fn check_reached(answers: &Answers<'_>) -> Result<(), String> {
    let causes = answers.iter().map(|(_, it)| it.as_ref().err().cloned().map(Failure::Unreached));
    match causes.collect::<Option<Vec<_>>>().map(Failure::join) {
        Some(causes) => Err(printable(&format!("no replica could be asked: {causes}"))),
        None => Ok(()),
    }
}

/// The status of the shard's leader, or why there is none to show.
pub fn leader_of(shard: &Replicas) -> Result<Report, String> {
    Observed::new(shard).look(Timeout::POLL, |_, answers| {
        check_reached(answers)?;
        Ok(verdict::leader(answers).ok_or("no leader was reached")?.clone())
    })
}

/// The most reliable report about the members. Among equals, the leader's is preferred.
pub fn best_status(shard: &Replicas) -> Result<Report, String> {
    let (_, survey) = discover(shard, &shard.as_written(), &|| Timeout::POLL, &|_| false);
    let best = reached(&survey).max_by_key(|it| (authority(it), it.is_leader())).cloned();
    with_answers(survey, check_reached)?;
    Ok(best.expect("a replica has answered"))
}

/// The present members, without waiting for all of them. If they lack the process `name`, the
/// members according to a replica or a file that knows it. Fails if the name is unknown, and no
/// replica could be asked about it.
pub fn members_with(shard: &Replicas, name: Option<&str>) -> Result<Replicas, String> {
    let has_name = |members: &Replicas| name.is_none_or(|name| members.process(name).is_ok());
    let is_enough = |it: &Report| is_in_live_shard(it) && has_name(&shard.updated_by(it));
    let files = shard.as_written();
    let (members, survey) = discover(shard, &files, &|| Timeout::POLL, &is_enough);
    if has_name(&members) {
        return Ok(members);
    }
    let reported = reached(&survey).map(|it| shard.updated_by(it));
    let given = name.into_iter().filter_map(|it| members_of_unlisted(shard, it, Timeout::POLL));
    let other = reported.chain([shard.clone(), files]).chain(given).find(has_name);
    other.map_or_else(|| with_answers(survey, check_reached).map(|()| members), Ok)
}

fn members_of_unlisted(shard: &Replicas, name: &str, timeout: Timeout) -> Option<Replicas> {
    let (_, status) = shard.routes.reach_unlisted(shard, name, timeout.of(shard))?;
    Some(shard.updated_by(&status))
}

/// Follows the member tables that the replicas report, and returns the members with their answers.
///
/// The table of an empty process or of a leftover replica may lead to the shard, but it may also
/// lead away from it. If no leader is found, the members in `files` are therefore asked as well, and
/// then the processes that only `--address` names. An answer that `is_enough` ends the search.
fn discover(
    known: &Replicas,
    files: &Replicas,
    timeout: &dyn Fn() -> Timeout,
    is_enough: &dyn Fn(&Report) -> bool,
) -> (Replicas, Survey) {
    let mut visited = Vec::new();
    let mut follow = |start: &Replicas| {
        let (mut next, mut last) = (Some(start.clone()), None);
        while let Some(replicas) = next.filter(|it| !visited.contains(&it.table())) {
            visited.push(replicas.table());
            let survey = ask(&replicas, |_| true, timeout(), is_enough);
            let members =
                reached(&survey).find(|it| is_enough(it)).map(|it| replicas.updated_by(it));
            if let Some(members) = members {
                return Some((members, survey));
            }
            next = successor(&replicas, &survey);
            last = Some((replicas, survey));
        }
        last
    };
    let is_live = |(_, survey): &(Replicas, Survey)| reached(survey).any(is_in_live_shard);
    let found = follow(known).expect("no table has been visited yet");
    if is_live(&found) {
        return found;
    }
    if let Some(live) = follow(files).filter(is_live) {
        return live;
    }
    let time = timeout();
    let tables = in_parallel(&found.0.unlisted(), |_, it| members_of_unlisted(known, it, time));
    let is_better = |it: &(Replicas, Survey)| is_live(it) || reached(&found.1).next().is_none();
    let better = tables.iter().flatten().filter_map(follow).find(is_better);
    better.unwrap_or(found)
}

/// Asks the selected processes at the same time, until all have answered or one answer `is_enough`.
fn ask(
    shard: &Replicas,
    is_selected: impl Fn(&Process) -> bool,
    timeout: Timeout,
    is_enough: &dyn Fn(&Report) -> bool,
) -> Survey {
    let (start, (sender, results)) = (Instant::now(), mpsc::channel());
    let mut survey = Vec::new();
    for (index, process) in shard.processes().iter().filter(|it| is_selected(it)).enumerate() {
        survey.push((process.name.clone(), None));
        let (shard, process, sender) = (shard.clone(), process.clone(), sender.clone());
        // An answer that comes too late still lengthens the timeout of the next round.
        std::thread::spawn(move || {
            drop(sender.send((index, shard.status(&process, timeout.limit))))
        });
    }
    drop(sender);
    let left = || timeout.of(shard).saturating_sub(start.elapsed());
    while let Ok((index, answer)) = results.recv_timeout(left()) {
        if survey[index].1.insert(answer).as_deref().is_ok_and(is_enough) {
            break;
        }
    }
    let silence = || Err(no_answer(timeout.of(shard)));
    survey.into_iter().map(|(name, answer)| (name, answer.unwrap_or_else(silence))).collect()
}

fn with_answers<T>(survey: Survey, read: impl FnOnce(&Answers<'_>) -> T) -> T {
    let (names, answers): (Vec<_>, Vec<_>) = survey.into_iter().unzip();
    read(&names.iter().map(String::as_str).zip(answers).collect::<Vec<_>>())
}

/// The members according to the best answer, unless they omit a replica that shows a split.
fn successor(replicas: &Replicas, survey: &Survey) -> Option<Replicas> {
    let best = reached(survey).max_by_key(|answer| authority(answer))?;
    let next = replicas.updated_by(best);
    let shows_split = |answer: &&Report| {
        answer.role() == Some(Role::Halted)
            || is_in_live_shard(answer) && answer.lineage() != best.lineage()
            || has_later_members(answer, best)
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
