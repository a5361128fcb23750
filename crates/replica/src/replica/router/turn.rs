//! One turn: proposes the queued logs, runs raft-rs, applies the committed entries and collects the
//! outputs.

use raft::eraftpb::{Entry, EntryType, Message};

use super::Replica;
use crate::ids::{LogIndex, MemberId, Term};
use crate::replica::host::Impediment;
use crate::replica::log_start::LogStart;
use crate::replica::logs::dispatcher::{Content, Pass};
use crate::replica::logs::outbox::{Decided, Outbox};
use crate::replica::message::PeerMessage;
use crate::replica::node::{Applying, Node};
use crate::replica::output::{Event, Outputs, Severity, WorkItem, Write};
use crate::replica::payload::implied_level;
use crate::replica::phase::Phase;
use crate::replica::reads::{self, Exchange, Obstacle};
use crate::replica::replication::sync_schedule;
use crate::replica::replication::{reports, windows};
use crate::replica::snapshot;
use crate::storage::memory::ENTRY_OVERHEAD_BYTES;
use crate::types::snapshot::DatabaseState;

/// The limit on passes over raft-rs in one turn, so that heartbeats are answered in time.
const PASSES_PER_TURN: u32 = 8;

impl Replica {
    /// Whether [`Replica::advance`] has anything to do.
    pub fn has_work(&self) -> bool {
        let has_ready = |node: &Node| node.has_ready(self.applying()) || node.has_postponed_reads();
        !self.out.messages.is_empty()
            || !self.out.events.is_empty()
            || !self.out.deliveries.is_empty()
            || !self.out.writes.is_empty()
            || self.host.has_new_directive() && !matches!(self.phase, Phase::Stopped)
            || self.node().is_some_and(has_ready)
            || self.can_replay()
            || self.next_answer().is_some()
            || self.node().is_some() && self.dispatcher.can_release(self.release_rule())
            || self.may_propose(0) && self.outbox.has_proposals()
    }

    /// Ends a turn, and adds what the runtime must do to `out`. Long work, such as the replay after
    /// a restart, continues in the next turn, and [`Replica::has_work`] stays true.
    pub fn advance(&mut self, out: &mut Outputs) {
        self.postpone_replay();
        self.with_node(Node::resume_reads);
        self.campaign_if_due();
        self.release_held();
        self.replay_backlog();
        self.continue_answers();
        self.evict_entries();
        self.open_windows();
        self.request_reads();
        self.apply_pressure();
        for pass in 1.. {
            self.poll_cluster();
            self.update_gate();
            self.propose_queued();
            self.continue_stop();
            let replays = self.node().is_some_and(Node::applies_from_disk);
            if !self.run_raft() {
                break;
            }
            if replays || pass == PASSES_PER_TURN {
                self.poll_cluster();
                self.update_gate();
                self.continue_stop();
                break;
            }
        }
        self.limit_held_logs();
        self.poll_undo();
        self.save_if_due();
        self.poll_checks();
        self.checkpoint_if_due();
        self.finish_reads();
        if self.dispatcher.backlog().is_active() {
            // Otherwise this turn's entries could make the next turn refuse appends.
            self.evict_entries();
        }
        self.budget.end_turn();
        self.end_credit_if_full();
        self.report_to_cluster();
        self.direct_host();
        self.update_replay_floor();
        self.finish_pressure_tick();
        self.flush(out);
        if let Some(node) = self.node()
            && cfg!(debug_assertions)
        {
            self.dispatcher.validate(node);
            self.host.validate(self.host_view());
        }
    }

    /// An apply worker's progress lets this replica continue.
    pub fn waits_for_deliveries(&self) -> bool {
        self.applying() == Applying::Waits
            || self.replays_locally()
            || self.dispatcher.lags()
            || self.host.is_undoing()
    }

