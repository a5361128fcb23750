//! Connects `Replica` to the components in `snapshot/`: builds their view, passes inputs on and
//! carries out their actions.

use crate::ids::{Level, LogIndex, PartitionId, ProcessId, Slot};
use crate::types::snapshot::{DatabaseState, HostProfile, RefusalKind, SnapshotEvent};

use super::control::Control;
use super::group::{Phase, Replica};
use super::message::PeerMessage;
use super::output::{Event, Severity};
use super::payload::encode_control;
use super::snapshot::{Action, Snapshots, View};

impl Replica {
    /// Sets the host's snapshot callbacks and declarations.
    pub fn set_host_profile(&mut self, host: HostProfile) {
        self.snapshots.set_host(host);
    }

    /// Reports the result of an [`Event::Snapshot`].
    pub fn snapshot_event(&mut self, event: SnapshotEvent) {
        self.with_snapshots(|snapshots, view| snapshots.handle_event(event, view));
    }

    /// Reports that one or more logs were not accepted.
    pub fn log_refused(&mut self, kind: RefusalKind) {
        self.with_snapshots(|snapshots, view| snapshots.log_refused(kind, view));
    }

    /// Starts the operator's snapshot command. The status shows its result.
    ///
    /// # Errors
    /// The reason why it cannot start.
    pub fn request_snapshot(&mut self, adopt: bool) -> Result<(), String> {
        self.snapshots.policy().check_request(adopt, &self.snapshot_view())?;
        if adopt && !self.node().is_some_and(|node| self.view().all_support(node, Level::ADOPTION))
        {
            return Err(format!(
                "adoption needs {} on every member; start and upgrade all replicas, and remove \
                 raft.level_max",
                Level::ADOPTION
            ));
        }
        self.with_snapshots(|snapshots, view| snapshots.request_snapshot(adopt, view));
        Ok(())
    }

    /// Reports the size of the log on disk since its last checkpoint.
    pub fn set_log_on_disk(&mut self, bytes: u64) {
        if self.node().is_some_and(|node| node.has_written(self.compaction.last_write())) {
            self.compaction.set_log_bytes(bytes);
        }
    }

    /// Reports that the host's own files contain the logs of `partition` through `slot`.
    pub fn set_persisted(&mut self, partition: PartitionId, slot: Slot) {
        self.host_files.set_persisted(partition, slot);
    }

    /// The host's database has all logs, apart from those on their way to it.
    pub(super) fn has_database(&self) -> bool {
        self.streams.is_complete() && !self.snapshots.policy().loader.is_active()
    }

    /// A snapshot is being installed, or the entries after it are being replayed.
    pub(super) fn is_loading(&self) -> bool {
        !self.has_database()
            && self.snapshots.policy().database_state(&self.snapshot_view())
                == DatabaseState::Loading
    }

    fn has_all_partitions(&self) -> bool {
        self.config.own_partitions.len() == self.config.partitions.len()
    }

    fn compacts_by_snapshot(&self) -> bool {
        self.config.durable
            && self.snapshots.database().has_snapshots()
            && self.has_all_partitions()
            && !self.host_files.exist()
    }

    pub(super) fn snapshot_view(&self) -> View {
        let (node, entries_after) = (self.node(), self.entries_after());
        let compacts_by_snapshot = self.compacts_by_snapshot();
        let need = self.compaction.need(self.snapshots.policy().catalog.index(), entries_after);
        View {
            now: self.moment(),
            me: self.config.me,
            lineage: node.map_or(0, |node| node.lineage().id),
            round_trip_ms: self.round_trip_ms(),
            leader: if self.leads() { Some(self.config.me) } else { self.leader_process() },
            is_transferring: self.transfer.is_active(),
            is_retired: node.is_none() || !self.takes_part(),
            is_durable: self.config.durable,
            has_all_partitions: self.has_all_partitions(),
            applied: self.head().applied(),
            entries_after,
            entry_bytes: node.map_or(0, |node| node.log().average_entry_bytes()),
            cursor: self.backlog.is_active().then(|| self.streams.applied()),
            has_gap: !self.streams.is_complete(),
            // A fragmented log is counted only when its last fragment has left the intake.
            has_undecided_logs: self.undecided_logs() > 0 || !self.outbox.is_queue_empty(),
            workers_are_idle: self.streams.is_idle(),
            compacts_by_snapshot,
            compaction_need: need.filter(|_| compacts_by_snapshot),
        }
    }

