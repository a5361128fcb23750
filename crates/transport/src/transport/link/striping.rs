//! The part of a link that exists if both processes support bulk connections.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::bulk::{BulkConnections, Direction};
use super::compressor::{Compressor, PART_BYTES_MIN};
use super::feedback::{Feedback, Position};
use super::rate_limit::RateLimit;
use super::reassembly::Reassembly;
use super::round_trip::RoundTrip;
use super::segment::Stream;
use super::sender::Sender;
use super::LinkConfig;
use crate::ids::Time;
use crate::sys::tcp;
use crate::transport::connection::{Connection, Progress};
use crate::transport::TransportCounters;
use crate::types::wire::{Frame, Part};

/// On a far link, a frame of up to this size may take the control connection, if that then has no
/// more than `DIRECT_BYTES_MAX` in flight. So a light load needs no second congestion window.
const SMALL_FRAME_BYTES: usize = 16 << 10;
const DIRECT_BYTES_MAX: usize = 64 << 10;
/// Frames wait for the first bulk connection this long, plus some round trips. After that they take
/// the control connection, because a firewall or a proxy may allow only one.
const FIRST_CONNECTION_MS: u64 = 200;
const FIRST_CONNECTION_ROUND_TRIPS: u64 = 5;
/// A segment that is missing for this long, and for this many round trips, ends the link.
const STALL_ROUND_TRIPS: u64 = 20;
/// The bytes delivered in one turn. Compressed frames can yield much more than was read.
const DELIVERED_BYTES_PER_TURN: usize = 8 << 20;

/// Chooses the connection for each frame, and keeps the two ends informed of each other.
pub struct Striping {
    config: LinkConfig,
    sender: Sender,
    /// Shared with the I/O threads of an encrypted link.
    pub(super) reassembly: Arc<Mutex<Reassembly>>,
    connections: BulkConnections,
    round_trip: RoundTrip,
    rate_limit: Option<RateLimit>,
    /// Chosen by the accepting side. The dialling side learns it from the first feedback.
    token: Option<u64>,
    /// The outbound connections requested so far, and how many of them have been dialled.
    requested: u64,
    dialled: u64,
    /// The same for the peer's requests.
    peer_requested: u64,
    peer_dialled: u64,
    /// Since when bulk connections have been needed without one being open.
    unconnected_since: Option<Time>,
    /// The last feedback sent, or `None` if the next one is due at once.
    reported: Option<(Time, [Position; 2])>,
}

impl Striping {
    /// `token` is `None` on the dialling side.
    pub fn new(config: LinkConfig, token: Option<u64>, control: &Connection) -> Self {
        let limits = &config.limits;
        let (frame_bytes_max, slabs) = (limits.frame_bytes_max, config.slabs.clone());
        let mut reassembly = Reassembly::new(frame_bytes_max, limits.bulk_queue_bytes_max, slabs);
        reassembly.set_workers(config.workers.clone());
        if config.encryption.is_some() {
            reassembly.rely_on_tls();
        }
        let reassembly = Arc::new(Mutex::new(reassembly));
        let mut striping = Self {
            sender: Sender::new(limits.bulk_queue_bytes_max),
            connections: BulkConnections::new(&config, control.peer, reassembly.clone()),
            reassembly,
            round_trip: RoundTrip::default(),
            rate_limit: limits.link_bytes_per_s.map(RateLimit::new),
            token,
            requested: 0,
            dialled: 0,
            peer_requested: 0,
            peer_dialled: 0,
            unconnected_since: None,
            reported: None,
            config,
        };
        striping.measure(control);
        striping
    }

    fn measure(&mut self, control: &Connection) {
        if let Some(state) = tcp::state(control.channel.socket()) {
            self.round_trip.set_tcp_minimum(state.min_round_trip_us);
        }
    }

    /// The measured round trip.
    pub fn round_trip(&self) -> &RoundTrip {
        &self.round_trip
    }

    /// Identifies the link in the handshake of a bulk connection.
    pub fn token(&self) -> Option<u64> {
        self.token
    }

    /// The bulk connections.
    pub fn connections(&self) -> &BulkConnections {
        &self.connections
    }

    /// The bulk connections, to attach one or to note an event.
    pub fn connections_mut(&mut self) -> &mut BulkConnections {
        &mut self.connections
    }

    /// The frames that wait for a connection.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }

    /// On a local network the control connection carries everything, unless that would put
    /// compression or encryption on the event loop, or bypass the rate limit.
    fn needs_connections(&self) -> bool {
        let LinkConfig { limits, encryption, .. } = &self.config;
        self.round_trip.is_far()
            || self.config.compresses()
            || encryption.is_some()
            || self.rate_limit.is_some()
            || limits.always_stripes
    }

