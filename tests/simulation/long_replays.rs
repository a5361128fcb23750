//! Small logs that are slow to apply, so that only the time of a replay can justify a snapshot.

use mako_raft::replica::Limits;
use mako_raft::types::snapshot::{Activity, DatabaseState};

use crate::script::{bank, process, serving, status, step_until};
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::operator::{self, status::is_zero};
use crate::sim::plan::Feature::{
    self, Capture, Discovery, Disks, LiveScan, Pause, Reload, SavesAsLeader, Snapshots,
};
use crate::sim::plan::Plan;
use crate::sim::world::{MachineId, World};

/// This keeps an apply worker about two thirds busy.
const LOG_US: u64 = 100_000;

/// A replay of two seconds is long.
fn plan(features: &[Feature]) -> Plan {
    let mut plan = Plan::fixed(1, &[&[Snapshots, Discovery], features].concat());
    (plan.load.gap_us, plan.load.burst) = (300_000, 1);
    (plan.timing.tick_ms, plan.timing.heartbeat_ms, plan.timing.absent_ms) = (20, 100, 2_000);
    plan.limits = Limits { long_replay_ms: Some(2_000), ..Limits::default() };
    plan
}

/// The leader's callbacks stay quick, as those of a host that executes first do.
fn slow_down(world: &mut World) {
    for machine in &mut world.machines[1..] {
        machine.defects.log_us = Some(LOG_US);
    }
}

fn after_seconds(plan: Plan, seconds: u64) -> Result<World, Violation> {
    let mut world = serving(plan)?;
    slow_down(&mut world);
    world.run_ms(1_000 * seconds)?;
    Ok(world)
}

fn replace(world: &mut World, machine: MachineId) {
    world.wipe(machine);
    operator::reinstall(world, machine);
}

/// The time until the status is 0.
#[track_caller]
fn recovery_ms(world: &mut World) -> u64 {
    step_until(world, 100_000, |it| is_zero(it, 0))
}

fn log_start(world: &World, machine: MachineId) -> u64 {
    process(world, machine).replica.holdings().unwrap().entries_after.0
}

fn stored(world: &World, machine: MachineId) -> Option<u64> {
    status(world, machine).snapshot.stored.map(|it| it.index.0)
}

fn replayed_logs(world: &World, machine: MachineId) -> u64 {
    process(world, machine).account().totals.foreign
}

#[test]
fn a_recovery_with_the_default_limits_takes_no_longer_after_ten_times_the_history() -> Checked {
    for features in [&[SavesAsLeader][..], &[SavesAsLeader, Disks]] {
        let mut world = after_seconds(Plan { limits: Limits::default(), ..plan(features) }, 0)?;
        for history_s in [15, 150] {
            world.run_us(1_000_000 * history_s - world.now())?;
            world.kill(1, "the script");
            world.start(1);
            let restart_ms = recovery_ms(&mut world);
            replace(&mut world, 2);
            let wipe_ms = recovery_ms(&mut world);
            assert!(restart_ms.max(wipe_ms) <= 15_000, "{restart_ms} and {wipe_ms} ms");
        }
        assert!(world.count(Count::Save) <= 14, "{}", world.count(Count::Save));
    }
    Ok(())
}

#[test]
fn one_save_lets_all_replicas_compact_although_the_leader_measures_no_replay() -> Checked {
    let world = after_seconds(plan(&[Pause, Disks]), 20)?;
    assert!((4..=8).contains(&world.count(Count::Save)), "{}", world.count(Count::Save));
    assert_eq!((status(&world, 0).snapshot.counters.saves, world.count(Count::Pause)), (0, 0));
    for machine in 0..3 {
        assert!(log_start(&world, machine) > status(&world, machine).commit.0 / 3);
    }
    Ok(())
}

#[test]
fn the_log_is_kept_for_an_absent_follower_and_a_restart_still_uses_the_snapshot() -> Checked {
    let mut world = after_seconds(plan(&[SavesAsLeader, Disks]), 0)?;
    world.kill(2, "the script");
    world.run_ms(20_000)?;
    assert_eq!([0, 1].map(|it| log_start(&world, it)), [0, 0]);

    world.kill(1, "the script");
    world.start(1);
    world.run_ms(1_000)?;
    assert_eq!(world.count(Count::ReplaySkipped), 1);
    assert!(replayed_logs(&world, 1) < 40, "{}", replayed_logs(&world, 1));

    world.start(2);
    assert!(recovery_ms(&mut world) < 6_000);
    assert_eq!(world.cx.shards[0].log.milestones.last_log_start(process(&world, 0).lineage), 0);
    step_until(&mut world, 100_000, |it| (0..3).all(|machine| log_start(it, machine) > 0));
    Ok(())
}

