//! What callbacks receive, what they may call, and what happens if they block or throw.

use std::os::unix::process::ExitStatusExt as _;
use std::time::Instant;

use rustix::process::Signal;

use super::{ALL, LOG_BYTES, SECOND};
use crate::node::checker::{check_agreement, check_complete, check_history};
use crate::node::{Cluster, Node, Shape};

cases! {
    mako_model,
    mako_model_with_late_end_signals,
    big_logs_beside_small_ones,
    huge_log,
    longest_log,
    submission_inside_callbacks,
    blocking_callback_delays_nobody_else,
    throwing_callback_ends_the_process,
    throwing_election_and_leader_callbacks_end_the_process,
    calls_inside_callbacks_are_refused,
    thread_local_destructor_and_late_submissions,
    stuck_callback_is_left_alone,
    full_queue_waits_then_refuses,
    several_submitters_of_one_partition,
}

const STANDARD_EXCEPTION: &str = "the test asked for this exception";
const OTHER_EXCEPTION: &str = "not a std::exception";

#[track_caller]
fn converge_and_check(cluster: &Cluster) {
    cluster.await_equal(ALL);
    cluster.shut_down_and_check(ALL);
}

fn mako_model() {
    run_mako_model(3);
}

fn mako_model_with_late_end_signals() {
    run_mako_model(1);
}

/// The leader sends transactions, markers, no-ops and end signals as Mako does. Followers replay or
/// queue the logs, and shut down before the leader, at their first end signal. By then, the end
/// signals of `ended` partitions have committed. The others are lost, because no majority is left.
fn run_mako_model(ended: usize) {
    const LOGS: u64 = 3 * (400 + 1 + 1);
    let cluster = Cluster::start(Shape { callbacks: "model", ..Shape::default() });
    for epoch in 0..3 {
        if epoch == 1 {
            // A callback returns the timestamp times 10, which wraps at 2^32 in this epoch.
            cluster[0].run("timestamp 429496500");
        }
        cluster.submit_all(0, 400, LOG_BYTES);
        for partition in 0..3 {
            cluster[0].run(&format!("submit_raw {partition} ad"));
        }
        let noops = if epoch == 1 { "noops_mark" } else { "noops_all" };
        cluster[0].run(&format!("{noops} {epoch}"));
    }
    cluster.await_calls(ALL, LOGS);
    let ends = [1, 2].map(|i| (i, cluster[i].begin("await_first_end 20000")));
    for partition in 0..ended {
        cluster[0].run(&format!("submit_raw {partition}"));
        cluster[0].await_calls(partition, LOGS + 1, 20 * SECOND);
    }
    for (i, pending) in ends {
        assert_eq!(cluster[i].finish(pending, 25 * SECOND), "ok", "no end signal arrived");
    }
    cluster.shut_down(&[1, 2]);
    for partition in ended..3 {
        cluster[0].run(&format!("submit_raw {partition}"));
    }
    cluster.shut_down(&[0]);

    let histories = cluster.histories(ALL);
    for history in &histories {
        check_history(history).unwrap();
        check_agreement(&histories[0], history).unwrap();
    }
    assert_eq!(histories[0].total() as u64, 3 * LOGS + ended as u64);
    for i in [1, 2] {
        let summary = cluster[i].ask("model");
        let count = |name| {
            let word = summary.split(' ').skip_while(|&word| word != name).nth(1);
            word.and_then(|word| word.parse::<u64>().ok()).expect(&summary)
        };
        assert_eq!(["errors", "noops", "markers"].map(count), [0, 9, 9], "{summary}");
        assert!(count("queued") > 0, "the model never used its queue: {summary}");
        // Every transaction was replayed or is still queued.
        assert_eq!(count("replayed") + count("queued") - count("drained"), 3_600, "{summary}");
    }
}

fn big_logs_beside_small_ones() {
    let cluster = Cluster::start(Shape::default());
    let big = cluster[0].begin("submit 0 3 50380812");
    for partition in [1, 2] {
        cluster[0].run_within(&format!("submit {partition} 300 300"), 30 * SECOND);
    }
    for partition in [1, 2] {
        cluster[0].await_calls(partition, 300, 30 * SECOND);
    }
    assert_eq!(cluster[0].finish(big, 60 * SECOND), "ok");
    for &i in ALL {
        cluster[i].await_calls(0, 3, 60 * SECOND);
    }
    converge_and_check(&cluster);
}

