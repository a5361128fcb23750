//! What happens after a check has found a difference.

use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use harness::shard::NAMES;
use harness::wait::eventually;
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::shard::report::{CheckVerdict, Health};
use mako_raft::shard::DatabaseState;
use mako_raft::Execution;

use super::host::{Member, Plan};
use super::KINDS;
use crate::shard::fixture::shut_down_all;

/// Runs a check that finds a difference, and returns the outvoted processes.
fn outvoted(member: &Member) -> Vec<String> {
    let result = member.check();
    assert_eq!(result.verdict, CheckVerdict::Different, "{result:#?}");
    result.replicas.into_iter().filter(|it| it.outvoted).map(|it| it.process).collect()
}

fn stored_index(member: &Member) -> Option<u64> {
    Some(member.shard.report().snapshot?.stored?.index)
}

/// Returns the index of the snapshot that all replicas then have. `saver` has saved it.
fn store_snapshot_everywhere(members: [&Member; 3], saver: &Member) -> u64 {
    let saves = || saver.shard.report().snapshot.unwrap().counters.saves;
    // The followers take turns.
    while saves() == 0 {
        members[0].execute(8);
        // It commits that log, and stops a host with a watermark cleanly. No digest is compared.
        for (version, member) in (1..).zip(members) {
            member.host.version.store(version, SeqCst);
        }
        assert_eq!(saver.check().verdict, CheckVerdict::Incomplete);
        saver.shard.snapshot(SOON).unwrap();
    }
    let index = stored_index(saver).unwrap();
    for member in members {
        member.host.version.store(0, SeqCst);
        assert_eq!(member.shard.snapshot(SOON), Ok(index));
    }
    index
}

#[test]
fn an_outvoted_follower_is_rebuilt_and_its_snapshot_is_replaced_everywhere() {
    for execution in KINDS {
        let plan = Plan::new(execution);
        let [a, b, c] = plan.start();
        c.host.corrupt();
        let wrong = store_snapshot_everywhere([&a, &b, &c], &c);
        assert_eq!(outvoted(&a), ["c"]);
        assert_eq!(a.shard.report().health, Health::Degraded);
        a.assert_equal();
        assert_eq!([&a, &b, &c].map(|it| it.host.loads.load(SeqCst)), [0, 0, 1]);
        a.wait_until_healthy();
        wait_for("new snapshots", || [&a, &b, &c].iter().all(|it| stored_index(it) > Some(wrong)));
        shut_down_all([&a, &b, &c]);
    }
}

fn state(member: &Member) -> DatabaseState {
    member.shard.status().unwrap().database
}

fn write_until_compacted(plan: &Plan, leader: &Member, names: &[&str]) {
    wait_for("compaction", || {
        leader.execute(200_000);
        leader.wait_for_commit();
        names.iter().all(|name| plan.is_compacted(name))
    });
}

/// Every directory rebuilds only the database of `c`, which is outvoted. No other is saved until
/// the test ends the slow saves.
fn with_only_the_wrong_snapshot(plan: &Plan) -> [Member; 3] {
    let [a, b, c] = plan.start();
    c.host.corrupt();
    b.host.save_fails.store(true, SeqCst);
    a.host.save_fails.store(true, SeqCst);
    write_until_compacted(plan, &a, &NAMES);
    a.host.saves_slowly.store(true, SeqCst);
    a.host.save_fails.store(false, SeqCst);
    assert_eq!(outvoted(&a), ["c"]);
    wait_for("the mark", || state(&c) == DatabaseState::Diverged);
    assert_eq!(c.host.loads.load(SeqCst), 0);
    [a, b, c]
}

#[test]
fn neither_a_restart_nor_a_backup_brings_the_outvoted_database_back() {
    let plan = Plan::new(Execution::AfterCommit);
    let [a, b, c] = with_only_the_wrong_snapshot(&plan);
    let refusal = a.shard.backup_to(&mut Vec::new(), SOON).unwrap_err().to_string();
    assert!(refusal.contains("found a wrong database"), "{refusal}");
    shut_down_all([&c]);
    let c = plan.member("c");
    wait_for("the leader", || c.shard.status().unwrap().leader.is_some());
    a.host.saves_slowly.store(false, SeqCst);
    a.assert_equal();
    a.shard.backup_to(&mut Vec::new(), SOON).unwrap();
    shut_down_all([&a, &b, &c]);
}

