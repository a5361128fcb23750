//! A rolling upgrade and a rollback, under load and with compacted logs.

pub mod cluster;
pub mod levels;

use std::path::Path;

use crate::shard::{Plan, Shard, Storage, MIB};

/// `old` is today's host, built against the last release.
pub fn run(plan: Plan, old: &Path, new: &Path) {
    let plan = plan.set("log_memory_bytes", "8MiB").rate(80).knobs("parts=2 ballast=1000000");
    let mut shard = plan.host(old).set("bootstrap", "auto").start_compacted();
    shard.say("three old replicas have compacted their logs");

    // Followers serve snapshots before the leader does, so each follower loads from the other.
    let [leader, first, second] = shard.roles();
    shard.use_version(new);
    replace(&mut shard, first, "upgraded");
    rebuild(&mut shard, first, "(new) loaded a snapshot from an old replica");
    shard.use_version(old);
    rebuild(&mut shard, second, "(old) loaded a snapshot from a new replica");
    shard.use_version(new);
    replace(&mut shard, second, "upgraded");
    replace(&mut shard, leader, "upgraded");

    shard.use_version(old);
    for i in shard.roles().into_iter().rev() {
        replace(&mut shard, i, "rolled back");
    }
    if shard.storage() == Storage::Disk {
        crash_across_a_rollback(&mut shard, old, new);
    }

    shard.use_version(new);
    shard.set("shard_name", "upgraded");
    for i in shard.roles().into_iter().rev() {
        replace(&mut shard, i, "upgraded and named");
        shard.wait("/ready", || shard[i].report().ready == Some(true));
    }
    let [leader, _, _] = shard.roles();
    rebuild(&mut shard, leader, "was wiped and loaded a snapshot");

    // These logs shrink so much that the Raft log is no longer compacted, so `replace` would not end.
    shard.set("compression", "lz4");
    for i in shard.roles().into_iter().rev() {
        shard[i].shut_down();
        shard.start(i);
        shard.await_status();
        shard.await_commits(MIB);
    }
    let logs = shard.converge();
    shard.say(&format!("all replicas compress; {logs} logs"));
    println!("passed: after every step the databases were equal");
}

/// Each release recovers the directories that the other has left in a crash. The earlier one then
/// appends to them, compacts them, and recovers from crashes of its own.
fn crash_across_a_rollback(shard: &mut Shard, old: &Path, new: &Path) {
    shard.use_version(new);
    crash_all(shard, "upgraded");
    shard.await_compaction();
    shard.use_version(old);
    crash_all(shard, "rolled back");
    crash_all(shard, "restarted after appending");
    shard.await_compaction();
    crash_all(shard, "restarted after compacting");
}

/// Kills every replica under load. They restart without load, so new logs cannot hide a loss.
fn crash_all(shard: &mut Shard, event: &str) {
    let committed = shard.up().map(|it| it.get("logs")).max().unwrap();
    shard.all().for_each(|i| shard[i].kill());
    shard.stop_load();
    shard.all().for_each(|i| shard.start(i));
    shard.await_status();
    let logs = shard.converge();
    assert!(logs >= committed, "{logs} of {committed} committed logs have survived");
    shard.say(&format!("all replicas were killed and {event}; {logs} logs"));
    shard.start_load();
    shard.await_commits(MIB);
}

fn replace(shard: &mut Shard, i: usize, event: &str) {
    shard[i].shut_down();
    rejoin(shard, i, event);
}

fn rebuild(shard: &mut Shard, i: usize, event: &str) {
    shard[i].wipe();
    rejoin(shard, i, event);
}

fn rejoin(shard: &mut Shard, i: usize, event: &str) {
    shard.start(i);
    shard.wait("the load", || shard[i].get("loads") > 0 && shard[i].get("complete") == 1);
    shard.await_status();
    shard.await_voters();
    shard.await_compaction();
    let logs = shard.converge();
    assert_eq!(["refused", "lost"].map(|field| shard.total(field)), [0; 2]);
    shard.say(&format!("{} {event}; {logs} logs", shard[i].name()));
    shard.start_load();
    shard.await_commits(MIB);
}
