//! How a leader notices that its commits, or its deliveries, have stalled.

use crate::ids::{LogIndex, Time};

/// A leader that applies nothing for this long, although logs wait, is not said to accept logs.
const STANDSTILL_MS: u64 = 5_000;

/// Measures how long logs have been waiting without any commit.
#[derive(Debug, Default)]
pub struct CommitWatch {
    /// The commit index, and since when logs have been waiting at it.
    waiting: Option<(LogIndex, Time)>,
}

impl CommitWatch {
    pub fn observe(&mut self, commit: LogIndex, logs_wait: bool, now: Time) {
        let unchanged = self.waiting.filter(|&(index, _)| index == commit);
        self.waiting = logs_wait.then(|| unchanged.unwrap_or((commit, now)));
    }

    pub fn stalled_ms(&self, now: Time) -> u64 {
        self.waiting.map_or(0, |(_, since)| now.millis_since(since))
    }
}

/// Measures how long logs have been waiting while nothing was applied, whatever the cause.
#[derive(Debug, Default)]
pub struct ApplyWatch {
    /// The last processed entry, which may be a fragment, and the number of delivered logs.
    position: (LogIndex, u64),
    /// Counted in ticks, so that a pause of the process does not count.
    stalled_ms: u64,
}

impl ApplyWatch {
    pub fn observe(&mut self, position: (LogIndex, u64), logs_wait: bool, elapsed_ms: u64) {
        let is_stalled = std::mem::replace(&mut self.position, position) == position && logs_wait;
        self.stalled_ms = if is_stalled { self.stalled_ms + elapsed_ms } else { 0 };
    }

    /// `None` until it has lasted for several seconds.
    pub fn standstill_ms(&self) -> Option<u64> {
        Some(self.stalled_ms).filter(|&ms| ms >= STANDSTILL_MS)
    }
}
