//! The unfinished handshakes, except those of outgoing inquiries.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;

use mio::net::TcpStream;

use super::driver::{Context, Handshake};
use super::machine::{Established, Stage};
use super::policy::{Dial, Purpose};
use super::report::FailedHandshake;
use crate::ids::{ProcessId, Time};
use crate::transport::peers::Peer;
use crate::transport::poller::Source;

/// One handshake from an unknown address outweighs a burst of 16 bulk connections from a peer.
const STRANGER_WEIGHT: usize = 17;

struct Entry {
    handshake: Handshake,
    /// Lower for older handshakes.
    serial: u64,
}

pub struct Handshakes {
    /// The index is part of the socket's poll token.
    slots: Vec<Option<Entry>>,
    /// The limit on accepted connections, for each link whose peer dials this process.
    limit_per_link: usize,
    /// The further limit in a cluster.
    limit_for_shards: usize,
    started: u64,
    refused: u64,
}

impl Handshakes {
    pub fn new(limit_per_link: usize) -> Self {
        Self { slots: Vec::new(), limit_per_link, limit_for_shards: 0, started: 0, refused: 0 }
    }

    pub fn allow_other_shards(&mut self, handshakes: usize) {
        self.limit_for_shards = handshakes;
    }

    /// The number of handshakes that either side has refused.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    #[cfg(test)]
    pub fn started(&self) -> u64 {
        self.started
    }

    #[cfg(test)]
    pub fn unfinished(&self) -> usize {
        self.slots.iter().flatten().count()
    }

    /// The arguments for [`Self::advance`].
    pub fn slots(&self) -> Range<usize> {
        0..self.slots.len()
    }

    pub fn dial(&mut self, address: SocketAddr, dial: Dial, context: &Context) -> io::Result<()> {
        self.insert(
            Handshake::new(context.connect(address)?, address, Some(dial), context),
            context,
        )
    }

    /// Returns the limit if it was reached, in which case another handshake has been dropped.
    pub fn accept(
        &mut self,
        socket: TcpStream,
        from: SocketAddr,
        context: &Context,
    ) -> io::Result<Option<usize>> {
        // Every peer may open all its bulk connections at the same time.
        let limit = self.limit_per_link.saturating_mul(context.links.accepted_links().max(1));
        let limit = limit.saturating_add(self.limit_for_shards);
        let is_full = self.accepted().count() >= limit;
        if is_full {
            self.evict(context);
        }
        self.insert(Handshake::new(socket, from, None, context), context)?;
        Ok(is_full.then_some(limit))
    }

    fn insert(&mut self, mut handshake: Handshake, context: &Context) -> io::Result<()> {
        let slot = self.slots.iter().position(Option::is_none).unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        context.poller.register(handshake.channel_mut().socket_mut(), Source::Handshake(slot))?;
        self.started += 1;
        self.slots[slot] = Some(Entry { handshake, serial: self.started });
        Ok(())
    }

    /// The slot, the source and the serial of each handshake that counts towards the limit.
    fn accepted(&self) -> impl Iterator<Item = (usize, IpAddr, u64)> + '_ {
        self.slots.iter().enumerate().filter_map(|(slot, entry)| {
            let entry = entry.as_ref().filter(|entry| entry.handshake.dial().is_none())?;
            Some((slot, entry.handshake.address().ip().to_canonical(), entry.serial))
        })
    }

    /// Drops the oldest handshake of the source that has the most. A flood therefore does not
    /// displace a peer during the round trips of its TLS handshake.
    fn evict(&mut self, context: &Context) {
        let mut known = context.links.remote_addresses();
        known.extend(context.peers.iter().flat_map(Peer::addresses).map(SocketAddr::ip));
        let mut weights = HashMap::new();
        for (_, source, _) in self.accepted() {
            let is_known = known.iter().any(|address| address.to_canonical() == source);
            *weights.entry(source).or_insert(0) += if is_known { 1 } else { STRANGER_WEIGHT };
        }
        let victim =
            self.accepted().max_by_key(|(_, from, serial)| (weights[from], Reverse(*serial)));
        if let Some((slot, ..)) = victim {
            self.slots[slot] = None;
        }
    }

    /// The socket in this slot has had an event.
    pub fn wake(&mut self, slot: usize) {
        if let Some(Some(entry)) = self.slots.get_mut(slot) {
            entry.handshake.wake();
        }
    }

    /// Continues one handshake, and returns its result if it has ended.
    pub fn advance(
        &mut self,
        slot: usize,
        context: &Context,
    ) -> Option<Result<(Handshake, Established), FailedHandshake>> {
        let entry = self.slots.get_mut(slot)?;
        let handshake = &mut entry.as_mut()?.handshake;
        let (address, dial) = (handshake.address(), handshake.dial());
        match handshake.advance(context)? {
            Ok(established) => Some(Ok((entry.take()?.handshake, established))),
            Err(failure) => {
                let is_draining = matches!(handshake.stage(), Stage::Draining { .. });
                if !is_draining || handshake.advance(context).is_some() {
                    *entry = None;
                }
                self.refused += u64::from(failure.is_refusal());
                Some(Err(FailedHandshake { address, dial, failure }))
            }
        }
    }

    /// Closes the connections whose time is up.
    pub fn expire(&mut self, now: Time) -> Vec<FailedHandshake> {
        let mut expired = Vec::new();
        self.close_if(|handshake| {
            let Some(failure) = handshake.timeout(now) else { return false };
            let (address, dial) = (handshake.address(), handshake.dial());
            expired.push(FailedHandshake { address, dial, failure });
            true
        });
        expired
    }

    pub fn restart_timers(&mut self, now: Time) {
        for entry in self.slots.iter_mut().flatten() {
            entry.handshake.restart_timer(now);
        }
    }

    /// Cancels the attempt to open a link to `peer`.
    pub fn cancel_link(&mut self, peer: ProcessId) {
        self.close_if(|it| matches!(purpose(it, peer), Some(Purpose::Link)));
    }

    /// Cancels that attempt if it waits at an address that the peer no longer has, since it would
    /// delay the next one. Returns true if it did.
    pub fn cancel_outdated(&mut self, peer: ProcessId, addresses: &[SocketAddr]) -> bool {
        self.close_if(|it| {
            matches!(purpose(it, peer), Some(Purpose::Link))
                && it.stage() == Stage::Connecting
                && !addresses.contains(&it.address())
        })
    }

    /// Cancels the bulk connections that are being dialled to `peer`.
    pub fn cancel_bulk(&mut self, peer: ProcessId) {
        self.close_if(|it| matches!(purpose(it, peer), Some(Purpose::Bulk { .. })));
    }

    pub fn clear(&mut self) {
        self.slots.clear();
    }

    /// Returns true if it has closed any.
    fn close_if(&mut self, mut condition: impl FnMut(&Handshake) -> bool) -> bool {
        let mut has_closed = false;
        for slot in &mut self.slots {
            has_closed |= slot.take_if(|entry| condition(&entry.handshake)).is_some();
        }
        // Every turn of the event loop visits all slots.
        while self.slots.pop_if(|slot| slot.is_none()).is_some() {}
        has_closed
    }
}

/// `None` unless the connection was dialled to `peer`.
fn purpose(handshake: &Handshake, peer: ProcessId) -> Option<Purpose> {
    handshake.dial().filter(|dial| dial.peer == peer).map(|dial| dial.purpose)
}
