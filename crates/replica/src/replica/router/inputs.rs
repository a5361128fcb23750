//! The inputs from the runtime: time, links, messages from peers, and the host's logs.

use raft::eraftpb::{Entry, Message, MessageType};

use super::{shard_view, Replica};
use crate::ids::{LogIndex, MemberId, PartitionId, ProcessId, RunId, Slot, Term, Time};
use crate::replica::bootstrap::{self, Bootstrap};
use crate::replica::message::{PeerMessage, Report};
use crate::replica::milestone::Milestone;
use crate::replica::node::{validation, Node};
use crate::replica::output::{Severity, WaitsFor};
use crate::replica::payload::Chunk;
use crate::replica::phase::Phase;
use crate::replica::replication::{reports, windows};
use crate::replica::snapshot::Snapshots;
use crate::types::link::LinkStatus;

impl Replica {
    // Time.

    /// Begins a turn of the event loop: the inputs follow, and then [`Replica::advance`].
    pub fn begin_turn(&mut self, at: Time) {
        self.clock.begin_turn(at);
        let delays = !self.incarnation.is_shutting_down && self.clock.next_log_by().is_some();
        self.with_node(|node| node.delay_commits(delays));
    }

    /// If a commit index is waiting to travel with the next entries, the time at which a turn
    /// should begin so that it is sent without them.
    pub fn commit_due(&self) -> Option<Time> {
        let waits = self.node().is_some_and(Node::delays_a_commit);
        waits.then(|| self.clock.next_log_by().unwrap_or(Time(0)))
    }

    /// Recent syncs of the Raft log took this long, so a commit index waits longer too.
    pub fn set_sync_us(&mut self, sync_us: u64) {
        self.clock.set_sync_us(sync_us);
    }

    /// Call this every `tick_ms`, or as rarely as [`Replica::ticks_until_due`] allows. A late call
    /// counts as one tick.
    pub fn tick(&mut self, now: Time) {
        self.pass_ticks(now, 1);
    }

    /// The same after sleeping through `ticks - 1` ticks, as [`Replica::ticks_until_due`] allowed.
    pub fn pass_ticks(&mut self, now: Time, ticks: u32) {
        self.clock.tick(now);
        self.tick_links();
        self.tick_inquiries();
        self.tick_pressure(u64::from(ticks) * self.config.timing.tick_ms);
        match &mut self.phase {
            Phase::Bootstrapping(_) => self.tick_bootstrap(),
            Phase::Member(node) => {
                let (led, term) = (node.is_leader(), node.term());
                (0..ticks).for_each(|_| node.tick(self.election_timeout.tick()));
                self.out.writes.extend(node.commit_write());
                self.observe_role();
                if led && self.host.is_suspended() {
                    self.election.quorum_lost(term, now);
                }
                self.tick_member(u64::from(ticks) * self.config.timing.tick_ms);
            }
            Phase::Stopped => return,
        }
        let mut waits = std::mem::take(&mut self.waits);
        for (severity, text) in waits.tick(&self.status_view()) {
            self.log(severity, text);
        }
        self.waits = waits;
        if self.reporter.is_standing_due(self.now()) {
            self.announce_standing();
        }
    }

    /// The number of ticks until one is needed. It exceeds 1 only if the shard has been idle for an
    /// election timeout, and then no heartbeat or campaign is delayed.
    pub fn ticks_until_due(&self) -> u32 {
        let is_idle = self.clock.idle_ms() >= self.election_timeout.ms()
            && self.waits_for() == WaitsFor::Nothing
            && !self.policy().is_busy();
        let Some(node) = self.node().filter(|_| is_idle) else { return 1 };
        let ticks = if node.is_leader() {
            node.ticks_to_heartbeat()
        } else {
            let left = self.election.ticks_left(node.term(), node.election_elapsed_ticks());
            left.min(node.heartbeat_ticks())
        };
        u32::try_from(ticks).unwrap_or(1).max(1)
    }

    /// Passes the transport's measurements on to everything that follows them.
    fn tick_links(&mut self) {
        let (leads, now) = (self.leads(), self.now());
        let set_snapshot_window = |peer, bytes| self.snapshots.set_send_window(peer, bytes);
        let window = windows::tick(&mut self.peers, &self.config, leads, now, set_snapshot_window);
        self.leading.iter_mut().for_each(|leading| leading.set_window(window));
        self.election_timeout.follow(windows::longest_round_trip_ms(&self.peers, &self.config));
        self.election.set_timeout_ms(self.election_timeout.ms());
    }

