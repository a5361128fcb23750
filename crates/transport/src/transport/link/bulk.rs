//! The bulk connections of a link, in both directions.

use std::collections::BTreeMap;
use std::sync::Arc;

use mio::event::Event;
use mio::{Interest, Registry, Token};
use parking_lot::Mutex;

use super::growth::{Growth, Load};
use super::inbound::Inbound;
use super::outbound::{Fill, Outbound};
use super::reassembly::Reassembly;
use super::segment::Header;
use super::sender::Sender;
use super::LinkConfig;
use crate::ids::{ProcessId, Time};
use crate::transport::connection::Progress;
use crate::transport::encryption::Channel;
use crate::transport::{Encryption, TransportCounters};

/// The bytes that a link moves before the event loop continues with heartbeats and other links.
const BYTES_PER_TURN: usize = 2 << 20;
/// The part of them that one connection may receive.
const READ_BYTES_PER_CONNECTION: usize = 1 << 20;
/// An inbound connection is closed if it has missed this many keep-alives: its retirement was lost.
const MISSED_KEEP_ALIVES: u64 = 6;
/// The number of a connection is below this.
pub const SLOTS: usize = 256;

/// A bulk connection carries segments in one direction only.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// This process sends.
    Outbound,
    /// The peer sends.
    Inbound,
}

/// The connections by their slots, which are part of their poll tokens.
pub struct BulkConnections {
    /// Oldest first. The first ones are filled first, so that the last ones fall idle.
    outbound: Vec<(usize, Outbound)>,
    inbound: BTreeMap<usize, Inbound>,
    /// Reading continues with this slot, so that all get their turn.
    next_inbound: usize,
    reassembly: Arc<Mutex<Reassembly>>,
    /// `None` on a plaintext link.
    encryption: Option<Arc<Encryption>>,
    peer: ProcessId,
    growth: Growth,
    is_starved: bool,
    sent_bytes: u64,
    retire_ms: u64,
    /// Never less than the whole link may be silent, or a pause of the peer would end the link.
    silent_ms_max: u64,
    /// Found while handling an event, and reported by the next read.
    failure: Option<String>,
}

impl BulkConnections {
    /// None is open yet.
    pub fn new(config: &LinkConfig, peer: ProcessId, reassembly: Arc<Mutex<Reassembly>>) -> Self {
        let limits = &config.limits;
        Self {
            reassembly,
            encryption: config.encryption.clone(),
            peer,
            outbound: Vec::new(),
            inbound: BTreeMap::new(),
            next_inbound: 0,
            growth: Growth::new(limits.bulk_connections_max),
            is_starved: false,
            sent_bytes: 0,
            retire_ms: limits.retire_ms,
            silent_ms_max: (MISSED_KEEP_ALIVES * limits.retire_ms).max(limits.idle_ms),
            failure: None,
        }
    }

    /// The number of open connections.
    pub fn count(&self, direction: Direction) -> usize {
        match direction {
            Direction::Outbound => self.outbound.len(),
            Direction::Inbound => self.inbound.len(),
        }
    }

    /// `None` if the link has as many connections as it can have.
    pub fn free_slot(&self) -> Option<usize> {
        let is_outbound = |slot: usize| self.outbound.iter().any(|(used, _)| *used == slot);
        (0..SLOTS).find(|&slot| !self.inbound.contains_key(&slot) && !is_outbound(slot))
    }

    /// Adds a connection in a free slot, with its `token` in the event loop's `registry`. The peer
    /// already counts on it, so a failure ends the link.
    pub fn attach(
        &mut self,
        (slot, direction): (usize, Direction),
        channel: Channel,
        poll: (&Registry, Token),
        now: Time,
    ) {
        let attached = match direction {
            Direction::Outbound => self.attach_outbound(slot, channel, poll, now),
            Direction::Inbound => self.attach_inbound(slot, channel, poll, now),
        };
        let error = attached.err().map(|error| format!("cannot poll a bulk connection: {error}"));
        self.failure = self.failure.take().or(error);
    }

    fn attach_outbound(
        &mut self,
        slot: usize,
        channel: Channel,
        (registry, token): (&Registry, Token),
        now: Time,
    ) -> std::io::Result<()> {
        let (mut socket, session) = channel.into_parts();
        // The event loop polls it only to learn that it has ended.
        registry.reregister(&mut socket, token, Interest::READABLE)?;
        let connection = match (session, &self.encryption) {
            (Some(session), Some(encryption)) => {
                let thread = encryption.bulk_thread(self.peer.0.into(), self.outbound.len());
                Outbound::encrypted((socket, session), (thread, encryption.wake()), now)?
            }
            (None, None) => Outbound::plain(socket, now),
            _ => unreachable!("all connections of a link have TLS, or none has"),
        };
        self.outbound.push((slot, connection));
        self.growth.arrived();
        Ok(())
    }

