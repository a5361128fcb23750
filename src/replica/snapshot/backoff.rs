//! Exponential backoff between attempts.

use crate::ids::Time;

const FIRST_MS: u64 = 100;
const LONGEST_MS: u64 = 10_000;

/// Counts consecutive failures.
#[derive(Debug, Default)]
pub struct Backoff {
    failures: u32,
    not_before: Time,
}

impl Backoff {
    pub fn is_ready(&self, now: Time) -> bool {
        now >= self.not_before
    }

    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Records a failure and returns the delay in milliseconds. An attempt that cost the shard
    /// `cost_ms` is not repeated sooner than that, and then up to 32 times later.
    pub fn fail(&mut self, now: Time, cost_ms: u64) -> u64 {
        let usual_ms = (FIRST_MS << self.failures.min(10)).min(LONGEST_MS);
        let delay_ms = usual_ms.max(cost_ms.saturating_mul(1 << self.failures.min(5)));
        self.failures = self.failures.saturating_add(1);
        self.not_before = now.plus_millis(delay_ms);
        delay_ms
    }

    pub fn reset(&mut self) {
        *self = Self::default();
    }
}