#[test]
fn a_replica_that_had_to_load_the_suspect_snapshot_reloads_when_there_is_a_better_one() {
    let (plan, network) = Plan::new(Execution::AfterCommit).behind_proxies();
    let [a, b, c] = with_only_the_wrong_snapshot(&plan);
    b.catch_up();
    shut_down_all([&b]);
    network.isolate(Some(1));
    let b = plan.member("b");
    wait_for("the wrong database", || b.host.contents() == c.host.contents());
    network.isolate(None);
    b.catch_up();
    a.host.saves_slowly.store(false, SeqCst);
    wait_for("the reload", || b.host.loads.load(SeqCst) == 2);
    a.assert_equal();
    shut_down_all([&a, &b, &c]);
}

#[test]
fn without_snapshots_a_new_replay_on_which_all_agree_resolves_the_difference() {
    let plan = Plan { lacks_snapshots: true, ..Plan::new(Execution::AfterCommit) };
    let old = plan.start();
    old[0].host.corrupt();
    assert!(outvoted(&old[0]).is_empty());
    shut_down_all(old.each_ref());
    let members = NAMES.map(|name| plan.member(name));
    wait_for("the finding", || members.iter().all(|it| it.checks().difference_index.is_some()));
    members[0].assert_equal();
    members[0].wait_until_healthy();
    shut_down_all(members.each_ref());
}

#[test]
fn a_database_in_the_hosts_own_files_stays_diverged_until_they_are_replaced() {
    let plan = Plan { has_files: true, lacks_snapshots: true, ..Plan::new(Execution::AfterCommit) };
    let [a, b, c] = plan.start();
    let restart = |old: &Member| {
        let new = plan.resume(old);
        let commit = a.shard.status().unwrap().commit_index;
        wait_for("the replay", || new.shard.status().unwrap().applied_index >= commit);
        new
    };
    c.host.corrupt();
    assert_eq!(outvoted(&a), ["c"]);
    let c = restart(&c);
    assert_eq!(state(&c), DatabaseState::Diverged);
    assert!(c.shard.report().snapshot.unwrap().advice.unwrap().contains("own files"));

    shut_down_all([&c]);
    let c = plan.member("c");
    c.catch_up();
    a.assert_equal();
    let c = restart(&c);
    assert_eq!(state(&c), DatabaseState::Clean);

    // Compaction must not remove the finding.
    c.catch_up();
    c.host.corrupt();
    assert_eq!(outvoted(&a), ["c"]);
    write_until_compacted(&plan, &a, &["a", "b"]);
    let c = restart(&c);
    assert_eq!(state(&c), DatabaseState::Diverged);
    shut_down_all([&a, &b, &c]);
}

/// A restart would distrust the files while the Raft log has the adoption, and then need the snapshot.
#[test]
fn an_adopted_snapshot_is_deleted_only_once_a_restart_trusts_the_hosts_own_files() {
    let plan = Plan { has_files: true, ..Plan::new(Execution::AfterCommit) };
    let members = plan.start();
    members[1..].iter().for_each(|it| it.host.corrupt());
    assert!(outvoted(&members[0]).is_empty());
    plan.adopt(&members[0]).unwrap();
    let right = members[0].host.contents();
    wait_for("the adopted database", || members.iter().all(|it| it.host.contents() == right));
    let has_copy = |it: &Member| it.shard.report().snapshot.unwrap().stored.is_some();
    let deadline = Instant::now() + Duration::from_secs(30) + harness::SOON;
    while members.iter().any(has_copy) {
        assert!(Instant::now() < deadline, "{}", members[0].shard.status_json());
        std::thread::sleep(Duration::from_millis(100));
    }
    shut_down_all(members.each_ref());
    let members = members.each_ref().map(|old| plan.resume(old));
    members[0].execute(8);
    members[0].wait_until_healthy();
    members[0].assert_equal();
    assert!(members.iter().all(|it| it.host.loads.load(SeqCst) == 0));
    shut_down_all(members.each_ref());
}

