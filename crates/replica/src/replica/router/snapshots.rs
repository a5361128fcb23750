//! Routes events to the components in `snapshot/`, and carries out their actions.

use raft::eraftpb::Entry;

use super::Replica;
use crate::ids::{LogIndex, PartitionId, ProcessId, Slot};
use crate::replica::config::majority_of;
use crate::replica::control::Control;
use crate::replica::host::Host;
use crate::replica::log_start::LogStart;
use crate::replica::logs::held::Marker;
use crate::replica::message::PeerMessage;
use crate::replica::node::Node;
use crate::replica::output::{Event, Severity};
use crate::replica::reads;
use crate::replica::replication::windows;
use crate::replica::snapshot::{Action, Laggard, Snapshots, View};
use crate::types::backup::Holdings;
use crate::types::read::ReadError;
use crate::types::snapshot::{
    DatabaseState, Epoch, Provenance, RefusalKind, SaveAbility, SnapshotEvent, SnapshotId,
    SnapshotMessage,
};

/// The first call, and one for each of the changes that `mod.rs` lists.
const NESTED_CALLS_MAX: u8 = 4;

impl Replica {
    // The inputs from the runtime.

    /// Reports the result of an [`Event::Snapshot`].
    pub fn snapshot_event(&mut self, event: SnapshotEvent) {
        self.with_snapshots(|snapshots, host, view| snapshots.handle_event(host, event, view));
    }

    /// Reports that one or more logs were not accepted.
    pub fn log_refused(&mut self, kind: RefusalKind) {
        self.with_snapshots(|snapshots, host, view| snapshots.log_refused(host, kind, view));
    }

    /// Whether some replica could save now without the shard's clients noticing.
    pub fn can_save_unnoticed(&self) -> bool {
        self.policy().any_saves_unnoticed(&self.snapshot_view())
    }

    /// Starts the operator's snapshot command. The status shows its result.
    ///
    /// # Errors
    /// The reason why it cannot start.
    pub fn request_snapshot(&mut self, adopt: bool) -> Result<(), String> {
        self.policy().check_request(adopt, &self.snapshot_view())?;
        self.with_snapshots(|snapshots, host, view| snapshots.request_snapshot(host, adopt, view));
        Ok(())
    }

    /// Reports the size of the log on disk since its last checkpoint.
    pub fn set_log_on_disk(&mut self, bytes: u64) {
        self.phase.node().into_iter().for_each(|node| self.compactor.set_log_bytes(node, bytes));
    }

    /// Reports that the host's own files contain the logs of `partition` through `slot`.
    pub fn set_persisted(&mut self, partition: PartitionId, slot: Slot) {
        self.compactor.set_persisted(partition, slot);
    }

    /// Reports how large the host expects a snapshot to be.
    pub fn set_snapshot_bytes(&mut self, bytes: u64) {
        self.snapshots.set_expected_bytes(bytes);
    }

    /// Whether the host's database can have every log. `None` until that is known, because an empty
    /// replica may have to start after logs that the others have dropped.
    pub fn has_all_logs(&self) -> Option<bool> {
        let node = self.node()?;
        let misses_logs = self.is_obsolete() || !self.has_database();
        (misses_logs || node.commit_index() > LogIndex(0)).then_some(!misses_logs)
    }

    /// What a backup can read here. `None` until the replica is a member of a shard.
    pub fn holdings(&self) -> Option<Holdings> {
        let policy = self.policy();
        let stored =
            policy.catalog.current().filter(|_| !policy.doubt().has_discredited_snapshot());
        Some(Holdings {
            lineage: self.lineage_id()?,
            partitions: self.config.partitions.clone(),
            entries_after: self.entries_after(),
            // Raft's commit index may be ahead of the entries that have reached the log.
            commit: self.dispatcher.head().applied(),
            snapshot: stored.map(|it| it.manifest.clone()),
        })
    }

    /// Asks the leader to confirm its commit index. Returns a number for [`Self::confirmed_commit`].
    pub fn confirm_commit(&mut self, timeout_ms: u64) -> u64 {
        self.clock.mark_active();
        self.barriers.start_probe(self.clock.moment().plus_millis(timeout_ms))
    }

