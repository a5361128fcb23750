//! A host that executes first and declares nothing, after one of its logs was lost or dropped.

use mako_raft::ffi::mako_raft_status::{MAKO_RAFT_LOST, MAKO_RAFT_OK};

use super::{ALL, LOG_BYTES, SECOND};
use crate::harness::wait;
use crate::node::{Cluster, Shape};

cases! {
    early_logs_of_a_restarted_process_are_lost,
    early_logs_of_a_host_that_applies_after_the_commit_are_kept,
    nothing_is_committed_after_a_dropped_log,
    the_status_names_the_remedy_if_no_host_may_execute,
    a_follower_drops_logs_and_continues,
}

fn start(settings: &str) -> Cluster {
    let shape = Shape { partitions: 1, settings: settings.to_owned(), ..Shape::default() };
    let cluster = Cluster::start(shape);
    cluster.submit_all(0, 100, LOG_BYTES);
    cluster.await_calls(ALL, 100);
    cluster[0].expect("wait_status 0", &(MAKO_RAFT_OK as i32).to_string());
    cluster.await_voters();
    cluster
}

/// Restarts the designated process, which submits 5 logs before it can hear of the shard's history.
fn restart_eagerly(cluster: &mut Cluster) {
    cluster[0].kill();
    cluster.await_new_leader(&[1, 2]);
    set_followers_frozen(cluster, true);
    cluster.launch(0);
    cluster.submit_all(0, 5, LOG_BYTES);
    cluster[0].expect("outstanding 0", "5");
    set_followers_frozen(cluster, false);
}

pub(super) fn set_followers_frozen(cluster: &mut Cluster, is_frozen: bool) {
    for i in [1, 2] {
        cluster[i].set_frozen(is_frozen);
    }
}

fn early_logs_of_a_restarted_process_are_lost() {
    let mut cluster = start("");
    restart_eagerly(&mut cluster);
    wait::until("their outcome", 30 * SECOND, || cluster[0].number("outstanding 0") == 0);
    cluster[0].expect("wait_status 0", &(MAKO_RAFT_LOST as i32).to_string());
    cluster.await_status(4, "diverged");

    let leader = cluster.await_new_leader(&[1, 2]);
    cluster.submit_all(leader, 1, LOG_BYTES);
    cluster.await_calls(ALL, 101);
    cluster[0].expect("elections", "[]");
    assert!(cluster[0].ask("shutdown").starts_with("2 "), "the shutdown hid the lost logs");
    assert_eq!(cluster.shut_down_and_check(&[1, 2])[0].total(), 101);
}

fn early_logs_of_a_host_that_applies_after_the_commit_are_kept() {
    let mut cluster = start("on_step_down: saves_as_leader");
    restart_eagerly(&mut cluster);
    cluster.await_calls(ALL, 105);
    cluster[0].expect("wait_status 0", &(MAKO_RAFT_OK as i32).to_string());
    cluster.await_status(0, "");
}

fn nothing_is_committed_after_a_dropped_log() {
    let mut cluster = start("queue_bytes: 64KiB\nsubmit_wait_ms: 300");
    set_followers_frozen(&mut cluster, true);
    // The seventh log finds the queue full. The small ones would still fit.
    cluster.submit_all(0, 7, 10_000);
    cluster[0].await_log("the queue stayed full", 10 * SECOND);
    cluster.submit_all(0, 3, 100);
    cluster.await_elections(0, &[1, 0]);
    set_followers_frozen(&mut cluster, false);

    let leader = cluster.await_new_leader(&[1, 2]);
    cluster.submit_all(0, 3, 100);
    cluster.submit_all(leader, 1, LOG_BYTES);
    cluster[leader].run("wait 0");
    cluster.await_equal(ALL);
    cluster.await_status(4, "diverged");
    cluster[0].expect("elections", "[1 0]");
    let calls = &cluster.shut_down_and_check(ALL)[1].calls[&0];
    let sequences = calls.iter().filter(|call| call.run == calls[0].run).map(|call| call.sequence);
    assert!(sequences.clone().eq(1..=sequences.count() as u64), "the logs have a gap");
}

fn the_status_names_the_remedy_if_no_host_may_execute() {
    let mut cluster = start("max_log_bytes: 1KiB\npreferred_leader: none");
    let mut left = ALL.to_vec();
    while !left.is_empty() {
        let leader = cluster.await_new_leader(&left);
        cluster.submit_all(leader, 1, 2_000);
        cluster.await_elections(leader, &[1, 0]);
        left.retain(|&i| i != leader);
    }
    cluster.await_status(1, "restart a replica whose database has diverged");

    cluster[1].kill();
    cluster.launch(1);
    cluster.await_elections_within(1, &[1], 30 * SECOND);
    cluster.submit_all(1, 1, LOG_BYTES);
    cluster.await_calls(ALL, 101);
}

fn a_follower_drops_logs_and_continues() {
    let mut cluster = start("");
    for i in [1, 2] {
        cluster.submit_all(i, 3, LOG_BYTES);
    }
    cluster[0].kill();
    let leader = cluster.await_new_leader(&[1, 2]);
    cluster.submit_all(leader, 1, LOG_BYTES);
    cluster.await_calls(&[1, 2], 101);
}
