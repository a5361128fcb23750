//! The latency floor with the library's threads: what a log's way costs when nothing is done on it.
//!
//! The submitter hands a message to an event loop, which sends it to two receivers. The first answer makes a majority: the
//! event loop hands the message to an apply thread, which calls back, and that wakes the submitter. The event loop looks for
//! work a while before it sleeps, as the library's does.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use mio::Waker;

use crate::clock;
use crate::figures::{latency, Summary};

use super::wire::{Sender, PATIENCE};
use super::{Floor, Memory};

/// Before it is measured: connections and caches get warm.
const WARMUP_NS: u64 = 200_000_000;
/// The default of `raft.busy_poll_us`.
const BUSY_POLL: Duration = Duration::from_micros(60);
/// Who gives way for longer met a thread that computes, and sleeps at once for so many times that, as the library does.
const GIVEN_MAX: Duration = Duration::from_micros(250);
const PAUSE: u32 = 64;

/// How many messages have come how far. One is on its way at a time.
struct Way {
    submitted: AtomicU64,
    committed: AtomicU64,
    delivered: AtomicU64,
    /// The event loop has to be woken.
    is_asleep: AtomicBool,
    is_over: AtomicBool,
    waker: Waker,
}

pub fn measure(bytes: usize, seconds: f64) -> Result<Floor, String> {
    let sender = Sender::new(bytes, bytes, Memory::Cached)?;
    let way = Way {
        submitted: AtomicU64::new(0),
        committed: AtomicU64::new(0),
        delivered: AtomicU64::new(0),
        is_asleep: AtomicBool::new(false),
        is_over: AtomicBool::new(false),
        waker: sender.waker()?,
    };
    let submitter = thread::current();
    let (way, submitter) = (&way, &submitter);
    let latency = thread::scope(|scope| {
        let applying = scope.spawn(|| way.apply(submitter));
        let apply_thread = applying.thread().clone();
        let looping = scope.spawn(move || {
            let result =
                EventLoop { way, sender, sent: 0, paused_until: Instant::now() }.run(&apply_thread);
            // Nobody waits for what does not come.
            way.is_over.store(true, Ordering::SeqCst);
            submitter.unpark();
            apply_thread.unpark();
            result
        });
        let latency = way.submit(seconds);
        way.is_over.store(true, Ordering::SeqCst);
        way.waker.wake().map_err(|error| format!("waking the event loop: {error}"))?;
        looping.join().map_err(|_| "the event loop panicked")??;
        Ok::<_, String>(latency)
    })?;
    Ok(Floor { latency, mb_per_s: (latency.count as f64 * bytes as f64) / seconds / 1e6 })
}

impl Way {
    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::SeqCst)
    }

    /// The submitter's part: one after the other, each timed until its callback has run.
    fn submit(&self, seconds: f64) -> Summary {
        let mut latencies = latency::histogram();
        let begin = clock::now_ns() + WARMUP_NS;
        let end = begin + (seconds * 1e9) as u64;
        for number in 1.. {
            let start = clock::now_ns();
            if start >= end || self.is_over() {
                break;
            }
            self.submitted.store(number, Ordering::SeqCst);
            if self.is_asleep.load(Ordering::SeqCst) && self.waker.wake().is_err() {
                break;
            }
            while self.delivered.load(Ordering::Acquire) < number && !self.is_over() {
                thread::park();
            }
            if start >= begin {
                latencies.saturating_record(clock::now_ns() - start);
            }
        }
        Summary::of(&latencies)
    }

    /// The apply thread's part: the callback wakes the submitter.
    fn apply(&self, submitter: &Thread) {
        let mut delivered = 0;
        while !self.is_over() {
            let committed = self.committed.load(Ordering::Acquire);
            if committed == delivered {
                thread::park();
                continue;
            }
            delivered = committed;
            self.delivered.store(delivered, Ordering::Release);
            submitter.unpark();
        }
    }
}

/// The event loop's part.
struct EventLoop<'a> {
    way: &'a Way,
    sender: Sender,
    sent: u64,
    /// Until then it sleeps at once.
    paused_until: Instant,
}

impl EventLoop<'_> {
    fn run(mut self, apply_thread: &Thread) -> Result<(), String> {
        let mut committed = 0;
        while !self.way.is_over() {
            if self.is_due() {
                self.sent += 1;
                self.sender.queue();
            }
            self.sender.move_bytes()?;
            // The loop's own process counts as one of three.
            let answered = self.sender.peers.iter().map(|peer| peer.acknowledged() as u64).max();
            if committed < self.sent && answered >= Some(self.sent) {
                committed = self.sent;
                self.way.committed.store(committed, Ordering::Release);
                apply_thread.unpark();
            }
            self.wait()?;
        }
        Ok(())
    }

    fn is_due(&self) -> bool {
        self.way.submitted.load(Ordering::SeqCst) > self.sent
    }

    /// Until a message was submitted, a socket is ready or it is over.
    fn wait(&mut self) -> Result<(), String> {
        let begun = Instant::now();
        while begun >= self.paused_until && begun.elapsed() < BUSY_POLL {
            if self.is_due() || self.way.is_over() || self.sender.look(Duration::ZERO)? {
                return Ok(());
            }
            let gave_way = Instant::now();
            thread::yield_now();
            let given = gave_way.elapsed();
            if given > GIVEN_MAX {
                self.paused_until = Instant::now() + PAUSE * given;
            }
        }
        // Whoever submits from here on sees that the loop sleeps, or is seen.
        self.way.is_asleep.store(true, Ordering::SeqCst);
        let is_awake = self.is_due() || self.way.is_over();
        let result = if is_awake { Ok(true) } else { self.sender.look(PATIENCE) };
        self.way.is_asleep.store(false, Ordering::SeqCst);
        result.map(drop)
    }
}
