//! Disks that are small, full, slow, hung or damaged.

use mako_raft::replica::output::WaitsFor;
use mako_raft::types::digest::CheckVerdict;
use mako_raft::types::disk::DiskState;

use crate::script::{bank, process, seconds_served, status};
use crate::sim::checks::promise::await_failover;
use crate::sim::checks::recovery::finish;
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::disks::damage_file;
use crate::sim::faults::growth::{await_compactions, grow};
use crate::sim::faults::hosts::replay_wrongly;
use crate::sim::faults::links::{around, block, unblock};
use crate::sim::faults::processes::shut_down;
use crate::sim::host::bank::Activity;
use crate::sim::operator::{self, status as verdict};
use crate::sim::plan::Feature::{
    Capture, Cluster, Disks, LiveScan, Preemption, SavesAsLeader, Snapshots, Timer, Undo,
};
use crate::sim::plan::Plan;
use crate::sim::trace::Detail;
use crate::sim::world::disk::Damage;
use crate::sim::world::{MachineId, World};

const SEGMENT_BYTES: u64 = 16 << 10;

/// The settings would never compact the Raft log.
fn deployed(mut plan: Plan) -> Result<World, Violation> {
    plan.limits.log_disk_bytes = 1 << 40;
    let mut world = World::new(plan, Detail::Nothing);
    world.machines.iter_mut().for_each(|it| it.storage.disk.segment_bytes = Some(SEGMENT_BYTES));
    operator::deploy(&mut world)?;
    world.expect("the status is 0", |it| it.is_serving() && verdict::is_zero(it, 0))?;
    Ok(world)
}

fn busy_bank(seed: u64) -> Plan {
    let mut plan = bank(seed, &[Disks]);
    (plan.load.gap_us, plan.load.long_permille, plan.load.fragment_bytes) = (20_000, 300, 1_000);
    plan
}

fn with_preference(plan: Plan) -> Plan {
    Plan { preferred: plan.designated, ..plan }
}

fn limit_space(world: &mut World, machines: &[MachineId], free_segments: Option<u64>) {
    for &machine in machines {
        world.machines[machine].limit_space(free_segments);
    }
}

fn disk_state(world: &World, machine: MachineId) -> DiskState {
    status(world, machine).disk.expect("it has a data directory").report.state
}

#[test]
fn a_shard_keeps_serving_on_small_disks_without_a_change_of_leader() -> Checked {
    let ledger = |seed| Plan {
        features: Plan::fixed(seed, &[Disks, Snapshots]).features,
        ..busy_bank(seed)
    };
    for plan in (0..2).flat_map(|seed| [busy_bank(seed), ledger(seed)]) {
        let mut world = deployed(plan)?;
        let term = status(&world, 0).term;
        limit_space(&mut world, &[0, 1, 2], Some(32));
        assert_eq!(seconds_served(&mut world, 30)?, 30);
        assert!(world.machines.iter().all(|it| it.disk().compactions() > 10));
        assert_eq!(status(&world, 0).term, term);
    }
    Ok(())
}

#[test]
fn a_database_grows_to_a_third_of_the_disks_during_a_slow_first_save() -> Checked {
    for (seed, factor) in [(0, 1), (1, 3)] {
        let mut world = deployed(busy_bank(seed))?;
        assert!(grow(&mut world, 0, factor, |_| Ok(true))?);
        await_compactions(&mut world, 0)?;
        assert_eq!(seconds_served(&mut world, 10)?, 10, "seed {seed}");
        assert_eq!((status(&world, 0).term.0, world.count(Count::Lost)), (1, 0));
    }
    Ok(())
}

#[test]
fn a_leader_that_leaves_with_a_full_queue_keeps_the_space_of_its_snapshot() -> Checked {
    for shuts_down in [false, true] {
        let mut plan =
            Plan { features: Plan::fixed(0, &[Disks, Snapshots]).features, ..busy_bank(0) };
        (plan.limits.queue_bytes, plan.limits.outbox_bytes) = (1 << 20, 1 << 20);
        let mut world = deployed(plan)?;
        let leave = |world: &mut World| {
            world.run_ms(4_000)?;
            assert!(if shuts_down { shut_down(world, 0)? } else { operator::hand_over(world, 0) });
            world.run_ms(1_000)?;
            let disk = world.machines[0].disk();
            assert!(2 * disk.readings().space.unwrap().free_bytes > disk.capacity_bytes().unwrap());
            Ok(true)
        };
        assert!(grow(&mut world, 0, 1, leave)?);
        await_compactions(&mut world, 0)?;
        assert!(shuts_down || world.poll(30_000, |it| it.executing(0) > Some(0))?);
    }
    Ok(())
}