#[test]
fn a_wiped_replica_loads_a_current_snapshot_and_keeps_its_entries() -> Checked {
    let mut world = after_seconds(plan(&[SavesAsLeader]), 15)?;
    world.cx.has_load = false;
    world.run_ms(2_000)?;
    operator::request_snapshot(&mut world, 1)?;
    world.run_ms(500)?;
    let saves = world.count(Count::Save);
    replace(&mut world, 2);
    assert!(recovery_ms(&mut world) < 3_000);
    assert_eq!((world.count(Count::Shortcut), world.count(Count::Save)), (1, saves));
    assert_eq!(log_start(&world, 2), 0);
    Ok(())
}

/// One early log of such a host would invalidate a load, and rule out another.
#[test]
fn a_host_that_has_declared_nothing_keeps_its_log_and_replays_it() -> Checked {
    let mut world = after_seconds(plan(&[Disks]), 15)?;
    world.cx.has_load = false;
    replace(&mut world, 2);
    recovery_ms(&mut world);
    assert_eq!((world.count(Count::Load), log_start(&world, 2)), (0, 0));
    Ok(())
}

/// The simulator checks that this host sees no slot twice.
#[test]
fn a_partition_that_has_passed_the_snapshot_makes_the_replica_wait_for_a_newer_one() -> Checked {
    let mut world = after_seconds(Plan { partitions: 2, ..plan(&[SavesAsLeader]) }, 0)?;
    world.cx.has_load = false;
    assert!(operator::submit(&mut world, 0, 0, &[50; 100]));
    world.run_ms(12_000)?;
    operator::request_snapshot(&mut world, 1)?;
    world.run_ms(500)?;
    world.every(150_000, |it| operator::submit(it, 0, 1, &[50]));
    world.run_ms(500)?;
    let before = [Count::Shortcut, Count::Save].map(|it| world.count(it));
    replace(&mut world, 2);
    world.machines[2].defects.log_us = Some(LOG_US / 2);
    assert!(recovery_ms(&mut world) < 3_500);
    assert_eq!([Count::Shortcut, Count::Save].map(|it| world.count(it) - 1), before);
    Ok(())
}

#[test]
fn two_voters_that_are_behind_load_in_turn() -> Checked {
    let plan =
        Plan { voters: 5, latency_us: (24_000, 25_000), table_us: 400_000, ..plan(&[Reload]) };
    let mut world = after_seconds(plan, 15)?;
    replace(&mut world, 3);
    replace(&mut world, 4);
    step_until(&mut world, 5_000, |world| {
        let loads = |it| process(world, it).replica.database_state() == DatabaseState::Loading;
        assert!(!(loads(3) && loads(4)));
        [3, 4].iter().all(|&it| process(world, it).snapshots.has_loaded)
    });
    Ok(())
}

#[test]
fn a_bank_skips_to_a_live_scan() -> Checked {
    let mut plan = bank(1, &[LiveScan]);
    plan.limits.long_replay_ms = Some(1_000);
    let mut world = serving(plan)?;
    world.run_ms(8_000)?;
    world.machines[2].defects.log_us = Some(25_000);
    replace(&mut world, 2);
    recovery_ms(&mut world);
    assert_eq!(world.count(Count::Shortcut), 1);
    world.kill(0, "the script");
    world.expect("the shard serves", |it| it.is_serving())
}

#[test]
fn without_a_snapshot_the_status_estimates_the_replay_and_the_leader_is_not_paused() -> Checked {
    let mut world = after_seconds(plan(&[Pause, Reload]), 12)?;
    (world.cx.has_load, world.machines[1].defects.saves_fail) = (false, true);
    replace(&mut world, 2);
    world.run_ms(2_000)?;
    let estimate_ms = status(&world, 2).snapshot.replay.unwrap().remaining_ms;
    let ms = step_until(&mut world, 50_000, |it| process(it, 2).applier.longest_queue() == 0);
    assert!(ms > 4_000 && estimate_ms.abs_diff(ms) < ms / 2, "{estimate_ms} for {ms} ms");
    assert_eq!(status(&world, 2).snapshot.replay, None);
    assert_eq!((world.count(Count::Pause), world.count(Count::Load)), (0, 0));
    Ok(())
}

