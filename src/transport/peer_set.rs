//! Changes the set of peers of a running transport.

use super::endpoint::{Peer, Socket, Transport};
use super::notices::Kind;
use super::settings::PeerAddress;

impl Transport {
    /// Connects to these processes from now on, and refuses all others.
    ///
    /// A peer whose address has changed keeps its link, so that it stays available until the
    /// operator stops it.
    pub fn set_peers(&mut self, peers: Vec<PeerAddress>) {
        for index in (0..self.peers.len()).rev() {
            if !peers.iter().any(|peer| peer.id == self.peers[index].address.id) {
                self.remove_peer(index);
            }
        }
        for address in peers {
            let found = self.peers.binary_search_by_key(&address.id, |peer| peer.address.id);
            let peer = Peer::new(address, self.identity.me, &self.limits, self.seed);
            match found {
                Ok(index) if self.peers[index].address == peer.address => {}
                Ok(index) => {
                    self.stop_dialling(index);
                    let up = self.peers[index].up;
                    self.peers[index] = Peer { up, ..peer };
                }
                Err(index) => self.peers.insert(index, peer),
            }
        }
    }

    fn remove_peer(&mut self, index: usize) {
        if let Some(place) = self.peers[index].up {
            // The queued frames tell the peer that it has been removed.
            if let Some(Socket::Up(link)) = &mut self.sockets[place] {
                let _ = link.write(self.now, &mut self.counters);
            }
            self.lose(place, "the two are no longer members of one shard".to_owned());
        }
        self.stop_dialling(index);
        self.peers.remove(index);
    }

    fn stop_dialling(&mut self, index: usize) {
        self.end_probing(index);
        let peer = &mut self.peers[index];
        self.inquiries.cancel(peer.address.id);
        if let Some(place) = peer.half_open.take() {
            self.sockets[place] = None;
        }
        self.notices.forget(Kind::Unreachable(peer.address.id));
    }
}
