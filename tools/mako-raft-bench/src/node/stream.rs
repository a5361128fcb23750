//! One partition of a replica process: checks what is delivered, counts it, wakes its submitter.

use std::sync::atomic::{fence, AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use hdrhistogram::Histogram;
use mako_raft::helper::{CallbackRole, LogCallback};

use crate::clock;
use crate::figures::latency;
use crate::payload;

/// Nobody waits.
const NOBODY: u64 = u64::MAX;
/// A missed wake-up would be a bug of ours; the submitter looks by itself this often.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// What the submitter, the lane and the control thread share.
pub struct Stream {
    partition: u32,
    /// Logs delivered: the last one's sequence number and slot. Written by the lane only.
    delivered: AtomicU64,
    failed: AtomicBool,
    /// Of this process's logs that were stamped at or behind `latency_from`.
    latencies: Mutex<Histogram<u64>>,
    latency_from: AtomicU64,
    /// Wake the submitter once so many are delivered.
    wake_at: AtomicU64,
    submitter: OnceLock<Thread>,
    /// Of its logs, once an order has said so.
    length: OnceLock<usize>,
}

impl Stream {
    /// Nothing delivered.
    pub fn new(partition: u32) -> Self {
        Self {
            partition,
            delivered: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            latencies: Mutex::new(latency::histogram()),
            latency_from: AtomicU64::new(u64::MAX),
            wake_at: AtomicU64::new(NOBODY),
            submitter: OnceLock::new(),
            length: OnceLock::new(),
        }
    }

    /// The partition.
    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// Logs whose callback has run.
    pub fn delivered(&self) -> u64 {
        self.delivered.load(Ordering::Acquire)
    }

    /// A log was not the one that had to come.
    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Relaxed)
    }

    /// From now on the length of each log is checked, too. The first order counts.
    pub fn expect_length(&self, length: usize) {
        let _ = self.length.set(length);
    }

    /// From submission to delivery, in nanoseconds. Whoever holds them holds up the lane.
    pub fn latencies(&self) -> MutexGuard<'_, Histogram<u64>> {
        self.latencies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs stamped before this are not timed.
    pub fn time_from(&self, begin_ns: u64) {
        self.latency_from.store(begin_ns, Ordering::Relaxed);
    }

    /// Submitter: waits until `count` logs are delivered, or until `deadline_ns`; true when they are.
    /// One thread per stream, always the same.
    pub fn wait_delivered(&self, count: u64, deadline_ns: u64) -> bool {
        self.submitter.get_or_init(thread::current);
        loop {
            self.wake_at.store(count, Ordering::Relaxed);
            // Against the lane's store and load the other way round: one of the two sees the other.
            fence(Ordering::SeqCst);
            let there = self.delivered() >= count;
            if there || self.has_failed() || clock::now_ns() >= deadline_ns {
                self.wake_at.store(NOBODY, Ordering::Relaxed);
                return there;
            }
            thread::park_timeout(LOOK_AGAIN);
        }
    }

    /// Lane: the next log of the stream.
    fn take(&self, log: &[u8], slot: u64, own: bool) {
        let expected = self.delivered.load(Ordering::Relaxed) + 1;
        match payload::check(log, expected, slot, self.length.get().copied()) {
            Ok(stamp) if own && stamp >= self.latency_from.load(Ordering::Relaxed) && stamp > 0 => {
                let latency = clock::now_ns().saturating_sub(stamp);
                self.latencies().saturating_record(latency);
            }
            Ok(_) => {}
            Err(what) => {
                if !self.failed.swap(true, Ordering::Relaxed) {
                    super::say(&format!("failed partition {}: {what}", self.partition));
                }
            }
        }
        self.delivered.store(expected, Ordering::Release);
        fence(Ordering::SeqCst);
        if expected >= self.wake_at.load(Ordering::Relaxed) {
            self.wake_at.store(NOBODY, Ordering::Relaxed);
            if let Some(submitter) = self.submitter.get() {
                submitter.unpark();
            }
        }
    }
}

/// The callback of one role.
pub fn callback(stream: &Arc<Stream>, role: CallbackRole) -> LogCallback {
    let stream = stream.clone();
    Box::new(move |call| {
        stream.take(call.log.bytes(), call.slot, role == CallbackRole::Leader);
        0
    })
}
