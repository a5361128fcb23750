//! A drain announces that the operator will stop this process, which then avoids leadership.
//!
//! The leader grants each drain, so that two operators cannot both rely on the other's replica. The
//! replica holds its grant and reports it, so a new leader needs no record of its own.

use crate::ids::{RunId, Time};

/// The command repeats its request. One that has been interrupted must not drain the replica later.
const LAPSE_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub struct Drain {
    state: State,
    requests: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Serving,
    /// With the number of the request, and the time at which it lapses.
    Requested(u64, Time),
    Drained,
}

impl Drain {
    pub fn is_drained(&self) -> bool {
        self.state == State::Drained
    }

    /// The number of the request that waits for the leader. No other request has the same one.
    pub fn request(&self) -> Option<u64> {
        let State::Requested(number, _) = self.state else { return None };
        Some(number)
    }

    /// Makes or repeats a request. Returns whether it is new.
    pub fn ask(&mut self, run: RunId, now: Time) -> bool {
        let is_new = self.state == State::Serving;
        self.requests += u64::from(is_new);
        if !self.is_drained() {
            let number = run.0.wrapping_add(self.requests << 32);
            self.state = State::Requested(number, now.plus_millis(LAPSE_MS));
        }
        is_new
    }

    pub fn tick(&mut self, now: Time) {
        if matches!(self.state, State::Requested(_, until) if now >= until) {
            self.state = State::Serving;
        }
    }

    /// Also ends a request.
    pub fn set_drained(&mut self, is_drained: bool) {
        self.state = if is_drained { State::Drained } else { State::Serving };
    }
}
