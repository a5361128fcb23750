//! A replica that is rebuilt from a snapshot recovers promptly, and can then rebuild the others.

use std::fs;
use std::time::{Duration, Instant};

use crate::bank;
use crate::shard::{Plan, Shard};

cases! {
    two_replaced_disks_keep_every_log_after_the_third_is_lost,
    a_gap_in_a_data_directory_is_reported_and_closed,
    a_follower_with_an_outdated_snapshot_recovers_as_fast_as_a_wiped_one,
    a_former_leader_recovers_promptly_and_leads_again,
}

/// Allows for a busy machine, and rules out waiting for a timeout of 5 s or more.
const ALLOWANCE: Duration = Duration::from_secs(4);

/// The file with the entries between the snapshot and the Raft log.
const GAP_FILE: &str = "state-entries";

/// Continues with a light load, slow saves, and no checkpoint that would call for one. The stored
/// snapshots then stay older than the start of any rebuilt Raft log.
fn outrun_the_snapshots(shard: &mut Shard) {
    shard.converge();
    shard.set("log_disk_bytes", "32MiB");
    shard.restart_all();
    shard.await_status();
    for i in shard.all() {
        shard.tool(i, &format!("snapshot -f shard.yml -P {}", shard[i].name()), 0);
    }
    shard.set_knobs("save_ms=20000 log_bytes=100");
    shard.start_load();
    shard.await_commits(10_000);
}

/// Checks that the directory of the stopped replica has a gap, and that starting it closes the gap.
fn close_gap(shard: &mut Shard, i: usize) {
    let directory = format!("{}.data", shard[i].name());
    let verify = format!("log verify {directory}");
    for command in [&verify, &format!("backup -r {directory} -o backup")] {
        let report = shard.tool(i, command, 1);
        assert!(report.contains("the Raft log begins at entry"), "{report}");
    }
    shard.start(i);
    shard.await_status();
    shard.tool(i, &verify, 0);
}

fn two_replaced_disks_keep_every_log_after_the_third_is_lost(plan: Plan) {
    let mut shard = plan.set("election_ms", "1000").start_compacted();
    outrun_the_snapshots(&mut shard);
    let [leader, first, second] = shard.roles();
    for i in [first, second] {
        shard[i].wipe();
        shard.start(i);
        assert_eq!(shard.await_status().failure_tolerance(), 1);
        assert!(!shard[i].files(GAP_FILE).is_empty(), "it waited for a save instead");
    }
    lose_the_disk_of(&mut shard, leader);
}

/// Restarts the whole shard, which must then have all logs without that replica's directory.
fn lose_the_disk_of(shard: &mut Shard, i: usize) {
    let committed = shard[i].get("logs");
    shard.set_knobs("save_ms=50");
    shard.restart_all_without_disks(&[i]);
    shard.converge();
    assert!(shard[shard.leader()].get("inherited_logs") >= committed, "committed logs were lost");
}

fn a_gap_in_a_data_directory_is_reported_and_closed(plan: Plan) {
    let mut shard = plan.set("election_ms", "1000").start_compacted();
    outrun_the_snapshots(&mut shard);
    let [leader, _, follower] = shard.roles();
    shard[follower].wipe();
    shard.start(follower);
    shard.await_status();
    shard[follower].kill();
    // Without this file, the directory is as version 0.2.0 leaves it after a rebuild.
    fs::remove_file(shard[follower].files(GAP_FILE).first().expect("a gap file")).unwrap();
    close_gap(&mut shard, follower);
    lose_the_disk_of(&mut shard, leader);
}

fn a_follower_with_an_outdated_snapshot_recovers_as_fast_as_a_wiped_one(plan: Plan) {
    let mut shard = plan.start_compacted();
    let [_, _, follower] = shard.roles();
    shard[follower].kill();
    shard.await_compaction();
    let with_directory = recover(&mut shard, follower);
    shard[follower].wipe();
    let wiped = recover(&mut shard, follower);
    shard.say(&format!("recovered in {with_directory:?} with its directory, {wiped:?} without"));
    assert!(with_directory < wiped + ALLOWANCE);
    shard.converge();
}

/// Starts the replica, and returns how long it takes to get the logs that are committed now.
fn recover(shard: &mut Shard, i: usize) -> Duration {
    let committed = shard[shard.leader()].get("logs");
    let began = Instant::now();
    shard.start(i);
    shard.wait("the recovery", || shard[i].get("logs") >= committed);
    let took = began.elapsed();
    assert!(shard[i].part(|it| it.snapshot).counters.fetches > 0, "it needed no snapshot");
    took
}

/// The goal is 2 s.
fn a_former_leader_recovers_promptly_and_leads_again(plan: Plan) {
    // A marker has no timestamp, so its loss could not be undone.
    let plan = bank::plan(plan).knobs("log_bytes=16384 undo=1 markers=0");
    let mut shard = plan.unset(&["preferred_leader"]).set("max_log_bytes", "1MiB").start();
    shard.wait("the preferred leader", || shard[0].get("leads") == 1);
    bank::await_transfers(&shard, 500);
    shard[0].kill();
    let successor = shard.leader();
    shard.await_compaction();

    let restarted = Instant::now();
    shard.start(0);
    shard.wait("the recovery", || shard[0].get("loads") > 0 && shard[0].get("complete") == 1);
    let recovery = restarted.elapsed();
    shard.wait("the transfer back", || shard[0].get("leads") == 1);
    shard[0].tell("scripted=1 transfer=0 submit_oversized=0 scripted=0");
    shard.wait("the undo of the refused log", || shard[0].get("undos") > 0);
    bank::await_transfers(&shard, 500);
    bank::audit(&mut shard);
    assert_eq!(shard[successor].get("loads"), 0, "a planned transfer needs no reload");
    assert!(recovery < Duration::from_secs(1) + ALLOWANCE, "the recovery took {recovery:?}");
}
