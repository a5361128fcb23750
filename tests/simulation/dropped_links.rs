//! A NAT forgets every connection of a shard, and new links replace them one after the other.

use mako_raft::ids::ProcessId;
use mako_raft::replica::{Limits, Timing};

use crate::regressions::step_until;
use crate::sim::plan::{Plan, Profile, Request};
use crate::sim::schedule::LifeId;
use crate::sim::trace::Detail;
use crate::sim::world::World;

const ROUND_TRIP_MS: u64 = 50;
const ELECTION_MS: u64 = 10 * ROUND_TRIP_MS;
/// The first two links are the leader's.
const LINKS: [[u16; 2]; 3] = [[0, 1], [0, 2], [1, 2]];

/// Three voters under load. No leader is preferred, as is usual after a failover.
fn shard(seed: u64) -> (World, LifeId) {
    let mut plan = Plan::new(Request::new(seed, Profile::Calm));
    (plan.voters, plan.learners, plan.partitions, plan.durable) = (3, 0, 1, false);
    (plan.designated, plan.preferred) = (Some(ProcessId(0)), None);
    (plan.timing, plan.limits) = (Timing::default(), Limits::default());
    plan.latency_us = (ROUND_TRIP_MS * 500, ROUND_TRIP_MS * 500 + 500);
    (plan.load.gap_us, plan.load.burst) = (20_000, 1);
    (plan.load.log_bytes, plan.load.long_permille) = (100, 0);
    let mut world = World::new(plan, Detail::Nothing);
    world.network.tells_late = false;
    (0..3).for_each(|process| world.start(process).unwrap());
    // The seed also moves the fault against the leader's quorum check.
    world.run_until(3_000_000 + seed * 37_000 % (ELECTION_MS * 1_000)).unwrap();
    let leader = world.leader().unwrap();
    assert_eq!(world.lives[leader].process, 0);
    (world, leader)
}

fn silence(world: &mut World) {
    for [a, b] in LINKS {
        world.network.block(a, b);
        world.network.block(b, a);
    }
}

/// Returns when both ends have the new link.
fn replace(world: &mut World, [a, b]: [u16; 2]) {
    let ends = [a, b].map(|process| world.processes[usize::from(process)].current.unwrap());
    for link in world.network.open_conns(|link| ends.iter().all(|end| link.ends.contains(end))) {
        world.network.forget(link, &mut world.schedule);
    }
    world.network.unblock(a, b, &mut world.schedule);
    world.network.unblock(b, a, &mut world.schedule);
    step_until(world, 100, |world| {
        world.network.connected(ends[0], b) && world.network.connected(ends[1], a)
    });
}

fn run_ms(world: &mut World, ms: u64) {
    world.run_until(world.now() + ms * 1_000).unwrap();
}

/// The milliseconds until an entry commits that was not committed before.
fn ms_to_commit(world: &mut World) -> u64 {
    let commit = |world: &World| world.current_lives().map(|it| it.replica.status().commit).max();
    let (before, began_us) = (commit(world), world.now());
    step_until(world, 10_000, |world| commit(world) > before);
    (world.now() - began_us) / 1_000
}

#[test]
fn the_leader_stays_if_one_of_its_links_follows_the_other_link_within_an_election_timeout() {
    for seed in 0..60 {
        let (mut world, leader) = shard(seed);
        silence(&mut world);
        run_ms(&mut world, 300 + seed * 40);
        replace(&mut world, LINKS[2]);
        run_ms(&mut world, ELECTION_MS - seed % 3 * 200);
        replace(&mut world, LINKS[seed as usize % 2]);
        ms_to_commit(&mut world);
        assert_eq!(world.leader(), Some(leader), "seed {seed}");
        assert!(!world.lives[leader].account.knew_other_leader, "seed {seed}");
    }
}

/// In the worst case the leader steps down while its first heartbeat is being answered. It then needs
/// a pre-vote, a vote, and a probe of the follower's log before it can send entries.
#[test]
fn commits_resume_within_seven_round_trips_of_the_leaders_first_link() {
    for seed in 0..60 {
        let (mut world, leader) = shard(seed);
        silence(&mut world);
        run_ms(&mut world, 300 + seed * 20);
        replace(&mut world, LINKS[0]);
        let ms = ms_to_commit(&mut world);
        assert!(ms <= 7 * ROUND_TRIP_MS, "seed {seed}: {ms} ms");
        assert_eq!(world.leader(), Some(leader), "seed {seed}");
    }
}

#[test]
fn the_followers_elect_another_leader_if_only_their_link_returns() {
    for seed in 0..10 {
        let (mut world, leader) = shard(seed);
        silence(&mut world);
        run_ms(&mut world, 300 + seed * 200);
        replace(&mut world, LINKS[2]);
        let ms = ms_to_commit(&mut world);
        assert!(ms <= 4 * ELECTION_MS, "seed {seed}: {ms} ms");
        assert_ne!(world.leader(), Some(leader), "seed {seed}");
    }
}
