//! Decides when the log on disk gets a checkpoint, and up to which one it is compacted.
//!
//! Each replica writes its own checkpoints at its last applied entry, whatever the snapshots are
//! doing. Any snapshot at or after a checkpoint then makes the log before it unnecessary. The newest
//! checkpoint is used only if the disk is nearly full, so that a follower that was briefly away can
//! still catch up from the log.

use crate::ids::LogIndex;

/// The checkpoints of the log on disk.
#[derive(Debug, Default)]
pub struct Compaction {
    /// In ascending order.
    checkpoints: Vec<LogIndex>,
    /// The bytes on disk since the newest checkpoint.
    log_bytes: u64,
    /// `log_bytes` is out of date until the write with this id is on disk.
    last_write: u64,
    uses_newest: bool,
}

impl Compaction {
    pub fn new(checkpoints: Vec<LogIndex>) -> Self {
        Self { checkpoints, ..Self::default() }
    }

    pub fn set_log_bytes(&mut self, bytes: u64) {
        self.log_bytes = bytes;
    }

    pub fn set_uses_newest(&mut self, uses_newest: bool) {
        self.uses_newest = uses_newest;
    }

    pub fn oldest(&self) -> Option<LogIndex> {
        self.checkpoints.first().copied()
    }

    pub fn newest(&self) -> Option<LogIndex> {
        self.checkpoints.last().copied()
    }

    pub fn last_write(&self) -> u64 {
        self.last_write
    }

    /// The bytes appended since the newest checkpoint.
    pub fn growth(&self) -> u64 {
        self.log_bytes
    }

    pub fn add_checkpoint(&mut self, index: LogIndex, write: u64) {
        self.checkpoints.push(index);
        (self.last_write, self.log_bytes) = (write, 0);
    }

    /// A log start in the write with this id has replaced the whole log.
    pub fn restart(&mut self, write: u64) {
        *self = Self { last_write: write, ..Self::default() };
    }

    fn candidates(&self) -> impl DoubleEndedIterator<Item = LogIndex> + '_ {
        let count = self.checkpoints.len().saturating_sub(usize::from(!self.uses_newest));
        self.checkpoints.iter().copied().take(count)
    }

    /// The lowest index of a snapshot that would be more useful than the `stored` one: it lets a
    /// restart load the database, or lets more of the log go.
    pub fn need(&self, stored: Option<LogIndex>, log_start: LogIndex) -> Option<LogIndex> {
        let first = log_start.max(LogIndex((!self.checkpoints.is_empty()).into()));
        let mut useful = std::iter::once(first).chain(self.candidates());
        useful.find(|&index| index > stored.unwrap_or_default())
    }

    /// The latest checkpoint after `log_start` up to which `is_unneeded` allows compaction.
    pub fn target(
        &self,
        log_start: LogIndex,
        is_unneeded: impl Fn(LogIndex) -> bool,
    ) -> Option<LogIndex> {
        self.candidates().rfind(|&index| index > log_start && is_unneeded(index))
    }

    /// The number of checkpoints after `index`, which measures the log that is kept from there on.
    pub fn checkpoints_after(&self, index: LogIndex) -> usize {
        self.checkpoints.iter().filter(|&&checkpoint| checkpoint > index).count()
    }

    pub fn compacted(&mut self, index: LogIndex) {
        self.checkpoints.retain(|&checkpoint| checkpoint >= index);
    }
}