fn huge_log() {
    replicate_one_large_log(200 << 20);
}

/// Needs about 7 GiB of memory, so ctest does not run it.
fn longest_log() {
    replicate_one_large_log(1 << 30);
}

/// The log and the small ones after it arrive everywhere, and cause no election.
fn replicate_one_large_log(bytes: usize) {
    let (cluster, timeout) = (Cluster::start(Shape::default()), 120 * SECOND);
    cluster[0].run_within(&format!("submit 1 1 {bytes}"), timeout);
    cluster[0].run_within("submit 1 10 100", timeout);
    for &i in ALL {
        cluster[i].await_calls(1, 11, timeout);
    }
    cluster[0].expect("elections", "[1]");
    converge_and_check(&cluster);
}

fn submission_inside_callbacks() {
    let settings = "queue_bytes: 64KiB\nsubmit_wait_ms: 3000".to_owned();
    let cluster = Cluster::start(Shape { settings, ..Shape::default() });
    // 4000 logs of 64 bytes overfill the queue. A callback that waited for space would deadlock.
    cluster[0].run("behave 0 5 submit 4000");
    cluster.submit_all(0, 10, LOG_BYTES);
    cluster[0].await_calls(0, 4_010, 20 * SECOND);
    cluster.await_calls(ALL, 10);
    converge_and_check(&cluster);
}

fn blocking_callback_delays_nobody_else() {
    let (cluster, block) = (Cluster::start(Shape::default()), 4 * SECOND);
    for &i in ALL {
        cluster[i].run(&format!("behave 0 3 block {}", block.as_millis()));
    }
    let began = Instant::now();
    cluster.submit_all(0, 500, LOG_BYTES);
    for &i in ALL {
        for partition in [1, 2] {
            cluster[i].await_calls(partition, 500, 3 * SECOND);
        }
    }
    assert!(began.elapsed() < block, "the other partitions waited for the blocked one");
    cluster.await_calls(ALL, 500);
    assert!(began.elapsed() >= block, "no callback was blocked");
    assert_eq!([0, 1, 2].map(|i| cluster[i].ask("elections")), ["[1]", "[]", "[]"]);
    converge_and_check(&cluster);
}

/// Requires the process to report the exception and to end in `std::terminate`.
#[track_caller]
fn await_termination(node: &mut Node, callback: &str, exception: &str) {
    assert_eq!(node.await_exit(10 * SECOND).signal(), Some(Signal::ABORT.as_raw()));
    let message = format!("the {callback} threw an exception: {exception}");
    assert!(node.log().contains(&message), "{} did not log {message:?}", node.name());
}

fn throwing_callback_ends_the_process() {
    let mut cluster = Cluster::start(Shape::default());
    cluster[1].run("behave 2 7 throw 0");
    cluster[2].run("behave 1 4 throw_int 5");
    cluster.submit_all(0, 20, LOG_BYTES);
    for (i, callback, exception) in [
        (1, "follower callback of partition 2 at slot 7", STANDARD_EXCEPTION),
        (2, "follower callback of partition 1 at slot 4", OTHER_EXCEPTION),
    ] {
        await_termination(&mut cluster[i], callback, exception);
        check_history(&cluster.history(i)).unwrap();
    }
}

fn throwing_election_and_leader_callbacks_end_the_process() {
    let mut cluster = Cluster::new(Shape::default());
    // It cannot be elected before the others start.
    cluster.launch(0);
    cluster[0].run("behave -1 1 throw_int 5");
    cluster.launch(1);
    cluster.launch(2);
    await_termination(&mut cluster[0], "leader election callback with code 1", OTHER_EXCEPTION);

    cluster[1].kill();
    cluster[2].kill();
    cluster.launch_all();
    cluster.await_elections(0, &[1]);
    cluster[0].run("behave 2 7 throw 0");
    // It may end before it answers.
    cluster[0].begin("submit 2 20 300");
    let callback = "leader callback of partition 2 at slot 7";
    await_termination(&mut cluster[0], callback, STANDARD_EXCEPTION);
}

