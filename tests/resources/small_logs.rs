//! The memory limits hold for logs that are much smaller than their bookkeeping.

use std::io::{self, Read, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use harness::shard::{start_shard, Layout};
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::{Host, Log, Shard};

use super::allocator::LIVE_BYTES;
use super::alone;

const LIMIT: u64 = 2 << 20;
const RECEIPT_BYTES: u64 = 512;

/// It applies nothing while the test holds its lock.
#[derive(Default)]
struct Locked(Mutex<()>);

impl Host for Locked {
    fn apply(&self, _: Log<'_>) -> Vec<u8> {
        drop(self.0.lock());
        Vec::new()
    }

    fn save(&self, _: u32, _: &mut dyn Write) -> io::Result<()> {
        Ok(())
    }

    fn load(&self, _: u32, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

/// Only its memory limits what this shard accepts.
fn start(builder: Builder, host: Arc<Locked>) -> Shard {
    let limit = LIMIT.to_string();
    let builder = builder.set("queue_bytes", &limit).set("log_memory_bytes", &limit);
    start_shard(&builder.set("apply_backlog_ms", "0").set("drain_ms", "0"), host)
}

/// Submits until a log is refused, and returns how many were accepted.
fn fill(shard: &Shard, live_bytes_max: u64, after_each: impl Fn()) -> u64 {
    let mut logs = 0;
    while shard.try_submit(0, b"8 bytes.").is_ok() {
        logs += 1;
        after_each();
        assert!(LIVE_BYTES.load(Ordering::Relaxed) <= live_bytes_max, "after {logs} logs");
    }
    logs
}

#[test]
fn logs_that_are_not_committed_stay_within_the_queue() {
    alone(|_| {
        let shard = start(Layout::new().in_memory("a"), Arc::default());
        let before = LIVE_BYTES.load(Ordering::Relaxed);
        // A turn of the event loop after each log gives it an entry of its own, which costs most.
        fill(&shard, before + LIMIT, || drop(shard.status()));
        let taken = LIVE_BYTES.load(Ordering::Relaxed) - before;
        assert!(taken >= LIMIT / 3, "the estimate is far too high: only {taken} bytes are used");
    });
}

#[test]
fn logs_that_are_not_applied_stay_within_the_queue_and_the_raft_log() {
    alone(|_| {
        let host = Arc::new(Locked::default());
        let shard = start(Layout::new().alone(), host.clone());
        shard.wait_until(SOON, |state| state.is_leader).unwrap();
        let (lock, before) = (host.0.lock(), LIVE_BYTES.load(Ordering::Relaxed));
        // Receipts may take the queue and half of the other limit. The last one leaves no space
        // for its log.
        let (mut logs, most) = (0, (LIMIT + LIMIT / 2) / RECEIPT_BYTES - 1);
        wait_for("the limit for receipts", || {
            let is_committed =
                shard.report().partitions.first().is_some_and(|it| it.committed_slot == logs);
            let accepted = fill(&shard, before + 2 * LIMIT, || ());
            logs += accepted;
            is_committed && accepted == 0
        });
        assert_eq!(logs, most);
        drop(lock);
        let last = shard.submit(0, b"last").unwrap().wait_timeout(SOON);
        assert_eq!(last.map(|it| it.slot), Ok(logs + 1));
    });
}
