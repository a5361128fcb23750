//! A peer link: one control connection, and as many bulk connections as the load needs.
//!
//! The control connection carries heartbeats, votes and acknowledgements. On a local network, it
//! carries everything else too. On a far link, entries and snapshots are cut into segments and
//! spread over bulk connections, because one TCP connection carries at most its send buffer per
//! round trip. With TLS they take bulk connections on any network, because those are encrypted on
//! other threads. The failure of any socket ends the link.
//!
//! | file | job |
//! |---|---|
//! | `striping.rs` | which connection a frame takes. Read this first |
//! | `sender.rs`, `reader.rs`, `reassembly.rs` | from frames to segments, and back in order |
//! | `bulk.rs`, `outbound.rs`, `inbound.rs`, `growth.rs` | the sockets, and how many there are |
//! | `encrypter.rs`, `decrypter.rs` | a socket with TLS, on an I/O thread |
//! | `slow_start.rs` | how a new socket reaches its rate |
//! | `rate_limit.rs` | the operator's limit on the rate |
//! | `segment.rs`, `payload.rs`, `feedback.rs` | the formats |
//! | `round_trip.rs`, `compressor.rs`, `decompression.rs` | the round trip; the compression threads |

mod bulk;
pub mod compressor;
mod decompression;
mod decrypter;
mod encrypter;
pub mod feedback;
mod growth;
pub mod inbound;
mod outbound;
pub mod payload;
mod rate_limit;
mod reader;
pub mod reassembly;
mod round_trip;
pub mod segment;
pub mod sender;
mod slow_start;
mod striping;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;

use super::connection::{Connection, Progress};
use super::{Encryption, PublishedText, TransportCounters, TransportLimits};
use crate::ids::Time;
use crate::memory::Slabs;
use crate::sys::tcp;
use crate::tls::{PeerCertificate, Session};
use crate::types::link::{Lane, LinkStatus};
use crate::types::wire::Frame;

pub(super) use bulk::{Direction, SLOTS};
use compressor::Compressor;
use segment::Stream;
use striping::Striping;

/// A link may be dead if it has been silent for this long, and for this many round trips.
const SUSPECT_MS: u64 = 250;
const SUSPECT_ROUND_TRIPS: u64 = 4;

/// What all links of a process have in common.
#[derive(Clone)]
pub(super) struct LinkConfig {
    pub limits: TransportLimits,
    /// `None` if the owner runs no threads for compression and decompression.
    pub workers: Option<Arc<compressor::Workers>>,
    pub slabs: Option<Arc<Slabs>>,
    /// `None` for a plaintext link.
    pub encryption: Option<Arc<Encryption>>,
}

impl LinkConfig {
    fn compresses(&self) -> bool {
        self.workers.as_ref().is_some_and(|workers| workers.compresses())
    }
}

/// All connections to one peer.
pub(super) struct Link {
    control: Connection,
    /// The different certificates that the peer has presented on any connection of this link.
    certificates: Vec<PeerCertificate>,
    striping: Striping,
    /// The frames that have arrived on the control connection.
    control_frames: u64,
    sent_bytes: u64,
    /// A bulk connection has failed, which may mean that the peer has died.
    has_bulk_failure: bool,
}

impl Link {
    /// The accepting side chooses the `token`.
    pub fn new(mut control: Connection, config: LinkConfig, token: Option<u64>) -> Self {
        let certificates =
            Vec::from_iter(control.channel.session().and_then(Session::peer_certificate));
        control.set_slabs(config.slabs.clone());
        Self {
            striping: Striping::new(config, token, &control),
            control,
            certificates,
            control_frames: 0,
            sent_bytes: 0,
            has_bulk_failure: false,
        }
    }

    pub fn control(&self) -> &Connection {
        &self.control
    }

    pub fn is_encrypted(&self) -> bool {
        !self.certificates.is_empty()
    }

    pub fn certificates(&self) -> &[PeerCertificate] {
        &self.certificates
    }

    /// Notes the certificate of a bulk connection that has joined.
    pub fn add_certificate(&mut self, certificate: PeerCertificate) {
        if !self.certificates.iter().any(|known| known.is_same(&certificate)) {
            self.certificates.push(certificate);
        }
    }

    pub fn control_mut(&mut self) -> &mut Connection {
        &mut self.control
    }

    /// Identifies the link in the handshake of a bulk connection.
    pub fn token(&self) -> Option<u64> {
        self.striping.token()
    }

    pub fn bulk_mut(&mut self) -> &mut bulk::BulkConnections {
        self.striping.connections_mut()
    }

    /// A test holds its lock to stop the I/O threads.
    #[cfg(all(test, feature = "tls"))]
    pub fn reassembly(&self) -> Arc<parking_lot::Mutex<reassembly::Reassembly>> {
        self.striping.reassembly.clone()
    }

