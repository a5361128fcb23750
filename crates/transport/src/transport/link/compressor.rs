//! The compression threads. They compress entries before those are proposed, or else the parts of
//! frames, once for all peers. They also decompress received frames.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Condvar, Mutex};

use super::decompression::Decompression;
use super::payload::{Block, Packer, Unpacker};
use crate::ids::Time;
use crate::types::link::Compression;
use crate::types::payload::codec::Encoder;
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

/// The compression of an entry that has not been proposed yet.
pub trait EntryJob: Send + Sync {
    /// Called on a worker thread.
    fn run(&self, encoder: &mut Encoder);
}

/// The queue keeps no memory alive for a link that has ended, or for a log that was lost.
#[derive(Debug)]
enum Task {
    Entry(Weak<dyn EntryJob>),
    Compress(Weak<Job>),
    Decompress(Weak<Decompression>),
}

/// Entries and frames take turns, so that a commit does not wait for a whole window of a snapshot.
#[derive(Debug, Default)]
struct Tasks {
    queues: [VecDeque<Task>; 2],
    turn: usize,
}

impl Tasks {
    fn push(&mut self, task: Task) {
        self.queues[usize::from(matches!(task, Task::Entry(_)))].push_back(task);
    }

    fn pop(&mut self) -> Option<Task> {
        self.turn = 1 - self.turn;
        self.queues[self.turn].pop_front().or_else(|| self.queues[1 - self.turn].pop_front())
    }

    fn is_empty(&self) -> bool {
        self.queues.iter().all(VecDeque::is_empty)
    }
}

/// The queue of the worker threads.
#[derive(Debug)]
pub struct Workers {
    codec: Compression,
    /// `None` once the workers are stopped.
    queue: Mutex<Option<Tasks>>,
    changed: Condvar,
}

impl Workers {
    /// Starts no thread: the owner calls [`Self::run`] on as many as it likes. With
    /// [`Compression::Off`], the workers only decompress.
    pub fn new(codec: Compression) -> Self {
        let queue = Mutex::new(Some(Tasks::default()));
        Self { codec, queue, changed: Condvar::new() }
    }

    /// The body of a worker thread, until [`Self::stop`]. It calls `wake` after each job.
    pub fn run(&self, wake: impl Fn()) {
        let (mut packer, mut unpacker) = (Packer::new(self.codec), Unpacker::default());
        while let Some(task) = self.next_task() {
            match task {
                Task::Entry(job) => {
                    let Some(job) = job.upgrade() else { continue };
                    job.run(packer.encoder());
                }
                Task::Compress(job) => {
                    let Some(job) = job.upgrade() else { continue };
                    job.block.get_or_init(|| packer.pack(&job.part));
                }
                Task::Decompress(job) => {
                    let Some(job) = job.upgrade() else { continue };
                    // The job keeps the result for its link.
                    let _ = job.finish(&mut unpacker);
                }
            }
            wake();
        }
    }

    /// Whether this process compresses anything.
    pub(super) fn compresses(&self) -> bool {
        self.codec != Compression::Off
    }

    /// Queues a job. It is skipped if its owner drops it first.
    pub fn compress_entry(&self, job: Weak<dyn EntryJob>) {
        self.push(Task::Entry(job));
    }

    fn next_task(&self) -> Option<Task> {
        let mut queue = self.queue.lock();
        self.changed.wait_while(&mut queue, |jobs| jobs.as_ref().is_some_and(Tasks::is_empty));
        queue.as_mut()?.pop()
    }

    /// Ends all workers.
    pub fn stop(&self) {
        *self.queue.lock() = None;
        self.changed.notify_all();
    }

    fn start(&self, part: &Part) -> Arc<Job> {
        let job = Arc::new(Job { part: part.clone(), block: OnceLock::new() });
        self.push(Task::Compress(Arc::downgrade(&job)));
        job
    }

    pub(super) fn decompress(&self, job: &Arc<Decompression>) {
        self.push(Task::Decompress(Arc::downgrade(job)));
    }

    fn push(&self, task: Task) {
        if let Some(tasks) = self.queue.lock().as_mut() {
            tasks.push(task);
        }
        self.changed.notify_one();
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

    /// The threads that it uses.
    pub fn workers(&self) -> Arc<Workers> {
        self.workers.clone()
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
