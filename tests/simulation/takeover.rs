//! A voter counts only if it could take over, and leadership moves to where it works.

use mako_raft::ids::ProcessId;
use mako_raft::replica::Replica;
use mako_raft::types::members::Verdict;

use crate::script::{
    bank, compacted, gathered, process, refuse_next_log, seconds_served, serving, status,
    step_until,
};
use crate::sim::checks::promise::await_failover;
use crate::sim::checks::recovery::finish;
use crate::sim::checks::{Checked, Violation};
use crate::sim::faults::hosts::submit_stray_log;
use crate::sim::faults::links::{self, block, both_ways};
use crate::sim::operator::status::{allows_stop, is_zero, problem};
use crate::sim::operator::{adopt, prefer, request_snapshot};
use crate::sim::plan::Feature::{Disks, Pause, Reload, SmallLog, Snapshots};
use crate::sim::plan::{Plan, Profile, Request};
use crate::sim::run::run;
use crate::sim::trace::Detail;
use crate::sim::world::network::Loss;
use crate::sim::world::{MachineId, World};

fn healthy(plan: Plan) -> Result<World, Violation> {
    let mut world = serving(Plan { latency_us: (12_500, 25_000), ..plan })?;
    world.expect("a new shard is healthy", |it| is_zero(it, 0) && it.executing(0) == Some(0))?;
    Ok(world)
}

#[test]
fn a_broken_link_between_followers_is_named_and_only_its_ends_may_stop() -> Checked {
    let mut world = healthy(bank(0, &[]))?;
    block(&mut world, &[(1, 2)]);
    world.run_ms(4_000)?;
    assert!(problem(&world, 0).contains("p1 has no link to p2"), "{}", problem(&world, 0));
    assert_eq!([0, 1, 2].map(|it| allows_stop(&world, it)), [false, true, true]);
    Ok(())
}

/// Replica 1 has tried to send its snapshot to the last replica, on a path that loses large frames.
fn after_a_stalled_transfer(seed: u64, voters: u16) -> Result<World, Violation> {
    let mut plan = Plan { voters, part_bytes: 4_000, ..Plan::fixed(seed, &[Snapshots, Pause]) };
    (plan.load.gap_us, plan.load.burst, plan.load.log_bytes) = (160_000, 4, 4_000);
    let mut world = healthy(plan)?;
    world.run_ms(5_000)?;
    let others = 2..usize::from(voters);
    let paths = others.clone().map(|it| (1, it)).collect();
    world.for_good(|it| links::fail(it, paths, Loss::LargeFrames, (1, 1), None))?;
    world.machines.iter_mut().enumerate().for_each(|(id, it)| it.defects.saves_fail = id != 1);
    for machine in others {
        request_snapshot(&mut world, machine)?;
    }
    world.run_ms(8_000)?;
    Ok(world)
}

#[test]
fn a_link_between_followers_is_missing_while_its_transfers_stall() -> Checked {
    let mut world = after_a_stalled_transfer(0, 3)?;
    assert!(problem(&world, 0).contains("p1 has no link to p2"), "{}", problem(&world, 0));
    assert!(!allows_stop(&world, 0));
    world.repair_all();
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = false);
    world.await_within("the status returns to 0", 20_000, |it| {
        is_zero(it, 0).then_some(()).ok_or_else(|| problem(it, 0))
    })
}

#[test]
fn a_follower_whose_links_stall_does_not_succeed_a_leader_that_is_lost() -> Checked {
    for seed in 0..8 {
        let mut world = after_a_stalled_transfer(seed, 5)?;
        world.kill(0, "crash");
        await_failover(&mut world)?;
        assert_ne!(world.executing(0), Some(1), "seed {seed}");
    }
    Ok(())
}

#[test]
fn leadership_returns_to_the_only_voter_that_reaches_the_other_shard() -> Checked {
    let mut world = gathered(0, &[Disks])?;
    block(&mut world, &both_ways(&[1, 2], &[3, 4, 5]));
    world.run_ms(4_000)?;
    assert!(problem(&world, 0).contains("of shard 1"), "{}", problem(&world, 0));
    assert!(!allows_stop(&world, 0));
    world.kill(0, "crash");
    world.run_ms(3_000)?;
    world.start(0);
    world.run_ms(10_000)?;
    assert_eq!((seconds_served(&mut world, 20)?, world.executing(0)), (20, Some(0)));
    Ok(())
}

