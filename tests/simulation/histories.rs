//! Replicas return from old copies of their data directories, or lose entries to a forced cluster.

use mako_raft::types::cluster::ClusterState;

use crate::script::{bank, gathered, serving, status, step_until};
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::disks::restore_copies;
use crate::sim::faults::links::{around, block, unblock};
use crate::sim::faults::old_members::{add_voter, Copies};
use crate::sim::operator::status::{is_zero, problem, to_back_up};
use crate::sim::operator::{force, prefer};
use crate::sim::plan::Feature::{Discovery, Disks, SavesAsLeader, Snapshots};
use crate::sim::plan::Plan;
use crate::sim::world::disk::Disk;
use crate::sim::world::{MachineId, World};

fn copy(world: &World, machines: &[MachineId]) -> Vec<(MachineId, Disk)> {
    machines.iter().map(|&it| (it, world.machines[it].disk().copy())).collect()
}

/// Two replicas return to an earlier moment than the third, which starts last.
fn roll_back_majority(seed: u64, has_election: bool) -> Result<World, Violation> {
    let mut plan = bank(seed, &[Disks]);
    (plan.limits.log_disk_bytes, plan.limits.log_tail_bytes) = (48 << 10, 1 << 10);
    let mut world = serving(plan)?;
    world.run_ms(10_000)?;
    let copies = copy(&world, &[0, 1]);
    if has_election {
        let leader = world.executing(0).unwrap();
        world.kill(leader, "crash");
        world.start_after(2_000_000, leader);
    }
    world.run_ms(20_000)?;
    assert!(world.count(Count::Compaction) > 0);
    world.kill(2, "its volume is restored");
    restore_copies(&mut world, copies);
    (0..2).for_each(|it| world.start(it));
    world.run_ms(3_000)?;
    world.start(2);
    Ok(world)
}

#[test]
fn a_replica_that_contradicts_a_restored_majority_is_reported_and_never_used() -> Checked {
    for (seed, has_election) in (0..3).flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut world = roll_back_majority(seed, has_election)?;
        world.run_ms(1_000)?;
        assert!(problem(&world, 0).contains("Excluded: p2."), "{}", problem(&world, 0));
        world.kill(2, "crash");
        world.start(2);
        // The others pass its last entry, and would be offered its snapshot.
        assert!(!world.poll(40_000, |it| is_zero(it, 0))?);
        assert!([0, 1].iter().all(|&it| status(&world, it).snapshot.conflict.is_none()));
        let leader = world.executing(0).unwrap();
        world.kill(leader, "crash");
        assert!(!world.poll(5_000, |it| it.executing(0) == Some(2))?, "seed {seed}");
        world.start(leader);
        world.wipe(2);
        world.start(2);
        world.expect("the shard is whole again", |it| is_zero(it, 0))?;
    }
    Ok(())
}

/// Starts `machines`, and returns their leader at the moment of its election.
fn elect(world: &mut World, machines: &[MachineId]) -> MachineId {
    machines.iter().for_each(|&it| world.start(it));
    step_until(world, 100, |it| it.leader(0).is_some());
    world.leader(0).unwrap().machine
}

/// Raft takes two entries with the same index and term for equal, so it would keep the earlier ones.
#[test]
fn uncommitted_entries_do_not_pass_for_those_of_another_leader_of_their_term() -> Checked {
    for was_leader in [false, true] {
        let plan = Plan { voters: 5, latency_us: (20_000, 25_000), ..bank(0, &[Disks]) };
        let (mut world, all) = (serving(plan)?, [0, 1, 2, 3, 4]);
        world.cx.has_load = false;
        world.run_ms(2_000)?;
        all.iter().for_each(|&it| world.kill(it, "crash"));
        let mut copies = copy(&world, &all);

        let leader = elect(&mut world, &all);
        let (follower, elected) = ((leader + 1) % 5, status(&world, leader));
        let paths = around(&world, &[leader, follower]);
        block(&mut world, &paths);
        prefer(&mut world, leader, Some(leader));
        world.run_ms(300)?;
        let holder = if was_leader { leader } else { follower };
        let held = status(&world, holder);
        assert!(held.commit < elected.last && elected.last < held.last, "{held:?}");

        world.kill(holder, "crash");
        copies.remove(holder);
        let others: Vec<_> = copies.iter().map(|it| it.0).collect();
        restore_copies(&mut world, copies);
        unblock(&mut world, &paths);
        let successor = elect(&mut world, &others);
        let reused = status(&world, successor);
        assert_eq!((reused.term, reused.last), (elected.term, elected.last));
        world.cx.has_load = true;
        world.run_ms(2_000)?;
        world.start(holder);
        world.run_ms(5_000)?;
        let problem = problem(&world, 0);
        assert!(problem.contains(&format!("Excluded: p{holder}.")), "{problem}");
    }
    Ok(())
}

fn is_halted(world: &mut World) -> bool {
    let halts = |shard| {
        let mut clusters = world.running(shard).filter_map(|it| it.replica.status().cluster);
        clusters.any(|it| it.state == ClusterState::Halted)
    };
    world.shards().all(halts)
}

#[test]
fn a_cluster_halts_if_a_shard_returns_from_old_copies_at_once() -> Checked {
    for seed in 0..3 {
        let mut world = gathered(seed, &[Disks])?;
        let members = world.members(1);
        members.iter().for_each(|&it| world.close(it));
        let copies = copy(&world, &members);
        members.iter().for_each(|&it| world.start(it));
        world.run_ms(10_000)?;
        restore_copies(&mut world, copies);
        members.iter().for_each(|&it| world.start(it));
        assert!(world.poll(10_000, is_halted)?, "seed {seed}: {}", world.summary());
    }
    Ok(())
}

#[test]
fn a_cluster_halts_if_every_shard_is_forced_and_loses_entries() -> Checked {
    let mut world = gathered(0, &[Disks])?;
    // Each survivor misses what the other shard has released since.
    for survivor in [2, 5] {
        let paths = around(&world, &[survivor]);
        let own: Vec<_> = paths.into_iter().filter(|(a, b)| a / 3 == b / 3).collect();
        block(&mut world, &own);
        world.run_ms(1_000)?;
    }
    world.cx.transfers.allows_partial = true;
    world.cx.shards.iter_mut().for_each(|it| it.exceed_tolerance());
    [0, 1, 3, 4].into_iter().for_each(|it| drop(world.wipe(it)));
    world.run_ms(12_000)?;
    assert!(force(&mut world, 2) && force(&mut world, 5));
    assert!(world.poll(10_000, is_halted)?, "{}", world.summary());
    Ok(())
}

/// Both histories have the same term at the same entry, and differ only in the leader's incarnation.
#[test]
fn a_replica_that_began_at_a_log_start_notices_an_old_copy_of_its_only_leader() -> Checked {
    let mut plan =
        Plan { voters: 1, ..Plan::fixed(0, &[Disks, Discovery, Snapshots, SavesAsLeader]) };
    plan.limits.log_disk_bytes = 8 << 10;
    let mut world = serving(plan)?;
    world.expect("the log is compacted", |it| it.count(Count::Compaction) > 0)?;
    world.close(0);
    let copies = Copies::take(&world, &[0]);
    world.start(0);
    assert!(add_voter(&mut world, 0)?);
    copies.restore(&mut world, true);
    let paths = around(&world, &[0]);
    block(&mut world, &paths);
    world.start(0);
    world.run_ms(3_000)?;
    unblock(&mut world, &paths);
    world.expect("the status names the histories", |it| !to_back_up(it, 0).is_empty())
}
