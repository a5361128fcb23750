//! The replica of one group: what it holds, and its inputs.
//!
//! The subjects have files and folders of their own, which `docs/architecture.md` lists. Here they meet: one owner, one
//! order of events.

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use raft::eraftpb::{Entry, Message, MessageType};

use crate::ids::{Level, Levels, LogIndex, MemberId, PartitionId, ProcessId, RunId, Slot, Term, Time};
use crate::storage::memory::MemoryLog;

use super::election::{Election, ElectionTimeout};
use super::config::{processes, NotResumed, Recovered, ReplicaConfig};
use super::lineage::Lineage;
use super::bootstrap::{Bootstrap, Seats};
use super::node::validation;
use super::submission_gate::{Leadership, NeverLeads, RaftView};
use super::leading::{Followers, Leading};
use super::lines::Lines;
use super::node::members;
use super::membership::View;
use super::message::{PeerMessage, Standing};
use super::node::Node;
use super::logs::outbox::Outbox;
use super::output::{Event, Outputs, Severity};
use super::timing::disk_monitor::DiskMonitor;
use super::timing::pace::Pace;
use super::reads::Barriers;
use super::payload::{Chunk, Origin};
use super::membership::peers::Peers;
use super::membership::registry::Registry;
use super::transfer::{Transfer, TransferRequests};
use super::logs::retention::Retention;
use super::logs::streams::Streams;
use super::logs::backlog::Backlog;
use super::snapshot::{Compaction, HostFiles, Snapshots};
use super::waiting::Waiting;

/// What this replica is in the life of the shard.
pub(super) enum Phase {
    /// Belongs to no lineage yet.
    Unformed(Box<Bootstrap>),
    /// A member of a lineage.
    Member(Box<Node>),
    /// Can't keep its promises: acknowledges nothing any more.
    Stopped,
}

/// The time as it was handed in.
pub(super) struct Clock {
    /// At the last tick.
    pub(super) now: Time,
    /// When anything but what is repeated by the clock last came or went.
    pub(super) stirred: Time,
    /// The time between ticks, and how closely logs follow each other.
    pub(super) pace: Pace,
    pub(super) election: ElectionTimeout,
}

/// What stays true of this start of the process.
#[derive(Default)]
pub(super) struct Incarnation {
    /// It has said goodbye.
    pub(super) leaving: bool,
    /// A later generation began from this one's log and was met: this member serves no more.
    pub(super) superseded: bool,
    /// It began the next generation.
    pub(super) restored: bool,
}

/// When the others were last told where this one stands.
pub(super) struct Told {
    pub(super) standing_at: Time,
    pub(super) report_at: Time,
    /// What the last report said.
    pub(super) delivered: LogIndex,
    pub(super) granted_no_credit: bool,
}

/// See [`Replica::with_view`].
pub(super) struct Parts<'a> {
    pub(super) phase: &'a mut Phase,
    pub(super) seats: &'a mut Seats,
    pub(super) rng: &'a mut SmallRng,
    pub(super) leading: Option<&'a mut Leading>,
}

/// One replica of one Raft group, without I/O.
pub struct Replica {
    pub(super) config: ReplicaConfig,
    pub(super) clock: Clock,
    pub(super) rng: SmallRng,
    pub(super) incarnation: Incarnation,
    pub(super) peers: Peers,
    pub(super) registry: Registry,
    pub(super) barriers: Barriers,
    pub(super) phase: Phase,
    pub(super) seats: Seats,
    pub(super) election: Election,
    /// What this member has while it leads.
    pub(super) leading: Option<Leading>,
    pub(super) leadership: Leadership,
    pub(super) transfer_requests: TransferRequests,
    pub(super) transfer: Transfer,
    pub(super) retention: Retention,
    pub(super) streams: Streams,
    pub(super) outbox: Outbox,
    pub(super) disk: DiskMonitor,
    pub(super) backlog: Backlog,
    pub(super) snapshots: Snapshots,
    pub(super) compaction: Compaction,
    pub(super) host_files: HostFiles,
    pub(super) waiting: Waiting,
    pub(super) told: Told,
    pub(super) lines: Lines,
    pub(super) out: Outputs,
}

