//! Measures the round trip of a link from the clock values in its feedback.

use std::collections::VecDeque;

use super::feedback::Feedback;
use crate::ids::Time;

/// The estimate covers this many samples, which are at least this far apart.
const SAMPLES: usize = 32;
const SAMPLE_EVERY_MS: u64 = 80;
/// The minimum covers between one and two periods of this many samples, a minute or more each.
const PERIOD_SAMPLES: usize = 600;
/// No network is that slow: a process was stopped.
const SAMPLE_US_MAX: u64 = 10_000_000;
/// From this round trip on, a single connection with a 4 MiB send buffer limits the throughput.
const FAR_US: u64 = 2_000;
/// The same for a round trip that only the processes see. A proxy may hide the distance from TCP,
/// or heartbeats may be queueing behind entries. A busy machine stays below it.
const FAR_BEHIND_PROXY_US: u64 = 20_000;

/// The round trip of one link.
#[derive(Debug, Default)]
pub struct RoundTrip {
    /// The peer's clock in its last feedback, and ours when that arrived.
    last: Option<(Time, Time)>,
    samples: VecDeque<u64>,
    sampled_at: Option<Time>,
    quartile_us: u64,
    /// The lowest quartile of this period and of the one before, and the samples in this period.
    lowest_us: [Option<u64>; 2],
    period_samples: usize,
    tcp_us: u64,
}

impl RoundTrip {
    /// Takes a sample. Returns the milliseconds since the previous feedback, if there was one.
    pub fn receive(&mut self, feedback: &Feedback, now: Time) -> Option<u64> {
        let is_due = self.sampled_at.is_none_or(|at| now.millis_since(at) >= SAMPLE_EVERY_MS);
        let sample = feedback.echo.map(|echo| now.0.saturating_sub(echo.0));
        if let Some(sample) = sample.filter(|&us| is_due && us <= SAMPLE_US_MAX) {
            self.sampled_at = Some(now);
            self.samples.truncate(SAMPLES - 1);
            self.samples.push_front(sample);
            // Not the minimum: a process that is descheduled after it has read the clock makes
            // a sample too short.
            let mut sorted = Vec::from(self.samples.clone());
            self.quartile_us = *sorted.select_nth_unstable(self.samples.len() / 4).1;
            self.note_quartile();
        }
        let previous = self.last.replace((feedback.sent_at, now));
        previous.map(|(_, at)| now.millis_since(at))
    }

    fn note_quartile(&mut self) {
        self.period_samples = (self.period_samples + 1) % PERIOD_SAMPLES;
        if self.period_samples == 0 {
            self.lowest_us = [None, self.lowest_us[0]];
        }
        self.lowest_us[0] = Some(self.quartile_us.min(self.lowest_us[0].unwrap_or(u64::MAX)));
    }

    /// The lowest estimate of the last minute or two, in microseconds.
    pub fn min_us(&self) -> u64 {
        self.lowest_us.into_iter().flatten().min().unwrap_or(0).max(self.tcp_us)
    }

    /// The value of [`Feedback::echo`].
    pub fn echo(&self, now: Time) -> Option<Time> {
        self.last.map(|(theirs, at)| Time(theirs.0.saturating_add(now.0.saturating_sub(at.0))))
    }

    /// Sets the lowest round trip that the kernel has seen on the control connection.
    pub fn set_tcp_minimum(&mut self, us: u64) {
        self.tcp_us = us;
    }

    /// The estimate in microseconds.
    pub fn us(&self) -> u64 {
        self.quartile_us.max(self.tcp_us)
    }

    /// The estimate in milliseconds.
    pub fn ms(&self) -> u64 {
        self.us() / 1_000
    }

    /// Entries need connections of their own.
    pub fn is_far(&self) -> bool {
        self.tcp_us >= FAR_US || self.quartile_us >= FAR_BEHIND_PROXY_US
    }
}
