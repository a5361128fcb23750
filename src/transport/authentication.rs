//! Decides which connections use TLS, and whether a peer is who it claims to be.
//!
//! The side that dials checks the name in the certificate before it sends its handshake. The side
//! that accepts learns the claim from that handshake, and checks it before it answers.

use std::io;

use super::dialling::Ended;
use super::endpoint::Transport;
use super::handshake::{Greeting, Refusal, TLS_REQUIRED};
use super::notices::Kind;
use super::shaking::REFUSED_MS;
use super::NoticeLevel;
use crate::ids::ProcessId;
use crate::tls::Session;
use crate::types::tls::Subject;

const MIGRATION: &str = "to change a running shard, use raft.tls.mode: optional";

impl Transport {
    fn requires_tls(&self) -> bool {
        self.encryption.as_ref().is_some_and(|encryption| encryption.is_required())
    }

    /// The index of the peer that a connection was dialled to. `None` if it was accepted.
    fn dialled_index(&mut self, place: usize) -> Option<usize> {
        self.half_open(place).dialled.and_then(|peer| self.peer_index(peer))
    }

    /// The first connection of a link has been dialled.
    pub(super) fn connected(&mut self, place: usize) {
        let deadline = self.now.plus_millis(self.limits.handshake_ms);
        let index = self.dialled_index(place);
        let lacks_tls = index.is_some_and(|index| std::mem::take(&mut self.peers[index].lacks_tls));
        if self.encryption.is_none() || lacks_tls {
            return self.greet(place);
        }
        self.half_open(place).deadline = deadline;
        if let Err(error) = self.begin_tls(place) {
            self.give_up(place, Some(error.to_string()));
        }
    }

    /// An accepted connection begins with a TLS handshake.
    pub(super) fn offered_tls(&mut self, place: usize) {
        if self.encryption.is_none() {
            let reason = format!("it uses TLS, which is off here; {MIGRATION}");
            self.reject(place, Some(Refusal::NotAGreeting), &reason);
        } else if let Err(error) = self.begin_tls(place) {
            self.give_up(place, Some(error.to_string()));
        }
    }

    pub(super) fn begin_tls(&mut self, place: usize) -> io::Result<()> {
        let index = self.dialled_index(place);
        let host = index.map(|index| self.peers[index].address.host.as_str());
        let encryption = self.encryption.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let handshake = encryption.begin_handshake(host)?;
        self.half_open(place).begin_tls(handshake);
        Ok(())
    }

    /// A dialled peer has answered the TLS handshake in plaintext. This is the only way to a
    /// plaintext link that this process dials while it has TLS.
    pub(super) fn answered_in_plaintext(&mut self, place: usize) {
        let index = self.dialled_index(place);
        let Some(index) = index.filter(|_| !self.requires_tls()) else {
            let reason = format!("{TLS_REQUIRED}; {MIGRATION}");
            return self.reject(place, None, &reason);
        };
        self.sockets[place] = None;
        self.peers[index].lacks_tls = true;
        self.dialling_ended(self.peers[index].address.id, Ended::Connection);
    }

    /// The TLS handshake of the first connection of a link is complete.
    pub(super) fn secured(&mut self, place: usize) {
        let Some(peer) = self.half_open(place).dialled else { return };
        match self.check_certificate(place, peer) {
            Ok(()) => self.greet(place),
            Err(reason) => self.reject(place, None, &reason),
        }
    }

    /// Whether what has arrived on a connection may be handled. If not, the connection is refused.
    pub(super) fn admit(&mut self, place: usize, greeting: Option<&Greeting>) -> bool {
        let is_required = self.requires_tls();
        let half = self.half_open(place);
        let refusal = if is_required && half.channel.session().is_none() {
            let reason = format!("{TLS_REQUIRED}; {MIGRATION}");
            Some((Refusal::Plaintext, reason))
        } else {
            let claim = half.dialled.or(greeting.map(|greeting| greeting.sender));
            let checked = claim.map(|peer| self.check_certificate(place, peer));
            checked.and_then(Result::err).map(|reason| (Refusal::Certificate, reason))
        };
        refusal.map(|(refusal, reason)| self.reject(place, Some(refusal), &reason)).is_none()
    }

    /// Passes a plaintext connection, and a process that the handshake refuses as unknown anyway.
    pub(super) fn check_certificate(
        &mut self,
        place: usize,
        peer: ProcessId,
    ) -> Result<(), String> {
        let certificate = self.half_open(place).channel.session().map(Session::peer_certificate);
        let (Some(certificate), Some(index)) = (certificate, self.peer_index(peer)) else {
            return Ok(());
        };
        let certificate = certificate.ok_or("it presented no certificate")?;
        // The CAs may have changed during the handshake.
        self.encryption.iter().try_for_each(|it| it.tls().check_trust(&certificate))?;
        certificate.check_name(&self.subject(index))
    }

    pub(super) fn subject(&self, index: usize) -> Subject {
        let peer = &self.peers[index];
        let former_host = peer.former.iter().map(|(host, _)| host);
        let others = self.peers.iter().filter(|other| other.address.id != peer.address.id);
        Subject {
            process: peer.address.name.clone(),
            hosts: [&peer.address.host].into_iter().chain(former_host).cloned().collect(),
            others: others.map(|it| &it.address.name).chain([&self.name]).cloned().collect(),
        }
    }

    /// Ends a connection that is not authenticated, and tells the other side no more than `refusal`.
    pub(super) fn reject(&mut self, place: usize, refusal: Option<Refusal>, reason: &str) {
        self.counters.handshakes_refused += 1;
        let deadline = self.now.plus_millis(REFUSED_MS);
        let half = self.half_open(place);
        let (address, dialled) = (half.address, half.dialled.take());
        if half.refuse(refusal.map(Greeting::anonymous_refusal).as_ref(), deadline).is_err() {
            self.sockets[place] = None;
        }
        let peer = dialled.and_then(|peer| self.peer_index(peer)).map(|index| &self.peers[index]);
        let line = || match peer {
            Some(peer) => format!("cannot connect to {}: {reason}; trying again", peer.describe()),
            None => format!("refused a connection from {address}: {reason}"),
        };
        let kind = dialled.map_or(Kind::Stranger, Kind::Refused);
        self.notices.say(&mut self.pending, self.now, kind, NoticeLevel::Warning, line);
        if let Some(peer) = dialled {
            self.dialling_ended(peer, Ended::Refused);
        }
    }

    /// Removing a CA is how certificates are revoked, so it ends the links that rest on that CA. A
    /// peer that has a new certificate by then connects again at once.
    pub(super) fn close_untrusted_links(&mut self) {
        let Some(encryption) = self.encryption.clone() else { return };
        let reloads = encryption.tls().reloads();
        if std::mem::replace(&mut self.checked_reloads, reloads) == reloads {
            return;
        }
        for index in 0..self.peers.len() {
            let mut certificates =
                self.link(index).into_iter().flat_map(|link| link.certificates());
            let is_revoked = certificates.any(|it| encryption.tls().check_trust(it).is_err());
            if let Some(place) = self.peers[index].up.filter(|_| is_revoked) {
                self.lose(place, "the CA of this link is no longer in raft.tls.ca".to_owned());
            }
        }
    }
}
