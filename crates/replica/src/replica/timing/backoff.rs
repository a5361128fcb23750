//! Exponential backoff between attempts.

use crate::ids::{LogIndex, Time};

const FIRST_MS: u64 = 100;
const LONGEST_MS: u64 = 10_000;

/// For how many milliseconds a failed attempt may have stalled the shard.
#[derive(Clone, Copy, Debug)]
pub enum Cost {
    None,
    /// The leader's host was paused. That also stalls transactions that submit no logs.
    Pause(u64),
    /// A replica has saved a snapshot for it.
    Save(u64),
    /// The backlog overflowed. That can happen again only while entries arrive after this one.
    Overflow(u64, LogIndex),
}

/// Counts consecutive failures.
#[derive(Debug, Default)]
pub struct Backoff {
    failures: u32,
    not_before: Time,
    /// After an overflow: the last applied entry, and since when it has been the last.
    idle: Option<(LogIndex, Time)>,
}

impl Backoff {
    pub fn is_ready(&self, now: Time) -> bool {
        now >= self.not_before
    }

    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Records a failure and returns the delay in milliseconds. The delay is at least the cost of
    /// the attempt, and grows to 32 times that.
    pub fn fail(&mut self, now: Time, cost: Cost) -> u64 {
        let (cost_ms, idle) = match cost {
            Cost::None => (0, None),
            Cost::Pause(ms) | Cost::Save(ms) => (ms, None),
            Cost::Overflow(ms, applied) => (ms, Some((applied, now))),
        };
        let usual_ms = (FIRST_MS << self.failures.min(10)).min(LONGEST_MS);
        let delay_ms = usual_ms.max(cost_ms.saturating_mul(1 << self.failures.min(5)));
        self.failures = self.failures.saturating_add(1);
        self.not_before = now.plus_millis(delay_ms);
        self.idle = idle;
        delay_ms
    }

    /// Ends the delay after an overflow once the shard has become idle.
    pub fn poll(&mut self, applied: LogIndex, now: Time) {
        let Some((last, since)) = self.idle else { return };
        if applied != last {
            self.idle = Some((applied, now));
        } else if now.millis_since(since) >= LONGEST_MS {
            (self.not_before, self.idle) = (now, None);
        }
    }

    /// Ends the delay. The next failure still lengthens it.
    pub fn skip_delay(&mut self) {
        self.not_before = Time::default();
    }

    pub fn reset(&mut self) {
        *self = Self::default();
    }
}
