//! The promise of exit status 0, and of the guard that lets a replica stop.
//!
//! Once every fault is older than [`DETECTION_MS`], a replica that the status covers is taken away.
//! Every shard must then serve within the usual failover time plus three seconds.

use std::cell::Cell;
use std::rc::Rc;

use mako_raft::ids::ProcessId;
use mako_raft::replica::output::WaitsFor;
use mako_raft::types::snapshot::DatabaseState;

use super::exemptions::Exemption;
use super::settling::Phase;
use super::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::faults::{self, Fault, Scope, Struck};
use crate::sim::operator::{self, status};
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::network::STALL_US;
use crate::sim::world::{MachineId, World, POLL_US};

pub const FAILS_OVER: &str = "every shard serves in time after a loss that the status has allowed";
pub const IS_REBUILT: &str = "a lost replica is rebuilt without an operator";

/// The longest of the library's timeouts for a silent link and for a slow member, and a margin.
const DETECTION_MS: u64 = 7_000;
/// Lost large frames and a slow replay show only in traffic, and are detected after this much of it.
const TRAFFIC_MS: u64 = 1_500;
/// What the promise adds to the usual failover time.
const MARGIN_MS: u64 = 3_000;
const PATIENCE_MS: u64 = 8_000;
/// A leader pauses its own host for a save only after another save has hung for 250 seconds.
const REBUILD_MS: u64 = 400_000;

pub fn check(world: &mut World) -> Checked {
    if !operator::leave(world)? {
        return Ok(());
    }
    let keeps_faults = world.cx.random.chance(500);
    world.keep_faults(|_, scope| keeps_faults && *scope != Scope::Shard);
    for _ in 0..world.cx.random.within(0, 2) {
        let shard = world.cx.random.below(world.cx.shards.len());
        let target = world.any_member(shard);
        faults::strike_for_good(world, target)?;
    }
    world.keep_faults(|_, _| true);
    world.run_ms(DETECTION_MS)?;
    let shard = world.cx.random.below(world.cx.shards.len());
    let any = world.any_member(shard);
    let may_burst = Fault::Burst.is_possible(world.cx.plan.features);
    let is_undetectable = may_burst && world.cx.random.chance(300) && !burst(world, any)?;
    let aims_at_leader = world.cx.random.chance(750);
    let victim = |world: &World| world.executing(shard).filter(|_| aims_at_leader).unwrap_or(any);
    if !is_undetectable && world.poll(PATIENCE_MS, |it| is_allowed(it, victim(it)))? {
        return take_away(world, victim(world));
    }
    // One lasting fault uses up the tolerance of three voters, so the status often refuses. Its
    // promise must also hold for the state that the faults leave behind.
    let had_faults = !world.repairs.is_empty();
    world.repair_all();
    world.run_ms(DETECTION_MS)?;
    world.poll(PATIENCE_MS, |it| is_allowed(it, victim(it)))?;
    let mut candidates = [victim(world)].into_iter().chain(world.members(shard));
    let Some(victim) = candidates.find(|&it| is_allowed(world, it)) else {
        world.cx.exempt(Exemption::NoLossAllowed);
        return Ok(());
    };
    world.cx.exempt_if(had_faults, Exemption::LossAfterRepair);
    take_away(world, victim)
}

/// Whether the status promises that every shard serves after the loss of `victim`.
fn is_allowed(world: &World, victim: MachineId) -> bool {
    // The guard lets a replica stop that a stalled shard does not need. That repairs nothing,
    // and nor does a new leader if another shard is the cause.
    let is_sound = |shard| world.executing(shard) == Some(victim) || status::is_zero(world, shard);
    let is_promised = world.has_served_since(world.now() - 1_000 * DETECTION_MS / 2)
        || world.shards().all(is_sound);
    world.is_serving() && is_promised && status::allows_loss(world, victim)
}

