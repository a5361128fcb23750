//! Compresses the parts of frames on worker threads, once for all peers.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};

use parking_lot::{Condvar, Mutex};

use super::payload::{Block, Packer};
use crate::ids::Time;
use crate::types::link::Compression;
use crate::types::wire::Part;

/// A shorter part saves too little to be worth the way through another thread.
pub const PART_BYTES_MIN: usize = 1 << 10;
/// A result is kept for a follower that is up to this far behind the first one.
const CACHE_BYTES: usize = 64 << 20;
const CACHE_MS: u64 = 5_000;

/// A part and, once a worker is done, its block.
#[derive(Debug)]
pub struct Job {
    part: Part,
    block: OnceLock<Block>,
}

impl Job {
    /// `None` until the part is compressed.
    pub fn block(&self) -> Option<&Block> {
        self.block.get()
    }

    /// The job keeps the buffer alive, so no other bytes can have this address meanwhile.
    fn key(part: &Part) -> (usize, usize) {
        (part.bytes.as_ptr().addr(), part.bytes.len())
    }
}

/// The queue of the worker threads.
#[derive(Debug)]
pub struct Workers {
    codec: Compression,
    /// `None` once the workers are stopped.
    queue: Mutex<Option<VecDeque<Arc<Job>>>>,
    changed: Condvar,
}

impl Workers {
    /// Starts no thread: the owner calls [`Self::run`] on as many as it likes.
    pub fn new(codec: Compression) -> Self {
        Self { codec, queue: Mutex::new(Some(VecDeque::new())), changed: Condvar::new() }
    }

    /// The body of a worker thread, until [`Self::stop`]. It calls `wake` after each job.
    pub fn run(&self, wake: impl Fn()) {
        let mut packer = Packer::new(self.codec);
        while let Some(job) = self.next_job() {
            // Otherwise its link is gone.
            if Arc::strong_count(&job) > 1 {
                job.block.get_or_init(|| packer.pack(&job.part));
                wake();
            }
        }
    }

    fn next_job(&self) -> Option<Arc<Job>> {
        let mut queue = self.queue.lock();
        self.changed.wait_while(&mut queue, |jobs| jobs.as_ref().is_some_and(VecDeque::is_empty));
        queue.as_mut()?.pop_front()
    }

    /// Ends all workers.
    pub fn stop(&self) {
        *self.queue.lock() = None;
        self.changed.notify_all();
    }

    fn start(&self, part: &Part) -> Arc<Job> {
        let job = Arc::new(Job { part: part.clone(), block: OnceLock::new() });
        self.queue.lock().iter_mut().for_each(|jobs| jobs.push_back(job.clone()));
        self.changed.notify_one();
        job
    }
}

/// The event loop's side: it starts jobs, and remembers the recent ones.
#[derive(Debug)]
pub struct Compressor {
    workers: Arc<Workers>,
    jobs: HashMap<(usize, usize), Arc<Job>>,
    by_age: VecDeque<(Time, (usize, usize))>,
    cached_bytes: usize,
}

impl Compressor {
    /// With an empty cache.
    pub fn new(workers: Arc<Workers>) -> Self {
        Self { workers, jobs: HashMap::new(), by_age: VecDeque::new(), cached_bytes: 0 }
    }

    /// The job for a part that only one peer gets.
    pub fn start(&self, part: &Part) -> Arc<Job> {
        self.workers.start(part)
    }

    /// The job for a part that other peers get too. It may exist already.
    pub fn start_shared(&mut self, part: &Part, now: Time) -> Arc<Job> {
        let key = Job::key(part);
        if let Some(job) = self.jobs.get(&key) {
            return job.clone();
        }
        let job = self.start(part);
        self.jobs.insert(key, job.clone());
        self.by_age.push_back((now, key));
        self.cached_bytes += part.bytes.len();
        self.evict(now);
        job
    }

    /// Forgets the jobs that are too old, or too far behind the newest one.
    pub fn evict(&mut self, now: Time) {
        while let Some(&(since, key)) = self.by_age.front() {
            if self.cached_bytes <= CACHE_BYTES && now.millis_since(since) < CACHE_MS {
                break;
            }
            self.by_age.pop_front();
            self.cached_bytes -= self.jobs.remove(&key).map_or(0, |job| job.part.bytes.len());
        }
    }
}
