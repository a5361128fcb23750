//! The public face of the transport. It passes the results of each component to the others.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mio::event::Event;
use mio::{Registry, Token};

use super::cluster::{ClusterLinks, ClusterPeers};
use super::dialler::Dialler;
use super::encryption::Encryption;
use super::events::NoticeLevel::Warning;
use super::events::{EventQueue, SendOutcome, Topic, TransportEvent};
use super::handshake::{
    Context, Dial, Established, FailedHandshake, Failure, Greeting, Handshake, Handshakes, NameTag,
    Policy, Purpose, TlsMode,
};
use super::inquiry::{Inquiries, InquiryEvent};
use super::link_errors::LinkErrors;
use super::links::{Links, LostLink, Offload, SendError};
use super::listener::Listener;
use super::peers::{LookupResult, Peer, Peers};
use super::poller::{self, Poller, Source};
use super::prober::{Finding, Prober};
use super::published::PublishedText;
use super::settings::{PeerAddress, TransportConfig, TransportCounters, TransportError};
use crate::ids::{Level, ProcessId, Time};
use crate::types::link::{LinkError, LinkStatus};
use crate::types::members::ShardName;
use crate::types::wire::Frame;

/// [`Transport::bind`] waits this long for the peers' names. Ticks collect later answers.
const BIND_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// A longer gap before a tick means that this process was stopped, not that its peers were silent.
const STOPPED_MS: u64 = 1_000;
const ACCEPTS_PER_TURN: usize = 16;

/// All connections of this process. One thread owns it, and dropping it closes them at once.
pub struct Transport {
    local: Local,
    peers: Peers,
    listener: Listener,
    dialler: Dialler,
    handshakes: Handshakes,
    links: Links,
    prober: Prober,
    inquiries: Inquiries,
    cluster: Option<ClusterLinks>,
    errors: LinkErrors,
    events: EventQueue,
    text: PublishedText,
}

/// What the owner has supplied. The components only read it.
struct Local {
    policy: Policy,
    name: String,
    encryption: Option<Arc<Encryption>>,
    poller: Poller,
    now: Time,
}

impl Local {
    fn context<'a>(&'a self, peers: &'a Peers, links: &'a Links) -> Context<'a> {
        let Self { policy, name, encryption, poller, now } = self;
        Context { policy, name, encryption: encryption.as_deref(), poller, peers, links, now: *now }
    }
}

impl Transport {
    /// The number of tokens, from `first_token` up, that the owner must not use.
    pub const TOKENS: usize = poller::TOKENS;

    /// Listens, and waits at most 2 s for the peers' names to resolve. Dialling starts with the
    /// first tick. `registry` belongs to the poll whose events go to [`Transport::handle`].
    pub fn bind(
        config: TransportConfig,
        registry: Registry,
        first_token: usize,
    ) -> Result<Transport, TransportError> {
        let (peers, policy) = (Peers::new(&config)?, Policy::new(&config));
        let poller = Poller::new(registry, first_token);
        let (listener, lines, waited) = Listener::bind(&config, &poller)?;
        let mut transport = Transport {
            local: Local { policy, name: String::new(), encryption: None, poller, now: Time(0) },
            peers,
            listener,
            dialler: Dialler::new(&config),
            handshakes: Handshakes::new(config.limits.handshakes_max),
            prober: Prober::new(config.limits.handshake_ms),
            links: Links::new(config.limits),
            inquiries: Inquiries::default(),
            cluster: None,
            errors: LinkErrors::default(),
            events: EventQueue::default(),
            text: PublishedText::default(),
        };
        for (level, text) in lines {
            transport.events.push(TransportEvent::Notice(level, text));
        }
        transport.look_up_peers();
        let deadline = Instant::now() + BIND_LOOKUP_TIMEOUT.saturating_sub(waited);
        while let Some(result) = transport.peers.wait_for_lookup(deadline, Time(0)) {
            transport.on_lookup(result);
        }
        Ok(transport)
    }

    /// Uses the owner's threads and memory for the links that come up from now on.
    pub fn set_offload(&mut self, offload: Offload) {
        self.links.set_offload(offload);
    }

    /// Uses TLS. Call it before the first tick. `name` is the name of this process.
    pub fn set_encryption(&mut self, encryption: Arc<Encryption>, name: &str) {
        self.local.policy.tls =
            if encryption.is_required() { TlsMode::Required } else { TlsMode::Optional };
        (self.local.encryption, self.local.name) = (Some(encryption), name.to_owned());
    }

    /// Refuses the processes of other shard names. Call it before the first tick.
    pub fn set_shard_name(&mut self, name: &ShardName) {
        self.local.policy.name = Some(NameTag::of(name));
        self.local.policy.identity.claims.is_named = true;
    }

