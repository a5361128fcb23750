//! A rolling upgrade and a rollback, under load and with compacted logs.

pub mod levels;

use std::fs;
use std::path::Path;

use crate::cases::snapshots::rebuilds::{close_gap, lose_the_disk_of, outrun_the_snapshots};
use crate::shard::{Plan, Shard, Storage, MIB};

/// An earlier release.
#[derive(Clone, Copy)]
pub struct Release<'a> {
    /// Today's host, built against that release.
    host: &'a Path,
    /// Its highest level.
    level: &'static str,
}

impl<'a> Release<'a> {
    /// `None` if no release has that level.
    pub fn new(host: &'a Path, level: &str) -> Option<Self> {
        let level = ["2", "5", "7", "9", "10", "11"].into_iter().find(|&known| known == level)?;
        Some(Self { host, level })
    }
}

pub fn run(plan: Plan, old: Release, new: &Path) {
    roll(plan.clone(), old, new);
    if plan.is_on_disk() && old.level == "5" {
        upgrade_directories_with_gaps(plan, old, new);
    }
    println!("passed: after every step the databases were equal");
}

fn roll(plan: Plan, Release { host: old, level }: Release, new: &Path) {
    // The release with level 2 must finish a transfer before the log in memory has turned over.
    let plan = plan.set("log_memory_bytes", "8MiB").rate(80).knobs("parts=2 ballast=1000000");
    let mut shard = plan.host(old).set("bootstrap", "auto").start_compacted();
    shard.say("three old replicas have compacted their logs");

    // Followers serve snapshots before the leader does, so each follower loads from the other.
    let [leader, first, second] = shard.roles();
    shard.use_version(new, Some(level));
    replace(&mut shard, first, "upgraded with level_max");
    rebuild(&mut shard, first, "(new) loaded a snapshot from an old replica");
    shard.use_version(old, None);
    rebuild(&mut shard, second, "(old) loaded a snapshot from a new replica");
    shard.use_version(new, Some(level));
    replace(&mut shard, second, "upgraded with level_max");
    replace(&mut shard, leader, "upgraded with level_max");

    shard.use_version(old, None);
    for i in shard.roles().into_iter().rev() {
        replace(&mut shard, i, "rolled back");
    }
    let is_on_disk = shard.storage() == Storage::Disk;
    if is_on_disk && matches!(level, "10" | "11") {
        crash_across_a_rollback(&mut shard, old, new, level);
    }

    // Releases before 0.4.0 ignore the variable.
    shard.use_version(new, None);
    shard.set("shard_name", "upgraded");
    for i in shard.roles().into_iter().rev() {
        replace(&mut shard, i, "upgraded and named");
        shard.wait("/ready", || shard[i].report().ready == Some(true));
    }
    let [leader, _, _] = shard.roles();
    rebuild(&mut shard, leader, "was wiped and loaded a snapshot");
    if is_on_disk && level == "10" {
        refuse_a_rollback(&mut shard, old, new);
    }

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
}

/// Each release recovers the directories that the other has left in a crash. The earlier one then
/// appends to them, compacts them, and recovers from crashes of its own.
fn crash_across_a_rollback(shard: &mut Shard, old: &Path, new: &Path, level: &'static str) {
    shard.use_version(new, Some(level));
    crash_all(shard, "upgraded with level_max");
    shard.await_compaction();
    shard.use_version(old, None);
    crash_all(shard, "rolled back");
    crash_all(shard, "restarted after appending");
    shard.await_compaction();
    crash_all(shard, "restarted after compacting");
}

/// Without `level_max`, compaction has raised the level and the format of the directories.
fn refuse_a_rollback(shard: &mut Shard, old: &Path, new: &Path) {
    shard.wait("level 11", || shard.up().all(|it| it.part(|it| it.replica).level >= Some(11)));
    shard.await_compaction();
    let [_, follower, _] = shard.roles();
    shard[follower].shut_down();
    shard.use_version(old, None);
    // This start has only the settings in the file.
    let text = fs::read_to_string(shard.path("shard.yml")).unwrap();
    fs::write(shard.path("shard.yml"), text + "raft: {shard_name: upgraded}\n").unwrap();
    let refusal = shard.failed_start(follower);
    assert!(refusal.contains("has log format 7"), "{refusal}");
    shard.use_version(new, None);
    rejoin(shard, follower, "was refused by the old release, and upgraded again");
    crash_all(shard, "restarted at level 11");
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

/// Version 0.2.0 leaves a gap between the snapshot and the Raft log of a replica that it rebuilds.
fn upgrade_directories_with_gaps(plan: Plan, old: Release, new: &Path) {
    let mut shard = plan.host(old.host).set("bootstrap", "auto").start_compacted();
    outrun_the_snapshots(&mut shard);
    let [leader, followers @ ..] = shard.roles();
    for i in followers {
        shard.use_version(old.host, None);
        shard[i].wipe();
        shard.start(i);
        shard.wait("the load", || shard[i].get("loads") > 0 && shard[i].get("complete") == 1);
        shard.await_voters();
        shard[i].kill();
        shard.use_version(new, Some(old.level));
        close_gap(&mut shard, i);
        shard.say(&format!("{} was upgraded with a gap, and has closed it", shard[i].name()));
    }
    lose_the_disk_of(&mut shard, leader);
    shard.say("all logs have survived a restart without the third disk");

    shard.use_version(old.host, None);
    shard.set("log_disk_bytes", "2MiB");
    shard.set_knobs("log_bytes=16384");
    for i in shard.roles().into_iter().rev() {
        shard[i].shut_down();
        shard.start(i);
        shard.await_status();
    }
    shard.start_load();
    shard.await_compaction();
    let logs = shard.converge();
    shard.say(&format!("all replicas were rolled back with their directories; {logs} logs"));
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
