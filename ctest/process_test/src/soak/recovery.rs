//! A wiped follower recovers a large database, with slow saves and loads, under heavy load.

use std::time::{Duration, Instant};

use mako_raft::shard::DatabaseState;

use crate::shard::{Plan, Storage, MIB};

const MB: u64 = 1_000_000;
const DATABASE_BYTES: u64 = 1_000 * MB;
const LONGEST_GAP_MS: u64 = 500;
/// The receiver's whole memory, apart from the one string of the C++ load callback.
const EXTRA_MEMORY_BYTES: u64 = 256 * MB;

pub fn run(plan: Plan) {
    // 24 partitions x 32 logs/s x 64 KiB = 50 MB/s.
    let mut shard = plan
        .partitions(24)
        .rate(32)
        .knobs(&format!("log_bytes=65536 ballast={DATABASE_BYTES} save_ms=20000 load_ms=40000"))
        .set("log_memory_bytes", "128MiB")
        .set("log_disk_bytes", "512MiB")
        .unset(&["queue_bytes", "election_ms", "busy_poll_us"])
        .patience(Duration::from_mins(10))
        .start();
    let [leader, _, receiver] = shard.roles();
    let began = Instant::now();
    shard[leader].tell("reset_gap=1");
    shard.await_compaction();
    if shard.storage() == Storage::Memory {
        shard.await_commits(128 * MIB);
    }

    let (name, gap) = (shard[receiver].name(), shard[leader].get("longest_gap_ms"));
    shard.say(&format!("all logs are compacted, longest gap {gap} ms; wiping {name}"));
    shard[receiver].kill();
    if shard.storage() == Storage::Disk {
        // Deleting gigabytes would stall the file system, which all three replicas share here.
        let data_dir = shard[receiver].data_dir();
        std::fs::rename(&data_dir, data_dir.with_extension("wiped")).unwrap();
    }
    shard.start(receiver);
    let restarted = Instant::now();
    let (mut disk, mut memory, mut last_line) = (0, 0, String::new());
    shard.wait("the recovery", || {
        let state = shard[receiver].report().database_state;
        let (saving, loading) = (shard.total("saving"), shard.total("loading"));
        let gap = shard[leader].get("longest_gap_ms");
        let line = format!("{state}, {saving} saving, {loading} loading, longest gap {gap} ms");
        if line != last_line {
            shard.say(&line);
            last_line = line;
        }
        disk = disk.max(shard[receiver].disk_bytes());
        memory = shard[receiver].peak_memory_bytes();
        state == DatabaseState::Clean && shard[receiver].get("loads") > 0
    });
    let seconds = restarted.elapsed().as_secs();
    shard.await_commits(256 * MIB);
    let gap = shard[leader].get("longest_gap_ms");
    let rate = (shard[leader].get("log_bytes") / MB) as f64 / began.elapsed().as_secs_f64();
    shard.converge();

    let (loads, extra) = (shard.total("loads"), memory.saturating_sub(DATABASE_BYTES));
    println!("recovered in {seconds} s with {loads} load(s); the databases are equal");
    println!("committed {rate:.1} MB/s; longest gap between commits {gap} ms");
    println!("receiver: {} MB of memory beyond the snapshot, {} MB of disk", extra / MB, disk / MB);
    assert_eq!(loads, 1);
    assert!(rate >= 47.5, "the shard did not sustain the load");
    assert!(gap <= LONGEST_GAP_MS, "commits stalled");
    assert!(extra <= EXTRA_MEMORY_BYTES, "the receiver used too much memory");
}
