//! Whether a follower's host could deliver its backlog soon enough to take over, as its leader sees it.

use crate::ids::{LogIndex, Time};
use crate::types::snapshot::Advert;

/// A follower lags once it would need longer than this for its backlog, at its recent rate. The
/// status promises three seconds, and the estimate can be a sixth too low.
const LAGGING_MS: u64 = 2_500;
/// A save, a load or a digest that shows no progress for this long may have hung.
const HELD_MS: u64 = 3_000;
/// It must then get below this, so that the status of a working shard does not flap.
const RECOVERED_MS: u64 = 1_500;
/// The rate is measured over one to two times this.
const WINDOW_MS: u64 = 1_500;
/// Until there is such a measurement, a first estimate needs this much time with progress. A longer
/// gap between two deliveries counts only that long, because it may be a brief stall.
const ESTIMATE_MS: u64 = 250;
/// The time that a follower gets after a save to show that its backlog shrinks.
const AFTER_SAVE_MS: u64 = 5_000;

/// One tick's observation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// The last entry that it would have to deliver after a takeover.
    end: LogIndex,
    delivered: LogIndex,
    /// It has delivered what was committed a moment ago.
    keeps_up: bool,
    /// A save, a load or a digest holds its delivery, or did so recently.
    is_held: bool,
    /// The bytes that its running save has written.
    saved_bytes: Option<u64>,
}

impl Sample {
    pub fn new(
        end: LogIndex,
        delivered: LogIndex,
        keeps_up: bool,
        advert: Option<&Advert>,
    ) -> Self {
        let is_held = advert.is_some_and(Advert::holds_backlog);
        let saved_bytes = advert.and_then(|it| Some(it.saving?.bytes));
        Self { end, delivered, keeps_up, is_held, saved_bytes }
    }

    fn backlog(&self) -> u64 {
        self.end.0.saturating_sub(self.delivered.0)
    }
}

/// A follower lags until it has shown otherwise.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeliveryLag {
    /// The beginning of the measurement, and the sample that will replace it.
    older: Option<(Sample, Time)>,
    newer: Option<(Sample, Time)>,
    last: Sample,
    /// The last time that it was free to deliver, or delivered something.
    moved_at: Time,
    /// Since it last kept up: the time with progress, and when it last delivered something.
    busy: (u64, Time),
    /// The last measurement with progress: so many entries in so many milliseconds, and when.
    rate: Option<(u64, u64, Time)>,
    is_prompt: bool,
    /// It was already lagging when its save began, or has stopped taking entries since.
    is_inexcusable: bool,
    excused_until: Time,
}

impl DeliveryLag {
    pub fn observe(&mut self, sample: Sample, now: Time) {
        if !sample.is_held || sample.delivered != self.last.delivered {
            self.moved_at = now;
        }
        self.follow_save(sample, now);
        if sample.delivered != std::mem::replace(&mut self.last, sample).delivered {
            self.busy = (self.busy.0 + now.millis_since(self.busy.1).min(ESTIMATE_MS), now);
        }
        if !sample.keeps_up && self.newer.is_none_or(|(_, at)| now.millis_since(at) >= WINDOW_MS) {
            self.older = self.newer.replace((sample, now));
        }
        let measured = self.measure(now);
        if let Some((entries, ms)) = measured {
            self.rate = (entries > 0).then_some((entries, ms, now));
        }
        // Logs may be waiting for the watermark or a commit, and a takeover releases them all.
        let rate = self.rate.filter(|&(_, _, at)| now.millis_since(at) < 2 * WINDOW_MS);
        let is_short = rate.is_none_or(|(entries, ms, _)| self.could_deliver(entries, ms));
        if sample.keeps_up {
            (self.older, self.newer, self.busy) = (None, Some((sample, now)), (0, now));
            // An idle shard gives a hung save or digest no backlog.
            self.is_prompt = is_short && now.millis_since(self.moved_at) < HELD_MS;
        } else if let Some((entries, ms)) = measured {
            self.is_prompt = self.could_deliver(entries, ms);
        } else {
            self.is_prompt &= is_short;
        }
    }

    /// It lags until it has shown otherwise again.
    pub fn forget_rate(&mut self) {
        (self.older, self.newer, self.rate, self.is_prompt) = (None, None, None, false);
    }

    /// No save excuses its lag until it has caught up.
    pub fn withdraw_excuse(&mut self) {
        (self.excused_until, self.is_inexcusable) = (Time::default(), true);
    }

    /// The entries that the host has delivered since it fell behind, and in how many milliseconds. It
    /// has been busy since then, so this is all that it can do.
    fn measure(&self, now: Time) -> Option<(u64, u64)> {
        let (first, elapsed_ms) = match (self.older, self.newer) {
            (Some((older, since)), _) => (older, now.millis_since(since)),
            (None, Some((newer, _))) if self.is_prompt && self.busy.0 > ESTIMATE_MS => {
                (newer, self.busy.0)
            }
            _ => return None,
        };
        Some((self.last.delivered.0.saturating_sub(first.delivered.0), elapsed_ms))
    }

    /// Whether the backlog is short enough for a host that delivers `entries` in `elapsed_ms`.
    fn could_deliver(&self, entries: u64, elapsed_ms: u64) -> bool {
        let limit_ms = if self.is_prompt { LAGGING_MS } else { RECOVERED_MS };
        self.last.backlog().saturating_mul(elapsed_ms) <= entries.saturating_mul(limit_ms)
    }

