//! The bound of the log in memory (`raft.log_memory_bytes`), and for whom it is kept.

use std::collections::BTreeMap;

use harness::replicas::{Cluster, Disk, P0};
use mako_raft::ids::ProcessId;
use mako_raft::replica::Limits;

#[test]
fn with_a_log_at_its_bound_room_is_made_as_fast_as_the_others_deliver() {
    let limit = 64 << 10;
    let mut cluster =
        Cluster::formed_within(Limits { log_memory_bytes: limit, ..Limits::default() });
    // A quarter of the log each tick, five ticks between two heartbeats.
    let log = vec![7; limit / 4 - 500];
    for submitted in 1..=100 {
        cluster.submit(0, P0, &[&log]);
        cluster.run_ms(10);
        let delivered = cluster.hosts[&0].count();
        assert_eq!(delivered, submitted, "{:?}", cluster.hosts[&0].replica.status());
    }
    assert!(cluster.hosts[&0].replica.status().log_bytes <= limit);
}

/// A leader with its log on disk keeps nothing for others. Those whose log is in memory wait for
/// its word all the same.
#[test]
fn logs_in_memory_are_bounded_beside_a_leader_with_its_log_on_disk() {
    let limit = 256 << 10;
    let limits = Limits { log_memory_bytes: limit, ..Limits::default() };
    let mut cluster =
        Cluster { limits, disks: BTreeMap::from([(0, Disk::default())]), ..Cluster::new() };
    (0..3).for_each(|process| cluster.start(process));
    cluster.run_ms(500);
    let log = vec![7; 10 << 10];
    for submitted in 1..=200 {
        cluster.submit(0, P0, &[&log]);
        cluster.run_ms(50);
        let states: Vec<_> = cluster.hosts.values().map(|host| host.replica.status()).collect();
        assert!(
            states.iter().all(|status| status.log_bytes <= limit),
            "after {submitted}: {states:?}"
        );
    }
    assert!(
        cluster.hosts.values().all(|host| host.count() == 200),
        "and nobody was refused anything"
    );
    // One that is back with nothing gets all of it from that disk, and does not keep it.
    cluster.kill(2);
    cluster.run_ms(500);
    cluster.start(2);
    cluster.run_ms(1_000);
    let host = &cluster.hosts[&2];
    assert_eq!(host.count(), 200);
    assert!(host.replica.status().log_bytes <= limit, "{:?}", host.replica.status());
}

#[test]
fn a_connection_that_ends_does_not_end_the_wait_for_its_member() {
    let mut cluster =
        Cluster::formed_within(Limits { log_memory_bytes: 64 << 10, ..Limits::default() });
    let log = [7; 1_000];
    let load = |cluster: &mut Cluster| {
        for _ in 0..100 {
            cluster.submit(0, P0, &[&log]);
            cluster.run_ms(10);
        }
    };
    load(&mut cluster);
    let had = cluster.hosts[&1].replica.status().last;
    assert!(cluster.hosts[&0].replica.status().first_in_memory.0 > 1, "the log is at its bound");
    // Its line is down; the process lives.
    cluster.cut(&[(0, 1), (1, 2)]);
    for (of, peer) in [(0, 1), (2, 1), (1, 0), (1, 2)] {
        cluster.host(of).replica.peer_down(ProcessId(peer));
    }
    load(&mut cluster);
    let status = cluster.hosts[&0].replica.status();
    assert!(
        status.first_in_memory.0 <= had.0 + 1,
        "cut behind {had} within a second: {}",
        status.first_in_memory
    );
}