    /// A commit index that a quorum has confirmed since that request, once there is one.
    ///
    /// # Errors
    /// This replica cannot ask the leader.
    pub fn confirmed_commit(&self, request: u64) -> Result<Option<LogIndex>, ReadError> {
        let obstacle = reads::index_obstacle(&self.view());
        obstacle.map_or(Ok(self.barriers.probed_index(request)), Err)
    }

    /// The last entry that a backup would include. `None` while the replica is still fetching the
    /// snapshot, or the entries, that precede its Raft log.
    pub fn backup_reach(&self) -> Option<LogIndex> {
        let (policy, view) = (self.policy(), self.snapshot_view());
        let is_complete = policy.is_log_whole(&view) || policy.has_restart_point(&view);
        if !is_complete && !self.has_database() && policy.expects_load(&view) {
            return None;
        }
        // A data directory has the entries even if a slow host holds up the dispatcher.
        Some(if view.is_durable {
            self.node()?.commit_index()
        } else {
            self.dispatcher.head().applied()
        })
    }

    /// Whether a backup may meet timestamps or takeovers.
    pub fn has_timed_entries(&self) -> bool {
        self.host.uses_watermark() || !self.dispatcher.committed().is_empty()
    }

    /// One batch of the committed entries of `lineage` that follow `after`.
    ///
    /// # Errors
    /// The next entry is not here, or cannot be read.
    pub fn committed_entries(
        &mut self,
        lineage: u64,
        after: LogIndex,
    ) -> Result<Vec<Entry>, String> {
        self.snapshots.backup_continues(after, &self.snapshot_view());
        let node = self.node().filter(|node| node.lineage().id == lineage);
        let node = node.ok_or("the replica has left the shard since the backup began")?;
        // A slow host holds up the dispatcher, but not an archive.
        let through = node.commit_index().min(LogIndex(node.log().last()));
        self.history.read_for_backup(node.log(), (after, through))
    }

    // The database.

    /// The host's database has all logs, apart from those on their way to it.
    pub(super) fn has_database(&self) -> bool {
        self.dispatcher.streams().is_complete() && !self.policy().loader.is_active()
    }

    /// A snapshot is being installed, or the entries after it are being replayed.
    pub(super) fn is_loading(&self) -> bool {
        !self.has_database() && self.database_state() == DatabaseState::Loading
    }

    /// The state of the host's database.
    pub fn database_state(&self) -> DatabaseState {
        self.policy().database_state(&self.snapshot_view())
    }

    /// Stops delivering until the host has loaded a snapshot.
    pub(super) fn drop_database(&mut self, reason: &str) {
        if self.dispatcher.streams().is_complete() {
            let seen_through = self.dispatcher.streams().applied();
            self.give_up_undo(reason);
            let has_lost = self.dispatcher.stop_delivering(&mut self.out);
            self.note_loss(has_lost);
            self.database_dropped(seen_through, reason);
        }
    }

    pub(super) fn database_dropped(&mut self, seen_through: LogIndex, reason: &str) {
        self.host.database_dropped();
        self.replay_meter.reset();
        self.with_snapshots(|snapshots, _, view| {
            snapshots.database_dropped(seen_through, reason, view)
        });
    }

    /// Compares the slots that the host claimed at its start with the end of the shard's log.
    pub(super) fn check_host_files(&mut self) {
        let Some(node) = self.phase.node().filter(|_| self.compactor.has_unchecked_claim()) else {
            return;
        };
        let knows_log_end = node.leader().is_some() && self.sees_a_majority();
        let log_end = knows_log_end.then(|| self.peers.furthest_log_end(node));
        let head = self.dispatcher.head();
        if let Err(text) =
            self.compactor.check_claim(log_end, head.last_applied(), || head.starts())
        {
            self.log(Severity::Error, text);
            self.drop_database("the host's files do not match the log");
        }
    }

    // Snapshots.

