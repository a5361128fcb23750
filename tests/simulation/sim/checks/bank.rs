//! What must hold for a process whose host is a bank, after each of its turns.

use mako_raft::ids::ProcessId;
use mako_raft::types::snapshot::DatabaseState;

use super::exemptions::Exemption;
use super::{ensure, formats, Checked};
use crate::sim::coverage::Count;
use crate::sim::operator::status;
use crate::sim::process::Process;
use crate::sim::world::{Context, LifeId, Software, World};

pub const HOSTS_ARE_NOT_MIXED: &str = "no host with a watermark relies on a voter without one";
pub const WRONG_IS_REPORTED: &str = "a wrong database that a check has seen is reported";

pub(super) fn check_floor(world: &mut World, id: LifeId) -> Checked {
    let life = &mut world.lives[id];
    let (Some(bank), applier) = (life.threads.host.bank(), &mut life.threads.applier) else {
        return Ok(());
    };
    let (before, database_use) = (applier.floor.published(), applier.database_use());
    let applied = life.replica.applied_timestamp();
    applier.floor.publish(life.replica.replay_floor(), applied, database_use)?;
    let shard = &world.cx.shards[life.shard];
    if world.cx.exempt_if(shard.has_wrong_replay, Exemption::WrongDatabase)
        || !shard.audit.follows(life.lineage)
    {
        return Ok(());
    }
    if applier.floor.published() > before {
        shard.audit.check_readable(life.machine, bank.accounts.database(), applied)?;
    }
    applier.floor.check_contents(before, bank.accounts.database(), &shard.audit)
}

/// Runs whenever the status of `id` is new.
pub(super) fn check(world: &mut World, id: LifeId) -> Checked {
    note_agreement(world, id);
    let (life, cx) = (&mut world.lives[id], &mut world.cx);
    if let Some(held) = &life.status.watermark {
        let (limits, fragment_bytes) = (&cx.plan.limits, cx.plan.load.fragment_bytes);
        let (memory_bytes, in_flight) =
            (limits.log_memory_bytes, limits.queue_bytes + 5 * fragment_bytes);
        let usual = 2 * memory_bytes + 3 * cx.plan.partitions * in_flight;
        // A replica that catches up applies a whole pass of entries, whose size is not scaled down.
        let (before, burst) = life.seen.held_bytes;
        let burst = match held.held_bytes.saturating_sub(before) {
            growth if growth > usual / 2 => (burst + growth).min(limits.committed_bytes as usize),
            _ => burst.min(held.held_bytes),
        };
        life.seen.held_bytes = (held.held_bytes, burst);
        ensure(held.held_bytes <= usual + burst, "the memory of held logs is bounded", || {
            format!("p{}: {held:?}", life.machine)
        })?;
        cx.count_if(held.spilled_bytes > 0, Count::Spilled);
        cx.count_if(held.held_bytes > memory_bytes / 4, Count::HeldFull);
    }
    let life = &world.lives[id];
    let Some(bank) = life.host.bank() else { return Ok(()) };
    let is_clean = life.status.snapshot.database == DatabaseState::Clean;
    if bank.has_undone() && is_clean && life.applier.database_user().is_none() {
        cx.count(Count::CleanAfterUndo);
        cx.shards[life.shard].audit.check_undo(
            cx.here,
            bank.accounts.database(),
            bank.accounts.executed(),
        )?;
    }
    if life.software == Software::CURRENT && bank.accounts.is_executing() {
        let old = life
            .seen
            .old_hosts
            .iter()
            .find(|&&it| life.status.assessment.iter().any(|all| all.counts(it)));
        ensure(old.is_none(), HOSTS_ARE_NOT_MIXED, || format!("p{} counts {old:?}", life.machine))?;
    }
    formats::check(world, id)
}

/// The first timestamp of a shard needs the consent of every voter.
pub(super) fn check_announcement(world: &mut World, id: LifeId) -> Checked {
    let life = &world.lives[id];
    let is_first =
        life.host.has_watermark() && !std::mem::replace(&mut world.cx.shard().has_timestamps, true);
    let stays = |id: &&ProcessId| life.table.staying().any(|it| it.id == **id);
    let old = life
        .seen
        .old_hosts
        .iter()
        .find(stays)
        .filter(|_| is_first && life.software == Software::CURRENT);
    ensure(old.is_none(), HOSTS_ARE_NOT_MIXED, || {
        format!("p{} starts beside {old:?}", life.machine)
    })
}

/// Counts a takeover when the first replica applies it.
pub(super) fn count_takeover(index: u64, cx: &mut Context) {
    let shard = cx.shard();
    if shard.last_takeover.is_none_or(|(last, _)| last < index) {
        let executed = shard.audit.executed();
        let last = shard.last_takeover.replace((index, executed));
        cx.count(Count::Takeover);
        cx.count_if(last.is_some_and(|(_, before)| before == executed), Count::TakeoverInARow);
    }
}

/// Its database has a row that no transaction has written.
pub fn is_wrong(life: &Process) -> bool {
    life.host.bank().is_some_and(|it| it.accounts.database().is_wrong())
}

/// Notes a check that has just agreed, although no voter has a right database.
fn note_agreement(world: &mut World, id: LifeId) {
    let life = &mut world.lives[id];
    let (shard, equal) = (life.shard, life.status.check.map_or(0, |it| it.counters.equal));
    if std::mem::replace(&mut life.seen.equal_checks, equal) < equal {
        world.cx.shards[shard].has_confirmed_error |= !world.cx.shards[shard].has_seen_difference
            && world.voters(shard).into_iter().filter_map(|it| world.process(it)).all(is_wrong);
    }
}

pub(super) fn check_difference_is_reported(world: &mut World, shard: usize) -> Checked {
    let known = &world.cx.shards[shard];
    let is_unknowable = known.has_confirmed_error && known.has_wrong_replay;
    world.cx.exempt_if(is_unknowable, Exemption::UnknowableDifference);
    let is_known = world.cx.shards[shard].knows_error() && world.cx.shards[shard].is_tolerated;
    let is_hidden = is_known && world.running(shard).any(is_wrong) && status::is_zero(world, shard);
    ensure(!is_hidden, WRONG_IS_REPORTED, || "the status is 0".into())
}
