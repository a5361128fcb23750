//! The facade: owns every socket, and moves bytes when the event loop says that they can move.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use mio::event::Event;
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};

use crate::ids::{ProcessId, Time};
use crate::memory::Slabs;
use crate::types::link::LinkStatus;
use crate::types::wire::Frame;

use super::addresses::Addresses;
use super::connection::{Progress, POOL_BYTES};
use super::dialling::{Dialling, Ended};
use super::encryption::Encryption;
use super::half_open::HalfOpen;
use super::handshake::{Greeting, Identity};
use super::inquiry::{Context, Inquiries, InquiryEvent};
use super::joining::Join;
use super::link::compressor::Compressor;
use super::link::{Link, LinkConfig, SLOTS};
use super::listening::{choose, listen, listen_also, own_places, Choice, Line};
use super::notices::{Kind, Notices};
use super::outbox::{Outbox, OutboxLimits};
use super::probing::{Probe, Probing};
use super::resolve::Resolver;
use super::settings::{
    Offload, PeerAddress, TransportConfig, TransportCounters, TransportError, TransportLimits,
};
use super::{NoticeLevel, SendOutcome, TransportEvent};

/// [`Transport::bind`] waits so long for the peers' names; later answers are taken in ticks.
const BIND_LOOK_UP_MS: u64 = 2_000;

/// A connection that was lost sooner does not count as one that worked, so redialling slows down.
const WORKED_MS: u64 = 1_000;

/// All connections of this process. Owned by one thread; dropping it closes them at once.
pub struct Transport {
    pub(super) identity: Identity,
    pub(super) limits: TransportLimits,
    pub(super) registry: Registry,
    first_token: usize,
    /// None once closed.
    pub(super) listeners: Vec<TcpListener>,
    pub(super) accepting: bool,
    /// Accepting failed, and what waits there raises no further event: the next tick tries again.
    pub(super) accepting_failed: bool,
    /// Sorted by id.
    pub(super) peers: Vec<Peer>,
    /// See [`Transport::token_of`].
    pub(super) sockets: Vec<Option<Socket>>,
    pub(super) inquiries: Inquiries,
    pub(super) resolver: Resolver,
    pub(super) notices: Notices,
    pub(super) pending: Vec<TransportEvent>,
    pool: Vec<u8>,
    slabs: Option<Arc<Slabs>>,
    pub(super) compressor: Option<Compressor>,
    pub(super) encryption: Option<Arc<Encryption>>,
    /// The name of this process, and the version of the CAs against which the links were checked.
    pub(super) name: String,
    pub(super) checked_reloads: u64,
    pub(super) counters: TransportCounters,
    pub(super) now: Time,
    pub(super) serial: u64,
    /// Seeds the jitter of redialling.
    pub(super) seed: u64,
}

/// One of the other processes.
pub(super) struct Peer {
    pub(super) address: PeerAddress,
    /// Where it was before the shard's files changed, if that was elsewhere, and may be still.
    pub(super) former: Option<(String, u16)>,
    /// It runs an earlier version, and has this process's files: it refuses a greeting with the former ones.
    pub(super) compares_present_files: bool,
    /// It has answered TLS in plaintext, which is allowed, so the next attempt is plaintext.
    pub(super) lacks_tls: bool,
    /// `None`: the peer dials us.
    pub(super) dialling: Option<Dialling>,
    /// The socket with which it is being dialled.
    pub(super) half_open: Option<usize>,
    /// The place of its link.
    pub(super) up: Option<usize>,
    /// What its host's name stands for.
    pub(super) addresses: Addresses,
    /// Whether it is gone: asked once it has ended its connection.
    pub(super) probing: Option<Probing>,
}