    pub(super) fn snapshot_view(&self) -> View {
        let (node, entries_after, impediments) =
            (self.node(), self.entries_after(), self.impediments());
        let (policy, streams) = (self.policy(), self.dispatcher.streams());
        let leader = if self.leads() { Some(self.config.me) } else { self.leader_process() };
        View {
            now: self.clock.moment(),
            me: self.config.me,
            lineage: self.lineage_id().unwrap_or(0),
            term: node.map(Node::term).unwrap_or_default(),
            round_trip_ms: self.peers.round_trip_ms(),
            leader,
            is_about_to_lead: self.leads() && impediments.is_about_to_lead(),
            transferred_from: self
                .trimmer
                .predecessor()
                .filter(|_| node.is_some_and(|it| self.election.is_transfer(it.term()))),
            has_leader_with_database: self.has_leader_with_database(),
            is_only_candidate: impediments.is_only_candidate(),
            is_candidate_too_old: policy.catalog.candidate().is_some_and(|id| self.is_too_old(id)),
            peers: self.peers.all().count(),
            last_index: node.map_or(LogIndex(0), |node| node.last_index()),
            is_transferring: self.transfer.is_active(),
            is_retired: node.is_none() || !self.takes_part(),
            is_durable: self.config.durable,

            has_all_partitions: self.config.has_all_partitions(),
            applied: self.dispatcher.head().applied(),
            applied_term: self.dispatcher.head().last_applied().1,
            synced_commit: node
                .map_or(LogIndex(0), Node::synced_commit)
                .min(self.dispatcher.head().applied()),
            processed: self.dispatcher.processed_index(),
            entries_after,
            entry_bytes: node.map_or(0, |node| node.log().average_entry_bytes()),
            fetched_bytes_per_ms: self.config.limits.fetched_bytes_per_ms,
            cursor: self.dispatcher.backlog().is_active().then(|| streams.applied()),
            has_gap: !streams.is_complete(),
            is_host_ahead: streams.is_host_ahead(),
            // A fragmented log is counted only when its last fragment has left the intake.
            has_undecided_logs: self.undecided_logs() > 0 || self.outbox.has_queued_logs(),
            awaits_watermark: self.dispatcher.held().has_save() && !self.dispatcher.lags(),
            workers_are_idle: streams.is_idle(),
            workers_have_own_logs: streams.holds_own_logs(),
            reached: streams.reached_index(),
            is_stuck: self.is_stuck(),
            is_stuck_within_log: self.is_stuck() && !self.dispatcher.head().is_between_logs(),
            is_host_lagging: self.own_progress.progress().delivery().is_lagging(),
            is_checking: self.checks.is_active(),
            check: self.check_effects(),
            compacts_by_snapshot: self.compactor.follows_snapshots(policy),
            has_host_files: self.compactor.has_host_files(),
            is_snapshot_spare: node
                .is_some_and(|node| self.compactor.is_snapshot_spare(policy, node, entries_after)),
            compaction_need: self.compactor.need(policy, entries_after),
            cycle: self
                .compactor
                .cycle(policy, entries_after)
                .filter(|_| !self.judgement.is_damaged()),
            is_short_of_space: self.space_wait().is_some(),
            is_nearly_full: self.compactor.is_nearly_full(),
            is_space_overdue: self.judgement.is_space_overdue(),
            is_filled_by_log: self.is_filled_by_log(),
            will_drop_entries: self.will_drop_entries(),
        }
    }

    /// Gives the snapshot components an input and carries out the actions that follow from it.
    pub(super) fn with_snapshots<T>(
        &mut self,
        input: impl FnOnce(&mut Snapshots, &mut Host, &View) -> T,
    ) -> T {
        self.snapshot_calls += 1;
        debug_assert!(self.snapshot_calls <= NESTED_CALLS_MAX, "the router's cycle does not end");
        let (view, had_database) = (self.snapshot_view(), self.has_database());
        let result = input(&mut self.snapshots, &mut self.host, &view);
        self.run_snapshot_actions();
        if self.has_foreign_snapshot() {
            self.snapshots.discard_foreign();
            self.run_snapshot_actions();
        }
        let view = self.snapshot_view();
        self.snapshots.poll(&mut self.host, &view);
        self.run_snapshot_actions();
        let view = self.snapshot_view();
        self.poll_pause(self.snapshots.requests_pause(&self.host, &view));
        self.snapshots.advertise(&self.host, &view);
        self.run_snapshot_actions();
        if self.has_database() != had_database {
            self.announce_standing();
            self.observe_role();
        }
        self.snapshot_calls -= 1;
        result
    }

    /// Lets the snapshot components react to a change in their view.
    pub(super) fn poll_snapshots(&mut self) {
        self.with_snapshots(|_, _, _| ());
    }