    fn tick_member(&mut self, elapsed_ms: u64) {
        self.callbacks.tick(self.dispatcher.streams().oldest_held(), elapsed_ms);
        self.transfer.set_round_trip_ms(self.peers.round_trip_ms());
        let logs_wait = self.awaits_commit() || !self.host.is_announced();
        let (view, now) = (shard_view!(self), self.now());
        if let (Some(node), Some(leading)) = (self.phase.node(), &mut self.leading) {
            leading.count_ticks(elapsed_ms, view.election_ms);
            leading.tick(node, logs_wait, &view);
            leading.observe_followers(node, &mut self.peers, self.snapshots.sources(), now);
        }
        self.observe_own_progress();
        self.observe_applies(elapsed_ms);
        self.tick_disk(elapsed_ms);
        self.tick_link_report();
        self.tick_setbacks();
        self.tick_drain();
        self.store_history();
        self.election.tick();
        self.send_transfer_request();
        self.send_reports();
        self.tick_log();
        self.check_disk_writes();
        self.check_links(elapsed_ms);
        self.check_abandoned_log();
        self.tick_replay();
        self.tick_snapshots();
        self.tick_checks();
        self.check_disk_reads();
        self.tick_cluster();
        if self.leads() {
            self.tick_admission();
            self.report_absent_members();
            self.explain_host();
            self.tick_transfer();
        } else if self.host.is_suspended() {
            self.transfer.await_leader(self.now(), self.election_timeout.ms());
        } else {
            self.transfer.end(self.node().and_then(Node::leader), self.now());
        }
        self.explain_removal();
        self.check_leader();
        self.check_quorum();
        self.check_rivals();
        self.check_round_trips();
    }

    pub(super) fn send_reports(&mut self) {
        let own = reports::Own {
            droppable: self.retention.droppable(),
            is_unfit_to_lead: self.impediments().refuses_transfer(),
            refuses_appends: self.refuses_appends(),
            writable_bytes: Some(self.budget.writable_bytes()),
            health: self.health(),
            accepts_logs: self.leads() && self.leader_accepts_logs(),
            is_drained: self.drain.is_drained(),
            shortfall: self.reported_shortfall(),
        };
        let Some(node) = self.phase.node() else { return };
        let reports = self.reporter.tick(node, &self.dispatcher, own, &shard_view!(self));
        let assessment = (!reports.is_empty()).then(|| self.shared_assessment()).flatten();
        for (to, mut report) in reports {
            if let Some(voter) =
                assessment.iter().flat_map(|it| &it.voters).find(|it| it.process == to)
            {
                report.judgement = Some(voter.shortfall.map_or(Ok(()), Err));
            }
            self.send(to, PeerMessage::Report(report));
        }
    }

    // Links.

    /// A link to this incarnation of `peer` is up. It replaces any earlier one.
    pub fn peer_up(&mut self, peer: ProcessId, run: RunId) {
        self.clock.mark_active();
        let last_run = self.peers.get(peer).and_then(|peer| peer.last_run);
        if last_run == Some(run) {
            self.on_link_restored();
        }
        self.with_snapshots(|snapshots, _, view| snapshots.peer_disconnected(peer, view));
        self.contacts.link_up(peer);
        self.peers.up(peer, run, self.clock.last_tick());
        if last_run.is_some_and(|last| last != run) {
            // It may have lost acknowledged entries, if it runs from an old copy of its directory.
            self.with_node(|node| {
                node.members_of(peer).into_iter().for_each(|it| node.ask_anew(it))
            });
            self.on_process_ended(peer);
        }
        self.phase.bootstrap_mut().into_iter().for_each(|bootstrap| bootstrap.link_changed(peer));
        // The table goes first, so that a peer with stale files counts the right voters.
        self.send_member_table(peer);
        self.send(peer, PeerMessage::Standing(self.standing()));
        self.send_disk_report(peer);
    }

    /// The link to `peer` is down.
    pub fn peer_down(&mut self, peer: ProcessId) {
        self.clock.mark_active();
        let member = self.lineage_id().and_then(|lineage| self.peers.get(peer)?.member_in(lineage));
        self.peers.down(peer);
        self.with_snapshots(|snapshots, _, view| snapshots.peer_disconnected(peer, view));
        let now = self.now();
        match (&mut self.phase, member) {
            (Phase::Bootstrapping(bootstrap), _) => bootstrap.link_changed(peer),
            (Phase::Member(node), Some(member)) => {
                if let Some(peer) = self.peers.get_mut(peer)
                    && node.is_leader()
                {
                    peer.progress.observe_disconnection(node.matched(member), now);
                }
                node.unreachable(member);
            }
            _ => {}
        }
    }

