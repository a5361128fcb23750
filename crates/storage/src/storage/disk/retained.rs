//! What the recovery keeps of the entries that it reads, so that they need not be read again: the
//! last ones whole, and the outlines of earlier ones.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use raft::eraftpb::Entry;

use super::outlines::Outlines;
use super::record::Batch;
use super::DiskOptions;
use crate::ids::Level;
use crate::types::durable::level_after;

pub(super) struct Retained {
    tail: VecDeque<Entry>,
    tail_bytes: u64,
    tail_bytes_max: u64,
    outlines: Outlines,
    outline_bytes_max: u64,
    /// The entries that raise the level, by index.
    levels: Vec<(u64, Level)>,
}

fn memory_bytes(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len() + size_of::<Entry>()) as u64
}

impl Retained {
    pub fn new(options: &DiskOptions) -> Self {
        Self {
            tail: VecDeque::new(),
            tail_bytes: 0,
            tail_bytes_max: options.memory_tail_bytes,
            outlines: Outlines::default(),
            outline_bytes_max: options.outline_bytes,
            levels: Vec::new(),
        }
    }

    /// Takes the entries of the next record, which may replace earlier ones.
    pub fn add(&mut self, batch: &Batch) {
        if self.tail.back().is_some_and(|last| batch.first_index > last.index + 1) {
            // A log start has replaced all earlier entries.
            self.truncate(0);
        }
        self.truncate(batch.first_index);
        for entry in batch.entries() {
            let level = level_after(&entry);
            if level > self.levels.last().map_or(Level(0), |&(_, last)| last) {
                self.levels.push((entry.index, level));
            }
            self.tail_bytes += memory_bytes(&entry);
            self.tail.push_back(entry);
        }
        while self.tail_bytes > self.tail_bytes_max && self.tail.len() > 1 {
            let oldest = self.tail.pop_front().expect("there are two entries");
            self.tail_bytes -= memory_bytes(&oldest);
            self.outlines.push(&oldest, self.outline_bytes_max);
        }
    }

    /// The highest level to which one of these entries has raised the shard.
    pub fn level(&self, entries: RangeInclusive<u64>) -> Option<Level> {
        self.levels.iter().rfind(|(index, _)| entries.contains(index)).map(|&(_, level)| level)
    }

    /// The tail and the outlines, once the recovery has found that the log has these entries.
    pub fn finish(mut self, log: RangeInclusive<u64>, commit: u64) -> (Vec<Entry>, Outlines) {
        self.truncate(log.end() + 1);
        // A replica holds uncommitted entries in memory, so it would never use up their outlines.
        self.outlines.truncate(commit.saturating_add(1));
        self.tail.retain(|entry| log.contains(&entry.index));
        if !self.outlines.contains(*log.start()) {
            self.outlines = Outlines::default();
        }
        (self.tail.into(), self.outlines)
    }

    /// Drops the entries from `index` on.
    fn truncate(&mut self, index: u64) {
        self.levels.retain(|&(raised_at, _)| raised_at < index);
        while self.tail.back().is_some_and(|last| last.index >= index) {
            self.tail_bytes -= self.tail.pop_back().as_ref().map_or(0, memory_bytes);
        }
        self.outlines.truncate(index);
    }
}
