//! Tracks a host that keeps its database in its own files.
//!
//! # Design
//!
//! - The slot that a host finds at its start is only a claim. After a kill it may be in the page
//!   cache alone, so a snapshot is deleted only once this incarnation has reported its files.
//! - Slots do not show whether an adoption was loaded. A restart trusts the files only if the Raft
//!   log begins at the replica's own checkpoint after the adoption. That compaction is brought
//!   forward and synced, and the snapshot stays until then.
//! - An import writes a log start at the host's slots, so an empty replica sees a gap and asks for
//!   a snapshot. An adoption entry would do that too, but a backup erases those.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{LogIndex, PartitionId, Slot, Term};
use crate::replica::log_start::{LogStart, StreamStart};

/// How far the host's files reach.
#[derive(Debug, Default)]
pub struct HostFiles {
    slots: BTreeMap<PartitionId, Slot>,
    /// The host has only claimed the slots of these. After a kill, they may be in the page cache alone.
    unreported: BTreeSet<PartitionId>,
    /// The checkpoints after the log start, ascending. Those that the files have reached stay,
    /// because a load can take the files back.
    checkpoints: Vec<LogStart>,
    /// The streams where the log begins, if that is not its first entry.
    log_start: Vec<StreamStart>,
    /// The slots that the host claimed at its start, until they have been checked.
    claimed: Vec<(PartitionId, Slot)>,
    /// Everything that was committed before this start is at or before this position.
    shard_log_end: Option<(Term, LogIndex)>,
}

impl HostFiles {
    pub fn new(claimed: Vec<(PartitionId, Slot)>) -> Self {
        let slots: BTreeMap<_, _> = claimed.iter().copied().collect();
        Self { unreported: slots.keys().copied().collect(), slots, claimed, ..Self::default() }
    }

    pub fn exist(&self) -> bool {
        !self.slots.is_empty()
    }

    pub fn set_persisted(&mut self, partition: PartitionId, slot: Slot) {
        self.slots.insert(partition, slot);
        self.unreported.remove(&partition);
    }

    pub fn add_checkpoint(&mut self, start: LogStart) {
        if self.exist() {
            self.checkpoints.push(start);
        }
    }

    pub fn set_log_start(&mut self, start: &LogStart) {
        self.log_start.clone_from(&start.streams);
        self.checkpoints.clear();
    }

    pub fn compacted(&mut self, index: LogIndex) {
        if let Some(checkpoint) = self.checkpoints.iter().find(|it| it.index >= index) {
            self.log_start.clone_from(&checkpoint.streams);
        }
        self.checkpoints.retain(|checkpoint| checkpoint.index > index);
    }

    /// The files contain the logs of all `own` partitions up to the start of the Raft log.
    pub fn reach_log(&self, own: &[PartitionId]) -> bool {
        self.exist() && self.reach(&self.log_start, own)
    }

    /// This incarnation has reported that they durably contain the logs up to there and to `streams`.
    pub fn are_durable_through(&self, streams: &[StreamStart], own: &[PartitionId]) -> bool {
        self.reach_log(own)
            && self.reach(streams, own)
            && self.unreported.is_empty()
            && !self.has_unchecked_claim()
    }

    fn reach(&self, streams: &[StreamStart], own: &[PartitionId]) -> bool {
        self.first_behind(streams, own).is_none()
    }

    fn first_behind(
        &self,
        streams: &[StreamStart],
        own: &[PartitionId],
    ) -> Option<(PartitionId, Slot)> {
        streams.iter().filter(|stream| own.contains(&stream.partition)).find_map(|stream| {
            let slot = self.slots.get(&stream.partition).copied().unwrap_or_default();
            (slot < stream.required_slot()).then_some((stream.partition, slot))
        })
    }

    /// A partition whose reported slot lies more than the distance between two checkpoints before
    /// the entry `delivered`, and that slot.
    pub fn overdue(&self, delivered: LogIndex, own: &[PartitionId]) -> Option<(PartitionId, Slot)> {
        let earlier = self.checkpoints.iter().rev().filter(|it| it.index <= delivered).nth(1)?;
        self.first_behind(&earlier.streams, own)
    }

    pub fn newest_checkpoint(&self) -> Option<LogIndex> {
        self.checkpoints.last().map(|checkpoint| checkpoint.index)
    }

    /// The latest checkpoint up to which the files contain the logs of all `own` partitions.
    pub fn covered(&self, own: &[PartitionId]) -> LogIndex {
        let reached = self.checkpoints.iter().take_while(|it| self.reach(&it.streams, own));
        reached.last().map_or(LogIndex(0), |checkpoint| checkpoint.index)
    }

    /// The host has loaded a snapshot of these streams, which may be older than its files were.
    pub fn replaced(&mut self, streams: &[StreamStart]) {
        self.claimed.clear();
        for stream in streams {
            self.slots.entry(stream.partition).and_modify(|it| *it = stream.last_slot.min(*it));
        }
    }

    pub fn has_unchecked_claim(&self) -> bool {
        !self.claimed.is_empty()
    }

    /// The first value counts, because later logs were not committed when the files were written.
    pub fn set_shard_log_end(&mut self, log_end: (Term, LogIndex)) {
        self.shard_log_end.get_or_insert(log_end);
    }

    /// Checks the claimed slots, once the log is applied up to the shard's log end.
    pub fn check_claim(
        &mut self,
        applied: (Term, LogIndex),
        streams: impl FnOnce() -> Vec<StreamStart>,
    ) -> Result<(), String> {
        if self.shard_log_end.is_none_or(|log_end| applied < log_end) {
            return Ok(());
        }
        let claimed: BTreeMap<PartitionId, Slot> = self.claimed.drain(..).collect();
        for StreamStart { partition, last_slot, .. } in streams() {
            if let Some(slot) = claimed.get(&partition).filter(|&&slot| slot > last_slot) {
                *self = Self::default();
                return Err(format!(
                    "Host::persisted or mako_raft_set_persisted gave slot {slot} for partition \
                     {partition}, but the shard's log ends at slot {last_slot}: the host's files \
                     do not match this shard and its database is not used. Restart with the right \
                     files, or with empty files and slot 0"
                ));
            }
        }
        Ok(())
    }
}