impl Peer {
    /// A peer of `me` that is not connected yet.
    pub(super) fn new(
        address: PeerAddress,
        me: ProcessId,
        limits: &TransportLimits,
        seed: u64,
    ) -> Self {
        let salt = seed ^ u64::from(address.id.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let dialling = || Dialling::new(limits.redial_min_ms, limits.redial_max_ms, salt);
        Self {
            dialling: (address.id < me).then(dialling),
            address,
            former: None,
            compares_present_files: false,
            lacks_tls: false,
            half_open: None,
            up: None,
            addresses: Addresses::default(),
            probing: None,
        }
    }

    /// For messages: name and address.
    pub(super) fn describe(&self) -> String {
        let PeerAddress { host, port, name, .. } = &self.address;
        format!("process {name} ({host}:{port})")
    }
}

/// A socket before and after its handshake, and one that will have none.
pub(super) enum Socket {
    HalfOpen(Box<HalfOpen>),
    Joining(Box<HalfOpen>, Join),
    Up(Box<Link>),
    Probe(Probe),
}

impl Socket {
    fn stream(&mut self) -> &mut TcpStream {
        match self {
            Self::HalfOpen(half) | Self::Joining(half, _) => half.channel.socket_mut(),
            Self::Up(link) => link.control_mut().channel.socket_mut(),
            Self::Probe(probe) => &mut probe.stream,
        }
    }
}

impl Transport {
    /// Tokens used, from `first_token` up: keep others out of this range.
    pub const TOKENS: usize = 1 << 24;

    /// Listens, and looks the peers' names up, waiting at most 2 s for them. Dialling starts with the
    /// first tick. `registry` is a clone of the owner's, and its poll must be the one whose events are
    /// handed to [`Transport::handle`].
    pub fn bind(
        config: TransportConfig,
        registry: Registry,
        first_token: usize,
    ) -> Result<Transport, TransportError> {
        let TransportConfig {
            me,
            run,
            fingerprint,
            former,
            levels,
            listen: place,
            listen_on,
            peers,
            mut limits,
            seed,
        } = config;
        limits.frame_bytes_max = limits.frame_bytes_max.min(u32::MAX as usize);
        let mut peers = check_peers(me, peers, &limits, seed)?;
        for (id, host, port) in former.iter().flat_map(|former| &former.peers) {
            let has_moved = |peer: &&mut Peer| {
                peer.address.id == *id && (&peer.address.host, peer.address.port) != (host, *port)
            };
            peers
                .iter_mut()
                .find(has_moved)
                .into_iter()
                .for_each(|peer| peer.former = Some((host.clone(), *port)));
        }
        let others: Vec<&PeerAddress> = peers.iter().map(|peer| &peer.address).collect();
        let former_place = former
            .as_ref()
            .and_then(|former| former.listen.clone())
            .filter(|_| listen_on.is_empty());
        let ((host, port), also_at) = own_places(place, former_place);
        let (Choice { addresses, line }, waited) = choose(&host, port, &listen_on, &others)?;
        let mut listeners = listen(&addresses)?;
        let mut lines: Vec<Line> = line.into_iter().collect();
        listeners.extend(
            also_at.map_or_else(Vec::new, |place| listen_also(place, &addresses, &mut lines)),
        );
        for listener in &mut listeners {
            registry.register(listener, Token(first_token), Interest::READABLE).map_err(
                |cause| TransportError::Listen { address: format!("{host}:{port}"), cause },
            )?;
        }
        let mut transport = Transport {
            identity: Identity {
                me,
                run,
                fingerprint,
                former: former.map(|former| former.fingerprint),
                levels,
                required: None,
            },
            limits,
            registry,
            first_token,
            listeners,
            accepting: true,
            accepting_failed: false,
            peers,
            sockets: Vec::new(),
            inquiries: Inquiries::default(),
            resolver: Resolver::new(),
            notices: Notices::default(),
            pending: lines
                .into_iter()
                .map(|(level, text)| TransportEvent::Notice(level, text))
                .collect(),
            pool: vec![0; POOL_BYTES],
            slabs: None,
            compressor: None,
            encryption: None,
            name: String::new(),
            checked_reloads: 0,
            counters: TransportCounters::default(),
            now: Time(0),
            serial: 0,
            seed,
        };
        transport.look_peers_up();
        let deadline =
            Instant::now() + Duration::from_millis(BIND_LOOK_UP_MS).saturating_sub(waited);
        while transport.peers.iter().any(|peer| peer.addresses.is_looking_up()) {
            let left = deadline.saturating_duration_since(Instant::now());
            let Some((who, answer)) = transport.resolver.wait(left) else { break };
            transport.looked_up(who, answer);
        }
        Ok(transport)
    }

