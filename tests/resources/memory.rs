//! What a start takes of the memory, with a log on disk that is many times longer than
//! `raft.log_memory_bytes`.

use std::sync::mpsc;

use harness::library::Shard;
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, LogCall};

use super::alone;

const LOG_MEMORY_MIB: usize = 8;
const LOG_BYTES: usize = 256 << 10;
/// On disk, in all. 600 give the same figures.
const LOG_MIB: usize = 96;
/// What the allocator keeps, and what is read ahead.
const ROOM_MIB: usize = 12;

fn peak_mib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
    line.trim().trim_end_matches(" kB").parse::<usize>().expect("kilobytes") / 1024
}

fn forget_the_peak() {
    std::fs::write("/proc/self/clear_refs", "5").expect("Linux lets a process do so for itself");
}

/// Goes through `logs` deliveries, of which the first `submitted` come from here; the peak
/// meanwhile.
fn one_life(shard: &Shard, submitted: usize, logs: usize) -> usize {
    forget_the_peak();
    shard.set_up();
    let (done, is_done) = mpsc::channel();
    for role in [CallbackRole::Leader, CallbackRole::Follower] {
        let done = done.clone();
        let callback = move |call: LogCall<'_>| {
            if call.slot == logs as u64 {
                done.send(()).expect("the test listens");
            }
            0
        };
        helper::register_log(role, 0, Box::new(callback)).unwrap();
    }
    helper::setup2(0, 0).unwrap();
    let log = vec![7; LOG_BYTES];
    for _ in 0..submitted {
        helper::submit(&log, 0).unwrap();
    }
    is_done.recv_timeout(2 * SOON).expect("all are delivered");
    let peak = peak_mib();
    helper::shutdown().unwrap();
    peak
}

#[test]
fn a_start_with_a_long_log_on_disk_takes_no_more_memory_than_running_did() {
    alone(|data| {
        let raft = format!(
            "log_memory_bytes: {LOG_MEMORY_MIB} MiB, queue_bytes: 4 MiB, durability: os, data_dir: {}",
            data.display(),
        );
        let shard = Shard::new(1, &raft);
        let logs = (LOG_MIB << 20) / LOG_BYTES;
        let running = one_life(&shard, logs, logs);
        let starting = one_life(&shard, 0, logs);
        println!("{running} MiB running, {starting} MiB at the start");
        assert!(running < LOG_MIB, "{running} MiB: the log is too short to show anything");
        assert!(
            starting <= running + ROOM_MIB,
            "{starting} MiB at the start, {running} MiB running"
        );
    });
}
