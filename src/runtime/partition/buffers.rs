//! The memory for the logs that a process submits.

use std::sync::Arc;

use crate::memory::{Prefaulter, Slabs};
use crate::replica::payload::CHUNK_HEAD_BYTES_MAX;
use crate::transport::CompressionWorkers;

/// Large compared with a chunk, and small enough for every partition to have one.
const SHORT_SLAB_BYTES: usize = 256 << 10;
/// A slab for long logs holds this many fragments.
const FRAGMENTS_PER_SLAB: usize = 16;
/// A small slab is reused while it is still in the cache.
const FRAGMENTS_PER_STAGING_SLAB: usize = 4;

/// What the intakes of a replica share.
pub struct Buffers {
    /// For chunks of short logs. Each partition fills slabs of its own.
    pub short: Arc<Slabs>,
    /// For chunks that hold one long log, or a fragment of it.
    pub long: Arc<Slabs>,
    /// With `raft.compression`: its threads, and the slabs in which long logs wait for them.
    pub compression: Option<(Arc<CompressionWorkers>, Arc<Slabs>)>,
}

impl Buffers {
    /// For logs that are fragmented beyond `fragment_bytes`.
    pub fn new(fragment_bytes: usize, prefaulter: &Arc<Prefaulter>) -> Self {
        let piece_bytes_max = fragment_bytes + CHUNK_HEAD_BYTES_MAX;
        // The last byte of a slab is never handed out.
        let long_slab_bytes = piece_bytes_max * FRAGMENTS_PER_SLAB + 1;
        Self {
            short: Slabs::new(SHORT_SLAB_BYTES, 0, prefaulter),
            long: Slabs::new(long_slab_bytes, piece_bytes_max, prefaulter),
            compression: None,
        }
    }

    /// Lets `workers` compress the chunks, once the shard's level allows that.
    pub fn compressing(
        mut self,
        workers: Arc<CompressionWorkers>,
        prefaulter: &Arc<Prefaulter>,
    ) -> Self {
        let piece_bytes_max = self.long.piece_bytes_max();
        let slab_bytes = piece_bytes_max * FRAGMENTS_PER_STAGING_SLAB + 1;
        self.compression = Some((workers, Slabs::new(slab_bytes, piece_bytes_max, prefaulter)));
        self
    }

    /// Takes long logs from the slabs for received entries, if they fit. A follower that is elected
    /// then continues with the pages that it already has.
    pub fn sharing(mut self, received: &Arc<Slabs>) -> Self {
        if received.piece_bytes_max() >= self.long.piece_bytes_max() {
            self.long = received.clone();
        }
        self
    }
}
