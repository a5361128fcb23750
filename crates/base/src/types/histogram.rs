//! How long things took, in buckets, for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The first bucket has what took up to so long; each other one what took up to twice as long as the one before.
const FIRST_BOUND_US: u64 = 50;
/// Buckets with a bound: up to 13 s.
const BOUNDS: usize = 19;

/// Counts that any thread may read. One thread, or several, add to them.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    /// Something took so long.
    pub fn record(&self, took: Duration) {
        let took_us = micros(took);
        self.buckets[bucket_of(took_us)].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(took_us, Ordering::Relaxed);
    }

    /// What was recorded so far.
    pub fn read(&self) -> Durations {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        Durations { buckets: self.buckets.each_ref().map(read), sum_us: read(&self.sum_us) }
    }
}

/// What a [`Histogram`] had counted at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Durations {
    buckets: [u64; BOUNDS + 1],
    sum_us: u64,
}

impl Durations {
    /// Something took so long.
    pub fn record(&mut self, took: Duration) {
        let took_us = micros(took);
        self.buckets[bucket_of(took_us)] += 1;
        self.sum_us += took_us;
    }

    /// These, and those of `other`.
    #[must_use]
    pub fn with(mut self, other: &Self) -> Self {
        self.buckets.iter_mut().zip(other.buckets).for_each(|(count, more)| *count += more);
        self.sum_us += other.sum_us;
        self
    }

    /// What came in since `earlier`, a former view of the same histogram.
    #[must_use]
    pub fn since(mut self, earlier: &Self) -> Self {
        let less = |count: &mut u64, before: u64| *count = count.saturating_sub(before);
        self.buckets
            .iter_mut()
            .zip(earlier.buckets)
            .for_each(|(count, before)| less(count, before));
        less(&mut self.sum_us, earlier.sum_us);
        self
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// All of them together.
    pub fn sum(&self) -> Duration {
        Duration::from_micros(self.sum_us)
    }

    /// For each bucket with a bound: the bound, and how many took no longer.
    pub fn cumulative(&self) -> impl Iterator<Item = (Duration, u64)> + '_ {
        let running = self.buckets.iter().scan(0, |sum, count| {
            *sum += count;
            Some(*sum)
        });
        running.take(BOUNDS).enumerate().map(|(bucket, count)| (bound(bucket), count))
    }

    /// So many of a hundred took no longer than this, to the bound of a bucket; `None` where nothing was recorded.
    pub fn percentile(&self, percent: u64) -> Option<Duration> {
        let count = Some(self.count()).filter(|&count| count > 0)?;
        let wanted = (count * percent).div_ceil(100);
        let reached = self.cumulative().find(|&(_, count)| count >= wanted);
        Some(reached.map_or(bound(BOUNDS), |(bound, _)| bound))
    }
}

fn micros(took: Duration) -> u64 {
    u64::try_from(took.as_micros()).unwrap_or(u64::MAX >> 20)
}

fn bound(bucket: usize) -> Duration {
    Duration::from_micros(FIRST_BOUND_US << bucket)
}

fn bucket_of(took_us: u64) -> usize {
    let beyond_first = took_us.saturating_sub(1) / FIRST_BOUND_US;
    BOUNDS.min((u64::BITS - beyond_first.leading_zeros()) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_duration_is_in_the_first_bucket_whose_bound_it_does_not_pass() {
        for took_us in [0, 1, 49, 50, 51, 99, 100, 101, 200, 201, 13_107_200, 13_107_201, u64::MAX]
        {
            let bounds = (0..BOUNDS).map(|bucket| FIRST_BOUND_US << bucket);
            let expected = bounds.filter(|&bound| bound < took_us).count();
            assert_eq!(bucket_of(took_us), expected, "{took_us} us");
        }
    }

    #[test]
    fn what_came_in_between_two_looks_is_known_by_count_sum_and_percentile() {
        let histogram = Histogram::default();
        histogram.record(Duration::from_secs(60));
        let earlier = histogram.read();
        assert_eq!((earlier.count(), earlier.percentile(50)), (1, Some(bound(BOUNDS))));
        (0..99).for_each(|_| histogram.record(Duration::from_micros(70)));
        histogram.record(Duration::from_millis(3));
        let later = histogram.read().since(&earlier);
        assert_eq!((later.count(), later.sum()), (100, Duration::from_micros(99 * 70 + 3_000)));
        assert_eq!(later.percentile(50), Some(Duration::from_micros(100)));
        assert_eq!(later.percentile(99), Some(Duration::from_micros(100)));
        assert_eq!(later.percentile(100), Some(Duration::from_micros(3_200)));
        assert_eq!(later.cumulative().last().map(|(_, count)| count), Some(100));
        assert_eq!(Durations::default().percentile(50), None);
    }
}
