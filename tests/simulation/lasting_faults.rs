//! A faulty member, or an earlier failure, must not cost the others their service or their data.

use std::collections::BTreeSet;

use mako_raft::ids::Level;
use mako_raft::replica::output::Status;
use mako_raft::types::digest::CheckVerdict;
use mako_raft::types::snapshot::Activity::Saving;
use mako_raft::types::snapshot::Progress;

use crate::script::{
    bank, compacted, gathered, process, refuse_next_log, seconds_served, serving, started, status,
    step_until,
};
use crate::sim::checks::promise::await_failover;
use crate::sim::checks::recovery::bank::is_healthy;
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::hosts::replay_wrongly;
use crate::sim::faults::links::{around, block, both_ways, fail, unblock};
use crate::sim::host::bank::Activity;
use crate::sim::operator;
use crate::sim::plan::Feature::{
    Compression, Disks, Formats, Pause, Reload, SavesAsLeader, SmallLog, Snapshots,
};
use crate::sim::plan::Plan;
use crate::sim::world::network::Loss;
use crate::sim::world::World;

#[test]
fn a_newcomer_whose_disk_hangs_does_not_keep_the_leader_from_compacting() -> Checked {
    let mut world = compacted(bank(0, &[Disks, SmallLog]))?;
    world.wipe(2);
    world.machines[2].defects.is_disk_hung = true;
    world.start(2);
    world.run_ms(3_000)?;
    let end = process(&world, 0).status.commit.0;
    world.expect("the leader compacts", |it| process(it, 0).holdings.start > end)
}

#[test]
fn the_only_source_saves_although_it_never_catches_up() -> Checked {
    let mut plan = Plan::fixed(0, &[Disks, Snapshots]);
    (plan.load.gap_us, plan.load.log_bytes, plan.limits.log_disk_bytes) = (40_000, 1_000, 64 << 10);
    let mut world = serving(plan)?;
    world.machines[1].defects.saves_fail = true;
    world.network.lines[2].nanos_per_byte = 60_000;
    world.run_ms(30_000)?;
    let saves = status(&world, 2).snapshot.counters.saves;
    world.run_ms(40_000)?;
    let [leader, source] = [0, 2].map(|it| status(&world, it));
    assert!(source.commit.0 < leader.commit.0 * 3 / 4, "it does not lag: {source:?}");
    assert!(source.snapshot.counters.saves > saves, "{source:?}");
    Ok(())
}

#[test]
fn the_only_source_is_asked_again_as_soon_as_its_snapshots_can_arrive() -> Checked {
    let mut world = serving(Plan { part_bytes: 4_000, ..Plan::fixed(0, &[Snapshots]) })?;
    world.machines[2].defects.saves_fail = true;
    world.for_good(|it| fail(it, vec![(1, 0)], Loss::LargeFrames, (1, 1), None))?;
    assert!(operator::request_snapshot(&mut world, 0)?);
    world.run_ms(12_000)?;
    world.kill(2, "crash");
    world.run_ms(25_000)?;
    assert!(status(&world, 0).snapshot.stored.is_none());
    world.repair_all();
    world.run_ms(1_000)?;
    operator::request_snapshot(&mut world, 0)?;
    world.await_within("the snapshot arrives", 15_000, |it| {
        status(it, 0).snapshot.stored.map(drop).ok_or_else(|| it.summary())
    })
}

#[test]
fn a_leader_whose_disk_hangs_gives_way_although_it_reaches_only_one_follower() -> Checked {
    let mut world = compacted(bank(0, &[Disks, SmallLog]))?;
    block(&mut world, &both_ways(&[0], &[2]));
    world.machines[0].defects.is_disk_hung = true;
    world.run_ms(10_000)?;
    assert_eq!(seconds_served(&mut world, 10)?, 10);
    Ok(())
}

#[test]
fn a_leader_whose_majority_needs_a_blocked_follower_gives_way_to_one_with_more_links() -> Checked {
    let mut world = serving(Plan { voters: 5, ..bank(0, &[Disks]) })?;
    block(&mut world, &both_ways(&[0], &[3, 4]));
    world.run_ms(3_000)?;
    assert!(process(&world, 0).is_executing(), "its majority still works");
    world.machines[1].defects.is_disk_hung = true;
    world.run_ms(10_000)?;
    assert_eq!(seconds_served(&mut world, 10)?, 10);
    Ok(())
}

