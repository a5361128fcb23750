//! Moves entries between the Raft log, the components in `logs/`, and those who read them: the apply
//! workers, peers and backups.

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use crate::ids::{LogIndex, ProcessId, Term};
use crate::storage::disk::DiskError;
use crate::types::backup::{self, Holdings};
use crate::types::snapshot::SpillError;

use super::control::Control;
use super::group::{Phase, Replica};
use super::logs::memory::Usage;
use super::logs::retention::Rule;
use super::logs::streams::Streams;
use super::message::PeerMessage;
use super::node::Node;
use super::output::{Severity, WorkItem};
use super::payload::Payload;
use super::snapshot::{batches_per_request, Retained};

/// The size of a batch of entries for a peer.
const BATCH_BYTES: u64 = 1 << 20;

impl Replica {
    /// Appends are refused until callbacks have freed memory. Only callbacks that lag are a reason: what fills the log otherwise
    /// is a tail that was never committed, and only the leader's entries can replace it.
    pub(super) fn refuses_payload(&self) -> bool {
        let is_over = self.memory().is_full();
        if self.backlog.is_outpaced() && !self.leads() {
            return true;
        }
        let lags = || {
            self.backlog.is_blocked()
                || self.node().is_some_and(|n| self.held_index() < n.commit_index())
        };
        is_over && !self.leads() && lags()
    }

    /// The entries up to here are delivered, or are in the backlog and need not stay in memory.
    pub(super) fn held_index(&self) -> LogIndex {
        self.head().delivered_index()
    }

    pub(super) fn memory(&self) -> Usage {
        let log = self.node().map_or(0, |node| node.log().bytes());
        Usage::new(self.config.limits.log_memory_bytes, log, self.streams.unshared_bytes())
    }

    /// The log in memory is not needed through here.
    fn droppable_through(&self) -> LogIndex {
        let Some(node) = self.node() else { return LogIndex(0) };
        let own = self.held_index();
        match node.log().has_older() {
            // They are read when their turn has come.
            true if node.applies_from_disk() => node.persisted_and_committed(),
            true => own,
            false => self.retention.droppable().min(own),
        }
    }

    /// Drops from the log in memory what came in since the last time, oldest first, once it is nearly full.
    pub(super) fn make_room(&mut self) {
        let mut retained = self.retained();
        self.backlog.keep_after(retained.desired);
        if !self.memory().is_nearly_full() {
            return;
        }
        let (through, target) = (self.droppable_through(), self.memory().log_target());
        let elapsed_s = self.clock.now.millis_since(self.config.now) / 1_000;
        let others_load = self.snapshots.database().has_snapshots();
        let is_whole = |node: &Node| node.log().reaches_back_to_the_start();
        let was_whole = self.node().is_some_and(is_whole);
        while let Err(SpillError::Full(limit)) =
            self.drop_entries(through, target, retained.desired)
        {
            if retained.desired == retained.required {
                self.with_snapshots(|snapshots, view| snapshots.backlog_overflowed(&limit, view));
                break;
            }
            let text = format!("dropping entries that were kept for use with a snapshot: {limit}");
            self.remind("spill", "", Severity::Warning, text);
            retained.desired = retained.required;
            self.backlog.keep_after(retained.desired);
        }
        if was_whole && !self.node().is_some_and(is_whole) {
            let (severity, then) = if others_load {
                (Severity::Info, "must load a snapshot")
            } else {
                (
                    Severity::Warning,
                    "becomes a witness, which votes and keeps the log but has no database",
                )
            };
            let text = format!(
                "compacting the log in memory for the first time ({elapsed_s} s of history \
                 filled raft.log_memory_bytes): from now on, a replica that restarts without \
                 data {then}"
            );
            self.say(severity, text);
        }
    }

    /// The entries that must be spilled when they leave memory.
    fn retained(&self) -> Retained {
        let is_at_stake = self.memory().is_nearly_full() || self.backlog.has_spilled();
        if !is_at_stake || self.config.durable || !self.snapshots.database().has_snapshots() {
            return Retained::default();
        }
        self.snapshots.policy().retained(&self.snapshot_view())
    }

    /// Drops entries up to `through` until the log is smaller than `target` bytes.
    fn drop_entries(
        &mut self,
        through: LogIndex,
        target: usize,
        spill_after: Option<LogIndex>,
    ) -> Result<(), SpillError> {
        let Phase::Member(node) = &mut self.phase else { return Ok(()) };
        while let Some(entry) = node.log().oldest() {
            let index = LogIndex(entry.index);
            if node.log().bytes() < target || index > through {
                break;
            }
            if spill_after.is_some_and(|after| index > after) {
                self.backlog.spill(entry)?;
            }
            node.drop_through(index);
        }
        Ok(())
    }

