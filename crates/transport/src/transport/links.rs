//! The links that are up, and the buffers and counters that they share. All frames pass here.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mio::event::Event;

use super::connection::{Connection, POOL_BYTES};
use super::encryption::{Channel, Encryption};
use super::handshake::{explain_levels, Dial, Greeting, LinkState, LinkStates, Role};
use super::link::compressor::{Compressor, Workers};
use super::link::{Direction, Link, LinkConfig, SLOTS};
use super::outbox::{Outbox, OutboxLimits};
use super::poller::{self, Poller, Source};
use super::progress::Progress;
use super::published::PublishedText;
use super::settings::{TransportCounters, TransportLimits};
use super::shutdown::close_links;
use crate::ids::{Level, Levels, ProcessId, Time};
use crate::memory::Slabs;
use crate::tls::{PeerCertificate, Session, Tls};
use crate::types::wire::Frame;

const _: () = assert!(SLOTS <= poller::BULK_SLOTS_MAX);

/// What the transport shares with threads that its owner runs.
#[derive(Debug, Clone, Default)]
pub struct Offload {
    /// The memory for received entries.
    pub slabs: Option<Arc<Slabs>>,
    /// Compresses and decompresses frames. A worker must wake the owner's poll after each job.
    pub compression: Option<Arc<Workers>>,
}

/// Why a frame was not queued.
pub enum SendError {
    NoLink,
    TooLong { limit: usize },
    QueueFull { queued_bytes: usize },
}

/// A link that has ended. Dropping it closes its connections.
pub(super) struct LostLink {
    pub peer: ProcessId,
    pub reason: String,
    pub link: Box<Link>,
}

struct Entry {
    peer: ProcessId,
    /// Identifies the link in poll tokens.
    number: usize,
    /// The address that this process has dialled, if it is the dialling side.
    dialled: Option<SocketAddr>,
    link: Link,
}

pub(super) struct Links {
    /// Sorted by peer.
    entries: Vec<Entry>,
    limits: TransportLimits,
    read_buffer: Vec<u8>,
    slabs: Option<Arc<Slabs>>,
    compressor: Option<Compressor>,
    counters: TransportCounters,
    last_token: u64,
    /// The version of the CAs against which the links have been checked.
    checked_reloads: u64,
}

impl Links {
    pub fn new(mut limits: TransportLimits) -> Self {
        limits.frame_bytes_max = limits.frame_bytes_max.min(u32::MAX as usize);
        Self {
            entries: Vec::new(),
            limits,
            read_buffer: vec![0; POOL_BYTES],
            slabs: None,
            compressor: None,
            counters: TransportCounters::default(),
            last_token: 0,
            checked_reloads: 0,
        }
    }

    pub fn set_offload(&mut self, offload: Offload) {
        (self.slabs, self.compressor) = (offload.slabs, offload.compression.map(Compressor::new));
    }

    pub fn counters(&self) -> TransportCounters {
        self.counters
    }

    pub fn get(&self, peer: ProcessId) -> Option<&Link> {
        self.index(peer).map(|index| &self.entries[index].link)
    }

    pub fn iter(&self) -> impl Iterator<Item = (ProcessId, &Link)> {
        self.entries.iter().map(|entry| (entry.peer, &entry.link))
    }

    /// A link that seems dead stays up until a new one replaces it, since it may yet recover.
    pub fn needs_link(&self, peer: ProcessId, now: Time) -> bool {
        self.get(peer).is_none_or(|link| link.seems_dead(now))
    }

    fn index(&self, peer: ProcessId) -> Option<usize> {
        self.entries.iter().position(|entry| entry.peer == peer)
    }