    /// Uses the owner's threads and memory for the links that come up from now on.
    pub fn set_offload(&mut self, offload: Offload) {
        (self.slabs, self.compressor) = (offload.slabs, offload.compression.map(Compressor::new));
    }

    /// Uses TLS. Call it before the first tick. `name` is the name of this process.
    pub fn set_encryption(&mut self, encryption: Arc<Encryption>, name: &str) {
        (self.encryption, self.name) = (Some(encryption), name.to_owned());
    }

    /// The listeners share the first token. Each place then has one for its own socket, followed
    /// by one for each slot of a bulk connection.
    pub(super) fn token_of(&self, place: usize, slot: Option<usize>) -> Token {
        Token(self.first_token + 1 + place * (1 + SLOTS) + slot.map_or(0, |slot| 1 + slot))
    }

    /// Where it listens.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.listeners.iter().filter_map(|listener| listener.local_addr().ok()).collect()
    }

    /// Whether an event with this token is for [`Transport::handle`].
    pub fn owns(&self, token: Token) -> bool {
        (self.first_token..self.first_token + Self::TOKENS).contains(&token.0)
    }

    /// Notes what is ready. Does no I/O. Events of sockets that are closed by now do no harm.
    pub fn handle(&mut self, event: &Event) {
        if event.token() == self.inquiry_token() {
            return self.inquiries.wake();
        }
        let Some(number) = event.token().0.checked_sub(self.first_token) else { return };
        let Some(number) = number.checked_sub(1) else {
            self.accepting = true;
            return;
        };
        let (place, slot) = (number / (1 + SLOTS), (number % (1 + SLOTS)).checked_sub(1));
        let readable = event.is_readable() || event.is_read_closed() || event.is_error();
        let writable = event.is_writable() || event.is_write_closed() || event.is_error();
        match (self.sockets.get_mut(place).and_then(Option::as_mut), slot) {
            (Some(Socket::Up(link)), Some(slot)) => {
                link.bulk_mut().into_iter().for_each(|bulk| bulk.handle(slot, event));
            }
            (Some(Socket::Up(link)), None) => {
                let control = link.control_mut();
                control.readable |= readable;
                control.writable |= writable;
                control.ending |= event.is_read_closed() || event.is_error();
            }
            (Some(Socket::HalfOpen(half) | Socket::Joining(half, _)), None) => {
                half.readable |= readable;
                half.writable |= writable;
            }
            (Some(Socket::Probe(probe)), None) => probe.ready = true,
            _ => {}
        }
    }

    /// When the transport has something to do although no socket is ready.
    pub fn due(&self) -> Option<Time> {
        let links = (0..self.peers.len()).filter_map(|index| self.link(index)?.due(self.now));
        links.chain(self.probe_due()).min()
    }

    /// Accepts, shakes hands and reads what is ready, a bounded amount per connection, and appends
    /// what happened to `events`. True when something is left: call again before sleeping.
    #[must_use = "sockets are edge-triggered: true means that the next poll must not sleep"]
    pub fn poll_io(&mut self, now: Time, events: &mut Vec<TransportEvent>) -> bool {
        self.now = self.now.max(now);
        // Connections first: whether one was just heard, or just ended, decides on claims to its place.
        let mut more = self.read_connections();
        more |= self.accept();
        more |= self.shake_hands();
        self.probe();
        events.append(&mut self.pending);
        more
    }

    /// Asks whatever listens at the address of `peer` for its introduction, from the next tick on.
    pub fn inquire(&mut self, peer: ProcessId) {
        if self.peer_index(peer).is_some() {
            self.inquiries.begin(peer);
        }
    }

    /// Continues the inquiries in both directions. Call it after [`Transport::poll_io`].
    pub fn poll_inquiries(&mut self, introduction: &dyn Fn() -> Bytes) -> Vec<InquiryEvent> {
        let (inquiries, context) = self.with_inquiries();
        inquiries.poll(&context, introduction)
    }

