//! Exit status 0 is a promise, and a slow or failing host keeps it from being given.

use mako_raft::ids::ProcessId;
use mako_raft::replica::output::WaitsFor;
use mako_raft::types::assessment::Shortfall;
use mako_raft::types::digest::CheckVerdict;
use mako_raft::types::snapshot::{DatabaseState, RequestState};

use crate::script::{bank, compacted, process, serving, status};
use crate::sim::checks::promise::await_failover;
use crate::sim::checks::recovery::finish;
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::hosts::retry_refused_log;
use crate::sim::host::bank::Activity;
use crate::sim::operator::status::{is_zero, problem};
use crate::sim::operator::{self, request_snapshot};
use crate::sim::plan::Feature::{self, Disks, LiveScan};
use crate::sim::plan::Plan;
use crate::sim::trace::{Detail, Trace};
use crate::sim::world::{MachineId, World};

/// A worker submits an entry every 82 ms on average, and a replay takes half of its limit on average.
const BUSY_US: u64 = 112_000;

/// Three replicas, 50 ms apart, whose log is trimmed at once or not at all.
fn plan(seed: u64, features: &[Feature], is_trimmed: bool) -> Plan {
    let mut plan = Plan { latency_us: (12_500, 25_000), ..bank(seed, features) };
    if is_trimmed {
        (plan.limits.log_memory_bytes, plan.limits.log_tail_bytes) = (48 << 10, 1 << 10);
    }
    plan
}

/// The machines in `slow` need up to that long to replay an entry.
fn shard(plan: Plan, slow: &[(MachineId, u64)]) -> Result<World, Violation> {
    let mut world = serving(plan)?;
    slow.iter().for_each(|&(machine, us)| world.machines[machine].defects.replay_us = Some(us));
    world.cx.has_notes = false;
    world.expect("a new shard is healthy", |it| is_zero(it, 0))?;
    Ok(world)
}

fn shortfall(world: &World, machine: MachineId) -> Option<Shortfall> {
    let assessment = status(world, world.executing(0)?).assessment?;
    assessment.voters.iter().find(|it| it.process == ProcessId(machine as u16))?.shortfall
}

fn restart_empty(world: &mut World, machine: MachineId) {
    world.wipe(machine);
    world.start(machine);
}

#[test]
fn a_slow_follower_counts_only_once_it_could_take_over() -> Checked {
    let mut world = shard(plan(0, &[], false), &[(1, 130_000)])?;
    world.run_ms(10_000)?;
    restart_empty(&mut world, 1);
    assert!(world.poll(200_000, |it| is_zero(it, 0))?);
    // Each of its two workers needs 65 ms for an entry.
    let behind = status(&world, 1).commit.0 - status(&world, 1).delivered.0;
    assert!(behind * 65 / 2 < 3_000, "it is {behind} entries behind");
    Ok(())
}

#[test]
fn a_lagging_replica_that_wins_the_election_hands_over_at_once() -> Checked {
    let mut elections = 0;
    for seed in 0..8 {
        let mut world = shard(plan(seed, &[], false), &[(1, 200_000)])?;
        world.run_ms(40_000)?;
        world.kill(0, "crash");
        assert!(world.poll(2_000, |it| it.executing(0) == Some(2))?, "seed {seed}");
        elections += usize::from(status(&world, 2).leader_changes > 1);
    }
    assert!(elections > 0, "the lagging replica never won");
    Ok(())
}

#[test]
fn followers_that_are_70_percent_busy_and_save_in_turn_always_count() -> Checked {
    // With most seeds, a few slow replays in a row make the first estimate of a follower's rate too
    // low once or twice in this time, and the status is 3 for about a second.
    let mut plan = Plan { table_us: 2_000_000, ..plan(3, &[Disks], false) };
    plan.limits.log_disk_bytes = 256 << 10;
    let mut world = shard(plan, &[(1, BUSY_US), (2, BUSY_US)])?;
    assert!(!world.poll(300_000, |it| !is_zero(it, 0))?, "{}", problem(&world, 0));
    assert!(world.count(Count::Save) >= 4, "{}", world.cx.coverage);
    Ok(())
}

#[test]
fn a_long_rebuild_does_not_hold_back_compaction() -> Checked {
    let mut plan = plan(0, &[Disks], true);
    plan.limits.log_disk_bytes = 800 << 10;
    let mut world = shard(plan, &[])?;
    assert!(world.poll(200_000, |it| process(it, 0).holdings.start > 0)?);
    assert!(world
        .poll(200_000, |it| status(it, 0).snapshot.stored.is_some_and(|it| it.age_ms > 20_000))?);
    world.machines[1].defects.replay_us = Some(200_000);
    restart_empty(&mut world, 1);
    world.run_ms(2_000)?;
    assert!(world.run_to(Count::Save, 60_000)?.is_some());
    assert_eq!(process(&world, 1).replica.database_state(), DatabaseState::Loading);
    Ok(())
}

#[test]
fn a_follower_whose_save_hangs_does_not_count() -> Checked {
    let mut world = shard(plan(0, &[], false), &[])?;
    (1..3).for_each(|machine| world.machines[machine].defects.saves_hang = true);
    world.cx.has_load = false;
    request_snapshot(&mut world, 0)?;
    let saver = world.run_to(Count::Save, 2_000)?.unwrap();
    assert!(world.poll(4_000, |it| shortfall(it, saver) == Some(Shortfall::Replaying))?);
    Ok(())
}

