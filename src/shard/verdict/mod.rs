//! What the reports of all replicas say about their shard: the exit status of `mako-raft status`,
//! and the guard of the commands that stop a replica. The simulator checks these same functions.
//!
//! `voters.rs` decides which voters count, and `links.rs` describes the links that do not work.
//! `histories.rs` names the replicas whose committed entries contradict each other, and
//! `disks.rs` those whose disks are not healthy. `causes.rs` collects the causes that precede general advice.

mod causes;
mod disks;
mod histories;
mod links;
mod voters;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Deref;

pub use super::report::printable;
use super::report::{Completeness, DatabaseState, MixedDurability, Report, Role};
pub use causes::causes;
pub use disks::{faulty_disks, slow_disks};
pub use histories::Fork;
pub use links::unrenewable_links;
pub use voters::Voters;

const SEE_MANUAL: &str = "See docs/recovery.md for troubleshooting.";

/// The report of one replica, in whatever form the caller keeps it.
pub trait Answer: Deref<Target = Report> {}

impl<T: Deref<Target = Report>> Answer for T {}

/// The name of each process, with its status or the reason why it was not reached.
pub type Answers<'a, A> = [(&'a str, Result<A, String>)];

/// Why the exit status is not 0, with the text for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The shard accepts no logs.
    Failed(String),
    /// It accepts logs, but something is missing.
    NotYet(String),
    /// A database or a Raft log differs from the others.
    Diverged(String),
    /// The replicas belong to more than one lineage.
    Split(String),
}

/// Fails if the shard is split, or unless it `serves`.
fn check_service(answers: &Answers<'_, impl Answer>, serves: bool) -> Result<(), Problem> {
    // Other remedies may discard data, so the advice to take backups comes first.
    let fork = || Fork::find(answers).map(|it| format!("{it} ")).unwrap_or_default();
    if let Some(groups) = split(answers) {
        return Err(Problem::Split(format!(
            "{}The shard is split into {groups}. These do not replicate to each other. Keep one, and \
             restart the other processes with their data directories moved away.",
            fork()
        )));
    }
    if !serves {
        let cluster = leader(answers).and_then(|it| it.cluster.as_ref());
        let advice = match cluster.and_then(|it| it.waits_for.filter(|&shard| shard != it.shard)) {
            Some(shard) => format!("It waits for shard {shard}; see the status of that shard."),
            None => SEE_MANUAL.to_owned(),
        };
        let advice = causes::before(faulty_disks(answers).unwrap_or(advice), answers);
        return Err(Problem::Failed(format!("{}The shard accepts no logs. {advice}", fork())));
    }
    Ok(())
}

/// `None` if no leader has answered.
pub fn voters(answers: &Answers<'_, impl Answer>) -> Option<Voters> {
    leader(answers).map(|leader| Voters::new(leader, answers))
}

/// Fails unless all of `names` can be stopped together. Returns the one that leads.
pub fn check_stop(
    answers: &Answers<'_, impl Answer>,
    names: &[String],
) -> Result<Option<String>, Problem> {
    // Stopping the leader may be the remedy for its stall.
    check_service(answers, accepts(answers) || is_stalled(answers))?;
    // With two leaders, neither assessment describes the shard.
    let leaders = reached(answers).filter(|(_, it)| it.role() == Some(Role::Leader)).count();
    if let Some(fork) = Fork::find(answers)
        && leaders > 1
    {
        return Err(Problem::NotYet(format!("Do not stop {} yet. {fork}", names.join(" and "))));
    }
    for name in names {
        // The process may hold the only correct database, unless it is known to be the wrong one.
        let is_diverged = |(it, answer): (String, &Report)| {
            it == *name && answer.database_state == DatabaseState::Diverged
        };
        if let Some(problem) = difference(answers)
            && !reached(answers).any(is_diverged)
        {
            return Err(Problem::NotYet(format!("Do not stop {name}. {problem}")));
        }
        if let Some((_, problem)) = unrenewable_links(answers).find(|(it, _)| it == name) {
            return Err(Problem::NotYet(format!("Do not stop {name}. {problem}")));
        }
        if with_rejected_tls_files(answers).contains(name) {
            return Err(Problem::NotYet(format!(
                "Do not stop {name}: it could not start again with its TLS files. Correct them first."
            )));
        }
    }
    let unknown = || "the leader was not reached. Check its status port.".to_owned();
    let checked = voters(answers).ok_or_else(unknown).and_then(|voters| voters.can_stop(names));
    let subject = names.join(" and ");
    checked.map_err(|reason| Problem::NotYet(format!("Do not stop {subject}: {reason}")))?;
    Ok(leader(answers).map(|leader| word(&leader.process)).filter(|it| names.contains(it)))
}

