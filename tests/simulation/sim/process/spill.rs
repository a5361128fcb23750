//! A bounded spill in memory.

use std::collections::VecDeque;
use std::io;

use mako_raft::types::snapshot::{Spill, SpillError};
use raft::eraftpb::Entry;

use crate::sim::random::Random;

/// Panics if the core breaks the contract of [`Spill`].
pub struct MemorySpill {
    entries: VecDeque<Entry>,
    bytes: u64,
    max_bytes: u64,
    planned_permille: Option<u64>,
    busy_permille: u64,
    random: Random,
}

impl MemorySpill {
    /// An empty spill. `random` decides how often it is busy, unless that is given.
    pub fn new(max_bytes: u64, busy_permille: Option<u64>, mut random: Random) -> Self {
        let (planned_permille, drawn) = (busy_permille, random.pick(&[0, 0, 20, 200]));
        let (entries, busy_permille) = (VecDeque::new(), planned_permille.unwrap_or(drawn));
        Self { entries, bytes: 0, max_bytes, planned_permille, busy_permille, random }
    }
}

fn size(entry: &Entry) -> u64 {
    32 + entry.data.len() as u64
}

impl Spill for MemorySpill {
    fn push(&mut self, entry: &Entry) -> Result<(), SpillError> {
        if let Some(last) = self.entries.back() {
            assert_eq!(entry.index, last.index + 1, "spilled entries are consecutive");
            if self.random.chance(self.busy_permille) {
                return Err(SpillError::Busy);
            }
        }
        if self.bytes + size(entry) > self.max_bytes {
            return Err(SpillError::Full("raise raft.spill_bytes".into()));
        }
        self.bytes += size(entry);
        self.entries.push_back(entry.clone());
        Ok(())
    }

    fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.index)
    }

    fn read(&self, low: u64, max_bytes: u64) -> io::Result<Vec<Entry>> {
        let start = self.entries.binary_search_by_key(&low, |entry| entry.index);
        let start = start.expect("only spilled entries are read");
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let fits = bytes < max_bytes.max(1);
            bytes += size(entry);
            fits
        };
        Ok(self.entries.range(start..).take_while(fits).cloned().collect())
    }

    fn release_through(&mut self, index: u64) {
        let count = self.entries.partition_point(|entry| entry.index <= index);
        self.bytes -= self.entries.drain(..count).map(|entry| size(&entry)).sum::<u64>();
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn another(&self) -> Box<dyn Spill> {
        Box::new(Self::new(self.max_bytes, self.planned_permille, self.random.clone()))
    }
}
