//! The raft-rs node of a member. What keeps raft-rs from panicking on bad input is in `validation.rs`.
//!
//! Owns `RawNode`, its log, the lineage and the members. Decides nothing about leadership: timers here
//! only count; `election/` says when. Every write is ordered: what raft-rs wants to say once something
//! is on disk waits in `awaiting` until [`Node::persisted`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, ConfState, Entry, EntryType, HardState, Message, MessageType};
use raft::{Config, ProgressState, RawNode, Ready, SnapshotStatus, SoftState, StateRole, Storage as _};

use crate::ids::{Level, LogIndex, MemberId, ProcessId, Term};
use crate::storage::memory::{MemoryLog, Unread};
use crate::types::checksum::crc32c;
use crate::types::snapshot::Spill;

use super::config::{Limits, Timing, MESSAGE_BYTES_MAX};
use super::lineage::{Lineage, Member};
use super::log_start::LogStart;
use super::output::Write;

pub(super) mod members;
pub(super) mod validation;

use members::Members;

/// raft-rs would pick election timeouts from the thread's random generator, which no seed reaches. Its own
/// timer is therefore set out of reach, and `election/` counts instead.
const NEVER_TICKS: usize = 1 << 40;
/// What one pass over raft-rs yields.
#[derive(Default)]
pub struct Pass {
    /// Raft messages to send.
    pub messages: Vec<Message>,
    /// Committed entries to apply, in order; call [`Node::applied`] behind them.
    pub committed: Vec<Entry>,
    /// To be written, when durable.
    pub write: Option<Write>,
    /// The log begins anew behind this, which was applied by that: nothing before it will be committed here.
    pub start: Option<LogStart>,
}

struct Awaiting {
    write: u64,
    ready: u64,
    messages: Vec<Message>,
}

impl Awaiting {
    /// A later pass that waits for the same write. However long the disk takes, what is kept does not grow: of equal
    /// messages the last one says all, and of acknowledgements the furthest.
    fn join(&mut self, ready: u64, messages: Vec<Message>) {
        self.ready = ready;
        for new in messages {
            let key = |message: &Message| (message.get_msg_type(), message.to, message.reject);
            match self.messages.iter_mut().find(|old| key(old) == key(&new)) {
                Some(old) if acknowledges(old) && old.index > new.index => {}
                Some(old) => *old = new,
                None => self.messages.push(new),
            }
        }
    }
}

/// Never 0. raft-rs lists the voters in any order.
fn voters_checksum(conf: &ConfState) -> u32 {
        let sorted = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<u64>>().into_iter().chain([0]);
    let bytes: Vec<u8> = sorted(&conf.voters).chain(sorted(&conf.voters_outgoing)).flat_map(u64::to_le_bytes).collect();
    crc32c(&bytes).max(1)
}

fn acknowledges(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppendResponse && !message.reject
}

/// A member of a lineage.
pub struct Node {
    raw: RawNode<MemoryLog>,
    lineage: Lineage,
    id: MemberId,
    members: Members,
    /// What members may send and write, by what was applied.
    level: Level,
    /// A log start that raft-rs is told to have applied once the pass with this number is on disk.
    starting: Option<(u64, LogIndex)>,
    durable: bool,
    last_write: u64,
    /// Writes through this one are on disk.
    persisted_through: u64,
    /// The write with the newest term and vote. Nothing is said before it is on disk: who is a majority of its own leads at
    /// once, and would after a crash lead in the same term again, with other entries.
    term_write: u64,
    /// The write with the membership.
    seat_write: u64,
    awaiting: VecDeque<Awaiting>,
    /// Answers to heartbeats, the newest per receiver: they acknowledge nothing but the term, so they wait for
    /// `term_write` only. Else a leader would lose touch with followers whose disks are slow.
    answers: BTreeMap<u64, Message>,
    released: Vec<Message>,
    /// A commit index that no write has carried to the disk yet. Nothing is acknowledged by it, so it goes
    /// with the next entries, or with the next tick.
    unwritten_commit: Option<HardState>,
    /// The [`voters_checksum`] of the current voters, which each tick asks for several times.
    voters: u32,
    /// The [`voters_checksum`] that the commit index on disk leads to, and the write that synced it.
    written_voters: (u32, u64),
    /// The commit index of the last [`Node::sync_commit`], and its write.
    synced_commit: (LogIndex, u64),
    /// Entries were committed whose commitment waits for the next append.
    commit_waits: bool,
    /// What members had acknowledged to this leader before their present run began: member to term and index.
    unconfirmed: BTreeMap<u64, (u64, u64)>,
    /// The states as of the last pass: what differs from them is a reason for the next.
    passed: (SoftState, HardState),
    /// As [`Limits::reads_per_turn`].
    reads_per_turn: u32,
}

/// Whether a pass takes what is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applying {
    /// It does.
    Goes,
    /// It does, but the host is not given their logs now, so their outlines are enough.
    Counts,
    /// The apply workers have enough; everything else goes on.
    Waits,
}

fn raft_config(id: MemberId, timing: &Timing, limits: &Limits) -> Config {
    let ticks = |ms: u64| (ms / timing.tick_ms.max(1)).max(1) as usize;
    let heartbeat_tick = ticks(timing.heartbeat_ms);
    Config {
        id: id.get(),
        heartbeat_tick,
        election_tick: ticks(timing.election_ms).max(heartbeat_tick + 1),
        min_election_tick: NEVER_TICKS,
        max_election_tick: NEVER_TICKS + 1,
        max_size_per_msg: limits.message_bytes.min(MESSAGE_BYTES_MAX),
        // See `Node::open_window`.
        max_inflight_msgs: 1,
        check_quorum: true,
        pre_vote: true,
        max_committed_size_per_ready: limits.committed_bytes,
        ..Config::default()
    }
}