#[test]
fn followers_that_are_wrong_alike_outvote_nobody_and_the_leader_can_be_adopted() {
    for execution in KINDS {
        let plan = Plan::new(execution);
        let [a, b, c] = plan.start();
        b.host.corrupt();
        c.host.corrupt();
        store_snapshot_everywhere([&a, &b, &c], &b);
        assert!(plan.adopt(&a).unwrap_err().contains("nothing needs to be adopted"));
        assert!(outvoted(&c).is_empty());
        assert!(a.shard.report().problems.concat().contains("The databases differed"));

        // A failed adoption must not cost the only correct database.
        a.host.save_fails.store(true, SeqCst);
        assert!(plan.adopt(&a).unwrap_err().contains("forbids saves"));
        a.host.save_fails.store(false, SeqCst);
        a.execute(8);
        plan.adopt(&a).unwrap();
        assert_eq!(a.checks().difference_index, None);
        a.under_load(|| a.assert_equal());
        assert_eq!([&a, &b, &c].map(|it| it.host.loads.load(SeqCst)), [0, 1, 1], "{execution:?}");
        a.assert_equal();
        let right = a.host.contents();
        shut_down_all([&a, &b, &c]);

        let members = NAMES.map(|name| plan.member(name));
        wait_for("the adopted database", || members.iter().all(|it| it.host.contents() == right));
        shut_down_all(members.each_ref());
    }
}

#[test]
fn a_follower_can_be_adopted_and_the_difference_outlasts_a_change_of_leader() {
    for execution in KINDS {
        let plan = Plan { is_durable: false, ..Plan::new(execution) };
        let [a, b, c] = plan.start();
        a.host.corrupt();
        assert!(outvoted(&b).is_empty());
        b.shard.transfer_leadership("b", SOON).unwrap();
        assert!(b.checks().difference_index.is_some());
        assert!(outvoted(&b).is_empty(), "another leader must not decide the difference");
        let right = c.host.contents();
        plan.adopt(&c).unwrap();
        wait_for("the loads", || [&a, &b].iter().all(|it| it.host.loads.load(SeqCst) == 1));
        wait_for("the adopted database", || a.host.contents() == right);
        assert_eq!(a.checks().difference_index, None);
        shut_down_all([&a, &b, &c]);
    }
}

#[test]
fn the_difference_stays_open_if_all_restart_from_the_outvoted_snapshot() {
    let plan = Plan::new(Execution::AfterCommit);
    let old = with_only_the_wrong_snapshot(&plan);
    old[1].catch_up();
    shut_down_all(old.each_ref());
    let [a, b, c] = NAMES.map(|name| plan.member(name));
    wait_for("the wrong database", || {
        [&a, &b].iter().all(|it| it.host.contents() == old[2].host.contents())
    });
    write_until_compacted(&plan, &a, &NAMES);
    // New snapshots of the same databases must not repair the outvoted one.
    a.shard.snapshot(SOON).unwrap();
    shut_down_all([&c]);
    let c = plan.member("c");
    for _ in 0..2 {
        assert!(!b.check().is_equal() && a.checks().difference_index.is_some());
    }
    eventually(|| plan.adopt(&a));
    wait_for("the adopted database", || state(&c) == DatabaseState::Clean);
    a.assert_equal();
    a.wait_until_healthy();
    shut_down_all([&a, &b, &c]);
}

#[test]
fn a_copy_of_a_wrong_follower_does_not_outvote_the_right_one() {
    let plan =
        Plan { settings: &[("check_interval_ms", "50")], ..Plan::new(Execution::AfterCommit) };
    let [a, b, c] = plan.start();
    wait_for("agreement", || a.checks().equal > 0);
    c.host.corrupt();
    wait_for("the difference", || b.checks().difference_index.is_some());
    // Each replica compacts with a snapshot of its own, and `a` is then rebuilt from that of `c`.
    write_until_compacted(&plan, &a, &NAMES);
    b.host.save_fails.store(true, SeqCst);
    a.execute(8);
    c.catch_up();
    c.shard.snapshot(SOON).unwrap();
    assert_eq!([&a, &b, &c].map(|it| it.shard.report().snapshot.unwrap().counters.fetches), [0; 3]);
    shut_down_all([&a]);
    std::fs::remove_dir_all(plan.layout.path("a")).unwrap();
    let a = plan.member("a");
    wait_for("the wrong database", || a.host.contents() == c.host.contents());
    eventually(|| a.shard.transfer_leadership("a", SOON));
    for _ in 0..2 {
        assert!(outvoted(&b).is_empty());
    }
    assert_eq!((state(&b), b.host.loads.load(SeqCst)), (DatabaseState::Clean, 0));
    b.host.save_fails.store(false, SeqCst);
    eventually(|| plan.adopt(&b));
    wait_for("the right database", || {
        [&a, &c].iter().all(|it| it.host.contents() == b.host.contents())
    });
    shut_down_all([&a, &b, &c]);
}