/// A burst also slows the replay. Returns once the followers have had logs that show their new rate,
/// or false if a stall keeps those from them.
fn burst(world: &mut World, machine: MachineId) -> Struck {
    let (began_us, is_stalled) = (world.now(), Rc::new(Cell::new(false)));
    let stall = is_stalled.clone();
    world.after(1_000 * TRAFFIC_MS, move |world| stall.set(!world.has_served_since(began_us)));
    world.for_good(|world| faults::strike(world, Fault::Burst, machine))?;
    if !is_stalled.get() {
        return Ok(true);
    }
    let has_served = world.poll(PATIENCE_MS, |world| world.has_served_since(began_us))?;
    world.run_ms(TRAFFIC_MS).map(|()| has_served)
}

/// The replica is lost with its disk. If the status was 0, it must also be rebuilt.
fn take_away(world: &mut World, victim: MachineId) -> Checked {
    let shard = world.machines[victim].shard;
    // The status says nothing about the links of a learner.
    let is_covered = world.machines[victim].is_voter() || world.is_quiet();
    let is_promised = status::is_zero(world, shard) && is_covered && can_be_rebuilt(world, shard);
    world.cx.count(Count::PromiseTested);
    let awaited = world.process(victim).filter(|it| may_be_awaited(world, it)).map(|it| it.me);
    // A leader misses the acknowledgements. A follower waits until the transport closes the link.
    let known_us: Vec<u64> = (0..world.machines.len())
        .map(|id| {
            let leads = world.leader(world.machines[id].shard).is_some_and(|it| it.machine == id);
            world.now() - 1_000 * TRAFFIC_MS - if leads { 0 } else { STALL_US }
        })
        .collect();
    world.wipe(victim);
    operator::refresh_file(world, victim);
    let has_waited = watch_wait(world, shard, awaited);
    let began_us = world.now();
    match await_failover(world) {
        Err(it) if it.check == FAILS_OVER && is_unforeseen(world, victim, &known_us) => {
            world.cx.exempt(Exemption::UnforeseenFrameLoss);
            return Ok(());
        }
        Err(it) if it.check == FAILS_OVER && is_paced_by_second_voter(world, shard) => {
            world.cx.exempt(Exemption::SlowSecondVoter);
            return Ok(());
        }
        Err(it) if it.check == FAILS_OVER && has_waited.get() => {
            world.cx.exempt(Exemption::AwaitedMember);
            world.run_ms(world.cx.plan.timing.slow_member_ms.saturating_sub(MARGIN_MS))?;
            await_failover(world)?;
        }
        result => result?,
    }
    world.cx.settled(Phase::Failover, began_us);
    if !is_promised {
        world.cx.exempt(Exemption::NoRebuild);
        return Ok(());
    }
    // A replay that is barely faster than the load would take very long.
    world.cx.has_load = false;
    world.keep_faults(|_, scope| !scope.is_on(victim));
    operator::reinstall(world, victim);
    let is_rebuilt = |world: &mut World| {
        let is_usable = |state| matches!(state, DatabaseState::Clean | DatabaseState::Speculative);
        world
            .process(victim)
            .is_some_and(|it| it.has_seat() && is_usable(it.status.snapshot.database))
    };
    let is_whole = world.poll(REBUILD_MS, is_rebuilt)?;
    world.cx.has_load = true;
    ensure(is_whole, IS_REBUILT, || world.summary())
}

/// A member that falls silent may return, so a full Raft log in memory is kept for `slow_member_ms`.
/// A former leader is not waited for if its database can or must be replaced.
fn may_be_awaited(world: &World, life: &Process) -> bool {
    let plan = &world.cx.plan;
    let is_replaced = plan.features.has_any(&[Feature::Snapshots, Feature::Watermark]);
    !(plan.is_durable() || life.is_announced() && is_replaced)
}

/// The result turns true once the leader keeps its full log for `member`. That wait may end just
/// before the promised time does.
fn watch_wait(world: &mut World, shard: usize, member: Option<ProcessId>) -> Rc<Cell<bool>> {
    let has_waited = Rc::new(Cell::new(false));
    let flag = Rc::downgrade(&has_waited);
    world.every(POLL_US, move |world| {
        let waits = world.leader(shard).is_some_and(|leader| {
            leader.status.waits_for == WaitsFor::SlowMember
                && leader.status.stalls.iter().any(|it| Some(it.process) == member)
        });
        flag.upgrade().inspect(|it| it.set(waits)).is_some() && !waits
    });
    has_waited
}

