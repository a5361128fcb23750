//! Routine snapshots are paced, and nothing that waits for one is slowed.
//!
//! Sizes are given as in production. They are scaled down together with the default settings.

use mako_raft::types::snapshot::{Activity, DatabaseState, RequestState};

use crate::script::{bank, process, serving, status, step_until};
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::links::{block, both_ways};
use crate::sim::operator;
use crate::sim::plan::Feature::{Capture, Discovery, Disks, LiveScan, Reload, Snapshots};
use crate::sim::plan::Plan;
use crate::sim::trace::Detail;
use crate::sim::world::{MachineId, World};

/// One simulated byte stands for this many, and one second for `TIME_SCALE`.
const SIZE_SCALE: u64 = 10_000;
const TIME_SCALE: u64 = 5;
const MB: u64 = 1_000_000 / SIZE_SCALE;
const PARTITIONS: u64 = 4;
/// The logs of one partition in a simulated second.
const LOGS_PER_S: u64 = 4;

/// A host that captures its database, and saves about 1 GB/s.
fn production(database_mb: u64, mb_per_s: u64) -> Plan {
    let mut plan = Plan::fixed(0, &[Snapshots, Disks, Capture, Reload, Discovery]);
    let defaults = mako_raft::replica::Limits::default();
    let scaled = |bytes_per_s| bytes_per_s * TIME_SCALE / SIZE_SCALE;
    plan.limits.log_disk_bytes = defaults.log_disk_bytes / SIZE_SCALE;
    plan.limits.state_bytes_per_s = scaled(defaults.state_bytes_per_s);
    plan.limits.paced_bytes_per_s_min = defaults.paced_bytes_per_s_min.map(scaled);
    (plan.partitions, plan.timing.tick_ms, plan.timing.heartbeat_ms) =
        (PARTITIONS as usize, 20, 100);
    (plan.part_bytes, plan.has_equal_parts) = (database_mb * MB / PARTITIONS, true);
    plan.table_us = 1_000 * database_mb / PARTITIONS / TIME_SCALE;
    // These are upper limits, of which the average is about half.
    plan.load.log_bytes = mb_per_s * MB * TIME_SCALE / PARTITIONS / LOGS_PER_S * 13 / 6;
    (plan.load.gap_us, plan.load.burst) = (2_000_000 / LOGS_PER_S, 1);
    plan.load.fragment_bytes = 1 << 20;
    plan
}

/// The headers of segments are not scaled down, so small segments would distort the Raft log's size.
fn with_large_segments(plan: Plan) -> World {
    let mut world = World::new(plan, Detail::Nothing);
    for machine in &mut world.machines {
        machine.storage.disk.segment_bytes = Some(256 << 10);
    }
    world
}

fn deployed(plan: Plan) -> Result<World, Violation> {
    let mut world = with_large_segments(plan);
    operator::deploy(&mut world)?;
    Ok(world)
}

/// The replicas with this activity, once it has reached `bytes`.
fn busy_with(world: &World, activity: Activity, bytes: u64) -> Vec<MachineId> {
    let is_busy = |&machine: &MachineId| {
        let progress = status(world, machine).snapshot.progress;
        progress.iter().any(|it| it.activity == activity && it.bytes >= bytes)
    };
    (0..3).filter(is_busy).collect()
}

fn has_snapshot(world: &World, machine: MachineId) -> bool {
    world.machines[machine].disk().snapshot().is_some()
}

fn all_have_snapshots(world: &World) -> bool {
    (0..3).all(|machine| has_snapshot(world, machine))
}

/// Runs until a replica has done 250 MB of this activity, and returns that replica.
fn run_into(world: &mut World, activity: Activity) -> Result<MachineId, Violation> {
    let busy = |world: &World| busy_with(world, activity, 250 * MB);
    let deadline_us = world.now() + 60_000_000;
    while busy(world).is_empty() {
        assert!(world.now() < deadline_us, "no replica is {activity:?}");
        world.run_ms(20)?;
    }
    Ok(busy(world)[0])
}

/// A save of 1 GB and its transfers take less than this at full speed, and about 20 s when paced.
const FULL_SPEED_MS: u64 = 1_500;

