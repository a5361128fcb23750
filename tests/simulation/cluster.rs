//! Several shards of the bank, with transfers between them.

use crate::all_hold;
use crate::sim::bank::coverage::Situation::*;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::plan::{Profile, Request};
use crate::sim::shards::faults::{self, SERVES_AGAIN};
use crate::sim::shards::run_with;
use crate::sim::shards::teller::Mistake;
use crate::sim::shards::world::{plans, World};
use crate::sim::trace::Detail;

#[test]
fn a_cluster_keeps_its_transfers_whole_and_serves_again() {
    let coverage = all_hold(Profile::Cluster, 200..250).bank;
    let situations = [
        CrossShardTransfer,
        FailedCall,
        FencedCall,
        WorkerWoken,
        StopAwaitsHelper,
        PlannedSeal,
        FaultInEpochChange,
        RegionLost,
        ClusterRestored,
        LossAccepted,
        UndoneTransfers,
        Load,
    ];
    for situation in situations {
        assert!(coverage.of(situation) > 0, "{situation:?}: {coverage}");
    }
}

#[test]
fn a_host_that_breaks_a_rule_is_found() {
    let mistakes = [
        Mistake::IgnoresHelpers,
        Mistake::Ties,
        Mistake::NoFence,
        Mistake::GoesOnAfterFailure,
        Mistake::HastyStop,
        Mistake::KeepsOwnClock,
        Mistake::NoUndo,
    ];
    for mistake in mistakes {
        let found = (0..300).find_map(|seed| {
            let request = Request::new(seed, Profile::Cluster);
            Some((seed, run_with(request, Detail::Nothing, Some(mistake)).violation?))
        });
        let (seed, violation) = found.unwrap_or_else(|| panic!("{mistake:?} is not found"));
        println!("{mistake:?}: seed {seed}: {violation}");
    }
}

/// The regions are 50 ms apart, and all leaders are in one of them.
fn gathered(seed: u64) -> Result<World, Violation> {
    let mut plans = plans(seed, None);
    for plan in &mut plans {
        (plan.voters, plan.latency_us, plan.apply_us) = (3, 25_000, 1_000);
    }
    let mut world = World::new(plans, Detail::Nothing);
    faults::start(&mut world)?;
    world.run_us(10_000_000)?;
    world.expect(SERVES_AGAIN, |it| {
        it.leaders().is_some_and(|all| all.iter().all(|&id| id == all[0]))
    })?;
    Ok(world)
}

#[test]
fn no_surviving_replica_loads_a_snapshot_after_the_loss_of_a_leader() -> Checked {
    for seed in 0..4 {
        let mut world = gathered(seed)?;
        let (leader, loads) = (world.leaders().unwrap()[0], world.count(Load));
        world.shards[0].kill(leader);
        assert!(faults::await_service(&mut world, 5_000)?, "seed {seed}");
        world.run_us(5_000_000)?;
        assert_eq!(world.count(Load), loads, "seed {seed}");
        let leaders = world.leaders().unwrap();
        assert!(leaders.iter().all(|&id| id == leaders[0]), "seed {seed}: {leaders:?}");
    }
    Ok(())
}

#[test]
fn every_leader_names_the_shard_without_a_majority() -> Checked {
    let mut world = gathered(0)?;
    let leaders = world.leaders().unwrap();
    world.shards[1].kill(leaders[1]);
    world.shards[1].kill((leaders[1] + 1) % 3);
    world.run_us(10_000_000)?;
    assert_eq!(world.shards[0].executing(), None);
    let statuses = world.shards[0].running().filter_map(|it| it.replica.status().cluster);
    let named: Vec<_> = statuses.filter_map(|it| it.waits_for).collect();
    assert_eq!(named, [1]);
    Ok(())
}

#[test]
fn a_seal_that_never_commits_is_not_used() -> Checked {
    (0..4).try_for_each(seal_without_a_majority)
}

/// A leader ends the epoch when it hears the other shards, but none of its followers. They have more
/// promises than it knows, so the seal of its successor differs from its own.
pub fn seal_without_a_majority(seed: u64) -> Checked {
    let mut world = gathered(seed)?;
    let (leader, shard) = (world.leaders().unwrap()[0], &mut world.shards[0]);
    for follower in [(leader + 1) % 3, (leader + 2) % 3] {
        shard.block(follower, leader, 5_000);
    }
    world.run_us(150_000)?;
    world.shards[0].ask(leader, |it| it.cluster_call_failed(it.status().cluster.unwrap().epoch));
    world.run_us(6_000_000)?;
    faults::finish(&mut world, false)
}
