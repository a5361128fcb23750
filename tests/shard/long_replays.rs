//! A wiped replica loads a snapshot, although its peers could send it the whole Raft log.

use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use harness::shard::{Layout, PARTITIONS};
use harness::wait::{eventually, wait_for};
use harness::SOON;
use mako_raft::{Host, Log};

use super::fixture::{shut_down_all, start_voters, Running};

/// The slow host would need ten minutes for these.
const LOGS: u64 = 30_000;
const SLOW_APPLY: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Counter {
    apply_time: Duration,
    counts: [AtomicU64; PARTITIONS as usize],
    applied: AtomicU64,
}

impl Host for Counter {
    fn apply(&self, log: Log<'_>) -> Vec<u8> {
        std::thread::sleep(self.apply_time);
        assert_eq!(self.counts[log.partition as usize].fetch_add(1, SeqCst) + 1, log.slot);
        self.applied.fetch_add(1, SeqCst);
        Vec::new()
    }

    fn save(&self, partition: u32, output: &mut dyn Write) -> io::Result<()> {
        write!(output, "{}", self.counts[partition as usize].load(SeqCst))
    }

    fn load(&self, partition: u32, input: &mut dyn Read) -> io::Result<()> {
        let count = io::read_to_string(input)?.parse().unwrap();
        assert!(self.counts[partition as usize].swap(count, SeqCst) <= count);
        Ok(())
    }
}

#[test]
fn a_wiped_replica_loads_a_current_snapshot_instead_of_replaying_slow_logs() {
    rebuild(&[], LOGS, LOGS / 4);
}

#[test]
fn a_setting_turns_that_off() {
    // With the default, a replay of eight seconds is skipped.
    assert_eq!(rebuild(&[("long_replay_ms", "0")], 400, u64::MAX), 402);
}

/// Returns how many logs the wiped replica has applied. There are two more than `logs`.
fn rebuild(settings: &[(&str, &str)], logs: u64, replayed_max: u64) -> u64 {
    let layout = Layout::new();
    let start = |name: &str, apply_time| {
        let builder = layout.in_memory(name).data_dir(layout.path(name));
        let builder = settings.iter().fold(builder, |it, (key, value)| it.set(key, value));
        Running::new(&builder, Counter { apply_time, ..Counter::default() })
    };
    let [a, b, c] = start_voters(|name| start(name, Duration::ZERO));
    a.shard.wait_until(SOON, |state| state.is_leader).unwrap();
    let write = |partition, logs| {
        let receipts: Vec<_> =
            (0..logs).map(|_| eventually(|| a.shard.submit(partition, b"+1"))).collect();
        for receipt in receipts {
            receipt.wait_timeout(SOON).unwrap();
        }
    };
    write(0, logs);
    write(1, 1);
    a.shard.snapshot(SOON).unwrap();

    c.shard.shutdown().unwrap();
    std::fs::remove_dir_all(layout.path("c")).unwrap();
    let c = start("c", SLOW_APPLY);
    // A busy machine may spoil an attempt, so the limit is on the replayed logs and not on time.
    let progress = || c.host.counts[0].load(SeqCst);
    while let Some(before) = Some(progress()).filter(|&count| count < logs) {
        assert!(c.host.applied.load(SeqCst) < replayed_max, "it keeps replaying");
        wait_for("progress", || progress() > before);
    }
    write(0, 1);
    c.catch_up();
    assert_eq!(c.host.counts.each_ref().map(|it| it.load(SeqCst)), [logs + 1, 1]);
    shut_down_all([&a, &b, &c]);
    c.host.applied.load(SeqCst)
}