    /// Called on each tick of a member.
    pub(super) fn keep_entries_for_refused(&mut self) {
        let droppable = self.retention.droppable();
        let (view, parts) = self.with_view();
        let Phase::Member(node) = parts.phase else { return };
        let after =
            parts.leading.and_then(|leading| leading.refused.update(node, droppable, &view));
        let Phase::Member(node) = &mut self.phase else { return };
        node.keep_after(after, || self.backlog.another_spill());
    }

    /// Of a leader: how far the log may be cut, by what the other databases have.
    pub(super) fn decide_droppable(&mut self) {
        if let (Phase::Member(node), Some(leading)) = (&self.phase, &mut self.leading) {
            leading.note_backlogs(node, &self.peers, self.snapshots.policy().sources);
        }
        // A witness takes no logs while it leads, and the last database may need all that is left.
        let Some(followers) = self.followers().filter(|_| self.has_database()) else { return };
        let node = followers.node;
        let dropped = LogIndex(node.log().first_in_memory() - 1);
        let (gone, is_full) =
            self.memory().pressure(node.log().has_older(), dropped, self.retention.droppable());
        let mut others = followers.standpoints();
        let rule = Rule::of(node, &mut others, &followers.view);
        let own = self.held_index();
        let Some(member) = self.retention.decide(own, &others, gone, is_full, rule, self.clock.now)
        else {
            return;
        };
        // On disk it loses nothing by that.
        if self.node().is_some_and(|node| !node.log().has_older()) {
            let text = format!(
                "no longer waiting for {member}, which has kept the log at its memory limit for \
                 {} ms; it becomes a witness if it needs a compacted entry",
                rule.patience_ms
            );
            self.say(Severity::Warning, text);
        }
    }

    /// The streams at the last entry that Raft has applied.
    pub(super) fn head(&self) -> &Streams {
        self.backlog.head().unwrap_or(&self.streams)
    }

    /// The entries after this index can be read locally.
    pub(super) fn entries_after(&self) -> LogIndex {
        self.node().map_or(LogIndex(0), |node| self.backlog.entries_after(node.log()))
    }

    /// Only the speed of the log callbacks limits the replay.
    pub(super) fn replays_locally(&self) -> bool {
        self.backlog.is_active()
            && !self.snapshots.policy().holds_delivery()
            && self.streams.applied() >= self.entries_after()
    }

    pub(super) fn can_replay(&self) -> bool {
        (self.replays_locally() || self.snapshots.has_fetched_entries())
            && self.node().is_some()
            && !self.backlog.is_postponed()
            && !self.workers_have_enough()
    }

    /// Delivers one batch of the backlog.
    pub(super) fn replay_backlog(&mut self) {
        if !self.can_replay() {
            return;
        }
        let entries = self.snapshots.take_fetched_entries().unwrap_or_else(|| self.read_backlog());
        let mut result = entries.iter().try_for_each(|entry| self.replay_entry(entry));
        if let Some(head) = self.backlog.head().filter(|h| h.applied() == self.streams.applied()) {
            if result.is_ok() && head.starts() == self.streams.starts() {
                self.backlog.end();
            } else {
                result = result.and(Err("the snapshot's slots do not match the log".to_owned()));
            }
        }
        if let Err(reason) = result {
            self.drop_database(&reason);
        }
        self.with_snapshots(|_, _| ());
    }

    fn read_backlog(&mut self) -> Vec<Entry> {
        let range = (self.streams.applied(), self.head().applied());
        let Some(node) = self.node().filter(|_| range.0 < range.1) else { return Vec::new() };
        let read = self.backlog.read(node.log(), range, self.config.limits.committed_bytes);
        read.unwrap_or_else(|error| {
            let text = format!("cannot read the entries after {}: {error}", range.0);
            if DiskError::is_passing(&error) {
                self.backlog.set_postponed(true);
                self.remind("backlog", "", Severity::Warning, format!("{text}; retrying"));
            } else {
                self.stop(text);
            }
            Vec::new()
        })
    }

