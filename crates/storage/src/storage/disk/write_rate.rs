//! Estimates how fast the shard's log grows, from what one replica writes.
//!
//! A replica that catches up writes much faster than the shard does. But between any two moments
//! at which it was up to date, it has written exactly what the shard has. So only such moments are
//! sampled.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The rate is an average over about this time.
const WINDOW: Duration = Duration::from_secs(60);
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// There is no estimate until the samples span this time or this many segments, so that a single
/// burst is not taken for the rate.
const SPAN_MIN: Duration = Duration::from_secs(10);
const SPAN_MIN_SEGMENTS: u64 = 4;

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    total_bytes: u64,
}

pub(super) struct WriteRate {
    span_min_bytes: u64,
    total_bytes: u64,
    /// Oldest first. Only the first one may be older than the window.
    samples: VecDeque<Sample>,
    latest: Option<Sample>,
}

impl WriteRate {
    pub fn new(segment_bytes: u64) -> Self {
        Self {
            span_min_bytes: SPAN_MIN_SEGMENTS * segment_bytes,
            total_bytes: 0,
            samples: VecDeque::with_capacity(WINDOW.as_secs() as usize + 2),
            latest: None,
        }
    }

    /// Counts a write. The replica `is_up_to_date` if the last entry was not yet committed.
    pub fn record(&mut self, now: Instant, bytes: u64, is_up_to_date: bool) {
        self.total_bytes += bytes;
        if !is_up_to_date {
            return;
        }
        let sample = Sample { at: now, total_bytes: self.total_bytes };
        self.latest = Some(sample);
        if self.samples.back().is_none_or(|last| now - last.at >= SAMPLE_EVERY) {
            self.samples.push_back(sample);
        }
        while self.samples.get(1).is_some_and(|second| now - second.at >= WINDOW) {
            self.samples.pop_front();
        }
    }

    /// `None` if the shard is idle, or the replica has not been up to date for long enough.
    pub fn bytes_per_second(&self, now: Instant) -> Option<f64> {
        let (first, latest) = (self.samples.front()?, self.latest?);
        let (bytes, span) = (latest.total_bytes - first.total_bytes, now - first.at);
        let is_long_enough = span >= SPAN_MIN || bytes >= self.span_min_bytes;
        let is_known = bytes > 0 && is_long_enough && now - latest.at < WINDOW;
        is_known.then(|| bytes as f64 / span.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    struct Writer {
        rate: WriteRate,
        now: Instant,
    }

    impl Writer {
        fn new() -> Self {
            Self { rate: WriteRate::new(64 * MB), now: Instant::now() }
        }

        /// Writes once per second, and returns the estimate in MB/s.
        fn run(&mut self, seconds: u64, megabytes: u64, is_up_to_date: bool) -> Option<f64> {
            for _ in 0..seconds {
                self.now += Duration::from_secs(1);
                self.rate.record(self.now, megabytes * MB, is_up_to_date);
            }
            self.wait(0)
        }

        fn wait(&mut self, seconds: u64) -> Option<f64> {
            self.now += Duration::from_secs(seconds);
            self.rate.bytes_per_second(self.now).map(|rate| rate / MB as f64)
        }
    }

    #[test]
    fn the_catch_up_after_a_restart_does_not_count() {
        let mut writer = Writer::new();
        assert_eq!(writer.run(20, 500, false), None);
        assert_eq!(writer.run(1, 100, true), None, "this write ends the catch-up");
        assert_eq!(writer.run(9, 2, true), None);
        assert_eq!(writer.run(1, 2, true), Some(2.0));
    }

    #[test]
    fn the_catch_up_after_a_partition_is_spread_over_the_absence() {
        let mut writer = Writer::new();
        assert_eq!(writer.run(100, 2, true), Some(2.0));
        assert_eq!(writer.wait(297), None);
        assert_eq!(writer.run(3, 200, false), None);
        assert_eq!(writer.run(1, 2, true), Some(2.0));
    }

    #[test]
    fn the_estimate_follows_the_load_and_ends_when_the_shard_is_idle() {
        let mut writer = Writer::new();
        assert_eq!(writer.run(4, 100, true), Some(100.0), "four segments are enough");
        assert_eq!(writer.run(60, 2, true), Some(2.0));
        assert_eq!(writer.wait(20), Some(1.5));
        assert_eq!(writer.wait(40), None);
    }
}
