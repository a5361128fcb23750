//! `dbtest` as Mako's scripts run it: nobody sends a signal, and every process must end.

use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::failover::{command, start, DBTEST, EXECUTES};
use super::{assert_fails, create_cluster};
use crate::terminals::{Terminals, ALL};

cases! {
    a_timed_dbtest_ends_and_runs_again_on_a_stand_in,
    a_timed_dbtest_ends_after_a_failover_on_a_stand_in,
    a_timed_dbtest_ends_without_a_majority_on_a_stand_in,
    a_dbtest_fails_if_its_report_counts_dropped_transactions,
    a_timed_dbtest_ends_in_a_cluster_on_a_stand_in,
    a_timed_dbtest_leaves_shards_without_a_cluster_to_a_stand_in,
}

const REPORTS: &str = "reports";
const SECONDS: &str = "MAKO_DBTEST_SECONDS";

/// Starts three replicas with data directories. The empty text selects the stand-in's own five seconds.
fn start_shard(seconds: &str) -> Terminals {
    let mut shard = Terminals::create();
    shard.set("TIMED", 1);
    shard.set(SECONDS, seconds);
    shard.set("MAKO_RAFT_ELECTION_MS", 1000);
    shard.configure(3, 2);
    for i in ALL {
        start(&mut shard, i, DBTEST);
    }
    shard
}

fn last_replay_count(shard: &Terminals, i: usize) -> u64 {
    let log = shard[i].log();
    log.rsplit_once("replay_batch:").expect(&log).1.lines().next().unwrap().parse().unwrap()
}

fn a_timed_dbtest_ends_and_runs_again_on_a_stand_in() {
    let mut shard = start_shard("");
    shard.await_line(0, REPORTS);
    for i in [1, 2] {
        let line = shard[i].read_line(shard.timeout());
        assert_eq!(
            line,
            Err(RecvTimeoutError::Disconnected),
            "a follower must end without a report"
        );
    }
    shard.shut_down_all();
    assert!(!shard[0].log().contains("replay_batch"), "the leader has counted its own batches");
    let counts = [1, 2].map(|i| last_replay_count(&shard, i));

    // The Raft logs have a whole run, which must not end the next one.
    let restart = Instant::now();
    shard.set(SECONDS, 6);
    for i in ALL {
        start(&mut shard, i, DBTEST);
    }
    shard.await_any(&ALL, EXECUTES);
    for i in [2, 1, 0] {
        shard.shut_down(i);
        assert!(restart.elapsed() >= Duration::from_secs(6));
    }
    assert!(last_replay_count(&shard, 1) > counts[0] && last_replay_count(&shard, 2) > counts[1]);
}

fn a_timed_dbtest_ends_after_a_failover_on_a_stand_in() {
    let mut shard = start_shard("20");
    shard.await_line(0, EXECUTES);
    shard.tool("status --wait 60");
    shard[0].kill();
    shard.await_any(&[1, 2], EXECUTES);

    // It gets the leadership back, and must keep to the end of the shard's run.
    shard.set(SECONDS, 1000);
    start(&mut shard, 0, DBTEST);
    shard.await_line(0, REPORTS);
    shard.shut_down_all();
}

fn a_timed_dbtest_ends_without_a_majority_on_a_stand_in() {
    // Only the leader has a report, which then counts transactions that nobody else has.
    for (survivor, status) in [(0, 1), (1, 0)] {
        let mut shard = start_shard("12");
        shard.await_line(0, EXECUTES);
        shard.tool("status --wait 60");
        for i in ALL.into_iter().filter(|&i| i != survivor) {
            shard[i].kill();
        }
        let timeout = shard.timeout();
        assert_eq!(shard[survivor].await_exit(timeout).code(), Some(status));
        assert_eq!(shard[survivor].log().contains("transactions that may be lost"), status == 1);
    }
}

/// The deposed leader leads again, so its last transactions are durable.
fn a_dbtest_fails_if_its_report_counts_dropped_transactions() {
    let mut shard = start_shard("0");
    shard.await_line(0, EXECUTES);
    shard.tool("status --wait 60");
    // Frozen followers would still get the logs later, from their sockets.
    shard[1].kill();
    shard[2].kill();
    shard.take_lines(0).for_each(drop);
    shard.await_line(0, EXECUTES);
    shard.await_line(0, EXECUTES);
    shard[0].set_frozen(true);
    start(&mut shard, 1, DBTEST);
    start(&mut shard, 2, DBTEST);
    shard.await_any(&[1, 2], EXECUTES);
    shard[0].set_frozen(false);
    shard.await_log(0, "the host has undone its dropped transactions");
    shard.take_lines(0).for_each(drop);
    shard.await_line(0, EXECUTES);

    shard[0].signal(Signal::TERM);
    shard.await_line(0, REPORTS);
    let timeout = shard.timeout();
    assert_eq!(shard[0].await_exit(timeout).code(), Some(1));
    assert!(shard[0].log().contains("the report counts transactions that a failover has dropped"));
}

fn a_timed_dbtest_ends_in_a_cluster_on_a_stand_in() {
    let mut shards = create_cluster::<2>(3);
    for shard in &mut shards {
        shard.set("TIMED", 1);
        for i in ALL {
            let mut command = command(shard, i, DBTEST);
            shard[i].start(command.args(["2", "2"]));
        }
    }
    for shard in &mut shards {
        shard.await_any(&ALL, REPORTS);
        shard.shut_down_all();
    }
}

fn a_timed_dbtest_leaves_shards_without_a_cluster_to_a_stand_in() {
    let mut shard = Terminals::create();
    shard.set("TIMED", 1);
    shard.configure(1, 2);
    let two_shards = |shard: &Terminals, name: &str, value: &str| {
        let mut command = command(shard, 0, DBTEST);
        command.args(["2", "2"]).env(name, value);
        command
    };
    let accepted = [(SECONDS, "7", "7 s"), ("STAND_IN_LOCAL_SHARDS", "1", "5 s")];
    for (run, (name, value, time)) in (1..).zip(accepted) {
        let command = two_shards(&shard, name, value);
        shard[0].start(&command);
        shard.await_line(0, &format!("Mako runs for {time}"));
        shard.shut_down(0);
        assert_eq!(shard[0].log().matches("replicated without failover").count(), run);
    }
    for (name, value, message) in [
        ("MAKO_RAFT_DATA_DIR", "data", "raft.cluster is not set"),
        (SECONDS, "0", "raft.cluster is not set"),
        (SECONDS, "30s", "MAKO_DBTEST_SECONDS is \"30s\"; expected a whole number"),
        (SECONDS, "-1", "expected a whole number"),
        (SECONDS, "2000001", "up to 2000000"),
    ] {
        let command = two_shards(&shard, name, value);
        assert_fails(&mut shard, 0, &command, message);
    }
}