#[test]
fn a_cluster_drops_held_logs_if_the_logs_that_would_release_them_do_not_fit() -> Checked {
    for seed in 0..2 {
        let features = bank(seed, &[Disks, Cluster, Undo]).features;
        let mut plan = Plan { features, shards: 2, cross_permille: 700, ..busy_bank(seed) };
        (plan.limits.queue_bytes, plan.limits.outbox_bytes) = (4 << 20, 4 << 20);
        let mut world = deployed(plan)?;
        let members = world.members(1);
        limit_space(&mut world, &members, Some(64));
        world.cx.shards[1].activities[0] = Activity::Stalled;
        assert!(world.poll(30_000, |it| status(it, members[0]).waits_for != WaitsFor::Nothing)?);
        world.run_ms(4_000)?;
        world.cx.shards[1].activities[0] = Activity::Busy;
        world.cx.plan.load.gap_us *= 5;
        await_compactions(&mut world, 1)?;
        assert_eq!(world.count(Count::LateStop), 1, "seed {seed}");
        limit_space(&mut world, &members, None);
        finish(&mut world)?;
    }
    Ok(())
}

#[test]
fn a_follower_whose_disk_is_filled_by_held_logs_is_rebuilt() -> Checked {
    let mut world = deployed(busy_bank(0))?;
    limit_space(&mut world, &[2], Some(32));
    world.cx.shards[0].activities[0] = Activity::Stalled;
    assert!(world.poll(30_000, |it| disk_state(it, 2) == DiskState::ShortOfSpace)?);
    world.run_ms(2_000)?;
    world.cx.shards[0].activities.fill(Activity::Idle);
    assert!(world.poll(15_000, |it| verdict::is_zero(it, 0))?, "{}", world.summary());
    // The entries after its first snapshot do not fit either, so it loads a second.
    assert_eq!((world.count(Count::Load), status(&world, 0).term.0), (2, 1));
    world.cx.shards[0].activities.fill(Activity::Busy);
    finish(&mut world)
}

#[test]
fn a_voter_whose_syncs_outlast_the_election_timeout_completes_a_majority() -> Checked {
    for (seed, delay_ms) in [(0, 700), (1, 700), (2, 400), (3, 2_000)] {
        let mut world = deployed(Plan::fixed(seed, &[Disks]))?;
        world.machines[2].defects.disk_delay_us = 1_000 * delay_ms;
        world.run_ms(8_000)?;
        world.kill(0, "crash");
        await_failover(&mut world)?;
    }
    Ok(())
}

#[test]
fn a_voter_stops_counting_as_soon_as_a_burst_outruns_its_slow_disk() -> Checked {
    let mut plan = Plan::fixed(0, &[Disks]);
    (plan.load.gap_us, plan.load.log_bytes, plan.limits.window_min_bytes) = (20_000, 500, 8 << 10);
    let mut world = deployed(plan)?;
    world.cx.has_load = false;
    world.machines[2].defects.disk_delay_us = 700_000;
    world.expect("it is slow, and counts", |it| {
        disk_state(it, 2) == DiskState::Slow && verdict::allows_loss(it, 0)
    })?;
    world.cx.has_load = true;
    world.run_ms(1_000)?;
    assert!(!verdict::allows_loss(&world, 0));
    world.cx.has_load = false;
    world.expect("it has caught up", |it| verdict::allows_loss(it, 0))
}

