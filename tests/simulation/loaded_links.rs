//! Links with a capacity and a queue, under more load than they carry.

use mako_raft::ids::ProcessId;
use mako_raft::replica::{Limits, Timing};

use crate::regressions::step_until;
use crate::sim::life::Ask;
use crate::sim::plan::{Plan, Profile, Request};
use crate::sim::trace::Detail;
use crate::sim::world::World;

const SECOND_US: u64 = 1_000_000;
/// The links carry 1 MB/s, so all sizes are scaled down from those of a real shard.
const BYTES_PER_S: u64 = 1_000_000;

/// Three voters with a leader, whose load exceeds the capacity of the links.
fn overloaded(round_trip_ms: u64, adapts_election: bool, limits: Limits) -> World {
    let mut plan = Plan::new(Request::new(1, Profile::Calm));
    (plan.voters, plan.learners, plan.partitions, plan.durable) = (3, 0, 2, false);
    (plan.designated, plan.preferred) = (Some(ProcessId(0)), Some(ProcessId(0)));
    plan.timing = Timing { adapts_election, ..Timing::default() };
    plan.limits = limits;
    plan.latency_us = (round_trip_ms * 500, round_trip_ms * 500 + 500);
    (plan.load.gap_us, plan.load.burst, plan.load.long_permille) = (4_000, 16, 0);
    (plan.load.log_bytes, plan.load.intake_bytes) = (4_000, 1 << 20);
    let mut world = World::new(plan, Detail::Nothing);
    let nanos_per_byte = 1_000_000_000 / BYTES_PER_S;
    world.network.lines.iter_mut().for_each(|line| line.nanos_per_byte = nanos_per_byte);
    // A router's queue of one round trip.
    world.network.shared_queue_bytes = round_trip_ms * BYTES_PER_S / 1_000;
    (0..3).for_each(|process| world.start(process).unwrap());
    step_until(&mut world, 20_000, |world| world.leader().is_some());
    world
}

fn keeps_its_leader(world: &mut World, seconds: u64) -> bool {
    let (leader, end) = (world.leader().unwrap(), world.now() + seconds * SECOND_US);
    let term = world.status(leader).term;
    world.run_until(end).unwrap();
    world.leader() == Some(leader) && world.status(leader).term == term
}

/// The leader's links are in full use, and more logs are waiting.
fn is_saturated(world: &World) -> bool {
    let leader = &world.lives[world.leader().unwrap()];
    let peers = leader.replica.peer_views();
    leader.account.undecided_in_all() > 0
        && peers.iter().all(|peer| peer.flow.bytes_per_s >= BYTES_PER_S * 8 / 10)
}

/// One message takes a second, as it does on a real link with 1 % loss.
fn large_messages() -> Limits {
    Limits { window_min_bytes: 2 << 20, ..Limits::default() }
}

/// As in earlier releases: one connection, and a fixed election timeout.
#[test]
fn load_deposes_a_leader_whose_heartbeats_queue_behind_its_entries() {
    let mut world = overloaded(150, false, large_messages());
    world.network.shared_queue_bytes = 4 << 20;
    assert!(!keeps_its_leader(&mut world, 10));
}

#[test]
fn the_same_load_is_harmless_with_a_control_connection() {
    assert!(keeps_its_leader(&mut overloaded(150, true, large_messages()), 10));
}

#[test]
fn overload_fills_the_link_and_causes_no_election() {
    for round_trip_ms in [50, 150, 300] {
        let (window_min_bytes, message_bytes) = (32 << 10, 16 << 10);
        let limits = Limits { window_min_bytes, message_bytes, ..Limits::default() };
        let mut world = overloaded(round_trip_ms, true, limits);
        assert!(keeps_its_leader(&mut world, 15), "{round_trip_ms} ms");
        let replica = &world.lives[world.leader().unwrap()].replica;
        assert_eq!(replica.status().election_ms, 10 * round_trip_ms);
        for peer in replica.peer_views() {
            let limit = peer.flow.limit.map(|limit| limit.to_string());
            assert_eq!(limit.as_deref(), Some("network"), "{round_trip_ms} ms: {peer:?}");
            assert!(peer.flow.bytes_per_s >= BYTES_PER_S * 9 / 10, "{round_trip_ms} ms: {peer:?}");
        }
    }
}

/// A lone voter commits without the network, so nothing else would slow its submitters down.
#[test]
fn learners_become_voters_although_the_load_of_a_lone_voter_exceeds_their_links() {
    let limits =
        Limits { window_min_bytes: 32 << 10, message_bytes: 16 << 10, ..Limits::default() };
    let mut world = overloaded(50, true, limits);
    world.plan.load.burst = 4;
    let leader = world.leader().unwrap();
    (1..3).for_each(|life| world.kill(life, "crash"));
    world.run_until(world.now() + 3 * SECOND_US).unwrap();
    world.ask(leader, Ask::RestoreAlone);
    step_until(&mut world, 20_000, |world| world.leader().is_some());
    let before = world.status(leader).log_bytes;
    assert!(keeps_its_leader(&mut world, 2));
    let bytes_per_s = (world.status(leader).log_bytes - before) as u64 / 2;
    assert!(bytes_per_s > BYTES_PER_S, "the load of {bytes_per_s} bytes/s fits the links");
    (1..3).for_each(|process| world.start(process).unwrap());
    assert!(keeps_its_leader(&mut world, 60));
    assert_eq!(world.status(leader).voters.len(), 3, "{:?}", world.status(leader));
}

#[test]
fn read_barriers_complete_on_a_saturated_link() {
    let limits =
        Limits { window_min_bytes: 32 << 10, message_bytes: 16 << 10, ..Limits::default() };
    let mut world = overloaded(50, true, limits);
    assert!(keeps_its_leader(&mut world, 3));
    for _ in 0..20 {
        (0..3).for_each(|life| world.start_read(life));
        assert!(keeps_its_leader(&mut world, 1));
        assert!(is_saturated(&world));
    }
    assert_eq!((world.reads.succeeded, &world.reads.errors[..]), (60, &[][..]));
}

#[test]
fn a_read_barrier_fails_if_the_leader_is_of_an_earlier_release() {
    let mut plan = Plan::new(Request::new(1, Profile::Calm));
    (plan.voters, plan.learners, plan.designated, plan.preferred) =
        (3, 0, Some(ProcessId(0)), Some(ProcessId(0)));
    let mut world = World::new(plan, Detail::Nothing);
    world.processes[0].is_at_level_2 = true;
    (0..3).for_each(|process| world.start(process).unwrap());
    world.run_until(2 * SECOND_US).unwrap();
    world.start_read(1);
    world.run_until(3 * SECOND_US).unwrap();
    assert_eq!(world.reads.errors, [mako_raft::types::read::ReadError::OldLeader]);
}
