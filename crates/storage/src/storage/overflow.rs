//! Entries that have left a leader's memory, kept for a follower whose port refuses connections.
//!
//! Such a follower has usually died, so the shard must not wait for it. But firewalls refuse too,
//! and then it comes back with its database and needs the entries that it has missed.

use std::cell::Cell;

use raft::eraftpb::Entry;

use crate::types::snapshot::Spill;

/// The entries between a follower's log and the start of the log in memory.
pub struct Overflow {
    spill: Box<dyn Spill>,
    /// The entries after this index are kept; `None` if none are.
    after: Cell<Option<u64>>,
    /// Each term from `after` on, with the first index that is known to have it.
    terms: Vec<(u64, u64)>,
}

impl Overflow {
    /// Keeps nothing yet.
    pub fn new(spill: Box<dyn Spill>) -> Self {
        Self { spill, after: Cell::new(None), terms: Vec::new() }
    }

    /// The entries after this index are here or still in memory.
    pub fn after(&self) -> Option<u64> {
        self.after.get()
    }

    /// Keeps the entries after the one with this index and term, which must all be available.
    pub fn keep_after(&mut self, index: u64, term: u64) {
        // A lower index than before is still in memory, so nothing has been spilled yet.
        if self.after().is_none_or(|after| index < after) {
            self.clear();
            self.terms.push((index, term));
        }
        self.after.set(Some(index));
        self.spill.release_through(index);
    }

    /// Frees all entries, and keeps no more.
    pub fn clear(&mut self) {
        self.after.set(None);
        self.terms.clear();
        self.spill.release_through(u64::MAX);
    }

    /// The entry is leaving memory. A slow or full disk ends the attempt, and never holds it up.
    pub fn push(&mut self, entry: &Entry) {
        let Some(after) = self.after() else { return };
        if self.terms.last().is_none_or(|&(index, term)| index < entry.index && term != entry.term)
        {
            self.terms.push((entry.index, entry.term));
        }
        if entry.index > after && self.spill.push(entry).is_err() {
            self.clear();
        }
    }

    /// The term of an entry from [`Self::after`] on that has left memory.
    pub fn term(&self, index: u64) -> Option<u64> {
        self.after().filter(|&after| index >= after)?;
        self.terms.iter().rfind(|&&(first, _)| first <= index).map(|&(_, term)| term)
    }

    /// At least one of the entries `low..high`, which have left memory. After a read error
    /// nothing is available any more.
    pub fn read(&self, low: u64, high: u64, max_bytes: u64) -> Option<Vec<Entry>> {
        self.after().filter(|&after| low > after)?;
        let mut entries =
            self.spill.read(low, max_bytes).inspect_err(|_| self.after.set(None)).ok()?;
        entries.retain(|entry| entry.index < high);
        Some(entries)
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::ConfState;
    use raft::{GetEntriesContext, Storage};

    use super::*;
    use crate::storage::memory::MemoryLog;
    use crate::storage::snapshot::SpillFile;

    /// Entries 1 to 10 are of term 1, and 11 to 20 of term 2.
    fn log_keeping_after(index: u64, spill_bytes: u64) -> MemoryLog {
        let data = || vec![7; 1_000].into();
        let entry = |index: u64| Entry {
            index,
            term: index.div_ceil(10),
            data: data(),
            ..Entry::default()
        };
        let mut log = MemoryLog::new(ConfState::default(), None);
        log.append(&(1..=20).map(entry).collect::<Vec<_>>());
        log.keep_after(Some(index), || {
            Some(Box::new(SpillFile::new(std::env::temp_dir(), spill_bytes)))
        });
        log.drop_through(15);
        log
    }

    fn read(log: &MemoryLog, low: u64) -> Option<Vec<u64>> {
        let entries = log.entries(low, 21, 1 << 20, GetEntriesContext::empty(false)).ok()?;
        Some(entries.iter().map(|entry| entry.index).collect())
    }

    #[test]
    fn raft_reads_dropped_entries_until_they_are_released() {
        let mut log = log_keeping_after(8, 1 << 20);
        assert_eq!((log.first_index(), log.first_in_memory()), (Ok(9), 16));
        assert_eq!(
            [7, 8, 10, 11, 14].map(|it| log.term(it).ok()),
            [None, Some(1), Some(1), Some(2), Some(2)]
        );
        assert_eq!((read(&log, 8), read(&log, 9)), (None, Some((9..=15).collect())));
        log.keep_after(Some(12), || None);
        assert_eq!((log.first_index(), read(&log, 13)), (Ok(13), Some(vec![13, 14, 15])));
        log.keep_after(None, || None);
        assert_eq!((log.first_index(), read(&log, 13)), (Ok(16), None));
    }

    #[test]
    fn entries_that_do_not_fit_are_dropped_all_the_same() {
        let log = log_keeping_after(8, 3_000);
        assert_eq!((log.first_index(), read(&log, 9)), (Ok(16), None));
    }
}