    /// Tells every process that it greets whether this one takes part in a lineage.
    pub fn set_has_lineage(&mut self, has_lineage: bool) {
        self.local.policy.identity.claims.has_lineage = Some(has_lineage);
    }

    /// Ends all connections, and continues as the process `me` of the shard with this fingerprint.
    /// It has no peers until [`Transport::set_peers`].
    pub fn renumber(&mut self, me: ProcessId, fingerprint: u64) {
        self.set_peers(Vec::new());
        self.handshakes.clear();
        self.inquiries = Inquiries::default();
        self.dialler.set_me(me);
        let identity = &mut self.local.policy.identity;
        (identity.me, identity.fingerprint) = (me, fingerprint);
    }

    /// Connects to these processes from now on, and refuses all others. A peer whose address has
    /// changed keeps its link, so that it stays available until the operator stops it.
    pub fn set_peers(&mut self, peers: Vec<PeerAddress>) {
        let is_removed = |id: &ProcessId| peers.iter().all(|peer| peer.id != *id);
        for id in Vec::from_iter(self.peers.iter().map(Peer::id).filter(is_removed)) {
            // The queued frames tell the peer that it has been removed.
            let reason = "the two are no longer members of one shard".to_owned();
            let lost = self.links.flush_and_close(id, reason, self.local.now);
            self.on_links_lost(lost);
            self.stop_dialling(id);
            self.prober.remove(id);
            self.peers.remove(id);
            self.errors.remove(id);
        }
        for address in peers {
            let id = address.id;
            if self.peers.insert(address) {
                self.stop_dialling(id);
                self.dialler.insert(id);
                self.peers.refresh(id);
            }
        }
    }

    /// Keeps links to the other shards of a cluster. Call it before the first tick.
    pub fn join_cluster(&mut self, peers: ClusterPeers) {
        let links = self.cluster.insert(ClusterLinks::new(peers));
        self.handshakes.allow_other_shards(links.handshakes_max());
    }

    /// Sends `text` on the links that lack it, also to other shards. Call it on every tick.
    pub fn publish(&mut self, text: PublishedText) {
        self.links.publish(&text);
        if let Some(cluster) = &mut self.cluster {
            cluster.publish(&text);
        }
        self.text = text;
    }

    /// The texts of the connected peers that have published one.
    pub fn published(&self) -> impl Iterator<Item = (ProcessId, &PublishedText)> {
        let texts = self.links.iter().map(|(peer, link)| (peer, link.control().published()));
        texts.filter(|(_, text)| !text.is_empty())
    }

    /// `None` unless this process is a voter in a cluster.
    pub fn cluster_links(&mut self) -> Option<&mut ClusterLinks> {
        self.cluster.as_mut()
    }

    /// The processes of other shards that this one refuses, or that refuse it.
    pub fn cluster_refusals(&self) -> Vec<String> {
        self.cluster.as_ref().map(ClusterLinks::refusals).unwrap_or_default()
    }

    /// The last error for each process, in this shard or another, to which no link could be opened since.
    pub fn link_errors(&self) -> Vec<LinkError> {
        let error = |peer| self.errors.get(peer, self.links.get(peer).is_some(), self.local.now);
        let in_shard = self.peers.iter().map(Peer::id).filter_map(error);
        in_shard.chain(self.cluster.iter().flat_map(ClusterLinks::errors)).collect()
    }

    /// The shard is at `level`. Processes that do not support it are disconnected and refused.
    pub fn require_level(&mut self, level: Level) {
        self.local.policy.identity.required = level.max(Level::CURRENT);
        let lost = self.links.require_level(level, self.local.policy.identity.levels);
        self.on_links_lost(lost);
    }