impl Replica {
    /// A replica that knows nobody yet, or the member that `recovered` describes.
    pub fn new(mut config: ReplicaConfig, recovered: Option<Recovered>) -> Result<Self, NotResumed> {
        let now = config.now;
        let all = processes(&config.voters, &config.learners, config.former.as_ref());
        let is_alone = all.len() == 1;
        let others = all.into_iter().filter(|&p| p != config.me);
        let is_designated = config.designated == Some(config.me);
        let mut replica = Self {
            clock: Clock { now, stirred: now, pace: Pace::new(config.timing.commit_wait_us), election: ElectionTimeout::new(&config.timing) },
            rng: SmallRng::seed_from_u64(config.seed),
            incarnation: Incarnation::default(),
            peers: Peers::new(others),
            registry: Registry::default(),
            barriers: Barriers::default(),
            phase: Phase::Stopped,
            seats: Seats::default(),
            election: Election::new(&config.timing, now),
            leading: None,
            leadership: Leadership::new(is_designated),
            transfer_requests: TransferRequests::new(config.preferred, config.voters.clone()),
            transfer: Transfer::default(),
            retention: Retention::default(),
            streams: Streams::new(&config.partitions, &config.own_partitions),
            outbox: Outbox::new(&config.partitions),
            disk: DiskMonitor::new(config.timing.tick_ms),
            backlog: Backlog::new(config.spill.take(), config.limits.log_memory_bytes),
            snapshots: Snapshots::new(&config.timing, &config.limits, is_alone),
            compaction: Compaction::default(),
            host_files: HostFiles::default(),
            waiting: Waiting::default(),
            told: Told { standing_at: now, report_at: now, delivered: LogIndex(0), granted_no_credit: false },
            lines: Lines::default(),
            out: Outputs::default(),
            config,
        };
        replica.config.members.take().iter().for_each(|table| replica.learn_member_table(table));
        match recovered {
            Some(recovered) => replica.resume(recovered)?,
            None => replica.phase = Phase::Unformed(Box::new(Bootstrap::new(&replica.view(), 0))),
        }
        Ok(replica)
    }

