//! Checkpoints: the entries after which the log could begin.
//!
//! When a checkpoint is written, the log already has later entries, which are its *tail*.
//!
//! - A *light* checkpoint is an ordinary record that leaves its tail in place. It needs neither a new
//!   segment nor a sync, because nothing depends on it until segments are removed. It states the last
//!   index of the log, so recovery can tell whether the remaining segments hold the whole tail.
//! - Below level 11, a checkpoint starts a segment, repeats its tail and is synced at once, because
//!   earlier releases remove every segment before it.

use std::collections::VecDeque;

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

/// The removal of the segments that a compaction has made unnecessary.
pub(super) struct Removal {
    pub before_segment: u32,
    pub spares_wanted: usize,
    checkpoint_at: Position,
}

/// Removals wait here until their checkpoints are synced, or a power cut could leave a log without
/// a beginning. A compaction uses an old checkpoint, so they rarely have to wait.
#[derive(Default)]
pub(super) struct Removals(VecDeque<Removal>);

impl Removals {
    pub fn add(&mut self, checkpoint: &Checkpoint, next: Option<&Checkpoint>) {
        // The next compaction is due after as many segments as lie between two checkpoints.
        let distance = next.map_or(0, |it| it.segment.saturating_sub(checkpoint.segment).max(1));
        self.0.push_back(Removal {
            before_segment: checkpoint.segment,
            spares_wanted: distance as usize,
            checkpoint_at: checkpoint.at,
        });
    }

    /// The furthest removal that is safe once everything before `synced` is on the disk.
    pub fn take_due(&mut self, synced: Position) -> Option<Removal> {
        let due = self.0.partition_point(|removal| removal.checkpoint_at < synced);
        self.0.drain(..due).next_back()
    }
}
