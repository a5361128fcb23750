//! Syncs wait for further writes only if the round trip hides that.

use mako_raft::ids::ProcessId;

use crate::script::{process, started, step_until};
use crate::sim::faults::links;
use crate::sim::plan::{Feature, Plan};
use crate::sim::process::Process;
use crate::sim::world::network::Loss;
use crate::sim::world::World;

/// Three durable voters under process 0 with a steady load. `far` are 50 ms from the others.
fn shard(far: &[usize]) -> World {
    let mut plan = Plan { preferred: Some(ProcessId(0)), ..Plan::fixed(1, &[Feature::Disks]) };
    (plan.load.gap_us, plan.load.burst, plan.load.log_bytes) = (8_000, 1, 40);
    let mut world = started(plan);
    for &machine in far {
        let line = &mut world.network.lines[machine];
        (line.low_us, line.high_us) = (25_000, 25_500);
    }
    step_until(&mut world, 10_000, |it| {
        it.executing(0) == Some(0) && it.all_running().all(Process::has_seat)
    });
    world
}

/// The longest time for which a write of the process is held back, in milliseconds.
fn longest_wait_ms(world: &mut World, machine: usize) -> u64 {
    let sample = |_| {
        world.run_us(500).unwrap();
        let due_us = process(world, machine).threads.write_due_us;
        due_us.map_or(0, |it| it.saturating_sub(world.now()).div_ceil(1_000))
    };
    (0..600).map(sample).max().unwrap()
}

#[test]
fn the_leader_groups_its_syncs_only_while_its_quorum_is_far() {
    let mut world = shard(&[2]);
    assert_eq!([0, 1].map(|machine| longest_wait_ms(&mut world, machine)), [0, 0]);
    assert!((1..=4).contains(&longest_wait_ms(&mut world, 2)));
    world.kill(1, "crash");
    world.run_ms(500).unwrap();
    assert!((10..=20).contains(&longest_wait_ms(&mut world, 0)));
}

/// Such a leader nearly always has unsynced entries, which must not look like a slow disk.
#[test]
fn a_leader_that_groups_its_syncs_steps_down_if_its_entries_do_not_arrive() {
    let mut world = shard(&[1, 2]);
    world.kill(2, "crash");
    world.cx.plan.load.log_bytes = 3_000;
    links::set(&mut world, &[(0, 1)], Loss::LargeFrames, true);
    let ms = step_until(&mut world, 10_000, |it| it.leader(0).is_none());
    assert!(ms < 8_000, "{ms} ms");
}
