//! A rolling upgrade and a rollback, under load and with compacted logs.

use std::path::Path;

use crate::shard::{Plan, Shard, MIB};

/// The highest level of the earlier version.
const OLD_LEVEL: &str = "2";

pub fn run(plan: Plan, old: &Path, new: &Path) {
    // The earlier version must finish a transfer before the log in memory has turned over.
    let plan = plan.set("log_memory_bytes", "8MiB").rate(80).knobs("parts=2 ballast=1000000");
    let mut shard = plan.host(old).start_compacted();
    shard.say("three old replicas have compacted their logs");

    // A leader of the earlier version serves no snapshot, so each follower loads from the other.
    let [leader, first, second] = shard.roles();
    shard.use_version(new, Some(OLD_LEVEL));
    replace(&mut shard, first, "upgraded with level_max");
    rebuild(&mut shard, first, "(new) loaded a snapshot from an old replica");
    shard.use_version(old, None);
    rebuild(&mut shard, second, "(old) loaded a snapshot from a new replica");
    shard.use_version(new, Some(OLD_LEVEL));
    replace(&mut shard, second, "upgraded with level_max");
    replace(&mut shard, leader, "upgraded with level_max");

    shard.use_version(old, None);
    for i in shard.roles().into_iter().rev() {
        replace(&mut shard, i, "rolled back");
    }

    shard.use_version(new, None);
    for i in shard.roles().into_iter().rev() {
        replace(&mut shard, i, "upgraded");
    }
    let [leader, _, _] = shard.roles();
    rebuild(&mut shard, leader, "was wiped and loaded a snapshot");
    println!("passed: after every step all replicas compacted, and the databases were equal");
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
    shard.await_voters();
    shard.await_compaction();
    let logs = shard.converge();
    assert_eq!(["refused", "lost"].map(|field| shard.total(field)), [0; 2]);
    shard.say(&format!("{} {event}; {logs} logs", shard[i].name()));
    shard.start_load();
    shard.await_commits(MIB);
}
