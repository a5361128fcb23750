//! How much the Raft log may still grow.
//!
//! Only compaction frees space, and that needs a snapshot. The log therefore stops while the next
//! snapshot still fits, even if every log has made the database larger. From the top, the free
//! space is divided like this:
//!
//! | part | used by |
//! |---|---|
//! | the slack | any log |
//! | the allowance | the logs that a save waits for, and those of a leader that leaves |
//! | the log's size, plus the larger of that and the last snapshot's | the next snapshot |
//! | the base | votes, control entries, the other files, and segments that are made ahead of time |
//!
//! The growth of the database is only an estimate, so it gives way to what a save cannot do
//! without: the rest of a fragmented log, and the entries that a download or a
//! takeover needs. A leader that leaves because compaction has not helped keeps only the last
//! snapshot's size and the log's.

use std::collections::VecDeque;

use raft::eraftpb::{Entry, EntryType};

use crate::ids::ProcessId;
use crate::storage::memory::cost;
use crate::types::disk::Space;
use crate::types::durable::Write;
use crate::types::payload;

const BASE_SEGMENTS: i64 = 5;
const ALLOWANCE_SEGMENTS: i64 = 4;
/// Compaction cannot make the log shorter than this.
const LOG_SEGMENTS_MIN: u64 = 4;
/// Other replicas may be spending the same free space, so each commits only this fraction of it.
const SHARES: i64 = 4;

/// What lets the log be compacted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compaction {
    #[default]
    Never,
    HostFiles,
    Snapshots(SnapshotSizes),
}

/// The snapshots in the data directory, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotSizes {
    pub stored: u64,
    /// What a save or a download has written so far.
    pub draft: u64,
    /// The size of the whole download, or 0.
    pub download: u64,
}

impl SnapshotSizes {
    /// The next snapshot is expected to be at least this large.
    fn next(self) -> i64 {
        signed(self.stored.max(self.draft).max(self.download))
    }
}

/// How far into the reserve the claimants may go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Claim {
    #[default]
    Allowance,
    /// The same, but a leader may complete its fragmented logs as if they were essential.
    OpenLogs,
    /// See [`Budget::drainable_bytes`].
    Queue,
    /// See [`Budget::essential_bytes`].
    Essential,
}

/// The space that compaction has to work with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slack {
    /// How much the log may grow until the writers wait. It is negative if the reserve is in use.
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
    compaction: Compaction,
    /// The free space before the current draft began.
    free_before_draft: u64,
    /// The replicas that wait for further logs, in order to save or to leave.
    claimants: Vec<ProcessId>,
    claim: Claim,
    /// How much of the allowance the current shortage has used, and may use in all.
    spent_bytes: i64,
    granted_bytes: i64,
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
    bytes.min(1 << 58) as i64
}

fn usable(space: &Space) -> i64 {
    signed(space.free_bytes) + signed(space.allocated_bytes)
}

fn allowance(space: &Space) -> i64 {
    ALLOWANCE_SEGMENTS * signed(space.segment_bytes)
}

fn base(space: &Space) -> i64 {
    BASE_SEGMENTS * signed(space.segment_bytes)
}

impl Budget {
    pub fn set_space(&mut self, space: Option<Space>) {
        let log_bytes = |space: Option<Space>| space.map(|it| it.log_bytes);
        if log_bytes(space) < log_bytes(self.space) {
            self.renew_allowance();
        }
        self.space = space;
    }

    pub fn set_compaction(&mut self, compaction: Compaction) {
        if !matches!(compaction, Compaction::Snapshots(sizes) if sizes.draft > 0) {
            self.free_before_draft = self.space.map_or(0, |space| space.free_bytes);
        }
        self.compaction = compaction;
    }

    /// Each new claimant may use half of what is left of the allowance. It may hang, and the next
    /// one needs further logs too. Each gets at least half a segment, so that no save is prevented.
    pub fn set_claimants(&mut self, claimants: Vec<ProcessId>, claim: Claim) {
        let Some(space) = self.space else { return };
        if self.slack_in(&space) > signed(self.unwritten_bytes) {
            self.renew_allowance();
        }
        if claimants.is_empty() {
            self.granted_bytes = 0;
        } else if claimants.iter().any(|it| !self.claimants.contains(it)) {
            let left = (allowance(&space) - self.spent_bytes).max(signed(space.segment_bytes));
            self.granted_bytes = self.spent_bytes + left / 2;
        }
        (self.claimants, self.claim) = (claimants, claim);
    }

    pub fn claim(&self) -> Claim {
        self.claim
    }

    fn renew_allowance(&mut self) {
        self.spent_bytes = 0;
        self.claimants.clear();
    }

