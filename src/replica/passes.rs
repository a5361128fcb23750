//! One pass: proposes what is queued, runs raft-rs until it is quiet, applies what is committed, and says
//! how what was accepted here ended. What a pass asks for is collected in `out`.

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, Message};

use crate::ids::{Level, LogIndex, MemberId, Term};

use super::control::Control;
use super::group::{Phase, Replica};
use super::log_start::LogStart;
use super::message::PeerMessage;
use super::config::MESSAGE_BYTES_MAX;
use super::node::{Applying, Node};
use super::logs::outbox::Decided;
use super::output::{Event, Leadership, WorkItem, Outputs, Severity};
use super::payload::Payload;

/// Read from disk, handed to the apply workers and not delivered yet: at most so much and one pass.
const REPLAYED_BYTES: usize = 16 << 20;
/// Beyond what one message carries a proposal leaves a tail, and below this it costs more than that.
const PROPOSAL_BYTES_MIN: u64 = 64 << 10;
/// Of one turn, at most. A pass applies so much at most that heartbeats are answered in time.
const PASSES_PER_TURN: u32 = 8;

impl Replica {
    /// True when `advance` has something to do.
    pub fn has_work(&self) -> bool {
        !self.out.messages.is_empty()
            || !self.out.events.is_empty()
            || !self.out.deliveries.is_empty()
            || !self.out.writes.is_empty()
            || self.node().is_some_and(|n| n.has_ready(self.applying()) || n.has_postponed_reads())
            || self.can_replay()
            || self.may_propose() && !self.outbox.is_queue_empty()
    }

    /// Proposes from the outboxes, runs raft-rs until it is quiet, and puts what is to be done into `out`. Where that takes
    /// long, as with what a member that starts again has to apply, `has_work` stays true and the next turn goes on.
    pub fn advance(&mut self, out: &mut Outputs) {
        if let Some(node) = self.node_mut() {
            node.resume_reads();
        }
        self.campaign_if_due();
        self.replay_backlog();
        self.make_room();
        self.open_windows();
        self.request_reads();
        for pass in 1.. {
            self.update_leadership();
            self.propose_queued();
            let replays = self.node().is_some_and(Node::applies_from_disk);
            if !self.run_raft() {
                break;
            }
            if replays || pass == PASSES_PER_TURN {
                self.update_leadership();
                break;
            }
        }
        self.save_if_due();
        self.checkpoint_if_due();
        self.finish_reads();
        if self.backlog.is_active() {
            // Otherwise this turn's entries could make the next turn refuse appends.
            self.make_room();
        }
        if !self.out.writes.is_empty() || !self.out.deliveries.is_empty() || !self.out.events.is_empty() {
            self.stir();
        }
        let moment = self.moment();
        for (to, message) in &mut self.out.messages {
            if let Some(peer) = self.peers.connected_mut(*to) {
                peer.round_trips.sends(message, moment);
            }
        }
        self.append_read_round();
        out.messages.append(&mut self.out.messages);
        out.writes.append(&mut self.out.writes);
        out.deliveries.append(&mut self.out.deliveries);
        out.events.append(&mut self.out.events);
    }

    fn update_leadership(&mut self) {
        self.check_host_files();
        self.observe();
        let own_term = match &self.phase {
            Phase::Unformed(_) => Term(0),
            Phase::Member(node) => node.term(),
            Phase::Stopped => return,
        };
        let policy = self.snapshots.policy();
        let is_delayed = policy.delays_announcement() || self.waits_for_substitute();
        let delivered = if is_delayed { LogIndex(0) } else { self.streams.delivered_index() };
        let holding = self.transfer.is_active() || policy.holds_submitters();
        let first_event = self.out.events.len();
        let loses = self.leadership.update(self.clock.now, own_term, self.config.me, delivered, holding, &mut self.out.events);
        for event in &self.out.events[first_event..] {
            match event {
                Event::Leadership(Leadership::Gained { .. }) => self.snapshots.became_leader(),
                Event::Leadership(Leadership::Lost) => self.snapshots.lost_leadership(),
                _ => {}
            }
        }
        self.run_snapshot_actions();
        if loses && !self.outbox.is_queue_empty() {
            self.lose_queued();
        }
    }

