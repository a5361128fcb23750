//! Accepted logs, already in the format of Raft entries.

use std::collections::VecDeque;

use bytes::BytesMut;

use crate::ids::PartitionId;
use crate::memory::Slabs;
use crate::replica::payload::{Chunk, ChunkWriter, Origin, PER_LOG_BYTES};

/// The limit for a chunk of short logs. At this size the cost per entry is negligible, and a longer
/// chunk would only delay its first log.
pub const CHUNK_BYTES: usize = 64 << 10;

#[derive(Default)]
pub struct Chunks {
    /// Oldest first.
    sealed: VecDeque<Chunk>,
    /// Collects the short logs that follow them.
    open: Option<ChunkWriter>,
    /// The rest of the slab, while no chunk is open.
    rest: BytesMut,
}

impl Chunks {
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
            self.extend([]);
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
        self.open.get_or_insert_with(begin).push_timed(log, timestamp);
    }

    /// Consecutive promises become one, so they need no limit of their own.
    pub fn push_promise(&mut self, promise: Chunk) {
        match self.sealed.back_mut().filter(|last| last.is_promise() && self.open.is_none()) {
            Some(last) if last.timestamp() < promise.timestamp() => *last = promise,
            Some(_) => {}
            None => self.extend([promise]),
        }
    }

    /// Seals the open chunk, and appends `chunks` after it.
    pub fn extend(&mut self, chunks: impl IntoIterator<Item = Chunk>) {
        let open = self.take_open();
        self.sealed.extend(open.into_iter().chain(chunks));
    }

    pub fn pop(&mut self) -> Option<Chunk> {
        self.sealed.pop_front().or_else(|| self.take_open())
    }

    pub fn is_empty(&self) -> bool {
        self.sealed.is_empty() && self.open.is_none()
    }

    fn take_open(&mut self) -> Option<Chunk> {
        let (chunk, rest) = self.open.take()?.split();
        self.rest = rest;
        Some(chunk)
    }
}