#[test]
fn a_leader_whose_save_hangs_is_not_said_to_accept_logs() -> Checked {
    for voters in [1, 3] {
        let plan = Plan::fixed(0, &[Disks, Snapshots, SavesAsLeader]);
        let mut world = deployed(Plan { voters, ..plan })?;
        world.machines[0].defects.saves_hang = true;
        world.machines[1..].iter_mut().for_each(|it| it.defects.saves_fail = true);
        operator::request_snapshot(&mut world, 0)?;
        world.expect("the leader saves", |it| {
            _ = operator::request_snapshot(it, 0);
            !status(it, 0).snapshot.progress.is_empty()
        })?;
        world.run_ms(6_000)?;
        assert!(verdict::problem(&world, 0).starts_with("Err(Failed"), "{}", world.summary());
        assert!((0..usize::from(voters)).all(|it| !status(&world, it).leader_accepts_logs));
        assert_eq!(status(&world, 0).stalls.len(), 1);
        assert!(!verdict::refusal_to_stop(&world, 0).contains("accepts no logs"));
        world.machines[0].defects.saves_hang = false;
        world.with(0, |_, _| ());
        world.run_ms(1_000)?;
        assert!(status(&world, 0).leader_accepts_logs && world.executing(0) == Some(0));
    }
    Ok(())
}

/// The timer's promises are still committed and applied during the pause.
#[test]
fn a_leader_that_is_paused_for_a_hung_scan_says_so_and_gives_way() -> Checked {
    let mut world = deployed(with_preference(bank(0, &[Disks, LiveScan, Timer])))?;
    world.machines[0].defects.saves_hang = true;
    world.machines[1..].iter_mut().for_each(|it| it.defects.saves_fail = true);
    world.expect("the leader saves", |it| {
        _ = operator::request_snapshot(it, 0);
        !status(it, 0).snapshot.progress.is_empty()
    })?;
    world.machines[1..].iter_mut().for_each(|it| it.defects.saves_fail = false);
    world.run_ms(6_000)?;
    assert!(verdict::problem(&world, 0).starts_with("Err(Failed"), "{}", world.summary());
    let reasons = verdict::reasons(&world, 0);
    assert!(reasons.iter().any(|it| it.contains("p0 is paused to save")), "{reasons:?}");
    world.run_ms(22_000)?;
    assert!(seconds_served(&mut world, 30)? >= 28, "{}", world.summary());
    Ok(())
}

#[test]
fn the_deleted_snapshots_of_an_idle_shard_are_replaced() -> Checked {
    let mut world = deployed(busy_bank(0))?;
    limit_space(&mut world, &[0, 1, 2], Some(48));
    world.expect("all have compacted", |it| {
        it.machines.iter().all(|it| it.disk().compactions() > 1)
    })?;
    limit_space(&mut world, &[0, 1, 2], None);
    world.cx.has_load = false;
    world.run_ms(5_000)?;
    assert!((0..3).all(|it| damage_file(&mut world, it, Damage::Missing)));
    world.run_ms(5_000)?;
    assert!((0..3).all(|it| status(&world, it).snapshot.counters.damaged == 1));
    (0..3).for_each(|machine| world.kill(machine, "crash"));
    (0..3).for_each(|machine| world.start(machine));
    world.expect("the status is 0", |it| verdict::is_zero(it, 0))
}

#[test]
fn small_disks_do_not_keep_the_log_for_a_follower_that_is_frozen() -> Checked {
    let mut world = deployed(busy_bank(0))?;
    limit_space(&mut world, &[0, 1, 2], Some(32));
    let frozen = process(&world, 2).id;
    world.freeze(frozen);
    assert!(seconds_served(&mut world, 30)? >= 28);
    world.thaw(frozen);
    world.expect("it has been rebuilt", |it| verdict::is_zero(it, 0))
}

#[test]
fn small_disks_do_not_keep_the_log_for_a_rebuild_that_has_no_space() -> Checked {
    for free_segments in [3, 5, 7, 9, 11, 13] {
        let mut world = deployed(busy_bank(0))?;
        limit_space(&mut world, &[0, 1], Some(32));
        limit_space(&mut world, &[2], Some(free_segments));
        assert!(seconds_served(&mut world, 30)? >= 28, "{free_segments} segments");
    }
    Ok(())
}

/// The hung follower may have been chosen to save, and is replaced only after a while.
#[test]
fn small_disks_outlast_a_follower_whose_disk_hangs() -> Checked {
    for (seed, hung) in [(0, 1), (0, 2), (3, 1)] {
        let mut world = deployed(busy_bank(seed))?;
        limit_space(&mut world, &[0, 1, 2], Some(32));
        world.run_ms(300 * seed)?;
        world.machines[hung].defects.is_disk_hung = true;
        world.run_ms(27_000)?;
        assert_eq!(seconds_served(&mut world, 10)?, 10, "seed {seed}, p{hung}");
    }
    Ok(())
}