/// Runs until all replicas have a snapshot, and calls `observe` after each second of production.
/// Returns the growth of the Raft log since its last checkpoint before the call, in intervals.
fn finish_snapshot(world: &mut World, mut observe: impl FnMut(&World)) -> Result<f64, Violation> {
    let log_bytes = |world: &World| world.machines[0].disk().log_bytes();
    let mut checkpoints = 0;
    while !all_have_snapshots(world) {
        let before = log_bytes(world);
        world.run_ms(1_000 / TIME_SCALE)?;
        checkpoints += u32::from(log_bytes(world) < before);
        assert!(checkpoints < 4, "the snapshot does not end");
        observe(world);
    }
    Ok(f64::from(checkpoints)
        + log_bytes(world) as f64 / world.cx.plan.limits.log_disk_bytes as f64)
}

fn fetched_bytes(world: &World) -> Vec<u64> {
    let all = (0..3).flat_map(|machine| status(world, machine).snapshot.progress);
    all.filter(|it| it.activity == Activity::Fetching).map(|it| it.bytes).collect()
}

fn delay_disks(world: &mut World, delay_us: u64) {
    for machine in &mut world.machines {
        machine.defects.disk_delay_us = delay_us;
    }
}

#[test]
fn peers_fetch_in_turn_without_bursts_and_end_shortly_before_the_next_snapshot() -> Checked {
    let mut world = deployed(production(1_000, 76))?;
    run_into(&mut world, Activity::Saving)?;
    let mut fetched = 0;
    let intervals = finish_snapshot(&mut world, |world| {
        let fetches = fetched_bytes(world);
        assert!(fetches.len() <= 1);
        let bytes = fetches.first().copied().unwrap_or(0);
        assert!(bytes < fetched + 80 * MB, "from {fetched} to {bytes} bytes");
        fetched = bytes;
    })?;
    assert!((1.5..2.0).contains(&intervals), "{intervals} intervals");
    assert!(world.count(Count::PacedWrite) > 0);
    Ok(())
}

#[test]
fn a_snapshot_gives_way_to_slow_commits_for_at_most_one_interval() -> Checked {
    let mut world = deployed(production(2_000, 240))?;
    run_into(&mut world, Activity::Fetching)?;
    let mut mb_in_3_s = |delay_us| {
        delay_disks(&mut world, delay_us);
        world.run_ms(1_000 / TIME_SCALE)?;
        let before: u64 = fetched_bytes(&world).iter().sum();
        world.run_ms(3_000 / TIME_SCALE)?;
        Ok::<_, Violation>((fetched_bytes(&world).iter().sum::<u64>() - before) / MB)
    };
    let [before, slow, after] = [mb_in_3_s(0)?, mb_in_3_s(80_000)?, mb_in_3_s(0)?];
    assert!(slow < before / 2 && slow < after / 2, "{before}, {slow} and {after} MB");

    let mut world = deployed(production(1_000, 240))?;
    run_into(&mut world, Activity::Saving)?;
    delay_disks(&mut world, 80_000);
    let intervals = finish_snapshot(&mut world, |_| ())?;
    assert!((2.0..3.1).contains(&intervals), "{intervals} intervals");
    Ok(())
}

#[test]
fn an_idle_shard_completes_its_snapshot_at_the_minimum_rate() -> Checked {
    let mut world = deployed(production(500, 120))?;
    run_into(&mut world, Activity::Saving)?;
    world.cx.has_load = false;
    assert!(step_until(&mut world, 100_000, all_have_snapshots) < 3 * 500_000 / 16 / TIME_SCALE);
    Ok(())
}

#[test]
fn a_stalled_peer_loses_its_turn() -> Checked {
    let mut world = deployed(production(500, 76))?;
    run_into(&mut world, Activity::Fetching)?;
    // Without load, no deadline ends the wait.
    world.cx.has_load = false;
    let [first] = busy_with(&world, Activity::Fetching, 0)[..] else { panic!("both fetch") };
    world.machines[first].defects.is_disk_hung = true;
    step_until(&mut world, 20_000, |it| busy_with(it, Activity::Fetching, 0).len() == 2);
    Ok(())
}

#[test]
fn an_operator_or_a_filling_disk_ends_the_pacing() -> Checked {
    for activity in [Activity::Saving, Activity::Fetching] {
        let mut world = deployed(production(1_000, 76))?;
        run_into(&mut world, activity)?;
        // That is the reserve, and a small part of what the next checkpoint needs.
        world.machines[2].limit_space(Some(9));
        let ms = step_until(&mut world, 20_000, |it| has_snapshot(it, 2));
        assert!(ms < FULL_SPEED_MS, "{activity:?}: {ms} ms");

        let mut world = deployed(production(1_000, 76))?;
        run_into(&mut world, activity)?;
        assert_eq!(world.ask(0, |it| it.request_snapshot(false)), Some(Ok(())));
        let is_done = |it: &World| matches!(status(it, 0).snapshot.request, RequestState::Done(..));
        // The request needs a newer snapshot than the routine one.
        let ms = step_until(&mut world, 20_000, is_done);
        assert!(ms < 2 * FULL_SPEED_MS, "{activity:?}: {ms} ms");
    }
    Ok(())
}

