//! Where the peers listen: the addresses of their hosts, and when a name is looked up (again).

use std::net::SocketAddr;

use crate::ids::Time;

use super::endpoint::{Peer, Socket, Transport};
use super::notices::Kind;
use super::resolve::Resolved;
use super::settings::PeerAddress;
use super::NoticeLevel;

/// Between two look-ups of a name. A process that restarts at a new address is found after this time.
const LOOK_UP_AGAIN_MS: u64 = 750;

/// The addresses of one peer's host.
#[derive(Debug, Default)]
pub struct Addresses {
    known: Vec<SocketAddr>,
    /// When the last look-up was answered.
    answered: Option<Time>,
    looking_up: bool,
}

impl Addresses {
    /// What the last look-up that succeeded has found.
    pub fn known(&self) -> &[SocketAddr] {
        &self.known
    }

    /// Whether to look the name up (again). Says so once; [`Addresses::found`] ends it.
    pub fn wants_look_up(&mut self, now: Time) -> bool {
        let is_recent = |answered: Time| now < answered.plus_millis(LOOK_UP_AGAIN_MS);
        let wanted = !self.looking_up && !self.answered.is_some_and(is_recent);
        self.looking_up |= wanted;
        wanted
    }

    /// A look-up has ended, with or without a result.
    pub fn was_looked_up(&self) -> bool {
        self.answered.is_some()
    }

    /// A look-up was asked for and has not been answered.
    pub fn is_looking_up(&self) -> bool {
        self.looking_up
    }

    /// The look-up's answer. Without one, the addresses that were known stay.
    pub fn found(&mut self, addresses: Option<Vec<SocketAddr>>, now: Time) {
        self.looking_up = false;
        self.answered = Some(now);
        if let Some(addresses) = addresses {
            self.known = addresses;
        }
    }
}

impl Transport {
    /// Asks for the addresses that are needed, and takes answers.
    pub(super) fn look_peers_up(&mut self) {
        while let Some((who, answer)) = self.resolver.answer() {
            self.looked_up(who, answer);
        }
        for who in 0..self.peers.len() {
            if !self.needs_addresses(who) {
                continue;
            }
            let peer = &mut self.peers[who];
            if peer.addresses.wants_look_up(self.now) {
                let PeerAddress { id, host, port, .. } = &peer.address;
                let asker = usize::from(id.0);
                let former = peer.former.iter().map(|(host, port)| (host.as_str(), *port));
                let places: Vec<_> = [(host.as_str(), *port)].into_iter().chain(former).collect();
                if let Some(answer) = self.resolver.ask_all(asker, &places) {
                    self.looked_up(asker, answer);
                }
            }
        }
    }

    /// A peer that is dialled is looked up while it is not connected. One that dials us is looked up once for each connection,
    /// since it may have moved before: its port is asked when the connection ends.
    fn needs_addresses(&self, who: usize) -> bool {
        let peer = &self.peers[who];
        if self.inquiries.needs_addresses(peer.address.id) {
            return true;
        }
        if peer.dialling.is_some() {
            return self.needs_a_link(who);
        }
        let is_new = |since: Time| peer.addresses.answered.is_none_or(|then| then < since);
        self.link(who).is_some_and(|link| is_new(link.control().since))
    }

    /// `process` is the peer's id, since its index may change during a look-up.
    pub(super) fn looked_up(&mut self, process: usize, answer: Resolved) {
        let is_asker = |peer: &&mut Peer| usize::from(peer.address.id.0) == process;
        let Some(peer) = self.peers.iter_mut().find(is_asker) else { return };
        let kind = Kind::Unresolved(peer.address.id);
        match answer {
            Ok(addresses) => {
                // An attempt at an address that the name no longer has would hold up the next one.
                let is_outdated = |place: &mut usize| {
                    matches!(&self.sockets[*place], Some(Socket::HalfOpen(half))
                        if half.is_connecting() && !addresses.contains(&half.address))
                };
                if let Some(place) = peer.half_open.take_if(is_outdated) {
                    self.sockets[place] = None;
                }
                peer.addresses.found(Some(addresses), self.now);
                self.notices.forget(kind);
            }
            Err(error) => {
                peer.addresses.found(None, self.now);
                if peer.dialling.is_none() {
                    return; // It dials us, and can do without.
                }
                let line = || {
                    let peer = peer.describe();
                    format!("the host of {peer} can't be looked up: {error}; trying again")
                };
                self.notices.say(&mut self.pending, self.now, kind, NoticeLevel::Warning, line);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_look_up_is_repeated_later_and_keeps_what_was_known() {
        let mut addresses = Addresses::default();
        assert!(addresses.wants_look_up(Time(0)));
        addresses.found(Some(vec!["127.0.0.1:1".parse().unwrap()]), Time(0));
        let now = Time(0).plus_millis(LOOK_UP_AGAIN_MS);
        assert!(addresses.wants_look_up(now));
        assert!(!addresses.wants_look_up(now), "one at a time");
        addresses.found(None, now);
        assert!(!addresses.wants_look_up(now));
        assert_eq!(addresses.known().len(), 1);
    }
}
