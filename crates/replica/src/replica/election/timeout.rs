//! The election timeout, which follows the round trip.
//!
//! raft-rs takes its timeout once, as a number of ticks. It is lengthened here by letting only some
//! ticks count, which scales the campaign timer, the leader's lease and its quorum check alike.

use crate::replica::config::Timing;

/// A retransmission takes a round trip plus 200 ms, and twice that if it is lost too. etcd's manual
/// recommends the same factor.
const ROUND_TRIPS: u64 = 10;
/// The factor if `raft.election_ms` is set. With less, a leader would step down before its answers
/// arrive, so a distant voter could not take over although the status counts it.
const ROUND_TRIPS_MIN: u64 = 3;

/// The shortest time without a leader's heartbeat after which a replica campaigns.
#[derive(Debug)]
pub struct ElectionTimeout {
    min_ms: u64,
    max_ms: u64,
    round_trips: u64,
    ms: u64,
    /// Grows by `min_ms` with each tick. A tick counts when it reaches `ms`.
    carry: u64,
}

impl ElectionTimeout {
    pub fn new(timing: &Timing) -> Self {
        let min_ms = timing.election_ms;
        // A member must not count as absent before it could have been elected.
        let max_ms = min_ms.max(timing.absent_ms / 2);
        let round_trips = if timing.adapts_election { ROUND_TRIPS } else { ROUND_TRIPS_MIN };
        Self { min_ms, max_ms, round_trips, ms: min_ms, carry: 0 }
    }

    /// Takes the round trip to the farthest voter.
    pub fn follow(&mut self, round_trip_ms: u64) {
        self.ms = round_trip_ms.saturating_mul(self.round_trips).clamp(self.min_ms, self.max_ms);
    }

    pub fn ms(&self) -> u64 {
        self.ms
    }

    /// A tick has passed. Returns whether it counts towards the timeout.
    pub fn tick(&mut self) -> bool {
        self.carry += self.min_ms;
        let counts = self.carry >= self.ms;
        self.carry %= self.ms.max(1);
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted_of_1000(timing: &Timing, round_trip_ms: u64) -> (u64, usize) {
        let mut timeout = ElectionTimeout::new(timing);
        timeout.follow(round_trip_ms);
        (timeout.ms(), (0..1_000).filter(|_| timeout.tick()).count())
    }

    #[test]
    fn the_timeout_is_ten_round_trips_within_its_bounds() {
        let timing = Timing::default();
        assert_eq!(counted_of_1000(&timing, 0), (300, 1_000));
        assert_eq!(counted_of_1000(&timing, 30), (300, 1_000));
        assert_eq!(counted_of_1000(&timing, 50), (500, 600));
        assert_eq!(counted_of_1000(&timing, 300), (3_000, 100));
        assert_eq!(counted_of_1000(&timing, 9_000), (15_000, 20));
    }

    #[test]
    fn a_timeout_that_was_set_grows_only_to_three_round_trips() {
        let timing = Timing { adapts_election: false, ..Timing::default() };
        assert_eq!(counted_of_1000(&timing, 100), (300, 1_000));
        assert_eq!(counted_of_1000(&timing, 400), (1_200, 250));
    }
}
