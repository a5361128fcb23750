//! Decides when, where and how the first connection of a link is dialled. It does no I/O.
//!
//! Of two processes, the one with the higher id dials.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::handshake::{Dial, Failure, Purpose, Refusal};
use super::peers::Peer;
use super::settings::{TransportConfig, TransportLimits};
use crate::ids::{ProcessId, Time};

/// The pause after a refusal that only an operator can fix.
const REFUSED_PAUSE_MS: u64 = 1_000;
/// A link that ends sooner counts as a failed attempt, so redialling slows down.
const STABLE_LINK_MS: u64 = 1_000;

pub struct Dialler {
    me: ProcessId,
    limits: TransportLimits,
    seed: u64,
    targets: BTreeMap<ProcessId, Target>,
}

struct Target {
    schedule: Schedule,
    is_dialling: bool,
    /// Applies to the next attempt only, because the peer may restart with TLS.
    needs_plaintext: bool,
}

impl Dialler {
    pub fn new(config: &TransportConfig) -> Self {
        let (limits, targets) = (config.limits.clone(), BTreeMap::new());
        let mut dialler = Self { me: config.me, limits, seed: config.seed, targets };
        for peer in &config.peers {
            dialler.insert(peer.id);
        }
        dialler
    }

    /// Starts afresh with a peer that is new or has a new address.
    pub fn insert(&mut self, peer: ProcessId) {
        if peer >= self.me {
            return;
        }
        let seed = self.seed ^ u64::from(peer.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let target = Target {
            schedule: Schedule::new(self.limits.redial_min_ms, self.limits.redial_max_ms, seed),
            is_dialling: false,
            needs_plaintext: false,
        };
        self.targets.insert(peer, target);
    }

    /// Call it while there are no peers.
    pub fn set_me(&mut self, me: ProcessId) {
        self.me = me;
    }

    pub fn remove(&mut self, peer: ProcessId) {
        self.targets.remove(&peer);
    }

    /// False if the peer dials this process.
    pub fn dials(&self, peer: ProcessId) -> bool {
        self.targets.contains_key(&peer)
    }

    /// The attempt that is due for a peer that needs a link. No other one follows until this one
    /// has [`Self::succeeded`] or [`Self::failed`].
    pub fn next_attempt(&mut self, peer: &Peer, now: Time) -> Option<(SocketAddr, Dial)> {
        let target = self.targets.get_mut(&peer.id()).filter(|target| !target.is_dialling)?;
        let address = target.schedule.due(now, peer.addresses())?;
        target.is_dialling = true;
        let dial = Dial {
            peer: peer.id(),
            purpose: Purpose::Link,
            prefers_tls: !std::mem::take(&mut target.needs_plaintext),
            connect_ms: self.limits.handshake_ms,
        };
        Some((address, dial))
    }

    pub fn succeeded(&mut self, peer: ProcessId) {
        if let Some(target) = self.targets.get_mut(&peer) {
            target.is_dialling = false;
            target.schedule.repeat_address();
        }
    }

    pub fn failed(&mut self, peer: ProcessId, failure: &Failure, now: Time) {
        let Some(target) = self.targets.get_mut(&peer) else { return };
        let pause = match *failure {
            Failure::NeedsPlaintext => {
                target.needs_plaintext = true;
                target.schedule.repeat_address();
                Pause::Shortest
            }
            Failure::RefusedByPeer(
                Refusal::Claimed | Refusal::Damaged | Refusal::NotAGreeting,
                _,
            ) => Pause::Growing,
            _ if failure.is_refusal() => Pause::Long,
            _ => Pause::Growing,
        };
        target.is_dialling = false;
        target.schedule.pause(pause, now);
    }

    /// The attempt was cancelled, and the next one is due at once.
    pub fn cancelled(&mut self, peer: ProcessId) {
        if let Some(target) = self.targets.get_mut(&peer) {
            target.is_dialling = false;
        }
    }

    pub fn link_lost(&mut self, peer: ProcessId, opened_at: Time, now: Time) {
        if let Some(target) = self.targets.get_mut(&peer) {
            let was_stable = now.millis_since(opened_at) >= STABLE_LINK_MS;
            target.schedule.pause(if was_stable { Pause::Shortest } else { Pause::Growing }, now);
        }
    }
}

#[derive(Clone, Copy)]
enum Pause {
    Shortest,
    Growing,
    Long,
}

/// The time and the address of the next attempt.
struct Schedule {
    next_address: usize,
    next_at: Time,
    pause_ms: u64,
    min_ms: u64,
    max_ms: u64,
    random: u64,
}

impl Schedule {
    fn new(min_ms: u64, max_ms: u64, seed: u64) -> Self {
        Self {
            next_address: 0,
            next_at: Time(0),
            pause_ms: min_ms,
            min_ms,
            max_ms,
            random: seed | 1,
        }
    }

    fn due(&mut self, now: Time, addresses: &[SocketAddr]) -> Option<SocketAddr> {
        if now < self.next_at || addresses.is_empty() {
            return None;
        }
        let address = addresses[self.next_address % addresses.len()];
        self.next_address = self.next_address.wrapping_add(1);
        Some(address)
    }

    /// The peer has answered at the last address, so the next attempt goes there too.
    fn repeat_address(&mut self) {
        self.next_address = self.next_address.wrapping_sub(1);
    }

    /// Pauses are shortened at random, so that processes that start together do not dial in step.
    fn pause(&mut self, pause: Pause, now: Time) {
        let (pause_ms, next_ms) = match pause {
            Pause::Shortest => (self.min_ms, self.min_ms),
            Pause::Growing => (self.pause_ms, (self.pause_ms * 3 / 2).min(self.max_ms)),
            Pause::Long => (REFUSED_PAUSE_MS, self.pause_ms),
        };
        self.pause_ms = next_ms;
        self.next_at = now.plus_millis(pause_ms - self.random_below(pause_ms / 2 + 1));
    }

    fn random_below(&mut self, bound: u64) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % bound
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pause(schedule: &mut Schedule, kind: Pause) -> u64 {
        let now = Time(1_000_000);
        schedule.pause(kind, now);
        schedule.next_at.millis_since(now)
    }

    #[test]
    fn pauses_grow_to_their_bound_and_start_again_after_a_connection() {
        let mut schedule = Schedule::new(20, 200, 5);
        assert!(pause(&mut schedule, Pause::Growing) <= 20);
        let pauses: Vec<_> = (0..50).map(|_| pause(&mut schedule, Pause::Growing)).collect();
        assert!(pauses.iter().all(|pause| (10..=200).contains(pause)), "{pauses:?}");
        assert!(pauses[10..].iter().all(|pause| *pause >= 100), "{pauses:?}");
        assert!(pauses[10..].windows(2).any(|pair| pair[0] != pair[1]), "jitter: {pauses:?}");
        assert!(pause(&mut schedule, Pause::Shortest) <= 20);
        assert!(pause(&mut schedule, Pause::Growing) <= 20);
    }

    #[test]
    fn addresses_take_turns() {
        let mut schedule = Schedule::new(20, 200, 5);
        let addresses = ["127.0.0.1:1", "127.0.0.2:1"].map(|address| address.parse().unwrap());
        let mut turn = || schedule.due(Time(0), &addresses).unwrap().to_string();
        let turns = [turn(), turn(), turn()];
        assert_eq!(turns, ["127.0.0.1:1", "127.0.0.2:1", "127.0.0.1:1"]);
        schedule.repeat_address();
        assert_eq!(schedule.due(Time(0), &addresses), Some(addresses[0]), "where it was found");
    }
}