/// The leader offers a log start every second, and each one that is written begins a segment.
#[test]
fn a_disk_that_has_hung_for_long_is_not_filled_by_log_starts() -> Checked {
    let mut world = deployed(busy_bank(0))?;
    limit_space(&mut world, &[0, 1, 2], Some(32));
    world.machines[2].defects.is_disk_hung = true;
    world.run_ms(90_000)?;
    assert!(status(&world, 2).is_witness);
    world.machines[2].defects.is_disk_hung = false;
    world.with(2, |_, _| ());
    world.expect("it has been rebuilt", |it| verdict::is_zero(it, 0))
}

#[test]
fn a_replica_whose_saves_hang_holds_up_small_disks_only_once() -> Checked {
    let features = bank(0, &[Disks, Capture]).features;
    let mut world = deployed(Plan { features, ..busy_bank(0) })?;
    limit_space(&mut world, &[0, 1, 2], Some(32));
    world.machines[2].defects.saves_hang = true;
    assert!(world.poll(60_000, |it| status(it, 2).snapshot.counters.failed_saves > 0)?);
    assert!(seconds_served(&mut world, 40)? >= 38);
    Ok(())
}

/// The leader asks no follower that has stopped taking entries.
#[test]
fn a_full_follower_saves_for_itself_once_the_save_of_another_has_stalled() -> Checked {
    let features = Plan::fixed(0, &[Disks, Snapshots, Capture]).features;
    let mut world = deployed(Plan { features, ..busy_bank(0) })?;
    world.machines[1].defects.saves_hang = true;
    world.run_ms(1_000)?;
    operator::request_snapshot(&mut world, 1)?;
    world.expect("it saves", |it| !status(it, 1).snapshot.progress.is_empty())?;
    limit_space(&mut world, &[2], Some(32));
    world.expect("the disk is full", |it| disk_state(it, 2) == DiskState::ShortOfSpace)?;
    assert!(world.poll(30_000, |it| status(it, 2).snapshot.counters.saves > 0)?);
    Ok(())
}

/// Saves work only after the disks have filled, so no further log helps to compact.
#[test]
fn full_disks_are_compacted_without_further_logs() -> Checked {
    for seed in 0..4 {
        let mut world = deployed(busy_bank(seed))?;
        limit_space(&mut world, &[0, 1, 2], Some(32));
        world.machines[1..].iter_mut().for_each(|it| it.defects.saves_hang = true);
        world.expect("the writers wait", |it| status(it, 0).waits_for != WaitsFor::Nothing)?;
        world.run_ms(2_000)?;
        assert_eq!(seconds_served(&mut world, 2)?, 0, "seed {seed}");
        world.machines.iter_mut().for_each(|it| it.defects.saves_hang = false);
        for machine in 1..3 {
            world.with(machine, |_, _| ());
        }
        world.run_ms(3_000)?;
        assert_eq!(seconds_served(&mut world, 10)?, 10, "seed {seed}");
    }
    Ok(())
}

#[test]
fn writers_wait_on_full_disks_and_lose_nothing() -> Checked {
    let mut world = deployed(busy_bank(0))?;
    let term = status(&world, 0).term;
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = true);
    limit_space(&mut world, &[0, 1, 2], Some(3));
    world.run_ms(120_000)?;
    let problem = verdict::problem(&world, 0);
    assert!(
        problem.starts_with("Err(Failed") && problem.contains("short of disk space"),
        "{problem}"
    );
    assert_eq!(world.ask(0, |it| it.suspends_submit_timeout()), Some(true));
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = false);
    limit_space(&mut world, &[1, 2], None);
    world.run_ms(1_000)?;
    limit_space(&mut world, &[0], None);
    assert_eq!(seconds_served(&mut world, 10)?, 10);
    assert_eq!((status(&world, 0).term, world.count(Count::Lost)), (term, 0));
    finish(&mut world)
}

