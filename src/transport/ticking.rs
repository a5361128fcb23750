//! The room's part that time drives: dialling, keep-alives, and what was silent for too long.

use crate::ids::Time;

use super::half_open::{dial, HalfOpen};
use super::endpoint::{Socket, Transport};

/// A tick that comes so much after the last one means that this process did not run: silence in that time
/// says nothing about the others.
const STOPPED_MS: u64 = 1_000;

/// A peer that moves is waited for at each of its places for this part of the time that others get.
const MOVED_PATIENCE: u64 = 4;

impl Transport {
    /// Dials, keeps connections alive, and closes those that are silent or slow to shake hands. What
    /// happened comes out of the next `poll_io`; keep-alives leave with the next `flush`.
    pub fn tick(&mut self, now: Time) {
        if self.listeners.is_empty() {
            return;
        }
        let stopped = now.millis_since(self.now) >= STOPPED_MS;
        self.now = self.now.max(now);
        self.accepting |= std::mem::take(&mut self.accepting_failed);
        for place in 0..self.sockets.len() {
            if stopped {
                self.pardon(place);
            }
            self.check_time(place);
        }
        self.compressor.iter_mut().for_each(|compressor| compressor.evict(now));
        self.close_untrusted_links();
        self.look_peers_up();
        self.dial_due();
        self.dial_inquiries();
    }

    /// This process did not run for a while: deadlines start again.
    fn pardon(&mut self, place: usize) {
        match &mut self.sockets[place] {
            Some(Socket::Up(link)) => link.control_mut().last_heard = self.now,
            Some(Socket::HalfOpen(half)) => half.deadline = self.now.plus_millis(self.limits.handshake_ms),
            Some(Socket::Joining(..) | Socket::Probe(_)) | None => {}
        }
    }

    fn check_time(&mut self, place: usize) {
        let (now, limits) = (self.now, &self.limits);
        match &mut self.sockets[place] {
            Some(Socket::Up(link)) => {
                if let Err(reason) = link.tick(limits, now, &mut self.counters) {
                    self.lose(place, reason);
                }
            }
            Some(Socket::HalfOpen(half)) if now >= half.deadline => {
                let reason = match (half.is_refused(), half.is_connecting()) {
                    (true, _) => None,
                    (_, true) => Some(format!("no answer for {} ms", limits.handshake_ms)),
                    _ => Some(format!("it did not say who it is for {} ms", limits.handshake_ms)),
                };
                self.give_up(place, reason);
            }
            _ => {}
        }
    }

    /// A link that seems dead stays up until a new one replaces it, since it may yet recover.
    pub(super) fn needs_a_link(&self, index: usize) -> bool {
        self.link(index).is_none_or(|link| link.seems_dead(self.now))
    }

    fn dial_due(&mut self) {
        for index in 0..self.peers.len() {
            let idle = self.peers[index].half_open.is_none() && self.needs_a_link(index);
            let peer = &mut self.peers[index];
            let Some(dialling) = peer.dialling.as_mut().filter(|_| idle) else { continue };
            let Some(address) = dialling.due(self.now, peer.addresses.known()) else { continue };
            let id = peer.address.id;
            self.serial += 1;
            // Behind a silent address its other one waits for its turn.
            let patience = if peer.former.is_some() { MOVED_PATIENCE } else { 1 };
            let deadline = self.now.plus_millis(self.limits.handshake_ms / patience);
            let serial = self.serial;
            let placed = dial(address)
                .map(|stream| HalfOpen::dialled(stream, id, address, deadline, serial))
                .and_then(|half| self.place(Socket::HalfOpen(Box::new(half))));
            match placed {
                Ok(place) => self.peers[index].half_open = Some(place),
                Err(error) => self.unreachable(id, address, error.to_string()),
            }
        }
    }
}