    pub(super) fn dial_inquiries(&mut self) {
        for index in 0..self.peers.len() {
            let Peer { address: PeerAddress { id, .. }, ref addresses, .. } = self.peers[index];
            if self.inquiries.needs_addresses(id) && addresses.was_looked_up() {
                let (addresses, subject) = (addresses.known().to_vec(), self.subject(index));
                let (inquiries, context) = self.with_inquiries();
                inquiries.dial(id, &addresses, &subject, &context);
            }
        }
        self.inquiries.wake();
    }

    pub(super) fn answer_inquiry(&mut self, place: usize, hello: &Greeting) {
        if let Some(Socket::HalfOpen(half)) = self.sockets[place].take() {
            let (inquiries, context) = self.with_inquiries();
            inquiries.answer(half, hello, &context);
        }
    }

    fn inquiry_token(&self) -> Token {
        Token(self.first_token + Self::TOKENS - 1)
    }

    fn with_inquiries(&mut self) -> (&mut Inquiries, Context<'_>) {
        let context = Context {
            identity: self.identity,
            encryption: self.encryption.as_deref(),
            registry: &self.registry,
            token: self.inquiry_token(),
            now: self.now,
            handshake_ms: self.limits.handshake_ms,
        };
        (&mut self.inquiries, context)
    }

    /// Queues a frame; [`Transport::flush`] sends it.
    pub fn send(&mut self, to: ProcessId, frame: &Frame) -> SendOutcome {
        let Some(place) = self.peer_index(to).and_then(|index| self.peers[index].up) else {
            return SendOutcome::NoConnection;
        };
        let Some(Socket::Up(link)) = &mut self.sockets[place] else {
            unreachable!("a peer that is up has a link")
        };
        if frame.len <= self.limits.frame_bytes_max
            && link.push(frame, self.compressor.as_mut(), self.now)
        {
            self.counters.frames_out += 1;
            return SendOutcome::Queued;
        }
        self.counters.frames_dropped += 1;
        let (queued, limit, length) = (link.queued().1, self.limits.frame_bytes_max, frame.len);
        self.notices.say(&mut self.pending, self.now, Kind::Dropping(to), NoticeLevel::Warning, || {
            if length > limit {
                return format!("a frame of {length} bytes for {to} was dropped: the limit is {limit}");
            }
            format!("frames for {to} are being dropped: it has not taken {queued} bytes that are queued for it")
        });
        SendOutcome::Dropped
    }

    /// Ends the connection to `peer`, whose frames make no sense to the owner; it is dialled again like one
    /// that was lost. Frames that were read before still come, then `Down` with this reason.
    pub fn disconnect(&mut self, peer: ProcessId, reason: String) {
        if let Some(place) = self.peer_index(peer).and_then(|index| self.peers[index].up) {
            self.lose(place, reason);
        }
    }

    /// Writes what the sockets take, a bounded amount per connection. True when the next poll must not
    /// sleep: a socket would take more, or an event waits for `poll_io`.
    #[must_use = "sockets are edge-triggered: true means that the next poll must not sleep"]
    pub fn flush(&mut self) -> bool {
        let mut more = false;
        for place in 0..self.sockets.len() {
            let Some(Socket::Up(link)) = &mut self.sockets[place] else { continue };
            match link.write(self.now, &mut self.counters) {
                Ok(progress) => more |= progress == Progress::More,
                Err(reason) => self.lose(place, reason),
            }
            self.dial_bulk_connections(place);
        }
        more || !self.pending.is_empty()
    }

    /// See [`LinkStatus::has_backlog`].
    #[deprecated(note = "use `link_status`")]
    pub fn has_backlog(&self, to: ProcessId) -> bool {
        self.link_status(to).is_some_and(|link| link.has_backlog)
    }

    /// `None` while the link to `peer` is down.
    pub fn link_status(&self, peer: ProcessId) -> Option<LinkStatus> {
        self.link(self.peer_index(peer)?).map(Link::status)
    }