#[test]
fn the_leader_passes_on_the_urgency_of_a_follower_that_cannot_reach_the_saver() -> Checked {
    let mut world = deployed(production(1_000, 76))?;
    let saver = run_into(&mut world, Activity::Saving)?;
    assert!(process(&world, saver).applier.has_paced_save());
    block(&mut world, &both_ways(&[1], &[2]));
    assert_eq!(world.ask(3 - saver, |it| it.request_snapshot(false)), Some(Ok(())));
    assert!(step_until(&mut world, 1_000, |it| !process(it, saver).applier.has_paced_save()) < 20);
    Ok(())
}

#[test]
fn a_scan_that_an_election_has_discarded_is_repeated_at_full_speed() -> Checked {
    let mut plan = Plan { table_us: 500_000, has_equal_parts: true, ..bank(0, &[Disks, LiveScan]) };
    (plan.limits.log_disk_bytes, plan.limits.paced_bytes_per_s_min) = (128 << 10, Some(100));
    let mut world = serving(plan)?;
    let paced =
        |it: &World| it.all_running().find(|it| it.applier.has_paced_save()).map(|it| it.me);
    assert!(world.run_until(60_000_000, |it| paced(it).is_some())?);
    let saver = paced(&world);
    world.ask(0, |it| it.set_preferred(saver));
    assert!(world.run_to(Count::CancelledScan, 5_000)?.is_some());
    let writes = world.count(Count::PacedWrite);
    step_until(&mut world, 20_000, |it| (0..3).any(|machine| has_snapshot(it, machine)));
    assert_eq!(world.count(Count::PacedWrite), writes);
    Ok(())
}

/// The time to rebuild a follower that is wiped while a peer is busy with the second snapshot.
fn rebuild_ms(plan: Plan, activity: Activity) -> Result<u64, Violation> {
    let is_paced = plan.limits.paced_bytes_per_s_min.is_some();
    let mut world = deployed(plan)?;
    let is_compacted = |it: &World| it.machines.iter().all(|it| it.disk().compactions() > 0);
    assert!(world.run_until(60_000_000, is_compacted)?);
    let saver = run_into(&mut world, Activity::Saving)?;
    assert_eq!(process(&world, saver).applier.has_paced_save(), is_paced);
    run_into(&mut world, activity)?;
    let other = 3 - saver;
    world.kill(other, "crash");
    world.wipe(other);
    world.start(other);
    Ok(step_until(&mut world, 5_000, |it| {
        process(it, other).snapshots.has_loaded
            && status(it, other).snapshot.database == DatabaseState::Clean
    }))
}

#[test]
fn a_rebuild_that_begins_during_a_paced_snapshot_is_no_slower_than_without_pacing() -> Checked {
    let paced = production(1_000, 76);
    let mut unpaced = paced.clone();
    unpaced.limits.paced_bytes_per_s_min = None;
    for activity in [Activity::Saving, Activity::Fetching] {
        let with = rebuild_ms(paced.clone(), activity)?;
        let without = rebuild_ms(unpaced.clone(), activity)?;
        // The two runs draw different delays.
        assert!(with <= without * 11 / 10, "{activity:?}: {with} ms instead of {without}");
    }
    Ok(())
}

#[test]
fn a_database_of_20_gb_at_240_mb_per_s_keeps_a_bounded_raft_log() -> Checked {
    const SECONDS: u64 = 600;
    let mut world = deployed(production(20_000, 240))?;
    let mut longest = 0;
    for _ in 0..SECONDS / TIME_SCALE {
        world.run_ms(1_000)?;
        for machine in 0..3 {
            let held = process(&world, machine).replica.holdings().expect("it is a member");
            longest = longest.max(held.commit.0 - held.entries_after.0);
        }
    }
    let entries = status(&world, 0).commit.0;
    assert!(entries > SECONDS / TIME_SCALE * PARTITIONS * LOGS_PER_S * 9 / 10, "{entries} entries");
    let longest_mb = 240 * SECONDS * longest / entries;
    // A cycle of 40 GB, 23 GB during a save and a transfer, and a margin. Transfers that shared
    // their rate limit would add 18 GB.
    assert!(longest_mb < 72_000, "the Raft log has reached {longest_mb} MB");
    Ok(())
}
