//! Compacts the log on disk: writes checkpoints, and removes the segments that a snapshot or the
//! host's own files have made unnecessary.
//!
//! A long replay (`replay_mark.rs`) brings both forward. An early checkpoint is written only if the
//! log has no other after its start, and is used early only if no member lacks an entry before it.
//! The checkpoints after an absent follower's last entry are therefore still a full distance apart.
//!
//! For a host with its own files, a snapshot is a temporary copy that sets neither the distance nor
//! the limit. An adoption brings the compaction forward, because a restart needs that copy until then.

use crate::ids::{LogIndex, PartitionId, Slot, Term};
use crate::replica::config::ReplicaConfig;
use crate::replica::disk::Slack;
use crate::replica::log_start::{LogStart, StreamStart};
use crate::replica::node::Node;
use crate::replica::output::Write;

use super::compaction::Compaction;
use super::context::View;
use super::deadline::Cycle;
use super::host_files::HostFiles;
use super::laggards::{Circumstances, Laggard, Retention};
use super::policy::Policy;

/// The log is kept for a member that has stopped until it is this many checkpoints behind.
const CHECKPOINTS_FOR_STOPPED: usize = 3;

/// The log needs three distances between checkpoints, so this many leave one to spare.
const DISTANCES_PER_DISK: u64 = 4;

pub struct Compactor {
    checkpoints: Compaction,
    host_files: HostFiles,
    own_partitions: Vec<PartitionId>,
    has_all_partitions: bool,
    is_durable: bool,
    /// The least distance between checkpoints, if the disk has space for it.
    log_disk_bytes: u64,
    /// As of the last tick.
    slack: Option<Slack>,
    replay_mark: LogIndex,
    /// No member lacks the entries up to this one.
    unneeded: LogIndex,
    /// The id of the write with the last compaction.
    last_compaction: u64,
}

impl Compactor {
    pub fn new(config: &ReplicaConfig) -> Self {
        Self {
            checkpoints: Compaction::default(),
            host_files: HostFiles::default(),
            own_partitions: config.own_partitions.clone(),
            has_all_partitions: config.has_all_partitions(),
            is_durable: config.durable,
            log_disk_bytes: config.limits.log_disk_bytes,
            slack: None,
            replay_mark: LogIndex(0),
            unneeded: LogIndex(0),
            last_compaction: 0,
        }
    }

    /// The checkpoints that were found on disk.
    pub fn set_checkpoints(&mut self, checkpoints: Vec<LogIndex>) {
        self.checkpoints = Compaction::new(checkpoints);
    }

    /// A log start in the write with this id has replaced the whole log.
    pub fn restart(&mut self, start: &LogStart, write: u64) {
        self.checkpoints.restart(write);
        self.host_files.set_log_start(start);
    }

    pub fn set_slack(&mut self, slack: Option<Slack>) {
        self.slack = slack;
        self.checkpoints.set_uses_newest(self.is_nearly_full());
    }

    /// No member lacks the entries up to `unneeded`.
    pub fn set_replay_mark(&mut self, mark: LogIndex, unneeded: LogIndex) {
        (self.replay_mark, self.unneeded) = (mark, unneeded);
    }

    /// Whether the data directory alone rebuilds the database. `None` without a data directory.
    pub fn is_recoverable(&self, policy: Policy<'_>, view: &View) -> Option<bool> {
        let is_recoverable = policy.is_log_whole(view)
            || policy.has_restart_point(view)
            || self.host_files.reach_log(&self.own_partitions);
        // A restart would load a discredited snapshot, unless the host's own files are newer.
        let is_wrong = policy.doubt().has_discredited_snapshot() && !self.host_files.exist();
        self.is_durable.then_some(is_recoverable && !is_wrong)
    }

    /// The size of the log since its last checkpoint. It is out of date until that is on disk.
    pub fn set_log_bytes(&mut self, node: &Node, bytes: u64) {
        if node.has_written(self.checkpoints.last_write()) {
            self.checkpoints.set_log_bytes(bytes);
        }
    }

    // The host's own files.

    /// The slots that the host claimed at its start.
    pub fn set_host_claim(&mut self, slots: Vec<(PartitionId, Slot)>) {
        self.host_files = HostFiles::new(slots);
    }

    /// A snapshot has replaced the files that the claim was about.
    pub fn host_files_replaced(&mut self, snapshot: &LogStart) {
        self.host_files.replaced(&snapshot.streams);
    }

    pub fn set_persisted(&mut self, partition: PartitionId, slot: Slot) {
        self.host_files.set_persisted(partition, slot);
    }

    pub fn has_host_files(&self) -> bool {
        self.host_files.exist()
    }

    pub fn has_unchecked_claim(&self) -> bool {
        self.host_files.has_unchecked_claim()
    }

