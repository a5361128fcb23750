//! For whom a full Raft log in memory is kept, and for how long.

use mako_raft::ids::{Level, ProcessId};
use mako_raft::replica::output::WaitsFor;
use mako_raft::types::members::{MemberChange, MemberRequest};
use mako_raft::types::snapshot::DatabaseState::Diverged;

use crate::script::{
    bank, compacted, process, refuse_next_log, seconds_served, serving, status, step_until,
};
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::links::{around, block, both_ways, disconnect, fail, unblock};
use crate::sim::operator::{self, members};
use crate::sim::plan::Feature::{Discovery, Disks, MixedDisks, SavesAsLeader, SmallLog, Snapshots};
use crate::sim::plan::Plan;
use crate::sim::trace::Detail;
use crate::sim::world::network::Loss;
use crate::sim::world::World;

/// Replica 1 has the last database besides the leader's, and nothing could rebuild it.
fn beside_a_witness() -> Result<World, Violation> {
    let plan = bank(0, &[SmallLog]);
    let mut world = compacted(Plan { features: plan.features.without(Snapshots), ..plan })?;
    world.kill(2, "crash");
    world.start(2);
    world.expect("a witness votes", |it| process(it, 2).votes())?;
    Ok(world)
}

#[test]
fn the_last_other_database_is_kept_while_its_stalled_link_is_reopened() -> Checked {
    let mut world = beside_a_witness()?;
    (world.cx.plan.load.gap_us, world.cx.plan.load.log_bytes) = (40_000, 4_000);
    fail(&mut world, vec![(0, 1)], Loss::LargeFrames, (1_000, 1_000), None)?;
    world.run_ms(10_000)?;
    assert!(!status(&world, 1).is_witness);
    Ok(())
}

#[test]
fn the_last_other_database_is_given_up_if_no_entry_reaches_it() -> Checked {
    let mut world = beside_a_witness()?;
    world.for_good(|it| fail(it, both_ways(&[0], &[1]), Loss::LargeFrames, (1, 1), None))?;
    world.run_ms(10_000)?;
    assert_eq!(seconds_served(&mut world, 40)?, 40);
    Ok(())
}

#[test]
fn the_last_other_database_is_kept_if_the_leaders_own_path_fails_while_the_log_is_full() -> Checked
{
    let mut world = beside_a_witness()?;
    (world.cx.plan.load.gap_us, world.cx.plan.load.log_bytes) = (40_000, 4_000);
    world.for_good(|it| fail(it, vec![(0, 1)], Loss::LargeFrames, (1, 1), None))?;
    world.run_ms(5_000)?;
    assert_eq!(status(&world, 0).waits_for, WaitsFor::NeededMember);
    world.for_good(|it| fail(it, vec![(0, 2)], Loss::LargeFrames, (1, 1), None))?;
    world.expect("the other database leads", |it| it.executing(0) == Some(1))
}

#[test]
fn a_member_that_stops_the_shard_again_and_again_is_given_up() -> Checked {
    let mut world = compacted(bank(0, &[SmallLog]))?;
    (world.cx.plan.load.gap_us, world.cx.plan.load.log_bytes) = (10_000, 4_000);
    let mut waits = 0;
    while world.count(Count::Load) == 0 {
        assert!(waits < 10, "the shard has waited {waits} times");
        world.with(2, |threads, _| threads.applier.set_blocked(0, true));
        step_until(&mut world, 1_000, |it| {
            status(it, 0).waits_for == WaitsFor::SlowMember || status(it, 2).is_witness
        });
        world.run_ms(600)?;
        world.with(2, |threads, _| threads.applier.set_blocked(0, false));
        world.run_ms(500)?;
        waits += 1;
    }
    assert!(waits > 1, "one wait is shorter than raft.slow_member_ms");
    Ok(())
}

