//! Spaces the writes of a save at the pace that the core has set. It reads no clock, so the store
//! thread and the simulator share it.

use crate::types::ids::Time;

/// A save may make up for this much lost time, such as that of a sync, but never for more.
const CATCH_UP_US: u64 = 10_000;
/// A live scan waits for at most this share of the time that it works. Small syncs add about a third
/// to that work, so the scan takes up to three times as long as without pacing.
const SCAN_WAIT_PERCENT: u64 = 125;

/// How fast a routine snapshot is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// The rate at which it ends in time.
    pub bytes_per_s: u64,
    /// The host scans its live database, so the save exceeds that rate if it would wait too long.
    pub is_scan: bool,
}

/// The timing of one save.
#[derive(Debug, Default)]
pub struct Throttle {
    pace: Option<Pace>,
    paced_since: Option<Time>,
    next_write: Time,
    waiting_since: Option<Time>,
    waited_us: u64,
}

impl Throttle {
    /// `None` is full speed.
    pub fn set_pace(&mut self, pace: Option<Pace>) {
        self.pace = pace;
    }

    /// The present pace.
    pub fn pace(&self) -> Option<Pace> {
        self.pace
    }

    /// The microseconds until the next write. Unless that is 0, the time until the next call
    /// counts as waiting.
    pub fn wait_us(&mut self, now: Time) -> u64 {
        if let Some(since) = self.waiting_since.take() {
            self.waited_us += now.0 - since.0;
        }
        let Some(pace) = self.pace else { return 0 };
        let worked_us = now.0 - self.paced_since.get_or_insert(now).0 - self.waited_us;
        if pace.is_scan {
            let allowed_us = (worked_us * SCAN_WAIT_PERCENT / 100).saturating_sub(self.waited_us);
            self.next_write = self.next_write.min(Time(now.0 + allowed_us));
        }
        self.waiting_since = (now < self.next_write).then_some(now);
        self.next_write.0.saturating_sub(now.0)
    }

    /// A write of this size begins.
    pub fn record_write(&mut self, bytes: u64, now: Time) {
        if let Some(pace) = self.pace {
            let start_us = self.next_write.0.max(now.0.saturating_sub(CATCH_UP_US));
            self.next_write = Time(start_us + bytes * 1_000_000 / pace.bytes_per_s.max(1));
        }
    }

    /// For how long the save has waited in all.
    pub fn waited_ms(&self) -> u64 {
        self.waited_us / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds that 1,000 writes of 1,000 bytes take, if the disk needs one for each.
    fn save_ms(throttle: &mut Throttle, start: Time) -> u64 {
        let mut now = start;
        for _ in 0..1_000 {
            while let wait_us @ 1.. = throttle.wait_us(now) {
                now.0 += wait_us;
            }
            throttle.record_write(1_000, now);
            now.0 += 1_000;
        }
        now.millis_since(start)
    }

    fn paced(is_scan: bool) -> Throttle {
        Throttle { pace: Some(Pace { bytes_per_s: 100_000, is_scan }), ..Throttle::default() }
    }

    #[test]
    fn a_save_keeps_its_rate_and_has_no_burst_after_an_idle_minute() {
        let mut throttle = paced(false);
        for start in [Time(0), Time(70_000_000)] {
            assert!((9_980..=10_000).contains(&save_ms(&mut throttle, start)));
        }
        assert!((17_960..=18_000).contains(&throttle.waited_ms()));
    }

    #[test]
    fn a_live_scan_is_stretched_at_most_threefold() {
        assert!((2_000..=3_000).contains(&save_ms(&mut paced(true), Time(0))));
    }
}
