//! Latencies, gaps and settling times, computed from the commits that leaders report.
//! Points in time are seconds on the machine's monotonic clock.

use std::ops::Range;

/// The size of a log, as in ctest/wan/log_series.h.
pub const LOG_MB: f64 = 0.286_208;
/// The resolution of the timeline and of the settling time.
pub const STEP_SECONDS: f64 = 0.25;
/// The latency has settled only if it was low for at least this many steps at the end.
const SETTLED_STEPS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Commit {
    pub at: f64,
    /// Counted from when the log was due.
    pub latency_ms: f64,
}

/// Commits in the order of time.
#[derive(Default)]
pub struct Commits(Vec<Commit>);

impl Commits {
    pub fn add(&mut self, commit: Commit) {
        // The reports of two successive leaders can overlap.
        let later = self.0.iter().rev().take_while(|other| other.at > commit.at).count();
        self.0.insert(self.0.len() - later, commit);
    }

    fn index(&self, time: f64) -> usize {
        self.0.partition_point(|commit| commit.at < time)
    }

    fn within(&self, period: &Range<f64>) -> &[Commit] {
        &self.0[self.index(period.start)..self.index(period.end)]
    }

    pub fn mb_per_s(&self, period: &Range<f64>) -> f64 {
        self.within(period).len() as f64 * LOG_MB / (period.end - period.start)
    }

    /// A percentile below 100, or `None` if nothing was committed.
    pub fn latency_ms(&self, period: &Range<f64>, percent: usize) -> Option<f64> {
        let mut all: Vec<f64> = self.within(period).iter().map(|one| one.latency_ms).collect();
        let rank = all.len() * percent / 100;
        (rank < all.len()).then(|| *all.select_nth_unstable_by(rank, f64::total_cmp).1)
    }

    pub fn seconds_until_first(&self, period: &Range<f64>) -> Option<f64> {
        Some(self.within(period).first()?.at - period.start)
    }

    /// The longest time without a commit, from the last commit before the period to its end. The
    /// wait for the very first commit is no gap.
    pub fn longest_gap_ms(&self, period: &Range<f64>) -> Option<f64> {
        let commits = &self.0[self.index(period.start).saturating_sub(1)..self.index(period.end)];
        let last = period.end - commits.last()?.at;
        Some(commits.windows(2).map(|pair| pair[1].at - pair[0].at).fold(last, f64::max) * 1e3)
    }

    /// The time after which every step has commits with a p50 below `limit_ms`, if there is such a time.
    pub fn settling_seconds(&self, period: &Range<f64>, limit_ms: f64) -> Option<f64> {
        let steps = ((period.end - period.start) / STEP_SECONDS).round() as usize;
        let is_low = |step: &usize| {
            let start = period.start + *step as f64 * STEP_SECONDS;
            self.latency_ms(&(start..start + STEP_SECONDS), 50).is_some_and(|p50| p50 < limit_ms)
        };
        let low_steps = (0..steps).rev().take_while(is_low).count();
        (low_steps >= SETTLED_STEPS).then(|| (steps - low_steps) as f64 * STEP_SECONDS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The latencies of each step, from time 100 on.
    fn commits(steps: &[&[f64]]) -> (Commits, Range<f64>) {
        let mut commits = Commits::default();
        for (step, latencies) in steps.iter().enumerate().rev() {
            for &latency_ms in *latencies {
                commits.add(Commit { at: 100.0 + step as f64 * STEP_SECONDS, latency_ms });
            }
        }
        (commits, 100.0..100.0 + steps.len() as f64 * STEP_SECONDS)
    }

    fn settling(steps: &[&[f64]]) -> Option<f64> {
        let (commits, period) = commits(steps);
        commits.settling_seconds(&period, 57.5)
    }

    const LOW: &[f64] = &[51.0, 900.0, 52.0];
    const HIGH: &[f64] = &[58.0, 51.0, 60.0];

    #[test]
    fn latency_settles_after_the_last_slow_or_empty_step() {
        assert_eq!(settling(&[LOW; 4]), Some(0.0));
        assert_eq!(settling(&[HIGH, LOW, HIGH, LOW, LOW, LOW, LOW]), Some(0.75));
        assert_eq!(settling(&[LOW, &[], LOW, LOW, LOW, LOW]), Some(0.5));
    }

    #[test]
    fn latency_has_not_settled_unless_the_whole_last_second_is_fast() {
        assert_eq!(settling(&[HIGH, LOW, LOW, LOW]), None);
        assert_eq!(settling(&[LOW, LOW, LOW, LOW, &[]]), None);
        assert_eq!(settling(&[]), None);
    }

    #[test]
    fn gaps_count_from_the_first_commit_to_the_end() {
        let (commits, period) = commits(&[&[], &[], &[], LOW, &[], LOW]);
        assert_eq!(commits.seconds_until_first(&period), Some(0.75));
        assert_eq!(commits.longest_gap_ms(&period), Some(500.0));
        assert_eq!(commits.longest_gap_ms(&(100.0..103.0)), Some(1750.0));
        assert_eq!(commits.longest_gap_ms(&(100.0..100.75)), None);
        assert_eq!(commits.longest_gap_ms(&(101.0..101.5)), Some(500.0), "it began earlier");
    }

    #[test]
    fn rates_and_percentiles_cover_only_their_period() {
        let (commits, _) = commits(&[HIGH, LOW, HIGH]);
        let period = 100.25..100.5;
        assert_eq!(commits.mb_per_s(&period), 12.0 * LOG_MB);
        assert_eq!([50, 99].map(|p| commits.latency_ms(&period, p)), [Some(52.0), Some(900.0)]);
    }
}