    fn replay_entry(&mut self, entry: &Entry) -> Result<(), String> {
        // An earlier entry of the batch may have superseded the database.
        if !self.backlog.is_active() {
            return Ok(());
        }
        let (index, term) = (LogIndex(entry.index), Term(entry.term));
        let (last_index, last_term) = self.streams.last_applied();
        if index.0 != last_index.0 + 1 || term < last_term {
            return Err(format!("entry {index} of term {term} does not follow entry {last_index}"));
        }
        self.streams.begin_entry(index, term);
        self.backlog.replayed(entry.data.len());
        if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
            // The entry may be a small part of a large buffer, which a slow worker would keep alive.
            let data = Bytes::copy_from_slice(&entry.data);
            let payload = Payload::parse(&data).map_err(|e| format!("entry {index}: {e}"))?;
            self.replay_payload(payload, index)?;
        }
        while let Some(outcome) = self.backlog.take_outcome_through(index) {
            if !outcome.committed {
                self.report_lost(outcome);
            }
        }
        Ok(())
    }

    fn replay_payload(&mut self, payload: Payload, index: LogIndex) -> Result<(), String> {
        if let Payload::Control(body) = &payload {
            // Raft has not applied the entries that came from a peer.
            if let Ok(Control::Adopt(adopted)) = Control::decode(body) {
                self.with_snapshots(|snapshots, view| snapshots.adoption_logged(adopted, view));
            }
        } else if let Some(mut delivery) = self.streams.apply(payload, self.origin(), false)? {
            delivery.executed_here &= !self.backlog.was_reloaded(index);
            self.out.deliveries.push(WorkItem::Deliver(delivery));
        }
        Ok(())
    }

    /// Stops delivering until the host has loaded a snapshot.
    pub(super) fn drop_database(&mut self, reason: &str) {
        if self.streams.is_complete() {
            let seen_through = self.streams.applied();
            let head = self.abandon_backlog();
            self.streams.skip_to(head.as_ref());
            self.database_dropped(seen_through, reason);
        }
    }

    /// The host will not get the backlog, so its own logs in it count as lost.
    pub(super) fn abandon_backlog(&mut self) -> Option<Streams> {
        let (head, outcomes) = self.backlog.end()?;
        outcomes.for_each(|outcome| self.report_lost(outcome));
        Some(head)
    }

    pub(super) fn database_dropped(&mut self, seen_through: LogIndex, reason: &str) {
        self.leadership.never_comes();
        self.with_snapshots(|snapshots, view| {
            snapshots.database_dropped(seen_through, reason, view)
        });
    }

    /// Answers a peer that lacks the entries after its snapshot.
    pub(super) fn send_entries(&mut self, to: ProcessId, mut after: LogIndex) {
        let Some(lineage) = self.node().map(|node| node.lineage().id) else { return };
        let available = self.entries_after()..self.head().applied();
        for _ in 0..batches_per_request(self.round_trip_ms()) {
            let Some(node) = self.node().filter(|_| available.contains(&after)) else { break };
            match self.backlog.read(node.log(), (after, available.end), BATCH_BYTES) {
                Ok(entries) => {
                    after.0 += entries.len() as u64;
                    self.send(to, PeerMessage::Entries(lineage, entries));
                }
                Err(error) => {
                    let text = format!("cannot read the entries after {after} for {to}: {error}");
                    return self.remind("entries", "", Severity::Warning, text);
                }
            }
        }
        self.send(to, PeerMessage::Entries(lineage, Vec::new()));
    }

    /// What a backup can read here. `None` until the replica is a member of a shard.
    pub fn holdings(&self) -> Option<Holdings> {
        let node = self.node()?;
        Some(Holdings {
            lineage: node.lineage().id,
            partitions: self.config.partitions.clone(),
            entries_after: self.entries_after(),
            // Raft's commit index may be ahead of the entries that have reached the log.
            commit: self.head().applied(),
            snapshot: self.snapshots.policy().catalog.current().map(|it| it.manifest.clone()),
        })
    }

    /// One batch of the committed entries of `lineage` that follow `after`.
    ///
    /// # Errors
    /// The next entry is not here, or cannot be read.
    pub fn committed_entries(&self, lineage: u64, after: LogIndex) -> Result<Vec<Entry>, String> {
        let node = self.node().filter(|node| node.lineage().id == lineage);
        let node = node.ok_or("the replica has left the shard of which the backup was begun")?;
        if !(self.entries_after()..self.head().applied()).contains(&after) {
            return Err(format!(
                "the entries after {after} have been compacted meanwhile; try again"
            ));
        }
        let entries =
            self.backlog.read(node.log(), (after, self.head().applied()), backup::BATCH_BYTES);
        entries.map_err(|error| format!("cannot read the entries after {after}: {error}"))
    }
}
