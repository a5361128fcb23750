//! How a leader notices that its commits have stalled.

use crate::ids::{LogIndex, Time};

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
