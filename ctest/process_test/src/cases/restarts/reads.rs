//! Counts the bytes that a follower reads from its start until it has applied every log.
//!
//! A start verifies all segments, including their unused ends. Beyond that, it should read only the
//! entries that the host replays, and only if they do not fit in memory.

use std::fs;

use crate::bursts::BurstShard;
use crate::harness::{self, programs, wait};
use crate::shard::Storage;
use crate::terminals::ALL;

cases! {
    a_short_raft_log_is_read_once,
    a_raft_log_that_a_snapshot_covers_is_read_once,
    a_compacted_raft_log_is_read_once,
    a_long_replay_reads_its_entries_once_more,
}

const LEADER: usize = 0;
const FOLLOWER: usize = 1;
const PARTITIONS: usize = 2;
const MB: u64 = 1_000_000;

fn a_short_raft_log_is_read_once() {
    let mut shard = start(None);
    write(&shard, 10 * MB, 1_000);
    assert!(bytes_read_again(&mut shard) <= 2 * MB);
}

fn a_raft_log_that_a_snapshot_covers_is_read_once() {
    let mut shard = start(None);
    write(&shard, 20 * MB, 1_000);
    write(&shard, 40 * MB, 2 * MB);
    take_snapshot(&shard);
    write(&shard, 5 * MB, 40_000);
    assert!(bytes_read_again(&mut shard) <= 2 * MB);
}

fn a_compacted_raft_log_is_read_once() {
    let mut shard = start(Some("32MiB"));
    let first_segment = shard.data_dir(FOLLOWER).join("group-0/segment-0000000001.log");
    wait::until("a compaction", BurstShard::TIMEOUT, || {
        write(&shard, 10 * MB, 40_000);
        !first_segment.exists()
    });
    write(&shard, 20 * MB, 40_000);
    take_snapshot(&shard);
    assert!(bytes_read_again(&mut shard) <= 2 * MB);
}

/// No log may reach the host before the whole Raft log is verified, and memory is bounded.
fn a_long_replay_reads_its_entries_once_more() {
    let mut shard = start(None);
    write(&shard, 20 * MB, 1_000);
    write(&shard, 40 * MB, 2 * MB);
    assert!(bytes_read_again(&mut shard) <= 50 * MB);
}

fn start(log_disk_bytes: Option<&str>) -> BurstShard {
    if !fs::exists("/proc/self/io").unwrap() {
        harness::skip("the kernel does not count the reads of a process");
    }
    let mut shard = BurstShard::create(&programs::path("burst_host"), Storage::Disk, PARTITIONS);
    if let Some(bytes) = log_disk_bytes {
        shard.set("MAKO_RAFT_LOG_DISK_BYTES", bytes);
    }
    for i in ALL {
        shard.start(i);
    }
    shard.await_leader(LEADER);
    shard
}

/// Submits about so many bytes, and waits until every replica has applied them.
fn write(shard: &BurstShard, bytes: u64, log_bytes: u64) {
    let mut logs = bytes / log_bytes;
    while logs > 0 {
        let burst = format!("burst submit {logs} {log_bytes} {PARTITIONS}");
        logs -= shard.ask(shard.await_any("leads"), &burst).get("accepted");
    }
    shard.settle();
}

fn take_snapshot(shard: &BurstShard) {
    assert!(shard.ask(FOLLOWER, "snapshot").is_ok());
}

/// Restarts the follower. Returns how much more it reads than its segments hold.
fn bytes_read_again(shard: &mut BurstShard) -> u64 {
    let database = shard.settle();
    shard.await_shutdown(FOLLOWER);
    let files = fs::read_dir(shard.data_dir(FOLLOWER).join("group-0")).unwrap().flatten();
    let segments = files.filter(|file| file.file_name().to_string_lossy().starts_with("segment-"));
    let segment_bytes: u64 = segments.map(|file| file.metadata().unwrap().len()).sum();

    shard.start(FOLLOWER);
    assert_eq!(shard.settle(), database);
    let counters = fs::read_to_string(format!("/proc/{}/io", shard.pid(FOLLOWER))).unwrap();
    let read = counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap();
    let read: u64 = read.parse().unwrap();
    println!("read {read} bytes; the segments have {segment_bytes}");
    read.saturating_sub(segment_bytes)
}