#[test]
fn full_disks_still_elect_and_announce_a_leader() -> Checked {
    let mut world = deployed(Plan::fixed(0, &[Disks]))?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    limit_space(&mut world, &[0, 1, 2], Some(3));
    world.run_ms(1_000)?;
    world.kill(0, "crash");
    world.expect("another host is announced", |it| it.leader(0).is_some_and(|it| it.is_announced()))
}

#[test]
fn one_full_disk_does_not_stop_the_majority() -> Checked {
    for full in [0, 2] {
        let mut world = deployed(with_preference(Plan::fixed(0, &[Disks])))?;
        limit_space(&mut world, &[full], Some(3));
        world.run_ms(7_000)?;
        assert_eq!(seconds_served(&mut world, 20)?, 20, "p{full}");
        assert_eq!(disk_state(&world, full), DiskState::ShortOfSpace);
        assert!(!verdict::is_zero(&world, 0) && !verdict::allows_stop(&world, 1));
        limit_space(&mut world, &[full], None);
        finish(&mut world)?;
    }
    Ok(())
}

#[test]
fn a_preferred_leader_gives_way_for_as_long_as_its_disk_is_slow() -> Checked {
    let mut world = deployed(with_preference(bank(0, &[Disks])))?;
    world.machines[0].defects.disk_delay_us = 200_000;
    world.run_ms(10_000)?;
    let (leader, term) = (world.executing(0), status(&world, 0).term);
    assert!(leader.is_some_and(|it| it != 0) && disk_state(&world, 0) == DiskState::Slow);
    world.run_ms(90_000)?;
    assert!(verdict::is_zero(&world, 0), "a slow voter counts");
    world.machines[0].defects.disk_delay_us = 0;
    world.run_ms(55_000)?;
    assert_eq!((status(&world, 0).term, world.count(Count::Lost)), (term, 0));
    world.expect("leadership returns", |it| it.executing(0) == Some(0))
}

#[test]
fn no_leader_moves_if_all_disks_are_slow_or_hang_together() -> Checked {
    let mut world = deployed(bank(0, &[Disks]))?;
    let term = status(&world, 0).term;
    world.machines.iter_mut().for_each(|it| it.defects.disk_delay_us = 100_000);
    for _ in 0..30 {
        world.run_ms(1_000)?;
        assert!((0..3).all(|it| disk_state(&world, it) == DiskState::Healthy));
    }
    world.machines.iter_mut().for_each(|it| it.defects.is_disk_hung = true);
    world.run_ms(20_000)?;
    assert_eq!((disk_state(&world, 0), status(&world, 0).term), (DiskState::Hung, term));
    assert!(world.leader(0).is_some_and(|it| it.machine == 0));
    Ok(())
}

#[test]
fn an_idle_voter_with_a_hung_disk_does_not_count() -> Checked {
    let mut world = deployed(Plan::fixed(0, &[Disks]))?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    world.machines[2].defects.is_disk_hung = true;
    world.run_ms(5_500)?;
    assert!(verdict::problem(&world, 0).contains("does not finish its writes"));
    assert!(!verdict::allows_stop(&world, 1) && verdict::allows_stop(&world, 2));
    for _ in 0..10 {
        world.ask(1, |it| it.request_drain());
        world.run_ms(100)?;
    }
    assert!(!status(&world, 1).is_drained);
    Ok(())
}

#[test]
fn damage_that_a_read_for_a_follower_meets_is_reported_at_once() -> Checked {
    let mut plan = Plan::fixed(0, &[Disks]);
    (plan.limits.log_memory_bytes, plan.load.log_bytes, plan.load.gap_us) =
        (32 << 10, 1_000, 20_000);
    let mut world = deployed(plan)?;
    world.expect("the log has left memory", |it| status(it, 0).first_in_memory.0 > 200)?;
    world.machines[0].storage.disk.damage();
    world.run_ms(1_000)?;
    assert!(verdict::is_zero(&world, 0));
    world.wipe(2);
    world.start(2);
    world.expect("the damage is met", |it| disk_state(it, 0) == DiskState::Damaged)?;
    world.expect("the follower is rebuilt", |it| process(it, 2).has_seat())?;
    assert_eq!(status(&world, 0).is_recoverable, Some(false));
    assert!(
        verdict::problem(&world, 0).contains("damaged disk") && !verdict::allows_stop(&world, 1)
    );
    Ok(())
}

