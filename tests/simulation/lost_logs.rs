//! Ledgers that execute first, after a log was dropped, and with a sole executor.

use crate::script::{process, seconds_served, serving, started, status};
use crate::sim::checks::Checked;
use crate::sim::faults::hosts::drop_log;
use crate::sim::operator::{self, status::problem};
use crate::sim::plan::Feature::{Discovery, Disks, Pause, Snapshots, SoleExecutor};
use crate::sim::plan::Plan;
use crate::sim::world::World;

/// It keeps its term, so the logs that it replays are not those of an earlier leader.
#[test]
fn a_leader_that_reloads_after_a_dropped_log_is_announced_after_its_replay() -> Checked {
    let plan = Plan::fixed(0, &[Discovery, Disks, Snapshots, Pause]);
    let mut world = serving(Plan { voters: 1, apply_us: 5_000, ..plan })?;
    assert!(operator::request_snapshot(&mut world, 0)?);
    world.run_ms(2_000)?;
    assert!(drop_log(&mut world, 0)?);
    world.expect("it leads again", |it| process(it, 0).account().announcements == 2)?;
    assert_eq!(status(&world, 0).snapshot.counters.loads, 1);
    assert_eq!(seconds_served(&mut world, 1)?, 1);
    Ok(())
}

#[test]
fn a_shard_stops_until_a_restart_if_every_ledger_has_dropped_a_log() -> Checked {
    let mut world = serving(Plan::fixed(0, &[Discovery]))?;
    world.is_operator_away = true;
    for _ in 0..3 {
        assert!(drop_log(&mut world, 0)?);
        world.run_ms(2_000)?;
    }
    assert_eq!(seconds_served(&mut world, 2)?, 0);
    assert!(problem(&world, 0).starts_with("Err(Failed"));
    world.kill(1, "its database has diverged");
    world.start(1);
    world.expect("the clean replica leads", |it| it.executing(0) == Some(1))
}

#[test]
fn a_sole_executor_outlasts_a_stall_and_stops_after_a_restart() -> Checked {
    for features in [&[Discovery, SoleExecutor][..], &[Discovery, SoleExecutor, Disks]] {
        let mut world = serving(Plan::fixed(0, features))?;
        let executor = process(&world, 0).id;
        world.freeze(executor);
        world.run_ms(40_000)?;
        world.thaw(executor);
        assert_eq!(seconds_served(&mut world, 2)?, 2);
        assert_eq!(process(&world, 0).account().totals.lost, 0);

        world.kill(0, "crash");
        world.start(0);
        world.expect("it exits", |it| it.process(0).is_none())?;
    }
    Ok(())
}

/// The others never campaign, so nobody could admit it.
#[test]
fn a_sole_executor_stops_after_a_restart_before_the_first_election() -> Checked {
    let mut world = started(Plan::fixed(0, &[Discovery, SoleExecutor]));
    let is_member = |world: &World, at| process(world, at).replica.status().member.is_some();
    assert!(world.run_until(10_000_000, |it| is_member(it, 1) && is_member(it, 2))?);
    world.kill(0, "crash");
    world.start(0);
    world.expect("it exits", |it| it.process(0).is_none())?;
    assert_eq!(status(&world, 1).last.0, 0);
    Ok(())
}
