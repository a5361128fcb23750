//! Refuses membership changes that would cost the shard its quorum or its last usable database,
//! or that would leave two voters joining or moving at once.

use crate::ids::{MemberId, ProcessId};
use crate::types::assessment::{Shortfall, StopRefusal};
use crate::types::members::{MemberChange, MemberRecord, MemberTable, Placement};
use crate::types::snapshot::DatabaseState;

/// One member of the table, as the leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct MemberHealth {
    pub process: ProcessId,
    /// It is in the Raft configuration, as a voter or as a learner.
    pub is_configured: bool,
    /// It is a voter there.
    pub votes: bool,
    /// Its Raft id, once it has the role that the table gives it.
    pub seat: Option<MemberId>,
    /// The digest of the address at which the linked process was started. An earlier release
    /// reports none.
    pub address: Option<u64>,
    /// That voter or learner has been heard within an election timeout.
    pub is_reachable: bool,
    /// It has the end of the log. That includes the last table, so it was still alive after the
    /// command, which `is_reachable` does not show.
    pub keeps_up: bool,
    /// Its database lacks logs.
    pub is_witness: bool,
    /// Why the assessment does not count this voter.
    pub shortfall: Option<Shortfall>,
    /// The operator is about to stop it.
    pub is_drained: bool,
    /// Without it, the other voters would lack a link that they need.
    pub is_needed_for_links: bool,
}

/// What a voter does for the shard. Each level includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Service {
    Nothing,
    Answers,
    HoldsLog,
    Counts,
}

impl MemberHealth {
    /// The same member after it has caught up or finished loading, which needs no operator.
    pub fn after_catching_up(self) -> Self {
        use Shortfall::{AwaitsReload, Behind, Database, Replaying, Undoing};
        let lasts = |it: &_| {
            !matches!(
                it,
                Behind | Replaying | AwaitsReload | Undoing | Database(DatabaseState::Loading)
            )
        };
        Self { shortfall: self.shortfall.filter(lasts), ..self }
    }

    /// It has joined from the address in `table`, as far as its release can tell.
    pub fn has_arrived(&self, table: &MemberTable) -> bool {
        let is_there = self.address.is_none() || self.address == table.address_digest(self.process);
        self.is_reachable && self.seat.is_some() && is_there
    }

    /// It still runs at its former address, where the operator is about to stop it.
    fn awaits_move(&self, table: &MemberTable) -> bool {
        self.is_reachable && table.unfinished_move(self.process) && !self.has_arrived(table)
    }

    fn service(&self) -> Service {
        match self.shortfall {
            _ if !self.is_reachable => Service::Nothing,
            Some(Shortfall::Contradicted) => Service::Nothing,
            Some(Shortfall::StuckCallbacks | Shortfall::NoProgress) => Service::Answers,
            Some(_) => Service::HoldsLog,
            None => Service::Counts,
        }
    }
}

/// Checks a change whose result is `next`.
pub fn check(
    change: &MemberChange,
    next: &MemberTable,
    health: &[MemberHealth],
) -> Result<(), String> {
    let Some(target) = next.named(change.name()) else { return Ok(()) };
    // The voters that remain must be as good as the one that goes. A sick voter can therefore be
    // replaced even if another is sick too, and a sound one cannot.
    let lost = health.iter().find(|it| it.process == target.id).map(MemberHealth::service);
    let is_healthy = |it: &MemberHealth| {
        !it.is_drained && it.service() >= Service::Answers && Some(it.service()) >= lost
    };
    let is_needed = health.iter().any(|it| it.process == target.id && it.is_needed_for_links);
    // Cancelling the move of a running process takes nothing away.
    let is_there =
        |it: &MemberHealth| it.process == target.id && it.address.is_some() && it.has_arrived(next);
    match change {
        MemberChange::Add(..) => Ok(()),
        MemberChange::Update(..) if health.iter().any(is_there) => Ok(()),
        _ if is_needed => Err(format!(
            "without {}, {}; repair the links that mako-raft status names first",
            target.name,
            StopRefusal::Links
        )),
        MemberChange::Update(..) => check_absence(next, target, health, true, is_healthy),
        MemberChange::Remove(_) => check_absence(next, target, health, false, is_healthy),
    }
}

/// Checks that a leaving process can be taken out of the Raft configuration without a stall.
pub fn check_removal(
    table: &MemberTable,
    process: ProcessId,
    health: &[MemberHealth],
) -> Result<(), String> {
    let lost = health.iter().find(|it| it.process == process).map(MemberHealth::service);
    let needed = lost.unwrap_or(Service::Nothing).clamp(Service::Answers, Service::HoldsLog);
    let is_healthy = |it: &MemberHealth| it.service() >= needed && it.keeps_up;
    table.get(process).map_or(Ok(()), |it| check_absence(table, it, health, false, is_healthy))
}