/// Takes a `Ready` that has messages and entries to write, but no committed entries.
///
/// A member must keep acknowledging while its apply workers are full. raft-rs 0.7 cannot pause committed entries:
/// `max_committed_size_per_ready` always lets one through, and an entry is never handed out twice. Holding those entries here
/// would read a whole log from disk into memory.
///
/// `RawNode::ready` reads `persisted` only as the upper bound of the committed entries, so lowering it for the call hides them
/// and changes nothing else. This is the only write to that field. Check it again when upgrading raft-rs.
fn ready_without_committed_entries(raw: &mut RawNode<MemoryLog>) -> Ready {
    let log = &mut raw.raft.raft_log;
    let persisted = std::mem::replace(&mut log.persisted, log.applied);
    let ready = raw.ready();
    raw.raft.raft_log.persisted = persisted;
    ready
}

impl Node {
    /// A member on `log` (new, recovered, or inherited from a parent lineage) of which entries through
    /// `applied` were applied before.
    pub fn new(
        lineage: Lineage,
        id: MemberId,
        log: MemoryLog,
        applied: u64,
        timing: &Timing,
        limits: &Limits,
        durable: bool,
    ) -> Result<Self, String> {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let config = Config { applied, ..raft_config(id, timing, limits) };
        let raw = RawNode::new(&config, log, &logger)
            .map_err(|e| format!("starting raft for {id}: {e}"))?;
        let members = Members::new(&lineage);
        Ok(Self {
            passed: (raw.raft.soft_state(), raw.raft.hard_state()),
            voters: voters_checksum(raw.store().conf_state()),
            written_voters: (voters_checksum(raw.store().conf_state()), 0),
            raw,
            lineage,
            id,
            members,
            level: Level(0),
            starting: None,
            durable,
            last_write: 0,
            persisted_through: 0,
            term_write: 0,
            seat_write: 0,
            awaiting: VecDeque::new(),
            answers: BTreeMap::new(),
            released: Vec::new(),
            unwritten_commit: None,
            synced_commit: (LogIndex(0), 0),
            commit_waits: false,
            unconfirmed: BTreeMap::new(),
            reads_per_turn: limits.reads_per_turn,
        })
    }

    /// The lineage.
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// This member's Raft id.
    pub fn id(&self) -> MemberId {
        self.id
    }

    /// Who the members are.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// What members may send and write.
    pub fn level(&self) -> Level {
        self.level
    }

    /// An entry that raises the level was applied.
    pub fn raise_level(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    /// Members and level are those of a log start. What was `inherited` says nothing of the members.
    pub fn begin_at(&mut self, start: &LogStart) {
        self.level = start.level;
        if start.index.0 > self.lineage.inherited {
            self.members = Members::at(start);
        }
    }

    /// Takes part as another member from here on, with the same log: this one was removed.
    pub fn reseated(self, id: MemberId, applied: u64, timing: &Timing, limits: &Limits) -> Result<Self, String> {
        let Self { raw, lineage, members, level, durable, last_write, .. } = self;
        let mut node = Self::new(lineage, id, raw.raft.r.raft_log.store, applied, timing, limits, durable)?;
        (node.members, node.level) = (members, level);
        node.number_writes_after(last_write);
        Ok(node)
    }

    /// It is one of those that formed, and has had no part in anything yet: no term, so no vote, and no entry.
    pub fn is_blank(&self) -> bool {
        let is_named = || self.lineage.members.iter().any(|member| member.id == self.id);
        self.raw.raft.term == 0 && self.last_index() == LogIndex(0) && is_named()
    }

    /// Current term.
    pub fn term(&self) -> Term {
        Term(self.raw.raft.term)
    }

    /// This member leads.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Raft's word for what this member is.
    pub fn role(&self) -> StateRole {
        self.raw.raft.state
    }

    /// The leader's Raft id, when known.
    pub fn leader(&self) -> Option<MemberId> {
        MemberId::new(self.raw.raft.leader_id)
    }

    /// The log.
    pub fn log(&self) -> &MemoryLog {
        self.raw.store()
    }

    /// Last index, unstable entries included.
    pub fn last_index(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.last_index())
    }

    /// Term and index of the last entry, unstable ones included.
    pub fn log_end(&self) -> (Term, LogIndex) {
        (Term(self.raw.raft.raft_log.last_term()), self.last_index())
    }

