//! The threads that take work off the event loop: page faults, compression and TLS.

use std::io;
use std::sync::Arc;

use super::threads::failure::Failure;
use super::threads::roster::Roster;
use super::threads::wakeup::Wakeup;
use super::tls_threads::TlsThreads;
use crate::memory::{Prefaulter, Slabs};
use crate::sys::descriptors;
use crate::transport::{CompressionWorkers, Offload};
use crate::types::link::Compression;

/// Four threads compress Mako's highest rate with zstd.
const COMPRESSION_THREADS_MAX: usize = 4;
/// A slab for received entries is this part of the log's memory, within these bounds.
const SLABS_PER_LOG: usize = 32;
const SLAB_BYTES: (usize, usize) = (256 << 10, 16 << 20);

/// What those threads of one replica work on.
#[derive(Clone)]
pub(super) struct OffloadThreads {
    prefaulter: Arc<Prefaulter>,
    /// They run even if this replica does not compress, because a peer may.
    compression: Arc<CompressionWorkers>,
    received: Arc<Slabs>,
    tls: Option<Arc<TlsThreads>>,
}

impl OffloadThreads {
    pub fn new(compression: Compression, log_memory_bytes: usize, tls: Option<TlsThreads>) -> Self {
        let prefaulter = Arc::default();
        let slab_bytes = (log_memory_bytes / SLABS_PER_LOG).clamp(SLAB_BYTES.0, SLAB_BYTES.1);
        Self {
            received: Slabs::new(slab_bytes, slab_bytes / 4, &prefaulter),
            compression: Arc::new(CompressionWorkers::new(compression)),
            prefaulter,
            tls: tls.map(Arc::new),
        }
    }

    pub fn prefaulter(&self) -> &Arc<Prefaulter> {
        &self.prefaulter
    }

    pub fn compression(&self) -> &Arc<CompressionWorkers> {
        &self.compression
    }

    pub fn received(&self) -> &Arc<Slabs> {
        &self.received
    }

    /// The transport's share.
    pub fn offload(&self) -> Offload {
        Offload { slabs: Some(self.received.clone()), compression: Some(self.compression.clone()) }
    }

    pub fn start(
        &self,
        roster: &Roster,
        wakeup: &Arc<Wakeup>,
        failure: &Arc<Failure>,
    ) -> io::Result<()> {
        self.tls.iter().try_for_each(|tls| tls.start(roster, failure))?;
        let prefaulter = self.prefaulter.clone();
        roster.spawn("mako-raft-mem".into(), move || prefaulter.run())?;
        let cores = descriptors::cores().get();
        for index in 0..(cores / 2).clamp(1, COMPRESSION_THREADS_MAX) {
            let (workers, wakeup) = (self.compression.clone(), wakeup.clone());
            roster.spawn(format!("mako-raft-zip{index}"), move || workers.run(|| wakeup.wake()))?;
        }
        Ok(())
    }

    /// Ends the threads, and gives up all slabs.
    pub fn stop(&self) {
        self.compression.stop();
        self.tls.iter().for_each(|tls| tls.stop());
        self.prefaulter.stop();
        self.prefaulter.pools().iter().for_each(|slabs| slabs.free());
    }
}