    /// Checks the claim once the log is applied up to `shard_log_end`, which may not be known yet.
    pub fn check_claim(
        &mut self,
        shard_log_end: Option<(Term, LogIndex)>,
        (index, term): (LogIndex, Term),
        streams: impl FnOnce() -> Vec<StreamStart>,
    ) -> Result<(), String> {
        shard_log_end.into_iter().for_each(|log_end| self.host_files.set_shard_log_end(log_end));
        self.host_files.check_claim((term, index), streams)
    }

    /// A partition that the host has not reported for so long that compaction is overdue.
    pub fn overdue_report(&self, delivered: LogIndex) -> Option<(PartitionId, Slot)> {
        self.host_files.overdue(delivered, &self.own_partitions)
    }

    /// A restart would not need the stored snapshot, and the host can always save another.
    pub fn is_snapshot_spare(&self, policy: Policy<'_>, node: &Node, after: LogIndex) -> bool {
        let Some(stored) = policy.catalog.held().filter(|_| self.host_files.exist()) else {
            return false;
        };
        let is_past_adoption = || {
            self.uncompacted_adoption(policy, after).is_none()
                && node.has_written(self.last_compaction)
        };
        self.host_files.are_durable_through(&stored.manifest.start.streams, &self.own_partitions)
            && policy.database.can_save_as_leader()
            && (policy.catalog.epoch().entry == LogIndex(0) || is_past_adoption())
    }

    /// The last adoption, until the log starts at an own checkpoint after it. A restart distrusts the
    /// host's files meanwhile, because their slots do not show whether they were replaced.
    pub fn uncompacted_adoption(&self, policy: Policy<'_>, after: LogIndex) -> Option<LogIndex> {
        let entry = policy.catalog.epoch().entry;
        let is_compacted = after >= entry && self.checkpoints.oldest() == Some(after);
        (self.host_files.exist() && entry > LogIndex(0) && !is_compacted).then_some(entry)
    }

    // Checkpoints.

    /// The log is compacted up to snapshots, and not up to the host's own files.
    pub fn follows_snapshots(&self, policy: Policy<'_>) -> bool {
        self.is_durable
            && policy.database.has_snapshots()
            && self.has_all_partitions
            && !self.host_files.exist()
    }

    pub fn is_enabled(&self, policy: Policy<'_>) -> bool {
        self.follows_snapshots(policy) || self.is_durable && self.host_files.exist()
    }

    /// The lowest index of a snapshot that would be more useful than the stored one.
    pub fn need(&self, policy: Policy<'_>, entries_after: LogIndex) -> Option<LogIndex> {
        let need = self.checkpoints.need(policy.catalog.index(), entries_after);
        need.filter(|_| self.follows_snapshots(policy))
    }

    /// How much the log grows between two checkpoints.
    pub fn distance_bytes(&self, policy: Policy<'_>) -> u64 {
        let snapshot_bytes = if self.host_files.exist() { 0 } else { policy.catalog.bytes() };
        self.fitted(self.log_disk_bytes.max(snapshot_bytes))
    }

    /// Shortens a distance to what the disk has space for. The log is removed in whole segments.
    fn fitted(&self, distance_bytes: u64) -> u64 {
        let Some(slack) = self.slack else { return distance_bytes };
        // Once the writers wait, the log grows no further, and has to go as it is.
        let capacity =
            if slack.bytes > 0 { slack.log_bytes + slack.bytes.unsigned_abs() } else { 0 };
        distance_bytes.min((capacity / DISTANCES_PER_DISK).max(slack.segment_bytes))
    }

    /// The log has grown enough for a checkpoint at `applied`.
    pub fn is_checkpoint_due(
        &self,
        policy: Policy<'_>,
        applied: LogIndex,
        is_between_logs: impl FnOnce() -> bool,
    ) -> bool {
        self.checkpoints.growth() >= self.distance_bytes(policy)
            && self.is_enabled(policy)
            && self.checkpoints.newest() < Some(applied)
            // After a restart, a host with its own files is given the logs from a checkpoint on.
            && (!self.host_files.exist() || is_between_logs())
    }

    /// An early checkpoint follows the snapshot, so that it causes no need for one.
    pub fn is_due_early(&self, policy: Policy<'_>, applied: LogIndex, after: LogIndex) -> bool {
        self.replay_mark > after
            && self.checkpoints.newest() <= Some(after)
            && self.checkpoints.newest() < Some(applied)
            && policy.catalog.index() >= Some(self.replay_mark)
            && self.follows_snapshots(policy)
    }