    /// The addresses at which it listens.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.listener.addresses()
    }

    /// Whether an event with this token is for [`Transport::handle`].
    pub fn owns(&self, token: Token) -> bool {
        self.local.poller.source(token).is_some()
    }

    /// Notes that a socket is ready. An event for a socket that has since been closed is harmless.
    pub fn handle(&mut self, event: &Event) {
        match self.local.poller.source(event.token()) {
            Some(Source::Control { link }) => self.links.handle(link, None, event),
            Some(Source::Bulk { link, slot }) => self.links.handle(link, Some(slot), event),
            Some(Source::Handshake(slot)) => self.handshakes.wake(slot),
            Some(Source::Listener) => self.listener.wake(),
            Some(Source::Prober) => self.prober.wake(),
            Some(Source::Inquiries) => self.inquiries.wake(),
            Some(Source::Channels) => self.cluster.iter_mut().for_each(|it| it.wake_channels()),
            Some(Source::Cluster(slot)) => self.cluster.iter_mut().for_each(|it| it.wake(slot)),
            None => {}
        }
    }

    /// When the transport has something to do although no socket is ready.
    pub fn due(&self) -> Option<Time> {
        let links = self.links.iter().filter_map(|(_, link)| link.due(self.local.now));
        links.chain(self.prober.due()).min()
    }

    /// Dials, queues keep-alives, and applies timeouts. The next `poll_io` returns the events.
    pub fn tick(&mut self, now: Time) {
        if self.listener.is_closed() {
            return;
        }
        let now = now.max(self.local.now);
        if now.millis_since(self.local.now) >= STOPPED_MS {
            self.links.restart_timers(now);
            self.handshakes.restart_timers(now);
        }
        self.local.now = now;
        self.listener.tick();
        let mut lost = self.links.tick(now);
        if let Some(encryption) = &self.local.encryption {
            lost.extend(self.links.close_untrusted(encryption.tls()));
        }
        self.on_links_lost(lost);
        for failed in self.handshakes.expire(now) {
            self.on_handshake_failed(&failed);
        }
        self.look_up_peers();
        let unlinked = self.peers.iter().filter(|peer| self.links.needs_link(peer.id(), now));
        let attempts = unlinked.filter_map(|peer| self.dialler.next_attempt(peer, now));
        for (address, dial) in Vec::from_iter(attempts) {
            self.dial(address, dial);
        }
        let context = self.local.context(&self.peers, &self.links);
        self.inquiries.tick(&context);
        if let Some(cluster) = &mut self.cluster {
            cluster.tick(&context, &mut self.events);
        }
    }

    /// Reads, accepts and continues handshakes, a bounded amount for each connection, and appends
    /// what has happened to `events`. Returns true if it must be called again before sleeping.
    #[must_use = "sockets are edge-triggered: true means that the next poll must not sleep"]
    pub fn poll_io(&mut self, now: Time, events: &mut Vec<TransportEvent>) -> bool {
        self.local.now = self.local.now.max(now);
        // Links come first, because a handshake must know if the link that it replaces is alive.
        let deliver = |from, body| self.events.push(TransportEvent::Frame { from, body });
        let (mut has_more, lost) = self.links.read(self.local.now, deliver);
        self.on_links_lost(lost);
        has_more |= self.accept();
        has_more |= self.continue_handshakes();
        if let Some(cluster) = &mut self.cluster {
            let context = self.local.context(&self.peers, &self.links);
            has_more |= cluster.poll(&context, &mut self.events);
        }
        for (peer, finding) in self.prober.poll(&self.local.poller, self.local.now) {
            match finding {
                Finding::Gone => self.events.push(TransportEvent::Gone { peer }),
                Finding::Unreachable => self.peers.refresh(peer),
            }
        }
        self.events.move_to(events);
        has_more
    }

    /// Asks whatever listens at the address of `peer` for its introduction, from the next tick on.
    pub fn inquire(&mut self, peer: ProcessId) {
        if self.peers.get(peer).is_some() {
            self.inquiries.begin(peer);
        }
    }

    /// How the configuration of `peer` differs, if the inquiry that has just ended has shown that.
    pub fn mismatch(&self, peer: ProcessId) -> Option<&str> {
        self.inquiries.mismatch(peer)
    }

    /// Continues the inquiries in both directions. Call it after [`Transport::poll_io`].
    pub fn poll_inquiries(&mut self, introduction: &dyn Fn() -> Bytes) -> Vec<InquiryEvent> {
        self.inquiries.poll(&self.local.context(&self.peers, &self.links), introduction)
    }

    /// Queues a frame, which [`Transport::flush`] sends.
    pub fn send(&mut self, to: ProcessId, frame: &Frame) -> SendOutcome {
        let (topic, now, length) = (Topic::FramesDropped(to), self.local.now, frame.len);
        match self.links.send(to, frame, now) {
            Ok(()) => return SendOutcome::Queued,
            Err(SendError::NoLink) => return SendOutcome::NoConnection,
            Err(SendError::TooLong { limit }) => self.events.log(topic, Warning, now, || {
                format!("a frame of {length} bytes for {to} was dropped: the limit is {limit}")
            }),
            Err(SendError::QueueFull { queued_bytes }) => {
                self.events.log(topic, Warning, now, || {
                    format!(
                        "frames for {to} are being dropped: {queued_bytes} bytes are already \
                         queued for it; check that process and the network"
                    )
                })
            }
        }
        SendOutcome::Dropped
    }

    /// Writes a bounded amount to each link, and dials all the bulk connections that the links ask
    /// for. Returns true if a socket would take more, or if an event waits for `poll_io`.
    #[must_use = "sockets are edge-triggered: true means that the next poll must not sleep"]
    pub fn flush(&mut self) -> bool {
        let (has_more, lost) = self.links.write(self.local.now);
        self.on_links_lost(lost);
        while let Some((address, dial)) = self.links.next_dial() {
            self.dial(address, dial);
        }
        has_more || !self.events.is_empty()
    }

    /// Ends the link to `peer`, which is then dialled again. The frames that have already been read
    /// are still delivered, followed by `Down` with this reason.
    pub fn disconnect(&mut self, peer: ProcessId, reason: String) {
        let lost = self.links.close(peer, reason);
        self.on_links_lost(lost);
    }

    /// The same because of a message of `peer`. The status shows the reason even if the link returns.
    pub fn reject(&mut self, peer: ProcessId, reason: String) {
        self.errors.message_refused(peer, reason.clone(), self.local.now);
        self.disconnect(peer, reason);
    }

    /// Blocks for at most `close_ms` to send what is queued, and closes all sockets. Afterwards the
    /// port is free, there are no more events, and `send` finds no connection. It is idempotent.
    pub fn close(&mut self) {
        self.listener.close();
        self.handshakes.clear();
        for peer in self.peers.iter() {
            self.prober.remove(peer.id());
        }
        (self.inquiries, self.cluster, self.events) = Default::default();
        self.links.shut_down(self.local.now);
    }

    /// `None` while the link to `peer` is down.
    pub fn link_status(&self, peer: ProcessId) -> Option<LinkStatus> {
        self.links.get(peer).map(|link| link.status())
    }

    /// The links that are up.
    pub fn links(&self) -> impl Iterator<Item = (ProcessId, LinkStatus)> + '_ {
        self.links.iter().map(|(peer, link)| (peer, link.status()))
    }

    /// Totals since the transport was bound.
    pub fn counters(&self) -> TransportCounters {
        TransportCounters { handshakes_refused: self.handshakes.refused(), ..self.links.counters() }
    }

    fn look_up_peers(&mut self) {
        let now = self.local.now;
        let is_needed = |peer| {
            self.inquiries.needs_addresses(peer)
                || self.dialler.dials(peer) && self.links.needs_link(peer, now)
        };
        for result in self.peers.look_up(now, is_needed) {
            self.on_lookup(result);
        }
    }

    fn on_lookup(&mut self, (id, result): LookupResult) {
        let Some(peer) = self.peers.get(id) else { return };
        match result {
            Ok(()) => {
                if self.handshakes.cancel_outdated(id, peer.addresses()) {
                    self.dialler.cancelled(id);
                }
                self.prober.set_addresses(id, peer.addresses(), self.local.now);
                self.events.reset(Topic::Unresolved(id));
            }
            Err(error) if self.dialler.dials(id) => {
                self.events.log(Topic::Unresolved(id), Warning, self.local.now, || {
                    format!(
                        "cannot resolve the host of {peer}: {error}; trying again. If this \
                         persists, check DNS and its entry in `host`"
                    )
                });
            }
            // The peer dials this process, so the link does not depend on its name.
            Err(_) => {}
        }
    }

    fn dial(&mut self, address: SocketAddr, dial: Dial) {
        let context = self.local.context(&self.peers, &self.links);
        if let Err(error) = self.handshakes.dial(address, dial, &context) {
            let failure = Failure::Io(error);
            self.on_handshake_failed(&FailedHandshake { address, dial: Some(dial), failure });
        }
    }

    fn stop_dialling(&mut self, peer: ProcessId) {
        self.dialler.remove(peer);
        self.handshakes.cancel_link(peer);
        self.inquiries.cancel(peer);
        self.events.reset(Topic::Unreachable(peer));
    }

    /// Returns true if more connections may be waiting.
    fn accept(&mut self) -> bool {
        let context = self.local.context(&self.peers, &self.links);
        for _ in 0..ACCEPTS_PER_TURN {
            let Some(accepted) = self.listener.accept().transpose() else { return false };
            match accepted.and_then(|(socket, from)| self.handshakes.accept(socket, from, &context))
            {
                Ok(None) => {}
                Ok(Some(limit)) => {
                    self.events.log(Topic::TooManyHandshakes, Warning, context.now, || {
                        format!(
                            "more than {limit} connections have not completed the handshake; \
                             closing the oldest"
                        )
                    })
                }
                Err(error) => self.events.log(Topic::AcceptFailed, Warning, context.now, || {
                    format!(
                        "cannot accept new connections: {error}; trying again. If too many files \
                         are open, raise ulimit -n"
                    )
                }),
            }
        }
        true
    }

    /// Each result is applied before the next handshake continues, since that one may concern the
    /// same link. Returns true if a connection was established, which may have frames to read.
    fn continue_handshakes(&mut self) -> bool {
        let mut has_more = false;
        for slot in self.handshakes.slots() {
            let context = self.local.context(&self.peers, &self.links);
            let Some(result) = self.handshakes.advance(slot, &context) else { continue };
            has_more |= result.is_ok();
            match result {
                Ok((handshake, Established::Link(theirs))) => self.open_link(handshake, &theirs),
                Ok((handshake, Established::Bulk { peer, sends })) => {
                    let Local { poller, now, .. } = &self.local;
                    self.links.attach(handshake.into_channel(), peer, sends, poller, *now);
                }
                Ok((handshake, Established::Inquiry(from))) => {
                    self.inquiries.answer(handshake, from, &context)
                }
                Ok((handshake, Established::Cluster)) => self.accept_other_shard(handshake),
                Err(failed) => self.on_handshake_failed(&failed),
            }
        }
        has_more
    }

    fn accept_other_shard(&mut self, handshake: Handshake) {
        let (address, context) =
            (handshake.address(), self.local.context(&self.peers, &self.links));
        let cause = match self.cluster.as_mut().map(|it| it.accept(handshake, &context)) {
            Some(Ok(())) => return,
            Some(Err(error)) => error.to_string(),
            None => "raft.cluster is not set here".to_owned(),
        };
        self.events.log_cause(Topic::ShardRefused, &cause, Warning, context.now, || {
            format!("refused a connection from another shard, at {address}: {cause}")
        });
    }

    fn on_handshake_failed(&mut self, failed: &FailedHandshake) {
        failed.log(&mut self.events, &self.local.context(&self.peers, &self.links));
        let identity = self.local.context(&self.peers, &self.links).policy.identity;
        if let Some(process) = super::handshake::stranger(&failed.failure, identity) {
            self.inquiries.stranger_refused(process);
        }
        if let Some(Dial { peer, purpose: Purpose::Link, .. }) = failed.dial {
            self.dialler.failed(peer, &failed.failure, self.local.now);
        }
        self.errors.handshake_failed(failed, &self.local.context(&self.peers, &self.links));
    }

    fn open_link(&mut self, handshake: Handshake, theirs: &Greeting) {
        let Greeting { sender: peer, run, .. } = *theirs;
        self.disconnect(peer, format!("replaced by a new connection from incarnation {run}"));
        let (address, dial) = (handshake.address(), handshake.dial());
        let (connection, dialled) = ((handshake.into_channel(), theirs), dial.map(|_| address));
        let Local { encryption, poller, now, .. } = &self.local;
        if let Err(error) = self.links.open(connection, dialled, encryption.as_ref(), poller, *now)
        {
            let failure = Failure::Io(error);
            return self.on_handshake_failed(&FailedHandshake { address, dial, failure });
        }
        // The text comes first, so a follower has it by the time that it knows its leader.
        self.links.publish(&self.text);
        self.dialler.succeeded(peer);
        self.errors.link_opened(peer);
        self.inquiries.cancel(peer);
        self.prober.link_opened(peer, run, dialled, *now);
        self.events.reset(Topic::Unreachable(peer));
        self.events.reset(Topic::Refused(peer));
        self.events.push(TransportEvent::Up { peer, run });
        if dialled.is_none() {
            // The prober needs the peer's addresses, which may have changed since its last link.
            self.peers.refresh(peer);
            self.look_up_peers();
        }
    }

    fn on_links_lost(&mut self, lost: impl IntoIterator<Item = LostLink>) {
        let Local { poller, now, .. } = &self.local;
        for LostLink { peer, reason, mut link } in lost {
            // Closing the socket would leave it in the poll if a forked child has a copy.
            let _ = poller.registry().deregister(link.control_mut().channel.socket_mut());
            self.handshakes.cancel_bulk(peer);
            self.dialler.link_lost(peer, link.control().since, *now);
            if link.was_ended_by_peer() {
                self.prober.check(peer, link.status().min_round_trip_us, *now);
            } else {
                self.prober.stop(peer);
            }
            self.errors.link_lost(peer, reason.clone());
            self.events.push(TransportEvent::Down { peer, reason });
            if link.has_stalled() {
                self.events.push(TransportEvent::Stalled { peer });
            }
        }
    }
}

#[cfg(test)]
#[path = "tests/inspection.rs"]
mod inspection;