    fn attach_inbound(
        &mut self,
        slot: usize,
        mut channel: Channel,
        (registry, token): (&Registry, Token),
        now: Time,
    ) -> std::io::Result<()> {
        let connection = if let Some(encryption) = &self.encryption {
            registry.deregister(channel.socket_mut())?;
            let thread = encryption.bulk_thread(self.peer.0.into(), self.inbound.len());
            Inbound::encrypted(channel, self.reassembly.clone(), (thread, encryption.wake()), now)?
        } else {
            registry.reregister(channel.socket_mut(), token, Interest::READABLE)?;
            Inbound::plain(channel, now)
        };
        self.inbound.insert(slot, connection);
        Ok(())
    }

    /// Notes a readiness event.
    pub fn handle(&mut self, slot: usize, event: &Event) {
        if let Some(connection) = self.inbound.get_mut(&slot) {
            connection.set_readable(event.is_read_closed() || event.is_error());
        } else if let Some((_, connection)) = self.outbound.iter_mut().find(|it| it.0 == slot) {
            self.failure = self.failure.take().or(connection.check_open().err());
        }
    }

    /// Receives one turn's worth of segments. An error ends the link.
    pub fn read(
        &mut self,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<Progress, String> {
        let mut total = 0;
        let first = self.next_inbound;
        for range in [first..SLOTS, 0..first] {
            for (&slot, connection) in self.inbound.range_mut(range) {
                if total < BYTES_PER_TURN {
                    total += connection.read(
                        &self.reassembly,
                        READ_BYTES_PER_CONNECTION,
                        now,
                        counters,
                    )?;
                    self.next_inbound = slot + 1;
                }
            }
        }
        self.inbound.retain(|_, connection| !connection.is_retired());
        let has_more = self.inbound.values().any(Inbound::is_readable);
        self.failure.take().map_or(Ok(Progress::more_if(has_more)), Err)
    }

    /// Receives what has already arrived on a link that has failed.
    pub fn drain(&mut self, now: Time, counters: &mut TransportCounters) {
        for connection in self.inbound.values_mut() {
            connection.prepare_to_drain();
            // The first error has been reported.
            let _ = connection.read(&self.reassembly, READ_BYTES_PER_CONNECTION, now, counters);
        }
    }

    /// Sends one turn's worth of segments, up to about `allowance`, and also returns their length.
    /// An error ends the link.
    pub fn write(
        &mut self,
        (sender, barrier): (&mut Sender, Option<u64>),
        (round_trip_ms, allowance): (u64, usize),
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<(Progress, usize), String> {
        let fill = match self.is_overloaded(round_trip_ms, now) {
            true if self.outbound.iter().all(|(_, it)| it.is_cold()) => Fill::Starting,
            true => Fill::Overloaded,
            false => Fill::Window,
        };
        let (mut budget, mut total) = (BYTES_PER_TURN.min(allowance), 0);
        for (index, (_, connection)) in self.outbound.iter_mut().enumerate() {
            let share = if index < self.growth.target() { budget } else { 0 };
            let sent = connection.send((sender, barrier), (fill, share), now, counters)?;
            total += sent;
            budget = budget.saturating_sub(sent);
        }
        self.sent_bytes += total as u64;
        let has_more = sender.can_cut(barrier);
        self.is_starved = has_more && budget > 0 && !self.outbound.is_empty();
        Ok((Progress::more_if(has_more && total >= BYTES_PER_TURN), total))
    }

    /// The connections have not kept up for longer than a burst would explain.
    pub fn is_overloaded(&self, round_trip_ms: u64, now: Time) -> bool {
        self.growth.starved_ms(now) > round_trip_ms / 4
    }

    /// Data waits for TCP's window to open, which raises no event.
    pub fn waits_for_space(&self) -> bool {
        self.is_starved || self.outbound.iter().any(|(_, connection)| connection.has_unwritten())
    }

    /// The sockets have taken everything that was cut.
    pub fn is_flushed(&self) -> bool {
        self.outbound.iter().all(|(_, connection)| connection.is_flushed())
    }

    /// Returns how many more outbound connections the load needs.
    pub fn grow(&mut self, round_trip_ms: u64, now: Time) -> usize {
        let load = Load {
            connections: self.outbound.len(),
            is_starved: self.is_starved,
            sent_bytes: self.sent_bytes,
            retransmissions: self.outbound.iter().map(|(_, it)| it.retransmissions()).sum(),
            // The first connection is filled first, so its figure is never stale under load.
            tcp_round_trip_us: self.outbound.first().and_then(|(_, it)| it.round_trip_us()),
            round_trip_ms,
        };
        self.growth.request(load, now)
    }

    /// Retires the connections that the load does not need, down to `keep` outbound ones.
    pub fn shrink(
        &mut self,
        keep: usize,
        now: Time,
        counters: &mut TransportCounters,
    ) -> Result<(), String> {
        self.inbound.retain(|_, it| it.is_readable() || it.silent_ms(now) < self.silent_ms_max);
        for index in (0..self.outbound.len()).rev() {
            let (is_spare, connection) = (index >= keep, &mut self.outbound[index].1);
            if connection.unused_ms(now) < self.retire_ms || connection.has_queued() {
                continue;
            }
            let header = if is_spare { Header::Retire } else { Header::KeepAlive };
            connection.signal(header, now, counters)?;
            if is_spare {
                self.outbound.remove(index);
                self.growth.limit_to(self.outbound.len());
            }
        }
        Ok(())
    }
}