/// An adoption supersedes the leader's database, and its load ends before its successor has won.
#[test]
fn a_leader_that_recovers_during_its_transfer_does_not_start_its_host() -> Checked {
    for table_us in [5_000, 10_000, 20_000, 40_000] {
        let mut world = healthy(Plan { table_us, ..Plan::fixed(0, &[Snapshots, Reload]) })?;
        world.machines[1].defects.saves_fail = true;
        assert!(submit_stray_log(&mut world, 2)?);
        world.expect("the adoption begins", |it| adopt(it, 2))?;
        world.expect("the leader loads", |it| process(it, 0).snapshots.has_loaded)?;
        world.run_ms(2_000)?;
        assert_eq!(status(&world, 0).snapshot.counters.loads, 1);
    }
    Ok(())
}

#[test]
fn a_new_setting_of_the_preferred_leader_takes_effect_after_compaction() -> Checked {
    let plan = bank(0, &[Disks, SmallLog]);
    let mut world = compacted(Plan { preferred: Some(ProcessId(0)), ..plan })?;
    world.expect("every disk is compacted", |it| it.running(0).all(|it| it.holdings.start > 0))?;
    world.cx.plan.preferred = Some(ProcessId(2));
    (0..3).for_each(|it| world.kill(it, "it gets the new setting"));
    (0..3).for_each(|it| world.start(it));
    world.run_ms(5_000)?;
    assert_eq!((world.executing(0), status(&world, 0).preferred), (Some(2), Some(ProcessId(2))));
    Ok(())
}