    /// Gives the snapshot components an input and carries out the actions that follow from it.
    pub(super) fn with_snapshots<T>(
        &mut self,
        input: impl FnOnce(&mut Snapshots, &View) -> T,
    ) -> T {
        let (view, had_database) = (self.snapshot_view(), self.has_database());
        let result = input(&mut self.snapshots, &view);
        self.run_snapshot_actions();
        self.snapshots.poll(&self.snapshot_view());
        self.run_snapshot_actions();
        self.snapshots.advertise(&self.snapshot_view());
        self.run_snapshot_actions();
        if self.has_database() != had_database {
            self.announce_standing();
            self.observe();
        }
        result
    }

    pub(super) fn run_snapshot_actions(&mut self) {
        while let Some(action) = self.snapshots.next_action() {
            match action {
                Action::Send(to, message) => {
                    self.note_transfer_step(to, &message, true);
                    self.send(to, message);
                }
                Action::Task(task) => self.out.events.push(Event::Snapshot(task)),
                Action::Work(item) => self.out.deliveries.push(item),
                Action::Log(severity, text) => self.say(severity, text),
                Action::Warn(subject, text) => {
                    // Another cause is news; the same cause with other numbers is not.
                    let cause = text.replace(|c: char| c.is_ascii_digit(), "");
                    self.remind(subject, cause, Severity::Warning, text);
                }
                Action::BeginBacklog => self.backlog.begin(&mut self.streams),
                Action::DropDatabase => self.drop_database("the database is being replaced"),
                Action::DeliverFrom(start) => {
                    self.backlog.begin_after_load(&mut self.streams);
                    self.streams.rewind(&start);
                }
                Action::SendEntries(to, after) => self.send_entries(to, after),
                Action::CloseOpenLogs => self.outbox.close_open_logs(),
                Action::ProposeAdoption(index) => self.propose_adoption(index),
            }
        }
    }

    pub(super) fn on_snapshot_message(&mut self, from: ProcessId, message: PeerMessage) {
        let Some(own) = self.node().map(|node| node.lineage().id) else { return };
        if self.peers.get(from).is_none_or(|peer| peer.is_foreign_to(own)) {
            return;
        }
        self.note_transfer_step(from, &message, false);
        self.with_snapshots(|snapshots, view| match message {
            PeerMessage::State(number, step) => snapshots.handle_step(from, number, step, view),
            PeerMessage::Snapshot(lineage, message) if lineage == own => {
                snapshots.handle_message(from, *message, view);
            }
            PeerMessage::Entries(lineage, entries) if lineage == own => {
                snapshots.handle_entries(from, entries, view);
            }
            _ => {}
        });
    }

    pub(super) fn tick_snapshots(&mut self) {
        let Some(lineage) = self.node().map(|node| node.lineage().id) else { return };
        let (mut current, mut level2) = (Vec::new(), Vec::new());
        let has_snapshots = self.snapshots.database().has_snapshots();
        for (process, peer) in self.peers.connected().filter(|_| has_snapshots) {
            let (Some(levels), Some(standing)) = (peer.levels, &peer.standing) else { continue };
            let has_database = !standing.is_witness && !standing.leaving && !standing.blank;
            match levels.max.min(self.config.levels.max) {
                _ if peer.member_in(lineage).is_none() => {}
                level if level >= Level::SNAPSHOTS => current.push(process),
                _ if has_database && levels.know(Level::HOST_STATE) => level2.push(process),
                _ => {}
            }
        }
        self.backlog.set_postponed(false);
        self.with_snapshots(|snapshots, view| snapshots.set_peers(&current, level2, view));
        self.compact_log();
    }

    /// Called after each applied entry, because a save starts where no fragmented log is open.
    pub(super) fn save_if_due(&mut self) {
        let policy = self.snapshots.policy();
        let is_due = policy.saver.pending().is_some()
            && self.streams.is_between_logs()
            && policy.may_start_save(&self.snapshot_view());
        if let Some(start) = is_due.then(|| self.log_start()).flatten() {
            self.backlog.begin(&mut self.streams);
            self.with_snapshots(|snapshots, view| snapshots.start_save(start, view));
        }
    }

    fn propose_adoption(&mut self, index: LogIndex) {
        let is_possible = index <= self.head().applied()
            && self.node().is_some_and(|node| self.view().all_support(node, Level::ADOPTION));
        let origin = self.origin();
        let (Phase::Member(node), Some(leading)) = (&mut self.phase, &mut self.leading) else {
            return;
        };
        let entries = [
            encode_control(origin, &Control::encode_level(Level::ADOPTION)),
            encode_control(origin, &Control::encode_adoption(index)),
        ];
        if is_possible && leading.adopted < index && node.propose(entries.into_iter()).is_some() {
            leading.adopted = index;
        }
    }

