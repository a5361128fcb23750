//! A NAT forgets every connection of a shard, and new links replace them one after the other.

use mako_raft::ids::ProcessId;

use crate::script::{process, started, step_until};
use crate::sim::faults::links::{block, both_ways, unblock};
use crate::sim::plan::Plan;
use crate::sim::world::{MachineId, World};

const ROUND_TRIP_MS: u64 = 50;
const ELECTION_MS: u64 = 10 * ROUND_TRIP_MS;
/// The first two links are the leader's.
const LINKS: [[MachineId; 2]; 3] = [[0, 1], [0, 2], [1, 2]];

/// Three voters under load, whose links have been silent for `ms`. No leader is preferred.
fn silenced(seed: u64, ms: u64) -> World {
    let mut plan = Plan {
        latency_us: (ROUND_TRIP_MS * 500, ROUND_TRIP_MS * 500 + 500),
        ..Plan::fixed(seed, &[])
    };
    (plan.load.gap_us, plan.load.burst) = (20_000, 1);
    let mut world = started(plan);
    (world.network.tells_late, world.network.has_timeouts) = (false, false);
    // The seed also moves the fault against the leader's quorum check.
    world.run_ms(3_000 + seed * 37 % ELECTION_MS).unwrap();
    assert_eq!(leader(&world), Some(0));
    LINKS.iter().for_each(|&[a, b]| block(&mut world, &both_ways(&[a], &[b])));
    world.run_ms(ms).unwrap();
    world
}

fn leader(world: &World) -> Option<MachineId> {
    world.leader(0).map(|it| it.machine)
}

/// Returns when both ends have the new link.
fn replace(world: &mut World, [a, b]: [MachineId; 2]) {
    for link in
        world.network.open_conns(|link| link.machines.contains(&a) && link.machines.contains(&b))
    {
        world.network.forget(link, &mut world.cx.schedule);
    }
    unblock(world, &both_ways(&[a], &[b]));
    let knows = |world: &World, one, other| {
        world.network.peer(process(world, one).id, ProcessId(other as u16)).is_some()
    };
    step_until(world, 100, |it| knows(it, a, b) && knows(it, b, a));
}

/// The milliseconds until an entry commits that was not committed before.
fn ms_to_commit(world: &mut World) -> u64 {
    let commit = |world: &World| world.all_running().map(|it| it.replica.status().commit).max();
    let before = commit(world);
    step_until(world, 10_000, |it| commit(it) > before)
}

#[test]
fn the_leader_stays_if_one_of_its_links_follows_the_other_link_within_an_election_timeout() {
    for seed in 0..60 {
        let mut world = silenced(seed, 300 + seed * 40);
        replace(&mut world, LINKS[2]);
        world.run_ms(ELECTION_MS - seed % 3 * 200).unwrap();
        replace(&mut world, LINKS[seed as usize % 2]);
        ms_to_commit(&mut world);
        assert_eq!(leader(&world), Some(0), "seed {seed}");
        assert!(!process(&world, 0).account().knew_other_leader, "seed {seed}");
    }
}

/// In the worst case the leader steps down while its first heartbeat is being answered. It then needs
/// a pre-vote, a vote, and a probe of the follower's log before it can send entries.
#[test]
fn commits_resume_within_seven_round_trips_of_the_leaders_first_link() {
    for seed in 0..60 {
        let mut world = silenced(seed, 300 + seed * 20);
        replace(&mut world, LINKS[0]);
        let ms = ms_to_commit(&mut world);
        assert!(ms <= 7 * ROUND_TRIP_MS, "seed {seed}: {ms} ms");
        assert_eq!(leader(&world), Some(0), "seed {seed}");
    }
}

#[test]
fn the_followers_elect_another_leader_if_only_their_link_returns() {
    for seed in 0..10 {
        let mut world = silenced(seed, 300 + seed * 200);
        replace(&mut world, LINKS[2]);
        let ms = ms_to_commit(&mut world);
        assert!(ms <= 4 * ELECTION_MS, "seed {seed}: {ms} ms");
        assert_ne!(leader(&world), Some(0), "seed {seed}");
    }
}
