//! What the scripts share. Each begins with a fixed plan, and the usual checks run throughout.

use mako_raft::replica::output::Status;

use crate::sim::checks::recovery::bank::have_gathered;
use crate::sim::checks::Violation;
use crate::sim::operator;
use crate::sim::plan::{Feature, Plan};
use crate::sim::process::Process;
use crate::sim::trace::Detail;
use crate::sim::world::{MachineId, World};

/// Three banks with snapshots and digests, and these further features.
pub fn bank(seed: u64, features: &[Feature]) -> Plan {
    use Feature::*;
    let mut plan =
        Plan::fixed(seed, &[&[Watermark, Snapshots, Digests, Discovery], features].concat());
    (plan.partitions, plan.apply_us, plan.timing.tick_ms) = (2, 1_000, 20);
    (plan.timing.slow_member_ms, plan.timing.pause_timeout_ms) = (1_000, 1_000);
    (plan.load.gap_us, plan.load.burst, plan.load.log_bytes) = (160_000, 4, 800);
    let limits = &mut plan.limits;
    (limits.log_memory_bytes, limits.log_tail_bytes, limits.log_disk_bytes) =
        (1 << 20, 1 << 20, 1 << 20);
    (limits.window_min_bytes, limits.queue_bytes, limits.outbox_bytes) =
        (8 << 10, 2 << 10, 1 << 10);
    plan
}

/// Starts every process. The operator only creates the shard.
pub fn started(plan: Plan) -> World {
    let mut world = World::new(plan, Detail::Nothing);
    (0..world.machines.len()).for_each(|machine| world.start(machine));
    world
}

/// Returns once every shard serves with all its members.
pub fn serving(plan: Plan) -> Result<World, Violation> {
    let mut world = World::new(plan, Detail::Nothing);
    operator::deploy(&mut world)?;
    world.expect("every shard serves", |it| {
        it.is_serving() && it.all_running().all(Process::has_seat)
    })?;
    world.run_ms(1_000)?;
    Ok(world)
}

/// A shard that has dropped the beginning of its Raft log, and keeps no entries for a snapshot.
pub fn compacted(plan: Plan) -> Result<World, Violation> {
    compacted_with_spill(plan, 0)
}

/// The same with that much space for the entries that arrive during a save or a load.
pub fn compacted_with_spill(mut plan: Plan, spill_bytes: u64) -> Result<World, Violation> {
    (plan.limits.log_memory_bytes, plan.limits.log_disk_bytes) = (32 << 10, 16 << 10);
    (plan.timing.absent_ms, plan.spill_bytes) = (2_000, spill_bytes);
    let mut world = serving(plan)?;
    world.run_ms(10_000)?;
    assert!(world.executing(0) == Some(0) && process(&world, 0).status.first_in_memory.0 > 1);
    Ok(world)
}

/// Two shards, whose regions are 50 ms apart, and whose leaders are in the first.
pub fn gathered(seed: u64, features: &[Feature]) -> Result<World, Violation> {
    let plan = bank(seed, &[&[Feature::Cluster, Feature::Undo], features].concat());
    let mut world =
        serving(Plan { shards: 2, cross_permille: 500, latency_us: (12_500, 25_000), ..plan })?;
    world.run_ms(3_000)?;
    assert!(have_gathered(&world) && world.executing(0) == Some(0));
    Ok(world)
}

pub fn process(world: &World, machine: MachineId) -> &Process {
    world.process(machine).expect("it runs")
}

pub fn status(world: &World, machine: MachineId) -> Status {
    process(world, machine).replica.status()
}

pub fn refuse_next_log(world: &mut World, machine: MachineId) {
    world.with(machine, |threads, _| threads.intakes.refuse_next());
}

/// Returns the milliseconds that it took.
#[track_caller]
pub fn step_until(world: &mut World, step_us: u64, is_done: impl Fn(&World) -> bool) -> u64 {
    let began_us = world.now();
    while !is_done(world) {
        assert!(world.now() < began_us + 20_000_000, "in vain: {}", world.summary());
        world.run_us(step_us).unwrap();
    }
    (world.now() - began_us) / 1_000
}

/// In how many of the next seconds every shard acknowledges something.
pub fn seconds_served(world: &mut World, seconds: usize) -> Result<usize, Violation> {
    let mut served = 0;
    for _ in 0..seconds {
        let before: Vec<u64> = world.cx.shards.iter().map(|it| it.served_us).collect();
        world.run_ms(1_000)?;
        served += usize::from(world.cx.shards.iter().zip(before).all(|(it, us)| it.served_us > us));
    }
    Ok(served)
}
