//! Courses of events that need more than a transcript can say.

use std::cell::Cell;

use mako_raft::replica::output::Role;
use mako_raft::types::snapshot::DatabaseState;

use crate::script::{process, serving, started, status, step_until};
use crate::sim::checks::recovery::finish;
use crate::sim::checks::{ensure, Checked};
use crate::sim::faults::{strike, Fault};
use crate::sim::operator;
use crate::sim::plan::{Feature, Plan};
use crate::sim::process::Process;
use crate::sim::situations::Situation;
use crate::sim::table::Set;
use crate::sim::trace::Detail;
use crate::sim::world::network::Line;
use crate::sim::world::{MachineId, World};

/// The log grows by thousands of entries a second, so a follower is always many entries behind.
#[test]
fn a_learner_that_keeps_up_with_a_fast_log_becomes_a_voter() {
    assert!(newcomer_has_a_seat());
}

/// A partition that was starved would stop the watermark.
#[test]
fn a_shard_keeps_acknowledging_while_compression_is_its_bottleneck() {
    let features = [Feature::Watermark, Feature::Compression];
    let mut plan = Plan { partitions: 4, apply_us: 1, ..Plan::fixed(1, &features) };
    (plan.load.gap_us, plan.load.burst, plan.load.batch) = (2_000, 4, 1);
    (plan.load.log_bytes, plan.load.fragment_bytes) = (400, 64);
    plan.limits.queue_bytes = 8 << 10;
    let mut world = World::new(plan, Detail::Nothing);
    (0..3).for_each(|machine| world.start(machine));
    world.run_ms(2_000).unwrap();
    for second in 0..3 {
        let before = world.cx.shards[0].served_us;
        world.run_ms(1_000).unwrap();
        assert!(world.cx.shards[0].served_us > before, "nothing is served in second {second}");
    }
}

/// Whether the third process votes two seconds after its start, with both followers on slow lines.
pub fn newcomer_has_a_seat() -> bool {
    let mut world = fast_log_and_a_newcomer(6, 60_000);
    world.network.lines[1] = world.network.lines[2];
    world.run_ms(500).unwrap();
    let before = status(&world, 0).last.0;
    world.run_ms(120).unwrap();
    assert!(status(&world, 0).last.0 - before > 200, "the log does not grow fast enough");
    world.run_ms(1_380).unwrap();
    process(&world, 2).has_seat()
}

/// Two of three are under load, and the third, whose messages take `way_us`, has just restarted.
pub fn fast_log_and_a_newcomer(partitions: usize, way_us: u64) -> World {
    let mut plan = Plan { partitions, apply_us: 1, ..Plan::fixed(1, &[]) };
    (plan.load.gap_us, plan.load.burst, plan.load.log_bytes) = (1_200, 1, 40);
    let mut world = World::new(plan, Detail::Nothing);
    world.network.lines[2] = Line { low_us: way_us, high_us: way_us + 1_000, nanos_per_byte: 1 };
    (0..3).for_each(|machine| world.start(machine));
    world.expect("a new shard elects a leader", |it| it.executing(0).is_some()).unwrap();
    world.kill(2, "the operator stops it");
    world.run_ms(1_000).unwrap();
    assert_eq!(world.executing(0), Some(0));
    world.start(2);
    world
}

/// Without losses there is a leader after one timeout, whoever has campaigned at once.
const TIMEOUT_MS_MAX: u64 = 600;
/// The wait for the others' logs takes two round trips, and the pre-vote and the vote one each.
const ELECTION_WAYS: u64 = 8;

#[test]
fn two_of_three_that_campaign_at_once_elect_one_of_them() {
    simultaneous_campaigns_elect_one(3);
}

#[test]
fn some_of_five_that_campaign_at_once_elect_one_of_them() {
    simultaneous_campaigns_elect_one(5);
}

fn simultaneous_campaigns_elect_one(voters: u16) {
    let results = [1, 5, 20].map(|way_ms| {
        let (ms, contested) = failovers(voters, 1_000 * way_ms, 100);
        (ms.saturating_sub(ELECTION_WAYS * way_ms), contested)
    });
    assert!(results.iter().all(|&(ms, _)| ms < TIMEOUT_MS_MAX), "{results:?}");
    assert!(results.iter().any(|&(_, contested)| contested > 0), "no campaigns were simultaneous");
}

