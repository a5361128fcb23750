//! A disk that takes no time.

use std::sync::{Arc, Mutex};

use mako_raft::ids::MemberId;
use mako_raft::replica::lineage::Lineage;
use mako_raft::replica::output::Write;
use mako_raft::replica::Recovered;
use mako_raft::storage::OlderEntries;
use raft::eraftpb::{Entry, HardState};

/// All that a replica has written.
#[derive(Clone, Default)]
pub struct Disk(Arc<Mutex<Written>>);

#[derive(Clone, Default)]
struct Written {
    membership: Option<(Lineage, MemberId)>,
    hard_state: HardState,
    entries: Vec<Entry>,
}

impl Disk {
    pub fn write(&self, write: Write) {
        let mut disk = self.0.lock().unwrap();
        disk.membership = write.membership.or(disk.membership.take());
        disk.hard_state = write.hard_state.unwrap_or(disk.hard_state.clone());
        for entry in write.entries {
            disk.entries.truncate(entry.index as usize - 1);
            disk.entries.push(entry);
        }
    }

    /// Loses the last entries, and that they were committed.
    pub fn keep_first(&self, count: u64) {
        let mut disk = self.0.lock().unwrap();
        disk.entries.truncate(count as usize);
        disk.hard_state.commit = disk.hard_state.commit.min(count);
    }

    pub fn recovered(&self) -> Option<Recovered> {
        let Written { membership, hard_state, entries } = self.0.lock().unwrap().clone();
        let (lineage, member) = membership?;
        let last_index = entries.len() as u64;
        let (start, tail, older) = (None, Vec::new(), None);
        Some(Recovered {
            lineage,
            member,
            hard_state,
            start,
            last_index,
            tail,
            older,
            state: None,
            checkpoints: Vec::new(),
            host_has: Vec::new(),
        })
    }
}

impl OlderEntries for Disk {
    fn read(&self, low: u64, high: u64, max_bytes: u64) -> std::io::Result<Vec<Entry>> {
        let mut left = max_bytes;
        let fits = |entry: &&Entry| {
            let first = entry.index == low;
            let fits = left.checked_sub(entry.data.len() as u64);
            left = fits.unwrap_or(0);
            first || fits.is_some()
        };
        let disk = self.0.lock().unwrap();
        let asked = &disk.entries[low as usize - 1..high as usize - 1];
        Ok(asked.iter().take_while(fits).cloned().collect())
    }

    fn term(&self, index: u64) -> std::io::Result<u64> {
        Ok(self.0.lock().unwrap().entries[index as usize - 1].term)
    }
}
