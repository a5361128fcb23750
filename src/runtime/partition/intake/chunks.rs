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
        origin: Origin,
        partition: PartitionId,
        slabs: &Slabs,
    ) {
        let is_full = |open: &ChunkWriter| {
            open.len() + log.len() + PER_LOG_BYTES > CHUNK_BYTES || !open.has_room_for(log)
        };
        if self.open.as_ref().is_some_and(is_full) {
            self.extend([]);
        }
        let open = self.open.get_or_insert_with(|| {
            let mut buffer = std::mem::take(&mut self.rest);
            if buffer.capacity() < ChunkWriter::bytes_for(log) {
                slabs.retire(buffer);
                buffer = slabs.take();
            }
            ChunkWriter::within(origin, partition, buffer)
        });
        open.push(log);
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