/// Leaders die one after the other in a shard whose clocks tick at the same moments. Returns the
/// longest time without a leader, and the number of elections with several candidates at once.
pub fn failovers(voters: u16, way_us: u64, deaths: u64) -> (u64, u64) {
    let mut plan =
        Plan { voters, latency_us: (way_us, way_us), ..Plan::fixed(1, &[Feature::Wakeful]) };
    plan.timing.adapts_election = false;
    let tick_us = plan.timing.tick_ms * 1_000;
    let mut world = started(plan);
    (world.cx.has_load, world.network.has_timeouts) = (false, false);
    let (mut worst_ms, mut contested) = (0, 0);
    for death in 0..deaths {
        step_until(&mut world, tick_us, |it| {
            it.leader(0).is_some() && it.all_running().all(Process::has_seat)
        });
        // Between two heartbeats, at another moment each time.
        world.run_us(100_000 + death * 7_001 % 150_000).unwrap();
        let leader = world.leader(0).unwrap().machine;
        world.kill(leader, "crash");
        let is_contested = Cell::new(false);
        worst_ms = worst_ms.max(step_until(&mut world, 1_000, |world| {
            let candidates = world.all_running().filter(|it| it.replica.role() == Role::Candidate);
            is_contested.set(is_contested.get() || candidates.count() > 1);
            world.leader(0).is_some()
        }));
        contested += u64::from(is_contested.get());
        world.run_us(world.now().next_multiple_of(tick_us) - world.now()).unwrap();
        world.start(leader);
    }
    (worst_ms, contested)
}

#[test]
fn a_follower_that_returns_under_a_new_leader_continues_from_its_own_log() -> Checked {
    (0..4).try_for_each(restart_under_a_new_leader)
}

/// The leader's Raft log is compacted, and the follower has acknowledged nothing to it.
pub fn restart_under_a_new_leader(seed: u64) -> Checked {
    let mut plan = Plan::fixed(seed, &[Feature::Disks, Feature::Snapshots, Feature::Pause]);
    (plan.limits.log_memory_bytes, plan.limits.log_disk_bytes) = (16 << 10, 8 << 10);
    let mut world = serving(plan)?;
    step_until(&mut world, 10_000, |it| it.all_running().all(|it| it.holdings.start > 0));
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    let log_start =
        |it: &World| it.cx.shards[0].log.milestones.last_log_start(process(it, 0).lineage);
    let before = log_start(&world);
    world.freeze(process(&world, 2).id);
    operator::prefer(&mut world, 0, Some(1));
    step_until(&mut world, 10_000, |it| it.executing(0) == Some(1));
    world.kill(2, "crash");
    world.start(2);
    world.run_ms(5_000)?;
    ensure(log_start(&world) == before, "a follower that has the log gets no log start", || {
        world.summary()
    })?;
    world.cx.has_load = true;
    finish(&mut world)
}

/// The logs that wait in its queues need more memory than a transfer may add to the Raft log.
#[test]
fn a_leader_whose_callback_hangs_hands_over_although_its_queues_are_full() {
    let mut plan = Plan::fixed(1, &[]);
    (plan.limits.log_memory_bytes, plan.limits.queue_bytes) = (16 << 10, 32 << 10);
    (plan.timing.slow_member_ms, plan.load.gap_us, plan.load.log_bytes) = (1_000, 10_000, 800);
    let mut world = started(plan);
    step_until(&mut world, 10_000, |it| it.executing(0) == Some(0));
    world.with(0, |threads, _| threads.applier.set_blocked(0, true));
    step_until(&mut world, 10_000, |it| {
        process(it, 1).is_executing() || process(it, 2).is_executing()
    });
    assert!(process(&world, 0).account().totals.accepted > 0);
}

/// Three undeclared hosts with small Raft logs on disk.
fn on_small_disks(seed: u64) -> World {
    let mut plan = Plan::fixed(seed, &[Feature::Disks, Feature::Snapshots]);
    (plan.limits.log_memory_bytes, plan.limits.log_disk_bytes) = (16 << 10, 64 << 10);
    plan.timing.slow_member_ms = 1_000;
    serving(plan).unwrap()
}

/// The disk of `hung` hangs for good, which must lead to `situation`.
fn compacts_beside(mut world: World, hung: MachineId, situation: Situation) -> Checked {
    world.awaited = Set::of(&[situation]);
    assert!(world.for_good(|world| strike(world, Fault::HungDisk, hung))?);
    let end = status(&world, hung).last.0;
    world.expect("the others compact", |it| {
        it.all_running().all(|it| it.machine == hung || it.holdings.start > end)
    })?;
    assert!(!world.awaited.has(situation));
    finish(&mut world)
}

#[test]
fn the_only_snapshot_on_a_hung_disk_does_not_hold_back_compaction() -> Checked {
    let mut world = on_small_disks(1);
    let saver = |world: &World| {
        world.all_running().find(|it| it.status.snapshot.stored.is_some()).map(|it| it.machine)
    };
    world.ask(0, |it| it.request_snapshot(false));
    step_until(&mut world, 50, |it| saver(it).is_some());
    let hung = saver(&world).unwrap();
    compacts_beside(world, hung, Situation::SnapshotOnHungDisk)
}

#[test]
fn a_former_leader_saves_in_place_of_a_clean_replica_with_a_hung_disk() -> Checked {
    // Some hosts go on after they have lost leadership, and diverge.
    let hand_over = |seed| {
        let mut world = on_small_disks(seed);
        operator::prefer(&mut world, 0, Some(1));
        world.run_ms(1_000).unwrap();
        (process(&world, 0).replica.database_state() == DatabaseState::Speculative).then_some(world)
    };
    let world = (0..40).find_map(hand_over).expect("a former leader does not diverge");
    compacts_beside(world, 2, Situation::SaverOnHungDisk)
}
