//! A shard of ledgers heals. Its databases recover and its logs compact if a source exists.

use mako_raft::replica::output::Gate;
use mako_raft::types::snapshot::{DatabaseState, OnStepDown, RequestState};

use super::{alarms, compaction, has_all_members};
use crate::sim::checks::completeness::{has_complete_database, may_be_witness};
use crate::sim::checks::excuses::{has_cause_for_reports, promise_of};
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::settling::Phase;
use crate::sim::checks::{ensure, tolerance, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::operator;
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::World;

/// A cluster needs a watermark.
pub(super) const SHARD: usize = 0;
/// From the last fault to one leader, all seats filled, and nothing undecided.
pub const SETTLE_MS: u64 = 30_000;
/// From a submission to a healthy shard to its delivery everywhere.
const PROBE_MS: u64 = 5_000;

pub(super) fn finish(world: &mut World) -> Checked {
    let began_us = world.now();
    // Each voter may lose its early logs at every restart, until the operator gives up on it. The last
    // host that may execute can also lose a log after the faults, through a stall or in a transfer.
    for _ in 0..=operator::RESTARTS_MAX * world.voters(SHARD).len() + 2 {
        if !await_executor(world)? {
            return Ok(());
        }
        if settle(world, began_us)? {
            return audit(world);
        }
    }
    ensure(false, "a repaired host keeps executing", || world.summary())
}

/// Waits for a healthy shard, and then for equal streams. Returns false as soon as no host may
/// execute.
fn settle(world: &mut World, began_us: u64) -> Result<bool, Violation> {
    await_health_or(world, has_no_executor)?;
    if has_no_executor(world) {
        return Ok(false);
    }
    world.cx.settled(Phase::Recovery, began_us);
    compaction::check(world)?;
    world.cx.has_load = false;
    // After pauses that have timed out under load, the leader delays the next one by up to this.
    let ms = SETTLE_MS + 32 * world.cx.plan.timing.pause_timeout_ms;
    // A transfer waits for its target's replay, and the old leader may then reload and replay too.
    for _ in 0..2 {
        await_commanded_transfer(world)?;
        world.await_within("streams are equal when submissions stop", ms, |it| {
            if has_no_executor(it) {
                Ok(())
            } else {
                is_settled(it)
            }
        })?;
        if has_no_executor(world) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn audit(world: &mut World) -> Checked {
    probe(world)?;
    adopt_if_needed(world)?;
    world.cx.is_audited = true;
    // The waits above accept these states, which count only if they remain.
    let is_incomplete = |it: &Process| it.status.is_witness || state(it) == DatabaseState::Diverged;
    world.cx.exempt_if(world.running(SHARD).any(is_incomplete), Exemption::IncompleteLedger);
    let is_passed_over = preferred(world).is_some_and(|it| !it.is_announced());
    world.cx.exempt_if(is_passed_over, Exemption::UnfitPreferred);
    alarms::check(world)
}

/// Whether no voter may execute, because each lacks logs or has executed one that is missing.
/// A leader with such a gap passes leadership only to a database that has not diverged at all.
pub fn has_no_executor(world: &World) -> bool {
    let cannot_execute = |it: &Process| {
        it.has_gap()
            || !has_complete_database(world, it)
            || state(it) == DatabaseState::Diverged
                && world.leader(SHARD).is_some_and(Process::has_gap)
    };
    let mut voters = world.voters(SHARD).into_iter().map(|it| world.process(it));
    world.running(SHARD).any(Process::has_gap) && voters.all(|it| it.is_some_and(cannot_execute))
}

/// The operator restarts or adopts a database if no host may execute. Returns false if the shard
/// allows neither.
fn await_executor(world: &mut World) -> Result<bool, Violation> {
    if world.poll(SETTLE_MS, |it| !has_no_executor(it))? {
        return Ok(true);
    }
    let advice = operator::status::problem(world, SHARD);
    ensure(advice.starts_with("Err(Failed"), "the status is 1 if no host may execute", || advice)?;
    let can_restart = |it: &Process| {
        it.has_gap()
            && state(it) == DatabaseState::Diverged
            && !operator::loses_early_logs_at_each_start(world, it)
            && tolerance::may_crash(world, it.id)
    };
    // While a source exists, the leader refuses an adoption, and only a restart lets a voter load.
    let may_restart_voter =
        |id| world.process(id).is_some_and(|it| tolerance::may_crash(world, it.id));
    let is_refused = world.leader(SHARD).is_some_and(|it| it.status.snapshot.sources > 0)
        && !world.voters(SHARD).into_iter().any(may_restart_voter);
    let can_adopt = world.running(SHARD).all(|it| it.host.saving_ledger().is_some()) && !is_refused;
    let has_remedy = can_adopt || world.running(SHARD).any(can_restart);
    ensure(!has_remedy, "a repair lets a host execute", || world.summary())?;
    world.cx.exempt(Exemption::NoExecutor);
    Ok(false)
}

/// The replica that the files prefer, unless a command has overridden them.
fn preferred(world: &World) -> Option<&Process> {
    let shard = &world.cx.shards[SHARD];
    let is_unchanged =
        !shard.has_new_preference && shard.table.is_seed() && !shard.has_lost_majority;
    world.running(SHARD).find(|it| is_unchanged && world.cx.plan.preferred == Some(it.me))
}

/// A command just before the end of the faults may not have moved leadership yet. It may also have
/// named a replica that cannot lead, so the wait is bounded and is not a check.
fn await_commanded_transfer(world: &mut World) -> Checked {
    let stays = |leader: &Process| leader.status.preferred.is_none_or(|it| it == leader.me);
    if world.cx.shards[SHARD].has_new_preference {
        world.poll(PROBE_MS, |it| it.leader(SHARD).is_some_and(stays))?;
    }
    Ok(())
}

pub fn await_health(world: &mut World) -> Checked {
    await_health_or(world, |_| false)
}

fn await_health_or(world: &mut World, has_ended: fn(&World) -> bool) -> Checked {
    // With one entry in a message, a replica catches up slowly.
    let patience = if world.cx.plan.has(Feature::SmallBuffers) { 4 } else { 1 };
    world.await_within("the shard heals when faults stop", patience * SETTLE_MS, |it| {
        if has_ended(it) {
            Ok(())
        } else {
            is_healthy(it)
        }
    })
}

pub fn is_healthy(world: &World) -> Result<(), String> {
    has_all_members(world, SHARD)?;
    world.running(SHARD).try_for_each(|it| has_cause_for_reports(world, it))?;
    let leader = world.leader(SHARD).expect("all follow it");
    if !leader.is_announced() || leader.gate() != Gate::Open {
        return Err(format!("the leader's gate is {:?}", leader.gate()));
    }
    // Each of these reports has a cause.
    let is_excused = |it: &Process| {
        let is_diverged = it.host.saving_ledger().is_some() && state(it) == DatabaseState::Diverged;
        let is_avoided = leader.status.avoided.iter().any(|&(process, _)| process == it.me);
        let is_unfit = it.status.lost_accepted || it.status.is_witness || should_load(it);
        is_unfit || is_diverged || is_avoided || it.has_gap()
    };
    match preferred(world).filter(|it| it.id != leader.id && !is_excused(it)) {
        Some(preferred) => {
            Err(format!("p{} leads instead of p{}", leader.machine, preferred.machine))
        }
        None => Ok(()),
    }
}

fn is_equal(world: &World) -> Result<(), String> {
    is_healthy(world)?;
    for life in world.running(SHARD) {
        if !life.account().is_empty() {
            return Err(format!("p{} has undecided logs or queued bytes", life.machine));
        }
        // `is_settled` decides whether it may remain a witness.
        let all = world.shard_of(life).log.logs(life.lineage);
        let returned: u64 = life.applier.slots().map(|it| it.0).sum();
        let has_all = life.account().logs() == all && life.applier.longest_queue() == 0;
        if !(has_all || life.status.is_witness && may_be_witness(world, life)) {
            return Err(format!("p{} has {returned} of {all} logs", life.machine));
        }
    }
    Ok(())
}

fn is_settled(world: &World) -> Result<(), String> {
    is_equal(world)?;
    for life in world.running(SHARD) {
        if life
            .host
            .ledger()
            .is_some_and(|it| !it.is_idle() || life.is_announced() && it.holds_batch())
        {
            return Err(format!("p{} is paused or holds a batch", life.machine));
        }
        if should_load(life) && has_source(world) {
            return Err(format!("p{} is {} although a source exists", life.machine, state(life)));
        }
    }
    Ok(())
}

fn state(life: &Process) -> DatabaseState {
    life.replica.database_state()
}

/// Whether the design lets this replica save. The replicas' own count of sources is not used.
pub fn can_save(world: &World, life: &Process) -> bool {
    let Some(ledger) = life.host.saving_ledger() else {
        return life.host.bank().is_some() && state(life) == DatabaseState::Clean;
    };
    match state(life) {
        DatabaseState::Clean => true,
        DatabaseState::Speculative if life.is_announced() => {
            world.cx.plan.has(Feature::Pause) && !ledger.has_stepped_down_unpaused()
        }
        DatabaseState::Speculative => ledger.on_step_down() == OnStepDown::Unknown,
        _ => false,
    }
}

/// The same for a leader. A bank that executes is paused for its save.
pub fn can_save_as_leader(world: &World, leader: &Process) -> bool {
    let can_pause = leader.host.bank().is_some() && state(leader) == DatabaseState::Speculative;
    world.cx.plan.has(Feature::Snapshots) && (can_pause || can_save(world, leader))
}

fn has_source(world: &World) -> bool {
    // A host that must not see a slot twice may be ahead of every stored snapshot.
    let takes_any = world.cx.plan.on_step_down() == OnStepDown::Reload;
    let serves = |life: &Process| {
        let stored = life.status.snapshot.stored.map(|it| it.index.0);
        takes_any
            && stored == world.machines[life.machine].disk().snapshot()
            && stored >= Some(life.holdings.start)
    };
    world.running(SHARD).any(|it| can_save(world, it) || serves(it))
}

/// Whether a follower's database is not clean, and its host allows a load.
fn should_load(life: &Process) -> bool {
    // The replica's report can add to this demand, but cannot remove it.
    let is_witness = life.holdings.database.needs_load() || life.status.is_witness;
    let (is_unclean, totals) =
        (is_witness || state(life) != DatabaseState::Clean, life.account().totals);
    let should = match promise_of(life) {
        OnStepDown::Unknown => is_witness && totals.accepted == 0,
        OnStepDown::Undo => is_unclean && totals.lost == 0,
        OnStepDown::Reload | OnStepDown::SavesAsLeader => is_unclean,
    };
    should && life.host.saving_ledger().is_some() && !life.is_announced()
}

/// New logs are committed and delivered everywhere.
fn probe(world: &mut World) -> Checked {
    let leader = world.leader(SHARD).expect("the shard is healthy").machine;
    let before = [Count::Accepted, Count::Delivered].map(|it| world.count(it));
    for partition in 0..world.cx.plan.partitions {
        let lengths = [40, 3 * world.cx.plan.load.fragment_bytes, 0];
        let is_accepted = operator::submit(world, leader, partition, &lengths);
        ensure(is_accepted, "a healthy shard accepts logs", || world.summary())?;
    }
    world.await_within("a healthy shard commits new logs", PROBE_MS, |it| is_equal(it))?;
    let (accepted, delivered) =
        (world.count(Count::Accepted) - before[0], world.count(Count::Delivered) - before[1]);
    ensure(accepted == delivered, "a healthy shard loses nothing", || {
        format!("{delivered} of {accepted} logs")
    })
}

/// If no source remains, the operator adopts the leader's database, and the others load it.
fn adopt_if_needed(world: &mut World) -> Checked {
    // An empty replica can use a snapshot that is too old for the others.
    world.poll(SETTLE_MS, |it| it.running(SHARD).all(|it| state(it) != DatabaseState::Loading))?;
    // A recovery can be followed by a leadership transfer, and that by a reload.
    world.await_within("databases recover", SETTLE_MS, |it| is_settled(it))?;
    let is_needed = |world: &World| world.running(SHARD).any(should_load) && !has_source(world);
    // The leader refuses the command while an outdated advert still offers the last entries.
    if is_needed(world) {
        world.run_ms(300)?;
    }
    let Some(leader) = world.leader(SHARD).filter(|_| is_needed(world)).map(|it| it.id) else {
        return Ok(());
    };
    let is_repaired = |world: &mut World| match world.running(SHARD).find(|it| should_load(it)) {
        Some(life) => Err(format!("p{} is {}", life.machine, state(life))),
        None => is_settled(world),
    };
    let is_accepted = operator::adopt(world, world.lives[leader].machine);
    // The adoption of a follower's database can fail under load. The operator then repeats the command.
    let is_adopting = |it: &Process| {
        it.snapshots.is_asked_to_adopt && it.status.snapshot.request == RequestState::Running
    };
    if !is_accepted && world.running(SHARD).any(|it| it.id != leader && is_adopting(it)) {
        world.expect("an adoption ends", |it| !it.running(SHARD).any(is_adopting))?;
        return adopt_if_needed(world);
    }
    if is_accepted || world.lives[leader].status.snapshot.sources == 0 {
        return world.await_within("an adoption repairs the databases", SETTLE_MS, is_repaired);
    }
    // A load that has failed for lack of space is repeated once the shard has been idle for a while.
    operator::pause_load_for_rebuild(world)?;
    // It was refused because a snapshot exists, which is too old for a host that must not see a slot
    // twice. The status then advises a restart.
    const CHECK: &str = "a restart repairs the database";
    let has_no_source =
        |world: &World| world.leader(SHARD).is_some_and(|it| it.status.snapshot.sources == 0);
    for id in world.members(SHARD) {
        if world.process(id).is_some_and(should_load) {
            // Two voters survive the loss of neither, so one of them can only keep its disk.
            if world.voters(SHARD).len() != 2 || !world.machines[id].is_voter() {
                world.wipe(id);
            } else if world.cx.plan.is_durable() {
                world.kill(id, "its database needs a restart");
            } else {
                world.cx.exempt(Exemption::IncompleteLedger);
                return Ok(());
            }
            operator::reinstall(world, id);
            world.await_within(CHECK, SETTLE_MS, |world| {
                if has_no_source(world) {
                    return Ok(());
                }
                let is_back = |it: &Process| {
                    // The preferred leader may be clean for only a moment.
                    has_complete_database(world, it)
                        && (state(it) == DatabaseState::Clean || it.is_announced())
                        && it.has_seat()
                };
                world.process(id).is_some_and(is_back).then_some(()).ok_or_else(|| world.summary())
            })?;
            // It had the only entries for that snapshot, and the status now advises an adoption.
            if has_no_source(world) {
                return adopt_if_needed(world);
            }
        }
    }
    world.await_within(CHECK, SETTLE_MS, is_repaired)
}