    /// After [`Replica::peer_down`]: its port refuses connections, so it has probably ended.
    pub fn peer_gone(&mut self, peer: ProcessId) {
        self.clock.mark_active();
        self.peers.ended(peer);
        if self.config.timing.fast_failover && self.peers.get(peer).is_some_and(|it| it.has_ended) {
            self.on_process_ended(peer);
        }
    }

    /// Changes the limit for the Raft log in memory. A log above it is compacted as a full one is.
    pub fn set_log_memory_bytes(&mut self, bytes: usize) {
        self.config.limits.log_memory_bytes = bytes;
        self.dispatcher.set_memory_limit(bytes);
    }

    /// Takes what the transport has measured on the link to `peer`. Call it regularly, and before
    /// each heartbeat response, which is handled differently while the link has a backlog.
    pub fn set_link(&mut self, peer: ProcessId, link: LinkStatus) {
        self.peers.connected_mut(peer).into_iter().for_each(|peer| peer.link = link);
    }

    /// The transport had no space for this message, and has dropped it.
    pub fn not_sent(&mut self, to: ProcessId, message: &PeerMessage) {
        match (message, self.phase.node_mut(), self.peers.connected_mut(to)) {
            (PeerMessage::State(..), ..) => self.with_snapshots(|snapshots, _, view| {
                snapshots.messages_lost(to, "the send queue is full", view);
            }),
            (PeerMessage::Raft(lineage, message), Some(node), Some(peer)) => {
                windows::dropped(node, peer, *lineage, message);
            }
            _ => {}
        }
    }

    // Messages.

    /// A message from the connected incarnation of `from`. Those of other processes are ignored.
    pub fn receive(&mut self, from: ProcessId, mut message: PeerMessage) {
        let (now, moment) = (self.now(), self.clock.moment());
        let has_other_history = self.peers.get(from).is_some_and(|it| it.has_other_history);
        if has_other_history && !matches!(message, PeerMessage::Standing(_)) {
            return;
        }
        self.reads().into_iter().for_each(|mut reads| reads.take_round(from, &mut message));
        let Some(peer) = self.peers.connected_mut(from) else { return };
        peer.heard = Some(now);
        peer.round_trips.receives(&mut message, moment);
        if !peer.is_repeated(&message) {
            self.clock.mark_active();
        }
        let highest_round = self.phase.bootstrap().map(Bootstrap::highest_round);
        let view = validation::View { me: self.config.me, from, run: peer.run, highest_round };
        if let Err(why) = view.validate(&message) {
            return self.refuse_message(from, why);
        }
        match message {
            PeerMessage::Standing(standing) => self.on_standing(from, standing),
            PeerMessage::Raft(lineage, message) => self.on_raft(from, lineage, *message),
            PeerMessage::Report(report) => self.on_report(from, report),
            PeerMessage::Disk(report) => peer.disk = Some(report),
            PeerMessage::Prefer(request) => self.propose_transfer_request(request),
            PeerMessage::Welcome(lineage, id) => self.on_welcome(from, lineage, id),
            PeerMessage::Restore(_) => {}
            PeerMessage::AskFitness(theirs) => self.on_survey(from, theirs),
            PeerMessage::Fitness(theirs) => self.on_survey_answer(from, theirs),
            PeerMessage::State(..) | PeerMessage::Snapshot(..) | PeerMessage::Entries(..) => {
                self.on_snapshot_message(from, message);
            }
            PeerMessage::Members(message) => self.on_member_message(from, *message),
            PeerMessage::Check(lineage, message) => self.on_check_message(from, lineage, *message),
            PeerMessage::Read(lineage, message) => {
                self.reads().into_iter().for_each(|mut it| it.receive(from, lineage, &message));
            }
            paxos => self.on_bootstrap_message(from, paxos),
        }
    }