#[test]
fn a_hung_callback_on_the_last_other_database_does_not_prevent_a_rebuild() -> Checked {
    let mut world = compacted(bank(0, &[SmallLog]))?;
    world.cx.plan.load.gap_us /= 4;
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = true);
    world.kill(2, "crash");
    world.start(2);
    world.expect("a witness votes", |it| process(it, 2).votes())?;
    world.with(1, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(1_900)?;
    assert_eq!(status(&world, 0).waits_for, WaitsFor::NeededMember);
    world.machines[0].defects.saves_fail = false;
    world.expect("the newcomer is rebuilt", |it| process(it, 2).snapshots.has_loaded)?;
    world.run_ms(5_000)?;
    assert_eq!(seconds_served(&mut world, 10)?, 10);
    Ok(())
}

#[test]
fn a_hung_callback_on_a_diverged_database_is_not_awaited_beside_another_diverged_one() -> Checked {
    let plan = bank(0, &[SmallLog]);
    let features = Plan::fixed(0, &[Snapshots, SmallLog]).features;
    let mut plan = Plan { features, ..plan };
    (plan.limits.log_memory_bytes, plan.timing.absent_ms) = (32 << 10, 2_000);
    let mut world = serving(plan)?;
    for (from, to) in [(0, 1), (1, 2)] {
        refuse_next_log(&mut world, from);
        world.expect("it diverges", |it| status(it, from).snapshot.database == Diverged)?;
        operator::prefer(&mut world, from, Some(to));
        world.expect("leadership moves", |it| it.executing(0) == Some(to))?;
    }
    world.with(1, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(10_000)?;
    assert_eq!(seconds_served(&mut world, 5)?, 5);
    Ok(())
}

/// The status ignores learners, and has promised a quick failover.
#[test]
fn a_new_leader_with_a_full_log_does_not_wait_for_a_learner_whose_disk_hangs() -> Checked {
    let mut plan = Plan { learners: 1, ..bank(0, &[Disks, MixedDisks, SmallLog]) };
    (plan.timing.slow_member_ms, plan.limits.log_memory_bytes) = (5_000, 32 << 10);
    let mut world = World::new(plan, Detail::Nothing);
    for machine in 0..4 {
        world.machines[machine].has_disk = [0, 3].contains(&machine);
        world.start(machine);
    }
    world.run_ms(3_000)?;
    world.machines[3].defects.is_disk_hung = true;
    world.run_ms(12_000)?;
    assert_eq!(world.executing(0), Some(0));
    world.kill(0, "crash");
    world.expect("another leads", |it| it.executing(0).is_some())?;
    assert_eq!(seconds_served(&mut world, 8)?, 8);
    Ok(())
}

#[test]
fn a_new_leader_with_a_full_log_does_not_wait_for_its_silent_predecessor() -> Checked {
    let with_watermark = bank(0, &[SmallLog]);
    let features = Plan::fixed(0, &[Snapshots, SmallLog]).features;
    for mut plan in [Plan { features, ..with_watermark.clone() }, with_watermark] {
        (plan.timing.slow_member_ms, plan.load.gap_us) = (10_000, 40_000);
        plan.limits.log_memory_bytes = 32 << 10;
        let mut world = serving(plan)?;
        world.run_ms(5_000)?;
        let predecessor = process(&world, 0).id;
        world.freeze(predecessor);
        world.run_ms(2_000)?;
        assert_eq!(seconds_served(&mut world, 10)?, 10);
    }
    Ok(())
}

#[test]
fn a_witness_without_a_disk_keeps_a_bounded_log_for_a_member_whose_callback_hangs() -> Checked {
    let plan = bank(0, &[Disks, MixedDisks, SmallLog]);
    let mut plan = Plan { features: plan.features.without(Snapshots), ..plan };
    plan.limits.log_memory_bytes = 32 << 10;
    let mut world = World::new(plan, Detail::Nothing);
    for machine in 0..3 {
        world.machines[machine].has_disk = machine == 1;
        world.start(machine);
    }
    world.run_ms(10_000)?;
    world.kill(2, "crash");
    world.start(2);
    world.expect("a witness votes", |it| process(it, 2).votes() && status(it, 2).is_witness)?;
    operator::prefer(&mut world, 0, Some(1));
    world.expect("the replica with a disk leads", |it| it.executing(0) == Some(1))?;
    world.with(0, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(30_000)?;
    let bytes = status(&world, 2).log_bytes;
    assert!((64 << 10..96 << 10).contains(&bytes), "{bytes}");
    world.with(0, |threads, _| threads.applier.set_blocked(0, false));
    world.run_ms(2_000)?;
    assert_eq!((seconds_served(&mut world, 5)?, status(&world, 0).is_witness), (5, false));
    Ok(())
}

/// Its load could still fail, and with the leader gone those entries would then be nowhere.
#[test]
fn a_follower_that_replays_after_a_load_keeps_the_log_for_a_slow_member() -> Checked {
    let mut plan = bank(0, &[Disks, MixedDisks, SmallLog]);
    (plan.limits.log_memory_bytes, plan.limits.log_disk_bytes) = (32 << 10, 64 << 10);
    plan.timing.slow_member_ms = 60_000;
    let mut world = World::new(plan, Detail::Nothing);
    for machine in 0..3 {
        world.machines[machine].has_disk = machine == 0;
        world.start(machine);
    }
    world.expect("the leader compacts", |it| process(it, 0).holdings.start > 0)?;
    world.kill(2, "crash");
    world.start(2);
    world.machines[2].defects.replay_us = Some(20_000);
    world.with(2, |threads, _| threads.applier.set_blocked(0, true));
    world.expect("a witness votes", |it| process(it, 2).votes() && status(it, 2).is_witness)?;
    world.with(1, |threads, _| threads.applier.set_blocked(0, true));
    world.expect("its memory is doubled", |it| status(it, 2).log_bytes >= 64 << 10)?;
    let needed = status(&world, 0).droppable.0 + 1;
    world.with(2, |threads, _| threads.applier.set_blocked(0, false));
    while status(&world, 2).is_witness {
        assert!(status(&world, 2).first_in_memory.0 <= needed && world.now() < 100_000_000);
        world.run_ms(1)?;
    }
    Ok(())
}

#[test]
fn a_leader_whose_callback_hangs_gives_way_to_a_database_that_only_a_witness_reaches() -> Checked {
    let plan = bank(0, &[SmallLog]);
    let mut world = compacted(Plan { features: Plan::fixed(0, &[SmallLog]).features, ..plan })?;
    world.kill(2, "crash");
    world.start(2);
    world.expect("a witness votes", |it| process(it, 2).votes() && status(it, 2).is_witness)?;
    world.with(0, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(300)?;
    block(&mut world, &both_ways(&[0], &[1]));
    world.run_ms(15_000)?;
    assert_eq!((world.executing(0), seconds_served(&mut world, 5)?), (Some(1), 5));
    Ok(())
}

#[test]
fn a_leader_whose_callback_hangs_keeps_the_log_for_a_database_that_it_does_not_hear() -> Checked {
    let mut world = beside_a_witness()?;
    block(&mut world, &both_ways(&[0], &[1]));
    world.run_ms(500)?;
    world.with(0, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(20_000)?;
    assert_eq!((world.executing(0), seconds_served(&mut world, 5)?), (Some(1), 5));
    Ok(())
}

/// No writer waits for it, and its successor may need that member.
#[test]
fn a_leader_that_has_diverged_and_stopped_gives_up_no_slow_member() -> Checked {
    let mut plan = bank(0, &[SmallLog]);
    (plan.limits.log_memory_bytes, plan.timing.absent_ms) = (32 << 10, 30_000);
    // The workers keep submitting while the log is full.
    plan.limits.queue_bytes = 64 << 10;
    let mut world = serving(plan)?;
    world.with(1, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(300)?;
    world.with(2, |threads, _| threads.applier.set_blocked(0, true));
    step_until(&mut world, 1_000, |it| status(it, 0).waits_for == WaitsFor::NeededMember);
    refuse_next_log(&mut world, 0);
    world.run_ms(4_000)?;
    assert!(!process(&world, 0).is_announced());
    let droppable = status(&world, 0).droppable;
    world.with(2, |threads, _| threads.applier.set_blocked(0, false));
    world.expect("leadership moves", |it| status(it, 2).leader == Some(ProcessId(2)))?;
    assert_eq!(status(&world, 2).droppable, droppable);
    Ok(())
}

#[test]
fn a_leader_whose_callback_hangs_gives_up_no_slow_member() -> Checked {
    let plan = bank(0, &[SmallLog]);
    let mut world = compacted(Plan { features: Plan::fixed(0, &[SmallLog]).features, ..plan })?;
    let slow = process(&world, 1).id;
    world.freeze(slow);
    world.run_ms(300)?;
    world.with(0, |threads, _| threads.applier.set_blocked(0, true));
    // Replica 2 could not take over yet.
    world.with(2, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(3_000)?;
    world.thaw(slow);
    world.run_ms(5_000)?;
    assert_eq!(world.executing(0), Some(1));
    Ok(())
}

#[test]
fn a_follower_without_a_disk_can_succeed_a_leader_that_kept_entries_for_an_absent_member() -> Checked
{
    let mut plan = Plan::fixed(0, &[Disks, MixedDisks, SmallLog]);
    (plan.limits.log_memory_bytes, plan.load.log_bytes) = (32 << 10, 1_000);
    (plan.timing.absent_ms, plan.load.gap_us) = (1_000, 40_000);
    let mut world = World::new(plan, Detail::Nothing);
    for machine in 0..3 {
        world.machines[machine].has_disk = machine == 0;
        world.start(machine);
    }
    world.expect("all vote", |it| it.is_serving() && process(it, 2).votes())?;
    let paths = around(&world, &[2]);
    block(&mut world, &paths);
    world.run_ms(10_000)?;
    world.kill(0, "crash");
    unblock(&mut world, &paths);
    world.run_ms(10_000)?;
    assert_eq!(seconds_served(&mut world, 5)?, 5);
    Ok(())
}

/// The queues are committed in the memory's reserve, which the followers must hold too.
#[test]
fn a_transfer_from_a_leader_with_a_full_log_costs_no_slow_member_its_database() -> Checked {
    let mut fullest = 0;
    for kibibytes in 4..12 {
        let mut plan = Plan { features: Plan::fixed(0, &[SmallLog]).features, ..bank(0, &[]) };
        (plan.timing.slow_member_ms, plan.load.gap_us) = (10_000, 40_000);
        (plan.limits.log_memory_bytes, plan.limits.queue_bytes) = (32 << 10, kibibytes << 10);
        let mut world = serving(plan)?;
        world.run_ms(3_000)?;
        let slow = process(&world, 1).id;
        world.freeze(slow);
        world.run_ms(2_000)?;
        operator::prefer(&mut world, 0, Some(2));
        world.run_ms(2_000)?;
        fullest = fullest.max(status(&world, 0).log_bytes);
        world.thaw(slow);
        world.run_ms(3_000)?;
        assert!(!status(&world, 1).is_witness, "with queues of {kibibytes} KiB");
    }
    assert!(fullest >= 48 << 10, "the reserve was never used up: {fullest}");
    Ok(())
}

#[test]
fn the_logs_that_have_waited_for_a_slow_member_do_not_overfill_the_memory() -> Checked {
    let mut plan = Plan::fixed(0, &[SmallLog]);
    (plan.load.gap_us, plan.load.log_bytes, plan.timing.slow_member_ms) = (10_000, 1_000, 10_000);
    let limits = &mut plan.limits;
    (limits.log_memory_bytes, limits.window_min_bytes) = (32 << 10, 256 << 10);
    (limits.queue_bytes, limits.outbox_bytes) = (256 << 10, 256 << 10);
    let mut world = serving(plan)?;
    world.with(1, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(3_000)?;
    world.with(1, |threads, _| threads.applier.set_blocked(0, false));
    for _ in 0..1_000 {
        world.run_ms(1)?;
        let bytes = status(&world, 0).log_bytes;
        assert!(bytes < 48 << 10, "{bytes}");
    }
    Ok(())
}

#[test]
fn the_last_database_leads_again_after_its_entries_were_lost_beside_two_witnesses() -> Checked {
    for seed in 0..4 {
        // A host that executes first could not lead again after it has lost logs.
        let features = Plan::fixed(0, &[SmallLog, SavesAsLeader]).features;
        let mut world = compacted(Plan { features, ..bank(seed, &[]) })?;
        for id in [1, 2] {
            world.kill(id, "crash");
            world.start(id);
            world.expect("a witness votes", |it| process(it, id).votes())?;
            world.run_ms(1_000)?;
        }
        world.cx.plan.load.log_bytes = 4_000;
        fail(&mut world, vec![(0, 1), (0, 2)], Loss::LargeFrames, (7_000, 7_000), None)?;
        world.run_ms(20_000)?;
        assert_eq!(seconds_served(&mut world, 5)?, 5, "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_failover_does_not_wait_for_a_member_that_was_already_disconnected() -> Checked {
    let mut plan = Plan { voters: 5, ..bank(0, &[SmallLog]) };
    (plan.timing.slow_member_ms, plan.load.gap_us) = (10_000, 40_000);
    plan.limits.log_memory_bytes = 32 << 10;
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    let paths = around(&world, &[4]);
    block(&mut world, &paths);
    disconnect(&mut world, &paths);
    world.run_ms(1_000)?;
    world.kill(0, "crash");
    world.run_ms(2_000)?;
    assert_eq!(seconds_served(&mut world, 5)?, 5);
    Ok(())
}

#[test]
fn a_failover_does_not_wait_for_a_frozen_member_that_is_still_connected() -> Checked {
    let mut plan = Plan { voters: 5, ..bank(0, &[SmallLog]) };
    (plan.timing.slow_member_ms, plan.timing.absent_ms) = (10_000, 60_000);
    (plan.load.gap_us, plan.limits.log_memory_bytes) = (40_000, 32 << 10);
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    let frozen = process(&world, 4).id;
    world.freeze(frozen);
    world.run_ms(3_000)?;
    world.kill(0, "crash");
    world.run_ms(2_000)?;
    let successor = world.leader(0).expect("three of five voters remain");
    assert!(successor.status.connected.contains(&ProcessId(4)));
    assert_eq!(seconds_served(&mut world, 5)?, 5);
    Ok(())
}

#[test]
fn nobody_waits_for_a_member_that_has_shut_down_although_its_port_does_not_refuse() -> Checked {
    let mut plan = bank(0, &[SmallLog]);
    (plan.timing.slow_member_ms, plan.load.gap_us) = (10_000, 40_000);
    plan.limits.log_memory_bytes = 32 << 10;
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    world.with(2, |threads, _| threads.shut_down());
    world.run_ms(200)?;
    world.close(2);
    world.machines[2].drops_packets = true;
    assert_eq!(seconds_served(&mut world, 8)?, 8);
    Ok(())
}

#[test]
fn a_leader_whose_links_have_all_stalled_steps_down_and_gives_up_no_database() -> Checked {
    let features = Plan::fixed(0, &[SmallLog]).features;
    let mut world = compacted(Plan { features, ..bank(0, &[]) })?;
    world.kill(2, "crash");
    world.start(2);
    world.expect("a witness votes", |it| process(it, 2).votes())?;
    world.cx.plan.load.log_bytes = 4_000;
    world.for_good(|it| fail(it, both_ways(&[0], &[1]), Loss::LargeFrames, (1, 1), None))?;
    // The witness has acknowledged all entries, so only a snapshot could stall its link.
    world.every(3_000_000, |it| it.ask(0, |it| it.link_stalled(ProcessId(2))).is_some());
    world.expect("the other database leads", |it| it.executing(0) == Some(1))
}

#[test]
fn one_stall_of_its_only_link_does_not_depose_an_idle_leader() -> Checked {
    let mut world = serving(Plan::fixed(0, &[]))?;
    world.kill(2, "crash");
    world.run_ms(1_000)?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    let term = status(&world, 0).term;
    world.ask(0, |it| it.link_stalled(ProcessId(1)));
    world.run_ms(15_000)?;
    assert_eq!((world.executing(0), status(&world, 0).term), (Some(0), term));
    Ok(())
}

#[test]
fn a_slow_member_is_not_given_up_for_one_whose_disk_hangs() -> Checked {
    let mut plan = Plan::fixed(0, &[Disks, SmallLog]);
    (plan.timing.slow_member_ms, plan.timing.absent_ms) = (2_000, 2_000);
    (plan.load.gap_us, plan.load.log_bytes) = (40_000, 1_000);
    plan.limits.log_memory_bytes = 32 << 10;
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    world.with(1, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(1_000)?;
    let is_kept = |it: &World| status(it, 0).droppable <= status(it, 1).delivered;
    world.machines[2].defects.is_disk_hung = true;
    world.run_ms(5_000)?;
    assert!(is_kept(&world));
    world.machines[2].defects.is_disk_hung = false;
    world.expect("it is given up once the other disk works", |it| !is_kept(it))
}

#[test]
fn a_slow_member_is_not_given_up_for_one_whose_callbacks_hang() -> Checked {
    let mut plan = Plan::fixed(0, &[Disks, SmallLog]);
    (plan.timing.slow_member_ms, plan.timing.absent_ms) = (8_000, 60_000);
    (plan.load.gap_us, plan.load.log_bytes) = (40_000, 1_000);
    plan.limits.log_memory_bytes = 32 << 10;
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    world.with(1, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(100)?;
    world.with(2, |threads, _| threads.applier.set_blocked(0, true));
    world.run_ms(15_000)?;
    assert!(status(&world, 2).delivered > status(&world, 1).delivered);
    assert!(status(&world, 0).droppable <= status(&world, 1).delivered);
    Ok(())
}

#[test]
fn a_new_shard_trims_long_before_its_log_is_half_full() -> Checked {
    let mut plan = Plan::fixed(0, &[Snapshots, SavesAsLeader]);
    (plan.limits.log_tail_bytes, plan.load.gap_us) = (4 << 10, 20_000);
    let mut world = serving(plan)?;
    world.run_ms(2_000)?;
    for machine in 0..3 {
        assert!(status(&world, machine).first_in_memory.0 > 1, "p{machine} has not trimmed");
    }
    Ok(())
}

#[test]
fn a_new_shard_has_the_current_level_before_it_serves_although_its_learner_is_away() -> Checked {
    let mut world = World::new(Plan { learners: 1, ..Plan::fixed(0, &[]) }, Detail::Nothing);
    (0..3).for_each(|it| world.start(it));
    world.expect("a host executes", |it| it.executing(0).is_some())?;
    assert_eq!(status(&world, 0).level, Some(Level::CURRENT));
    world.start(3);
    world.expect("the learner is admitted", |it| process(it, 3).has_seat())
}

#[test]
fn the_last_other_database_is_not_given_up_for_one_that_is_being_removed() -> Checked {
    let mut reached = 0;
    for (seed, slow_member_ms) in (0..6).flat_map(|seed| [200, 300, 400, 500].map(|ms| (seed, ms)))
    {
        let mut plan = Plan::fixed(seed, &[Snapshots, SavesAsLeader, Discovery]);
        (plan.latency_us, plan.timing.tick_ms) = ((100_000, 100_000), 20);
        (plan.timing.election_ms, plan.timing.slow_member_ms) = (1_000, slow_member_ms);
        (plan.limits.log_memory_bytes, plan.load.log_bytes) = (32 << 10, 2_000);
        plan.load.gap_us = 100_000;
        let mut world = serving(plan)?;
        world.with(1, |threads, _| threads.applier.set_blocked(0, true));
        let change = MemberChange::Remove(world.machines[2].name.clone());
        let request = MemberRequest { id: 1, change };
        let is_awaited = |it: &World| status(it, 0).droppable <= status(it, 1).delivered;
        for _ in 0..200 {
            if !status(&world, 0).changing_members {
                members::repeat(&mut world, 0, &request);
                world.run_ms(10)?;
            }
        }
        if status(&world, 0).changing_members && is_awaited(&world) {
            reached += usize::from(status(&world, 0).waits_for != WaitsFor::Nothing);
            step_until(&mut world, 1_000, |it| status(it, 0).voters.len() == 2);
            assert!(is_awaited(&world), "slow_member_ms: {slow_member_ms}");
        }
    }
    assert!(reached > 0, "the leader never waited for it during the removal");
    Ok(())
}
