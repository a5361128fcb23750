//! A replica that is rebuilt from a snapshot recovers promptly, and can then rebuild the others.

use std::time::{Duration, Instant};

use crate::shard::{Plan, Shard};

cases! {
    two_replaced_disks_keep_every_log_after_the_third_is_lost,
    a_follower_with_an_outdated_snapshot_recovers_as_fast_as_a_wiped_one,
    the_recovery_in_the_demo_is_prompt,
}

/// Allows for a busy machine, and rules out waiting for a timeout of 5 s or more.
const ALLOWANCE: Duration = Duration::from_secs(4);

/// Continues with logs that are too small to cause a checkpoint, and makes saves slow. The stored
/// snapshots then stay older than the start of any rebuilt Raft log.
fn outrun_the_snapshots(shard: &mut Shard) {
    shard.converge();
    shard.set_knobs("log_bytes=100");
    shard.wait("the last snapshot operation", || {
        let is_idle = |progress| progress == serde_json::json!([]);
        shard.up().all(|replica| is_idle(replica.status("/snapshot/progress")))
    });
    shard.set_knobs("save_ms=20000");
    shard.tell_all("rate=20");
    shard.await_commits(1_000);
}

fn two_replaced_disks_keep_every_log_after_the_third_is_lost(plan: Plan) {
    let mut shard = plan.set("election_ms", "1000").start_compacted();
    outrun_the_snapshots(&mut shard);
    let [leader, first, second] = shard.roles();
    for i in [first, second] {
        shard[i].wipe();
        shard.start(i);
        assert_eq!(shard.await_status().failure_tolerance(), 1);
        shard.say(&format!("the disk of {} is replaced", shard[i].name()));
    }
    let committed = shard[leader].get("logs");
    shard.set_knobs("save_ms=50");
    shard.restart_all_without_disks(&[leader]);
    assert!(shard.converge() >= committed, "committed logs were lost");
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
    assert!(shard[i].number("/snapshot/counters/fetches") > 0, "it needed no snapshot");
    took
}

/// The goal is 2 s.
fn the_recovery_in_the_demo_is_prompt(plan: Plan) {
    let recovery = crate::demo::run(plan);
    assert!(recovery < Duration::from_secs(1) + ALLOWANCE, "the recovery took {recovery:?}");
}