    pub(super) fn run_snapshot_actions(&mut self) {
        while let Some(action) = self.snapshots.next_action() {
            match action {
                Action::Send(to, message) => {
                    self.count_snapshot_step(to, &message, windows::Direction::Sent);
                    self.send(to, message);
                }
                Action::Task(task) => self.out.events.push(Event::Snapshot(task)),
                Action::ResetReplayFloor => self.dispatcher.reset_floor(),
                Action::Work(item) => self.out.deliveries.push(item),
                Action::Log(severity, text) => self.log(severity, text),
                Action::Milestone(milestone) => self.reach(milestone),
                Action::Warn(subject, text) => self.warn(subject, text),
                Action::BeginBacklog => self.dispatcher.begin_backlog(),
                Action::DropDatabase => self.drop_database("the database is being replaced"),
                Action::SkipTo(index) => self.skip_to(index),
                Action::DeliverFrom(start) => {
                    self.compactor.host_files_replaced(&start);
                    self.checks.database_replaced();
                    self.dispatcher.rewind(&start);
                }
                Action::SyncCommit(index) => {
                    self.out
                        .writes
                        .extend(self.phase.node_mut().and_then(|it| it.sync_commit(index)));
                }
                Action::SendEntries(to, after) => self.set_answer_cursor(to, Some(after)),
                Action::SendGapEntries(to, entries) => self.send_gap_entries(to, entries),
                Action::CloseOpenLogs => self.outbox.close_open_logs(),
                Action::ProposeAdoption(id, holders) => self.propose_adoption(id, &holders),
            }
        }
    }

    pub(super) fn on_snapshot_message(&mut self, from: ProcessId, mut message: PeerMessage) {
        let Some(own) = self.lineage_id() else { return };
        if self.peers.get(from).is_none_or(|peer| peer.is_foreign_to(own)) {
            return;
        }
        self.count_snapshot_step(from, &message, windows::Direction::Received);
        if let PeerMessage::Snapshot(_, body) = &mut message
            && let SnapshotMessage::Advert(advert) = &mut **body
        {
            self.note_advert(from);
            // An adoption gives way to a peer that can save, and this one never will.
            if self.policy().adoption.is_some() && self.awaits_log_start(from) {
                advert.ability = SaveAbility::Unable;
            }
        }
        self.with_snapshots(|snapshots, host, view| match message {
            PeerMessage::State(number, step) => snapshots.handle_step(from, number, step, view),
            PeerMessage::Snapshot(lineage, message) if lineage == own => {
                snapshots.handle_message(host, from, *message, view);
            }
            PeerMessage::Entries(lineage, entries) if lineage == own => {
                snapshots.handle_entries(from, entries, view);
            }
            _ => {}
        });
    }

    fn count_snapshot_step(
        &mut self,
        peer: ProcessId,
        step: &PeerMessage,
        way: windows::Direction,
    ) {
        let (bounds, now) = (self.config.limits.window_bounds(), self.clock.moment());
        let Some(peer) = self.peers.connected_mut(peer) else { return };
        match (step, way) {
            (PeerMessage::State(number, step), _) => {
                windows::snapshot_step(peer, (*number, step), way, bounds, now);
            }
            (PeerMessage::Snapshot(_, message), windows::Direction::Received) => {
                if let SnapshotMessage::FetchEntries(after) = **message {
                    peer.flow.entries_requested(after, now);
                }
            }
            _ => {}
        }
    }

    /// Called on each tick of a member.
    pub(super) fn tick_snapshots(&mut self) {
        let Some(lineage) = self.lineage_id() else { return };
        let members = self.peers.connected().filter(|(_, it)| it.member_in(lineage).is_some());
        let partners = Vec::from_iter(members.filter(|_| self.host.uses_backlog()).map(|it| it.0));
        self.dispatcher.allow_retry();
        let stalled = self.followers().map(|followers| {
            let laggards = followers.lacking(self.dispatcher.head().applied());
            let is_stalled =
                |it: &&Laggard| it.has_stopped || self.is_peer_short_of_space(it.process);
            laggards.iter().filter(is_stalled).map(|it| it.process).collect()
        });
        self.snapshots.set_stalled_peers(&self.host, stalled);
        self.with_snapshots(|snapshots, _, view| snapshots.set_peers(&partners, view));
        self.compact_log();
        self.warn_of_unreported_files();
    }

