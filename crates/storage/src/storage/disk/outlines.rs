//! What a start remembers of the entries that it has verified, but cannot keep in memory.
//!
//! Raft applies every entry after a restart. While the host waits for a snapshot, that only counts
//! slots and follows the control entries, so outlines spare it a second read of the log.

use std::collections::BTreeMap;
use std::mem::size_of;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use crate::types::payload::outline;

/// Consecutive entries from the beginning of the log.
#[derive(Debug, Default)]
pub(super) struct Outlines {
    first_index: u64,
    /// The outline of each entry, or all its data if it has none.
    data: Vec<u8>,
    /// Where each entry ends in `data`.
    ends: Vec<u32>,
    /// The type and context of the few entries that are not plain, such as membership changes.
    unusual: BTreeMap<u64, (EntryType, Bytes)>,
}

impl Outlines {
    /// The index after the last entry.
    pub fn end_index(&self) -> u64 {
        self.first_index + self.ends.len() as u64
    }

    pub fn contains(&self, index: u64) -> bool {
        (self.first_index..self.end_index()).contains(&index)
    }

    /// Adds the entry if it is the next, and if the outlines take less than `bytes_max` so far.
    pub fn push(&mut self, entry: &Entry, bytes_max: u64) {
        if self.ends.is_empty() {
            self.first_index = entry.index;
        }
        // An entry has at most 2 GiB, so its end fits in 32 bits.
        if entry.index != self.end_index() || self.bytes() >= bytes_max.min(1 << 30) {
            return;
        }
        let is_plain = entry.entry_type == EntryType::EntryNormal && entry.context.is_empty();
        if !is_plain {
            let context = Bytes::copy_from_slice(&entry.context);
            self.unusual.insert(entry.index, (entry.entry_type, context));
        }
        if !is_plain || !outline::write(&entry.data, &mut self.data) {
            self.data.extend_from_slice(&entry.data);
        }
        self.ends.push(self.data.len() as u32);
    }

    /// Drops the entries from `index` on.
    pub fn truncate(&mut self, index: u64) {
        if index < self.end_index() {
            self.ends.truncate(index.saturating_sub(self.first_index) as usize);
            self.data.truncate(self.ends.last().map_or(0, |&end| end as usize));
            self.unusual.split_off(&index);
        }
    }

    /// The entry at `index`, which has this term.
    pub fn get(&self, index: u64, term: u64) -> Option<Entry> {
        let position = index.checked_sub(self.first_index)? as usize;
        let end = *self.ends.get(position)? as usize;
        let start = position.checked_sub(1).map_or(0, |before| self.ends[before] as usize);
        let data = Bytes::copy_from_slice(&self.data[start..end]);
        let (entry_type, context) = self.unusual.get(&index).cloned().unwrap_or_default();
        Some(Entry { index, term, entry_type, data, context, ..Entry::default() })
    }

    fn bytes(&self) -> u64 {
        let unusual = self.unusual.len() * size_of::<Entry>();
        (self.data.len() + self.ends.len() * size_of::<u32>() + unusual) as u64
    }
}