    /// Assigns the writes of this turn to a sync, and returns the microseconds until it is due.
    pub(in crate::replica) fn schedule_sync(&mut self, writes: &[Write]) -> u64 {
        let is_routine = !self.incarnation.is_shutting_down && !self.transfer.is_active();
        let node = self.node().filter(|_| is_routine);
        let interval_us = node.map_or(0, |node| sync_schedule::interval_us(node, &self.peers));
        // What waits here must not use up the leader's window.
        let bytes_max = self.config.limits.window_min_bytes / 4;
        self.syncs.delay_us(writes, interval_us, bytes_max, self.clock.moment())
    }

    fn flush(&mut self, out: &mut Outputs) {
        let Outputs {
            messages,
            writes,
            deliveries,
            events,
            inquiries,
            cluster_report,
            cluster_heartbeats,
        } = &mut self.out;
        if !writes.is_empty() || !deliveries.is_empty() || !events.is_empty() {
            self.clock.mark_active();
        }
        let round = self.leading.as_ref().and_then(|it| it.confirmation.open_round());
        for (to, message) in messages.iter_mut() {
            if let Some(peer) = self.peers.connected_mut(*to) {
                peer.round_trips.sends(message, self.clock.moment());
            }
            if let (PeerMessage::Raft(_, message), Some(round)) = (message, round) {
                reads::append_round(message, round);
            }
        }
        out.messages.append(messages);
        out.writes.append(writes);
        out.deliveries.append(deliveries);
        out.events.append(events);
        out.inquiries.append(inquiries);
        out.cluster_heartbeats.append(cluster_heartbeats);
        if cluster_report.is_some() {
            out.cluster_report = cluster_report.take();
        }
    }

    // Proposing.

    /// `proposed_bytes` reach the log in memory only with the next pass over raft-rs.
    fn may_propose(&self, proposed_bytes: usize) -> bool {
        let (Some(node), Some(leading)) = (self.node(), &self.leading) else { return false };
        // A larger window would only let a long log delay the short ones of other partitions.
        let window = leading.window();
        // A transfer must commit the accepted logs, even if a stuck callback has filled the memory.
        let memory = self.dispatcher.memory(Some(node)).plus(proposed_bytes);
        let is_draining = || {
            self.transfer.is_active() || self.host.is_stopping(self.incarnation.is_shutting_down)
        };
        let may_use_reserve = || is_draining() || self.retention.is_probing();
        let has_space = !memory.is_full() || may_use_reserve() && memory.has_reserve();
        node.is_leader()
            && has_space
            && self.proposable_bytes() > proposed_bytes as u64
            && leading.pacing.allows(node.last_index(), |learner| node.matched(learner))
            && self.host.is_announced()
            && !self.transfer.has_called()
            && !self.dispatcher.backlog().is_outpaced()
            && self.outbox.in_flight_bytes() < window.max(self.config.limits.window_min_bytes)
    }

    fn propose_queued(&mut self) {
        let mut proposed_bytes = 0;
        while self.may_propose(proposed_bytes) && self.outbox.has_proposals() {
            let writable = self.budget.writable_bytes().saturating_sub(proposed_bytes as u64);
            let bytes = writable.min(self.config.limits.proposal_bytes() as u64) as usize;
            let Some(node) = self.phase.node_mut() else { return };
            let term = node.term();
            let chunks = self.outbox.take(term, bytes);
            let Some(first) = node.propose(chunks.iter().map(|chunk| chunk.bytes.clone())) else {
                return self.outbox.put_back(chunks);
            };
            for (chunk, index) in chunks.into_iter().zip(first.0..) {
                proposed_bytes += chunk.bytes.len() + ENTRY_OVERHEAD_BYTES;
                if let Some(pressure) = &mut self.pressure {
                    pressure.propose(&chunk, LogIndex(index), self.clock.moment());
                }
                self.outbox.proposed(chunk, LogIndex(index), term);
            }
        }
    }