    /// This start of this process, as its logs name it.
    pub(super) fn origin(&self) -> Origin {
        Origin { process: self.config.me, run: self.config.run }
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            config: &self.config,
            peers: &self.peers,
            registry: &self.registry,
            now: self.clock.now,
            election_ms: self.clock.election.ms(),
            round_trip_ms: self.round_trip_ms(),
            is_leaving: self.incarnation.leaving,
            has_database: self.has_database(),
        }
    }

    /// `None` unless this replica leads.
    pub(super) fn followers(&self) -> Option<Followers<'_>> {
        let (node, leading) = (self.node().filter(|node| node.is_leader())?, self.leading.as_ref()?);
        let (sources, droppable) = (self.snapshots.policy().sources, self.retention.droppable());
        Some(Followers { view: self.view(), node, leading, sources, droppable })
    }

    /// The view, together with the parts that may be changed while it is borrowed.
    pub(super) fn with_view(&mut self) -> (View<'_>, Parts<'_>) {
        let View { now, election_ms, round_trip_ms, is_leaving, has_database, .. } = self.view();
        let Self { config, peers, registry, phase, seats, rng, leading, .. } = self;
        (View { config, peers, registry, now, election_ms, round_trip_ms, is_leaving, has_database }, Parts { phase, seats, rng, leading: leading.as_mut() })
    }

    /// Continues as the member that the data directory describes.
    fn resume(&mut self, recovered: Recovered) -> Result<(), NotResumed> {
        let Recovered { lineage, member, mut hard_state, start, last_index, tail, older, state, host_has, checkpoints } = recovered;
        validation::lineage(&lineage).map_err(str::to_owned)?;
        let conf_state = members::initial_conf_state(&lineage);
        let older = older.or(self.config.older.take());
        // The commit index is not synced, but a snapshot proves that its last entry is committed. Otherwise the load
        // could wait for a commit that needs this database.
        let saved = state.as_ref().filter(|state| state.lineage == lineage.id);
        if let Some(saved) = saved.and_then(|state| super::log_start::LogStart::decode(state.start.clone()).ok()) {
            let is_in_log = (hard_state.commit + 1..=last_index).contains(&saved.index.0)
                && older.as_ref().is_some_and(|log| log.term(saved.index.0).is_ok_and(|term| term == saved.term.0));
            if is_in_log {
                hard_state.commit = saved.index.0;
            }
        }
        let mut log = MemoryLog::recovered(conf_state.clone(), hard_state, start.as_ref(), last_index, tail, older)?;
        if start.as_ref().is_some_and(|start| start.index.0 <= lineage.inherited) {
            log.set_conf_state(conf_state);
        }
        let mut node = Node::new(lineage, member, log, 0, &self.config.timing, &self.config.limits, self.config.durable)?;
        state.iter().for_each(|state| self.snapshots.found_on_disk(state, node.lineage()));
        host_has.iter().for_each(|&(partition, slot)| self.streams.host_has(partition, slot));
        self.host_files = HostFiles::new(host_has);
        if let Some(start) = start {
            self.restart_from(&start);
            node.begin_at(&start);
        }
        self.compaction = Compaction::new(checkpoints);
        self.become_member(node);
        Ok(())
    }

    /// Starts the node of a new member, from the lineage's first index.
    pub(super) fn join(&mut self, lineage: Lineage, id: MemberId) {
        self.incarnation.superseded = false;
        let former_writes = if let Phase::Unformed(bootstrap) = &self.phase { bootstrap.last_write() } else { 0 };
        let older = self.config.older.take();
        let log = MemoryLog::new(members::initial_conf_state(&lineage), older);
        match Node::new(lineage, id, log, 0, &self.config.timing, &self.config.limits, self.config.durable) {
            Ok(mut node) => {
                node.number_writes_after(former_writes);
                self.out.writes.extend(node.membership_write());
                self.become_member(node);
            }
            Err(reason) => self.stop(reason),
        }
    }

    pub(super) fn become_member(&mut self, node: Node) {
        self.out.events.push(Event::Joined { lineage: node.lineage().id, member: node.id() });
        self.phase = Phase::Member(Box::new(node));
        self.draw_timeout();
        self.take_seat();
        self.observe();
    }

    /// Tells of a new membership as soon as it is on disk.
    fn take_seat(&mut self) {
        let Phase::Member(node) = &self.phase else { return };
        if self.seats.take(node) {
            self.announce_standing();
        }
    }

    pub(super) fn node(&self) -> Option<&Node> {
        match &self.phase {
            Phase::Member(node) => Some(node),
            _ => None,
        }
    }

    /// Raft's word: this member leads. The host may not have been told yet.
    pub(super) fn leads(&self) -> bool {
        self.node().is_some_and(Node::is_leader)
    }

    pub(super) fn node_mut(&mut self) -> Option<&mut Node> {
        match &mut self.phase {
            Phase::Member(node) => Some(node),
            _ => None,
        }
    }

    /// Stops for good: nothing is acknowledged from here on.
    pub(super) fn stop(&mut self, reason: String) {
        self.phase = Phase::Stopped;
        self.out.messages.clear();
        self.out.writes.clear();
        self.out.events.push(Event::Fatal(reason));
    }

    /// Something happened that the clock's next tick may have to act on.
    pub(super) fn stir(&mut self) {
        self.clock.stirred = self.clock.now;
    }

    /// Whom leadership should go to.
    pub(super) fn preferred(&self) -> Option<ProcessId> {
        let stays = |&process: &ProcessId| !self.registry.is_leaving(process) && !self.registry.is_removed(process);
        self.transfer_requests.preferred().filter(stays)
    }

    /// The shard continues without this replica.
    pub(super) fn is_excluded(&self) -> bool {
        self.incarnation.superseded || self.is_removed()
    }

    /// A turn of the loop begins: what arrived is given next, then `advance` is called. The time is the clock's, in
    /// microseconds; it moves on between ticks too, which only `tick` counts.
    pub fn begin_turn(&mut self, at: Time) {
        self.clock.pace.turn(at);
        let delay = !self.incarnation.leaving && self.clock.pace.next_log_by().is_some();
        if let Some(node) = self.node_mut() {
            node.delay_commits(delay);
        }
    }

    /// The clock moves on between ticks, which `now` does not.
    pub(super) fn moment(&self) -> Time {
        self.clock.now.max(self.clock.pace.now())
    }

    /// A commit index waits for the next entries until then: call `begin_turn` at that time or soon after, and it is sent
    /// without. `None` when none waits.
    pub fn commit_due(&self) -> Option<Time> {
        let waits = self.node().is_some_and(Node::delays_a_commit);
        waits.then(|| self.clock.pace.next_log_by().unwrap_or(Time(0)))
    }

    /// An authenticated connection to this run of `peer` is up (it replaces any former one).
    pub fn peer_up(&mut self, peer: ProcessId, run: RunId, levels: Levels) {
        self.stir();
        let is_another = self.peers.get(peer).and_then(|p| p.last_run).is_some_and(|last| last != run);
        if self.peers.get(peer).is_some_and(|p| p.last_run == Some(run)) {
            self.on_link_restored();
        }
        // On a former connection that was replaced.
        self.with_snapshots(|snapshots, view| snapshots.peer_disconnected(peer, view));
        self.peers.up(peer, run, levels, self.clock.now);
        if is_another {
            self.ask_anew(peer);
            self.on_process_ended(peer);
        }
        if let Phase::Unformed(bootstrap) = &mut self.phase {
            bootstrap.link_changed(peer);
        }
        // First, so that a peer with stale files counts the right voters when it learns that this one is unformed.
        self.send_member_table(peer);
        let standing = PeerMessage::Standing(self.standing());
        self.send(peer, standing);
    }

    /// The connection to `peer` is gone.
    pub fn peer_down(&mut self, peer: ProcessId) {
        self.stir();
        let member = self
            .node()
            .and_then(|node| self.peers.get(peer)?.member_in(node.lineage().id));
        self.peers.down(peer);
        self.with_snapshots(|snapshots, view| snapshots.peer_disconnected(peer, view));
        match &mut self.phase {
            Phase::Unformed(bootstrap) => bootstrap.link_changed(peer),
            Phase::Member(node) => {
                if let Some(member) = member {
                    node.unreachable(member);
                }
            }
            Phase::Stopped => {}
        }
    }

    /// Behind `peer_down`: the process has probably ended, since its port refuses connections.
    pub fn peer_gone(&mut self, peer: ProcessId) {
        self.stir();
        self.peers.ended(peer);
        if self.config.timing.fast_failover && self.peers.get(peer).is_some_and(|peer| peer.has_ended) {
            self.on_process_ended(peer);
        }
    }

    /// A message from the connected run of `from`. Messages of processes that are not connected, or not of
    /// this group, are ignored.
    pub fn receive(&mut self, from: ProcessId, mut message: PeerMessage) {
        let (now, moment) = (self.clock.now, self.moment());
        self.note_read_round(from, &mut message);
        let Some(peer) = self.peers.connected_mut(from) else { return };
        peer.heard = Some(now);
        peer.round_trips.receives(&mut message, moment);
        let (is_repeated, run) = (peer.is_repeated(&message), peer.run);
        if !is_repeated {
            self.stir();
        }
        let highest_round = if let Phase::Unformed(shaping) = &self.phase { Some(shaping.highest_round()) } else { None };
        let view = validation::View { me: self.config.me, from, run, highest_round };
        if let Err(why) = view.validate(&message) {
            return self.note_refused(from, why);
        }
        match message {
            PeerMessage::Standing(standing) => self.on_standing(from, standing),
            PeerMessage::Raft(lineage, message) => self.on_raft(from, lineage, *message),
            PeerMessage::Report(report) => self.on_report(from, report),
            PeerMessage::Prefer(request) => self.propose_transfer_request(request),
            PeerMessage::Welcome(lineage, id) => self.on_welcome(from, lineage, id),
            PeerMessage::CutOff { lineage, term, reason } => self.on_cut_off(from, lineage, term, reason),
            PeerMessage::Restore(lineage) => self.on_restore(from, lineage),
            PeerMessage::AskFitness(theirs) => self.on_survey(from, theirs),
            PeerMessage::Fitness(theirs) => self.on_survey_answer(from, theirs),
            PeerMessage::State(..) | PeerMessage::Snapshot(..) | PeerMessage::Entries(..) => self.on_snapshot_message(from, message),
            PeerMessage::Members(message) => self.on_member_message(from, *message),
            PeerMessage::Read(lineage, message) => self.on_read_message(from, lineage, message),
            forming => self.on_forming(from, forming),
        }
    }

    fn on_raft(&mut self, from: ProcessId, lineage: u64, message: Message) {
        if self.incarnation.superseded {
            return;
        }
        let refuses = message.get_msg_type() == MessageType::MsgAppend && self.refuses_payload();
        let sender = self.peers.get(from).and_then(|p| p.member_in(lineage));
        // The leader's view of us may be older than what we lost, and what we proposed may be overwritten
        // and not known to be lost yet: only this run can tell for sure.
        // And raft-rs looks through all that is not applied yet before it campaigns, which may be a whole log on disk.
        let replays = self.node().is_some_and(Node::applies_from_disk);
        let declines = self.incarnation.leaving || self.snapshots.database().is_unfit_to_lead() || replays || !self.outbox.is_settled();
        let is_ours = self.node().is_some_and(|n| n.lineage().id == lineage);
        if !is_ours || sender.map(MemberId::get) != Some(message.from) {
            return;
        }
        self.note_forgotten(from, lineage, &message);
        let (kind, term) = (message.get_msg_type(), Term(message.term));
        if matches!(kind, MessageType::MsgRequestPreVote | MessageType::MsgRequestVote) && !self.on_vote_request(&message) {
            return;
        }
        let Phase::Member(node) = &mut self.phase else { return };
        match kind {
            MessageType::MsgAppend if refuses && !message.entries.is_empty() => return,
            MessageType::MsgTimeoutNow if declines => return,
            _ => {}
        }
        let goes_on = kind == MessageType::MsgHeartbeatResponse && node.is_leader() && term == node.term() && {
            let matched = sender.and_then(|id| node.progress(id)).map_or(LogIndex(0), |p| LogIndex(p.matched));
            let now = self.clock.now;
            self.peers.connected_mut(from).is_some_and(|peer| peer.takes_what_is_sent(matched, now))
        };
        if goes_on {
            return node.lives(&message);
        }
        if let Err(why) = node.step(message) {
            self.note_refused(from, why);
        }
        self.observe();
    }

    fn note_refused(&mut self, from: ProcessId, why: &'static str) {
        self.peers.refused_messages += 1;
        self.remind("refused", "", Severity::Warning, format!("refused a message of {from}: {why}"));
    }

    /// A leader of an earlier version does not go on with this run. A later leader does; until one comes, a restart helps.
    fn on_cut_off(&mut self, by: ProcessId, lineage: u64, term: Term, reason: String) {
        // A leader that does not know yet that it was deposed can't say what the one of now can do.
        let is_current = |node: &Node| node.lineage().id == lineage && term >= node.term();
        if !self.node().is_none_or(is_current) {
            return;
        }
        let text = format!(
            "the leader, {by}, runs an earlier release and does not replicate to this process; \
             replication resumes once an upgraded process leads: {reason}"
        );
        self.remind("cut off", "", Severity::Error, text);
        // A leadership that was suspended here is over.
        self.leadership.observe(RaftView::Following { leader: Some(by) }, self.clock.now);
    }

    /// The transport had no room for this message, which is lost. Raft learns of it at once, not from a follower that waits
    /// for what is missing while more is sent behind it.
    pub fn not_sent(&mut self, to: ProcessId, message: &PeerMessage) {
        if matches!(message, PeerMessage::State(..)) {
            return self.with_snapshots(|snapshots, view| snapshots.messages_lost(to, "the send queue is full", view));
        }
        let PeerMessage::Raft(lineage, message) = message else { return };
        let (is_append, entries) = (message.get_msg_type() == MessageType::MsgAppend, &message.entries);
        let member = self.peers.get(to).and_then(|peer| peer.member_in(*lineage));
        let Phase::Member(node) = &mut self.phase else { return };
        if let (true, Some(first), Some(member)) = (is_append, entries.first(), member) {
            node.not_sent(member, LogIndex(first.index));
            self.peers.connected_mut(to).into_iter().for_each(|peer| peer.flow.dropped(LogIndex(first.index)));
        }
    }

    /// Accepted logs, in submission order per partition. Never refused: after the gate closed they come
    /// out as lost.
    pub fn submit(&mut self, chunk: Chunk) {
        self.stir();
        self.clock.pace.took_logs();
        self.accept(chunk);
        if self.leadership.is_closed() {
            self.lose_queued();
        }
    }

    /// Accepted logs that were still in an intake when it closed, in submission order per partition: they come out as
    /// lost, also where logs of another leadership are taken by now.
    pub fn surrender(&mut self, chunk: Chunk) {
        self.stir();
        self.accept(chunk);
        self.lose_queued();
    }

    fn accept(&mut self, chunk: Chunk) {
        self.outbox.push(chunk);
        if self.snapshots.log_accepted() {
            self.with_snapshots(Snapshots::invalidate);
        }
    }

    /// Whether the outbox of `partition` wants more chunks now. Leave logs in the intake otherwise, so
    /// that small ones gather.
    pub fn wants(&self, partition: PartitionId) -> bool {
        self.outbox.queued_bytes(partition) < self.config.limits.outbox_bytes
    }

    /// After [`super::output::Gate::Hold`]: everything that the intakes had accepted has been submitted.
    pub fn intakes_drained(&mut self) {
        self.transfer.intakes_drained();
    }

    /// The write with this id, and all before it, are on disk.
    pub fn persisted(&mut self, write: u64) {
        if let Some(node) = self.node_mut() {
            node.persisted(write);
        }
        self.take_seat();
        self.observe();
    }

    /// The callbacks of `partition` have returned for all slots through `slot`.
    pub fn delivered(&mut self, partition: PartitionId, slot: Slot) {
        self.stir();
        self.streams.delivered(partition, slot);
    }

    /// Contract section 6, `set_preferred_leader`: repeated until it is seen in the log. Who may not vote is never preferred.
    pub fn set_preferred(&mut self, preferred: Option<ProcessId>) {
        self.stir();
        self.transfer_requests.request(self.origin(), preferred);
    }

    /// Whether the host's database can have every log. `None` until that is known: a replica that has nothing yet may have to
    /// begin behind logs that the others have dropped.
    pub fn has_all_logs(&self) -> Option<bool> {
        let node = self.node()?;
        // A later generation goes on without this replica.
        let misses_logs = self.is_excluded() || !self.has_database();
        (misses_logs || node.commit_index() > LogIndex(0)).then_some(!misses_logs)
    }

    /// Whether leadership can come here before the process is restarted.
    ///
    /// # Errors
    /// Why it can't.
    pub fn can_lead(&self) -> Result<(), NeverLeads> {
        if self.is_removed() || self.registry.is_leaving(self.config.me) {
            return Err(NeverLeads::Out);
        }
        if !self.config.voters.contains(&self.config.me) {
            return Err(NeverLeads::Learner);
        }
        if self.incarnation.leaving {
            return Err(NeverLeads::Leaving);
        }
        if self.incarnation.superseded {
            return Err(NeverLeads::Out);
        }
        if !self.has_database() {
            return Err(NeverLeads::Witness);
        }
        Ok(())
    }

    /// Contract section 6, `upgrade_p1_to_leader`.
    ///
    /// # Errors
    /// Leadership would not come, so nothing is asked for and no log is kept for it.
    pub fn seek_leadership(&mut self) -> Result<(), NeverLeads> {
        self.can_lead()?;
        self.leadership.seek(self.clock.now);
        self.set_preferred(Some(self.config.me));
        Ok(())
    }

    /// Contract section 3.7: say goodbye, never campaign again, go on acknowledging and delivering.
    pub fn say_goodbye(&mut self) {
        self.stir();
        if !std::mem::replace(&mut self.incarnation.leaving, true) {
            self.announce_standing();
        }
        self.with_snapshots(|_, _| ());
        // No log may follow.
        if let Some(node) = self.node_mut() {
            node.delay_commits(false);
        }
    }

    /// Logs accepted here and neither committed nor lost yet (outbox and proposals), or whose outcome waits in the backlog.
    pub fn undecided_logs(&self) -> u64 {
        self.outbox.undecided_logs() + self.backlog.undelivered_logs()
    }

    /// XXH3 of an entry's payload, where whoever submitted it here computed it and it is not decided yet.
    pub fn checksum_of(&self, entry: &Entry) -> Option<u64> {
        self.outbox.checksum_of(LogIndex(entry.index), Term(entry.term))
    }

    /// True when draining can't succeed any more: this replica is no member, or superseded; what is left was
    /// never proposed, and who said goodbye does not come to lead; or no leader can come, because too
    /// many members left or all are leaving.
    pub fn drain_is_hopeless(&self) -> bool {
        let Some(node) = self.node().filter(|_| !self.is_excluded()) else { return true };
        if self.incarnation.leaving && !node.is_leader() && self.outbox.is_settled() {
            return true;
        }
        let voters = node.members().processes(&node.log().conf_state().voters);
        let gone = voters.iter().filter(|&&p| self.peers.get(p).is_some_and(|peer| peer.departed)).count();
        let nobody_campaigns = node.leader().is_none()
            && voters.iter().all(|&p| match self.peers.get(p) {
                Some(peer) => peer.is_leaving(),
                None => self.incarnation.leaving,
            });
        nobody_campaigns || voters.len() - gone < voters.len() / 2 + 1
    }

    /// Drain time is over: what was never proposed is lost. What was proposed stays undecided, since it may
    /// still commit and then be delivered; the caller counts the rest as lost once this replica is gone.
    pub fn abandon_undecided(&mut self) {
        self.lose_queued();
    }

    pub(super) fn send(&mut self, to: ProcessId, mut message: PeerMessage) {
        // A reload makes a witness even at level 0, whose processes cannot decode that flag.
        let is_level_0 = || self.peers.get(to).and_then(|peer| peer.levels).is_some_and(|its| !its.know(Level::LOG_STARTS));
        match &mut message {
            PeerMessage::Standing(standing) if standing.is_witness && is_level_0() => standing.is_witness = false,
            PeerMessage::Report(report) if report.is_witness && is_level_0() => {
                (report.is_witness, report.lost_accepted) = (false, true);
            }
            _ => {}
        }
        self.out.messages.push((to, message));
    }

    /// Bounds how often something is said again to `process`.
    pub(super) fn may_repeat(&mut self, process: ProcessId, every_ms: u64) -> bool {
        let now = self.clock.now;
        self.peers.connected_mut(process).is_some_and(|peer| peer.may_be_reminded(now, every_ms))
    }

    pub(super) fn standing(&self) -> Standing {
        let log_end = self.node().map_or_else(Default::default, Node::log_end);
        let is_witness = self.node().is_some() && !self.has_database();
        Standing { member: self.seats.taken().cloned(), blank: self.is_blank(), leaving: self.incarnation.leaving, is_witness, log_end }
    }

    /// It stands in a lineage, and has nothing of it.
    pub(super) fn is_blank(&self) -> bool {
        self.seats.taken().is_some() && self.node().is_some_and(Node::is_blank)
    }

    pub(super) fn announce_standing(&mut self) {
        self.told.standing_at = self.clock.now;
        let standing = self.standing();
        let connected: Vec<ProcessId> = self.peers.connected().map(|(p, _)| p).collect();
        for peer in connected {
            self.send(peer, PeerMessage::Standing(standing.clone()));
        }
    }

    /// Logs an event.
    pub(super) fn say(&mut self, severity: Severity, text: impl Into<String>) {
        self.out.events.push(Event::Notice(severity, text.into()));
    }

    /// Logs a lasting or recurring condition, at growing intervals. `what` distinguishes conditions with the same `subject`.
    pub(super) fn remind(&mut self, subject: &'static str, what: impl Into<String>, severity: Severity, text: String) {
        if self.lines.take_turn(subject, what.into(), self.clock.now) {
            self.say(severity, text);
        }
    }

    /// Looks at raft-rs after everything that may have changed it.
    pub(super) fn observe(&mut self) {
        let view = match &self.phase {
            Phase::Stopped => return,
            _ if self.is_excluded() => RaftView::Following { leader: None },
            Phase::Unformed(_) => RaftView::Leaderless,
            Phase::Member(node) if node.is_leader() => {
                let (term, last) = (node.term(), node.last_index());
                let leading = match self.leading.take().filter(|leading| leading.term == term) {
                    Some(leading) => leading,
                    None => {
                        // What others reported under former leaders says nothing of who is in reach now, nor of
                        // what they lost with the change.
                        self.peers.forget_reports();
                        self.retention.begin_leadership();
                        // Nothing is proposed between becoming leader and this look: the last entry is the
                        // empty one that starts the term.
                        Leading::new(term, last, self.clock.now)
                    }
                };
                let since = self.leading.insert(leading).since;
                // Without its database a host has nothing to lead.
                let may_lead = self.has_database() && !self.snapshots.policy().suspends_leadership();
                if may_lead { RaftView::Leading { since } } else { RaftView::Following { leader: None } }
            }
            Phase::Member(node) if node.leader().is_some() => RaftView::Following { leader: self.leader_process() },
            Phase::Member(_) => RaftView::Leaderless,
        };
        let leader = self.node().and_then(|node| Some((node.term(), node.leader()?)));
        leader.into_iter().for_each(|(term, leader)| self.peers.note_leader(term, leader));
        if view != RaftView::Leaderless && self.node().is_some() {
            self.election.leader_known();
        }
        // At once: this process may be given leadership back before its next tick.
        if matches!(view, RaftView::Following { .. }) && !self.leads() {
            let leader = self.node().and_then(Node::leader);
            self.transfer.end(leader, self.clock.now);
        }
        if !self.leads() {
            self.leading = None;
        }
        self.leadership.observe(view, self.clock.now);
    }

    /// A random number of this replica's own sequence.
    pub(super) fn random(&mut self) -> u64 {
        self.rng.gen()
    }
}
