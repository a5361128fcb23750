//! The room's part in which connections come to be: accepting, greeting, refusing, promoting.

use std::io::{self, ErrorKind};
use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddr};

use mio::net::TcpStream;

use super::connection::Connection;
use super::dialling::{Dialling, Ended};
use super::half_open::{HalfOpen, Step};
use super::handshake::{
    compare_files, explain_levels, explain_refused, explain_refusing, judge, Greeting, Refusal, Refused, Role, ANYONE,
};
use super::link::Link;
use super::notices::Kind;
use super::endpoint::{Socket, Transport};
use super::{NoticeLevel, TransportEvent};
use crate::ids::{Files, Level, ProcessId, RunId};
use crate::sys::descriptors;

/// Accepted in one turn; then those that have something to say get theirs.
const ACCEPTS_PER_TURN: usize = 16;

/// One handshake of a stranger counts as more than the bulk connections that a peer opens at once.
const STRANGER_WEIGHT: usize = 16;

/// A refused connection waits so long for the other side to read why.
pub(super) const REFUSED_MS: u64 = 1_000;

impl Transport {
    /// The shard is at `level`: from now on a process that does not speak it is refused, and a connection to one is closed.
    pub fn require_level(&mut self, level: Level) {
        self.identity.required = Some(level);
        for place in 0..self.sockets.len() {
            let Some(Socket::Up(link)) = &self.sockets[place] else { continue };
            let theirs = link.control().levels;
            if !theirs.contains(level) {
                self.lose(place, explain_levels(self.identity.levels, theirs, level));
            }
        }
    }

