//! Clients offer ten times as many small logs as the hosts can apply.

use mako_raft::replica::output::WaitsFor;
use mako_raft::types::disk::DiskState;

use crate::script::{process, serving, status, step_until};
use crate::sim::checks::backlog::IS_BOUNDED;
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::operator::prefer;
use crate::sim::plan::Feature::{Discovery, Disks, Overload, SavesAsLeader, Snapshots};
use crate::sim::plan::Plan;
use crate::sim::world::{MachineId, World};

const LOG_US: u64 = 5_000;

/// The load is about 2,000 logs a second.
fn plan(log_us: u64, round_trip_ms: u64) -> Plan {
    let mut plan = Plan::fixed(1, &[Snapshots, Overload, SavesAsLeader, Discovery]);
    (plan.load.gap_us, plan.load.burst, plan.load.batch) = (20_000, 1, 5);
    let latency_us = (500 * round_trip_ms, 500 * round_trip_ms + 100);
    Plan { log_us, overload_burst: 40, latency_us, ..plan }
}

fn backlog_ms(world: &World, machine: MachineId) -> u64 {
    process(world, machine).applier.queued_logs(0) * LOG_US / 1_000
}

fn committed_in(world: &mut World, ms: u64) -> u64 {
    let before = process(world, 0).account().totals.own;
    world.run_ms(ms).unwrap();
    process(world, 0).account().totals.own - before
}

#[track_caller]
fn assert_prompt_failover(world: &mut World) {
    world.kill(0, "the script");
    let killed_us = world.now();
    let ms = step_until(world, 10_000, |it| it.has_served_since(killed_us + 1));
    assert!(ms <= 2_000, "{ms} ms");
}

#[test]
fn a_burst_on_a_cold_shard_does_not_delay_a_failover() -> Checked {
    for round_trip_ms in [1, 50] {
        let mut world = serving(plan(LOG_US, round_trip_ms))?;
        world.run_ms(2_000)?;
        let logs = committed_in(&mut world, 3_000);
        assert!((520..700).contains(&logs), "{logs}");
        for machine in 0..3 {
            assert_eq!(status(&world, machine).backlog_cause, Some(WaitsFor::Callbacks));
        }
        assert!(status(&world, 1).leader_accepts_logs);
        assert_prompt_failover(&mut world);
    }
    Ok(())
}

#[test]
fn the_check_fails_if_the_setting_is_off() {
    let mut plan = plan(LOG_US, 1);
    plan.timing.apply_backlog_ms = 0;
    assert_eq!(serving(plan).err().map(|it| it.check), Some(IS_BOUNDED));
}

#[test]
fn cheap_logs_that_turn_slow_narrow_the_window_until_they_are_cheap_again() -> Checked {
    let mut world = serving(plan(0, 1))?;
    world.cx.plan.log_us = LOG_US;
    world.run_ms(3_000)?;
    assert!((500..1_300).contains(&backlog_ms(&world, 0)), "{}", backlog_ms(&world, 0));
    world.cx.plan.log_us = 0;
    world.run_ms(1_000)?;
    assert!(committed_in(&mut world, 1_000) > 1_500);
    assert_eq!(status(&world, 0).backlog_cause, None);
    Ok(())
}

#[test]
fn the_quickest_follower_sets_the_pace() -> Checked {
    let mut world = serving(plan(0, 1))?;
    world.machines[2].defects.log_us = Some(LOG_US);
    assert!(committed_in(&mut world, 2_000) > 3_000);
    world.machines[1].defects.log_us = Some(LOG_US);
    world.run_ms(6_000)?;
    assert!(backlog_ms(&world, 1) < 1_300, "{}", backlog_ms(&world, 1));
    assert!(committed_in(&mut world, 2_000) > 340);
    assert_eq!(status(&world, 0).backlog_cause, Some(WaitsFor::SlowMember));
    assert_prompt_failover(&mut world);
    Ok(())
}