/// Only p2 can become clean, and its entries do not arrive. Returns once another voter leads again.
fn yielding_in_vain(seed: u64, is_preferred: bool) -> Result<World, Violation> {
    let mut plan = Plan { part_bytes: 4_000, ..Plan::fixed(seed, &[Snapshots, Reload, Disks]) };
    (plan.load.log_bytes, plan.load.gap_us) = (4_000, 200_000);
    let mut world = serving(plan)?;
    (0..2).for_each(|it| world.machines[it].defects.saves_fail = true);
    world.for_good(|it| fail(it, vec![(2, 0), (2, 1)], Loss::LargeFrames, (1, 1), None))?;
    operator::request_snapshot(&mut world, 2)?;
    for (from, to) in [(0, 1), (1, 2)] {
        operator::prefer(&mut world, from, Some(to));
        world.expect("leadership moves", |it| it.executing(0) == Some(to))?;
    }
    world.expect("another leads", |it| it.executing(0).is_some_and(|leader| leader < 2))?;
    let leader = world.executing(0).expect("it has just begun");
    operator::prefer(&mut world, leader, is_preferred.then_some(leader));
    Ok(world)
}

#[test]
fn a_leader_that_is_not_clean_stops_yielding_to_a_voter_whose_entries_are_lost() -> Checked {
    for is_preferred in [false, true] {
        // With some seeds, a log is refused during a transfer. If that replica wins the next
        // election, its host cannot execute, so it yields to the avoided voter once more.
        let mut world = yielding_in_vain(1, is_preferred)?;
        world.run_ms(150_000)?;
        let served = seconds_served(&mut world, 150)?;
        assert!(served >= 135, "{served} seconds, preferred: {is_preferred}");
    }
    Ok(())
}

/// Any of them may lead later.
#[test]
fn every_voter_records_a_failure_after_which_the_preferred_leader_wins_the_election() -> Checked {
    for seed in 0..4 {
        let mut world = yielding_in_vain(seed, true)?;
        let avoids = |world: &World, at| !status(world, at).avoided.is_empty();
        world.expect("one avoids p2", |it| avoids(it, 0) || avoids(it, 1))?;
        world.run_ms(100)?;
        assert!(avoids(&world, 0) && avoids(&world, 1), "seed {seed}");
    }
    Ok(())
}

/// The two exchange the small entries of their own terms, so neither ever lacks the other's log.
#[test]
fn two_voters_whose_entries_are_lost_do_not_take_turns_as_the_leader() -> Checked {
    for seed in 0..8 {
        let mut plan = Plan { voters: 5, ..Plan::fixed(seed, &[]) };
        (plan.load.gap_us, plan.load.burst, plan.load.log_bytes) = (160_000, 4, 4_000);
        let mut world = serving(plan)?;
        let leader = world.executing(0).expect("it serves");
        let [second, core @ ..] = [1, 2, 3, 4].map(|it| (leader + it) % 5);
        let paths = both_ways(&[leader, second], &core);
        world.for_good(|it| fail(it, paths, Loss::LargeFrames, (1, 1), None))?;
        // The others cannot elect one of themselves until each of the two has failed once.
        let inside = both_ways(&core[..1], &core[1..]);
        block(&mut world, &inside);
        world.run_ms(16_000)?;
        unblock(&mut world, &inside);
        world.run_ms(15_000)?;
        assert_eq!(seconds_served(&mut world, 5)?, 5, "seed {seed}");
    }
    Ok(())
}

#[test]
fn the_last_clean_database_is_saved_although_a_deposed_leader_has_not_diverged_yet() -> Checked {
    for seed in 0..16 {
        let mut world = compacted(bank(seed, &[SmallLog]))?;
        let deposed = process(&world, 0).id;
        world.freeze(deposed);
        let successor = |it: &World| [1, 2].into_iter().find(|&id| process(it, id).is_executing());
        world.expect("another replica executes", |it| successor(it).is_some())?;
        world.run_ms(4_000)?;
        let lost = successor(&world).expect("it still executes");
        world.kill(lost, "crash");
        // Without a refused log, the former leader diverges only once it sees its successor.
        world.cx.has_load = false;
        world.run_ms(200)?;
        let last = 3 - lost;
        world.thaw(deposed);
        world.expect("the last follower executes", |it| it.executing(0) == Some(last))?;
        let Status { snapshot, first_in_memory, .. } = status(&world, last);
        let is_usable = snapshot.stored.is_some_and(|it| it.index.0 + 1 >= first_in_memory.0);
        assert!(is_usable, "seed {seed}: {snapshot:?}");
        world.start(lost);
        world.await_within("every replica recovers", 30_000, |it| is_healthy(it))?;
    }
    Ok(())
}

