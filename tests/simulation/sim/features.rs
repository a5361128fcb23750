//! Features that only the later seeds use, so that a pinned seed still reaches its situation.

use bytes::BytesMut;
use mako_raft::ids::Level;
use mako_raft::replica::message::PeerMessage;
use mako_raft::replica::payload::codec::Encoder;
use mako_raft::replica::payload::{compress, Chunk};
use mako_raft::replica::{Replica, ReplicaConfig};
use mako_raft::types::link::{Compression, Lane};

use super::random::Random;

/// The first seed with compressed entries, and with snapshots that replace a replay at a restart.
pub const FIRST_SEED: u64 = 17_000_000;
/// The first seed in which the bank's hosts may declare formats.
pub const FIRST_SEED_WITH_FORMATS: u64 = 20_000_000;

#[derive(Clone, Copy, Debug)]
pub struct Features {
    loads_at_restart: bool,
    compresses: bool,
    /// Otherwise a piece can overtake its manifest, as it can if the source runs 0.3.0.
    orders_manifests: bool,
    /// The host's logs keep their size.
    pub is_incompressible: bool,
    pub declares_formats: bool,
}

impl Features {
    pub fn of(seed: u64) -> Self {
        let is_late = seed >= FIRST_SEED;
        Self {
            loads_at_restart: is_late,
            compresses: is_late && Random::new(seed ^ 0x6c7a_3400).chance(500),
            orders_manifests: is_late,
            is_incompressible: false,
            declares_formats: seed >= FIRST_SEED_WITH_FORMATS
                && Random::new(seed ^ 0x666f_726d).chance(750),
        }
    }

    pub fn configure(self, config: &mut ReplicaConfig) {
        config.limits.restart_savings_bytes = self.loads_at_restart.then_some(0);
    }

    pub fn start(self, replica: &mut Replica) {
        if self.compresses {
            replica.request_compression();
        }
    }

    /// The lane of a message for which the library has chosen `lane`.
    pub fn lane(self, message: &PeerMessage, lane: Lane) -> Lane {
        match message {
            PeerMessage::Snapshot(..) if !self.orders_manifests => Lane::Control,
            _ => lane,
        }
    }

    /// Submits a chunk, compressed if the runtime would try that.
    pub fn submit(self, replica: &mut Replica, chunk: Chunk) {
        let may_compress = self.compresses
            && !self.is_incompressible
            && replica.level() >= Some(Level::COMPRESSION);
        let attempt =
            || compress(&chunk, &mut Encoder::new(Compression::Lz4), BytesMut::with_capacity);
        replica.submit(may_compress.then(attempt).flatten().unwrap_or(chunk));
    }
}