    pub fn write_issued(&mut self, write: &Write) {
        if !write.entries.is_empty() {
            let bytes = write.entries.iter().map(cost).sum::<usize>() as u64;
            self.unwritten.push_back((write.id, bytes));
            self.unwritten_bytes += bytes;
            let slack =
                self.slack().filter(|_| matches!(self.claim, Claim::Allowance | Claim::OpenLogs));
            let slack = slack.map_or(i64::MAX, |it| it.bytes.max(0));
            self.spent_bytes += (signed(self.unwritten_bytes) - slack).clamp(0, signed(bytes));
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
    pub fn writable_bytes(&self) -> u64 {
        self.writable_with(self.granted_bytes)
    }

    /// The bytes that may be appended now if the estimate of the growth has to give way.
    pub fn essential_bytes(&self) -> u64 {
        let Some(space) = &self.space else { return u64::MAX };
        // Space is not kept for a snapshot that cannot fit anyway.
        let snapshot = if self.fits_snapshot() { self.unwritten_snapshot(space) } else { 0 };
        self.share(space, usable(space) - base(space) - snapshot)
    }

    /// The bytes of its queue that a leader may append before it leaves a full disk.
    pub fn drainable_bytes(&self) -> u64 {
        let (Some(space), Compaction::Snapshots(_)) = (&self.space, self.compaction) else {
            return self.essential_bytes();
        };
        let left =
            usable(space) - base(space) - self.unwritten_snapshot(space) - signed(space.log_bytes);
        // If another program has taken that space, losing the queue would not bring it back.
        if left < -allowance(space) {
            self.essential_bytes()
        } else {
            self.share(space, left / 2)
        }
    }

    /// Removes the entries of an append from the first one that does not fit. Those that the leader
    /// sent before it knew of the shortage may use half of the allowance.
    pub fn admit(&mut self, entries: &mut Vec<Entry>) {
        let Some(space) = &self.space else { return };
        let writable = self.writable_with(self.granted_bytes.max(allowance(space) / 2));
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let fits = bytes < writable || is_control(entry);
            bytes += if fits { cost(entry) as u64 } else { 0 };
            fits
        };
        entries.truncate(entries.iter().take_while(fits).count());
        self.received_bytes += bytes;
    }

    pub fn slack(&self) -> Option<Slack> {
        let space @ Space { log_bytes, segment_bytes, .. } = self.space?;
        Some(Slack { bytes: self.slack_in(&space), log_bytes, segment_bytes })
    }

    /// The writers have to wait until space is freed.
    pub fn is_short(&self) -> bool {
        self.slack().is_some_and(|slack| slack.bytes <= 0)
    }

    /// Whether a snapshot of the known size could still be completed. It may use half of the base.
    pub fn fits_snapshot(&self) -> bool {
        self.space
            .as_ref()
            .is_none_or(|it| usable(it) - base(it) / 2 >= self.unwritten_snapshot(it))
    }

    /// The shortage would end with the log, and no other program has taken the snapshot's space.
    pub fn is_filled_by_log(&self) -> bool {
        let (Some(space), Compaction::Snapshots(sizes)) = (&self.space, self.compaction) else {
            return false;
        };
        let without_log = usable(space) + signed(space.log_bytes) - self.margin(space);
        self.fits_snapshot() && without_log > sizes.next()
    }

    /// What ordinary logs leave free.
    pub fn reserve_bytes(&self) -> u64 {
        let Some(space) = &self.space else { return 0 };
        let log = signed(space.log_bytes);
        let for_snapshot = match self.compaction {
            Compaction::Snapshots(sizes) => log + log.max(sizes.next()),
            _ => 0,
        };
        (for_snapshot + self.margin(space)).max(0).unsigned_abs()
    }

    /// The part of the reserve that does not depend on the log. A draft counts as if it had already
    /// replaced the stored snapshot.
    fn margin(&self, space: &Space) -> i64 {
        match self.compaction {
            Compaction::Never => base(space),
            Compaction::HostFiles => base(space) + allowance(space),
            Compaction::Snapshots(sizes) => {
                base(space) + allowance(space) + self.unwritten_snapshot(space)
                    - signed(sizes.stored)
            }
        }
    }

    fn slack_in(&self, space: &Space) -> i64 {
        let left = usable(space) - self.margin(space);
        let Compaction::Snapshots(sizes) = self.compaction else { return left };
        // A byte of the log takes its own space, and adds one or two bytes to the reserve.
        let log = signed(space.log_bytes);
        ((left - log - sizes.next()) / 2).min((left - 2 * log) / 3)
    }

    /// The space that the next snapshot has yet to take, without any growth.
    fn unwritten_snapshot(&self, space: &Space) -> i64 {
        let Compaction::Snapshots(sizes) = self.compaction else { return 0 };
        // The measurement of the free space lags behind the draft, whose bytes must not count twice.
        let measured = self.free_before_draft.saturating_sub(space.free_bytes);
        sizes.next() - signed(sizes.draft.min(measured))
    }

    fn writable_with(&self, granted_bytes: i64) -> u64 {
        let Some(space) = &self.space else { return u64::MAX };
        let granted = (granted_bytes - self.spent_bytes - signed(self.received_bytes)).max(0);
        let granted = match self.claim {
            Claim::Allowance | Claim::OpenLogs => granted.unsigned_abs(),
            Claim::Queue => self.drainable_bytes(),
            Claim::Essential => u64::MAX,
        };
        self.share(space, self.slack_in(space)).max(granted.min(self.essential_bytes()))
    }

    /// The part of `bytes` that this replica may commit itself to now.
    fn share(&self, space: &Space, bytes: i64) -> u64 {
        let own = signed(space.allocated_bytes);
        let bytes = bytes.min(own + (bytes - own) / SHARES);
        (bytes - signed(self.unwritten_bytes + self.received_bytes)).max(0).unsigned_abs()
    }
}
