//! Whole processes: the streams that their callbacks see.

use std::time::{Duration, Instant};

use harness::cluster::{assert_same_streams, end_all, numbered, wait_for_a_leader, Shard};
use harness::SOON;
use mako_raft::helper::host::CallbackRole;
use mako_raft::ids::PartitionId;
use mako_raft::replica::Timing;
use mako_raft::runtime::{Refusal, Waited};

#[test]
fn a_shard_of_one_process_leads_at_once_and_delivers_its_own_logs() {
    let shard = Shard::new(1, 2);
    let nodes = shard.start_all();
    nodes[0].wait_gained();
    (0..100).for_each(|n| assert_eq!(nodes[0].submit(1, &numbered(1, n)), u64::from(n) + 1));
    let seen = nodes[0].witness.wait_delivered(1, 100);
    assert!(seen.iter().zip(0..).all(|(seen, n)| seen.log == numbered(1, n)));
    assert!(seen.iter().all(|seen| seen.role == CallbackRole::Leader));
    end_all(nodes);
}

#[test]
fn logs_of_four_partitions_arrive_everywhere_in_order_with_the_right_callback() {
    const PARTITIONS: u32 = 4;
    const LOGS: u32 = 3_000;
    let shard = Shard::new(3, PARTITIONS);
    let nodes = shard.start_all();
    nodes[0].wait_gained();
    std::thread::scope(|scope| {
        for partition in 0..PARTITIONS {
            let leader = &nodes[0];
            scope.spawn(move || {
                (0..LOGS)
                    .for_each(|n| assert!(leader.submit(partition, &numbered(partition, n)) > 0))
            });
        }
    });
    assert_same_streams(&nodes, PARTITIONS, LOGS as usize);
    for (index, node) in nodes.iter().enumerate() {
        let role = if index == 0 { CallbackRole::Leader } else { CallbackRole::Follower };
        for partition in 0..PARTITIONS {
            let seen = node.witness.wait_delivered(partition, LOGS as usize);
            assert!(seen.iter().all(|seen| seen.role == role));
            assert!(seen.iter().zip(0..).all(|(seen, n)| seen.log == numbered(partition, n)));
        }
    }
    (0..PARTITIONS).for_each(|p| assert_eq!(nodes[0].port(p).wait_idle(), Waited::Settled));
    assert_eq!(nodes[0].port(0).counters().queued_bytes, 0);
    end_all(nodes);
}

#[test]
fn a_long_log_is_joined_beside_small_ones_of_another_partition() {
    let shard = Shard::new(3, 2);
    let nodes = shard.start_all();
    nodes[0].wait_gained();
    let long: Vec<u8> = (0..20 << 20).map(|i: u32| (i >> 10) as u8).collect();
    nodes[0].submit(0, &long);
    nodes[0].submit(0, b"");
    (0..200).for_each(|n| assert!(nodes[0].submit(1, &numbered(1, n)) > 0));
    assert_same_streams(&nodes, 2, 2);
    for node in &nodes {
        let seen = node.witness.wait_delivered(0, 2);
        assert!(seen[0].log == long && seen[1].log.is_empty());
        node.witness.wait_delivered(1, 200);
    }
    end_all(nodes);
}

/// All waits are short against a minute, so these loops sleep only where looking on is dear, and
/// between ticks when nothing comes; and ticks are so far apart that what waits for one takes too
/// long here.
#[test]
fn loops_that_look_on_instead_of_sleeping_miss_no_log_no_tick_and_no_command() {
    let mut shard = Shard::new(3, 2);
    shard.adjust = |config| {
        config.busy_poll = Duration::from_secs(60);
        config.timing = Timing {
            tick_ms: 500,
            heartbeat_ms: 500,
            election_ms: 1_500,
            commit_wait_us: 0,
            ..config.timing
        };
    };
    let mut nodes = shard.start_all();
    nodes[0].wait_gained_with(3);
    let begun = Instant::now();
    for n in 0..200 {
        assert!(nodes[0].submit(0, &numbered(0, n)) > 0);
        assert_eq!(nodes[0].port(0).wait_idle(), Waited::Settled);
    }
    assert!(begun.elapsed() < SOON, "logs wait for ticks");
    assert_same_streams(&nodes, 1, 200);
    let begun = Instant::now();
    (0..100).for_each(|_| assert_eq!(nodes[1].runtime.status().expect("an answer").len(), 1));
    assert!(begun.elapsed() < SOON, "commands wait for ticks");
    nodes.remove(0).kill();
    let successor = wait_for_a_leader(&nodes);
    (200..300).for_each(|n| assert!(nodes[successor].submit(0, &numbered(0, n)) > 0));
    assert_same_streams(&nodes, 1, 300);
    end_all(nodes);
}

#[test]
fn a_blocked_callback_holds_up_its_own_partition_only() {
    let shard = Shard::new(1, 2);
    let node = shard.start(0);
    node.wait_gained();
    let (enters, release) = node.block(0);
    (0..10).for_each(|n| assert!(node.submit(0, &numbered(0, n)) > 0));
    enters.recv_timeout(SOON).unwrap();
    (0..1000).for_each(|n| assert!(node.submit(1, &numbered(1, n)) > 0));
    node.witness.wait_delivered(1, 1000);
    assert_eq!(node.port(0).outstanding(), 10);
    release.send(()).unwrap();
    node.witness.wait_delivered(0, 10);
    node.end();
}

#[test]
fn a_callback_that_panics_stops_the_replica_and_the_others_elect_a_leader() {
    let shard = Shard::new(3, 2);
    let others = [shard.start(1), shard.start(2)];
    let leader = shard.start(0);
    leader.wait_gained_with(3);
    leader.callbacks.partitions[&PartitionId(0)]
        .register(CallbackRole::Leader, Box::new(|_| panic!("as a test wants it")));
    leader.submit(0, b"poison");
    wait_for_a_leader(&others);
    assert_eq!(leader.port(1).submit(b"late"), Err(Refusal::Stopped));
    let reason = leader.runtime.failure().expect("it stopped itself");
    assert!(reason.contains("partition 0") && reason.contains("slot 1"), "{reason}");
    leader.runtime.shutdown().unwrap();
    let counters = leader.port(0).counters();
    assert_eq!((counters.lost, counters.outstanding), (1, 0), "its logs are settled as lost");
    others.into_iter().for_each(|node| drop(node.runtime.shutdown()));
}
