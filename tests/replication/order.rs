//! Which logs arrive where, in which order, and when.

use harness::replicas::{Cluster, P0, P1};
use mako_raft::ids::{ProcessId, Time};
use mako_raft::replica::Timing;

#[test]
fn a_learner_receives_everything_and_a_long_log_arrives_whole() {
    let mut cluster = Cluster::formed();
    cluster.start(3);
    let long: Vec<u8> = (0..=255u8).cycle().take(3_000_000).collect();
    let host = cluster.host(0);
    host.submit_long(P1, &long);
    cluster.submit(0, P0, &[b"beside"]);
    cluster.run_ms(1_000);
    for process in 0..4 {
        assert_eq!(cluster.streams(process)[&P1], [(1, long.clone())]);
        assert_eq!(cluster.streams(process)[&P0].len(), 1);
    }
    assert_eq!(cluster.hosts[&0].replica.status().learners, [ProcessId(3)]);
}

#[test]
fn small_logs_of_another_partition_pass_a_log_of_fifty_megabytes() {
    let mut cluster = Cluster::formed();
    let host = cluster.host(0);
    // All of it waits already, and is more than may be in flight.
    let long = vec![7; 50_000_000];
    host.submit_long(P1, &long);
    (0..20).for_each(|_| cluster.submit(0, P0, &[b"beside"]));
    cluster.run_ms(1_000);
    for process in 0..3 {
        let order = &cluster.hosts[&process].order;
        assert_eq!(*order, [vec![P0; 20], vec![P1]].concat(), "process {process}");
    }
}

#[test]
fn a_late_third_replica_is_admitted_and_then_votes() {
    let mut cluster = Cluster::new();
    cluster.start(0);
    cluster.start(1);
    cluster.run_ms(500);
    cluster.submit(0, P0, &[b"before"]);
    cluster.run_ms(100);
    cluster.start(2);
    cluster.run_ms(1_000);
    assert_eq!(cluster.streams(2)[&P0], [(1, b"before".to_vec())]);
    cluster.kill(1);
    cluster.submit(0, P0, &[b"after"]);
    cluster.run_ms(300);
    assert_eq!(cluster.streams(2)[&P0].len(), 2);
}

#[test]
fn a_commit_index_waits_for_the_next_log_while_logs_come_closely_and_is_told_when_none_comes() {
    let mut cluster = Cluster::formed();
    let wait_us = Timing::default().commit_wait_us;
    // A turn of the leader's loop so many microseconds later, with a log or without; then whether a
    // commit index waits.
    let turn = |cluster: &mut Cluster, later_us: u64, log: Option<&[u8]>| {
        cluster.now = Time(cluster.now.0 + later_us);
        let now = cluster.now;
        cluster.host(0).replica.begin_turn(now);
        log.into_iter().for_each(|log| cluster.submit(0, P0, &[log]));
        cluster.settle();
        cluster.hosts[&0].replica.commit_due()
    };
    let delivered = |cluster: &Cluster| [0, 1, 2].map(|p| cluster.hosts[&p].count());

    assert_eq!(turn(&mut cluster, 0, Some(b"a log of its own")), None);
    assert_eq!(delivered(&cluster), [1, 1, 1]);
    turn(&mut cluster, wait_us / 2, Some(b"the next, close behind it"));
    let due = Time(cluster.now.0 + wait_us / 2 + wait_us);
    assert_eq!(turn(&mut cluster, wait_us / 2, Some(b"and another")), Some(due));
    assert_eq!(delivered(&cluster), [3, 2, 2], "the leader's host is told at once");
    turn(&mut cluster, wait_us / 2, Some(b"which tells of the one before"));
    assert_eq!(delivered(&cluster), [4, 3, 3]);
    turn(&mut cluster, wait_us - 1, None);
    assert_eq!(delivered(&cluster), [4, 3, 3], "not yet");
    assert_eq!(turn(&mut cluster, 1, None), None);
    assert_eq!(delivered(&cluster), [4, 4, 4], "none came");
    assert_eq!(turn(&mut cluster, 1, Some(b"a new beginning")), None);
    assert_eq!(delivered(&cluster), [5, 5, 5]);

    turn(&mut cluster, 1, Some(b"close again"));
    turn(&mut cluster, 1, Some(b"the last"));
    assert_eq!(delivered(&cluster), [7, 6, 6]);
    cluster.host(0).replica.say_goodbye();
    cluster.settle();
    assert_eq!(delivered(&cluster), [7, 7, 7], "who leaves lets nobody wait");
    assert_eq!(turn(&mut cluster, 1, None), None);
}