    /// Opens a link to a peer that has none.
    pub fn open(
        &mut self,
        (mut channel, theirs): (Channel, &Greeting),
        dialled: Option<SocketAddr>,
        encryption: Option<&Arc<Encryption>>,
        poller: &Poller,
        now: Time,
    ) -> io::Result<()> {
        let (peer, count) = (theirs.sender, self.entries.len());
        debug_assert!(self.get(peer).is_none());
        let is_free = |number: &usize| self.entries.iter().all(|entry| entry.number != *number);
        let number = (0..count).find(is_free).unwrap_or(count);
        poller.reassign(channel.socket_mut(), Source::Control { link: number })?;
        let config = LinkConfig {
            limits: self.limits.clone(),
            workers: self.compressor.as_ref().map(Compressor::workers),
            slabs: self.slabs.clone(),
            encryption: channel.session().and(encryption).cloned(),
        };
        let outbox = Outbox::new(OutboxLimits {
            lane_bytes_max: self.limits.bulk_queue_bytes_max,
            urgent_frames_max: self.limits.urgent_queue_frames_max,
            checksum: self.limits.checksum,
        });
        let control = Connection::new(channel, theirs, outbox, self.limits.frame_bytes_max, now);
        // A counter is enough, because a bulk connection names the incarnation too.
        self.last_token += 1;
        let link = Link::new(control, config, dialled.is_none().then_some(self.last_token));
        let index = self.entries.partition_point(|entry| entry.peer < peer);
        self.entries.insert(index, Entry { peer, number, dialled, link });
        Ok(())
    }

    /// Adds a bulk connection, whose handshake has just checked that it belongs to the link.
    pub fn attach(
        &mut self,
        channel: Channel,
        peer: ProcessId,
        sends: bool,
        poller: &Poller,
        now: Time,
    ) {
        let Some(index) = self.index(peer) else { return };
        let Entry { link, number, .. } = &mut self.entries[index];
        if let Some(certificate) = channel.session().and_then(Session::peer_certificate) {
            link.add_certificate(certificate);
        }
        let bulk = link.bulk_mut();
        let Some(slot) = bulk.free_slot() else { return };
        let direction = if sends { Direction::Outbound } else { Direction::Inbound };
        let token = poller.token(Source::Bulk { link: *number, slot });
        bulk.attach((slot, direction), channel, (poller.registry(), token), now);
    }

    /// The next bulk connection that a link has asked for. The side that dialled the link dials
    /// these too, so they pass any NAT or firewall that the first connection has passed.
    pub fn next_dial(&mut self) -> Option<(SocketAddr, Dial)> {
        self.entries.iter_mut().find_map(|Entry { peer, dialled, link, .. }| {
            let (address, token) = ((*dialled)?, link.token()?);
            let role = match link.next_dial()? {
                Direction::Outbound => Role::BulkFromDialler,
                Direction::Inbound => Role::BulkToDialler,
            };
            Some((address, Dial::bulk(*peer, role, token, link.is_encrypted())))
        })
    }

    /// Notes the readiness of the bulk connection in `slot`, or else of the control connection.
    pub fn handle(&mut self, number: usize, slot: Option<usize>, event: &Event) {
        let Some(entry) = self.entries.iter_mut().find(|it| it.number == number) else { return };
        if let Some(slot) = slot {
            entry.link.bulk_mut().handle(slot, event);
        } else {
            let control = entry.link.control_mut();
            control.readable |= poller::is_readable(event);
            control.writable |= poller::is_writable(event);
            control.ending |= event.is_read_closed() || event.is_error();
        }
    }

    pub fn send(&mut self, to: ProcessId, frame: &Frame, now: Time) -> Result<(), SendError> {
        let entry = self.entries.iter_mut().find(|it| it.peer == to).ok_or(SendError::NoLink)?;
        let error = if frame.len > self.limits.frame_bytes_max {
            SendError::TooLong { limit: self.limits.frame_bytes_max }
        } else if entry.link.push(frame, self.compressor.as_mut(), now) {
            self.counters.frames_out += 1;
            return Ok(());
        } else {
            SendError::QueueFull { queued_bytes: entry.link.queued().1 }
        };
        self.counters.frames_dropped += 1;
        Err(error)
    }

    pub fn publish(&mut self, text: &PublishedText) {
        for entry in &mut self.entries {
            entry.link.publish(text);
        }
    }

    /// Reads one turn's worth from each link. The flag is true if there is more to read.
    pub fn read(
        &mut self,
        now: Time,
        mut deliver: impl FnMut(ProcessId, Bytes),
    ) -> (bool, Vec<LostLink>) {
        let (mut has_more, mut frames) = (false, 0);
        let lost = visit(&mut self.entries, &mut self.counters, |link, counters| {
            let peer = link.control().peer;
            let progress = link.read(&mut self.read_buffer, now, counters, &mut |body| {
                frames += 1;
                deliver(peer, body);
            });
            has_more |= progress? == Progress::More;
            Ok(())
        });
        self.counters.frames_in += frames;
        (has_more, lost)
    }