    pub(super) fn lose_queued(&mut self) {
        let had_transactions = self.outbox.has_queued_transactions();
        if let Some(pressure) = &mut self.pressure {
            pressure.lose_queued();
        }
        self.settle(|outbox, decided| outbox.lose_queued(decided));
        // A fragmented log is counted with its last fragment, which may still be in the intake.
        self.note_loss(had_transactions && self.undecided_logs() == 0);
    }

    /// Passes the outcomes that `decide` takes from the outbox on to the host.
    fn settle(&mut self, decide: impl FnOnce(&mut Outbox, &mut Vec<Decided>)) {
        let mut decided = self.outbox.buffer();
        decide(&mut self.outbox, &mut decided);
        if self.outbox.take_untimed_loss() {
            self.give_up_undo("a log without a timestamp was lost");
        }
        if let Some(pressure) = &mut self.pressure {
            let (head, now) = (self.dispatcher.head(), self.clock.moment());
            for outcome in &mut decided {
                pressure.decide(outcome, (head.applied(), head.last_slot(outcome.partition)), now);
            }
            self.apply_pressure();
        }
        let has_lost = self.dispatcher.settle(decided.drain(..), &mut self.out);
        self.outbox.keep_buffer(decided);
        self.note_loss(has_lost);
    }

    // raft-rs.

    /// Makes one pass over raft-rs. Returns false if there was nothing to do.
    fn run_raft(&mut self) -> bool {
        if let Some(reason) = self.node().and_then(|node| node.log().broken()) {
            self.stop(reason.to_owned());
            return false;
        }
        let applying = self.applying();
        let Some(node) = self.phase.node_mut().filter(|node| node.has_ready(applying)) else {
            return false;
        };
        let is_in_memory = !node.applies_from_disk();
        let pass = node.pass(applying);
        if let Some(write) = pass.write {
            self.budget.write_issued(&write);
            self.out.writes.push(write);
        }
        self.send_raft_messages(pass.messages);
        self.open_windows();
        if let Some(start) = pass.start {
            self.restart_from(&start, start.index);
        }
        let mut has_new_term = false;
        for entry in &pass.committed {
            has_new_term |= self.note_term(entry);
            if let Err(reason) = self.apply(entry, is_in_memory) {
                self.stop(reason);
                return false;
            }
        }
        if has_new_term {
            self.compare_histories();
        }
        if let Some(last) = pass.committed.last() {
            self.with_node(|node| node.applied(LogIndex(last.index)));
        }
        true
    }

    /// A message goes to the connected incarnation that is the addressed member, or nowhere.
    fn send_raft_messages(&mut self, messages: Vec<Message>) {
        let Some(lineage) = self.lineage_id() else { return };
        let (bounds, now) = (self.config.limits.window_bounds(), self.clock.moment());
        for mut message in messages {
            let to = MemberId::new(message.to).and_then(|id| self.peers.process_of(lineage, id));
            let Some((to, peer)) = to.and_then(|to| Some((to, self.peers.connected_mut(to)?)))
            else {
                continue;
            };
            if let Some(node) = self.phase.node_mut() {
                windows::withhold_entries(node, peer, &mut message);
            }
            windows::sent(peer, &message, bounds, now);
            self.out.messages.push((to, PeerMessage::Raft(lineage, Box::new(message))));
        }
    }

    fn open_windows(&mut self) {
        if let Some(node) = self.phase.node_mut().filter(|node| node.is_leader()) {
            let bounds = self.config.limits.window_bounds();
            windows::open(node, &mut self.peers, bounds, self.clock.moment());
        }
    }

    // Applying.

    pub(super) fn applying(&self) -> Applying {
        self.node().map_or(Applying::Goes, |node| self.dispatcher.applying(node))
    }

    pub(super) fn refuses_appends(&self) -> bool {
        self.node().is_some_and(|node| {
            self.dispatcher.refuses_appends(node, &self.history, &self.peers, self.has_database())
        })
    }

    /// The appends that were sent before the credit ended are kept, in the memory's reserve.
    pub(super) fn discards_appends(&self) -> bool {
        let is_in_reserve = |node| {
            reports::has_leader(node, &self.view())
                && self.dispatcher.memory(Some(node)).has_reserve()
        };
        self.refuses_appends() && !self.node().is_some_and(is_in_reserve)
    }

