//! `backup`, `restore` and `log verify` on interruptions, slow readers and former members.

use std::fs;

use crate::replicas::{self, first_segment, said, Shard, PROCESSES};

fn path(shard: &Shard, name: &str) -> String {
    shard.data(name).display().to_string()
}

/// Runs a command that does not take the shard's file, and checks its exit status and output.
#[track_caller]
fn expect(shard: &Shard, status: i32, words: &[&str], part: &str) {
    let output = shard.command(words);
    assert!(output.status.code() == Some(status) && said(&output).contains(part), "{output:?}");
}

#[test]
fn a_restore_uses_the_segment_size_of_the_replica() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("log_disk_bytes: 16 MiB");
    let _running = PROCESSES.map(|process| shard.start(process));
    let backup = path(&shard, "backup");
    shard.until(0, &["backup", "-P", "p1", "-o", &backup], &[]);
    shard.once(0, &["restore", "-P", "p1", "-r", &path(&shard, "restored"), &backup], &[]);
    expect(&shard, 0, &["log", "verify", &path(&shard, "restored")], "closed in good order");
    let segment_bytes = |name| fs::metadata(first_segment(&shard.data(name))).unwrap().len();
    assert_eq!(segment_bytes("restored"), segment_bytes("p1"));
}