/// Voters that are joining or moving start empty, and count towards the majority that bootstraps a
/// shard. With two of them, a partition could bootstrap a second shard while the first one still
/// has its quorum. `is_successor`: the lineage was restored or forced, and began without the others.
pub fn check_one_at_a_time(
    change: &MemberChange,
    next: &MemberTable,
    health: &[MemberHealth],
    is_successor: bool,
) -> Result<(), String> {
    if !next.named(change.name()).is_some_and(|target| target.is_voter() && !target.is_leaving) {
        return Ok(());
    }
    let is_addition = matches!(change, MemberChange::Add(..));
    for other in next.staying().filter(|it| it.is_voter() && it.name != change.name()) {
        let Some(its) = health.iter().find(|it| it.process == other.id) else { continue };
        let (name, was_added) = (&other.name, next.placement(other.id) == Some(Placement::Added));
        let leaves_seat = next.unfinished_move(other.id) && next.was_seated(other.id);
        if is_successor && !its.votes && !was_added && !leaves_seat {
            continue;
        }
        if next.unfinished_move(other.id) && !its.has_arrived(next) {
            return Err(format!(
                "{name} has not joined from {} yet, and voters are added or moved one at a time; \
                 start it there, or cancel that move with mako-raft member update {name} and its \
                 former address",
                other.address
            ));
        }
        if !its.votes && (was_added || is_addition) {
            return Err(format!(
                "{name} does not vote yet, and voters are added or moved one at a time; start it \
                 and let it catch up, or cancel its addition with mako-raft member remove {name}"
            ));
        }
    }
    Ok(())
}

/// For a shard in which only a follower can save a clean snapshot.
pub fn check_follower_remains(
    change: &MemberChange,
    next: &MemberTable,
    health: &[MemberHealth],
) -> Result<(), String> {
    let is_source = |it: &&MemberHealth| it.is_reachable && !it.is_witness;
    let sources = || health.iter().filter(is_source).filter_map(|it| next.get(it.process));
    let takes_one = sources().any(|it| it.is_leaving && it.name == change.name());
    if takes_one && sources().filter(|it| !it.is_leaving).count() < 2 {
        return Err(format!(
            "without {}, the shard would have no snapshot source, because its log is in memory and \
             its host cannot save while it leads; add a learner first",
            change.name()
        ));
    }
    Ok(())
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
        others.iter().partition(|it| is_healthy(it) && !it.awaits_move(table));
    let (name, voters) = (&target.name, others.len() + usize::from(still_counts));
    if healthy.len() <= voters / 2 {
        let is_moving =
            |it: &MemberHealth| it.votes && it.process != target.id && it.awaits_move(table);
        let describe = |it: &&MemberHealth| {
            let name = &table.get(it.process)?.name;
            Some(it.shortfall.map_or(name.clone(), |why| format!("{name}, which {why}")))
        };
        let names = unhealthy.iter().filter_map(describe).collect::<Vec<_>>().join(", and ");
        let remedy = match find(table, health, is_moving) {
            Some(MemberRecord { name, .. }) => format!(
                "first cancel the move of {name} with mako-raft member update {name} and its \
                 former address, or complete that move if all other voters are healthy"
            ),
            None if names.is_empty() => "add a voter first".to_owned(),
            None => format!("first repair, replace or remove {names}"),
        };
        return Err(format!(
            "without {name}, {} of {voters} voters would be available, which is no quorum; {remedy}",
            healthy.len()
        ));
    }
    // Even a diverged database can be adopted, which is better than having none.
    let has_database = |it: &MemberHealth| {
        it.service() == Service::Counts
            && !it.awaits_move(table)
            && table.get(it.process).is_some_and(|member| !member.is_leaving)
    };
    let is_last =
        health.iter().any(|it| it.process == target.id && it.is_reachable && !it.is_witness)
            && !others.iter().any(|it| has_database(it));
    if is_last {
        return Err(format!(
            "{name} has the last usable database; wait until mako-raft status counts another voter"
        ));
    }
    // It may only be cut off. A move remains possible, because its data directory can move with it.
    // A learner's database is no substitute, because a learner never leads.
    let may_be_last = health.iter().any(|it| it.process == target.id && !it.is_witness)
        && health.iter().all(|it| !it.votes || !it.is_reachable || it.is_witness);
    if may_be_last && !still_counts {
        return Err(format!(
            "{name} cannot be reached and may have the last complete database; reconnect or \
             restart it, or wait until another voter has loaded a snapshot"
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