    /// Writes one turn's worth to each link. The flag is true if a socket would take more.
    pub fn write(&mut self, now: Time) -> (bool, Vec<LostLink>) {
        let mut has_more = false;
        let lost = visit(&mut self.entries, &mut self.counters, |link, counters| {
            has_more |= link.write(now, counters)? == Progress::More;
            Ok(())
        });
        (has_more, lost)
    }

    /// Queues keep-alives, and ends the links that have been silent for too long.
    pub fn tick(&mut self, now: Time) -> Vec<LostLink> {
        if let Some(compressor) = &mut self.compressor {
            compressor.evict(now);
        }
        visit(&mut self.entries, &mut self.counters, |link, counters| {
            link.tick(&self.limits, now, counters)
        })
    }

    pub fn restart_timers(&mut self, now: Time) {
        for entry in &mut self.entries {
            entry.link.control_mut().last_heard = now;
        }
    }

    /// Certificates are revoked by removing their CA, so that ends the links that depend on it.
    pub fn close_untrusted(&mut self, tls: &Tls) -> Vec<LostLink> {
        let reloads = tls.reloads();
        if std::mem::replace(&mut self.checked_reloads, reloads) == reloads {
            return Vec::new();
        }
        visit(&mut self.entries, &mut self.counters, |link, _| {
            let trust = link.certificates().iter().try_for_each(PeerCertificate::check_trust);
            trust.map_err(|_| "the CA of this link is no longer in raft.tls.ca".to_owned())
        })
    }

    /// Ends the links to peers that do not support `level`.
    pub fn require_level(&mut self, level: Level, ours: Levels) -> Vec<LostLink> {
        visit(&mut self.entries, &mut self.counters, |link, _| match link.control().levels {
            theirs if theirs.contains(level) => Ok(()),
            theirs => Err(explain_levels(ours, theirs, level)),
        })
    }

    pub fn close(&mut self, peer: ProcessId, reason: String) -> Option<LostLink> {
        let index = self.index(peer)?;
        Some(self.entries.remove(index).close(reason, &mut self.counters))
    }

    /// Writes what the sockets take at once, and then ends the link whatever the result.
    pub fn flush_and_close(
        &mut self,
        peer: ProcessId,
        reason: String,
        now: Time,
    ) -> Option<LostLink> {
        let index = self.index(peer)?;
        let _ = self.entries[index].link.write(now, &mut self.counters);
        self.close(peer, reason)
    }

    /// Blocks for at most `close_ms` to send what is queued, and closes all links.
    pub fn shut_down(&mut self, now: Time) {
        let links = self.entries.drain(..).map(|entry| entry.link);
        close_links(links, Duration::from_millis(self.limits.close_ms), now, &mut self.counters);
    }
}

impl LinkStates for Links {
    fn state(&self, peer: ProcessId, now: Time) -> Option<LinkState> {
        let link = self.get(peer)?;
        let bulk_connections = link.status().connections - 1;
        Some(LinkState {
            run: link.control().run,
            silent_ms: now.millis_since(link.control().last_heard),
            seems_dead: link.seems_dead(now),
            is_encrypted: link.is_encrypted(),
            token: link.token().filter(|_| bulk_connections < SLOTS),
        })
    }

    fn accepted_links(&self) -> usize {
        self.entries.iter().filter(|entry| entry.dialled.is_none()).count()
    }

    fn remote_addresses(&self) -> Vec<IpAddr> {
        let address = |entry: &Entry| entry.link.control().channel.socket().peer_addr().ok();
        self.entries.iter().filter_map(address).map(|address| address.ip()).collect()
    }
}

impl Entry {
    fn close(self, reason: String, counters: &mut TransportCounters) -> LostLink {
        counters.frames_lost += self.link.queued().0 as u64;
        LostLink { peer: self.peer, reason, link: Box::new(self.link) }
    }
}

/// Applies `action` to each link, and removes those for which it fails.
fn visit(
    entries: &mut Vec<Entry>,
    counters: &mut TransportCounters,
    mut action: impl FnMut(&mut Link, &mut TransportCounters) -> Result<(), String>,
) -> Vec<LostLink> {
    let (mut lost, mut index) = (Vec::new(), 0);
    while let Some(entry) = entries.get_mut(index) {
        match action(&mut entry.link, counters) {
            Ok(()) => index += 1,
            Err(reason) => lost.push(entries.remove(index).close(reason, counters)),
        }
    }
    lost
}
