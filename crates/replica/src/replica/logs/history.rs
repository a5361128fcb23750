//! The applied entries that can still be read: from the Raft log, or from the spill file that
//! receives them when they are evicted from memory too early.

use std::io;

use raft::eraftpb::Entry;

use crate::ids::LogIndex;
use crate::replica::node::Node;
use crate::replica::output::Severity;
use crate::storage::memory::MemoryLog;
use crate::types::backup;
use crate::types::snapshot::{Spill, SpillError};

/// The indexes after which entries are kept, even if Raft no longer needs them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    /// This replica's own save, load or replay fails without them.
    pub required: Option<LogIndex>,
    /// At or before `required`. The additional entries are given up if they do not fit.
    pub desired: Option<LogIndex>,
}

/// What happened during an eviction. The texts name the limit that was reached.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Eviction {
    /// The log had reached back to its first entry until now.
    pub is_first: bool,
    /// Entries that were only desired did not fit, and were given up.
    pub dropped_desired: Option<String>,
    /// Entries that are required did not fit, and are still in memory.
    pub overflowed: Option<String>,
}

/// The owner of the spill file.
pub struct History {
    spill: Option<Box<dyn Spill>>,
    /// The last entry could not be spilled.
    is_blocked: bool,
}

impl History {
    pub fn new(spill: Option<Box<dyn Spill>>) -> Self {
        Self { spill, is_blocked: false }
    }

    /// The entries after this index can be read.
    pub fn entries_after(&self, log: &MemoryLog) -> LogIndex {
        let spilled = self.spill.as_ref().and_then(|spill| spill.first());
        LogIndex(spilled.unwrap_or(log.first_kept()) - 1)
    }

    /// Reads at least one of the committed entries in `(after, through]`.
    pub fn read(
        &self,
        log: &MemoryLog,
        (after, through): (LogIndex, LogIndex),
        max_bytes: u64,
    ) -> io::Result<Vec<Entry>> {
        match &self.spill {
            Some(spill) if after.0 + 1 < log.first_kept() => spill.read(after.0 + 1, max_bytes),
            _ => log.read_committed(after.0 + 1, through.0 + 1, max_bytes),
        }
    }

    /// One batch of `(after, through]`.
    pub fn read_for_backup(
        &self,
        log: &MemoryLog,
        (after, through): (LogIndex, LogIndex),
    ) -> Result<Vec<Entry>, String> {
        if !(self.entries_after(log)..through).contains(&after) {
            return Err(format!(
                "the entries after {after} have been compacted meanwhile; try again"
            ));
        }
        let entries = self.read(log, (after, through), backup::BATCH_BYTES);
        entries.map_err(|error| format!("cannot read the entries after {after}: {error}"))
    }

    /// Drops entries up to `through` from memory until the log is smaller than `target` bytes, and
    /// spills those that are retained.
    pub fn evict(
        &mut self,
        node: &mut Node,
        through: LogIndex,
        target: usize,
        mut retained: Retained,
    ) -> Eviction {
        let (mut eviction, was_whole) =
            (Eviction::default(), node.log().reaches_back_to_the_start());
        while let Err(SpillError::Full(limit)) =
            self.drop_entries(node, through, target, retained.desired)
        {
            if retained.desired == retained.required {
                eviction.overflowed = Some(limit);
                break;
            }
            eviction.dropped_desired = Some(limit);
            retained.desired = retained.required;
            self.keep_after(retained.desired);
        }
        Eviction { is_first: was_whole && !node.log().reaches_back_to_the_start(), ..eviction }
    }

    fn drop_entries(
        &mut self,
        node: &mut Node,
        through: LogIndex,
        target: usize,
        spill_after: Option<LogIndex>,
    ) -> Result<(), SpillError> {
        while let Some(entry) = node.log().oldest() {
            let index = LogIndex(entry.index);
            if node.log().bytes() < target || index > through {
                break;
            }
            if spill_after.is_some_and(|after| index > after) {
                self.spill(entry)?;
            }
            node.drop_through(index);
        }
        Ok(())
    }

    fn spill(&mut self, entry: &Entry) -> Result<(), SpillError> {
        let off = "spilling is off; raise raft.log_memory_bytes, or set raft.spill_dir and \
                   raft.spill_bytes";
        let spill = self.spill.as_mut().ok_or_else(|| SpillError::Full(off.to_owned()));
        let result = spill.and_then(|spill| spill.push(entry));
        self.is_blocked = result.is_err();
        result
    }

    /// Frees the spilled entries up to `index`, or all of them.
    pub fn keep_after(&mut self, index: Option<LogIndex>) {
        self.is_blocked = false;
        if let Some(spill) = &mut self.spill {
            spill.release_through(index.map_or(u64::MAX, |index| index.0));
        }
    }

    /// An empty spill for another purpose; `None` if spilling is off.
    pub fn another_spill(&self) -> Option<Box<dyn Spill>> {
        self.spill.as_ref().map(|spill| spill.another())
    }

    pub fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    pub fn has_spilled(&self) -> bool {
        self.spill.as_ref().is_some_and(|spill| spill.first().is_some())
    }

    pub fn spilled_bytes(&self) -> u64 {
        self.spill.as_ref().map_or(0, |spill| spill.bytes())
    }
}

/// What the first eviction, `elapsed_ms` after the start, means for the operator.
pub fn first_eviction_notice(elapsed_ms: u64, has_snapshots: bool) -> (Severity, String) {
    let (severity, then) = if has_snapshots {
        (Severity::Info, "must load a snapshot")
    } else {
        (Severity::Warning, "becomes a witness, which votes and keeps the log but has no database")
    };
    let text = format!(
        "compacting the log in memory for the first time ({} s of history filled \
         raft.log_memory_bytes): from now on, a replica that restarts without data {then}",
        elapsed_ms / 1_000
    );
    (severity, text)
}