    /// Commit index.
    pub fn commit_index(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.committed)
    }

    /// The term of the entry at `index`, unless that is compacted or cannot be read.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.raw.raft.raft_log.term(index.0).ok().filter(|&term| term > 0).map(Term)
    }

    /// The term and the index of the last committed entry, or zeroes if that is not known.
    pub fn last_committed(&self) -> (Term, LogIndex) {
        self.term_at(self.commit_index()).map(|term| (term, self.commit_index())).unwrap_or_default()
    }

    /// A voter by what it has applied.
    pub fn is_voter(&self) -> bool {
        self.raw.raft.promotable()
    }

    /// It has applied every entry that it knows to be committed, membership changes among them. A member that starts from
    /// its disk has not: it knows the members that the lineage began with. (raft-rs looks for such changes before it
    /// campaigns, which here would be a look through the whole log.)
    pub fn knows_the_members(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.applied == log.committed
    }

    /// How far `member` matches this leader's log, and whether it was heard lately.
    pub fn progress(&self, member: MemberId) -> Option<&raft::Progress> {
        self.raw.raft.prs().get(member.get())
    }

    /// The last entry that `member` has acknowledged to this leader.
    pub fn matched(&self, member: MemberId) -> LogIndex {
        LogIndex(self.progress(member).map_or(0, |progress| progress.matched))
    }

    /// Whether `member` is a voter of the new configuration.
    pub fn has_voter(&self, member: MemberId) -> bool {
        self.log().conf_state().voters.contains(&member.get())
    }

    /// The voters and learners, including the outgoing voters of a joint configuration, by id.
    pub fn configured_members(&self) -> Vec<Member> {
        let conf = self.log().conf_state();
        let ids: BTreeSet<&u64> = conf.voters.iter().chain(&conf.learners).chain(&conf.voters_outgoing).collect();
        ids.into_iter().filter_map(|&id| self.members.get(id)).copied().collect()
    }

    /// The configured members that belong to `process`.
    pub fn members_of(&self, process: ProcessId) -> Vec<MemberId> {
        self.configured_members().iter().filter(|member| member.process == process).map(|member| member.id).collect()
    }

    /// A leader may put a membership change into the log now.
    pub fn may_change_members(&self) -> bool {
        self.is_leader() && !self.raw.raft.has_pending_conf()
    }

    /// Moves raft-rs's tick counters. It never campaigns by them, and how long a transfer may take is for
    /// `transfer/` to say: until then raft-rs proposes nothing.
    ///
    /// A tick that does not count for the election timeout (`election/timeout.rs`) moves the heartbeat timer only.
    pub fn tick(&mut self, counts_for_election: bool) {
        let elapsed = &mut self.raw.raft.election_elapsed;
        *elapsed = elapsed.saturating_sub((!counts_for_election).into());
        let transferee = self.raw.raft.lead_transferee;
        self.raw.tick();
        if self.is_leader() {
            self.raw.raft.lead_transferee = transferee;
        }
    }

    /// Sends heartbeats now, if this member leads.
    pub fn send_heartbeats(&mut self) {
        self.raw.ping();
    }

    /// Ticks between two heartbeats.
    pub fn heartbeat_ticks(&self) -> usize {
        self.raw.raft.heartbeat_timeout()
    }

    /// Of a leader: ticks until its next heartbeat.
    pub fn ticks_to_heartbeat(&self) -> usize {
        let raft = &self.raw.raft;
        raft.heartbeat_timeout().saturating_sub(raft.heartbeat_elapsed())
    }

    /// Ticks since a leader was heard.
    pub fn election_elapsed_ticks(&self) -> usize {
        self.raw.raft.election_elapsed
    }

    /// The next entry to commit is not on this member's disk. Later ones may only be waiting to share a sync.
    pub fn next_commit_awaits_disk(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted <= log.committed && !self.is_written()
    }

    /// All that this member has is on its disk.
    pub fn is_written(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted == log.last_index()
    }

    /// Others have a whole timeout.
    pub fn restart_election_timer(&mut self) {
        self.raw.raft.election_elapsed = 0;
    }

    /// Starts an election, by pre-vote, which leaves when what was to be written before is on disk. A member that abstains
    /// must not be asked to: raft-rs would panic.
    pub fn campaign(&mut self) {
        if self.is_leader() || !self.is_voter() || !self.knows_the_members() || !self.is_written() {
            return;
        }
        self.restart_election_timer();
        let _ = self.raw.campaign();
    }

    /// Hands leadership to `member`, who must match the whole log for it to happen at once.
    pub fn transfer_to(&mut self, member: MemberId) {
        self.raw.transfer_leader(member.get());
    }

    /// Stops a transfer. Who was called to campaign may still do so.
    pub fn abort_transfer(&mut self) {
        self.raw.raft.abort_leader_transfer();
    }

    /// Gives this leadership up for that of the next term: what others were called to in this one is void then. The voters
    /// are asked by force, as by the target of a transfer, since this very member is the leader that they are loyal to.
    pub fn lead_anew(&mut self) {
        self.step_down();
        let log = &self.raw.raft.raft_log;
        // A candidate's log must be on disk. Until it is, others may campaign, or this member later.
        if log.persisted != log.last_index() || !self.knows_the_members() {
            return;
        }
        let id = self.id.get();
        let mut call = Message { from: id, to: id, term: self.raw.raft.term, ..Message::default() };
        call.set_msg_type(MessageType::MsgTimeoutNow);
        let _ = self.raw.raft.step(call);
    }

    /// `member` can't be reached: probe it instead of streaming to it.
    pub fn unreachable(&mut self, member: MemberId) {
        if self.is_leader() {
            self.raw.report_unreachable(member.get());
        }
    }

    /// An append that begins with the entry `first` was not sent to `member`: go on with that one, not behind it.
    pub fn not_sent(&mut self, member: MemberId, first: LogIndex) {
        if !self.is_leader() {
            return;
        }
        let Some(progress) = self.raw.raft.mut_prs().get_mut(member.get()) else { return };
        if progress.state == ProgressState::Replicate {
            progress.next_idx = progress.next_idx.min(first.0).max(progress.matched + 1);
        }
    }

    /// Lets one more append with entries go to `member`, whose window in raft-rs is full after each. `commit_sent` is the
    /// commit index in its last append: raft-rs has sent no newer one while the window was full.
    pub fn open_window(&mut self, member: MemberId, commit_sent: LogIndex) {
        let (id, raft) = (member.get(), &mut self.raw.raft);
        // Flow control has not seen that one yet.
        if raft.msgs.iter().any(|message| message.to == id && !message.entries.is_empty()) {
            return;
        }
        let has_new_commit = raft.raft_log.committed > commit_sent.0 && raft.should_bcast_commit();
        let last = raft.raft_log.last_index();
        let Some(progress) = raft.mut_prs().get_mut(id) else { return };
        progress.ins.free_first_one();
        if progress.next_idx <= last || has_new_commit {
            raft.send_append(id);
        }
    }

    /// The sender of this answer to a heartbeat lives. raft-rs would also take what is on the way to it for lost, and send
    /// more.
    pub fn lives(&mut self, answer: &Message) {
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(answer.from) {
            progress.update_committed(answer.commit);
            progress.recent_active = true;
        }
    }

    /// Another run of `member` is connected, and has to say anew what is on its disk: until then nothing counts that its
    /// former run acknowledged. A log that is as it was answers the next append with all of it.
    pub fn ask_anew(&mut self, member: MemberId) {
        let term = self.raw.raft.term;
        if !self.is_leader() {
            return;
        }
        let Some(progress) = self.raw.raft.mut_prs().get_mut(member.get()) else { return };
        let before = self.unconfirmed.get(&member.get()).filter(|(in_term, _)| *in_term == term).map_or(0, |&(_, index)| index);
        self.unconfirmed.insert(member.get(), (term, before.max(progress.matched)));
        // From behind what was acknowledged on. Where that is nothing, from where it was asked before: the log's start may be gone.
        let (matched, next) = (std::mem::take(&mut progress.matched), progress.next_idx);
        progress.become_probe();
        progress.next_idx = if matched > 0 { matched + 1 } else { next };
    }

    /// The sender of this answer lacks entries that it had acknowledged to this leader: through which one. Entries that
    /// match this log can't be what it rejects behind them, so a rejection says that they are gone.
    pub fn has_forgotten(&mut self, answer: &Message) -> Option<LogIndex> {
        let term = self.raw.raft.term;
        let &(in_term, acknowledged) = self.unconfirmed.get(&answer.from)?;
        if answer.get_msg_type() != MessageType::MsgAppendResponse || answer.term != term || in_term != term {
            return None;
        }
        if !answer.reject && answer.index >= acknowledged {
            self.unconfirmed.remove(&answer.from);
        }
        (answer.reject && answer.reject_hint < acknowledged).then_some(LogIndex(acknowledged))
    }

    /// A heartbeat that its receiver's judge refuses, whatever its log has, and says why. One with a true commit index would
    /// be obeyed where the log is long enough, and what stands there need not be this leader's.
    pub fn reproach(&self, to: u64) -> Message {
        let mut heartbeat = Message { from: self.id.get(), to, term: self.term().0, commit: u64::MAX, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        heartbeat
    }

    /// The first committed entry for which an append from a current leader has another term.
    pub fn contradiction(&self, message: &Message) -> Option<LogIndex> {
        validation::contradiction(&self.raw.raft, message).map(LogIndex)
    }

    /// Whether an append from a current leader shows that its log equals this one up to `index`.
    pub fn is_confirmed_through(&self, index: LogIndex, message: &Message) -> bool {
        let raft = &self.raw.raft;
        message.get_msg_type() == MessageType::MsgAppend
            && message.term >= raft.term
            && message.index >= index.0
            && raft.raft_log.match_term(message.index, message.log_term)
    }

    /// Feeds a message from another member. A message that raft-rs would panic on is refused with the reason.
    pub fn step(&mut self, message: Message) -> Result<(), &'static str> {
        validation::raft_message(&self.raw.raft, &message)?;
        // "Not a member" and "proposal dropped" are no errors between members whose logs differ.
        self.noting_commits(|raw| drop(raw.step(message)));
        Ok(())
    }

    /// Whether a leader tells a commit index with its next entries only, or at once, with what waited until now.
    pub fn delay_commits(&mut self, delay: bool) {
        self.raw.raft.skip_bcast_commit(delay);
        if !delay && std::mem::take(&mut self.commit_waits) && self.is_leader() {
            self.raw.raft.bcast_append();
        }
    }

    /// A commit index waits for the next entries.
    pub fn delays_a_commit(&self) -> bool {
        self.commit_waits && self.is_leader()
    }

    /// Raft may commit by doing this.
    fn noting_commits(&mut self, act: impl FnOnce(&mut RawNode<MemoryLog>)) {
        let before = self.commit_index();
        act(&mut self.raw);
        if self.commit_index() > before && !self.raw.raft.should_bcast_commit() {
            self.commit_waits = true;
        }
    }

    /// Proposes entries with these payloads. Returns the index of the first, or `None` when raft-rs takes
    /// none now; then nothing was appended.
    pub fn propose(&mut self, payloads: impl Iterator<Item = Bytes>) -> Option<LogIndex> {
        let entries: Vec<Entry> =
            payloads.map(|data| Entry { data, ..Entry::default() }).collect();
        self.propose_entries(entries)
    }

    fn propose_entries(&mut self, entries: Vec<Entry>) -> Option<LogIndex> {
        if !self.is_leader() || entries.is_empty() {
            return None;
        }
        let first = self.last_index().0 + 1;
        let mut message = Message { from: self.id.get(), ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(entries.into());
        self.raw.raft.step(message).ok()?;
        // It went to all, and carried the commit index.
        self.commit_waits = false;
        Some(LogIndex(first))
    }

    /// Proposes a membership change with its context. raft-rs turns a refused one into an empty entry.
    pub fn propose_change(&mut self, change: &ConfChangeV2, context: &[u8]) -> bool {
        let data = change.write_to_bytes().expect("a change in memory encodes");
        let mut entry = Entry {
            data: data.into(),
            context: Bytes::copy_from_slice(context),
            ..Entry::default()
        };
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        self.propose_entries(vec![entry]).is_some()
    }

    /// The configuration is joint and nobody is about to leave it: the leader that entered it stepped down.
    pub fn is_stuck_in_joint(&self) -> bool {
        self.may_change_members() && !self.log().conf_state().voters_outgoing.is_empty()
    }

    /// Applies a committed membership change.
    pub fn apply_change(&mut self, entry: &Entry) -> Result<(), String> {
        if entry.index <= self.lineage.inherited {
            return Ok(());
        }
        let change: ConfChangeV2 = protobuf::Message::parse_from_bytes(&entry.data)
            .map_err(|e| format!("entry {}: membership change: {e}", entry.index))?;
        if !entry.context.is_empty() {
            let member = members::decode_member(&entry.context)
                .map_err(|e| format!("entry {}: {e}", entry.index))?;
            self.members.admit(member);
        }
        let conf_state = self
            .raw
            .apply_conf_change(&change)
            .map_err(|e| format!("entry {}: applying a membership change: {e}", entry.index))?;
        self.voters = voters_checksum(&conf_state);
        self.raw.mut_store().set_conf_state(conf_state);
        if self.is_leader() && self.progress(self.id).is_none() {
            // raft-rs leaves it a leader, and then looks in vain for its progress once its next entry is written.
            self.step_down();
        }
        Ok(())
    }

    /// Leads no more, and knows no leader.
    pub fn step_down(&mut self) {
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, raft::INVALID_ID);
    }

    /// The next entry to be applied is not in memory: applying it takes memory that the log's bound does not count.
    pub fn applies_from_disk(&self) -> bool {
        self.raw.raft.raft_log.applied + 1 < self.log().first_in_memory()
    }

    /// Entries through here are on this member's disk and stay what they are.
    pub fn persisted_and_committed(&self) -> LogIndex {
        let log = &self.raw.raft.raft_log;
        LogIndex(log.persisted.min(log.committed))
    }

    /// raft-rs wants a pass.
    pub fn has_ready(&self, applying: Applying) -> bool {
        let wants = match applying {
            Applying::Goes | Applying::Counts => self.raw.has_ready(),
            Applying::Waits => self.has_ready_beside_committed(),
        };
        wants || !self.released.is_empty()
    }

    /// raft-rs can't be asked this: it wants a pass as long as it has committed entries to hand out.
    fn has_ready_beside_committed(&self) -> bool {
        let raft = &self.raw.raft;
        let (soft, hard) = &self.passed;
        !raft.msgs.is_empty()
            || !raft.raft_log.unstable_entries().is_empty()
            || raft.soft_state() != *soft
            || raft.hard_state() != *hard
    }

    /// One pass: stores new entries in the memory log, releases messages, returns what is to be done.
    pub fn pass(&mut self, applying: Applying) -> Pass {
        let mut pass = Pass { messages: std::mem::take(&mut self.released), ..Pass::default() };
        if !self.has_ready(applying) {
            return pass;
        }
        let mut ready = self.ready(applying);
        let number = ready.number();
        let mut messages = ready.take_messages();
        let mut waiting = ready.take_persisted_messages();
        // What a leader of a former term had appended in this very pass may be replaced again, and is then never written.
        let term = self.raw.raft.term;
        waiting.retain(|message| message.get_msg_type() != MessageType::MsgAppendResponse || message.term >= term);
        pass.committed = ready.take_committed_entries();
        let entries = ready.take_entries();
        let mut hard_state = ready.hs().cloned();
        if !ready.snapshot().is_empty() {
            let start = LogStart::decode(ready.snapshot().data.clone()).expect("judged before raft-rs got it");
            self.raw.mut_store().begin_at(start.index.0, start.term.0, start.configuration.clone());
            self.voters = voters_checksum(self.log().conf_state());
            self.begin_at(&start);
            self.starting = Some((number, start.index));
            hard_state.get_or_insert_with(|| self.log().hard_state().clone());
            pass.start = Some(start);
        }
        let must_sync = ready.must_sync() || pass.start.is_some();
        self.raw.mut_store().append(&entries);
        let mut has_new_term = false;
        if let Some(new) = &hard_state {
            let old = self.log().hard_state();
            has_new_term = (old.term, old.vote) != (new.term, new.vote);
            self.raw.mut_store().set_hard_state(new.clone());
        }
        self.raw.advance_append_async(ready);
        for start in messages.iter().filter(|message| message.get_msg_type() == MessageType::MsgSnapshot) {
            // Else raft-rs waits for an answer that a lost connection never brings. The next append asks, and a rejection
            // brings another log start.
            self.raw.report_snapshot(start.to, SnapshotStatus::Finish);
        }
        self.passed = (self.raw.raft.soft_state(), self.raw.raft.hard_state());
        pass.write = self.write_of(hard_state, entries, must_sync);
        if let Some(write) = &mut pass.write {
            write.start = pass.start.clone().map(Box::new);
        }
        if has_new_term {
            self.term_write = self.last_write;
        }
        if self.persisted_through < self.term_write {
            waiting.append(&mut messages);
        }
        pass.messages.append(&mut messages);
        if !self.is_persisted() {
            let is_answer = |message: &Message| message.get_msg_type() == MessageType::MsgHeartbeatResponse;
            let (answers, others): (Vec<_>, Vec<_>) = waiting.into_iter().partition(is_answer);
            waiting = others;
            self.answers.extend(answers.into_iter().map(|answer| (answer.to, answer)));
        }
        self.await_write(number, waiting);
        pass.messages.append(&mut self.released);
        pass
    }

    fn ready(&mut self, applying: Applying) -> Ready {
        match applying {
            Applying::Goes => self.raw.ready(),
            Applying::Counts => {
                self.raw.mut_store().allow_outlines(true);
                let ready = self.raw.ready();
                self.raw.mut_store().allow_outlines(false);
                ready
            }
            Applying::Waits => ready_without_committed_entries(&mut self.raw),
        }
    }

    fn write_of(&mut self, hard_state: Option<HardState>, entries: Vec<Entry>, must_sync: bool) -> Option<Write> {
        if !self.durable {
            return None;
        }
        let hard_state = hard_state.or(self.unwritten_commit.take());
        if entries.is_empty() && !must_sync {
            self.unwritten_commit = hard_state;
            return None;
        }
        self.last_write += 1;
        Some(Write { id: self.last_write, hard_state, entries, must_sync, ..Write::default() })
    }

        /// The commit index, when no write has carried it. It spares a restart that finds no leader the wait.
    /// It is synced after a change of voters, because a restart applies only the changes that it covers.
    pub fn commit_write(&mut self) -> Option<Write> {
        let (voters, unwritten) = (self.voters_checksum(), self.unwritten_commit.take());
        let must_sync = self.durable && voters != self.written_voters.0;
        let hard_state = Some(unwritten.or_else(|| must_sync.then(|| self.log().hard_state().clone()))?);
        self.last_write += 1;
        if must_sync {
            self.written_voters = (voters, self.last_write);
        }
        Some(Write { id: self.last_write, hard_state, must_sync, ..Write::default() })
    }

    /// A write that syncs the commit index, unless an earlier one covers the applied entry `index`.
    pub fn sync_commit(&mut self, index: LogIndex) -> Option<Write> {
        if !self.durable || self.synced_commit.0 >= index {
            return None;
        }
        let hard_state = self.log().hard_state().clone();
        self.last_write += 1;
        self.synced_commit = (LogIndex(hard_state.commit), self.last_write);
        Some(Write { id: self.last_write, hard_state: Some(hard_state), must_sync: true, ..Write::default() })
    }

    /// A lower bound of the commit index that a restart would find. In memory, it is the commit index.
    pub fn synced_commit(&self) -> LogIndex {
        match self.synced_commit {
            _ if !self.durable => self.commit_index(),
            (index, write) if self.has_written(write) => index,
            _ => LogIndex(0),
        }
    }

    /// Identifies the current voters.
    pub fn voters_checksum(&self) -> u32 {
        debug_assert_eq!(self.voters, voters_checksum(self.log().conf_state()));
        self.voters
    }

    /// The same once a restart would find these voters, and 0 until then.
    pub fn stored_voters(&self) -> u32 {
        let (voters, (written, write)) = (self.voters_checksum(), self.written_voters);
        let is_stored = !self.durable || written == voters && self.has_written(write);
        if is_stored { voters } else { 0 }
    }

    /// A checkpoint at the committed entry of `start`.
    pub fn checkpoint(&mut self, start: LogStart) -> Option<Write> {
        let log = self.log();
        if self.commit_index() < start.index || log.term(start.index.0) != Ok(start.term.0) {
            return None;
        }
        let mut hard_state = log.hard_state().clone();
        hard_state.commit = hard_state.commit.max(start.index.0);
        self.last_write += 1;
        let (id, hard_state, checkpoint) = (self.last_write, Some(hard_state), Some(Box::new(start)));
        Some(Write { id, checkpoint, hard_state, ..Write::default() })
    }

    /// The log begins behind `index` from now on, where there is a checkpoint.
    pub fn cut_behind(&mut self, index: LogIndex) -> Option<Write> {
        if !self.raw.mut_store().cut(index.0) {
            return None;
        }
        self.last_write += 1;
        Some(Write { id: self.last_write, cut: Some(index), ..Write::default() })
    }

    /// The first write of a new member: its membership.
    pub fn membership_write(&mut self) -> Option<Write> {
        if !self.durable {
            return None;
        }
        self.last_write += 1;
        (self.term_write, self.seat_write) = (self.last_write, self.last_write);
        Some(Write {
            id: self.last_write,
            membership: Some((self.lineage.clone(), self.id)),
            must_sync: true,
            ..Write::default()
        })
    }

    /// That this process is this member is on disk, where logs are: a restart continues as it.
    pub fn is_seated(&self) -> bool {
        self.persisted_through >= self.seat_write
    }

    /// The write with this number is on disk.
    pub fn has_written(&self, write: u64) -> bool {
        self.persisted_through >= write
    }

    /// A log start has replaced the log, and is not on disk yet.
    pub fn is_writing_log_start(&self) -> bool {
        self.starting.is_some()
    }

    /// Everything written so far is on disk.
    pub fn is_persisted(&self) -> bool {
        self.persisted_through == self.last_write
    }

    /// Continues the numbering of writes of an earlier node of this replica.
    pub fn number_writes_after(&mut self, last_write: u64) {
        self.last_write = last_write;
        self.persisted_through = last_write;
    }

    /// The last write's number.
    pub fn last_write(&self) -> u64 {
        self.last_write
    }

    fn await_write(&mut self, ready: u64, messages: Vec<Message>) {
        match self.awaiting.back_mut().filter(|last| last.write == self.last_write) {
            Some(last) => last.join(ready, messages),
            None => self.awaiting.push_back(Awaiting { write: self.last_write, ready, messages }),
        }
        // In memory, or with nothing left to write, that is at once.
        self.persisted(self.persisted_through);
    }

    /// All writes through this one are on disk.
    pub fn persisted(&mut self, write: u64) {
        self.persisted_through = self.persisted_through.max(write);
        let write = self.persisted_through;
        let mut ready = None;
        while self.awaiting.front().is_some_and(|a| a.write <= write) {
            let done = self.awaiting.pop_front().expect("just seen");
            ready = Some(done.ready);
            self.released.extend(done.messages);
        }
        if write >= self.term_write {
            self.released.extend(std::mem::take(&mut self.answers).into_values());
        }
        let Some(ready) = ready else { return };
        self.noting_commits(|raw| raw.on_persist_ready(ready));
        if let Some((_, index)) = self.starting.take_if(|(number, _)| *number <= ready) {
            self.raw.advance_apply_to(index.0);
        }
    }

    /// A turn begins: what followers need from disk may be read again, a message for each of a few.
    pub fn resume_reads(&mut self) {
        if !self.log().grant_reads(self.reads_per_turn) || !self.is_leader() {
            return;
        }
        let first = self.log().first_in_memory();
        let raft = &mut self.raw.raft;
        let needs_disk = |progress: &raft::Progress| progress.next_idx < first && !progress.is_paused();
        let followers: Vec<u64> =
            raft.prs().iter().filter(|&(&id, progress)| id != raft.id && needs_disk(progress)).map(|(&id, _)| id).collect();
        for id in followers {
            raft.send_append(id);
        }
    }

    /// Followers need what was not read from disk in this turn.
    pub fn has_postponed_reads(&self) -> bool {
        self.log().has_postponed_reads() && self.is_leader()
    }

    /// The last entry on this member's disk, when a majority has more on theirs, or when nobody leads and this member can't
    /// campaign for it.
    pub fn held_up_at(&self) -> Option<LogIndex> {
        let log = &self.raw.raft.raft_log;
        let is_held_up = log.persisted < log.committed || self.leader().is_none() && !self.is_written();
        is_held_up.then_some(LogIndex(log.persisted))
    }

    /// The last entry on this leader's disk, if another voter has acknowledged a later one.
    pub fn outrun_at(&self) -> Option<LogIndex> {
        let (raft, persisted) = (&self.raw.raft, self.raw.raft.raft_log.persisted);
        let is_ahead = |(&id, progress): (&u64, &raft::Progress)| progress.matched > persisted && raft.prs().conf().voters().contains(id);
        (self.is_leader() && raft.prs().iter().any(is_ahead)).then_some(LogIndex(persisted))
    }

    /// Older entries that this leader could not read for others since the last call. They are tried again.
    pub fn take_unread(&self) -> Option<Unread> {
        self.log().take_unread()
    }

    /// Entries through `index` have been applied.
    pub fn applied(&mut self, index: LogIndex) {
        let last = self.last_index();
        self.raw.advance_apply_to(index.0);
        // The entry that leaves a joint configuration: raft-rs appends it here and sends it with whatever comes next. Until it
        // is committed the shard needs both majorities.
        if self.last_index() > last {
            self.raw.raft.bcast_append();
        }
    }

    /// Drops entries through `index` from memory.
    pub fn drop_through(&mut self, index: LogIndex) -> usize {
        self.raw.mut_store().drop_through(index.0)
    }

    /// See [`MemoryLog::keep_after`].
    pub fn keep_after(&mut self, index: Option<LogIndex>, new_spill: impl FnOnce() -> Option<Box<dyn Spill>>) {
        self.raw.mut_store().keep_after(index.map(|index| index.0), new_spill);
    }

    /// Whether the next entry for `member` has left this leader's log, so that it can't follow any more. Also while entries
    /// are on their way to it: what it needs behind them is gone.
    pub fn has_outrun(&self, member: MemberId) -> bool {
        let first = self.log().first_index().unwrap_or(1);
        self.progress(member).is_some_and(|p| p.next_idx < first)
    }

    /// Whether the next append for `member` follows the entry at `index`, or a later one.
    pub fn has_sent(&self, member: MemberId, index: LogIndex) -> bool {
        self.progress(member).is_some_and(|p| p.next_idx > index.0)
    }

    /// Gives `start` to `members`.
    pub fn offer_start(&mut self, start: LogStart, members: BTreeSet<MemberId>) {
        let index = start.index.0;
        self.raw.mut_store().offer(start, members.iter().map(|member| member.get()).collect());
        for member in members {
            // raft-rs sends one to a member that could follow this log only if that has asked for it.
            let (id, asks) = (member.get(), !self.has_outrun(member));
            if let Some(progress) = self.raw.raft.mut_prs().get_mut(id).filter(|_| asks) {
                progress.become_probe();
                progress.pending_request_snapshot = index;
            }
            self.raw.raft.send_append(id);
            if let Some(progress) = self.raw.raft.mut_prs().get_mut(id) {
                progress.pending_request_snapshot = 0;
            }
        }
        // The reasons for the offer may not hold when raft-rs next asks, so the caller repeats it.
        self.raw.mut_store().withdraw_offer();
    }

    /// Takes the log out, to start another lineage from it.
    pub fn into_log(self) -> MemoryLog {
        self.raw.raft.r.raft_log.store
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ProcessId, RunId};
    use crate::replica::lineage::Member;

    /// Member 1 of three, in term 1 and with entry 1 of member 2, both on disk.
    fn follower() -> Node {
        let member = |n: u16| Member { process: ProcessId(n), run: RunId(1), id: MemberId::new(1 + u64::from(n)).unwrap() };
        let members = (0..3).map(member).collect();
        let lineage = Lineage { generation: 1, id: 7, ancestors: Vec::new(), inherited: 0, members };
        let log = MemoryLog::new(members::initial_conf_state(&lineage), None);
        let mut node = Node::new(lineage, member(0).id, log, 0, &Timing::default(), &Limits::default(), true).unwrap();
        node.membership_write().unwrap();
        node.step(append(1)).unwrap();
        let write = node.pass(Applying::Goes).write.unwrap().id;
        node.persisted(write);
        assert_eq!(kinds(&mut node), [MessageType::MsgAppendResponse]);
        node
    }

    fn append(index: u64) -> Message {
        let mut message = Message { from: 2, to: 1, term: 1, index: index - 1, log_term: index.min(2) - 1, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppend);
        message.set_entries(vec![Entry { index, term: 1, ..Entry::default() }].into());
        message
    }

    fn heartbeat(from: u64, term: u64) -> Message {
        let mut message = Message { from, to: 1, term, ..Message::default() };
        message.set_msg_type(MessageType::MsgHeartbeat);
        message
    }

    /// What a pass sends, which writes nothing.
    fn kinds(node: &mut Node) -> Vec<MessageType> {
        let pass = node.pass(Applying::Goes);
        assert!(pass.write.is_none(), "{:?}", pass.write);
        pass.messages.iter().map(Message::get_msg_type).collect()
    }

    #[test]
    fn while_the_disk_does_not_answer_heartbeats_are_answered_and_what_waits_for_it_does_not_grow() {
        let mut node = follower();
        node.step(append(2)).unwrap();
        let write = node.pass(Applying::Goes).write.unwrap().id;
        for _ in 0..10_000 {
            node.step(heartbeat(2, 1)).unwrap();
            // A leader sends it again with each answer, as long as it is not acknowledged.
            node.step(append(2)).unwrap();
            assert_eq!(kinds(&mut node), [MessageType::MsgHeartbeatResponse]);
        }
        assert_eq!((node.awaiting.len(), node.awaiting[0].messages.len(), node.answers.len()), (1, 1, 0));
        node.persisted(write);
        let acknowledged: Vec<u64> = node.pass(Applying::Goes).messages.iter().filter(|m| acknowledges(m)).map(|m| m.index).collect();
        assert_eq!(acknowledged, [2]);
    }

    #[test]
    fn committed_entries_wait_while_applying_is_paused_and_heartbeats_are_still_answered() {
        let mut node = follower();
        node.step(Message { commit: 1, ..heartbeat(2, 1) }).unwrap();
        let pass = node.pass(Applying::Waits);
        assert_eq!((pass.committed.len(), pass.messages.len()), (0, 1));
        assert!(node.is_written() && !node.has_ready(Applying::Waits));
        assert_eq!(node.pass(Applying::Goes).committed.len(), 1);
    }

    #[test]
    fn in_a_new_term_nothing_is_said_before_that_is_on_disk_and_then_one_answer_to_each() {
        let mut node = follower();
        node.step(heartbeat(3, 2)).unwrap();
        let pass = node.pass(Applying::Goes);
        assert!(pass.messages.is_empty());
        for _ in 0..100 {
            node.step(heartbeat(3, 2)).unwrap();
            assert_eq!(kinds(&mut node), []);
        }
        node.persisted(pass.write.unwrap().id);
        assert_eq!(kinds(&mut node), [MessageType::MsgHeartbeatResponse]);
    }

    #[test]
    fn who_is_started_anew_before_it_has_answered_is_not_asked_from_the_logs_start() {
        let mut node = follower();
        node.raw.raft.become_candidate();
        node.raw.raft.become_leader();
        let member = MemberId::new(2).unwrap();
        let next = |node: &Node| node.progress(member).map(|progress| (progress.matched, progress.next_idx));
        for _ in 0..2 {
            node.ask_anew(member);
            assert_eq!(next(&node), Some((0, 2)), "entry 1 may be gone");
        }
        node.raw.raft.mut_prs().get_mut(2).unwrap().maybe_update(2);
        for _ in 0..2 {
            node.ask_anew(member);
            assert_eq!(next(&node), Some((0, 3)));
        }
    }
}