    fn follow_save(&mut self, sample: Sample, now: Time) {
        let is_shrinking = self.older.is_some_and(|(older, _)| sample.backlog() < older.backlog());
        if self.last.saved_bytes.is_none() {
            self.is_inexcusable = !self.is_prompt && !self.is_excused(now);
        }
        let extension_ms = match (self.last.saved_bytes, sample.saved_bytes) {
            _ if self.is_inexcusable => return,
            (before, Some(bytes)) if before != Some(bytes) => HELD_MS,
            (before, None) if self.is_excused(now) && (before.is_some() || is_shrinking) => {
                AFTER_SAVE_MS
            }
            _ => return,
        };
        self.excused_until = now.plus_millis(extension_ms);
    }

    /// For how long it has been behind and has delivered nothing.
    pub fn stalled_ms(&self, now: Time) -> u64 {
        now.millis_since(self.busy.1)
    }

    pub fn is_lagging(&self) -> bool {
        !self.is_prompt
    }

    /// Any lag comes from a save that makes progress, or is shrinking after one.
    pub fn is_excused(&self, now: Time) -> bool {
        now < self.excused_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A follower that is observed every 100 ms, in which the leader commits 100 entries.
    #[derive(Default)]
    struct Follower {
        lag: DeliveryLag,
        sample: Sample,
        now: Time,
    }

    impl Follower {
        /// Returns whether it lagged, at each observation.
        fn run(&mut self, seconds: u64, delivers: u64, saves: Option<u64>) -> Vec<bool> {
            let step = |_| {
                let Sample { end, delivered, saved_bytes, .. } = self.sample;
                let end = LogIndex(end.0 + 100);
                let delivered = end.min(LogIndex(delivered.0 + delivers));
                self.sample = Sample {
                    end,
                    delivered,
                    keeps_up: delivered.0 + 400 >= end.0,
                    is_held: saves.is_some(),
                    saved_bytes: saves.map(|bytes| saved_bytes.unwrap_or(0) + bytes),
                };
                self.now = self.now.plus_millis(100);
                self.lag.observe(self.sample, self.now);
                self.lag.is_lagging()
            };
            (0..10 * seconds).map(step).collect()
        }
    }

    #[test]
    fn a_follower_that_barely_gains_counts_once_it_is_close_and_then_stays() {
        let mut follower = Follower::default();
        follower.sample.end = LogIndex(5_000);
        let lagged = follower.run(60, 110, None);
        let first = lagged.iter().position(|it| !it).unwrap() as u64 + 1;
        assert!((1_500..=1_650).contains(&(5_000 - 10 * first)), "{first}");
        assert!(!lagged[first as usize..].contains(&true));
    }

    #[test]
    fn logs_that_wait_for_the_watermark_count_at_the_recent_rate() {
        for (held, lags) in [(1_000, false), (4_000, true)] {
            let mut follower = Follower::default();
            follower.run(1, 100, None);
            assert_eq!(follower.run(4, 70, None).last(), Some(&false));
            let Follower { mut lag, sample, now } = follower;
            let end = LogIndex(sample.delivered.0 + held);
            lag.observe(Sample { end, keeps_up: true, ..sample }, now.plus_millis(100));
            assert_eq!(lag.is_lagging(), lags);
        }
    }

    #[test]
    fn a_follower_that_has_just_fallen_behind_again_counts_at_the_recent_rate() {
        for (burst, lags) in [(1_000, false), (4_000, true)] {
            let mut follower = Follower::default();
            follower.run(1, 100, None);
            follower.run(3, 70, None);
            follower.run(1, 1_000, None);
            follower.sample.end.0 += burst;
            assert_eq!(follower.run(1, 0, None), [lags; 10]);
        }
    }

    #[test]
    fn a_short_stall_changes_nothing_and_a_replay_that_is_too_slow_does() {
        let mut follower = Follower::default();
        for (seconds, delivers) in [(5, 140), (1, 0), (10, 140), (5, 70)] {
            assert!(!follower.run(seconds, delivers, None).contains(&true));
        }
        assert!(follower.run(5, 70, None).contains(&true));
    }

    #[test]
    fn a_burst_counts_by_the_time_that_it_takes_to_deliver_however_young_it_is() {
        for (burst, lags) in [(2_000, false), (8_000, true)] {
            let mut follower = Follower::default();
            follower.run(5, 140, None);
            follower.sample.end.0 += burst;
            assert_eq!(follower.run(1, 140, None)[3..], [lags; 7]);
        }
    }

    #[test]
    fn only_a_save_that_makes_progress_excuses_the_lag() {
        let mut follower = Follower::default();
        follower.run(1, 140, None);
        for (seconds, delivers, saves) in [(30, 0, Some(1)), (60, 140, None)] {
            follower.run(seconds, delivers, saves);
            assert!(follower.lag.is_lagging() && follower.lag.is_excused(follower.now));
        }
        follower.run(AFTER_SAVE_MS / 1_000, 0, Some(0));
        assert!(follower.lag.is_lagging() && !follower.lag.is_excused(follower.now));
    }
}