#[test]
fn a_shard_whose_held_logs_fill_the_memory_serves_although_every_pause_is_late() -> Checked {
    let mut plan = bank(0, &[Disks, SmallLog]);
    (plan.limits.log_memory_bytes, plan.spill_bytes) = (32 << 10, 0);
    (plan.timing.pause_timeout_ms, plan.load.gap_us) = (300, 20_000);
    let mut world = serving(plan)?;
    world.machines.iter_mut().for_each(|it| it.defects.disk_delay_us = 200_000);
    world.cx.shards[0].activities[0] = Activity::Untimed;
    world.run_ms(20_000)?;
    let served = seconds_served(&mut world, 20)?;
    assert!(served >= 6, "{served} of 20 seconds");
    Ok(())
}

#[test]
fn a_leader_whose_queues_outlast_the_pause_timeout_hands_over_in_its_first_pause() -> Checked {
    let mut plan = Plan::fixed(0, &[Snapshots, Pause, Reload]);
    (plan.load.gap_us, plan.load.log_bytes, plan.timing.pause_timeout_ms) = (5_000, 1_000, 300);
    (plan.limits.outbox_bytes, plan.limits.queue_bytes) = (2 << 10, 128 << 10);
    (plan.limits.window_min_bytes, plan.limits.message_bytes) = (4 << 10, 4 << 10);
    let mut world = serving(plan)?;
    world.network.lines[0].nanos_per_byte = 10_000;
    world.run_ms(5_000)?;
    let (pauses, began_us) = (world.count(Count::Pause), world.now());
    assert!(operator::prefer(&mut world, 0, Some(1)));
    world.expect("leadership moves", |it| it.executing(0) == Some(1))?;
    assert!(world.now() - began_us > 1_000_000, "the queues were not full");
    assert_eq!(world.count(Count::Pause), pauses + 1);
    Ok(())
}

/// The leader of shard 0 has paused for a check, and the other shard has released nothing in time.
fn after_a_late_commit() -> Result<World, Violation> {
    let mut world = gathered(0, &[Disks])?;
    world.cx.shards[1].activities.fill(Activity::Stalled);
    world.after(1_500_000, |it| it.cx.shards[1].activities.fill(Activity::Busy));
    world.run_ms(300)?;
    assert_eq!(operator::check(&mut world, 0, 5_000)?, Some(CheckVerdict::Incomplete));
    Ok(world)
}

#[test]
fn a_check_is_not_refused_because_the_commit_in_an_earlier_pause_was_late() -> Checked {
    let mut world = after_a_late_commit()?;
    assert_eq!(operator::check(&mut world, 0, 5_000)?, Some(CheckVerdict::Equal));
    Ok(())
}

#[test]
fn a_move_drops_nothing_because_the_commit_in_an_earlier_pause_was_late() -> Checked {
    let mut world = after_a_late_commit()?;
    let undone = world.count(Count::UndoneTransfers);
    operator::prefer(&mut world, 0, Some(1));
    world.expect("the leaders move", |it| it.executing(0) == Some(1))?;
    assert_eq!(world.count(Count::UndoneTransfers), undone);
    Ok(())
}

#[test]
fn the_last_of_three_leaders_whose_entries_were_lost_is_not_elected_for_ever() -> Checked {
    // Hosts that execute first could not lead again after they have lost logs.
    let mut plan = Plan::fixed(0, &[Snapshots, SavesAsLeader]);
    (plan.load.gap_us, plan.load.burst, plan.load.log_bytes) = (160_000, 4, 4_000);
    let mut world = serving(plan)?;
    let paths = [both_ways(&[0], &[1, 2]), both_ways(&[1], &[2])].concat();
    fail(&mut world, paths, Loss::LargeFrames, (60_000, 60_000), None)?;
    let mut leaders = BTreeSet::new();
    world.expect("each replica leads", |world| {
        leaders.extend(world.executing(0));
        leaders.len() == 3
    })?;
    let last = world.executing(0).expect("it has just begun");
    world.repair_all();
    let paths = around(&world, &[last]);
    world.for_good(|it| fail(it, paths, Loss::LargeFrames, (1, 1), None))?;
    world.run_ms(20_000)?;
    assert_eq!(seconds_served(&mut world, 5)?, 5);
    Ok(())
}

#[test]
fn a_sole_voter_with_a_complete_log_is_told_to_restart_and_not_to_adopt() -> Checked {
    let mut world = serving(Plan { voters: 1, ..bank(0, &[Disks]) })?;
    refuse_next_log(&mut world, 0);
    world.run_ms(3_000)?;
    let advice = status(&world, 0).snapshot.advice;
    assert!(advice.is_some_and(|it| it.contains("restart this process")), "{advice:?}");
    world.kill(0, "its database has diverged");
    world.start(0);
    world.await_within("it serves again", 10_000, |it| is_healthy(it))
}

