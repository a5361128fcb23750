//! `Shard::check` and the periodic check: who is compared, and what a slow digest costs.

mod host;
mod repair;

use std::assert_matches;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use harness::shard::Layout;
use harness::wait::eventually;
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::shard::report::CheckVerdict;
use mako_raft::shard::report::VoterProblem;
use mako_raft::shard::{DatabaseState, OnStepDown};
use mako_raft::{Error, Execution, SaveMode};

use super::fixture::{shut_down_all, Replica};
use super::golden::exchange;
use host::{Member, Plan};

/// The kinds of host whose leader can be compared.
const KINDS: [Execution; 3] =
    [Execution::AfterCommit, Execution::BeforeSubmitWithPause, Execution::WithWatermark];

fn set_slow<const N: usize>(members: [&Member; N], is_slow: bool) {
    for member in members {
        member.host.is_slow.store(is_slow, SeqCst);
    }
}

#[test]
fn equal_databases_agree_under_load_and_only_a_leader_that_executes_first_stops() {
    for execution in KINDS {
        let plan = Plan { is_durable: false, ..Plan::new(execution) };
        let [a, b, c] = plan.start();
        a.under_load(|| [&a, &b, &c].map(Member::assert_equal));
        let stops = if execution == Execution::AfterCommit { 0 } else { 3 };
        assert_eq!(a.host.stops.load(SeqCst), stops, "{execution:?}");
        assert!(plan.get("a", "/metrics").contains("mako_raft_checks_total{result=\"equal\"} 3\n"));
        shut_down_all([&a, &b, &c]);
    }
}

#[test]
fn a_leader_that_cannot_pause_is_left_out_so_nobody_is_outvoted() {
    let plan = Plan::new(Execution::BeforeSubmit(OnStepDown::Reload));
    let [a, b, c] = plan.start();
    let result = a.under_load(|| b.check());
    assert_eq!(result.verdict, CheckVerdict::Incomplete);
    assert!(result.replicas[0].reason.as_ref().unwrap().contains("cannot pause"), "{result:?}");
    c.host.corrupt();
    let result = b.check();
    assert_eq!(result.verdict, CheckVerdict::Different);
    assert!(result.replicas.iter().all(|it| !it.outvoted) && a.host.digests.load(SeqCst) == 0);
    plan.adopt(&a).unwrap();
    wait_for("the adopted database", || c.host.contents() == a.host.contents());
    assert_eq!(b.check().verdict, CheckVerdict::Incomplete);
    assert_eq!(c.shard.status().unwrap().database, DatabaseState::Clean);
    shut_down_all([&a, &b, &c]);
}

#[test]
fn another_version_a_failed_callback_and_a_stopped_voter_make_the_check_incomplete() {
    let plan = Plan::new(Execution::AfterCommit);
    let [a, b, c] = plan.start();
    let third = || {
        let mut result = a.check();
        assert_eq!(result.verdict, CheckVerdict::Incomplete);
        result.replicas.remove(2)
    };
    c.host.corrupt();
    c.host.version.store(2, SeqCst);
    assert_eq!(third().version, Some(2));
    c.host.digest_fails.store(true, SeqCst);
    assert!(third().reason.unwrap().ends_with("the table is locked"));
    assert_eq!(c.shard.status().unwrap().database, DatabaseState::Clean);
    shut_down_all([&c]);
    assert_eq!(third().digest, None);
    shut_down_all([&a, &b]);
}

#[test]
fn a_check_is_refused_without_a_callback() {
    let is_refused = |result, part| matches!(result, Err(Error::Refused(it)) if it.contains(part));
    let layout = Layout::new();
    let plain = Replica::start(&layout.in_memory("a"), Execution::AfterCommit);
    assert!(is_refused(plain.shard.check(SOON), "no digest callback"));
}

