//! Startup, normal operation and shutdown.

use std::thread::sleep;
use std::time::Instant;

use super::{ALL, LOG_BYTES, SECOND};
use crate::node::checker::{check_complete, check_history};
use crate::node::{Cluster, Shape};

cases! {
    steady,
    two_shards,
    any_start_order,
    a_late_replica_is_waited_for,
    early_submissions_are_kept,
    action_1_leaves_the_first_campaign_to_others,
    learner,
    second_life,
    shutdown_in_any_order,
    shutdown_without_peers,
    shutdown_without_setup,
    simple_callbacks,
    par_id_callbacks,
}

/// Mako's normal run: the first process leads, and all deliver what it submits to each partition.
#[track_caller]
fn replicate(cluster: &Cluster, logs: u64) {
    replicate_on_threads(cluster, logs, 1);
}

#[track_caller]
fn replicate_on_threads(cluster: &Cluster, logs: u64, threads: u64) {
    cluster.await_elections(0, &[1]);
    cluster.submit_on_threads(0, logs, LOG_BYTES, threads);
    cluster.await_calls(&cluster.everyone(), logs * threads);
    for partition in 0..cluster.shape().partitions {
        cluster[0].run(&format!("wait {partition}"));
        cluster[0].expect(&format!("outstanding {partition}"), "0");
    }
}

fn steady() {
    let cluster = Cluster::start(Shape::default());
    replicate_on_threads(&cluster, 2_000, 2);
    cluster[0].expect("epoch", "0");
    cluster[0].run("set_epoch");
    cluster[0].run("set_epoch 6");
    cluster[0].run("set_epoch -1");
    cluster[0].expect("epoch", "7");
    cluster[0].run("stats 3");
    let [localhost, p1, p2] = [0, 1, 2].map(|i| cluster.address(i));
    cluster[0].expect(&format!("nc {localhost}"), "0");
    let hosts = format!("hosts localhost={localhost} p1={p1} p2={p2}");
    cluster[0].expect(&format!("hosts {}", cluster.topology_file().display()), &hosts);
    cluster[1].expect("elections", "[]");
    cluster[2].expect("elections", "[]");
    assert_eq!(cluster.shut_down_and_check(ALL)[0].total(), 3 * 4_000);
}

fn two_shards() {
    let second = Shape { shard: 1, partitions: 6, ..Shape::default() };
    let mut clusters = [Shape::default(), second].map(Cluster::new);
    for cluster in &mut clusters {
        cluster.launch_all();
    }
    for cluster in &clusters {
        replicate(cluster, 1_000);
    }
    for cluster in &clusters {
        cluster.shut_down_and_check(ALL);
    }
}

fn any_start_order() {
    let mut cluster = Cluster::new(Shape::default());
    // The contract allows processes to start seconds apart.
    for i in [2, 1] {
        cluster.launch(i);
        sleep(2 * SECOND);
    }
    let began = Instant::now();
    cluster.launch(0);
    replicate(&cluster, 500);
    assert!(began.elapsed() < 5 * SECOND, "the designated leader took too long to lead");
    cluster[1].expect("elections", "[]");
    cluster[2].expect("elections", "[]");
    cluster.shut_down_and_check(ALL);
}

fn a_late_replica_is_waited_for() {
    let mut cluster = Cluster::new(Shape::default());
    cluster.launch(0);
    cluster.launch(1);
    cluster.submit_all(0, 500, LOG_BYTES);
    cluster[0].await_log("start process p2, or check the addresses", 30 * SECOND);
    cluster[0].expect("elections", "[]");
    cluster.launch(2);
    cluster.await_elections(0, &[1]);
    cluster.await_calls(ALL, 500);
    cluster.submit_all(0, 500, LOG_BYTES);
    cluster.await_calls(ALL, 1_000);
    cluster.shut_down_and_check(ALL);
}

fn early_submissions_are_kept() {
    let mut cluster = Cluster::new(Shape::default());
    cluster.launch(0);
    cluster.submit_all(0, 100, LOG_BYTES);
    cluster[0].expect("outstanding 0", "100");
    cluster.launch(1);
    cluster.launch(2);
    cluster.await_calls(ALL, 100);
    cluster.shut_down_and_check(ALL);
}

