//! Limits how often a log message is written. The caller supplies the time.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::ids::Time;

/// With this many conditions all are forgotten, so that peers cannot fill memory with their names.
const CONDITIONS_MAX: usize = 64;

/// Admits one kind of message at a limited rate, and counts the others.
///
/// It uses no lock and no thread-local storage, so a static one works in a forked child and in the
/// destructors of an exiting thread.
#[derive(Debug)]
pub struct RateLimiter {
    burst: u64,
    shortest_ms: u64,
    longest_ms: u64,
    /// The interval after the last admitted message, or 0 before the first.
    interval_ms: AtomicU64,
    /// When the next message would be due if each one had waited for its interval.
    due: AtomicU64,
    suppressed: AtomicU64,
}

/// The number of messages left out since the last one. It displays as a suffix for the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suppressed(pub u64);

impl fmt::Display for Suppressed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => Ok(()),
            count => write!(f, " ({count} similar messages suppressed)"),
        }
    }
}

impl RateLimiter {
    /// Admits one message per interval.
    pub const fn every(interval_ms: u64) -> Self {
        Self::with_burst(1, interval_ms)
    }

    /// Admits `burst` messages at once, and regains one with each interval.
    pub const fn with_burst(burst: u64, interval_ms: u64) -> Self {
        Self {
            burst,
            shortest_ms: interval_ms,
            longest_ms: interval_ms,
            interval_ms: AtomicU64::new(0),
            due: AtomicU64::new(0),
            suppressed: AtomicU64::new(0),
        }
    }

    /// For a lasting condition. The interval doubles from ten seconds to ten minutes, and starts
    /// over after twenty minutes without a message.
    pub const fn with_backoff() -> Self {
        Self { longest_ms: 600_000, ..Self::every(10_000) }
    }

    /// `Some` if the message should be written now.
    pub fn admit(&self, now: Time) -> Option<Suppressed> {
        let mut interval_ms = 0;
        let advance = |due| {
            interval_ms = self.next_interval_ms(now.millis_since(Time(due)));
            let is_due = now.plus_millis((self.burst - 1) * self.shortest_ms) >= Time(due);
            is_due.then(|| now.max(Time(due)).plus_millis(interval_ms).0)
        };
        if self.due.try_update(Relaxed, Relaxed, advance).is_err() {
            self.suppressed.fetch_add(1, Relaxed);
            return None;
        }
        self.interval_ms.store(interval_ms, Relaxed);
        Some(Suppressed(self.suppressed.swap(0, Relaxed)))
    }

    fn next_interval_ms(&self, overdue_ms: u64) -> u64 {
        let last_ms = self.interval_ms.load(Relaxed);
        if last_ms + overdue_ms >= 2 * self.longest_ms {
            return self.shortest_ms;
        }
        (2 * last_ms).clamp(self.shortest_ms, self.longest_ms)
    }

    /// The condition has ended. If it returns, its message is due `interval_ms` after the last one.
    pub fn reset(&mut self, interval_ms: u64) {
        let excess_ms = self.interval_ms.get_mut().saturating_sub(interval_ms);
        *self.interval_ms.get_mut() -= excess_ms;
        *self.due.get_mut() -= excess_ms * 1_000;
        *self.suppressed.get_mut() = 0;
    }
}

/// One [`RateLimiter::with_backoff`] for each lasting condition.
#[derive(Debug, Default)]
pub struct Reminders(BTreeMap<(&'static str, String), RateLimiter>);

impl Reminders {
    /// Whether the message should be written now. `what` distinguishes conditions with the same
    /// `subject`.
    pub fn admit(&mut self, subject: &'static str, what: String, now: Time) -> bool {
        if self.0.len() >= CONDITIONS_MAX {
            self.0.clear();
        }
        let limiter = self.0.entry((subject, what)).or_insert_with(RateLimiter::with_backoff);
        limiter.admit(now).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Time {
        Time(0).plus_millis(second * 1_000)
    }

    fn admitted_with_backoff(seconds: impl Iterator<Item = u64>) -> Vec<u64> {
        let limiter = RateLimiter::with_backoff();
        seconds.filter(|&second| limiter.admit(at(second)).is_some()).collect()
    }

    #[test]
    fn a_burst_is_followed_by_one_message_per_interval_with_a_count_of_the_others() {
        let limiter = RateLimiter::with_burst(3, 10_000);
        let admit = |second| limiter.admit(at(second)).map(|suppressed| suppressed.0);
        assert_eq!([0, 0, 0, 0, 9].map(admit), [Some(0), Some(0), Some(0), None, None]);
        assert_eq!([10, 10].map(admit), [Some(2), None]);
        assert_eq!([900; 4].map(admit), [Some(1), Some(0), Some(0), None]);
    }

    #[test]
    fn the_backoff_grows_from_ten_seconds_to_ten_minutes() {
        let seconds = admitted_with_backoff(0..3_000);
        assert_eq!(seconds, [0, 10, 30, 70, 150, 310, 630, 1_230, 1_830, 2_430]);
    }

    #[test]
    fn the_backoff_starts_over_only_after_twenty_quiet_minutes() {
        assert_eq!(admitted_with_backoff((0..100).step_by(9)), [0, 18, 45, 90]);
        let seconds = admitted_with_backoff((0..40).chain(1_230..1_270));
        assert_eq!(seconds, [0, 10, 30, 1_230, 1_240, 1_260]);
    }

    #[test]
    fn each_condition_has_its_own_interval_and_their_number_is_bounded() {
        let mut reminders = Reminders::default();
        let mut admit = |what: &str| reminders.admit("waits", what.to_owned(), Time(0));
        assert_eq!(["election", "election", "majority"].map(&mut admit), [true, false, true]);
        assert!((0..1_000).all(|n| admit(&n.to_string())));
        assert!(reminders.0.len() <= CONDITIONS_MAX);
    }
}