#[test]
fn the_periodic_check_compares_the_followers_and_rebuilds_nobody() {
    for execution in KINDS {
        let settings = &[("check_interval_ms", "10")];
        let plan = Plan { settings, is_durable: false, ..Plan::new(execution) };
        let [a, b, c] = plan.start();
        a.under_load(|| {
            wait_for("agreement", || a.checks().equal >= 5);
            assert_eq!(a.checks().different, 0);
            c.host.corrupt();
            wait_for("the difference", || a.checks().different >= 2);
        });
        assert!(plan.get("b", "/metrics").contains("mako_raft_databases_differ 1\n"));
        let counters = [&a.host.digests, &a.host.stops, &b.host.loads, &c.host.loads];
        assert_eq!(counters.map(|it| it.load(SeqCst)), [0; 4]);
        shut_down_all([&a, &b, &c]);
    }
}

#[test]
fn an_election_cancels_the_callbacks_and_a_replayed_entry_calls_none() {
    let plan = Plan::new(Execution::BeforeSubmitWithPause);
    let [a, b, c] = plan.start();
    a.assert_equal();
    std::thread::scope(|scope| {
        set_slow([&a, &b, &c], true);
        let check = scope.spawn(|| b.shard.check(SOON));
        wait_for("the digests", || [&a, &b, &c].iter().all(|it| it.host.digests.load(SeqCst) == 2));
        shut_down_all([&a]);
        let result = check.join().unwrap();
        assert_matches!(result, Err(Error::Refused(_)));
    });
    wait_for("a new leader", || b.shard.is_leader() || c.shard.is_leader());
    for member in [&a, &b, &c] {
        wait_for("the cancellation", || member.host.cancellations.load(SeqCst) == 1);
    }
    let a = plan.member("a");
    a.catch_up();
    assert_eq!((a.host.contents(), a.host.digests.load(SeqCst)), (b.host.contents(), 0));
    shut_down_all([&a, &b, &c]);
}

#[test]
fn slow_followers_spill_their_backlog_and_are_not_stuck_while_the_leader_commits() {
    let settings = &[("log_memory_bytes", "4MiB"), ("slow_member_ms", "1000")];
    let plan = Plan::new(Execution::BeforeSubmitWithPause);
    let plan = Plan { settings, is_durable: false, lacks_snapshots: true, ..plan };
    let [a, b, c] = plan.start();
    std::thread::scope(|scope| {
        set_slow([&b, &c], true);
        scope.spawn(|| a.assert_equal());
        wait_for("the digest", || b.host.digests.load(SeqCst) == 1);
        // On a busy machine, one burst could outrun a follower whether or not it hashes.
        for _ in 0..20 {
            (0..10).for_each(|_| a.execute(100_000));
            let commit = a.wait_for_commit();
            for follower in [&b, &c] {
                wait_for("appends", || follower.shard.status().unwrap().commit_index >= commit);
            }
        }
        wait_for("a spill", || b.shard.report().snapshot.unwrap().spilled_bytes > 10_000_000);
        wait_for("more than raft.slow_member_ms", || b.checks().hashing_seconds > Some(1.3));
        wait_for("both to lag, and neither to be stuck", || {
            let voters = a.shard.report().assessment.unwrap().voters;
            voters[1..].iter().all(|it| it.reason == VoterProblem::Replaying)
        });
        set_slow([&b, &c], false);
    });
    a.wait_until_healthy();
    a.assert_equal();
    shut_down_all([&a, &b, &c]);
}

