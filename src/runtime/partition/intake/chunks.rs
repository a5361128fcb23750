//! Accepted logs, already in the format of Raft entries.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BytesMut;

use super::compression::{Compressor, Job, LOG_BYTES_MIN};
use crate::ids::PartitionId;
use crate::memory::Slabs;
use crate::replica::payload::{Chunk, ChunkWriter, Origin, PER_LOG_BYTES};
use crate::sys::cache::prefetch_after;

/// The limit for a chunk of short logs. At this size the cost per entry is negligible, and a longer
/// chunk would only delay its first log.
pub const CHUNK_BYTES: usize = 64 << 10;

enum Sealed {
    Ready(Chunk),
    Compressing(Arc<Job>),
}

#[derive(Default)]
pub struct Chunks {
    /// Oldest first.
    sealed: VecDeque<Sealed>,
    /// Collects the short logs that follow them.
    open: Option<ChunkWriter>,
    /// The rest of the slab, while no chunk is open.
    rest: BytesMut,
    compressor: Option<Compressor>,
}

impl Chunks {
    pub fn new(compressor: Option<Compressor>) -> Self {
        Self { compressor, ..Self::default() }
    }

    /// Whether the next chunks, of this size, should be compressed.
    pub fn compresses(&mut self, bytes: usize) -> bool {
        self.compressor.as_mut().is_some_and(|compressor| compressor.attempts(bytes))
    }

    pub fn push_short(
        &mut self,
        log: &[u8],
        timestamp: u64,
        origin: Origin,
        partition: PartitionId,
        slabs: &Slabs,
    ) {
        let is_full = |open: &ChunkWriter| {
            open.len() + log.len() + PER_LOG_BYTES > CHUNK_BYTES
                || !open.has_room_for(log)
                || timestamp > 0 && !open.is_timed()
        };
        if self.open.as_ref().is_some_and(is_full) {
            self.seal();
        }
        let allocate = |bytes| {
            let buffer = std::mem::take(&mut self.rest);
            if buffer.capacity() >= bytes {
                return buffer;
            }
            slabs.retire(buffer);
            slabs.take()
        };
        let begin = || ChunkWriter::for_log(origin, partition, log, timestamp, allocate);
        let open = self.open.get_or_insert_with(begin);
        open.push_timed(log, timestamp);
        prefetch_after(open.written(), log.len());
    }

    /// Consecutive promises become one, so they need no limit of their own.
    pub fn push_promise(&mut self, promise: Chunk) {
        match self.sealed.back_mut() {
            Some(Sealed::Ready(last)) if last.is_promise() && self.open.is_none() => {
                if last.timestamp() < promise.timestamp() {
                    *last = promise;
                }
            }
            _ => self.extend([promise], false),
        }
    }

    /// Seals the open chunk, and appends `chunks` after it.
    pub fn extend(&mut self, chunks: impl IntoIterator<Item = Chunk>, compresses: bool) {
        self.seal();
        let compressor = self.compressor.as_ref().filter(|_| compresses);
        self.sealed.extend(chunks.into_iter().map(|chunk| match compressor {
            Some(compressor) => Sealed::Compressing(compressor.start(chunk)),
            None => Sealed::Ready(chunk),
        }));
    }

    /// The oldest chunk, unless it is being compressed. Nothing overtakes it meanwhile.
    pub fn pop(&mut self) -> Option<Chunk> {
        if self.sealed.is_empty() {
            self.seal();
        }
        self.can_pop().then(|| self.pop_now()).flatten()
    }

    /// The oldest chunk, without waiting for its compression.
    pub fn pop_now(&mut self) -> Option<Chunk> {
        match self.sealed.pop_front() {
            Some(Sealed::Ready(chunk)) => Some(chunk),
            Some(Sealed::Compressing(job)) => {
                let (is_done, chunk) = (job.is_done(), job.chunk());
                if let Some(compressor) = self.compressor.as_mut()
                    && is_done
                {
                    compressor.learn(&chunk);
                }
                Some(chunk)
            }
            None => self.take_open(),
        }
    }

    /// Whether [`Chunks::pop`] would do anything.
    pub fn can_pop(&self) -> bool {
        match self.sealed.front() {
            Some(Sealed::Ready(_)) => true,
            Some(Sealed::Compressing(job)) => job.is_done(),
            None => self.open.is_some(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.sealed.is_empty() && self.open.is_none()
    }

    fn seal(&mut self) {
        let Some(chunk) = self.take_open() else { return };
        // This also excludes no-ops, which the replica has to recognise.
        let has_long_logs = chunk.queued_bytes >= chunk.logs as usize * LOG_BYTES_MIN;
        let compresses = has_long_logs && self.compresses(chunk.bytes.len());
        self.sealed.push_back(match &self.compressor {
            Some(compressor) if compresses => Sealed::Compressing(compressor.start(chunk)),
            Some(compressor) => Sealed::Ready(compressor.copy(&chunk)),
            None => Sealed::Ready(chunk),
        });
    }

    fn take_open(&mut self) -> Option<Chunk> {
        let (chunk, rest) = self.open.take()?.split();
        self.rest = rest;
        Some(chunk)
    }
}
