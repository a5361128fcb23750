//! Whether a process whose connection has ended is gone: its port refuses then.
//!
//! A probe is a bare connection, without a greeting, and ends as soon as somebody has answered. Both sides probe, whichever
//! of them dials. Silence and missing routes say nothing: a silent machine is noticed by its owner's timers.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::slice;

use mio::net::TcpStream;
use rustix::io::Errno;

use crate::ids::Time;

use super::endpoint::{Socket, Transport};
use super::half_open::{dial_unseen, is_connected};
use super::TransportEvent;

/// A port that takes connections is asked again after these pauses: the sockets of a killed process close one after the other.
const PAUSES_MS: [u64; 4] = [2, 6, 20, 60];

/// The question whether one peer is gone.
pub struct Probing {
    addresses: Vec<SocketAddr>,
    pauses: slice::Iter<'static, u64>,
    stage: Stage,
}

/// Where the question stands.
#[derive(Clone, Copy)]
enum Stage {
    /// The first address is asked at this time.
    Waiting(Time),
    /// The address with this number is asked, by the socket at `place`.
    Asking { address: usize, place: usize, deadline: Time },
}

/// The socket of a probe.
pub struct Probe {
    /// Registered for both directions.
    pub stream: TcpStream,
    /// It may be connected.
    pub ready: bool,
}

impl Transport {
    /// When the next probe is to be sent.
    pub(super) fn probe_due(&self) -> Option<Time> {
        let waits = |probing: &Probing| match probing.stage {
            Stage::Waiting(until) => Some(until),
            Stage::Asking { .. } => None,
        };
        self.peers.iter().filter_map(|peer| peer.probing.as_ref().and_then(waits)).min()
    }

    /// A peer has ended its connection: the next [`Transport::probe`] asks its port.
    pub(super) fn begin_probing(&mut self, index: usize) {
        let addresses = self.peers[index].addresses.known().to_vec();
        let stage = Stage::Waiting(self.now);
        self.peers[index].probing = Some(Probing { addresses, pauses: PAUSES_MS.iter(), stage });
    }

    /// The answer is no longer wanted.
    pub(super) fn end_probing(&mut self, index: usize) {
        let probing = self.peers[index].probing.take();
        if let Some(Stage::Asking { place, .. }) = probing.map(|probing| probing.stage) {
            self.sockets[place] = None;
        }
    }

    /// Moves every probe on.
    pub(super) fn probe(&mut self) {
        for index in 0..self.peers.len() {
            match self.peers[index].probing.as_ref().map(|probing| probing.stage) {
                Some(Stage::Waiting(until)) if until <= self.now => self.ask(index, 0),
                Some(Stage::Asking { address, place, deadline }) => match self.answer(place) {
                    Some(answer) => {
                        self.sockets[place] = None;
                        self.answered(index, address, answer);
                    }
                    None if deadline <= self.now => self.end_probing(index),
                    None => {}
                },
                _ => {}
            }
        }
    }

    /// Asks an address; behind the last one all have refused.
    fn ask(&mut self, index: usize, address: usize) {
        let peer = &mut self.peers[index];
        let Some(probing) = &mut peer.probing else { return };
        let Some(there) = probing.addresses.get(address).copied() else {
            if !probing.addresses.is_empty() {
                self.pending.push(TransportEvent::Gone { peer: peer.address.id });
            }
            peer.probing = None;
            return;
        };
        let begun = dial_unseen(there)
            .and_then(|stream| self.place(Socket::Probe(Probe { stream, ready: false })));
        match begun {
            Ok(place) => {
                let deadline = self.now.plus_millis(self.limits.handshake_ms);
                if let Some(probing) = &mut self.peers[index].probing {
                    probing.stage = Stage::Asking { address, place, deadline };
                }
            }
            Err(error) => self.answered(index, address, Err(error)),
        }
    }

    /// `Ok`: somebody listens.
    fn answer(&mut self, place: usize) -> Option<io::Result<()>> {
        let Some(Socket::Probe(probe)) = &mut self.sockets[place] else {
            unreachable!("a probe's place is its own")
        };
        if !std::mem::take(&mut probe.ready) {
            return None;
        }
        match is_connected(&probe.stream) {
            Ok(false) => None,
            Ok(true) => Some(Ok(())),
            Err(error) => Some(Err(error)),
        }
    }

    fn answered(&mut self, index: usize, address: usize, answer: io::Result<()>) {
        let peer = &mut self.peers[index];
        let Some(probing) = &mut peer.probing else { return };
        let error = answer.err();
        match error.as_ref().map(io::Error::kind) {
            None | Some(ErrorKind::ConnectionReset) => match probing.pauses.next() {
                Some(pause_ms) => probing.stage = Stage::Waiting(self.now.plus_millis(*pause_ms)),
                None => peer.probing = None,
            },
            Some(ErrorKind::ConnectionRefused) => self.ask(index, address + 1),
            _ if error.as_ref().is_some_and(is_foreign) => {
                probing.addresses.remove(address);
                self.ask(index, address);
            }
            _ => peer.probing = None,
        }
    }
}

/// This machine has no addresses of that family, as where `localhost` has an IPv6 address and IPv6 is switched off. Nobody
/// was connected through it.
fn is_foreign(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL))
}