    /// Takes new connections, a bounded number. True when there may be more.
    pub(super) fn accept(&mut self) -> bool {
        for _ in 0..ACCEPTS_PER_TURN {
            if !self.accepting {
                return false;
            }
            match self.next_connection() {
                Ok((stream, address)) => self.accepted(stream, address),
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.accepting = false,
                Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::ConnectionAborted) => {}
                Err(error) => {
                    // Out of descriptors, mostly. Trying again at once would spin.
                    self.accepting = false;
                    self.accepting_failed = true;
                    self.notices.say(&mut self.pending, self.now, Kind::Accepting, NoticeLevel::Warning, || {
                        format!("new connections can't be accepted: {error}; trying again. Where files are too many, raise ulimit -n")
                    });
                }
            }
        }
        self.accepting
    }

    /// One that waits at any listener. They take turns, so that a flood at one keeps nobody from the others.
    fn next_connection(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let count = self.listeners.len();
        let in_turn = self.listeners.iter().cycle().skip(self.serial as usize % count.max(1)).take(count);
        for listener in in_turn {
            match descriptors::accept(listener) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                answer => return answer,
            }
        }
        Err(ErrorKind::WouldBlock.into())
    }

    fn accepted(&mut self, stream: TcpStream, address: SocketAddr) {
        self.make_room_for_half_open();
        let _ = stream.set_nodelay(true); // Only fails on a connection that is already gone.
        self.serial += 1;
        let deadline = self.now.plus_millis(self.limits.handshake_ms);
        let half = HalfOpen::accepted(stream, address, deadline, self.serial);
        if let Err(error) = self.place(Socket::HalfOpen(Box::new(half))) {
            self.notices.say(&mut self.pending, self.now, Kind::Accepting, NoticeLevel::Warning, || {
                format!("a connection from {address} can't be watched: {error}")
            });
        }
    }

    /// Drops an unfinished handshake if there are too many. A TLS handshake takes round trips, in which a flood must not
    /// displace it. So the oldest one goes of the address that has the most, and the addresses of peers may have more.
    fn make_room_for_half_open(&mut self) {
        let accepted = |(place, socket): (usize, &Option<Socket>)| match socket {
            Some(Socket::HalfOpen(half)) if half.dialled.is_none() => Some((place, half.address.ip(), half.serial)),
            _ => None,
        };
        let accepted: Vec<_> = self.sockets.iter().enumerate().filter_map(accepted).collect();
        if accepted.len() < self.limits.handshakes_max {
            return;
        }
        let linked = (0..self.peers.len()).filter_map(|index| self.link(index)?.control().channel.socket().peer_addr().ok());
        let resolved = self.peers.iter().flat_map(|peer| peer.addresses.known().iter().copied());
        let known: Vec<IpAddr> = linked.chain(resolved).map(|address| address.ip().to_canonical()).collect();
        let count = |source: IpAddr| accepted.iter().filter(|(_, other, _)| *other == source).count();
        let weight = |source: IpAddr| if known.contains(&source.to_canonical()) { 1 } else { STRANGER_WEIGHT };
        let rank = |&&(_, source, serial): &&(usize, IpAddr, u64)| (Reverse(count(source) * weight(source)), serial);
        let Some(&(place, ..)) = accepted.iter().min_by_key(rank) else { return };
        self.sockets[place] = None;
        let limit = self.limits.handshakes_max;
        self.notices.say(&mut self.pending, self.now, Kind::Flood, NoticeLevel::Warning, || {
            format!("more than {limit} connections have not said who they are: the oldest are dropped")
        });
    }

    /// Moves every half-open connection on. True when one was promoted, which may have frames to read.
    pub(super) fn shake_hands(&mut self) -> bool {
        let mut promoted = false;
        for place in 0..self.sockets.len() {
            promoted |= self.continue_joining(place);
            while let Some(Socket::HalfOpen(half)) = &mut self.sockets[place] {
                match half.step() {
                    Step::Waiting => break,
                    Step::Connected => self.connected(place),
                    Step::OffersTls => self.offered_tls(place),
                    Step::LacksTls => self.answered_in_plaintext(place),
                    Step::Secured => self.secured(place),
                    Step::TlsRefused(reason) => self.reject(place, None, &reason),
                    Step::Greeted(greeting) if !self.admit(place, greeting.as_ref().ok()) => {}
                    Step::Greeted(Ok(greeting)) => match greeting.refusal {
                        None if self.half_open(place).dialled.is_none() && matches!(greeting.role, Role::BulkFromDialler | Role::BulkToDialler) => {
                            promoted |= self.attach(place, &greeting, true);
                        }
                        None => promoted |= self.heard_hello(place, greeting),
                        Some(reason) => self.heard_refusal(place, reason, greeting),
                    },
                    Step::Greeted(Err(reason)) => self.refuse(place, reason.into(), None),
                    Step::Over(reason) => self.give_up(place, reason),
                }
            }
        }
        promoted
    }

    pub(super) fn half_open(&mut self, place: usize) -> &mut HalfOpen {
        match &mut self.sockets[place] {
            Some(Socket::HalfOpen(half) | Socket::Joining(half, _)) => half,
            _ => unreachable!("called with a half-open connection's place"),
        }
    }

    /// Says hello on a dialled connection. The answer takes another exchange, and gets a time of its own.
    pub(super) fn greet(&mut self, place: usize) {
        let mut identity = self.identity;
        let deadline = self.now.plus_millis(self.limits.handshake_ms);
        let peer = self.half_open(place).dialled.expect("only dialled connections connect");
        if self.peer_index(peer).is_some_and(|index| self.peers[index].compares_present_files) {
            identity.former = None;
        }
        let index = self.peer_index(peer).expect("only peers are dialled");
        if self.link(index).is_some_and(|link| !link.seems_dead(self.now)) {
            // The link that this connection was to replace has recovered.
            self.sockets[place] = None;
            return self.dialling_ended(peer, Ended::Attempt);
        }
        let hello = Greeting { role: self.role(), ..Greeting::hello(identity, peer) };
        let half = self.half_open(place);
        half.deadline = deadline;
        if let Err(error) = half.say(&hello) {
            self.give_up(place, Some(error.to_string()));
        }
    }

    /// What this process offers for the first connection of a link.
    fn role(&self) -> Role {
        if self.limits.bulk_connections_max > 0 { Role::Control } else { Role::Single }
    }

    /// Judges a hello; true when the connection is up.
    fn heard_hello(&mut self, place: usize, hello: Greeting) -> bool {
        let identity = self.identity;
        let index = self.peer_index(hello.sender);
        let half = self.half_open(place);
        let dialled = half.dialled;
        if dialled.is_none() && hello.receiver == ANYONE && compare_files(&hello, identity).is_some() {
            self.answer_inquiry(place, &hello);
            return false;
        }
        if let Err(refused) = judge(&hello, identity, dialled, index.is_some()) {
            self.refuse(place, refused, Some(hello));
            return false;
        }
        if dialled.is_none() && half.dialler_is_gone() {
            self.sockets[place] = None;
            return false;
        }
        if let Some(holder) = self.holder_of(hello.sender, hello.run) {
            self.refuse(place, Refused { reason: Refusal::Claimed, holder: Some(holder) }, Some(hello));
            return false;
        }
        if dialled.is_none() {
            let role = if hello.role == Role::Control { self.role() } else { Role::Single };
            if let Err(error) = self.half_open(place).say(&Greeting { role, ..Greeting::answer(identity, &hello) }) {
                self.give_up(place, Some(error.to_string()));
                return false;
            }
        }
        self.promote(place, &hello);
        true
    }

    /// The run that keeps another run of `process` from connecting: connected, and heard a moment ago.
    fn holder_of(&self, process: ProcessId, claimant: RunId) -> Option<RunId> {
        let present = self.link(self.peer_index(process)?)?.control();
        let alive = self.now.millis_since(present.last_heard) < self.limits.claim_ms;
        (present.run != claimant && alive).then_some(present.run)
    }

    fn promote(&mut self, place: usize, hello: &Greeting) {
        let Greeting { sender: process, run, levels, .. } = *hello;
        let index = self.peer_index(process).expect("judged to be known");
        if let Some(old) = self.peers[index].up {
            self.lose(old, format!("replaced by a new connection from incarnation {run}"));
        }
        self.end_probing(index);
        self.inquiries.cancel(process);
        let Some(Socket::HalfOpen(half)) = self.sockets[place].take() else {
            unreachable!("promoted from half-open")
        };
        let outbox = self.new_outbox();
        let limit = self.limits.frame_bytes_max;
        let config = self.link_config(half.channel.session().is_some());
        let connection = Connection::new(half.channel, hello, outbox, limit, self.now);
        let link = if (hello.role, self.role()) == (Role::Control, Role::Control) {
            // Serials differ within a run, and the handshake of a bulk connection names the run too.
            Link::striped(connection, config, half.dialled.is_none().then_some(half.serial))
        } else {
            Link::single(connection)
        };
        self.sockets[place] = Some(Socket::Up(Box::new(link)));
        let peer = &mut self.peers[index];
        peer.up = Some(place);
        if half.dialled.is_some() {
            peer.half_open = None;
        }
        peer.dialling.iter_mut().for_each(Dialling::worked);
        for kind in [Kind::Unreachable(process), Kind::Refused(process)] {
            self.notices.forget(kind);
        }
        self.pending.push(TransportEvent::Up { peer: process, run, levels });
        if let Some(files @ (Files::Former | Files::Later)) = compare_files(hello, self.identity) {
            self.pending.push(TransportEvent::OtherFiles { peer: process, files });
        }
    }

    /// Refuses what came on a half-open connection, and tells both operators.
    fn refuse(&mut self, place: usize, refused: Refused, theirs: Option<Greeting>) {
        self.counters.handshakes_refused += 1;
        let (identity, claim_ms) = (self.identity, self.limits.claim_ms);
        let deadline = self.now.plus_millis(REFUSED_MS);
        let half = self.half_open(place);
        let (address, dialled) = (half.address, half.dialled.take());
        let receiver = theirs.map_or(ProcessId(u16::MAX), |theirs| theirs.sender);
        let said = half.refuse(Some(&Greeting::refusal(identity, receiver, refused)), deadline);
        if said.is_err() {
            self.sockets[place] = None;
        }
        let known = dialled.or_else(|| theirs.map(|theirs| theirs.sender)).and_then(|id| self.peer_index(id));
        let kind = known.map_or(Kind::Stranger, |index| Kind::Refused(self.peers[index].address.id));
        self.notices.say(&mut self.pending, self.now, kind, NoticeLevel::Warning, || {
            let direction = if dialled.is_some() { "to" } else { "from" };
            let why = explain_refusing(refused, identity, theirs.as_ref(), claim_ms);
            let whom = known.map_or_else(String::new, |index| format!(", {}", self.peers[index].describe()));
            format!("refused a connection {direction} {address}{whom}: {why}")
        });
        if let Some(process) = dialled {
            self.dialling_ended(process, Ended::Refused);
        }
    }

    /// The other side refused.
    fn heard_refusal(&mut self, place: usize, reason: Refusal, theirs: Greeting) {
        let Some(process) = self.half_open(place).dialled else {
            // Only an answer can be a refusal.
            self.refuse(place, Refusal::NotAGreeting.into(), None);
            return;
        };
        self.counters.handshakes_refused += 1;
        self.sockets[place] = None;
        let identity = self.identity;
        let index = self.peer_index(process).expect("only peers are dialled");
        let is_known = Some(theirs.fingerprint) == identity.former || theirs.fingerprint == identity.fingerprint;
        if reason == Refusal::Fingerprint && identity.former.is_some() && is_known {
            // The next greeting has the one that it compares.
            self.peers[index].compares_present_files = theirs.fingerprint == identity.fingerprint;
            return self.dialling_ended(process, Ended::Attempt);
        }
        let peer = self.peers[index].describe();
        self.notices.say(&mut self.pending, self.now, Kind::Refused(process), NoticeLevel::Warning, || {
            format!("{peer} refused our connection: {}; trying again", explain_refused(reason, identity, &theirs))
        });
        let mends_itself = matches!(reason, Refusal::Claimed | Refusal::Damaged | Refusal::NotAGreeting);
        self.dialling_ended(process, if mends_itself { Ended::Attempt } else { Ended::Refused });
    }

    /// Closes a half-open connection.
    pub(super) fn give_up(&mut self, place: usize, reason: Option<String>) {
        let half = self.half_open(place);
        let (address, dialled) = (half.address, half.dialled);
        self.sockets[place] = None;
        let Some(process) = dialled else {
            if let Some(reason) = reason {
                self.notices.say(&mut self.pending, self.now, Kind::Stranger, NoticeLevel::Info, || {
                    format!("a connection from {address} came to nothing: {reason}")
                });
            }
            return;
        };
        self.unreachable(process, address, reason.unwrap_or_default());
    }

    /// Notes that an attempt to reach `process` failed.
    pub(super) fn unreachable(&mut self, process: ProcessId, address: SocketAddr, reason: String) {
        let index = self.peer_index(process).expect("only peers are dialled");
        let peer = self.peers[index].describe();
        // It may come back with TLS.
        self.peers[index].lacks_tls = false;
        if self.peers[index].up.is_none() {
            self.notices.say(&mut self.pending, self.now, Kind::Unreachable(process), NoticeLevel::Info, || {
                format!("no connection to {peer} yet: {reason} (at {address}); trying again")
            });
        }
        self.dialling_ended(process, Ended::Attempt);
    }

    pub(super) fn dialling_ended(&mut self, process: ProcessId, how: Ended) {
        let index = self.peer_index(process).expect("only peers are dialled");
        let peer = &mut self.peers[index];
        peer.half_open = None;
        if let Some(dialling) = &mut peer.dialling {
            dialling.ended(how, self.now);
        }
    }
}