/// The most serious problem, which decides the exit status.
pub fn health(answers: &Answers<'_, impl Answer>) -> Result<(), Problem> {
    let is_complete = |answer: &Report| answer.database == Completeness::Complete && answer.live;
    let has_seat = |answer: &Report| {
        matches!(answer.role(), Some(Role::Leader | Role::Follower | Role::Learner))
    };
    let is_well = |answer: &Report| is_complete(answer) && has_seat(answer);
    let diverged =
        reached(answers).filter(|(_, answer)| answer.database_state == DatabaseState::Diverged);
    let diverged: Vec<String> = diverged.map(|(name, _)| name).collect();
    check_service(answers, accepts(answers))?;
    if let Some(fork) = Fork::find(answers) {
        return Err(Problem::Diverged(fork.to_string()));
    }
    if !diverged.is_empty() {
        return Err(Problem::Diverged(format!(
            "The database has diverged from the log on {}. Restart the process unless it reloads \
             by itself; see docs/recovery.md.",
            diverged.join(", ")
        )));
    }
    if let Some(problem) = difference(answers) {
        return Err(Problem::Diverged(problem));
    }
    if let Some(problem) = faulty_disks(answers) {
        return Err(Problem::NotYet(problem));
    }
    if let Some(problem) = leader(answers).and_then(|it| it.watermark.as_ref()?.problem.as_ref()) {
        return Err(Problem::NotYet(format!("{}.", printable(problem))));
    }
    if let Some(problem) = reached(answers).find_map(cluster_problem) {
        return Err(Problem::NotYet(problem));
    }
    if let Some(problem) = reached(answers).find_map(control_socket_problem) {
        return Err(Problem::NotYet(problem));
    }
    if let Some((_, problem)) = unrenewable_links(answers).next() {
        return Err(Problem::NotYet(problem));
    }
    if let Some(problem) = histories::unknown_voter(answers) {
        return Err(Problem::NotYet(problem));
    }
    let problem = match voters(answers) {
        Some(voters) if !voters.is_healthy() && voters.all_count() => {
            voters.problems().collect::<Vec<_>>().join(" ")
        }
        Some(voters) if !voters.is_healthy() => {
            let problems: Vec<&str> = voters.problems().collect();
            format!("Not every voter counts: {}", problems.join(" "))
        }
        Some(_) if answers.iter().all(|(_, answer)| answer.as_deref().is_ok_and(is_well)) => {
            match with_rejected_tls_files(answers).join(", ").as_str() {
                "" => return causes::check_interruption(answers),
                names => format!("The TLS files of {names} were rejected. Correct them."),
            }
        }
        None => "The leader was not reached, so the failure tolerance is unknown.".to_owned(),
        _ => reached(answers).find_map(load_problem).unwrap_or_else(|| {
            format!("Not every replica is running with a complete database. {SEE_MANUAL}")
        }),
    };
    Err(Problem::NotYet(causes::before(problem, answers)))
}

/// The leader sees only that the database is missing, and would advise waiting.
fn load_problem((name, answer): (String, &Report)) -> Option<String> {
    let error = printable(answer.snapshot.as_ref()?.load_error.as_ref()?);
    Some(format!(
        "{name} has failed to load a snapshot: {error}. Fix its host; the load is retried by itself."
    ))
}

fn control_socket_problem((name, answer): (String, &Report)) -> Option<String> {
    Some(format!("{name} has {}.", printable(answer.control_socket_error.as_ref()?)))
}

fn cluster_problem((name, answer): (String, &Report)) -> Option<String> {
    let cluster = answer.cluster.as_ref()?;
    let problem = cluster.failing_calls.as_ref().or(cluster.problem.as_ref())?;
    Some(format!("{name}: {}.", printable(problem)))
}

/// These replicas still trust their previous CA, and would not survive a restart.
fn with_rejected_tls_files(answers: &Answers<'_, impl Answer>) -> Vec<String> {
    let has_error = |it: &Report| it.tls.as_ref().is_some_and(|tls| tls.reload_error.is_some());
    reached(answers).filter(|(_, answer)| has_error(answer)).map(|(name, _)| name).collect()
}

