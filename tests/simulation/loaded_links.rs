//! Links with a capacity and a queue, under more load than they carry.

use mako_raft::ids::ProcessId;
use mako_raft::replica::Limits;

use crate::script::{process, started, status, step_until};
use crate::sim::checks::reads;
use crate::sim::coverage::Count;
use crate::sim::operator;
use crate::sim::plan::Plan;
use crate::sim::world::World;

/// The links carry 1 MB/s, so all sizes are scaled down from those of a real shard.
const BYTES_PER_S: u64 = 1_000_000;

/// Three voters under process 0, whose load exceeds the capacity of the links.
fn overloaded(round_trip_ms: u64, adapts_election: bool, limits: Limits) -> World {
    let latency_us = (round_trip_ms * 500, round_trip_ms * 500 + 500);
    let mut plan =
        Plan { partitions: 2, preferred: Some(ProcessId(0)), latency_us, ..Plan::fixed(1, &[]) };
    (plan.timing.adapts_election, plan.limits) =
        (adapts_election, Limits { queue_bytes: 2 << 20, ..limits });
    (plan.load.gap_us, plan.load.burst, plan.load.log_bytes) = (4_400, 16, 4_000);
    let mut world = started(plan);
    world
        .network
        .lines
        .iter_mut()
        .for_each(|line| line.nanos_per_byte = 1_000_000_000 / BYTES_PER_S);
    // A router's queue of one round trip.
    (world.network.shared_queue_bytes, world.network.has_timeouts) =
        (round_trip_ms * BYTES_PER_S / 1_000, false);
    step_until(&mut world, 20_000, |it| it.leader(0).is_some_and(|it| it.machine == 0));
    world
}

fn keeps_its_leader(world: &mut World, seconds: u64) -> bool {
    let term = status(world, 0).term;
    world.run_ms(1_000 * seconds).unwrap();
    world.leader(0).is_some_and(|it| it.machine == 0 && it.status.term == term)
}

/// The leader's links are in full use, and more logs are waiting.
fn is_saturated(world: &World) -> bool {
    let (leader, is_full) = (process(world, 0), |bytes_per_s| bytes_per_s >= BYTES_PER_S * 8 / 10);
    leader.account().undecided() > 0
        && leader.replica.peer_views().iter().all(|it| is_full(it.flow.bytes_per_s))
}

/// One message takes a second, as it does on a real link with 1 % loss.
fn large_messages() -> Limits {
    Limits { window_min_bytes: 2 << 20, ..Limits::default() }
}

fn small_messages() -> Limits {
    Limits { window_min_bytes: 32 << 10, message_bytes: 16 << 10, ..Limits::default() }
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
        let mut world = overloaded(round_trip_ms, true, small_messages());
        assert!(keeps_its_leader(&mut world, 15), "{round_trip_ms} ms");
        assert_eq!(status(&world, 0).election_ms, 10 * round_trip_ms);
        for peer in process(&world, 0).replica.peer_views() {
            let limit = peer.flow.limit.map(|limit| limit.to_string());
            assert_eq!(limit.as_deref(), Some("network"), "{round_trip_ms} ms: {peer:?}");
            assert!(peer.flow.bytes_per_s >= BYTES_PER_S * 9 / 10, "{round_trip_ms} ms: {peer:?}");
        }
    }
}

/// A lone voter commits without the network, so nothing else would slow its submitters down.
#[test]
fn learners_become_voters_although_the_load_of_a_lone_voter_exceeds_their_links() {
    let mut world = overloaded(50, true, small_messages());
    world.cx.plan.load.burst = 4;
    (1..3).for_each(|machine| world.kill(machine, "crash"));
    world.run_ms(3_000).unwrap();
    assert!(operator::force(&mut world, 0));
    step_until(&mut world, 20_000, |it| it.leader(0).is_some());
    let before = status(&world, 0).log_bytes;
    assert!(keeps_its_leader(&mut world, 2));
    let bytes_per_s = (status(&world, 0).log_bytes - before) as u64 / 2;
    assert!(bytes_per_s > BYTES_PER_S, "the load of {bytes_per_s} bytes/s fits the links");
    (1..3).for_each(|machine| world.start(machine));
    assert!(keeps_its_leader(&mut world, 60));
    assert_eq!(status(&world, 0).voters.len(), 3, "{:?}", status(&world, 0));
}

#[test]
fn read_barriers_complete_on_a_saturated_link() {
    let mut world = overloaded(50, true, small_messages());
    assert!(keeps_its_leader(&mut world, 3));
    for _ in 0..20 {
        (0..3).for_each(|machine| reads::start(&mut world, machine));
        assert!(keeps_its_leader(&mut world, 1));
        assert!(is_saturated(&world));
    }
    assert_eq!(world.count(Count::Read), 60);
}
