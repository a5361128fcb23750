//! How much the Raft log may still grow.
//!
//! Only compaction frees space, and that needs a snapshot. The log therefore stops while the next
//! snapshot still fits. From the top, the free space is divided like this:
//!
//! | part | used by |
//! |---|---|
//! | the slack | any log |
//! | the allowance | what a save waits for: a checkpoint, or the end of a fragmented log or of a watermark |
//! | the size of a snapshot | that snapshot, or a leader that commits its queue before it leaves |
//! | the base | votes, control entries, the other files, and segments that are made ahead of time |

use std::collections::VecDeque;

use raft::eraftpb::{Entry, EntryType};

use crate::ids::ProcessId;
use crate::storage::memory::cost;
use crate::types::disk::Space;
use crate::types::durable::Write;
use crate::types::payload;

const BASE_SEGMENTS: u64 = 5;
const ALLOWANCE_SEGMENTS: u64 = 4;
/// Compaction cannot make the log shorter than this.
const LOG_SEGMENTS_MIN: u64 = 4;
/// A database may have grown by this fraction since its last snapshot.
const GROWTH_DIVISOR: u64 = 8;
/// Other replicas may be spending the same free space, so each commits only this fraction of it.
const SHARES: i64 = 4;

/// Why logs are appended, which decides how far into the reserve they may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Ordinary,
    Save,
    Drain,
}

/// The space that compaction has to work with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slack {
    /// What is left until the writers wait. It is negative if the reserve is in use.
    pub bytes: i64,
    pub log_bytes: u64,
    pub segment_bytes: u64,
}

impl Slack {
    /// What is left beside a temporary snapshot of `bytes`, of which `stored_bytes` are on the disk
    /// already. `None` if it would not fit even beside the shortest log.
    pub fn beside_snapshot(self, bytes: u64, stored_bytes: u64) -> Option<Self> {
        let left = self.bytes + signed(stored_bytes) - signed(bytes);
        let fits = left + signed(self.log_bytes) >= signed(LOG_SEGMENTS_MIN * self.segment_bytes);
        (fits || bytes == 0).then_some(Self { bytes: left.min(self.bytes), ..self })
    }
}

#[derive(Debug, Default)]
pub struct Budget {
    space: Option<Space>,
    /// What the next snapshot has yet to write. `None` if the log is never compacted.
    snapshot_bytes: Option<u64>,
    /// The free space before the current draft began.
    free_before_draft: u64,
    /// The replicas that have been asked to save, and could not begin yet.
    waiting_savers: Vec<ProcessId>,
    /// The part of the allowance that is kept for another attempt.
    withheld_bytes: u64,
    /// The id and the size of each write with entries that `space` does not reflect yet.
    unwritten: VecDeque<(u64, u64)>,
    unwritten_bytes: u64,
    /// The entries that have arrived in this turn.
    received_bytes: u64,
}

/// Such an entry is short, and is stored even on a full disk, so that a leader can be elected.
pub fn is_control(entry: &Entry) -> bool {
    entry.get_entry_type() != EntryType::EntryNormal || payload::is_control(&entry.data)
}

fn signed(bytes: u64) -> i64 {
    bytes.min(1 << 60) as i64
}

impl Budget {
    pub fn set_space(&mut self, space: Option<Space>) {
        self.space = space;
    }

    /// `sizes` are those of the stored snapshot and of the draft, if the log is compacted.
    pub fn set_snapshots(&mut self, sizes: Option<(u64, u64)>) {
        let free_bytes = self.space.map_or(0, |space| space.free_bytes);
        if sizes.is_none_or(|(_, draft)| draft == 0) {
            self.free_before_draft = free_bytes;
        }
        // The measurement of the free space lags behind the draft, whose bytes must not count twice.
        let measured = self.free_before_draft.saturating_sub(free_bytes);
        let left = |(stored, draft): (u64, u64)| {
            stored.saturating_add(stored / GROWTH_DIVISOR).saturating_sub(draft.min(measured))
        };
        self.snapshot_bytes = sizes.map(left);
    }