    /// A compressed Raft log still has entries of short logs, and older ones. Those are worth the
    /// CPU time only on a link that cannot keep up. `must_wait`: the frame exceeds the rate limit.
    fn compresses(&self, stream: Stream, must_wait: bool, now: Time) -> bool {
        let is_slow = || {
            must_wait
                || self.is_limited()
                || self.connections.is_overloaded(self.round_trip.ms(), now)
        };
        self.config.compresses() && (stream == Stream::Snapshot || is_slow())
    }

    /// Data waits for `raft.link_bytes_per_s`.
    pub fn is_limited(&self) -> bool {
        self.rate_limit.as_ref().is_some_and(RateLimit::is_exhausted)
            && Stream::ALL.into_iter().any(|stream| self.sender.has_backlog(stream))
    }

    /// Data waits for TCP's window or for the rate limit, and neither raises an event.
    pub fn waits_for_time(&self) -> bool {
        self.connections.waits_for_space() || self.is_limited()
    }

    fn allowance(&mut self, now: Time) -> usize {
        self.rate_limit.as_mut().map_or(usize::MAX, |limit| limit.allowance(now))
    }

    fn spend(&mut self, bytes: usize) {
        if let Some(limit) = &mut self.rate_limit {
            limit.spend(bytes);
        }
    }

    /// Queues a bulk frame. Returns false if its queue is full.
    pub fn push(
        &mut self,
        (stream, frame): (Stream, &Frame),
        control: &mut Connection,
        compressor: Option<&mut Compressor>,
        now: Time,
    ) -> bool {
        if !self.needs_connections() && self.sender.is_idle(stream) {
            return control.outbox.push(frame);
        }
        if !self.sender.has_space(stream, frame.len) {
            return false;
        }
        let must_wait = frame.len > self.allowance(now);
        let compressor = compressor.filter(|_| self.compresses(stream, must_wait, now));
        let jobs = compressor.map_or_else(Vec::new, |compressor| {
            let start = |part: &Part| match stream {
                _ if part.bytes.len() < PART_BYTES_MIN => None,
                Stream::Entries => Some(compressor.start_shared(part, now)),
                Stream::Snapshot => Some(compressor.start(part)),
            };
            frame.parts.iter().map(start).collect()
        });
        self.sender.push(stream, frame.clone(), jobs);
        true
    }