    fn on_raft(&mut self, from: ProcessId, lineage: u64, mut message: Message) {
        let sender = self.peers.get(from).and_then(|peer| peer.member_in(lineage));
        if self.is_excluded()
            || self.lineage_id() != Some(lineage)
            || sender.map(MemberId::get) != Some(message.from)
        {
            return;
        }
        self.check_acknowledged(from, lineage, &message);
        if self.is_contradicted_by(from, &message) {
            return self.refuse_message(from, "an append that contradicts committed entries");
        }
        let is_dropped = match message.get_msg_type() {
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote => {
                if message.context == raft::CAMPAIGN_TRANSFER {
                    self.setbacks.transfer_seen(self.now());
                } else {
                    self.setbacks.election_seen();
                }
                !self.on_vote_request(&message)
            }
            // A transfer has no pre-vote.
            MessageType::MsgRequestPreVoteResponse => {
                self.setbacks.election_seen();
                false
            }
            MessageType::MsgAppend => !message.entries.is_empty() && self.discards_appends(),
            // Each log start takes a segment, and a disk that hangs would collect one every second.
            MessageType::MsgSnapshot => self.node().is_some_and(|it| it.is_writing_log_start()),
            MessageType::MsgTimeoutNow => {
                self.election.called(Term(message.term));
                self.setbacks.called();
                self.impediments().ignores_transfer()
            }
            _ => false,
        };
        if !is_dropped && message.get_msg_type() == MessageType::MsgAppend {
            self.fit_append(&mut message);
        }
        if self.links.is_suspected()
            && message.entries.iter().any(|it| it.term == message.term && !it.data.is_empty())
        {
            self.links.logs_received();
        }
        let now = self.now();
        let Some(node) = self.phase.node_mut().filter(|_| !is_dropped) else { return };
        let peer = self.peers.connected_mut(from);
        if peer.is_some_and(|peer| windows::proves_no_loss(node, peer, &message, now)) {
            return node.lives(&message);
        }
        let (term, has_entries) = (Term(message.term), !message.entries.is_empty());
        match node.step(message) {
            Err(why) => self.refuse_message(from, why),
            Ok(()) if has_entries => self.note_uncommitted_term(from, term),
            Ok(()) => {}
        }
        self.observe_new_role();
    }

    /// Notices a follower that has restarted without entries that it had acknowledged.
    fn check_acknowledged(&mut self, from: ProcessId, lineage: u64, response: &Message) {
        let Some(node) = self.phase.node_mut() else { return };
        let Some(acknowledged) = node.has_forgotten(response) else { return };
        let heartbeat = node.reproach(response.from);
        self.send(from, PeerMessage::Raft(lineage, Box::new(heartbeat)));
        let text = format!(
            "{from} acknowledged entries up to {} but restarted with entries up to {}: its data \
             directory is an old copy, or has lost synced writes. The missing entries are being \
             sent again; until now it could have voted for a leader that lacks them. Never start \
             a replica from an old copy",
            acknowledged.0, response.reject_hint
        );
        self.remind("forgotten", "", Severity::Warning, text);
    }

    fn on_report(&mut self, from: ProcessId, report: Report) {
        let is_log_full = self.dispatcher.memory(self.node()).is_full();
        let holder = self.retention.holding().filter(|_| is_log_full).map(|it| it.member);
        let (bounds, now) = (self.config.limits.window_bounds(), self.now());
        let Some(peer) = self.peers.connected_mut(from) else { return };
        if let Some(node) = self.phase.node().filter(|node| node.is_leader()) {
            // Only a later leader can have delivered more, and its first heartbeat is on its way.
            if report.delivered > node.last_index() {
                return;
            }
            windows::credit_granted(node, peer, &report, holder, bounds, now);
            peer.progress.observe_report(report.delivered, report.is_witness);
        }
        peer.report = Some(report);
        if self.leader_process() == Some(from) {
            self.retention.heard_from_leader(report.droppable);
        }
    }

    pub(super) fn refuse_message(&mut self, from: ProcessId, why: &str) {
        self.peers.refused_messages += 1;
        let now = self.now();
        if let Some(peer) = self.peers.get_mut(from) {
            peer.refusal = Some((now, why.to_owned()));
        }
        let text = format!("refused a message from {from}: {why}");
        self.remind("refused", "", Severity::Warning, text);
    }

    // The host's logs.

    /// Takes accepted logs, in the order of their partition. If the gate has closed, they are lost.
    pub fn submit(&mut self, chunk: Chunk) {
        self.clock.logs_submitted();
        if !chunk.is_promise() {
            self.host.extend_pause(self.clock.moment());
        }
        self.accept(chunk);
        if self.host.refuses_logs() {
            self.lose_queued();
        }
    }

    /// Takes accepted logs that were in an intake queue when it closed. They are lost, even if this
    /// replica leads again.
    pub fn surrender(&mut self, chunk: Chunk) {
        self.clock.mark_active();
        self.accept(chunk);
        if !self.host.keeps_queued(&self.outbox) {
            self.lose_queued();
        }
    }

