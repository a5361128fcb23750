//! What is known about the size of the next snapshot.
//!
//! A host with its own files may never save, and need not declare a size. Its database is then
//! assumed to be as large as the logs that it was built from.

use crate::ids::LogIndex;

/// Whether the next temporary snapshot would fit on the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fit {
    #[default]
    Yes,
    /// Only a save can tell.
    Unknown,
    No,
}

#[derive(Debug, Default)]
pub struct ExpectedSize {
    bytes: Option<u64>,
    is_declared: bool,
    /// The uncompressed entries that have been applied since `bytes` was set, or since the start.
    entries: u64,
    entry_bytes: u64,
}

impl ExpectedSize {
    /// The size of the last snapshot, or what the host has said since. 0 if it is unknown.
    pub fn bytes(&self) -> u64 {
        self.bytes.unwrap_or(0)
    }

    /// The host keeps the size up to date from now on.
    pub fn declare(&mut self, bytes: u64) {
        *self = Self { bytes: Some(bytes), is_declared: true, ..Self::default() };
    }

    /// A snapshot has this size, or had reached it when its save failed.
    pub fn measured(&mut self, bytes: u64) {
        (self.bytes, self.entries, self.entry_bytes) = (Some(bytes), 0, 0);
    }

    pub fn entry_applied(&mut self, bytes: usize) {
        self.entries += 1;
        self.entry_bytes += bytes as u64;
    }

    /// The size if every log up to `applied` has added its length to the database.
    pub fn grown_bytes(&self, applied: LogIndex) -> u64 {
        match self.bytes {
            Some(bytes) if self.is_declared => bytes,
            // The entries from before the start were probably like the later ones.
            None => applied.0.saturating_mul(self.entry_bytes / self.entries.max(1)),
            Some(bytes) => bytes.saturating_add(self.entry_bytes),
        }
    }
}
