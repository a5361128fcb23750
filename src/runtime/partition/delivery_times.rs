//! How long logs take from their acceptance until their callback begins.
//!
//! To read the clock twice for each log would cost more than to count it, so one in sixteen is timed, the first among them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::types::histogram::{Durations, Histogram};

/// One of so many logs is timed.
const ONE_OF: u64 = 16;
/// So many timed logs may be on their way. With more of them some are not timed.
const PLACES: usize = 1024;

/// A timed log that is on its way.
#[derive(Debug, Default)]
struct Accepted {
    ticket: AtomicU64,
    at_us: AtomicU64,
}

/// Of one partition.
#[derive(Debug)]
pub(super) struct DeliveryTimes {
    begun: Instant,
    on_their_way: Box<[Accepted]>,
    took: Histogram,
}

impl Default for DeliveryTimes {
    fn default() -> Self {
        let on_their_way = (0..PLACES).map(|_| Accepted::default()).collect();
        Self { begun: Instant::now(), on_their_way, took: Histogram::default() }
    }
}

impl DeliveryTimes {
    /// Under the intake's lock, and before anybody else can see the log. All through `settled` are delivered or lost.
    pub(super) fn accepts(&self, ticket: u64, settled: impl Fn() -> u64) {
        let Some(place) = self.place(ticket) else { return };
        // What was never delivered keeps no place.
        if place.ticket.load(Ordering::Relaxed) <= settled() {
            place.at_us.store(self.now_us(), Ordering::Relaxed);
            place.ticket.store(ticket, Ordering::Release);
        }
    }

    /// Apply worker: before the log counts as delivered. Until then its place is its own.
    pub(super) fn delivers(&self, ticket: u64) {
        let Some(place) = self.place(ticket) else { return };
        if place.ticket.load(Ordering::Acquire) == ticket {
            let took_us = self.now_us().saturating_sub(place.at_us.load(Ordering::Relaxed));
            self.took.record(Duration::from_micros(took_us));
        }
    }

    pub(super) fn read(&self) -> Durations {
        self.took.read()
    }

    fn place(&self, ticket: u64) -> Option<&Accepted> {
        let is_timed = ticket % ONE_OF == 1;
        is_timed.then(|| &self.on_their_way[(ticket / ONE_OF) as usize % PLACES])
    }

    fn now_us(&self) -> u64 {
        self.begun.elapsed().as_micros() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_in_sixteen_is_timed_and_a_lost_log_makes_room_for_a_later_one() {
        let times = DeliveryTimes::default();
        let round = ONE_OF * PLACES as u64;
        (1..=round + ONE_OF).for_each(|ticket| times.accepts(ticket, || 0));
        (1..=ONE_OF + 1).for_each(|ticket| times.delivers(ticket));
        assert_eq!(times.read().count(), 2);
        times.delivers(round + 1);
        assert_eq!(times.read().count(), 2, "its place was taken");
        times.accepts(2 * round + 1, || round + 1);
        times.delivers(2 * round + 1);
        assert_eq!(times.read().count(), 3);
    }
}