    fn compacts(&self) -> bool {
        let has_basis =
            self.compacts_by_snapshot() || self.config.durable && self.host_files.exist();
        has_basis && self.takes_part()
    }

    /// The first checkpoint is near, so the level that it needs should be raised.
    pub(super) fn will_compact(&self) -> bool {
        self.compacts() && self.compaction.growth() >= self.config.limits.log_disk_bytes / 2
    }

    pub(super) fn checkpoint_if_due(&mut self) {
        let log_disk_bytes = self.config.limits.log_disk_bytes;
        if self.compaction.growth() < log_disk_bytes || !self.compacts() {
            return;
        }
        let index = self.head().applied();
        let distance = log_disk_bytes.max(self.snapshots.policy().catalog.bytes());
        let Some(allowance) = self.compaction.checkpoint_allowance(index, distance) else { return };
        // After a restart, a host with its own files is given the logs from a checkpoint on.
        if self.host_files.exist() && !self.head().is_between_logs() {
            return;
        }
        let start = self.log_start().filter(|start| start.level >= Level::LOG_STARTS);
        let (Some(start), Some(node)) = (start, self.node_mut()) else { return };
        let Some(write) = node.checkpoint(start.clone(), allowance) else { return };
        let rewritten = write.entries.iter().map(|entry| entry.data.len() as u64).sum();
        self.compaction.add_checkpoint(index, write.id, rewritten);
        self.host_files.add_checkpoint(start);
        self.out.writes.push(write);
    }

    fn compact_log(&mut self) {
        if !self.compacts() {
            return;
        }
        let covered = if self.host_files.exist() {
            self.host_files.covered(&self.config.own_partitions)
        } else {
            self.snapshots.policy().catalog.index().unwrap_or_default()
        };
        let view = self.snapshot_view();
        let retained = self.snapshots.policy().retained(&view).desired.unwrap_or(covered);
        let delivered = self.retention.droppable().min(self.streams.delivered_index());
        let limit = covered.min(retained).min(delivered);
        let is_unneeded = |index: LogIndex| index <= limit && self.followers_have(index);
        let Some(index) = self.compaction.target(view.entries_after, is_unneeded) else { return };
        if let Some(write) = self.node_mut().and_then(|node| node.cut_behind(index)) {
            self.compaction.compacted(index);
            self.out.writes.push(write);
            self.say(Severity::Info, format!("compacted the log up to entry {index}"));
        }
    }

    /// No follower that this replica leads and has heard recently needs the entries up to `index`.
    fn followers_have(&self, index: LogIndex) -> bool {
        let Some(followers) = self.followers() else { return true };
        let has = |member| followers.node.progress(member).is_some_and(|it| it.matched >= index.0);
        followers.standpoints().iter().all(|other| !other.is_awaited || has(other.member))
    }

    /// Compares the slots that the host claimed at its start with the end of the shard's log.
    pub(super) fn check_host_files(&mut self) {
        let Some(node) = self.node().filter(|_| self.host_files.has_unchecked_claim()) else {
            return;
        };
        if node.leader().is_some() && self.sees_a_majority() {
            let lineage = node.lineage().id;
            let members = self.peers.connected().filter(|(_, p)| p.member_in(lineage).is_some());
            let log_ends = members.filter_map(|(_, peer)| Some(peer.standing.as_ref()?.log_end));
            self.host_files.set_shard_log_end(log_ends.fold(node.log_end(), Ord::max));
        }
        let head = self.backlog.head().unwrap_or(&self.streams);
        let (index, term) = head.last_applied();
        if let Err(text) = self.host_files.check_claim((term, index), || head.starts()) {
            self.say(Severity::Error, text);
            self.drop_database("the host's files do not match the log");
        }
    }

    /// The log now starts after entries that the host was not given.
    pub(super) fn report_gap(&mut self, index: LogIndex) {
        let policy = self.snapshots.policy();
        let (severity, text) = if policy.catalog.is_verifying() {
            let text = "the host gets logs once it has loaded the stored snapshot";
            (Severity::Info, format!("the log is compacted up to entry {index}; {text}"))
        } else if policy.database.may_load() {
            let text = "this process is a witness for now, until its host has loaded a snapshot";
            (Severity::Warning, format!("{text}: the log is compacted up to entry {index}"))
        } else {
            let text = format!(
                "this process is a witness from now on: the others have compacted the log up to \
                 entry {index}, so its database is incomplete. It votes and keeps the log, but \
                 its host gets no logs and never leads"
            );
            (Severity::Warning, text)
        };
        self.say(severity, text);
    }
}
