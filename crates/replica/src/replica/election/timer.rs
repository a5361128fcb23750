//! The randomized election timer.
//!
//! The preferred leader wins by drawing a shorter timeout, never by refusing votes. With the
//! priorities of raft-rs, a silent voter of high priority could block every election.

use rand::rngs::SmallRng;
use rand::Rng as _;

use crate::ids::{Term, Time};
use crate::replica::config::Timing;

/// A campaign has precedence over later ones for this fraction of the election timeout. The default
/// of 50 ms resolves simultaneous campaigns on links with a one-way delay of up to 25 ms.
const PRECEDENCE_DIVISOR: usize = 6;
/// A failed pre-vote disturbs nobody, so it is repeated after this fraction of the timeout.
const RETRY_DIVISOR: usize = 4;
/// A vote is answered only after a sync. Each further term without a leader therefore waits this
/// many times as long for its votes, up to the limit.
const PATIENCE_FACTOR: usize = 4;
const PATIENCE_MS_MAX: u64 = 5_000;

#[derive(Debug)]
pub struct Timer {
    /// The time between two ticks that count (see `timeout.rs`).
    tick_ms: u64,
    /// The shortest timeout.
    election_ticks: usize,
    /// The timeout that was drawn last.
    timeout_ticks: usize,
    /// The timer does not expire before this time.
    held_until: Time,
    /// When a member whose log is at least as long as this one's last asked for votes.
    rival_asked_at: Option<Time>,
    /// The current term, and how many have begun since a leader was known.
    term: Option<Term>,
    leaderless_terms: u32,
}

impl Timer {
    pub fn new(timing: &Timing) -> Self {
        let tick_ms = timing.tick_ms.max(1);
        let election_ticks = (timing.election_ms / tick_ms).max(1) as usize;
        Self {
            tick_ms,
            election_ticks,
            timeout_ticks: 2 * election_ticks,
            held_until: Time(0),
            rival_asked_at: None,
            term: None,
            leaderless_terms: 0,
        }
    }

    /// Changes the length of the election timeout. Its number of ticks stays the same.
    pub fn set_timeout_ms(&mut self, election_ms: u64) {
        self.tick_ms = (election_ms / self.election_ticks as u64).max(1);
    }

    /// Draws a timeout from [T, 2T). The first quarter is reserved for the preferred leader.
    pub fn draw(&mut self, is_preferred: bool, rng: &mut SmallRng) {
        let t = self.election_ticks;
        let (low, high) = if is_preferred { (t, t + t / 4) } else { (t + t / 4, 2 * t) };
        self.timeout_ticks = rng.gen_range(low..high.max(low + 1));
    }

    /// `time` plus the random part of the timeout. Members that wait for the same event use this,
    /// so that they still campaign one after the other.
    pub fn staggered(&self, time: Time) -> Time {
        let spread_ticks = self.timeout_ticks.saturating_sub(self.election_ticks) as u64;
        time.plus_millis(spread_ticks * self.tick_ms)
    }

    pub fn hold_until(&mut self, time: Time) {
        self.held_until = time;
    }

    /// Takes the current term, and whether its leader is known.
    pub fn observe(&mut self, term: Term, has_leader: bool) {
        let is_new = self.term.replace(term).is_some_and(|former| former < term);
        self.leaderless_terms =
            if has_leader { 0 } else { self.leaderless_terms.saturating_add(is_new.into()) };
    }

    /// The shortest wait for the votes of this term. The voters wait as long as the candidate, or
    /// their own campaigns would end its term.
    pub fn shortest_ticks(&self) -> usize {
        let factor = PATIENCE_FACTOR.saturating_pow(self.leaderless_terms.saturating_sub(1));
        let limit = self.election_ticks.max((PATIENCE_MS_MAX / self.tick_ms) as usize);
        self.election_ticks.saturating_mul(factor).min(limit)
    }

    /// The longest timeout that any member with a leader can draw.
    pub fn longest_ticks(&self) -> usize {
        2 * self.election_ticks
    }

    pub fn precedence_ticks(&self) -> usize {
        (self.election_ticks / PRECEDENCE_DIVISOR).max(1)
    }

    pub fn rival_asked(&mut self, now: Time) {
        self.rival_asked_at = Some(now);
    }

    /// The end of a rival's precedence, if it still lasts.
    pub fn rival_precedes_until(&self, now: Time) -> Option<Time> {
        let precedence_ms = self.precedence_ticks() as u64 * self.tick_ms;
        self.rival_asked_at.map(|at| at.plus_millis(precedence_ms)).filter(|&until| now < until)
    }

    /// The current timeout. A retry waits longer than its own precedence, so others get a turn.
    pub fn timeout_ticks(&self, is_retry: bool) -> usize {
        if is_retry {
            (self.timeout_ticks / RETRY_DIVISOR).max(self.precedence_ticks() + 1)
        } else {
            self.timeout_ticks + self.shortest_ticks() - self.election_ticks
        }
    }

    /// `handicap` is a number of additional election timeouts.
    pub fn has_expired(&self, elapsed: usize, is_retry: bool, handicap: usize, now: Time) -> bool {
        elapsed >= self.timeout_ticks(is_retry) + handicap * self.election_ticks
            && now >= self.held_until
            && self.rival_precedes_until(now).is_none()
    }
}