    /// Each attempt to save may use half of what is left of the allowance. Its replica may hang, and
    /// the next attempt needs further logs too.
    pub fn set_waiting_savers(&mut self, savers: Vec<ProcessId>) {
        let is_new = savers.iter().any(|it| !self.waiting_savers.contains(it));
        if let Some(space) = self.space.as_ref().filter(|_| is_new) {
            let left = (space.free_bytes + space.allocated_bytes)
                .saturating_sub(self.reserve_for(space, Purpose::Save) + self.unwritten_bytes);
            self.withheld_bytes = left.min(ALLOWANCE_SEGMENTS * space.segment_bytes) / 2;
        }
        self.waiting_savers = savers;
    }

    pub fn write_issued(&mut self, write: &Write) {
        if !write.entries.is_empty() {
            let bytes = write.entries.iter().map(cost).sum::<usize>() as u64;
            self.unwritten.push_back((write.id, bytes));
            self.unwritten_bytes += bytes;
        }
    }

    /// The write with this id, and all before it, are on disk.
    pub fn written(&mut self, id: u64) {
        while let Some(&(_, bytes)) = self.unwritten.front().filter(|write| write.0 <= id) {
            self.unwritten_bytes -= bytes;
            self.unwritten.pop_front();
        }
    }

    pub fn unwritten_bytes(&self) -> u64 {
        self.unwritten_bytes
    }

    /// The entries that have arrived are now part of a write, or were duplicates.
    pub fn end_turn(&mut self) {
        self.received_bytes = 0;
    }

    /// The bytes of logs that may be appended now.
    pub fn writable_bytes(&self, purpose: Purpose) -> u64 {
        let Some(space) = &self.space else { return u64::MAX };
        let reserve = match purpose {
            Purpose::Ordinary if !self.waiting_savers.is_empty() => {
                self.reserve_for(space, Purpose::Save) + self.withheld_bytes
            }
            purpose => self.reserve_for(space, purpose),
        };
        self.writable_above(space, reserve)
    }

    /// Removes the entries of an append from the first one that does not fit. Those that the leader
    /// sent before it knew of the shortage may use half of the allowance.
    pub fn admit(&mut self, entries: &mut Vec<Entry>) {
        let Some(space) = &self.space else { return };
        let [ordinary, save] =
            [Purpose::Ordinary, Purpose::Save].map(|it| self.reserve_for(space, it));
        let reserve = if self.waiting_savers.is_empty() {
            save.midpoint(ordinary)
        } else {
            save + self.withheld_bytes
        };
        let (writable, mut bytes) = (self.writable_above(space, reserve), 0);
        let fits = |entry: &&Entry| {
            let fits = bytes < writable || is_control(entry);
            bytes += if fits { cost(entry) as u64 } else { 0 };
            fits
        };
        entries.truncate(entries.iter().take_while(fits).count());
        self.received_bytes += bytes;
    }

    pub fn slack(&self) -> Option<Slack> {
        let Space { free_bytes, allocated_bytes, log_bytes, segment_bytes } = self.space?;
        let bytes = signed(allocated_bytes) + signed(free_bytes) - signed(self.reserve_bytes());
        Some(Slack { bytes, log_bytes, segment_bytes })
    }

    /// The writers have to wait until space is freed.
    pub fn is_short(&self) -> bool {
        self.slack().is_some_and(|slack| slack.bytes <= 0)
    }

    /// What ordinary logs leave free.
    pub fn reserve_bytes(&self) -> u64 {
        self.space.as_ref().map_or(0, |space| self.reserve_for(space, Purpose::Ordinary))
    }

    fn reserve_for(&self, space: &Space, purpose: Purpose) -> u64 {
        let for_compaction = self.snapshot_bytes.map_or(0, |snapshot| match purpose {
            Purpose::Ordinary => snapshot.saturating_add(ALLOWANCE_SEGMENTS * space.segment_bytes),
            Purpose::Save => snapshot,
            Purpose::Drain => 0,
        });
        for_compaction.saturating_add(BASE_SEGMENTS * space.segment_bytes)
    }

    fn writable_above(&self, space: &Space, reserve: u64) -> u64 {
        let excess = signed(space.free_bytes) - signed(reserve);
        let bytes = signed(space.allocated_bytes) + excess.min(excess / SHARES)
            - signed(self.unwritten_bytes + self.received_bytes);
        bytes.max(0) as u64
    }
}
