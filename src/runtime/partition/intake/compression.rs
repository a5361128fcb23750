//! Compresses the chunks of one partition on the compression threads, while they keep their places
//! in the queue.
//!
//! A slab is reused only when all of its pieces are gone. The uncompressed chunks therefore have
//! slabs of their own, and whatever enters the Raft log is copied out of those.
//!
//! # Design
//!
//! An entry's header and timestamp stay readable, so only the apply workers decompress it.
//!
//! - An entry keeps its place in the intake queue while it is compressed. Stops, transfers and
//!   promises wait for that queue anyway, so they need no further rule. Compressing on the
//!   submitting thread would take time from Mako's workers.
//! - Limits on delivery count decompressed bytes, and limits on memory, links and the disk count
//!   stored ones.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::memory::Slabs;
use crate::replica::payload::codec::Encoder;
use crate::replica::payload::{self, Chunk};
use crate::runtime::threads::sync::locked;
use crate::transport::{CompressionWorkers, EntryJob};

/// A shorter chunk saves too little to be worth the way through another thread.
pub const CHUNK_BYTES_MIN: usize = 4 << 10;
/// A host with shorter logs needs its CPU time for their number, and not the disk for their size.
pub const LOG_BYTES_MIN: usize = 256;
/// Among incompressible chunks, one more than this is the interval between two attempts.
pub const SKIPPED_MAX: u32 = 63;

/// One chunk, before and after its compression.
pub struct Job {
    chunk: Mutex<Chunk>,
    is_done: AtomicBool,
    slabs: Arc<Slabs>,
}

impl Job {
    pub fn is_done(&self) -> bool {
        self.is_done.load(Ordering::Acquire)
    }

    /// The uncompressed chunk until the job is done.
    pub fn chunk(&self) -> Chunk {
        locked(&self.chunk).clone()
    }
}

impl EntryJob for Job {
    fn run(&self, encoder: &mut Encoder) {
        let original = self.chunk();
        let compressed = payload::compress(&original, encoder, |bytes| self.slabs.piece(bytes));
        let result = compressed.unwrap_or_else(|| copy(&original, &self.slabs)).with_checksum();
        *locked(&self.chunk) = result;
        self.is_done.store(true, Ordering::Release);
    }
}

fn copy(chunk: &Chunk, slabs: &Slabs) -> Chunk {
    let mut bytes = slabs.piece(chunk.bytes.len());
    bytes.extend_from_slice(&chunk.bytes);
    Chunk { bytes: bytes.freeze(), ..*chunk }
}

/// Decides which chunks are worth an attempt, and starts their jobs.
pub struct Compressor {
    workers: Arc<CompressionWorkers>,
    /// For the chunks that enter the Raft log.
    slabs: Arc<Slabs>,
    /// The chunks to skip now, and after the next failure.
    skips_left: u32,
    next_skips: u32,
}

impl Compressor {
    pub fn new(workers: Arc<CompressionWorkers>, slabs: Arc<Slabs>) -> Self {
        Self { workers, slabs, skips_left: 0, next_skips: 0 }
    }

    /// Whether the next chunk, of this size, should be compressed.
    pub fn attempts(&mut self, bytes: usize) -> bool {
        if bytes < CHUNK_BYTES_MIN {
            return false;
        }
        let is_due = self.skips_left == 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        is_due
    }

    pub fn start(&self, chunk: Chunk) -> Arc<Job> {
        let job = Job { chunk: chunk.into(), is_done: false.into(), slabs: self.slabs.clone() };
        let job = Arc::new(job);
        self.workers.compress_entry(Arc::<Job>::downgrade(&job));
        job
    }

    /// For a chunk of short logs that is not compressed.
    pub fn copy(&self, chunk: &Chunk) -> Chunk {
        copy(chunk, &self.slabs)
    }

    /// Takes the result of a job.
    pub fn learn(&mut self, result: &Chunk) {
        if payload::is_compressed(&result.bytes) {
            (self.skips_left, self.next_skips) = (0, 0);
        } else if result.bytes.len() >= CHUNK_BYTES_MIN {
            self.skips_left = self.next_skips;
            self.next_skips = (2 * self.next_skips + 1).min(SKIPPED_MAX);
        }
    }
}
