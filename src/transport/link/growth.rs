//! Decides when a link opens more bulk connections.
//!
//! A connection carries at most its send buffer per round trip, and less after packet loss. More
//! connections help in both cases. They do not help if the path is full, and an underused one has
//! a small congestion window, so they are added only while data keeps waiting.

use crate::ids::Time;

/// A step at most quadruples the connections, and adds no more than this.
const STEP_MAX: usize = 8;
/// Data must wait for a round trip before a step, and at least this long.
const WAIT_MS_MIN: u64 = 20;
/// Connections that have not arrived after this time are requested again.
const RETRY_MS: u64 = 3_000;

/// The state of the link when [`Growth::request`] is called.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// The open connections.
    pub connections: usize,
    /// Data is ready, and no connection has space for it.
    pub is_starved: bool,
    /// The round trip shows a queue on the path.
    pub is_congested: bool,
    /// The round trip without that queue.
    pub round_trip_ms: u64,
}

/// The bulk connections of one direction.
#[derive(Debug)]
pub struct Growth {
    connections_max: usize,
    starved_since: Option<Time>,
    pending: usize,
    requested_at: Time,
}

impl Growth {
    /// For at most this many connections.
    pub fn new(connections_max: usize) -> Self {
        Self { connections_max, starved_since: None, pending: 0, requested_at: Time(0) }
    }

    /// Returns how many connections to open now.
    pub fn request(&mut self, load: Load, now: Time) -> usize {
        self.starved_since = load.is_starved.then(|| self.starved_since.unwrap_or(now));
        if self.pending > 0 && now.millis_since(self.requested_at) < RETRY_MS {
            return 0;
        }
        let has_waited = self.starved_ms(now) >= load.round_trip_ms.max(WAIT_MS_MIN)
            && now.millis_since(self.requested_at) >= 4 * load.round_trip_ms;
        let step = match load.connections {
            0 => 1,
            open if has_waited && !load.is_congested => (3 * open).min(STEP_MAX),
            _ => 0,
        };
        self.pending = step.min(self.connections_max.saturating_sub(load.connections));
        if self.pending > 0 {
            self.requested_at = now;
        }
        self.pending
    }

    /// A requested connection is open.
    pub fn arrived(&mut self) {
        self.pending = self.pending.saturating_sub(1);
    }

    /// For how long data has been waiting without a break.
    pub fn starved_ms(&self, now: Time) -> u64 {
        self.starved_since.map_or(0, |since| now.millis_since(since))
    }
}