#[test]
fn a_backlog_takes_the_space_of_a_backup_that_was_not_fetched() {
    let settings = &[("log_memory_bytes", "8MiB"), ("spill_bytes", "16MiB")];
    let plan = Plan::new(Execution::BeforeSubmitWithPause);
    let plan = Plan { settings, is_durable: false, lacks_snapshots: true, ..plan };
    let [a, b, c] = plan.start();
    let write = || {
        a.execute(100_000);
        let commit = a.wait_for_commit();
        wait_for("appends", || {
            [&b, &c].iter().all(|it| it.shard.status().unwrap().commit_index >= commit)
        });
    };
    let post = |path: &str| {
        let (_, body) = exchange(&plan.layout.socket("b"), &format!("POST /backup/{path}"), "");
        body.try_into().ok().map(u64::from_le_bytes)
    };
    // The periodic task that drops backups also extends the chart.
    let chart = || {
        let page = String::from_utf8(exchange(&plan.layout.socket("b"), "GET /", "").1).unwrap();
        page.split("points=\"").nth(1).and_then(|it| it.split('"').next()).map(str::to_owned)
    };
    (0..50).for_each(|_| write());
    let backup = format!("retained/{}", post("prepare").unwrap());
    wait_for("the backup", || post(&backup) > Some(4_800_000));
    post("retained/1/done");
    assert_eq!(b.shard.report().last_backup_age_seconds, None);
    std::thread::scope(|scope| {
        set_slow([&b], true);
        scope.spawn(|| a.assert_equal());
        wait_for("the digest", || b.host.digests.load(SeqCst) == 1);
        let spill = |bytes| {
            wait_for("a spill", || {
                write();
                b.shard.report().snapshot.unwrap().spilled_bytes > bytes
            });
        };
        spill(5_000_000);
        let before = chart();
        wait_for("the periodic task", || chart() != before);
        let was_retained = post(&backup).is_some();
        spill(12_000_000);
        wait_for("the backup to be dropped", || post(&backup).is_none());
        set_slow([&b], false);
        assert!(was_retained);
    });
    shut_down_all([&a, &b, &c]);
}

#[test]
fn a_backlog_that_fits_nowhere_costs_the_digest_and_not_the_database() {
    let settings = &[("log_memory_bytes", "4MiB"), ("spill_bytes", "0")];
    let plan = Plan { settings, is_durable: false, ..Plan::new(Execution::AfterCommit) };
    let [a, b, c] = plan.start();
    c.host.is_slow.store(true, SeqCst);
    let result = std::thread::scope(|scope| {
        let check = scope.spawn(|| a.check());
        wait_for("the digest", || c.host.digests.load(SeqCst) == 1);
        (0..50).for_each(|_| a.execute(100_000));
        check.join().unwrap()
    });
    assert!(result.replicas[2].reason.as_ref().unwrap().contains("backlog"), "{result:?}");
    c.host.is_slow.store(false, SeqCst);
    a.assert_equal();
    assert_eq!(c.host.loads.load(SeqCst), 0);
    shut_down_all([&a, &b, &c]);
}

#[test]
fn a_check_waits_for_a_live_scan_while_the_watermark_host_keeps_executing() {
    let plan = Plan { save_mode: SaveMode::LiveScan, ..Plan::new(Execution::WithWatermark) };
    let [a, b, c] = plan.start();
    let slow_saves = |is_slow| [&b, &c].map(|it| it.host.saves_slowly.store(is_slow, SeqCst));
    a.under_load(|| {
        slow_saves(true);
        assert_matches!(a.shard.snapshot(Duration::ZERO), Err(Error::Unfinished(_)));
        let is_scanning = |it: &&Member| it.host.saves.load(SeqCst) == 1;
        let scanner = eventually(|| [&b, &c].into_iter().find(is_scanning).ok_or("no scan"));
        wait_for("the reason", || {
            let waiting = a.shard.check(Duration::from_millis(300)).unwrap_err();
            waiting.to_string().contains("it is saving a snapshot")
        });
        let before = scanner.host.contents();
        wait_for("delivery", || scanner.host.contents() > before);
        assert_eq!([&a.host.stops, &scanner.host.digests].map(|it| it.load(SeqCst)), [0, 0]);
        slow_saves(false);
        a.assert_equal();
        assert_eq!(scanner.shard.report().snapshot.unwrap().counters.saves, 1);

        // A refused log makes it load what it has scanned.
        assert!(scanner.shard.submit(0, &[1; 8]).is_err());
        wait_for("the load", || scanner.host.loads.load(SeqCst) == 1);
        a.assert_equal();
    });
    shut_down_all([&a, &b, &c]);
}