    /// A checkpoint would let the snapshot of an adoption be deleted.
    pub fn is_due_after_adoption(
        &self,
        policy: Policy<'_>,
        applied: LogIndex,
        after: LogIndex,
    ) -> bool {
        let adoption = self.uncompacted_adoption(policy, after);
        adoption.is_some_and(|it| self.host_files.newest_checkpoint() < Some(it))
            && applied > after
            && self.checkpoints.newest() < Some(applied)
            && policy.catalog.held().is_some()
    }

    pub fn checkpoint(&mut self, node: &mut Node, start: LogStart) -> Option<Write> {
        let write = node.checkpoint(start.clone())?;
        self.checkpoints.add_checkpoint(start.index, write.id);
        self.host_files.add_checkpoint(start);
        Some(write)
    }

    /// `None` if compaction cannot wait: its snapshot is overdue, or the disk would be nearly full at
    /// the next checkpoint.
    pub fn cycle(&self, policy: Policy<'_>, entries_after: LogIndex) -> Option<Cycle> {
        let need = self.need(policy, entries_after);
        let passed =
            need.map_or(0, |need| self.checkpoints.checkpoints_after(need).saturating_sub(1));
        let has_space = |bytes| need.is_none() || !self.has_less_slack_than(bytes);
        Cycle::new(passed as u64, self.checkpoints.growth(), self.distance_bytes(policy), has_space)
    }

    // Compaction.

    /// Neither a restart nor a snapshot needs the entries up to this index.
    pub fn limit(&self, policy: Policy<'_>, view: &View) -> LogIndex {
        let covered = if self.host_files.exist() {
            // A restart that replays an adoption may have to load its snapshot again.
            let (covered, epoch) =
                (self.host_files.covered(&self.own_partitions), policy.catalog.epoch());
            let has_passed = covered >= epoch.entry && !policy.recovery.is_superseded(epoch);
            if has_passed {
                covered
            } else {
                covered.min(epoch.first_index())
            }
        } else {
            policy.catalog.completed_index(view).unwrap_or_default()
        };
        // A wrong database outlasts a restart in its files or its snapshot, so the finding must too.
        let findings = [
            policy.database.trust().outvoted_at().filter(|_| self.host_files.exist()),
            // A follower may need the space in order to reach the leader's next record.
            view.check.only_record.filter(|_| !view.is_space_overdue),
        ];
        let covered =
            findings.into_iter().flatten().map(|it| LogIndex(it.0 - 1)).fold(covered, Ord::min);
        let retained = policy.retained(view);
        let retained = if self.is_nearly_full() { retained.required } else { retained.desired };
        retained.map_or(covered, |retained| retained.min(covered))
    }

    /// The latest checkpoint after `entries_after` up to which `is_unneeded` allows compaction.
    pub fn target(
        &self,
        policy: Policy<'_>,
        entries_after: LogIndex,
        is_unneeded: impl Fn(LogIndex) -> bool,
    ) -> Option<LogIndex> {
        let adoption = self.uncompacted_adoption(policy, entries_after);
        let early = self.checkpoints.newest().filter(|&index| {
            let shortens_replay = index < self.replay_mark && index <= self.unneeded;
            index > entries_after
                && (shortens_replay || adoption.is_some_and(|entry| index >= entry))
                && is_unneeded(index)
        });
        early.or_else(|| self.checkpoints.target(entries_after, is_unneeded))
    }

    /// How much of the log up to `furthest` a leader removes. `can_rebuild`: a snapshot source exists.
    pub fn retention(
        &self,
        furthest: LogIndex,
        laggards: Vec<Laggard>,
        can_rebuild: bool,
    ) -> Retention {
        let is_far_behind = |index| self.is_far_behind(index);
        let circumstances =
            Circumstances { is_nearly_full: self.is_nearly_full(), can_rebuild, is_far_behind };
        Retention::decide(furthest, laggards, circumstances)
    }

    /// The writers will soon have to wait, so the log is kept for nobody.
    pub fn is_nearly_full(&self) -> bool {
        self.has_less_slack_than(self.fitted(self.log_disk_bytes) / 2)
    }

    fn has_less_slack_than(&self, bytes: u64) -> bool {
        self.slack.is_some_and(|slack| slack.bytes.max(0).unsigned_abs() < bytes)
    }

    /// The log after `index` is much longer than compaction would normally leave it.
    pub fn is_far_behind(&self, index: LogIndex) -> bool {
        self.checkpoints.checkpoints_after(index) >= CHECKPOINTS_FOR_STOPPED
    }

    pub fn compact(&mut self, node: &mut Node, index: LogIndex, must_sync: bool) -> Option<Write> {
        let mut write = node.cut_behind(index)?;
        (write.must_sync, self.last_compaction) = (must_sync, write.id);
        self.checkpoints.compacted(index);
        self.host_files.compacted(index);
        Some(write)
    }
}