#[test]
fn a_transfer_request_from_before_an_election_does_not_undo_a_later_one() -> Checked {
    for seed in 0..8 {
        let mut world = serving(Plan { latency_us: (100, 200), ..bank(seed, &[Disks]) })?;
        (0..3).for_each(|it| world.kill(it, "crash"));
        (0..3).for_each(|it| world.start(it));
        assert!(prefer(&mut world, 1, Some(1)));
        step_until(&mut world, 100, |it| status(it, 1).leader.is_some());
        world.run_ms(2 * world.cx.plan.timing.tick_ms)?;
        assert!(prefer(&mut world, 2, Some(2)));
        world.run_ms(3_000)?;
        assert_eq!(status(&world, 0).preferred, Some(ProcessId(2)), "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_backlog_counts_by_its_duration_and_not_by_its_age() -> Checked {
    let mut world = healthy(bank(0, &[]))?;
    (1..3).for_each(|it| world.machines[it].defects.replay_us = Some(100_000));
    world.run_ms(10_000)?;
    assert!(is_zero(&world, 0));
    let gap_us = world.cx.plan.load.gap_us;
    world.cx.plan.load.gap_us = gap_us / 8;
    world.run_ms(2_200)?;
    world.cx.plan.load.gap_us = gap_us;
    assert!(!is_zero(&world, 0) && !allows_stop(&world, 0));
    world.expect("the followers catch up", |it| is_zero(it, 0))?;
    world.kill(0, "crash");
    await_failover(&mut world)
}

#[test]
fn a_cluster_serves_with_any_one_link_broken_and_survives_the_stop_of_an_end() -> Checked {
    for (a, b) in (0..6).flat_map(|a| (0..6).map(move |b| (a, b))).filter(|(a, b)| a != b) {
        let mut world = gathered(0, &[])?;
        // The simulated connections between shards need both directions anyway.
        if a > b && a / 3 != b / 3 {
            continue;
        }
        block(&mut world, &[(a, b)]);
        world.run_ms(10_000)?;
        assert_eq!(seconds_served(&mut world, 15)?, 15, "p{a} -> p{b}");
        let text = problem(&world, a / 3);
        assert!(text.contains("has no link to"), "p{a} -> p{b}: {text}");
        let end = [a, b].into_iter().find(|&it| allows_stop(&world, it));
        world.kill(end.unwrap_or_else(|| panic!("p{a} -> p{b}: {text}")), "stopped");
        await_failover(&mut world)?;
    }
    Ok(())
}

#[test]
fn leaders_return_ever_more_rarely_to_a_region_that_keeps_freezing() -> Checked {
    let mut world = gathered(0, &[])?;
    let epoch = |world: &World| status(world, 1).cluster.map_or(0, |it| it.epoch);
    let mut ended = Vec::new();
    for _ in 0..3 {
        let before = epoch(&world);
        for _ in 0..11 {
            let lives = [0, 3].map(|it| world.machines[it].process.unwrap());
            lives.iter().for_each(|&it| world.freeze(it));
            world.run_ms(1_000)?;
            lives.iter().for_each(|&it| world.thaw(it));
            world.run_ms(3_000)?;
        }
        ended.push(epoch(&world) - before);
    }
    assert!(ended[0] <= 9 && ended[1] <= 3 && ended[2] <= 3, "{ended:?}");
    Ok(())
}

#[test]
fn a_preferred_leader_that_loses_large_frames_is_avoided_until_the_operator_insists() -> Checked {
    let mut plan = Plan { preferred: Some(mako_raft::ids::ProcessId(0)), ..bank(0, &[]) };
    plan.load.log_bytes = 4_000;
    let (mut world, paths) = (healthy(plan)?, [(0, 1), (0, 2)]);
    links::set(&mut world, &paths, Loss::LargeFrames, true);
    // Each of its attempts costs about seven seconds, and the pause between them doubles.
    world.run_ms(120_000)?;
    assert!(seconds_served(&mut world, 150)? >= 135);
    links::set(&mut world, &paths, Loss::LargeFrames, false);
    links::disconnect(&mut world, &paths);
    world.run_ms(3_000)?;
    assert!(prefer(&mut world, 1, Some(0)));
    assert!(world.poll(20_000, |it| it.executing(0) == Some(0))?, "{}", world.summary());
    Ok(())
}

fn is_drained(world: &mut World, machine: MachineId) -> bool {
    world.ask(machine, Replica::request_drain) == Some(Verdict::Done)
}

#[test]
fn one_of_two_drains_is_granted_even_across_a_change_of_leader() -> Checked {
    for [a, b] in [[1, 2], [0, 1], [2, 0]] {
        let mut world = healthy(bank(0, &[]))?;
        let drained =
            |world: &mut World| [a, b].iter().filter(|&&it| is_drained(world, it)).count();
        assert!(world.poll(1_000, |it| drained(it) == 1)?);
        assert!(!world.poll(3_000, |it| drained(it) != 1)?);
        let leader = world.leader(0).unwrap().id;
        world.freeze(leader);
        world.poll(2_000, |it| drained(it) > 1)?;
        world.thaw(leader);
        assert!(!world.poll(5_000, |it| drained(it) != 1)?, "p{a} and p{b}");
    }
    Ok(())
}

#[test]
fn a_drained_replica_with_the_last_database_leads() -> Checked {
    let plan = bank(0, &[]);
    let mut world = healthy(Plan { features: plan.features.without(Snapshots), ..plan })?;
    assert!(world.poll(1_000, |it| is_drained(it, 1))?);
    world.kill(2, "crash");
    refuse_next_log(&mut world, 0);
    assert!(world.poll(10_000, |it| it.executing(0) == Some(1))?, "{}", world.summary());
    assert_eq!(seconds_served(&mut world, 10)?, 10);
    Ok(())
}

#[test]
fn a_cluster_keeps_a_request_to_move_while_another_change_of_epoch_comes_first() -> Checked {
    let mut world = gathered(0, &[Disks])?;
    world.kill(4, "crash");
    prefer(&mut world, 0, Some(1));
    world.run_ms(200)?;
    world.ask(3, |it| it.cluster_call_failed(it.status().cluster.unwrap().epoch));
    world.run_ms(2_000)?;
    world.start(4);
    let has_moved = |it: &mut World| [it.executing(0), it.executing(1)] == [Some(1), Some(4)];
    assert!(world.poll(15_000, has_moved)?, "{}", world.summary());
    finish(&mut world)
}

#[test]
fn seeds_pass_with_the_faults_that_hinder_a_takeover() {
    let memory = "large-frames,heavy-load,disks,mixed-disks,small-log,snapshots";
    for (profile, with, without) in [
        (Profile::Promise, "cut", "lasting-faults,cluster,learners,heavy-load"),
        (Profile::Cluster, "lasting-faults,between-shards", "take-away,planned"),
        (Profile::Sick, "large-frames,preferred,long-logs", "cluster,take-away,heavy-load"),
        (Profile::Sick, memory, "cluster,take-away,watermark"),
    ] {
        for seed in 0..5 {
            let outcome = run(Request::new(seed, profile).tuned(with, without), Detail::Nothing);
            assert_eq!(outcome.violation, None, "seed {seed} with {with}");
        }
    }
}