    /// What comes from disk to be applied waits while the apply workers that move have enough to do, where one that stands still holds
    /// half of what the log may, and for the next tick where there was no file handle to read it with. What is in memory
    /// anyway does not wait.
    pub(super) fn applying(&self) -> Applying {
        let Some(node) = self.node().filter(|node| node.applies_from_disk()) else { return Applying::Goes };
        let waits = !self.backlog.is_active() && self.workers_have_enough() || node.log().has_put_off();
        if waits { Applying::Waits } else { Applying::Goes }
    }

    /// No more entries should be read back for the apply workers.
    pub(super) fn workers_have_enough(&self) -> bool {
        self.streams.held_bytes() >= self.config.limits.log_memory_bytes / 2 || self.streams.moving_bytes() >= REPLAYED_BYTES
    }

    /// An apply worker's progress lets this replica go on.
    pub fn waits_for_deliveries(&self) -> bool {
        self.applying() == Applying::Waits || self.replays_locally()
    }

    /// One pass over raft-rs; false when there was nothing to do.
    fn run_raft(&mut self) -> bool {
        if let Some(reason) = self.node().and_then(|node| node.log().broken()) {
            self.stop(reason.to_owned());
            return false;
        }
        let applying = self.applying();
        let Some(node) = self.node_mut().filter(|n| n.has_ready(applying)) else { return false };
        let replays = node.applies_from_disk();
        let pass = node.pass(applying);
        self.out.writes.extend(pass.write);
        self.route(pass.messages);
        self.open_windows();
        if let Some(start) = pass.start {
            self.restart_from(&start);
        }
        for entry in &pass.committed {
            if let Err(reason) = self.apply(entry, !replays) {
                self.stop(reason);
                return false;
            }
        }
        if let Some(last) = pass.committed.last() {
            let index = LogIndex(last.index);
            if let Some(node) = self.node_mut() {
                node.applied(index);
            }
        }
        true
    }

    /// Resets the streams, transfer requests and level to a log start, whether just received or read from disk.
    pub(super) fn restart_from(&mut self, start: &LogStart) {
        let was_complete = self.streams.is_complete();
        // The host's own files may reach further than what it was given since its start.
        let seen_through = if self.host_files.exist() { start.index } else { self.streams.applied() };
        self.abandon_backlog();
        self.backlog.keep_after(None);
        self.compaction.restart(self.node().map_or(0, Node::last_write));
        self.streams.restart(start);
        self.transfer_requests.restart(start);
        start.table.iter().for_each(|table| self.apply_member_table(table, start.index));
        let mut decided = self.outbox.buffer();
        self.outbox.lose_through(start.index, &mut decided);
        // An idle shard would never commit another entry that decides the proposals of earlier terms.
        self.outbox.decide(start.index, start.term, &mut decided);
        self.tell_decided(decided);
        self.out.events.push(Event::Level(start.level));
        if was_complete && !self.streams.is_complete() {
            self.report_gap(start.index);
            self.database_dropped(seen_through, "the leader has compacted entries that this replica needs");
        }
    }

    fn reach_level(&mut self, level: Level) {
        if let Some(node) = self.node_mut() {
            node.raise_level(level);
            self.out.events.push(Event::Level(level));
        }
    }

    /// Raft messages go to the connected run that *is* the member they are for, or nowhere.
    fn route(&mut self, messages: Vec<Message>) {
        let Some(lineage) = self.node().map(|node| node.lineage().id) else { return };
        for message in messages {
            let member = MemberId::new(message.to);
            if let Some(to) = member.and_then(|id| self.peers.process_of(lineage, id)) {
                self.note_append(to, &message);
                self.out.messages.push((to, PeerMessage::Raft(lineage, Box::new(message))));
            }
        }
    }

    /// `shared`: the log in memory holds it too.
    fn apply(&mut self, entry: &Entry, shared: bool) -> Result<(), String> {
        let (index, term) = (LogIndex(entry.index), Term(entry.term));
        self.backlog.head_mut().unwrap_or(&mut self.streams).begin_entry(index, term);
        if shared && self.replays_locally() {
            self.backlog.appended(entry.data.len());
        }
        match entry.get_entry_type() {
            EntryType::EntryConfChangeV2 => {
                let node = self.node_mut().ok_or("applying without a node")?;
                node.apply_change(entry)?;
                self.observe();
            }
            _ if entry.data.is_empty() => {}
            _ => self.apply_payload(entry, shared)?,
        }
        let mut decided = self.outbox.buffer();
        self.outbox.decide(index, term, &mut decided);
        self.tell_decided(decided);
        self.check_host_files();
        self.save_if_due();
        Ok(())
    }

