//! The handshake of a bulk connection, which joins a link that is already up.
//!
//! The side that dialled the control connection dials all others too, so a link works through any
//! NAT or firewall that lets its first connection pass. Both handshakes name the link by its token.
//! A failure here only means that the link has one connection fewer.

use super::endpoint::{Socket, Transport};
use super::half_open::{dial, HalfOpen, Step};
use super::handshake::{Greeting, Role};
use super::link::Direction;
use super::notices::Kind;
use super::NoticeLevel;
use crate::ids::ProcessId;
use crate::tls::Session;

/// The other side sends as soon as it has answered, so giving up earlier would end the link.
const JOIN_MS: u64 = 10_000;

/// The purpose of a connection that is dialled for an existing link.
#[derive(Debug, Clone, Copy)]
pub struct Join {
    peer: ProcessId,
    token: u64,
    role: Role,
    is_encrypted: bool,
}

impl Transport {
    /// Dials the bulk connections that the link at `place` has asked for.
    pub(super) fn dial_bulk_connections(&mut self, place: usize) {
        while let Some(Socket::Up(link)) = &mut self.sockets[place] {
            let peer = link.control().peer;
            let wanted = (peer < self.identity.me).then(|| link.next_dial()).flatten();
            let (Some(direction), Some(token)) = (wanted, link.token()) else { return };
            let role = match direction {
                Direction::Outbound => Role::BulkFromDialler,
                Direction::Inbound => Role::BulkToDialler,
            };
            let deadline = self.now.plus_millis(JOIN_MS);
            let join = Join { peer, token, role, is_encrypted: link.is_encrypted() };
            let dialled = link.control().channel.socket().peer_addr().and_then(|address| {
                let half = HalfOpen::dialled(dial(address)?, peer, address, deadline, 0);
                self.place(Socket::Joining(Box::new(half), join))
            });
            if let Err(error) = dialled {
                self.join_failed(peer, &error.to_string());
            }
        }
    }

    /// Continues the handshake of a dialled bulk connection. True if it has joined its link.
    pub(super) fn continue_joining(&mut self, place: usize) -> bool {
        while let Some(Socket::Joining(half, join)) = &mut self.sockets[place] {
            let Join { peer, token, role, is_encrypted } = *join;
            let failure = match half.step() {
                Step::Waiting if self.now < half.deadline => break,
                Step::Waiting => format!("no answer for {JOIN_MS} ms"),
                Step::Connected if is_encrypted => match self.begin_tls(place) {
                    Ok(()) => continue,
                    Err(error) => error.to_string(),
                },
                Step::Connected | Step::Secured => {
                    let greeting = Greeting::join(self.identity, peer, role, token);
                    let checked = self.check_certificate(place, peer);
                    let half = self.half_open(place);
                    match checked.and_then(|()| half.say(&greeting).map_err(|it| it.to_string())) {
                        Ok(()) => continue,
                        Err(reason) => reason,
                    }
                }
                Step::OffersTls | Step::LacksTls => "it does not speak TLS".to_owned(),
                Step::TlsRefused(reason) => reason,
                Step::Greeted(Ok(answer)) if (answer.sender, answer.role) == (peer, role) => {
                    match self.check_certificate(place, peer) {
                        Ok(()) => return self.attach(place, &answer, false),
                        Err(reason) => reason,
                    }
                }
                Step::Greeted(_) => "it was refused".to_owned(),
                Step::Over(reason) => reason.unwrap_or_default(),
            };
            self.sockets[place] = None;
            self.join_failed(peer, &failure);
        }
        false
    }

    /// Hands the socket at `place` to the link that the peer's handshake names, or closes it. Its
    /// certificate, if it has one, has been checked for that peer.
    pub(super) fn attach(&mut self, place: usize, theirs: &Greeting, must_answer: bool) -> bool {
        let (Some(Socket::HalfOpen(mut half)) | Some(Socket::Joining(mut half, _))) =
            self.sockets[place].take()
        else {
            unreachable!("only a socket in its handshake is attached")
        };
        let link_place = self.peer_index(theirs.sender).and_then(|index| self.peers[index].up);
        let Some(link_place) = link_place else { return false };
        let first_token = self.token_of(link_place, Some(0)).0;
        let Some(Socket::Up(link)) = &mut self.sockets[link_place] else { return false };
        let is_for_this_link = theirs.refusal.is_none()
            && (theirs.receiver, theirs.run) == (self.identity.me, link.control().run)
            && link.token() == Some(theirs.fingerprint)
            && link.is_encrypted() == half.channel.session().is_some();
        let Some(bulk) = link.bulk_mut().filter(|_| is_for_this_link) else { return false };
        let Some(slot) = bulk.free_slot() else { return false };
        let sends = (theirs.role == Role::BulkToDialler) == must_answer;
        let (token, answer) = (
            mio::Token(first_token + slot),
            Greeting::join(self.identity, theirs.sender, theirs.role, theirs.fingerprint),
        );
        let is_ready = !must_answer || !half.dialler_is_gone() && half.say(&answer).is_ok();
        if is_ready {
            let direction = if sends { Direction::Outbound } else { Direction::Inbound };
            let certificate = half.channel.session().and_then(Session::peer_certificate);
            bulk.attach((slot, direction), half.channel, (&self.registry, token), self.now);
            certificate.into_iter().for_each(|certificate| link.add_certificate(certificate));
        }
        is_ready
    }

    /// Closes the bulk connections that are still being dialled for the link to `peer`.
    pub(super) fn cancel_joins(&mut self, peer: ProcessId) {
        for socket in &mut self.sockets {
            socket
                .take_if(|socket| matches!(socket, Socket::Joining(_, join) if join.peer == peer));
        }
    }

    fn join_failed(&mut self, peer: ProcessId, reason: &str) {
        let Some(index) = self.peer_index(peer) else { return };
        let line = || {
            format!(
                "cannot open another connection to {}: {reason}; if this persists, throughput is \
                 limited. Check connection limits of firewalls and proxies, and ulimit -n",
                self.peers[index].describe()
            )
        };
        self.notices.say(&mut self.pending, self.now, Kind::Joining(peer), NoticeLevel::Info, line);
    }
}