/// Two voters tolerate no loss, so the status does not judge their backlog, and only a learner was
/// taken away. Every commit waits for the follower's replay, with or without that learner.
fn is_paced_by_second_voter(world: &World, shard: usize) -> bool {
    let is_behind = |&id: &MachineId| {
        let waits = |it: &Process| !it.is_announced() && it.status.waits_for == WaitsFor::Callbacks;
        world.machines[id].defects.replay_us.is_some() && world.process(id).is_some_and(waits)
    };
    let voters = world.voters(shard);
    voters.len() == 2 && voters.iter().any(is_behind)
}

/// Whether a path between two remaining voters of a shard has only just turned out to lose large
/// frames, after its sender's time in `known_us`. The loss may move the leaders of other shards too.
fn is_unforeseen(world: &World, victim: MachineId, known_us: &[u64]) -> bool {
    world.shards().any(|shard| {
        let mut voters = world.voters(shard);
        voters.retain(|&it| it != victim);
        let is_revealed = |from, to| world.network.is_revealed_after(from, to, known_us[from]);
        voters.iter().any(|&from| voters.iter().any(|&to| is_revealed(from, to)))
    })
}

/// The manual promises nothing if the Raft log may be compacted without a snapshot, and the status
/// cannot know that a replica's next save would fail.
fn can_be_rebuilt(world: &World, shard: usize) -> bool {
    let plan = &world.cx.plan;
    let members = world.members(shard).into_iter().map(|it| &world.machines[it]);
    let has_sources = members
        .map(|it| &it.defects)
        .all(|it| !it.saves_fail && !it.saves_hang && !it.is_disk_hung);
    let saves = plan.has(Feature::Snapshots)
        && plan.features.has_any(&[Feature::Watermark, Feature::Pause]);
    !plan.may_compact() || saves && has_sources
}

/// The usual failover is one election with a few round trips and writes, the cancellation of a
/// save, and the time until each worker's next transaction.
pub fn await_failover(world: &mut World) -> Checked {
    let (plan, began_us) = (&world.cx.plan, world.now());
    let election_us =
        world.all_running().map(|it| 1_000 * it.status.election_ms).max().unwrap_or(0);
    let way_us =
        world.network.lines.iter().map(|it| it.high_us + 5 * it.nanos_per_byte).max().unwrap_or(0);
    let disk_us =
        plan.disk_us + world.machines.iter().map(|it| it.defects.disk_delay_us).max().unwrap_or(0);
    let steps = if plan.shards > 1 { 24 } else { 12 };
    let usual_us =
        election_us + steps * (way_us + disk_us / 2) + plan.table_us + 2 * plan.load.gap_us;
    let leaders = |world: &World| {
        let announced = |shard| world.leader(shard).filter(|it| it.is_announced()).map(|it| it.id);
        world.shards().map(announced).collect::<Vec<_>>()
    };
    let before = leaders(world);
    let has_served = |world: &mut World| world.has_served_since(began_us);
    let mut is_in_time = world.poll(usual_us / 1_000, has_served)?;
    // A leader that is paced by a slow follower acknowledges all the time, but only older logs.
    let served: Vec<u64> = world.cx.shards.iter().map(|it| it.served_us).collect();
    is_in_time = is_in_time || world.poll(MARGIN_MS, has_served)?;
    let has_continued = leaders(world) == before
        && !before.contains(&None)
        && world.cx.shards.iter().zip(served).all(|(it, us)| it.served_us > us);
    ensure(
        is_in_time || world.cx.exempt_if(has_continued, Exemption::PacedLeader),
        FAILS_OVER,
        || format!("after {} ms: {}", (world.now() - began_us) / 1_000, world.summary()),
    )
}
