//! Members that come back: with nothing, with their log on disk, or with an older copy of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use harness::cluster::{assert_same_streams, end_all, numbered, Node, Shard, Witness};
use harness::replicas::{Cluster, Disk, P0};
use harness::SOON;
use mako_raft::helper::host::CallbackRole;
use mako_raft::runtime::{Bound, Storage};

#[test]
fn a_process_that_comes_back_without_memory_is_rebuilt() {
    let shard = Shard::new(3, 1);
    let mut nodes = shard.start_all();
    nodes[0].wait_gained();
    (0..300).for_each(|n| assert!(nodes[0].submit(0, &numbered(0, n)) > 0));
    nodes.pop().expect("three").kill();
    (300..400).for_each(|n| assert!(nodes[0].submit(0, &numbered(0, n)) > 0));
    nodes.push(shard.start(2));
    assert_same_streams(&nodes, 1, 400);
    end_all(nodes);
}

#[test]
fn a_process_knows_without_its_loop_whether_its_database_has_all_logs() {
    let mut shard = Shard::new(3, 1);
    shard.adjust = |config| config.limits.log_memory_bytes = 64 << 10;
    let mut nodes = shard.start_all();
    nodes[0].wait_gained();
    nodes.pop().expect("three").kill();
    (0..400).for_each(|n| assert!(nodes[0].submit(0, &numbered(0, n)) > 0));
    assert_same_streams(&nodes, 1, 400);
    // Those fill the log, so that there is no room for this one before it is cut.
    assert!(nodes[0].submit(0, &numbered(0, 400)) > 0);
    assert_same_streams(&nodes, 1, 401);
    let config = shard.config(2);
    let storage = Storage::open(&config).unwrap();
    let witness = Arc::new(Witness::default());
    let callbacks = witness.callbacks(1);
    let (runtime, threads) = Bound::new(config, storage, &callbacks).unwrap().split();
    let returned = Node { runtime, witness, callbacks };
    assert_eq!(returned.port(0).has_complete_database(), None, "it has met nobody");
    returned.runtime.start(threads).unwrap();
    let deadline = Instant::now() + SOON;
    while returned.port(0).has_complete_database().is_none() {
        assert!(Instant::now() < deadline, "it never learns what it lacks");
        std::thread::yield_now();
    }
    assert_eq!(
        returned.port(0).has_complete_database(),
        Some(false),
        "the log was cut before it came"
    );
    nodes.iter().for_each(|node| assert_eq!(node.port(0).has_complete_database(), Some(true)));
    returned.kill();
    assert_eq!(returned.port(0).has_complete_database(), Some(false), "known after its end too");
    end_all(nodes);
}

#[test]
fn durable_processes_that_all_stopped_go_on_and_replay_what_their_former_runs_executed() {
    let mut shard = Shard::new(3, 2);
    let place = tempfile::tempdir().unwrap();
    shard.disk = Some(place.path().into());
    let nodes = shard.start_all();
    nodes[0].wait_gained();
    (0..300).for_each(|n| assert!(nodes[0].submit(n % 2, &numbered(n % 2, n)) > 0));
    assert_same_streams(&nodes, 2, 150);
    nodes.into_iter().for_each(|node| node.kill());

    let nodes = shard.start_all();
    nodes[0].wait_gained();
    (300..400).for_each(|n| assert!(nodes[0].submit(n % 2, &numbered(n % 2, n)) > 0));
    assert_same_streams(&nodes, 2, 200);
    let seen = nodes[0].witness.wait_delivered(1, 200);
    assert!(seen.iter().zip(0..).all(|(seen, n)| seen.log == numbered(1, 2 * n + 1)));
    assert!(
        seen[..150].iter().all(|seen| seen.role == CallbackRole::Follower),
        "another run executed them"
    );
    assert!(seen[150..].iter().all(|seen| seen.role == CallbackRole::Leader));
    end_all(nodes);
}

/// An older copy of its data directory, or a power cut where nothing was synced. That the leader's
/// own log is in memory says nothing of what others may come back with.
#[test]
fn a_leader_with_its_log_in_memory_asks_anew_what_a_member_has_that_comes_back_from_a_disk() {
    let mut cluster = Cluster { disks: BTreeMap::from([(2, Disk::default())]), ..Cluster::new() };
    (0..3).for_each(|process| cluster.start(process));
    cluster.run_ms(500);
    (0..20).for_each(|_| cluster.submit(0, P0, &[b"log"]));
    cluster.run_ms(200);
    cluster.kill(2);
    cluster.run_ms(100);
    cluster.disks[&2].keep_first(10);
    cluster.start(2);
    cluster.run_ms(1_000);
    assert_eq!(cluster.hosts[&2].count(), 20);
}