/// The warning if only some voters have a data directory. It does not change the exit status, because
/// the restore of a shard in memory passes through that state.
pub fn mixed_durability(answers: &Answers<'_, impl Answer>) -> Option<String> {
    let member = || reached(answers).map(|(_, it)| it).find(|it| it.lineage().is_some());
    let report = leader(answers).or_else(member)?;
    // A voter's own answer also covers those that the reporting replica has not heard.
    let has_disk = |name: &String| {
        let own =
            reached(answers).find(|(it, _)| it == name).and_then(|(_, it)| it.replica.as_ref());
        own.map(|it| it.disk_left.is_some()).or_else(|| {
            let MixedDurability { on_disk, in_memory, .. } = report.mixed_durability.as_ref()?;
            on_disk.contains(name).then_some(true).or(in_memory.contains(name).then_some(false))
        })
    };
    let voters = report.replica.as_ref()?.voters.iter().map(|it| (it.as_str(), has_disk(it)));
    MixedDurability::of(&Vec::from_iter(voters)).map(|it| printable(&it.explanation))
}

/// A difference that some replica reports, unless another already knows that it is resolved.
pub fn difference(answers: &Answers<'_, impl Answer>) -> Option<String> {
    let checks = || reached(answers).filter_map(|(_, answer)| answer.checks.as_ref());
    let resolved = checks().map(|it| it.resolved_index).max();
    checks().find(|it| it.difference_index > resolved || it.in_doubt)?.problem()
}

/// The processes of each lineage, if more than one lineage is active.
pub fn split(answers: &Answers<'_, impl Answer>) -> Option<String> {
    let mut lineages: BTreeMap<_, Vec<String>> = BTreeMap::new();
    // A superseded replica knows that the shard continues without it.
    let active = || reached(answers).filter(|(_, it)| it.role() != Some(Role::Superseded));
    for (name, answer) in active() {
        if let Some(lineage) = answer.lineage() {
            lineages.entry((lineage.generation, printable(&lineage.id))).or_default().push(name);
        }
    }
    let group = |((generation, id), names): (&(u32, String), &Vec<String>)| {
        format!("lineage {id} (generation {generation}: {})", names.join(", "))
    };
    let mut groups: Vec<String> = lineages.iter().map(group).collect();
    // A replica may reach a lineage whose processes are not among those that were asked.
    let mut rivals: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (name, answer) in active() {
        let rival = answer.replica.as_ref().and_then(|it| it.rival.as_deref()).map(printable);
        if let Some(id) = rival.filter(|id| !lineages.keys().any(|(_, known)| known == id)) {
            rivals.entry(id).or_default().push(name);
        }
    }
    groups.extend(
        rivals.iter().map(|(id, names)| format!("lineage {id} (reached by {})", names.join(", "))),
    );
    (groups.len() > 1).then(|| groups.join(" and "))
}

/// The replicas that answered, with their printable names.
pub fn reached<'a>(
    answers: &'a Answers<'_, impl Answer>,
) -> impl Iterator<Item = (String, &'a Report)> {
    answers
        .iter()
        .filter_map(|(process, answer)| Some((printable(process), answer.as_deref().ok()?)))
}

/// What the leader says of itself. A deposed one may not know of its successor yet.
pub fn leader<'a>(answers: &'a Answers<'_, impl Answer>) -> Option<&'a Report> {
    let reached = answers.iter().filter_map(|(_, answer)| answer.as_deref().ok());
    let leaders = reached.filter(|answer| answer.role() == Some(Role::Leader));
    leaders.max_by_key(|answer| answer.replica.as_ref().map(|it| it.term))
}

/// Whether the shard accepts logs.
pub fn accepts(answers: &Answers<'_, impl Answer>) -> bool {
    match leader(answers) {
        Some(leader) => leader.shard_accepts_logs,
        // It may be the one that can't be reached.
        None => answers.iter().flat_map(|(_, answer)| answer).any(|it| it.shard_accepts_logs),
    }
}

/// Whether the shard accepts no logs only because its leader has stopped applying them.
pub fn is_stalled(answers: &Answers<'_, impl Answer>) -> bool {
    leader(answers).is_some_and(|leader| leader.stalled_seconds.is_some())
}

/// A value as [`printable`] text.
pub fn word(value: impl Display) -> String {
    printable(&value.to_string())
}