/// The transfer begins as soon as the target counts as caught up, so its backlog is the longest
/// that the leader accepts.
#[test]
fn a_busy_target_that_has_just_caught_up_keeps_the_leadership() -> Checked {
    let mut plan = Plan { overload_burst: 4, ..plan(0, 1) };
    plan.timing.election_ms = 2_000;
    let busy_us = 700_000 * plan.partitions as u64;
    let mut world = serving(plan)?;
    let log_us = busy_us / committed_in(&mut world, 1_000);
    world.machines[1].defects.log_us = Some(10 * log_us);
    world.run_ms(3_000)?;
    world.machines[1].defects.log_us = Some(log_us);
    let term = status(&world, 0).term;
    assert!(prefer(&mut world, 0, Some(1)));
    step_until(&mut world, 10_000, |it| status(it, 1).is_announced);
    assert_eq!(status(&world, 1).term.0, term.0 + 1);
    Ok(())
}

#[test]
fn a_long_link_does_not_throttle_a_cheap_host() -> Checked {
    let mut world = serving(Plan { overload_burst: 120, ..plan(0, 50) })?;
    for _ in 0..1_000 {
        world.run_ms(1)?;
        assert!(!process(&world, 0).intakes.would_block(0));
    }
    Ok(())
}

#[test]
fn a_transfer_commits_the_logs_that_were_waiting_to_be_proposed() -> Checked {
    let mut world = serving(plan(LOG_US, 1))?;
    world.run_ms(500)?;
    world.cx.has_load = false;
    assert!(process(&world, 0).account().undecided() > 300);
    assert!(prefer(&mut world, 0, Some(1)));
    step_until(&mut world, 30_000, |it| status(it, 1).is_announced);
    let totals = &process(&world, 0).account().totals;
    assert_eq!((totals.own, totals.lost), (totals.accepted, 0));
    Ok(())
}

#[test]
fn a_shutdown_commits_the_logs_that_were_waiting_to_be_proposed() -> Checked {
    let mut world = serving(plan(LOG_US, 50))?;
    world.run_ms(500)?;
    assert!(process(&world, 0).account().undecided() > 300);
    world.with(0, |threads, _| threads.shut_down());
    step_until(&mut world, 500, |it| process(it, 0).account().undecided() == 0);
    assert_eq!(process(&world, 0).account().totals.lost, 0);
    Ok(())
}

/// A shard on disks whose leader has queued many seconds of logs.
fn with_long_queue() -> Result<World, Violation> {
    let mut plan = plan(LOG_US, 1);
    plan.features.set(Disks, true);
    (plan.limits.queue_bytes, plan.limits.outbox_bytes) = (1 << 20, 1 << 20);
    let mut world = serving(plan)?;
    // The followers keep up, so either could take over.
    world.machines[1..].iter_mut().for_each(|it| it.defects.log_us = Some(LOG_US / 2));
    world.run_ms(5_000).map(|()| world)
}

#[test]
fn a_leader_with_a_slow_disk_keeps_a_long_queue_until_it_is_short() -> Checked {
    let mut world = with_long_queue()?;
    world.machines[0].defects.disk_delay_us = 100_000;
    step_until(&mut world, 10_000, |it| it.executing(0).is_some_and(|it| it != 0));
    assert_eq!(status(&world, 0).disk.unwrap().report.state, DiskState::Slow);
    // The window has a second of logs, and a short queue less than two.
    assert!(backlog_ms(&world, 0) < 3_000, "{} ms", backlog_ms(&world, 0));
    assert_eq!(world.count(Count::Lost), 0);
    Ok(())
}

#[test]
fn a_leader_without_space_steps_down_instead_of_committing_a_long_queue() -> Checked {
    let mut world = with_long_queue()?;
    let began_us = world.now();
    while world.executing(0).is_none_or(|it| it == 0) {
        assert!(world.now() - began_us < 8_000_000, "the leader stays");
        // Another program takes the space that a compaction frees.
        world.machines[0].limit_space(Some(1));
        world.run_ms(10)?;
    }
    assert!(backlog_ms(&world, 1) < 2_000 && world.count(Count::Lost) > 0);
    Ok(())
}