    fn warn_of_unreported_files(&mut self) {
        let overdue = self.compactor.overdue_report(self.dispatcher.delivered_index());
        if let Some((partition, slot)) = overdue
            && self.has_database()
        {
            let text = format!(
                "the log on disk cannot be compacted, because the host has reported its own files \
                 only through slot {slot} of partition {partition}; call set_persisted whenever \
                 they are durable, or the disk will fill up"
            );
            self.warn("unreported files", text);
        }
    }

    /// Called after each applied entry, because a save starts where no fragmented log is open.
    pub(super) fn save_if_due(&mut self) {
        let policy = self.policy();
        let is_due = policy.saver.pending().is_some()
            && !self.dispatcher.held().has_save()
            && self.dispatcher.streams().is_between_logs()
            && policy.may_start_save(&self.snapshot_view());
        if let Some((start, lineage)) =
            is_due.then(|| self.log_start().zip(self.lineage_id())).flatten()
        {
            self.dispatcher.mark(Marker::Save(lineage, Box::new(start)));
            self.release_held();
        }
    }

    /// The host has been given exactly the logs up to `start`. If later entries have released some
    /// of them, the snapshot depends on those entries.
    pub(super) fn start_held_save(&mut self, lineage: u64, mut start: LogStart) {
        let (policy, view) = (self.policy(), self.snapshot_view());
        let is_current = start.index == view.applied
            || lineage == view.lineage && start.index >= policy.catalog.epoch().entry;
        let is_wanted = policy.saver.pending().is_some_and(|index| index <= start.index);
        if is_current && is_wanted && policy.may_start_save(&view) {
            if view.applied > start.index {
                start.complete_at = view.applied;
            }
            self.dispatcher.begin_backlog();
            self.with_snapshots(|snapshots, host, view| snapshots.start_save(host, start, view));
        }
    }

    // Adoption.

    /// The peer has joined empty after a compaction. It reports a clean database until the log start
    /// shows it the gap.
    fn awaits_log_start(&self, peer: ProcessId) -> bool {
        let standing = self.peers.get(peer).and_then(|it| it.standing.as_ref());
        self.entries_after() > LogIndex(0) && standing.is_some_and(|it| it.log_end.1 == LogIndex(0))
    }

    fn note_advert(&mut self, from: ProcessId) {
        let (Some(node), Some(leading)) = (self.phase.node(), &mut self.leading) else { return };
        if let Some(member) = self.peers.get(from).and_then(|it| it.member_in(node.lineage().id)) {
            leading.advert_received(from, node.matched(member));
        }
    }

    /// Whether the voters that could still support the adoption of `id` are no majority.
    fn is_too_old(&self, id: SnapshotId) -> bool {
        let Some(node) = self.node() else { return false };
        let past: Vec<u64> = (self.policy().sources.past_candidate(id))
            .filter_map(|process| Some(self.view().member_of(process, node.lineage().id)?.get()))
            .collect();
        let voters = &node.log().conf_state().voters;
        voters.iter().filter(|id| !past.contains(id)).count() < majority_of(voters.len())
    }

    fn propose_adoption(&mut self, id: SnapshotId, holders: &[ProcessId]) {
        let (Some(node), Some(leading)) = (self.node(), &self.leading) else { return };
        let member_of = |process| {
            if process == self.config.me {
                Some(node.id())
            } else {
                self.view()
                    .member_of(process, node.lineage().id)
                    .filter(|_| leading.has_current_advert(process))
            }
        };
        let stored: Vec<u64> =
            holders.iter().filter_map(|&it| Some(member_of(it)?.get())).collect();
        let has_majority = |voters: &Vec<u64>| {
            voters.is_empty()
                || voters.iter().filter(|id| stored.contains(id)).count()
                    >= majority_of(voters.len())
        };
        let conf = node.log().conf_state();
        if id.index <= self.dispatcher.head().applied()
            && has_majority(&conf.voters)
            && has_majority(&conf.voters_outgoing)
        {
            self.propose_once(Control::AdoptSnapshot(id));
        }
    }

    pub(super) fn apply_adoption(&mut self, control: &Control, entry: LogIndex) {
        self.enter_epoch(control.epoch_after(entry, self.policy().catalog.epoch()));
    }