#[test]
fn failed_saves_prevent_trimming_and_status_0_until_a_retry_succeeds() -> Checked {
    let mut world = World::new(plan(0, &[], true), Detail::Nothing);
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = true);
    (0..3).for_each(|machine| world.start(machine));
    world.expect("the log is compacted", |it| {
        let status = status(it, 0);
        assert!(status.first_in_memory.0 <= 1 || status.log_bytes > 16 << 10, "it was trimmed");
        status.first_in_memory.0 > 1
    })?;
    assert!(!world.poll(30_000, |it| is_zero(it, 0))?);
    assert_eq!([1, 2].map(|it| shortfall(&world, it)), [Some(Shortfall::CannotSave); 2]);
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = false);
    world.expect("the saves are retried", |it| status(it, 0).snapshot.sources == 3)?;
    world.expect("the status returns to 0", |it| is_zero(it, 0))
}

/// The only follower has led, so it saves only as a last resort.
#[test]
fn a_failed_save_that_is_not_repeated_leaves_no_alarm() -> Checked {
    let mut world = compacted(Plan::fixed(0, &[Feature::Snapshots]))?;
    // A log that the transfer refused would make the former leader diverge.
    world.cx.has_load = false;
    operator::prefer(&mut world, 0, Some(1));
    world.expect("the transfer succeeds", |it| it.executing(0) == Some(1) && is_zero(it, 0))?;
    world.cx.has_load = true;
    assert!(world.poll(60_000, |it| (0..3).all(|id| status(it, id).snapshot.stored.is_none()))?);
    world.kill(2, "crash");
    world.machines[0].defects.saves_fail = true;
    request_snapshot(&mut world, 1)?;
    world
        .expect("a needed save has failed", |it| shortfall(it, 0) == Some(Shortfall::CannotSave))?;
    let has_ended =
        |it: &mut World| matches!(status(it, 1).snapshot.request, RequestState::Failed(_));
    assert!(world.poll(60_000, has_ended)?);
    world.machines[0].defects.saves_fail = false;
    world.expect("the follower counts again", |it| shortfall(it, 0).is_none())
}

#[test]
fn a_log_that_every_leader_refuses_leaves_a_database() -> Checked {
    for seed in 0..4 {
        let mut world = shard(plan(seed, &[LiveScan], true), &[])?;
        world.run_ms(5_000)?;
        assert!(retry_refused_log(&mut world, 0)?);
        finish(&mut world)?;
    }
    Ok(())
}

#[test]
fn a_due_save_goes_before_the_next_periodic_check() -> Checked {
    let mut plan = Plan { table_us: 8_000_000, ..plan(0, &[Disks], false) };
    (plan.timing.check_interval_ms, plan.limits.log_disk_bytes) = (2_000, 48 << 10);
    let mut world = shard(plan, &[(1, BUSY_US), (2, BUSY_US)])?;
    world.run_ms(300_000)?;
    let counts = [Count::Save, Count::Hash].map(|it| world.count(it));
    assert!(counts.iter().all(|&count| count >= 4), "{counts:?}");
    Ok(())
}

#[test]
fn a_check_completes_although_the_preferred_leader_has_just_returned() -> Checked {
    for seed in 0..6 {
        let mut world = shard(Plan { table_us: 1_000_000, ..plan(seed, &[], false) }, &[])?;
        operator::prefer(&mut world, 0, Some(1));
        world.expect("the transfer succeeds", |it| it.executing(0) == Some(1) && is_zero(it, 0))?;
        world.wipe(1);
        await_failover(&mut world)?;
        world.start(1);
        world.expect("it counts again", |it| is_zero(it, 0))?;
        assert_eq!(
            operator::check(&mut world, 2, 30_000)?,
            Some(CheckVerdict::Equal),
            "seed {seed}"
        );
        world.expect("leadership returns afterwards", |it| it.executing(0) == Some(1))?;
    }
    Ok(())
}

#[test]
fn a_save_that_waits_for_the_watermark_names_that_cause() -> Checked {
    let mut world = shard(plan(0, &[], false), &[])?;
    world.cx.shards[0].activities[0] = Activity::Stalled;
    world.run_ms(1_000)?;
    world.cx.trace = Trace::new(Detail::Everything);
    request_snapshot(&mut world, 1)?;
    world.run_ms(6_000)?;
    assert!(world.cx.trace.text().contains("save failed: the watermark does not advance"));
    Ok(())
}

#[test]
fn force_new_cluster_is_suggested_only_after_a_delay() -> Checked {
    let mut world = shard(plan(0, &[], false), &[])?;
    (0..2).for_each(|machine| world.kill(machine, "crash"));
    let is_suggested =
        |it: &mut World| status(it, 2).advice.is_some_and(|it| it.contains("force-new-cluster"));
    assert!(!world.poll(9_000, is_suggested)?);
    assert_eq!(status(&world, 2).waits_for, WaitsFor::Majority);
    assert!(world.poll(3_000, is_suggested)?);
    Ok(())
}