    fn apply_payload(&mut self, entry: &Entry, shared: bool) -> Result<(), String> {
        // What comes from disk alone is part of a record that holds many entries. An apply worker that stands still would keep all of
        // it, and count the part.
        let data = if shared { entry.data.clone() } else { Bytes::copy_from_slice(&entry.data) };
        let payload = Payload::parse(&data).map_err(|e| format!("entry {}: {e}", entry.index))?;
        if let Payload::Control(body) = &payload {
            match Control::decode(body).map_err(|e| format!("entry {}: {e}", entry.index))? {
                Control::Prefer(request) => self.apply_transfer_request(request),
                // Only processes that had several groups wrote it.
                Control::Void => {}
                Control::Members(table) => self.apply_member_table(&table, LogIndex(entry.index)),
                Control::Level(level) => self.reach_level(level),
                Control::Adopt(index) => self.with_snapshots(|snapshots, view| snapshots.adoption_logged(index, view)),
            }
            return Ok(());
        }
        let origin = self.origin();
        if let Some(delivery) = self.backlog.head_mut().unwrap_or(&mut self.streams).apply(payload, origin, shared)? {
            self.out.deliveries.push(WorkItem::Deliver(delivery));
        }
        Ok(())
    }

    pub(super) fn may_propose(&self) -> bool {
        let limits = &self.config.limits;
        self.node().is_some_and(Node::is_leader)
            && self.memory().bytes() < limits.log_memory_bytes
            && self.leadership.is_announced()
            && !self.transfer.has_called()
            && !self.backlog.is_outpaced()
            && self.outbox.in_flight_bytes() < self.proposal_window()
    }

    /// Proposes from the outboxes while the window is open. One proposal of at most one message's bytes at a
    /// time: a larger one would leave its tail waiting a round trip.
    pub(super) fn propose_queued(&mut self) {
        while self.may_propose() && !self.outbox.is_queue_empty() {
            let Phase::Member(node) = &mut self.phase else { return };
            let term = node.term();
            // With one entry a message every proposal has a tail.
            let message_bytes = self.config.limits.message_bytes.clamp(PROPOSAL_BYTES_MIN, MESSAGE_BYTES_MAX);
            let chunks = self.outbox.take(term, message_bytes as usize / 2);
            let Some(first) = node.propose(chunks.iter().map(|c| c.bytes.clone())) else {
                self.outbox.put_back(chunks);
                return;
            };
            for (chunk, index) in chunks.into_iter().zip(first.0..) {
                self.outbox.proposed(chunk, LogIndex(index), term);
            }
        }
    }

    pub(super) fn lose_queued(&mut self) {
        let mut decided = self.outbox.buffer();
        self.outbox.lose_queued(&mut decided);
        self.tell_decided(decided);
    }

    /// Says how what was accepted ended, and keeps the emptied buffer for the next time.
    fn tell_decided(&mut self, mut decided: Vec<Decided>) {
        for d in decided.drain(..) {
            if d.bytes > 0 {
                self.out.events.push(Event::Released { partition: d.partition, bytes: d.bytes });
            }
            if d.logs > 0 && !d.committed {
                self.note_lost();
            }
            // Without a database, even a committed log is never delivered here.
            if d.logs > 0 && !self.backlog.defer(d) && !(d.committed && self.streams.is_complete()) {
                self.report_lost(d);
            }
        }
        self.outbox.keep_buffer(decided);
    }

    pub(super) fn report_lost(&mut self, Decided { partition, logs, .. }: Decided) {
        self.note_lost();
        self.out.deliveries.push(WorkItem::Lost { partition, logs });
    }

    /// Contract section 6: from here on this run is not given leadership by preference.
    fn note_lost(&mut self) {
        if self.snapshots.database().applies_after_commit() {
            return;
        }
        let had_lost = self.snapshots.database().has_lost_logs();
        self.snapshots.log_lost();
        if had_lost || self.incarnation.leaving {
            return;
        }
        self.draw_timeout();
        if self.snapshots.database().needs_reload() {
            let text = "the database has diverged because accepted logs were lost; it will be reloaded from a snapshot";
            return self.say(Severity::Warning, text);
        }
        let text = "the database may have diverged: the host has executed logs that were accepted \
             and then lost; this process is not preferred as leader until it restarts";
        self.say(Severity::Warning, text);
    }
}