    fn accept(&mut self, mut chunk: Chunk) {
        if let Some(text) = self.host.chunk_accepted(&chunk) {
            self.remind("timestamps", "", Severity::Error, text);
            self.reach(Milestone::TimestampDidNotRise);
        }
        let is_promise = chunk.is_promise();
        let committed = || self.dispatcher.committed().of(chunk.partition);
        // An idle host repeats its promises, which must not fill the log.
        if is_promise && chunk.timestamp() <= Some(committed()) {
            return;
        }
        if let Some(pressure) = &mut self.pressure {
            pressure.accept(&mut chunk);
        }
        self.outbox.push(chunk);
        if !is_promise && self.host.log_accepted() && self.policy().expects_no_submissions() {
            self.with_snapshots(Snapshots::invalidate);
        }
    }

    /// Whether the outbox of `partition` has space. If not, leave logs in the intake queue, where
    /// small ones are batched. Back-pressure takes all logs on each tick, and those that it holds up at
    /// once, to account for them.
    pub fn wants(&self, partition: PartitionId) -> bool {
        let is_paced = || self.pressure.is_some() && self.outbox.awaits_quota(partition);
        self.pressure_tick_ms.is_some()
            || self.outbox.queued_bytes(partition) < self.config.limits.outbox_bytes
            || is_paced()
    }

    /// The logs that were accepted here and have no outcome yet.
    pub fn undecided_logs(&self) -> u64 {
        self.dispatcher.undecided_logs(&self.outbox)
    }

    /// The XXH3 of an undecided entry's payload, if its submitter has computed it.
    pub fn checksum_of(&self, entry: &Entry) -> Option<u64> {
        self.outbox.checksum_of(LogIndex(entry.index), Term(entry.term))
    }

    /// The write with this id, and all before it, are on disk.
    pub fn persisted(&mut self, write: u64) {
        self.with_node(|node| node.persisted(write));
        self.budget.written(write);
        self.announce_identity();
        self.observe_new_role();
    }

    /// The callbacks of `partition` have returned for all slots up to `slot`.
    pub fn delivered(&mut self, partition: PartitionId, slot: Slot) {
        self.clock.mark_active();
        self.dispatcher.delivered(partition, slot);
        if let Some(pressure) = &mut self.pressure {
            pressure.deliver(partition, slot, self.clock.moment());
        }
    }

    /// Starts a read barrier, and returns the number with which `Event::Read` reports its end. It
    /// succeeds once everything that was committed before this call has been delivered here.
    pub fn start_read(&mut self, timeout_ms: u64) -> u64 {
        self.clock.mark_active();
        self.barriers.start(self.clock.moment().plus_millis(timeout_ms))
    }

    /// An apply worker's progress may end a read barrier.
    pub fn read_awaits_delivery(&self) -> bool {
        self.barriers.awaits_delivery()
    }

    // Shutdown.

    /// Announces the shutdown. The replica never campaigns again, but still acknowledges and delivers.
    pub fn say_goodbye(&mut self) {
        self.clock.mark_active();
        if !std::mem::replace(&mut self.incarnation.is_shutting_down, true) {
            self.announce_standing();
        }
        // This lifts the pacing at once.
        self.tick_pressure(0);
        self.poll_snapshots();
        // No further log will carry the commit index.
        self.with_node(|node| node.delay_commits(false));
    }

    /// Writes the commit index without waiting for a tick. A backup of the stopped replica's
    /// directory ends there.
    pub fn write_commit_index(&mut self) {
        self.out.writes.extend(self.phase.node_mut().and_then(|node| node.commit_write()));
    }

    /// Whether a shutdown has nothing left to wait for. Even an idle leader in a cluster waits for
    /// its seal, because its successor's takeover would drop the other shards' transactions. It also
    /// waits until their hosts have stopped, because a call that fails would have the same effect.
    pub fn has_decided_all(&self) -> bool {
        let awaits_seal = self.leads()
            && self.cluster_epoch().is_some()
            && self.host.takeover() > self.node().map(Node::commit_index);
        let may_be_called = self.leads()
            && self.cluster.as_deref().is_some_and(|it| it.has_caller(self.clock.moment()));
        self.undecided_logs() == 0 && !awaits_seal && !may_be_called
    }

    /// Whether the undecided logs can no longer be committed, so that waiting for them is useless.
    pub fn drain_is_hopeless(&self) -> bool {
        let Some(node) = self.node().filter(|_| !self.is_excluded()) else { return true };
        // What is left was never proposed, and this replica will not lead again.
        let is_stranded = self.incarnation.is_shutting_down && !node.is_leader();
        is_stranded && self.outbox.is_settled() || bootstrap::is_dissolving(node, &self.view())
    }

    /// The drain has timed out, so the logs that were never proposed are lost. Proposed ones may
    /// still commit; the caller counts them as lost once this replica is gone.
    pub fn abandon_undecided(&mut self) {
        self.lose_queued();
    }
}
