//! Measures how long logs take to apply, by sampling the running log callbacks on each tick.
//!
//! Applying a log therefore reads no clock, and the time that it waits for the watermark, its apply
//! worker or a callback's registration is not counted.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, PartitionId, Slot, Time};

/// A callback that takes longer is considered blocked, and none of its time is counted.
pub const BLOCKED_MS: u64 = 500;
/// A longer gap between samples is a pause of this process.
const INTERVAL_US_MAX: u64 = 100_000;
/// What the library itself needs to read and dispatch an entry, however cheap its logs are.
const ENTRY_US: u64 = 2;
/// Less waiting work than this says nothing about the entries that have not been read yet.
const REPRESENTATIVE_US: u64 = 50_000;

/// The state of one apply worker.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub partition: PartitionId,
    /// The slot whose callback is running.
    pub calling: Option<Slot>,
    pub delivered: Slot,
}

#[derive(Clone, Copy, Debug, Default)]
struct Window {
    /// The delivered slot at its beginning.
    after: Slot,
    busy_us: u64,
}

#[derive(Debug, Default)]
struct Worker {
    /// The running callback, and the time for which it has been seen.
    call: Option<(Slot, u64)>,
    previous: Option<Window>,
    current: Window,
}

impl Worker {
    /// Returns the time of the callback that has returned since the last sample.
    fn observe(&mut self, sample: Sample, interval_us: u64, window_us: u64) -> u64 {
        let returned = self.call.take_if(|(slot, _)| Some(*slot) != sample.calling);
        if let Some(slot) = sample.calling {
            self.call.get_or_insert((slot, 0)).1 += interval_us;
        }
        let busy_us = returned.map(|(_, us)| us).filter(|&us| !is_blocked(us)).unwrap_or(0);
        self.current.busy_us += busy_us;
        if self.current.busy_us >= window_us {
            self.previous = Some(self.current);
            self.current = Window { after: sample.delivered, busy_us: 0 };
        }
        busy_us
    }

    /// The time for the `waiting` logs, once a whole window has been measured.
    fn estimate_us(&self, (delivered, waiting): (Slot, u64)) -> Option<u64> {
        let Window { after, busy_us } = self.previous?;
        let logs = delivered.0.saturating_sub(after.0);
        waiting.saturating_mul(busy_us + self.current.busy_us).checked_div(logs)
    }
}

fn is_blocked(call_us: u64) -> bool {
    call_us > 1_000 * BLOCKED_MS
}

/// The recent cost of each partition's logs.
#[derive(Debug, Default)]
pub struct ReplayMeter {
    /// Estimates rest on one to two times this much time in callbacks.
    window_us: u64,
    workers: BTreeMap<PartitionId, Worker>,
    /// The time of the last sample, and the entries that had been delivered then.
    last: Option<(Time, LogIndex)>,
    /// Callbacks that run in parallel would do so in a replay too, so time counts only once.
    counted_until: Time,
}

impl ReplayMeter {
    pub fn new(window_ms: u64) -> Self {
        Self { window_us: 1_000 * window_ms, ..Self::default() }
    }

    /// The database is being replaced, so the delivered slots will jump.
    pub fn reset(&mut self) {
        self.workers.clear();
        self.last = None;
    }

    /// Returns the microseconds that a replay would need for the progress since the last call.
    pub fn observe(
        &mut self,
        samples: impl Iterator<Item = Sample>,
        processed: LogIndex,
        now: Time,
    ) -> u64 {
        let (since, before) = self.last.replace((now, processed)).unwrap_or((now, processed));
        let interval_us = now.0.saturating_sub(since.0).min(INTERVAL_US_MAX);
        let mut busy_us = 0;
        for sample in samples {
            let current = Window { after: sample.delivered, busy_us: 0 };
            let new = Worker { current, ..Worker::default() };
            let worker = self.workers.entry(sample.partition).or_insert(new);
            busy_us = busy_us.max(worker.observe(sample, interval_us, self.window_us));
        }
        if busy_us > 0 {
            busy_us = busy_us.min(since.0.saturating_sub(self.counted_until.0));
            self.counted_until = since;
        }
        busy_us + ENTRY_US * processed.0.saturating_sub(before.0)
    }

    pub fn has_blocked_callback(&self) -> bool {
        self.workers.values().any(|it| it.call.is_some_and(|(_, us)| is_blocked(us)))
    }

    /// The time to deliver `entries` entries, of which the first `read` have been read. `progress`
    /// gives a partition's delivered slot, and the number of its logs in those that have been read.
    pub fn estimate_ms(
        &self,
        entries: u64,
        read: u64,
        progress: impl Fn(PartitionId) -> (Slot, u64),
    ) -> u64 {
        let estimates = self.workers.iter().filter_map(|(&id, it)| it.estimate_us(progress(id)));
        let host_us = match estimates.max().unwrap_or(0) {
            us if us < REPRESENTATIVE_US => us,
            us => us.saturating_mul(entries) / read.max(1),
        };
        host_us.max(entries.saturating_mul(ENTRY_US)) / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples two partitions for ten seconds. Each applies a log per period, which takes `busy_ms`.
    /// Returns the counted milliseconds, and the estimate for 100 further logs.
    fn measure(period_ms: u64, busy_ms: u64) -> (u64, u64) {
        let (mut meter, mut total_us) = (ReplayMeter::new(1_000), 0);
        for ms in (0..=10_000).step_by(10) {
            let samples = [0, 1].map(|partition| {
                let ms = ms + 20 * u64::from(partition);
                let delivered = Slot(ms / period_ms);
                let calling =
                    (ms % period_ms >= period_ms - busy_ms).then_some(Slot(delivered.0 + 1));
                Sample { partition: PartitionId(partition), calling, delivered }
            });
            total_us += meter.observe(samples.into_iter(), LogIndex(0), Time(1_000 * ms));
        }
        (total_us / 1_000, meter.estimate_ms(10, 5, |_| (Slot(10_000 / period_ms), 50)))
    }

    #[test]
    fn parallel_callbacks_count_once_and_idle_time_does_not_count() {
        assert_eq!(measure(50, 50), (9_990, 5_000));
        assert_eq!(measure(200, 50), (3_500, 5_000));
    }

    #[test]
    fn a_blocked_callback_costs_nothing() {
        assert_eq!(measure(1_000, 1_000), (0, 0));
    }
}