/// The new leader cannot save before its first commit, which needs those followers.
#[test]
fn followers_whose_disks_fill_while_they_catch_up_save_for_themselves() -> Checked {
    for voters in [3, 5] {
        let features = Plan::fixed(0, &[Disks, Snapshots]).features;
        let mut world = deployed(Plan { voters, features, ..busy_bank(0) })?;
        let (behind, lost): (&[_], &[_]) =
            if voters == 3 { (&[1], &[0]) } else { (&[1, 3], &[0, 4]) };
        let paths = around(&world, behind);
        block(&mut world, &paths);
        world.run_ms(5_000)?;
        limit_space(&mut world, behind, Some(20));
        lost.iter().for_each(|&it| world.kill(it, "crash"));
        unblock(&mut world, &paths);
        world.await_within("the shard serves", 30_000, |it| {
            it.executing(0).map(drop).ok_or_else(|| it.summary())
        })?;
        assert!(status(&world, 1).snapshot.counters.saves > 0);
    }
    Ok(())
}

/// A follower keeps only as much of an append as its segment has space for, and the rest is sent again.
/// As in the product, a message is no longer than a segment.
#[test]
fn a_follower_that_catches_up_on_a_full_disk_is_sent_few_copies() -> Checked {
    let mut plan = Plan { features: Plan::fixed(0, &[Disks, Snapshots]).features, ..busy_bank(0) };
    plan.limits.message_bytes = SEGMENT_BYTES;
    let mut world = deployed(plan)?;
    let paths = around(&world, &[1]);
    block(&mut world, &paths);
    world.run_ms(5_000)?;
    limit_space(&mut world, &[1], Some(12));
    unblock(&mut world, &paths);
    world.run_ms(15_000)?;
    assert!(status(&world, 1).snapshot.counters.saves > 10);
    let sent = &world.network.sent_bytes;
    assert!(sent[1] < 2 * sent[2], "{sent:?}");
    Ok(())
}

#[test]
fn a_difference_outlasts_a_restart_on_small_disks() -> Checked {
    let mut plan = busy_bank(0);
    plan.limits.log_disk_bytes = 1 << 40;
    let mut world = World::new(plan, Detail::Nothing);
    world.machines.iter_mut().for_each(|it| it.storage.disk.segment_bytes = Some(SEGMENT_BYTES));
    operator::deploy(&mut world)?;
    world.expect("the status is 0", |it| it.is_serving() && verdict::is_zero(it, 0))?;
    assert!(replay_wrongly(&mut world, 1)?);
    assert_eq!(operator::check(&mut world, 0, 10_000)?, Some(CheckVerdict::Different));
    limit_space(&mut world, &[0, 1, 2], Some(48));
    for seconds in 2..5 {
        assert_eq!(seconds_served(&mut world, seconds)?, seconds);
        (0..3).for_each(|machine| world.kill(machine, "crash"));
        (0..3).for_each(|machine| world.start(machine));
        world.expect("the shard serves", |it| it.is_serving())?;
        assert!((0..3).all(|it| status(&world, it).check.is_some_and(|it| it.difference.is_some())));
    }
    assert!(world.machines.iter().all(|it| it.disk().compactions() > 3));
    Ok(())
}

#[test]
fn a_restart_on_a_full_disk_saves_nothing_older_than_the_stored_snapshot() -> Checked {
    let mut plan = bank(0, &[Disks, Preemption]);
    (plan.limits.committed_bytes, plan.load.gap_us) = (1, 20_000);
    let mut world = deployed(plan)?;
    world.run_ms(3_000)?;
    operator::request_snapshot(&mut world, 1)?;
    world.expect("it has saved", |it| status(it, 1).snapshot.stored.is_some())?;
    // The shortage makes a checkpoint, for which it gets no snapshot.
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = true);
    limit_space(&mut world, &[1], Some(16));
    world.expect("the disk is full", |it| disk_state(it, 1) == DiskState::ShortOfSpace)?;
    world.kill(1, "crash");
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = false);
    let paths = around(&world, &[1]);
    block(&mut world, &paths);
    world.start(1);
    world.run_ms(5_000)?;
    unblock(&mut world, &paths);
    limit_space(&mut world, &[1], None);
    world.expect("the status is 0", |it| verdict::is_zero(it, 0))
}