fn calls_inside_callbacks_are_refused() {
    let cluster = Cluster::start(Shape::default());
    for i in [0, 1] {
        cluster[i].run("behave 0 2 shutdown 0");
    }
    cluster.submit_all(0, 20, LOG_BYTES);
    cluster.await_calls(ALL, 20);
    for i in [0, 1] {
        cluster[i].expect("inside_result", "1");
    }
    for call in ["shutdown_paxos: ", "pre_shutdown_step: ", "wait_for_submit: "] {
        cluster[0].await_log(call, 10 * SECOND);
    }
    converge_and_check(&cluster);
}

fn thread_local_destructor_and_late_submissions() {
    let cluster = Cluster::start(Shape::default());
    for thread in 0..20 {
        cluster[0].run(&format!("tls_submit {}", thread % 3));
    }
    for (partition, calls) in [(0, 14), (1, 14), (2, 12)] {
        cluster[0].await_calls(partition, calls, 10 * SECOND);
    }
    // A follower refuses these logs without a crash, and so does every process after its shutdown.
    cluster[1].run("tls_submit 0");
    cluster.await_equal(ALL);
    cluster.shut_down(ALL);
    for &i in ALL {
        for command in ["tls_submit 0", "submit 0 10 300", "submit_raw 0", "wait 0"] {
            cluster[i].run(command);
        }
    }
    let histories = cluster.histories(ALL);
    check_complete(&histories).unwrap();
    assert_eq!(histories[0].total(), 40);
}

fn stuck_callback_is_left_alone() {
    let cluster = Cluster::start(Shape::default());
    cluster[1].run("behave 2 3 block 600000");
    cluster.submit_all(0, 10, LOG_BYTES);
    for partition in [0, 1] {
        cluster[1].await_calls(partition, 10, 10 * SECOND);
    }
    cluster[1].run_await("await_blocked", 10 * SECOND);
    let began = Instant::now();
    let answer = cluster[1].ask_within("shutdown", 20 * SECOND);
    assert!(answer.starts_with("1 "), "shutdown answered {answer} while a callback was running");
    let waited = began.elapsed().as_millis();
    assert!((9_500..13_000).contains(&waited), "shutdown gave up after {waited} ms, not 10 s");
    cluster[1].await_log("slot 3", 10 * SECOND);
    cluster[1].expect(&cluster.setup_command(1), "refused");

    cluster.submit_all(0, 10, LOG_BYTES);
    cluster.await_calls(&[0, 2], 20);
    let others = cluster.shut_down_and_check(&[0, 2]);
    check_agreement(&others[0], &cluster.history(1)).unwrap();
}

fn full_queue_waits_then_refuses() {
    const WAIT_MS: u64 = 500;
    let settings = format!("queue_bytes: 64KiB\nsubmit_wait_ms: {WAIT_MS}");
    // A host that executes first would lose its queue with the first dropped log.
    let settings = settings + "\non_step_down: saves_as_leader";
    let mut cluster = Cluster::new(Shape { partitions: 1, settings, ..Shape::default() });
    // Without a quorum, accepted logs stay in the queue.
    cluster.launch(0);
    let began = Instant::now();
    cluster[0].run("submit 0 12 10000");
    let accepted = cluster[0].number("outstanding 0");
    assert!((6..12).contains(&accepted), "a queue of 64 KiB holds {accepted} logs of 10000 bytes");
    let least_ms = u128::from((12 - accepted) * WAIT_MS);
    assert!(began.elapsed().as_millis() >= least_ms, "a log was refused without waiting");
    cluster[0].await_log("raft.submit_wait_ms", 10 * SECOND);

    cluster.launch(1);
    cluster.launch(2);
    cluster.await_calls(ALL, accepted);
    converge_and_check(&cluster);
}

fn several_submitters_of_one_partition() {
    let cluster = Cluster::start(Shape { partitions: 1, ..Shape::default() });
    cluster[0].run_within("submit 0 3000 64 3", 30 * SECOND);
    cluster.await_calls(ALL, 9_000);
    converge_and_check(&cluster);
}
