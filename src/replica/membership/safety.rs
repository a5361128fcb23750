//! Refuses membership changes that would cost the shard its quorum or its last usable database.

use crate::ids::ProcessId;
use crate::types::members::{MemberChange, MemberRecord, MemberTable};

/// One member of the table, as the leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct MemberHealth {
    pub process: ProcessId,
    /// It is in the Raft configuration, as a voter or as a learner.
    pub is_configured: bool,
    /// It is a voter there.
    pub votes: bool,
    /// That voter or learner has been heard within an election timeout.
    pub is_reachable: bool,
    /// It has the end of the log.
    pub keeps_up: bool,
    /// Its database lacks logs.
    pub is_witness: bool,
    /// Its database is complete and has not diverged.
    pub has_database: bool,
    /// False if it was last seen with a release or a `raft.level_max` that has no member table.
    pub supports_table: bool,
}

/// Checks a change whose result is `next`.
pub fn check(
    change: &MemberChange,
    next: &MemberTable,
    health: &[MemberHealth],
) -> Result<(), String> {
    let Some(target) = next.named(change.name()) else { return Ok(()) };
    // A dead process that is replaced or removed will not come back with its old release.
    let is_outdated =
        |it: &MemberHealth| !it.supports_table && (it.process != target.id || it.is_reachable);
    if let Some(member) = find(next, health, is_outdated) {
        return Err(format!(
            "{} does not support membership commands; upgrade it, or raise its raft.level_max",
            member.name
        ));
    }
    match change {
        MemberChange::Add(..) if target.is_voter() => check_addition(next, health),
        MemberChange::Add(..) => Ok(()),
        MemberChange::Update(..) => check_absence(next, target, health, true, |it| it.is_reachable),
        MemberChange::Remove(_) => check_absence(next, target, health, false, |it| it.is_reachable),
    }
}

/// Checks that a leaving process can be taken out of the Raft configuration without a stall.
pub fn check_removal(
    table: &MemberTable,
    process: ProcessId,
    health: &[MemberHealth],
) -> Result<(), String> {
    let is_healthy = |it: &MemberHealth| it.is_reachable && it.keeps_up;
    table.get(process).map_or(Ok(()), |it| check_absence(table, it, health, false, is_healthy))
}

/// Voters that have never joined count towards the majority that bootstraps a shard. With two of
/// them, a partition could bootstrap a second shard while the first one still has its quorum.
fn check_addition(next: &MemberTable, health: &[MemberHealth]) -> Result<(), String> {
    let is_waiting =
        |it: &MemberHealth| !it.votes && next.get(it.process).is_some_and(MemberRecord::is_voter);
    find(next, health, is_waiting).map_or(Ok(()), |member| {
        Err(format!(
            "{} does not vote yet, and voters are added one at a time; start it and let it catch \
             up, or remove it",
            member.name
        ))
    })
}

/// Checks that the shard works without `target`. `still_counts`: it remains part of the quorum.
fn check_absence(
    table: &MemberTable,
    target: &MemberRecord,
    health: &[MemberHealth],
    still_counts: bool,
    is_healthy: impl Fn(&MemberHealth) -> bool,
) -> Result<(), String> {
    if !health.iter().any(|it| it.process == target.id && it.votes) {
        return Ok(());
    }
    // A voter that is leaving still counts until it has left the Raft configuration.
    let others: Vec<&MemberHealth> =
        health.iter().filter(|it| it.votes && it.process != target.id).collect();
    let (healthy, unhealthy): (Vec<&MemberHealth>, Vec<_>) =
        others.iter().partition(|it| is_healthy(it));
    let (name, voters) = (&target.name, others.len() + usize::from(still_counts));
    if healthy.len() <= voters / 2 {
        let names = unhealthy.iter().filter_map(|it| Some(table.get(it.process)?.name.as_str()));
        let remedy = match names.collect::<Vec<_>>().join(", ") {
            names if names.is_empty() => "add a voter first".to_owned(),
            names => format!("first repair, replace or remove {names}"),
        };
        return Err(format!(
            "without {name}, {} of {voters} voters would be available, which is no quorum; {remedy}",
            healthy.len()
        ));
    }
    // Even a diverged database can be adopted, which is better than having none.
    let has_database = |it: &MemberHealth| {
        it.is_reachable
            && it.has_database
            && table.get(it.process).is_some_and(|member| !member.is_leaving)
    };
    let is_last =
        health.iter().any(|it| it.process == target.id && it.is_reachable && !it.is_witness)
            && !others.iter().any(|it| has_database(it));
    if is_last {
        return Err(format!(
            "{name} has the last usable database; wait until another voter has a complete one"
        ));
    }
    Ok(())
}

fn find<'a>(
    table: &'a MemberTable,
    health: &[MemberHealth],
    matches: impl Fn(&MemberHealth) -> bool,
) -> Option<&'a MemberRecord> {
    health.iter().filter(|it| matches(it)).find_map(|it| table.get(it.process))
}
