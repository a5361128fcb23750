//! A restart chooses between its stored snapshot and a replay of the whole Raft log.

use std::fs;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::Arc;

use harness::shard::{start_shard, Layout};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::types::snapshot::OnStepDown;
use mako_raft::{Execution, Host, Log};

const LOGS: u64 = 40;
const LOG_BYTES: usize = 100_000;

/// Counts logs. Its snapshot is that number and some padding.
#[derive(Default)]
struct Counter {
    execution: Execution,
    padding: usize,
    count: AtomicU64,
    applied: AtomicU64,
}

impl Host for Counter {
    fn execution(&self) -> Execution {
        self.execution
    }

    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        self.count.fetch_add(1, SeqCst);
        self.applied.fetch_add(1, SeqCst);
        Vec::new()
    }

    fn save(&self, _: u32, output: &mut dyn Write) -> io::Result<()> {
        write!(output, "{}{}", self.count.load(SeqCst), " ".repeat(self.padding))
    }

    fn load(&self, _: u32, input: &mut dyn Read) -> io::Result<()> {
        self.count.store(io::read_to_string(input)?.trim().parse().unwrap(), SeqCst);
        Ok(())
    }
}

/// Writes logs, a snapshot and one more log, and restarts. Returns how many logs are replayed.
fn replayed(codec: &str, padding: usize, meanwhile: impl FnOnce(&Layout)) -> u64 {
    replayed_by(Execution::AfterCommit, codec, padding, meanwhile)
}

fn replayed_by(
    restarted: Execution,
    codec: &str,
    padding: usize,
    meanwhile: impl FnOnce(&Layout),
) -> u64 {
    let layout = Layout::new();
    let start = |execution| {
        let builder = layout.alone().data_dir(layout.directory.path());
        let host = Arc::new(Counter { execution, padding, ..Counter::default() });
        let shard = start_shard(&builder.set("compression", codec), host.clone());
        eventually(|| shard.is_leader().then_some(()).ok_or_else(|| shard.status()));
        (shard, host)
    };
    let (shard, _) = start(Execution::AfterCommit);
    for number in 0..=LOGS {
        if number == LOGS {
            shard.snapshot(SOON).unwrap();
        }
        shard.submit(0, &[0; LOG_BYTES]).unwrap().wait_timeout(SOON).unwrap();
    }
    shard.shutdown().unwrap();
    meanwhile(&layout);
    let (shard, host) = start(restarted);
    assert_eq!(host.count.load(SeqCst), LOGS + 1);
    shard.shutdown().unwrap();
    host.applied.load(SeqCst)
}

#[test]
fn a_snapshot_that_is_smaller_than_the_decompressed_logs_before_it_is_loaded() {
    assert_eq!(replayed("off", 1_000_000, |_| ()), 1);
    assert_eq!(replayed("lz4", 1_000_000, |_| ()), 1);
}

#[test]
fn logs_that_are_smaller_than_the_snapshot_are_replayed() {
    assert_eq!(replayed("off", LOGS as usize * LOG_BYTES, |_| ()), LOGS + 1);
}

#[test]
fn a_damaged_or_removed_snapshot_leaves_the_replay() {
    let damage = |layout: &Layout| {
        let files = fs::read_dir(layout.path("group-0")).unwrap().map(Result::unwrap);
        let mut parts =
            files.filter(|file| file.file_name().to_string_lossy().starts_with("state-"));
        let path = parts.next().unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        bytes[0] ^= 1;
        fs::write(path, bytes).unwrap();
    };
    assert_eq!(replayed("off", 100, damage), LOGS + 1);
    let remove = |layout: &Layout| fs::remove_file(layout.path("group-0/STATE")).unwrap();
    assert_eq!(replayed("off", 100, remove), LOGS + 1);
}

#[test]
fn only_a_host_that_may_load_after_a_submission_skips_the_replay() {
    let replayed = |policy| replayed_by(Execution::BeforeSubmit(policy), "off", 100, |_| ());
    assert_eq!(replayed(OnStepDown::Reload), 1);
    assert_eq!(replayed(OnStepDown::Unknown), LOGS + 1);
}