#[test]
fn a_follower_stops_waiting_for_a_save_that_the_leader_does_not_schedule() -> Checked {
    let mut world = after_seconds(plan(&[Reload]), 0)?;
    assert!(operator::submit(&mut world, 0, 0, &[50; 150]));
    let waits = |world: &World, machine| status(world, machine).snapshot.backlog_entries > 0;
    step_until(&mut world, 100_000, |it| waits(it, 1) || waits(it, 2));
    let first = if waits(&world, 1) { 1 } else { 2 };
    assert!(step_until(&mut world, 100_000, |it| !waits(it, first)) <= 2_500);
    assert_eq!(world.count(Count::Save), 0);
    Ok(())
}

#[test]
fn a_callback_that_does_not_return_keeps_the_database() -> Checked {
    let mut world = after_seconds(Plan { partitions: 2, ..plan(&[Reload]) }, 12)?;
    replace(&mut world, 2);
    step_until(&mut world, 10_000, |it| status(it, 2).snapshot.stored.is_some());
    world.with(2, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(1_000)?;
    let slot = |world: &World| process(world, 2).applier.told(1);
    let before = slot(&world);
    world.run_ms(1_000)?;
    assert!(slot(&world) > before && world.count(Count::Load) == 0);
    world.with(2, |threads, _| threads.applier.set_blocked(0, false));
    assert!(world.run_to(Count::Shortcut, 5_000)?.is_some());
    Ok(())
}

#[test]
fn cheap_logs_and_blocked_callbacks_cause_no_save() -> Checked {
    let mut world = serving(plan(&[SavesAsLeader, Disks]))?;
    for is_blocked in [true, false, true, false] {
        world.with(1, |threads, _| threads.applier.set_blocked(0, is_blocked));
        world.run_ms(3_000)?;
    }
    assert_eq!(world.count(Count::Save), 0);
    Ok(())
}

#[test]
fn a_leader_saves_only_if_it_keeps_delivering() -> Checked {
    let hosts = [
        (&[SavesAsLeader, Capture][..], true),
        (&[SavesAsLeader], false),
        (&[Pause, Capture], false),
    ];
    for (features, saves) in hosts {
        let mut world = serving(Plan { voters: 1, ..plan(&[features, &[Disks]].concat()) })?;
        world.machines[0].defects.log_us = Some(LOG_US);
        world.run_ms(12_000)?;
        assert_eq!((world.count(Count::Save) > 0, log_start(&world, 0) > 0), (saves, saves));
    }
    Ok(())
}

#[test]
fn a_long_save_is_repeated_rarely_and_not_at_all_if_it_blocks() -> Checked {
    for (features, expected) in [(&[Reload, Disks][..], 1), (&[Reload, Disks, Capture], 2)] {
        let mut world = after_seconds(plan(features), 0)?;
        let saver = world.run_to(Count::Save, 10_000)?.unwrap();
        world.machines[saver].defects.saves_hang = true;
        world.run_ms(2_500)?;
        world.machines[saver].defects.saves_hang = false;
        world.run_ms(10_000)?;
        assert_eq!(world.count(Count::Save), 1);
        world.run_to(Count::Save, 20_000)?;
        assert_eq!(world.count(Count::Save), expected);
    }
    Ok(())
}

fn paced_plan() -> Plan {
    let mut plan =
        Plan { part_bytes: 1_000_000, has_equal_parts: true, ..plan(&[Capture, Disks, Reload]) };
    (plan.limits.long_replay_ms, plan.limits.paced_bytes_per_s_min) =
        (Some(6_000), Some(256 << 10));
    plan
}

/// The time from the next save until all replicas have stored its snapshot.
fn next_distribution_ms(world: &mut World) -> Result<u64, Violation> {
    assert!(world.run_to(Count::Save, 40_000)?.is_some());
    let old = stored(world, 0);
    Ok(step_until(world, 50_000, |it| (0..3).all(|machine| stored(it, machine) > old)))
}

#[test]
fn a_due_snapshot_is_paced_to_a_third_of_the_interval_unless_a_follower_waits() -> Checked {
    let mut world = after_seconds(paced_plan(), 15)?;
    let ms = next_distribution_ms(&mut world)?;
    assert!((2_000..4_000).contains(&ms), "{ms} ms");
    replace(&mut world, 2);
    assert!(world.run_to(Count::Load, 2_000)?.is_some());
    Ok(())
}

#[test]
fn a_follower_in_memory_that_rejects_snapshots_is_told_how_to_replay() -> Checked {
    let mut world = after_seconds(plan(&[SavesAsLeader]), 15)?;
    (world.cx.has_load, world.machines[2].defects.loads_fail) = (false, true);
    replace(&mut world, 2);
    step_until(&mut world, 100_000, |it| {
        status(it, 2).snapshot.advice.is_some_and(|text| text.contains("long_replay_ms: 0"))
    });
    world.cx.plan.limits.long_replay_ms = None;
    replace(&mut world, 2);
    recovery_ms(&mut world);
    assert_eq!(status(&world, 2).snapshot.counters.failed_loads, 0);
    Ok(())
}

#[test]
fn a_host_that_replays_quickly_has_more_time_for_a_due_snapshot() -> Checked {
    let mut world = serving(paced_plan())?;
    for machine in &mut world.machines[1..] {
        machine.defects.log_us = Some(LOG_US / 3);
    }
    world.run_ms(45_000)?;
    let ms = next_distribution_ms(&mut world)?;
    assert!((6_000..12_000).contains(&ms), "{ms} ms");
    Ok(())
}

#[test]
fn due_snapshots_occupy_a_slow_link_for_half_of_the_time_at_most() -> Checked {
    let mut plan = paced_plan();
    (plan.limits.long_replay_ms, plan.limits.state_bytes_per_s) = (Some(2_000), 200_000);
    let mut world = after_seconds(plan, 0)?;
    let mut fetching = 0;
    for _ in 0..60 {
        world.run_ms(1_000)?;
        let progress = status(&world, 0).snapshot.progress;
        fetching += progress.iter().filter(|it| it.activity == Activity::Fetching).count();
    }
    assert!((15..=33).contains(&fetching), "{fetching} s");
    assert!(log_start(&world, 0) > 0);
    Ok(())
}

#[test]
fn a_save_that_outlasts_the_interval_is_still_fetched() -> Checked {
    let mut world = after_seconds(plan(&[Reload, Disks, Capture]), 0)?;
    // A quick save of the other follower keeps the interval short.
    for machine in [1, 2] {
        world.machines[3 - machine].defects.saves_fail = true;
        step_until(&mut world, 50_000, |it| status(it, machine).snapshot.counters.saves > 0);
        world.machines[3 - machine].defects.saves_fail = false;
    }
    world.run_ms(5_000)?;
    let saver = world.run_to(Count::Save, 10_000)?.unwrap();
    world.machines[saver].defects.saves_hang = true;
    world.run_ms(5_000)?;
    let (saves, old) = (world.count(Count::Save), stored(&world, saver));
    world.machines[saver].defects.saves_hang = false;
    step_until(&mut world, 10_000, |it| (0..3).all(|machine| stored(it, machine) > old));
    assert_eq!(world.count(Count::Save), saves);
    Ok(())
}

#[test]
fn a_leader_that_measures_no_replay_also_fetches_within_a_third_of_the_interval() -> Checked {
    let mut plan = paced_plan();
    plan.limits.paced_bytes_per_s_min = Some(32 << 10);
    let mut world = after_seconds(plan, 0)?;
    world.kill(2, "the script");
    step_until(&mut world, 100_000, |it| stored(it, 0).is_some());
    assert!(world.run_to(Count::Save, 15_000)?.is_some());
    let old = stored(&world, 0);
    let ms = step_until(&mut world, 50_000, |it| stored(it, 0) > old);
    assert!((2_000..4_500).contains(&ms), "{ms} ms");
    Ok(())
}

#[test]
fn the_status_is_not_0_between_a_load_and_a_long_replay() -> Checked {
    let mut plan = Plan { table_us: 200_000, ..plan(&[SavesAsLeader, Disks]) };
    (plan.limits.long_replay_ms, plan.limits.restart_savings_bytes) = (None, Some(0));
    (plan.part_bytes, plan.has_equal_parts) = (100, true);
    let mut world = after_seconds(plan, 5)?;
    operator::request_snapshot(&mut world, 2)?;
    world.run_ms(12_000)?;
    world.cx.has_load = false;
    world.kill(2, "the script");
    world.start(2);
    assert!(world.run_to(Count::Load, 2_000)?.is_some());
    recovery_ms(&mut world);
    let backlog_us = process(&world, 2).applier.longest_queue() as u64 * LOG_US;
    assert!(backlog_us <= 3_000_000, "{backlog_us} µs");
    Ok(())
}