#[test]
fn a_leader_that_has_lost_logs_does_not_wait_for_a_follower_that_has_too() -> Checked {
    let mut world = serving(Plan::fixed(0, &[Snapshots, SavesAsLeader]))?;
    for _ in 0..2 {
        let leader = world.executing(0).expect("the shard serves");
        let paths = around(&world, &[leader]);
        block(&mut world, &paths);
        world.run_ms(2_000)?;
        unblock(&mut world, &paths);
        world.expect("its logs are lost", |it| status(it, leader).lost_accepted)?;
        world.run_ms(1_000)?;
    }
    let last = world.executing(0).expect("the shard serves");
    assert!(!status(&world, last).lost_accepted);
    world.kill(last, "crash");
    await_failover(&mut world)
}

#[test]
fn an_adoption_waits_for_the_save_of_a_replica_in_doubt() -> Checked {
    let mut world = compacted(Plan { voters: 2, ..bank(0, &[Disks, SmallLog]) })?;
    replay_wrongly(&mut world, 1)?;
    assert_eq!(operator::check(&mut world, 0, 5_000)?, Some(CheckVerdict::Different));
    world.cx.plan.table_us = 1_000_000;
    world.expect("the leader saves", |it| !status(it, 0).snapshot.progress.is_empty())?;
    assert!(operator::adopt(&mut world, 0));
    world.expect("its database is adopted", |it| it.count(Count::Adoption) == 1)
}

#[test]
fn a_leader_finds_the_one_follower_whose_snapshots_arrive_or_saves_itself() -> Checked {
    for seed in 0..4 {
        let mut world = compacted(Plan { voters: 5, ..bank(seed, &[Disks, SmallLog]) })?;
        world.cx.plan.load.gap_us *= 2;
        let paths = (1..4 + seed as usize % 2).map(|it| (it, 0)).collect();
        world.for_good(|it| fail(it, paths, Loss::LargeFrames, (1, 1), None))?;
        for _ in 0..2 {
            let end = process(&world, 0).status.commit.0;
            let has_compacted = |it: &mut World| process(it, 0).holdings.start > end;
            assert!(world.poll(60_000, has_compacted)?, "seed {seed}");
        }
    }
    Ok(())
}

#[test]
fn the_last_clean_database_is_saved_after_a_transfer_while_an_earlier_leader_is_frozen() -> Checked
{
    let mut world = serving(bank(0, &[Disks]))?;
    let deposed = process(&world, 0).id;
    world.freeze(deposed);
    let successor = |it: &World| [1, 2].into_iter().find(|&id| process(it, id).is_executing());
    world.expect("another replica executes", |it| successor(it).is_some())?;
    let second = successor(&world).expect("it has just begun");
    refuse_next_log(&mut world, second);
    world.expect("the last one executes", |it| successor(it) == Some(3 - second))?;
    assert!(status(&world, 3 - second).snapshot.stored.is_some());
    Ok(())
}

#[test]
fn a_leader_proposes_the_level_once_however_long_the_commit_takes() -> Checked {
    let mut world =
        started(Plan { latency_us: (200_000, 200_000), ..bank(0, &[Compression, Formats]) });
    world.cx.has_load = false;
    world.expect("the level rises", |it| status(it, 0).level == Some(Level::CURRENT))?;
    let last = status(&world, 0).last;
    assert!(last.0 < 10, "{last}");
    Ok(())
}

#[test]
fn a_leader_whose_save_takes_a_minute_gives_way_and_completes_it() -> Checked {
    // Blocking the applier does not stop a save that has already begun.
    let set_stuck = |world: &mut World, is_stuck| {
        world.machines[0].defects.saves_hang = is_stuck;
        world.with(0, |threads, _| threads.applier.set_blocked(0, is_stuck));
    };
    let ledger = Plan::fixed(0, &[Snapshots, SavesAsLeader]).features;
    for plan in [Plan { features: ledger, ..bank(0, &[]) }, bank(0, &[])] {
        let mut world = serving(plan)?;
        world.cx.plan.table_us = 400_000;
        (1..3).for_each(|it| world.machines[it].defects.saves_fail = true);
        operator::request_snapshot(&mut world, 0)?;
        let is_own_save = |it: &Progress| (it.activity, it.process.0) == (Saving, 0);
        step_until(&mut world, 500, |it| status(it, 0).snapshot.progress.iter().any(is_own_save));
        set_stuck(&mut world, true);
        world.run_ms(30_000)?;
        assert_eq!(seconds_served(&mut world, 5)?, 5);
        assert_ne!(world.executing(0), Some(0));
        world.run_ms(25_000)?;
        let before = status(&world, 0).snapshot.counters;
        set_stuck(&mut world, false);
        world.run_ms(10_000)?;
        let after = status(&world, 0).snapshot.counters;
        assert_eq!((after.saves, after.failed_saves, after.loads), (before.saves + 1, 0, 0));
    }
    Ok(())
}
