//! Counts on the hot path that do not depend on the machine: memory allocated and system calls per
//! log.
//!
//! A copy needs memory to go to, so bytes allocated per payload byte bound the copies: a change
//! that copies payloads once more fails here without any timing. Three replica processes live in
//! this one, so the counts are those of all three together.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use harness::cluster::{run, Shard};
use harness::SOON;
use mako_raft::helper::host::{CallbackRole, Callbacks, LogCall, PartitionCallbacks};
use mako_raft::ids::PartitionId;
use mako_raft::runtime::Runtime;

use super::allocator::{BYTES, CALLS};
use super::alone;

const P: PartitionId = PartitionId(0);

/// Logs delivered by one process.
#[derive(Default)]
struct Delivered {
    logs: Mutex<u64>,
    more: Condvar,
}

impl Delivered {
    fn wait(&self, logs: u64) {
        let behind = |delivered: &mut u64| *delivered < logs;
        let (delivered, timeout) =
            self.more.wait_timeout_while(self.logs.lock().unwrap(), SOON, behind).unwrap();
        assert!(!timeout.timed_out(), "{} of {logs} logs were delivered in {SOON:?}", *delivered);
    }

    fn callbacks(self: &Arc<Self>) -> Callbacks {
        let slot = PartitionCallbacks::default();
        for role in [CallbackRole::Leader, CallbackRole::Follower] {
            let delivered = self.clone();
            let count = move |_: LogCall<'_>| {
                *delivered.logs.lock().unwrap() += 1;
                delivered.more.notify_all();
                0
            };
            slot.register(role, Box::new(count));
        }
        let mut callbacks = Callbacks::default();
        callbacks.partitions.insert(P, Arc::new(slot));
        callbacks
    }
}

struct Replicas {
    processes: Vec<(Runtime, Arc<Delivered>)>,
    submitted: u64,
}

impl Replicas {
    /// With a commit index that waits so long for the next log, and timers that are `slower` times
    /// as slow, so that no count depends on how fast this machine is.
    fn start(commit_wait: Duration, slower: u64) -> Self {
        let shard = Shard::new(3, 1);
        let start = |me| {
            let delivered = Arc::new(Delivered::default());
            let mut config = shard.config(me);
            config.timing.commit_wait_us = commit_wait.as_micros() as u64;
            config.timing.tick_ms *= slower;
            config.timing.heartbeat_ms *= slower;
            config.timing.election_ms *= slower;
            config.fragment_bytes = 512 << 10;
            config.limits.log_memory_bytes = 64 << 20;
            config.busy_poll = Duration::ZERO;
            (run(config, &delivered.callbacks()), delivered)
        };
        let replicas = Self { processes: (0..3).map(start).collect(), submitted: 0 };
        let deadline = Instant::now() + SOON;
        while !replicas.leader().partition(P).unwrap().is_leading() {
            assert!(Instant::now() < deadline, "nobody leads after {SOON:?}");
            std::thread::yield_now();
        }
        replicas
    }

    fn stop(self) {
        for (runtime, _) in self.processes.into_iter().rev() {
            runtime.drain();
            runtime.shutdown().expect("nothing is left running");
        }
    }

    fn leader(&self) -> &Runtime {
        &self.processes[0].0
    }

    /// Submits `batches` of `batch` logs of `bytes`, each when the first `replicas` have delivered
    /// the one before.
    fn submit(&mut self, replicas: usize, batches: u64, batch: u64, bytes: usize) {
        let log = vec![0x5a; bytes];
        for _ in 0..batches {
            for _ in 0..batch {
                self.leader().partition(P).unwrap().submit(&log).unwrap();
            }
            self.submitted += batch;
            self.processes[..replicas]
                .iter()
                .for_each(|(_, delivered)| delivered.wait(self.submitted));
        }
        self.processes.iter().for_each(|(_, delivered)| delivered.wait(self.submitted));
    }

    fn socket_calls(&self) -> u64 {
        let calls = |(runtime, _): &(Runtime, _)| {
            let counters = runtime.traffic().expect("the loop runs");
            counters.send_calls + counters.receive_calls
        };
        self.processes.iter().map(calls).sum()
    }

    /// What a log of `bytes` costs in batches of `batch`, each when the first `replicas` have the
    /// one before, once everything is warm.
    fn cost(&mut self, replicas: usize, batches: u64, batch: u64, bytes: usize) -> Cost {
        self.submit(replicas, batches / 4 + 1, batch, bytes);
        let (calls, allocated, sockets) =
            (CALLS.load(Ordering::Relaxed), BYTES.load(Ordering::Relaxed), self.socket_calls());
        self.submit(replicas, batches, batch, bytes);
        let per_log = |now: u64, before: u64| (now - before) as f64 / (batches * batch) as f64;
        Cost {
            allocations: per_log(CALLS.load(Ordering::Relaxed), calls),
            allocated_per_byte: per_log(BYTES.load(Ordering::Relaxed), allocated) / bytes as f64,
            socket_calls: per_log(self.socket_calls(), sockets),
        }
    }
}

#[derive(Debug)]
struct Cost {
    allocations: f64,
    allocated_per_byte: f64,
    socket_calls: f64,
}

#[test]
fn a_log_costs_no_more_memory_and_system_calls_than_it_did() {
    alone(|_| {
        let mut replicas = Replicas::start(Duration::ZERO, 10);
        let one = replicas.cost(3, 400, 1, 100);
        replicas.stop();
        let mut replicas = Replicas::start(Duration::ZERO, 1);
        let many = replicas.cost(3, 40, 1_000, 100);
        replicas.submit(3, 300, 1, 256 << 10);
        let long = replicas.cost(3, 800, 1, 256 << 10);
        replicas.stop();
        let mut replicas = Replicas::start(Duration::from_secs(1), 10);
        let close = replicas.cost(1, 400, 1, 100);
        replicas.stop();
        println!("one log at a time: {one:?}\none behind the other: {close:?}\na thousand: {many:?}\n256 KiB: {long:?}");

        // One log: an append and a commit to each follower, an answer to each from it, each sent
        // and received: 16 calls. On a slow machine ticks and heartbeats in between add to these
        // and to the 50 allocations.
        assert!(one.socket_calls <= 24.0, "{one:?}");
        assert!(one.allocations <= 80.0, "{one:?}");
        // Behind the other, the next append carries the commit index: 8 calls.
        assert!(close.socket_calls <= 12.0, "{close:?}");
        assert!(close.allocations <= 55.0, "{close:?}");
        // A thousand logs travel in a few entries of up to 64 KiB.
        assert!(many.socket_calls <= 0.5, "{many:?}");
        assert!(many.allocations <= 1.0, "nothing is allocated per log: {many:?}");
        // The log is at its bound, so the leader and the followers reuse their slabs.
        assert!(long.allocated_per_byte <= 0.9, "{long:?}");
    });
}
