//! Gives the tests access to the components of a transport.

use super::*;
use crate::transport::handshake::Identity;
use crate::transport::link::Link;

impl Transport {
    /// The link to the peer at this position in the order of ids.
    pub(in crate::transport) fn link(&self, index: usize) -> Option<&Link> {
        self.links.get(self.peers.iter().nth(index)?.id())
    }

    pub(in crate::transport) fn identity(&self) -> Identity {
        self.local.policy.identity
    }

    pub(in crate::transport) fn handshakes(&self) -> &Handshakes {
        &self.handshakes
    }

    pub(in crate::transport) fn prober(&self) -> &Prober {
        &self.prober
    }

    pub(in crate::transport) fn pause_listener(&mut self) {
        self.listener.pause();
    }

    /// Tells the prober that the peer's host resolves to these addresses.
    pub(in crate::transport) fn resolve_to(&mut self, peer: u16, addresses: &[SocketAddr]) {
        self.prober.set_addresses(ProcessId(peer), addresses, self.local.now);
    }
}