    /// The links that are up.
    pub fn links(&self) -> impl Iterator<Item = (ProcessId, LinkStatus)> + '_ {
        let links = (0..self.peers.len()).filter_map(|index| self.link(index));
        links.map(|link| (link.control().peer, link.status()))
    }

    /// The link to the peer with this index, if it is up.
    pub(super) fn link(&self, index: usize) -> Option<&Link> {
        match &self.sockets[self.peers[index].up?] {
            Some(Socket::Up(link)) => Some(link),
            _ => None,
        }
    }

    pub(super) fn link_config(&self, is_encrypted: bool) -> LinkConfig {
        let (limits, slabs) = (self.limits.clone(), self.slabs.clone());
        let encryption = self.encryption.clone().filter(|_| is_encrypted);
        LinkConfig { limits, compresses: self.compressor.is_some(), slabs, encryption }
    }

    /// Totals since the transport was bound.
    pub fn counters(&self) -> TransportCounters {
        self.counters
    }

    fn read_connections(&mut self) -> bool {
        let mut more = false;
        for place in 0..self.sockets.len() {
            let Some(Socket::Up(link)) = &mut self.sockets[place] else { continue };
            let (from, pending) = (link.control().peer, &mut self.pending);
            let before = pending.len();
            let mut hand_out = |body| pending.push(TransportEvent::Frame { from, body });
            let progress = link.read(&mut self.pool, self.now, &mut self.counters, &mut hand_out);
            self.counters.frames_in += (self.pending.len() - before) as u64;
            match progress {
                Ok(progress) => more |= progress == Progress::More,
                Err(reason) => self.lose(place, reason),
            }
        }
        more
    }

    /// Ends the link at `place`, and closes all its connections.
    pub(super) fn lose(&mut self, place: usize, reason: String) {
        let Some(Socket::Up(mut link)) = self.sockets[place].take() else { return };
        // Closing the socket takes it out of the poll as well; this only does it sooner.
        let _ = self.registry.deregister(link.control_mut().channel.socket_mut());
        self.counters.frames_lost += link.queued().0 as u64;
        let connection = link.control();
        self.cancel_joins(connection.peer);
        let index = self.peer_index(connection.peer).expect("only peers get connections");
        let peer = &mut self.peers[index];
        peer.up = None;
        let worked = self.now.millis_since(connection.since) >= WORKED_MS;
        if let Some(dialling) = &mut peer.dialling {
            dialling.ended(if worked { Ended::Connection } else { Ended::Attempt }, self.now);
        }
        self.pending.push(TransportEvent::Down { peer: connection.peer, reason });
        if link.was_ended_by_peer() {
            self.begin_probing(index);
        }
    }

    pub(super) fn peer_index(&self, id: ProcessId) -> Option<usize> {
        self.peers.binary_search_by_key(&id, |peer| peer.address.id).ok()
    }

    pub(super) fn new_outbox(&self) -> Outbox {
        Outbox::new(OutboxLimits {
            lane_bytes_max: self.limits.bulk_queue_bytes_max,
            urgent_frames_max: self.limits.urgent_queue_frames_max,
            checksum: self.limits.checksum,
        })
    }

    /// Registers a socket and gives it a place.
    pub(super) fn place(&mut self, mut socket: Socket) -> std::io::Result<usize> {
        let free = self.sockets.iter().position(Option::is_none);
        let place = free.unwrap_or(self.sockets.len());
        let token = self.token_of(place, None);
        self.registry.register(socket.stream(), token, Interest::READABLE | Interest::WRITABLE)?;
        match free {
            Some(place) => self.sockets[place] = Some(socket),
            None => self.sockets.push(Some(socket)),
        }
        Ok(place)
    }
}

/// The peers, sorted; those with lower ids than `me` are to be dialled.
fn check_peers(
    me: ProcessId,
    mut addresses: Vec<PeerAddress>,
    limits: &TransportLimits,
    seed: u64,
) -> Result<Vec<Peer>, TransportError> {
    addresses.sort_by_key(|address| address.id);
    if let Some(own) = addresses.iter().find(|address| address.id == me) {
        return Err(TransportError::Peers(format!(
            "{me} ({}) is listed as its own peer",
            own.name
        )));
    }
    if let Some(pair) = addresses.windows(2).find(|pair| pair[0].id == pair[1].id) {
        let (id, one, two) = (pair[0].id, &pair[0].name, &pair[1].name);
        return Err(TransportError::Peers(format!("{id} is listed twice, as {one} and as {two}")));
    }
    Ok(addresses.into_iter().map(|address| Peer::new(address, me, limits, seed)).collect())
}