    /// Until the next tick, acknowledgements would keep opening the leader's window.
    fn end_credit_if_full(&mut self) {
        let is_full = || self.refuses_appends() || self.budget.writable_bytes() == 0;
        if self.reporter.has_granted_credit() && is_full() {
            self.evict_entries();
            self.send_reports();
        }
    }

    fn apply(&mut self, entry: &Entry, is_in_memory: bool) -> Result<(), String> {
        let index = LogIndex(entry.index);
        self.raise_level_for(entry);
        self.snapshots.entry_applied(entry);
        self.dispatcher.begin_entry(entry, is_in_memory && self.replays_locally());
        if entry.get_entry_type() == EntryType::EntryConfChangeV2 {
            self.phase.node_mut().ok_or("applying without a node")?.apply_change(entry)?;
            self.note_members(index);
            self.observe_role();
        } else {
            match self.dispatcher.apply(entry, is_in_memory, self.release_rule())? {
                Content::Nothing => {}
                Content::Logs(delivery) => self.out.deliveries.push(WorkItem::Deliver(delivery)),
                Content::Control(control) => self.apply_control(control, index, Pass::Commit),
            }
        }
        self.settle(|outbox, decided| outbox.decide(index, Term(entry.term), decided));
        self.host.watermark_committed(self.dispatcher.committed().released());
        self.release_held();
        self.check_host_files();
        self.save_if_due();
        Ok(())
    }

    /// The log of a restored shard has lost its level entries, so its data implies the level.
    fn raise_level_for(&mut self, entry: &Entry) {
        if entry.get_entry_type() == EntryType::EntryNormal {
            let level = implied_level(&entry.data);
            if self.node().is_some_and(|node| node.level() < level) {
                self.apply_level(level);
            }
        }
    }

    /// Continues after a log start, which has just been received or read from disk. If the host's own
    /// files do not reach it, they may be replaced by a snapshot at `replaceable_from` or later.
    pub(super) fn restart_from(&mut self, start: &LogStart, replaceable_from: LogIndex) {
        let streams = self.dispatcher.streams();
        let was_complete = streams.is_complete();
        // The host's own files may reach further than what it was given since its start.
        let seen_through =
            if self.compactor.has_host_files() { replaceable_from } else { streams.applied() };
        self.give_up_undo("the leader has compacted entries that this replica needs");
        let has_lost = self.dispatcher.restart(start, &mut self.out);
        self.note_loss(has_lost);
        self.host.log_restarted();
        self.note_members(start.index);
        self.own_progress = Default::default();
        self.history.keep_after(None);
        self.checks.log_restarted(start.checks);
        self.follow_findings();
        self.compactor.restart(start, self.node().map_or(0, Node::last_write));
        self.transfer_requests.restart(start);
        self.prefer_designated();
        start.table.iter().for_each(|table| self.apply_member_table(table, start.index));
        self.settle(|outbox, decided| {
            outbox.lose_through(start.index, decided);
            // An idle shard would never commit an entry that decides the proposals of earlier terms.
            outbox.decide(start.index, start.term, decided);
        });
        self.out.events.push(Event::Level(start.level));
        if was_complete && !self.dispatcher.streams().is_complete() {
            let (severity, text) = snapshot::gap_notice(self.policy(), start.index);
            self.log(severity, text);
            let reason = "the leader has compacted entries that this replica needs";
            self.database_dropped(seen_through, reason);
        }
        self.enter_epoch(start.epoch);
        // The earlier terms come from the leader's table, which it may not send again for a while.
        self.compare_histories();
    }

    // The backlog.

    /// In the first turn after a restart, when the host has said whether it can load a snapshot.
    fn postpone_replay(&mut self) {
        let Some(restart) = self.incarnation.restart.take() else { return };
        if self.host.may_skip_replay()
            && self.has_database()
            && !self.dispatcher.backlog().is_active()
        {
            self.dispatcher.postpone_replay();
            self.snapshots.begin_restart(restart);
            self.poll_snapshots();
        }
    }

