//! Checkpoints: the entries after which the log could begin.
//!
//! When a checkpoint is written, the log already has later entries, which are its *tail*.
//!
//! - A *light* checkpoint is an ordinary record that leaves its tail in place. It needs neither a new
//!   segment nor a sync, because nothing depends on it until segments are removed. It states the last
//!   index of the log, so recovery can tell whether the remaining segments hold the whole tail.
//! - In formats 3 to 6, a checkpoint starts a segment and repeats its tail. Those are only read.

use super::index::LogIndex;
use super::record::Position;
use crate::types::log_start::LogStart;

#[derive(Clone, Debug)]
pub(super) struct Checkpoint {
    pub start: LogStart,
    /// The position of its record.
    pub at: Position,
    /// The first segment that a log which begins here needs.
    pub segment: u32,
}

impl Checkpoint {
    /// `log` must be the index as it was just after the record at `at`. Recovery reads the tail of
    /// that moment, even if a later leader has replaced it.
    pub fn new(start: LogStart, at: Position, log: &LogIndex) -> Self {
        let segment = log.span(start.index.0 + 1).map_or(at, |tail| tail.at).segment;
        Self { start, at, segment }
    }

    pub fn index(&self) -> u64 {
        self.start.index.0
    }

    /// It replaces the checkpoints at the same or a later entry, so the list stays in ascending order.
    pub fn add_to(self, checkpoints: &mut Vec<Checkpoint>) {
        checkpoints.retain(|earlier| earlier.index() < self.index());
        checkpoints.push(self);
    }
}
