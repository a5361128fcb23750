//! Logs that the first member accepts before its host is told that it leads.

use std::assert_matches;
use std::sync::atomic::Ordering;
use std::time::Duration;

use harness::shard::{wait_for_voters, Layout, NAMES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::shard::{DatabaseState, OnStepDown};
use mako_raft::{Applied, Error, Execution};

use super::fixture::{shut_down_all, Replica};

const EXECUTES_FIRST: Execution = Execution::BeforeSubmit(OnStepDown::Reload);
const SHORT: Duration = Duration::from_millis(600);
const LONG: Duration = Duration::from_secs(5);

/// Starts `a`, which submits `log` while it is alone, and then the others. They campaign only after
/// `others_wait`.
fn start_with_early_log(
    layout: &Layout,
    execution: Execution,
    log: &str,
    others_wait: Duration,
) -> ([Replica; 3], Result<Applied, Error>) {
    let start =
        |name, timeout| Replica::start(&layout.builder(name).election_timeout(timeout), execution);
    let a = start("a", SHORT);
    if execution != Execution::AfterCommit {
        a.host.lists[0].lock().push(log.to_owned());
    }
    let receipt = a.shard.submit(0, log.as_bytes());
    let replicas = [a, start("b", others_wait), start("c", others_wait)];
    (replicas, receipt.and_then(|receipt| receipt.wait_timeout(SOON)))
}

/// Leaves the directories of a shard that has committed the log `old`.
fn commit_and_stop(layout: &Layout, execution: Execution) {
    let (replicas, outcome) = start_with_early_log(layout, execution, "old", LONG);
    assert_eq!(outcome.map(|applied| applied.slot), Ok(1));
    replicas.iter().for_each(|replica| assert_eq!(replica.read(0), ["old"]));
    // Two replicas can bootstrap a shard, but it survives a wipe only once the others have stored
    // that the third votes. The failure tolerance says when that is so.
    eventually(|| {
        let assessment = replicas[0].shard.report().assessment;
        assessment.as_ref().filter(|it| it.failure_tolerance == 1).map(drop).ok_or(assessment)
    });
    shut_down_all(&replicas);
}

#[test]
fn the_first_member_queues_while_it_knows_no_leader_and_refuses_once_it_knows_one() {
    let layout = Layout::new();
    let ([a, b, c], outcome) = start_with_early_log(&layout, Execution::AfterCommit, "early", LONG);
    assert_eq!(outcome.map(|applied| applied.slot), Ok(1));
    wait_for_voters(&a.shard, &NAMES);
    b.shard.transfer_leadership("b", SOON).unwrap();
    drop(a);

    let a = Replica::start(&layout.builder("a"), Execution::AfterCommit);
    assert_eq!(a.read(0), ["early"]);
    assert_eq!(a.shard.submit(0, b"x").err(), Some(Error::NotLeader { leader: Some("b".into()) }));
    shut_down_all(&[a, b, c]);
}

/// `a` executes and submits a log on an empty database, in a shard that already has data. Checks
/// that the log is in no database in the end, and returns the error that `a` got.
fn execute_on_a_stale_database(is_wiped: bool) -> Error {
    let layout = Layout::new();
    // In a new shard the empty database is current, so this early log is committed.
    commit_and_stop(&layout, EXECUTES_FIRST);
    if is_wiped {
        std::fs::remove_dir_all(layout.path("a")).unwrap();
    }
    let (replicas, outcome) = start_with_early_log(&layout, EXECUTES_FIRST, "stale", SHORT);
    eventually(|| {
        let status = replicas[0].shard.status().unwrap();
        let has_reloaded = replicas[0].host.loads.load(Ordering::SeqCst) > 0;
        // As the preferred leader it may be clean for only a moment before it executes again.
        let is_clean = status.database == DatabaseState::Clean || replicas[0].shard.is_leader();
        (has_reloaded && is_clean).then_some(()).ok_or(Box::new((status, &outcome)))
    });
    replicas.iter().for_each(|replica| assert_eq!(replica.read(0), ["old"]));
    shut_down_all(&replicas);
    outcome.unwrap_err()
}

#[test]
fn an_early_log_that_was_executed_on_an_empty_replacement_is_lost_and_the_database_is_reloaded() {
    assert_eq!(execute_on_a_stale_database(true), Error::Lost);
}

#[test]
fn an_early_log_that_was_executed_during_a_restart_is_never_committed() {
    // The submission races with the replay of the Raft log on disk.
    let error = execute_on_a_stale_database(false);
    assert_matches!(error, Error::Lost | Error::NotLeader { .. });
}

#[test]
fn an_early_log_that_was_not_executed_yet_follows_the_logs_from_before_a_restart() {
    let layout = Layout::new();
    commit_and_stop(&layout, Execution::AfterCommit);

    let (replicas, outcome) = start_with_early_log(&layout, Execution::AfterCommit, "new", LONG);
    assert_eq!(outcome.map(|applied| applied.slot), Ok(2));
    replicas.iter().for_each(|replica| assert_eq!(replica.read(0), ["old", "new"]));
    shut_down_all(&replicas);
}