    /// The entries after this index can be read locally.
    pub(super) fn entries_after(&self) -> LogIndex {
        self.node().map_or(LogIndex(0), |node| self.history.entries_after(node.log()))
    }

    /// Only the speed of the log callbacks limits the replay.
    fn replays_locally(&self) -> bool {
        self.dispatcher.backlog().is_active()
            && !self.holds_delivery()
            && self.dispatcher.streams().applied() >= self.entries_after()
    }

    fn can_replay(&self) -> bool {
        (self.replays_locally() || self.snapshots.has_fetched_entries())
            && self.node().is_some()
            && self.dispatcher.has_space_to_replay()
    }

    /// Delivers one batch of the backlog.
    fn replay_backlog(&mut self) {
        if !self.can_replay() {
            return;
        }
        let bytes = self.config.limits.committed_bytes;
        let fetched = self.snapshots.take_fetched_entries(bytes);
        let entries = fetched.unwrap_or_else(|| self.read_backlog(bytes));
        let result = entries.iter().try_for_each(|entry| {
            let replayed = self.dispatcher.replay(entry, self.release_rule(), &mut self.out)?;
            if let Some(control) = replayed.control {
                self.apply_control(control, LogIndex(entry.index), Pass::Replay);
            }
            self.note_loss(replayed.has_lost);
            self.release_held();
            Ok(())
        });
        if let Err(reason) = result.and_then(|()| self.dispatcher.end_replay_if_complete()) {
            self.drop_database(&reason);
        }
        self.poll_snapshots();
    }

    fn read_backlog(&mut self, bytes: u64) -> Vec<Entry> {
        let Some(node) = self.phase.node() else { return Vec::new() };
        self.dispatcher.read_backlog(node.log(), &self.history, bytes).unwrap_or_else(|failure| {
            if failure.is_transient {
                let text = format!("{}; retrying", failure.text);
                self.remind("backlog", "", Severity::Warning, text);
            } else {
                self.stop(failure.text);
            }
            Vec::new()
        })
    }

    // Read barriers.

    pub(super) fn reads(&mut self) -> Option<Exchange<'_>> {
        Some(Exchange {
            barriers: &mut self.barriers,
            confirmation: self.leading.as_mut().map(|leading| &mut leading.confirmation),
            node: self.phase.node_mut()?,
            peers: &self.peers,
            me: self.config.origin(),
            messages: &mut self.out.messages,
        })
    }

    fn request_reads(&mut self) {
        let may_ask = match self.barriers.has_probe() {
            true => reads::index_obstacle(&self.view()).is_none(),
            false => !self.barriers.is_empty() && self.read_obstacle().is_none(),
        };
        let now = self.clock.moment();
        let Some(mut reads) = self.reads() else { return };
        if may_ask {
            reads.request(now);
        }
        reads.begin_round();
    }

    fn finish_reads(&mut self) {
        self.reads().into_iter().for_each(|mut reads| reads.answer());
        if !self.barriers.is_empty() {
            let (delivered, obstacle) = (self.dispatcher.delivered_index(), self.read_obstacle());
            let end = |id, result| self.out.events.push(Event::Read(id, result));
            self.barriers.poll(delivered, obstacle, self.clock.moment(), end);
            self.clock.mark_active();
        }
    }

    fn read_obstacle(&self) -> Option<Obstacle> {
        let (policy, view) = (self.policy(), self.snapshot_view());
        let (database, expects_load) = (policy.database_state(&view), policy.expects_load(&view));
        if self.impediments().has(Impediment::AwaitsUndo) {
            // A read would see transactions that are about to be removed.
            return reads::obstacle(DatabaseState::Diverged, true, &self.view());
        }
        reads::obstacle(database, expects_load, &self.view())
    }
}