    /// Writes one turn's worth to all connections. An error ends the link.
    pub fn write(
        &mut self,
        control: &mut Connection,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<Progress, String> {
        self.request_connections(now);
        let has_moved = self.move_direct_frames(control, now);
        self.report(control, now);
        let direct = control.write(now, counters)?;
        // Control frames overtake the bulk frames in the same outbox, so the receiver's count
        // identifies the frames before a barrier only if there are none of those.
        let barrier = (!control.outbox.has_backlog()).then(|| control.outbox.pushed_frames());
        let may_move_more = has_moved && barrier.is_some() && self.sender.waiting().0 > 0;
        let limits = (self.round_trip.ms(), self.allowance(now));
        let sender = (&mut self.sender, barrier.filter(|_| !may_move_more));
        let (striped, sent) = self.connections.write(sender, limits, now, counters)?;
        self.spend(sent);
        Ok(Progress::more_if(may_move_more || [direct, striped].contains(&Progress::More)))
    }

    fn request_connections(&mut self, now: Time) {
        let is_needed = self.needs_connections();
        let lacks_one = is_needed && self.connections.count(Direction::Outbound) == 0;
        self.unconnected_since = lacks_one.then(|| self.unconnected_since.unwrap_or(now));
        let more = if is_needed { self.connections.grow(self.round_trip.ms(), now) } else { 0 };
        if more > 0 {
            self.requested += more as u64;
            self.reported = None;
        }
    }

    /// Moves the frames that need no bulk connection to the control connection. True if any did.
    fn move_direct_frames(&mut self, control: &mut Connection, now: Time) -> bool {
        if self.sender.waiting().0 == 0 {
            return false;
        }
        let wait_ms = FIRST_CONNECTION_MS + FIRST_CONNECTION_ROUND_TRIPS * self.round_trip.ms();
        let has_given_up = self.unconnected_since.is_some_and(|at| now.millis_since(at) >= wait_ms);
        let takes_any = has_given_up || !self.needs_connections();
        let (mut space, before) = (None, control.outbox.pushed_frames());
        for stream in Stream::ALL {
            let small_bytes = if self.compresses(stream, false, now) {
                PART_BYTES_MIN
            } else {
                SMALL_FRAME_BYTES
            };
            while self.allowance(now) > 0 {
                let frame = self.sender.take_direct(stream, |frame| {
                    let mut space = || *space.get_or_insert_with(|| direct_space(control));
                    takes_any && !control.outbox.has_backlog()
                        || frame.len < small_bytes && control.outbox.bytes() + frame.len <= space()
                });
                let Some(frame) = frame else { break };
                self.spend(frame.len);
                control.outbox.push_unbounded(&frame);
            }
        }
        control.outbox.pushed_frames() > before
    }

    /// Queues feedback when a frame has been delivered, and otherwise as the keep-alive.
    fn report(&mut self, control: &mut Connection, now: Time) {
        let received = self.reassembly.lock().received();
        let frames = |positions: [Position; 2]| positions.map(|position| position.frames);
        let is_current = self.reported.is_some_and(|(at, reported)| {
            frames(reported) == frames(received)
                && now.millis_since(at) < self.config.limits.keep_alive_ms
        });
        let feedback = || Feedback {
            sent_at: now,
            echo: self.round_trip.echo(now),
            token: self.token.unwrap_or(0),
            requested: self.requested,
            credit: self.config.limits.bulk_queue_bytes_max as u64,
            received,
        };
        if !is_current && control.outbox.push_link_message(feedback().encode()) {
            self.reported = Some((now, received));
        }
    }

    /// Takes a link message from the control connection. An error ends the link.
    pub fn receive_feedback(&mut self, bytes: &[u8], now: Time) -> Result<(), String> {
        let feedback = Feedback::decode(bytes)?;
        let elapsed_ms = self.round_trip.receive(&feedback, now);
        if elapsed_ms.is_none() {
            // The answer gives the peer its first sample.
            self.reported = None;
        }
        self.token.get_or_insert(feedback.token);
        self.peer_requested = self.peer_requested.max(feedback.requested);
        // A peer that was stopped for a while has not been waiting for a segment.
        let waited_ms = elapsed_ms.unwrap_or(0).min(2 * self.config.limits.keep_alive_ms);
        self.sender.acknowledge(&feedback, waited_ms)?;
        if self.has_stalled() {
            return Err(format!(
                "a bulk connection has delivered nothing for {} ms; check firewalls, proxies and \
                 the MTU of the path",
                self.stall_limit_ms()
            ));
        }
        Ok(())
    }

    /// The peer keeps reporting that it lacks a segment which was sent long ago.
    pub fn has_stalled(&self) -> bool {
        self.sender.stalled_ms() >= self.stall_limit_ms()
    }

    fn stall_limit_ms(&self) -> u64 {
        self.config.limits.stall_ms.max(STALL_ROUND_TRIPS * self.round_trip.ms())
    }

    /// Receives one turn's worth from the bulk connections. An error ends the link.
    pub fn read(
        &mut self,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<Progress, String> {
        self.connections
            .read(now, counters)
            .inspect_err(|_| self.reassembly.lock().set_workers(None))
    }

    /// Receives what has already arrived on a link that has failed.
    pub fn drain(&mut self, now: Time, counters: &mut TransportCounters) {
        self.reassembly.lock().set_workers(None);
        self.connections.drain(now, counters);
    }

    /// Hands out the frames that are complete and in order. An error ends the link.
    pub fn deliver(
        &mut self,
        control_frames: u64,
        bodies: &mut impl FnMut(Bytes),
    ) -> Result<Progress, String> {
        let mut delivered = 0;
        while delivered < DELIVERED_BYTES_PER_TURN {
            let Some(body) = self.reassembly.lock().deliver(control_frames)? else { break };
            delivered += body.len();
            bodies(body);
        }
        Ok(Progress::more_if(delivered >= DELIVERED_BYTES_PER_TURN))
    }

    /// Follows the round trip and retires unused connections. An error ends the link.
    pub fn tick(
        &mut self,
        control: &Connection,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<(), String> {
        if self
            .reported
            .is_none_or(|(at, _)| now.millis_since(at) >= self.config.limits.keep_alive_ms)
        {
            self.measure(control);
        }
        self.connections.shrink(self.needs_connections().into(), now, counters)
    }

    /// On the dialling side: the next connection to dial.
    pub fn next_dial(&mut self) -> Option<Direction> {
        self.token?;
        // A peer cannot make this process dial without bound.
        let limit = self.config.limits.bulk_connections_max as u64;
        self.peer_dialled = self.peer_dialled.max(self.peer_requested.saturating_sub(limit));
        if self.dialled < self.requested {
            self.dialled += 1;
            Some(Direction::Outbound)
        } else if self.peer_dialled < self.peer_requested {
            self.peer_dialled += 1;
            Some(Direction::Inbound)
        } else {
            None
        }
    }
}

/// The bytes that the control connection can send at once without delaying a heartbeat.
fn direct_space(control: &Connection) -> usize {
    let state = tcp::state(control.channel.socket());
    state.map_or(0, |state| state.window.min(DIRECT_BYTES_MAX).saturating_sub(state.queued))
}