    /// On the dialling side: the next bulk connection to dial.
    pub fn next_dial(&mut self) -> Option<Direction> {
        self.striping.next_dial()
    }

    /// Queues a frame. Returns false if its queue is full.
    pub fn push(&mut self, frame: &Frame, compressor: Option<&mut Compressor>, now: Time) -> bool {
        let stream = match frame.lane {
            Lane::Entries => Stream::Entries,
            Lane::Snapshot => Stream::Snapshot,
            _ => return self.control.outbox.push(frame),
        };
        self.striping.push((stream, frame), &mut self.control, compressor, now)
    }

    pub fn publish(&mut self, text: &PublishedText) {
        self.control.publish(text);
    }

    /// Reads one turn's worth and hands out the bodies. An error ends the link.
    pub fn read(
        &mut self,
        pool: &mut [u8],
        now: Time,
        counters: &mut TransportCounters,
        bodies: &mut impl FnMut(Bytes),
    ) -> Result<Progress, String> {
        // Bulk first: the control frames that were sent before its frames have then arrived too.
        let bulk = self.striping.read(now, counters);
        self.has_bulk_failure = bulk.is_err();
        self.control.readable |= bulk.is_err();
        let control = self.control.read(pool, now, counters, &mut |body| {
            self.control_frames += 1;
            bodies(body);
        });
        let striping = &mut self.striping;
        if control.is_err() {
            striping.drain(now, counters);
        }
        let delivery = striping.deliver(self.control_frames, bodies);
        let progress = [control?, bulk?, delivery?];
        for message in self.control.take_link_messages() {
            striping.receive_feedback(&message, now)?;
        }
        Ok(Progress::more_if(progress.contains(&Progress::More)))
    }

    /// Writes one turn's worth. An error ends the link.
    pub fn write(
        &mut self,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<Progress, String> {
        let before = counters.bytes_out;
        let result = self.striping.write(&mut self.control, now, counters);
        self.sent_bytes += counters.bytes_out - before;
        self.has_bulk_failure |= result.is_err();
        result
    }

    /// Keeps the link alive. An error ends it.
    pub fn tick(
        &mut self,
        limits: &TransportLimits,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<(), String> {
        if now.millis_since(self.control.last_heard) >= limits.idle_ms {
            return Err(format!("nothing was heard from it for {} ms", limits.idle_ms));
        }
        self.striping.tick(&self.control, now, counters)
    }

    /// When [`Self::write`] should be called again even without an event.
    pub fn due(&self, now: Time) -> Option<Time> {
        self.striping.waits_for_time().then_some(Time(now.0 + outbound::REFRESH_US))
    }

    /// The peer is silent, and its kernel does not acknowledge either. A stopped process looks
    /// different: this is a dead machine, a partition, or a NAT that has lost the connection.
    pub fn seems_dead(&self, now: Time) -> bool {
        let silent_ms = now.millis_since(self.control.last_heard);
        silent_ms >= SUSPECT_MS
            && tcp::state(self.control.channel.socket()).is_some_and(|state| {
                state.timeouts > 0 && silent_ms >= SUSPECT_ROUND_TRIPS * state.round_trip_us / 1_000
            })
    }

    /// A socket has failed or was closed by the peer, as opposed to a decision of this process.
    pub fn was_ended_by_peer(&self) -> bool {
        self.control.ending || self.has_bulk_failure
    }

    /// Its bulk connections deliver nothing to the peer, although the control connection works.
    pub fn has_stalled(&self) -> bool {
        self.striping.has_stalled()
    }

    /// Entries or snapshot data are queued that no connection has taken.
    fn has_backlog(&self) -> bool {
        self.control.outbox.has_backlog()
            || Stream::ALL.into_iter().any(|stream| self.striping.sender().has_backlog(stream))
    }

    /// The sockets have taken everything.
    pub fn is_flushed(&self) -> bool {
        self.control.is_flushed() && !self.has_backlog() && self.striping.connections().is_flushed()
    }

    /// The number and the length of the frames that have not left.
    pub fn queued(&self) -> (usize, usize) {
        let (frames, bytes) = self.striping.sender().waiting();
        (frames + self.control.outbox.frames(), bytes + self.control.outbox.bytes())
    }

    pub fn status(&self) -> LinkStatus {
        let count = |direction| self.striping.connections().count(direction);
        LinkStatus {
            round_trip_us: self.striping.round_trip().us(),
            min_round_trip_us: self.striping.round_trip().min_us(),
            connections: 1 + count(Direction::Outbound) + count(Direction::Inbound),
            sent_bytes: self.sent_bytes,
            arrived_bytes: self.striping.sender().arrived_bytes(Stream::Entries),
            is_encrypted: self.is_encrypted(),
            has_backlog: self.has_backlog(),
            is_rate_limited: self.striping.is_limited(),
        }
    }
}