fn action_1_leaves_the_first_campaign_to_others() {
    let settings = "form_wait_ms: 500\npreferred_leader: none".to_owned();
    let mut cluster = Cluster::new(Shape { settings, ..Shape::default() });
    cluster.launch_with_action(0, 1);
    cluster.launch(1);
    cluster.launch(2);
    let leader = cluster.await_new_leader(ALL);
    assert_ne!(leader, 0, "the process with action 1 campaigned first");
    cluster.submit_all(leader, 10, LOG_BYTES);
    cluster.await_calls(ALL, 10);
    cluster.shut_down_and_check(ALL);
}

fn learner() {
    // Mako's files for Paxos work unchanged.
    let shape = Shape { has_learner: true, mode: "multi_paxos", ..Shape::default() };
    let mut cluster = Cluster::start(shape);
    replicate(&cluster, 500);
    cluster.await_voters();
    cluster[1].kill();
    cluster.submit_all(0, 100, LOG_BYTES);
    cluster.await_calls(&[0, 2, 3], 600);

    // The leader and the learner are not a quorum, so nothing may happen during the sleep.
    cluster[2].kill();
    cluster.submit_all(0, 1, LOG_BYTES);
    sleep(3 * SECOND / 2);
    cluster[3].expect("calls 0", "600");
    cluster[3].expect("elections", "[]");
    cluster.shut_down(&[3]);
    cluster.shut_down(&[0]);
    check_complete(&cluster.histories(&[2, 3])).unwrap();
}

fn second_life() {
    let mut cluster = Cluster::start(Shape::default());
    replicate(&cluster, 300);
    cluster.shut_down_and_check(ALL);
    // Only the election callback survives a shutdown. Slots begin at 1 again.
    for i in [2, 0, 1] {
        cluster.begin_incarnation(i, 0);
    }
    replicate(&cluster, 200);
    assert_eq!(cluster.shut_down_and_check(ALL)[0].total(), 3 * 200);
}

fn shutdown_in_any_order() {
    let cluster = Cluster::start(Shape::default());
    replicate(&cluster, 100);
    cluster.shutdown_step("shutdown", ALL, 12 * SECOND);
    cluster.shut_down_within(ALL, 2 * SECOND);
    cluster.shut_down_within(ALL, 2 * SECOND);
    check_complete(&cluster.histories(ALL)).unwrap();
    cluster[0].expect("elections", "[1]");
}

fn shutdown_without_peers() {
    let mut cluster = Cluster::start(Shape::default());
    replicate(&cluster, 100);
    cluster[1].kill();
    cluster[2].kill();
    cluster.submit_all(0, 5, LOG_BYTES);
    cluster.shut_down(&[0]);
    check_history(&cluster.history(0)).unwrap();

    let mut never_connected = Cluster::new(Shape { shard: 1, ..Shape::default() });
    never_connected.launch(1);
    never_connected.shut_down(&[1]);
}

fn shutdown_without_setup() {
    let mut cluster = Cluster::new(Shape::default());
    cluster[0].spawn();
    // The timeout below must not include the start of the process.
    cluster[0].expect("elections", "[]");
    cluster.shut_down_within(&[0], SECOND);
    cluster[0].expect("outstanding 0", "-1");
    cluster[0].run("submit_raw 0 early");
    cluster[0].expect("epoch", "0");
    cluster[0].run("stats 4");
    assert_ne!(cluster[0].ask("setup2 0 0"), "0", "setup2 succeeded without setup");
}

fn simple_callbacks() {
    let cluster = Cluster::start(Shape { callbacks: "simple", ..Shape::default() });
    replicate(&cluster, 200);
    cluster.shut_down_and_check(ALL);
}

fn par_id_callbacks() {
    let cluster = Cluster::start(Shape { callbacks: "par_id", ..Shape::default() });
    replicate(&cluster, 200);
    cluster.shut_down_and_check(ALL);
}