    pub(super) fn enter_epoch(&mut self, epoch: Epoch) {
        if epoch > self.policy().catalog.epoch() {
            self.checks.adoption_applied(epoch.entry);
            self.follow_findings();
            // Delivery stops at an adoption, so a partition with later logs has been loaded since.
            let streams = self.dispatcher.streams();
            let has_files = self.compactor.has_host_files() && streams.is_complete();
            if has_files && streams.host_is_ahead().all(|is_ahead| is_ahead) {
                self.snapshots.trust_host_files(epoch.entry);
            }
            self.with_snapshots(|snapshots, host, view| snapshots.enter_epoch(host, epoch, view));
        }
    }

    // Compaction.

    /// The state after the last applied entry, or `None` before the first.
    pub(super) fn log_start(&self) -> Option<LogStart> {
        let (node, head) = (self.node()?, self.dispatcher.head());
        let (index, term) = head.last_applied();
        let epoch = self.policy().catalog.epoch();
        (index > LogIndex(0)).then(|| LogStart {
            index,
            term,
            level: node.level(),
            members: node.configured_members(),
            highest_member: node.members().highest(),
            streams: head.starts(),
            preferred: self.transfer_requests.preferred(),
            wishes: self.transfer_requests.seen(),
            table: self.registry.logged(),
            epoch: if epoch.adopted.is_some() { epoch } else { Epoch::default() },
            provenance: Provenance::Clean,
            timestamps: head.timestamps().clone(),
            complete_at: LogIndex(0),
            checks: if self.records_origins() { self.checks.history() } else { Default::default() },
            origin: None,
            configuration: node.log().conf_state().clone(),
        })
    }

    /// A long replay or an adoption can make a checkpoint due early.
    pub(super) fn checkpoint_if_due(&mut self) {
        let (policy, head, compactor) = (self.policy(), self.dispatcher.head(), &self.compactor);
        let (applied, after) = (head.applied(), self.entries_after());
        let is_due = compactor.is_checkpoint_due(policy, applied, || head.is_between_logs())
            || compactor.is_due_after_adoption(policy, applied, after) && head.is_between_logs()
            || compactor.is_due_early(policy, applied, after);
        if is_due
            && self.takes_part()
            && let (Some(start), Some(node)) = (self.log_start(), self.phase.node_mut())
        {
            self.out.writes.extend(self.compactor.checkpoint(node, start));
        }
    }

    fn compact_log(&mut self) {
        let policy = self.policy();
        if !self.takes_part() || !self.compactor.is_enabled(policy) {
            return;
        }
        let view = self.snapshot_view();
        let mut limit = self.compactor.limit(policy, &view).min(self.dispatcher.delivered_index());
        // The leader may have more space, and keep its log for a slow member much longer.
        if !view.is_short_of_space {
            limit = limit.min(self.retention.droppable());
        }
        let Some(furthest) =
            self.compactor.target(policy, view.entries_after, |index| index <= limit)
        else {
            return;
        };
        let laggards = self.followers().map(|it| it.lacking(furthest)).unwrap_or_default();
        let can_rebuild = self.host.has_snapshots() && policy.source_count(&view) > 0;
        let retention = self.compactor.retention(furthest, laggards, can_rebuild);
        let target =
            self.compactor.target(policy, view.entries_after, |index| index <= retention.limit);
        // The snapshot is deleted once this compaction is durable.
        let must_sync = self.compactor.uncompacted_adoption(policy, view.entries_after).is_some();
        if let Some(process) = retention.burden {
            let text = format!(
                "the log on disk is kept for {process}, which is far behind, until the disk is \
                 nearly full; check its callbacks, disk and network, or stop it"
            );
            self.remind("retention", "", Severity::Warning, text);
        }
        let Some(index) = target else { return };
        self.histories.before_compaction();
        self.store_history();
        for process in retention.outrun(view.entries_after, index) {
            let text = format!(
                "no longer keeping the log on disk for {process}, which does not keep up; it will \
                 need a snapshot. Check its callbacks, disk and network"
            );
            self.remind("retention", "given up", Severity::Warning, text);
        }
        if let Some(write) =
            self.phase.node_mut().and_then(|it| self.compactor.compact(it, index, must_sync))
        {
            self.out.writes.push(write);
            self.log(Severity::Info, format!("compacted the log up to entry {index}"));
        }
    }
}
