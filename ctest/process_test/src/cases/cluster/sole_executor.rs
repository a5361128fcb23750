//! A program with Mako's own startup, which has called `mako_raft_declare_sole_executor`.

use std::net::TcpListener;

use super::lost_logs::set_followers_frozen;
use super::{ALL, LOG_BYTES, SECOND};
use crate::harness::wait;
use crate::node::{Cluster, Node, Shape};

cases! {
    a_failed_start_ends_the_program,
    a_stall_does_not_depose_the_sole_executor,
    a_restarted_sole_executor_exits,
    a_sole_executor_exits_after_a_dropped_log,
    a_sole_executor_that_has_never_led_exits_after_a_lost_log,
    an_orderly_run_of_a_sole_executor_exits_with_0,
    declared_election_codes_are_only_a_default,
}

fn shape(settings: &str) -> Shape {
    Shape { settings: settings.to_owned(), has_sole_executor: true, ..Shape::default() }
}

fn start(settings: &str) -> Cluster {
    let cluster = Cluster::start(shape(settings));
    cluster.submit_all(0, 100, LOG_BYTES);
    cluster.await_calls(ALL, 100);
    cluster.await_voters();
    cluster
}

#[track_caller]
fn await_failure(node: &mut Node, cause: &str) {
    assert_eq!(node.await_exit(20 * SECOND).code(), Some(1));
    let log = node.log();
    let mut lines = log.lines().filter(|line| line.contains("exiting with status 1"));
    assert!(lines.next_back().is_some_and(|line| line.contains(cause)), "no {cause:?} in {log}");
}

/// Neither the filter for messages nor the program's exit handlers may get in the way.
fn spawn_quietly(node: &mut Node) {
    node.set_environment(vec![("RUST_LOG".into(), "off".into())]);
    node.spawn();
    node.run("hang_at_exit");
    node.expect("sole_executor", "0");
}

fn a_failed_start_ends_the_program() {
    let mut cluster = Cluster::new(shape("tick_mss: 10"));
    spawn_quietly(&mut cluster[1]);
    cluster[1].begin(&cluster.setup_command(1));
    await_failure(&mut cluster[1], "tick_mss");

    let mut cluster = Cluster::new(shape(""));
    let port = cluster.port(0);
    let _listener = TcpListener::bind((cluster.address(0), port)).unwrap();
    spawn_quietly(&mut cluster[0]);
    cluster[0].expect(&cluster.setup_command(0), "sites s102 s101 s100");
    cluster[0].begin("setup2 0 0");
    await_failure(&mut cluster[0], &port.to_string());
}

fn a_stall_does_not_depose_the_sole_executor() {
    let mut cluster = start("");
    cluster.await_status(0, "Failure tolerance: 0");
    let (code, text) = cluster.status(&["--can-stop", "localhost"]);
    assert!(code != 0 && text.contains("no other process"), "{text}");
    for round in 1..=3 {
        cluster[0].set_frozen(true);
        let has_noticed = |i: usize| cluster[i].log().matches("no leader in term").count() >= round;
        wait::until("both followers", 20 * SECOND, || has_noticed(1) && has_noticed(2));
        if round == 1 {
            cluster.await_status(1, "only process localhost can execute");
        }
        cluster[0].set_frozen(false);
        cluster.submit_all(0, 100, LOG_BYTES);
        cluster.await_calls(ALL, 100 + 100 * round as u64);
    }
    for (i, elections) in ["[1]", "[]", "[]"].into_iter().enumerate() {
        cluster[i].expect("elections", elections);
    }
    cluster.shut_down_and_check(ALL);
}

fn a_restarted_sole_executor_exits() {
    let mut cluster = start("");
    cluster[0].kill();
    set_followers_frozen(&mut cluster, true);
    cluster.launch(0);
    cluster.submit_all(0, 5, LOG_BYTES);
    set_followers_frozen(&mut cluster, false);
    await_failure(&mut cluster[0], "the logs of an earlier run");
    cluster.await_status(1, "stop all processes");
    assert_eq!(cluster.shut_down_and_check(&[1, 2])[0].total(), 3 * 100);
}

fn a_sole_executor_exits_after_a_dropped_log() {
    let mut cluster = start("queue_bytes: 64KiB\nsubmit_wait_ms: 300");
    // A follower only counts them.
    cluster.submit_all(1, 1, LOG_BYTES);
    set_followers_frozen(&mut cluster, true);
    cluster[0].begin("submit 0 7 10000");
    await_failure(&mut cluster[0], "the queue stayed full");
}

fn a_sole_executor_that_has_never_led_exits_after_a_lost_log() {
    for ending in ["shutdown", "return_from_main"] {
        let mut cluster = Cluster::new(shape(""));
        cluster.launch(0);
        cluster[0].run("submit 0 5 300");
        cluster[0].begin(ending);
        await_failure(&mut cluster[0], "5 executed logs were lost");
    }
}

/// Mako's followers leave at the first end signal, and its threads submit until they have ended.
fn an_orderly_run_of_a_sole_executor_exits_with_0() {
    let mut cluster = start("");
    cluster[0].run("submit_raw 0");
    cluster[0].run("wait 0");
    for i in [1, 2] {
        cluster[i].await_calls(0, 101, 10 * SECOND);
    }
    cluster.shut_down(&[1, 2]);
    for command in ["submit_raw 1", "submit_raw 2", "tls_submit 0"] {
        cluster[0].run(command);
    }
    cluster.shut_down(&[0]);
    cluster[0].run("tls_submit 1");
    for &i in ALL {
        cluster[i].begin("return_from_main");
        assert!(cluster[i].await_exit(20 * SECOND).success());
    }
}

fn declared_election_codes_are_only_a_default() {
    for (settings, code) in [("", 7), ("election_codes: {first: 8}", 8)] {
        let mut cluster = Cluster::new(Shape { voters: 1, ..shape(settings) });
        cluster[0].spawn();
        cluster[0].run("elections_on");
        cluster[0].expect("sole_executor {first: 3}", "1");
        cluster[0].expect("sole_executor {first: 7, lost: null}", "0");
        // The declaration outlasts a shutdown.
        for _ in 0..2 {
            cluster.begin_incarnation(0, 0);
            cluster[0].expect("sole_executor", "2");
            cluster.await_elections(0, &[code]);
            cluster.shut_down(&[0]);
        }
    }
}
