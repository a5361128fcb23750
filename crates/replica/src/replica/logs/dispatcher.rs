//! Turns committed entries into work for the apply workers, at once or later from the backlog.
//!
//! The methods that can end accepted logs return whether any were lost.

use std::io;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use crate::ids::{LogIndex, PartitionId, Slot, Term, Time};
use crate::replica::config::ReplicaConfig;
use crate::replica::control::Control;
use crate::replica::log_start::{LogStart, Timestamps};
use crate::replica::membership::peers::{Peer, Peers};
use crate::replica::node::{Applying, Node};
use crate::replica::output::{Delivery, Event, Outputs, WorkItem};
use crate::replica::payload::{outline, Origin, Payload};
use crate::storage::disk::DiskError;
use crate::storage::memory::MemoryLog;

use super::backlog::Backlog;
use super::held::{HeldLogs, Item, Marker};
use super::history::History;
use super::memory::Usage;
use super::outbox::{Decided, Fate, Outbox};
use super::replay_floor::ReplayFloor;
use super::streams::Streams;

/// Reading from disk pauses while apply workers that make progress hold this much.
const READ_AHEAD_BYTES: usize = 16 << 20;
/// Held logs may take this fraction of the Raft log's memory, in addition to it.
const HELD_SHARE: usize = 4;

/// What the host can be given now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Nothing,
    /// It may be executing, so it must not replay.
    OwnLogs,
    Everything,
}

impl Release {
    fn allows(self, delivery: &Delivery) -> bool {
        self == Self::Everything || self == Self::OwnLogs && delivery.executed_here
    }
}

/// Why an entry is being applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// Raft has committed it.
    Commit,
    /// It is the next entry of the backlog.
    Replay,
}

/// What an applied entry contains.
pub enum Content {
    /// It is empty, continues a fragmented log, or is not delivered now.
    Nothing,
    Logs(Delivery),
    Control(Control),
}

/// The result of replaying one entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    pub control: Option<Control>,
    pub has_lost: bool,
}

/// The backlog could not be read.
pub struct ReadFailure {
    pub text: String,
    /// The read is repeated after [`Dispatcher::allow_retry`].
    pub is_transient: bool,
}

/// The position of delivery in the Raft log.
pub struct Dispatcher {
    streams: Streams,
    held: HeldLogs,
    /// Since this entry, held logs have been waiting for the host and not for the watermark.
    lags_since: Option<LogIndex>,
    backlog: Backlog,
    floor: ReplayFloor,
    origin: Origin,
    memory_limit: usize,
    /// A read of the backlog has failed, and waits for the next tick.
    is_postponed: bool,
}

impl Dispatcher {
    pub fn new(config: &ReplicaConfig) -> Self {
        let memory_limit = config.limits.log_memory_bytes;
        let spill = config.spill.as_ref().map(|spill| spill.another());
        Self {
            streams: Streams::new(&config.partitions, &config.own_partitions),
            held: HeldLogs::new(spill, memory_limit / HELD_SHARE),
            lags_since: None,
            backlog: Backlog::new(memory_limit),
            floor: ReplayFloor::default(),
            origin: config.origin(),
            memory_limit,
            is_postponed: false,
        }
    }

    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.memory_limit = bytes;
        self.held.set_memory_limit(bytes / HELD_SHARE);
        self.backlog.set_excess_bytes_max(bytes);
    }

    /// The streams at the last entry that was handed to the apply workers, or is held.
    pub fn streams(&self) -> &Streams {
        &self.streams
    }

    /// The streams at the last entry that Raft has applied.
    pub fn head(&self) -> &Streams {
        self.backlog.head().unwrap_or(&self.streams)
    }

    /// The timestamps at that entry.
    pub fn committed(&self) -> &Timestamps {
        self.head().timestamps()
    }

    /// The logs that were accepted here and have no outcome yet.
    pub fn undecided_logs(&self, outbox: &Outbox) -> u64 {
        outbox.undecided_logs() + self.backlog.undelivered_logs() + self.held.own_logs()
    }

    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// The host's own files have the logs of `partition` up to `slot`.
    pub fn host_has(&mut self, partition: PartitionId, slot: Slot) {
        self.streams.host_has(partition, slot);
    }

    pub fn delivered(&mut self, partition: PartitionId, slot: Slot) {
        self.streams.delivered(partition, slot);
    }

    /// The last slot of `partition` that the host has applied, and the number of logs that wait for
    /// it in the apply worker and in the backlog.
    pub fn progress(&self, partition: PartitionId) -> (Slot, u64) {
        let [head, dispatched] = [self.head(), &self.streams].map(|it| it.last_slot(partition).0);
        let (delivered, queued) = self.streams.progress(partition);
        (delivered, queued + head.saturating_sub(dispatched))
    }

    /// While entries are read back, notices apply workers that are blocked.
    pub fn tick(&mut self, node: &Node, now: Time) {
        self.held.tick(self.streams.timestamps().released(), now);
        if self.backlog.is_active() || self.lags() || node.applies_from_disk() {
            self.streams.look(now);
        }
    }

    /// The host has applied every log up to this entry.
    pub fn delivered_index(&self) -> LogIndex {
        let delivered = self.streams.delivered_index();
        self.held.first_index().map_or(delivered, |first| delivered.min(LogIndex(first.0 - 1)))
    }

    /// The same, but logs that wait for the watermark count as applied, because they show no lag.
    pub fn processed_index(&self) -> LogIndex {
        let processed = self.lags_since.into_iter().fold(self.streams.processed_index(), Ord::min);
        // That index does not advance while a slow host applies logs that were released together.
        processed.max(self.delivered_index())
    }

    /// Panics unless the indexes are in order and the held logs belong to a complete database.
    pub fn validate(&self, node: &Node) {
        let (dispatched, applied) = (self.streams.applied(), self.head().applied());
        let order =
            [self.delivered_index(), dispatched, applied, node.commit_index(), node.last_index()];
        assert!(order.is_sorted(), "delivered, dispatched, applied, commit and last: {order:?}");
        assert!(self.processed_index() <= dispatched);
        self.held.validate();
        assert!(self.held.first_index().is_none_or(|first| first.0 <= dispatched.0 + 1));
        assert!(self.held.awaited_timestamp() <= self.streams.timestamps().highest());
        assert!(self.held.is_empty() || self.streams.is_complete());
        assert!(!self.lags() || !self.held.is_empty());
    }

    // Memory.

    /// The entries up to here are delivered, held or in the backlog, and need not stay in memory.
    pub fn held_index(&self) -> LogIndex {
        self.backlog.head().map_or_else(|| self.processed_index(), Streams::applied)
    }

    pub fn memory(&self, node: Option<&Node>) -> Usage {
        let log = node.map_or(0, |node| node.log().bytes());
        Usage::new(self.memory_limit, log, self.streams.unshared_bytes())
    }

    /// The entries up to here may leave memory. The leader allows it up to `droppable`.
    ///
    /// `has_database` is false until a load has replayed its entries, because it may still fail.
    pub fn evictable_through(
        &self,
        node: &Node,
        droppable: LogIndex,
        has_database: bool,
    ) -> LogIndex {
        match node.log().has_older() {
            // They are read again when their turn comes.
            true if node.applies_from_disk() => node.persisted_and_committed(),
            true => self.held_index(),
            // A leader with a disk or more memory keeps proposing while it waits for a slow member.
            // A witness may have the only other copy of what that member needs.
            false if !node.is_leader() && has_database && self.memory(Some(node)).is_doubled() => {
                self.held_index()
            }
            false => droppable.min(self.held_index()),
        }
    }

    /// A follower grants no credit until its callbacks have freed memory. A log that is full for any
    /// other reason has an uncommitted tail, which only the leader's entries can replace.
    pub fn refuses_appends(
        &self,
        node: &Node,
        history: &History,
        peers: &Peers,
        has_database: bool,
    ) -> bool {
        let lags = || history.is_blocked() || self.held_index() < node.commit_index();
        let is_full = || self.memory(Some(node)).is_full() && lags();
        !node.is_leader() && (self.backlog.is_outpaced() || self.held.awaits_spill() || is_full())
            || self.is_filled_for_others(node, peers, has_database)
    }

    /// This witness can keep no more committed entries for a slow member.
    pub fn is_filled_for_others(&self, node: &Node, peers: &Peers, has_database: bool) -> bool {
        !node.is_leader()
            && !has_database
            && !node.log().has_older()
            && self.memory(Some(node)).is_doubled()
            && node.log().first_in_memory() <= node.commit_index().0
            && peers.leader_of(node).and_then(|it| peers.get(it)).is_some_and(Self::keeps_proposing)
    }

    /// Whether `leader` would keep proposing. One without a disk or a database stops by itself, and
    /// may need a commit before anything can be dropped.
    fn keeps_proposing(leader: &Peer) -> bool {
        leader.observations().is_none_or(|it| it.has_disk)
            && leader.standing.as_ref().is_some_and(|it| !it.is_witness)
    }

    /// Entries on disk wait until the apply workers need more, and after a failed read. Those in
    /// memory wait only until a forced cluster is on disk, because a restart would find them
    /// uncommitted.
    pub fn applying(&self, node: &Node) -> Applying {
        let is_busy = || !self.backlog.is_active() && self.is_congested();
        if !node.is_seated() || node.applies_from_disk() && (is_busy() || node.log().has_put_off())
        {
            Applying::Waits
        } else if self.only_counts() {
            Applying::Counts
        } else {
            Applying::Goes
        }
    }

    /// The entries that Raft applies are not delivered. The host gets them later, or a snapshot.
    fn only_counts(&self) -> bool {
        self.backlog.is_active() || !self.streams.is_complete()
    }

    fn is_congested(&self) -> bool {
        self.workers_have_enough() || self.lags() || self.held.awaits_spill()
    }

    fn workers_have_enough(&self) -> bool {
        self.streams.held_bytes() >= self.memory_limit / 2
            || self.streams.moving_bytes() >= READ_AHEAD_BYTES
    }

    // Applying.

    /// Every committed entry passes here, in order. `races_replay`: it has arrived while the host
    /// was free to replay the backlog.
    pub fn begin_entry(&mut self, entry: &Entry, races_replay: bool) {
        self.head_mut().begin_entry(LogIndex(entry.index), Term(entry.term));
        if races_replay {
            self.backlog.appended(entry.data.len());
        }
    }

    /// Applies the entry that has just begun, unless it is a membership change.
    pub fn apply(
        &mut self,
        entry: &Entry,
        is_in_memory: bool,
        release: Release,
    ) -> Result<Content, String> {
        let payload = if !is_in_memory && self.only_counts() && outline::is_outline(&entry.data) {
            outline::parse(&entry.data)
                .map_err(|error| format!("entry {}: {error}", entry.index))?
        } else if let Some(payload) = parse(entry, is_in_memory)? {
            payload
        } else {
            return Ok(Content::Nothing);
        };
        if let Payload::Control(body) = &payload {
            return decode_control(entry, body).map(Content::Control);
        }
        let origin = self.origin;
        let delivery = self.head_mut().apply(payload, origin)?;
        let delivery = delivery.and_then(|it| self.pass_or_hold(it, is_in_memory, release));
        Ok(delivery.map_or(Content::Nothing, Content::Logs))
    }

    fn head_mut(&mut self) -> &mut Streams {
        self.backlog.head_mut().unwrap_or(&mut self.streams)
    }

    /// Reports the outcomes of accepted logs, in order with the deliveries.
    #[must_use]
    pub fn settle(&mut self, outcomes: impl Iterator<Item = Decided>, out: &mut Outputs) -> bool {
        let mut has_lost = false;
        for outcome @ Decided { partition, logs, bytes, fate } in outcomes {
            let committed = fate == Fate::Committed;
            if bytes > 0 {
                out.events.push(Event::Released { partition, bytes });
            }
            if logs == 0 {
                continue;
            }
            has_lost |= !committed;
            // Without a database, even a committed log is never delivered here.
            let is_delivered = committed && self.streams.is_complete();
            if !self.backlog.defer(outcome) && !is_delivered {
                self.report_in_order(outcome, out);
                has_lost = true;
            }
        }
        has_lost
    }

    /// Continues after a log start.
    #[must_use]
    pub fn restart(&mut self, start: &LogStart, out: &mut Outputs) -> bool {
        let has_lost = self.abandon_held(Streams::take_back, out) | self.abandon_backlog(out).1;
        self.streams.restart(start);
        has_lost
    }

    /// The apply workers have discarded their logs. [`Dispatcher::stop_delivering`] must follow.
    pub fn forget_queued(&mut self) {
        self.streams.forget_queued();
    }

    /// Only counts slots from now on, until [`Dispatcher::rewind`].
    #[must_use]
    pub fn stop_delivering(&mut self, out: &mut Outputs) -> bool {
        let had_held = self.abandon_held(|_, _| (), out);
        let (head, has_lost) = self.abandon_backlog(out);
        self.streams.skip_to(head.as_ref());
        has_lost || had_held
    }

    // Held logs.

    pub fn held(&self) -> &HeldLogs {
        &self.held
    }

    /// Held logs wait for the host.
    pub fn lags(&self) -> bool {
        self.lags_since.is_some()
    }

    /// The held logs take too much memory, and only the watermark can free it.
    pub fn needs_watermark(&self) -> bool {
        self.held.stays_overfull() && !self.lags()
    }

    /// The held logs exceed the Raft log's memory by more than this many `queues` of each partition.
    pub fn has_overflowed(&self, queues: usize, config: &ReplicaConfig) -> bool {
        let queue = config.limits.queue_bytes + self.held.largest_bytes();
        let limit = self.memory_limit + queues * config.partitions.len() * queue;
        self.needs_watermark() && self.held.lasting_bytes() > limit
    }

    /// [`Dispatcher::release`] returns `marker` after the logs applied or replayed so far.
    pub fn mark(&mut self, marker: Marker) {
        self.held.push(LogIndex(self.streams.applied().0 + 1), Item::Marker(marker));
    }

    /// Applies an entry that changes the timestamps. Returns the cut of a takeover or an opening.
    pub fn apply_to_timestamps(&mut self, control: &Control, pass: Pass) -> Option<u64> {
        let streams = if pass == Pass::Commit { self.head_mut() } else { &mut self.streams };
        match control {
            Control::Takeover => return streams.timestamps_mut().take_over(),
            Control::Cluster(entry) => return streams.used_timestamps().apply(entry),
            Control::CleanStop => streams.timestamps_mut().stop_cleanly(),
            _ => {}
        }
        None
    }

    /// Decides the held logs, and returns whether that drops own logs. With a backlog, they wait
    /// until it is replayed.
    #[must_use]
    pub fn cut_held_logs(&mut self, cut: u64, pass: Pass) -> Option<bool> {
        (pass == Pass::Replay || !self.backlog.is_active()).then(|| self.held.cut(cut))
    }

    fn pass_or_hold(&mut self, logs: Delivery, shared: bool, release: Release) -> Option<Delivery> {
        self.floor.dispatched(self.streams.applied(), self.streams.timestamps().released());
        let is_safe = logs.body.timestamp() <= self.streams.timestamps().released();
        if is_safe && self.held.is_empty() && release.allows(&logs) {
            self.streams.hand_over(&logs, shared);
            return Some(logs);
        }
        self.held.push(self.streams.applied(), Item::Logs(logs));
        None
    }

    fn report_in_order(&mut self, outcome: Decided, out: &mut Outputs) {
        if self.held.own_logs() > 0 {
            self.held.push(LogIndex(self.streams.applied().0 + 1), Item::Outcome(outcome));
        } else {
            report_lost(outcome, out);
        }
    }

    /// Spilled logs are read at the pace of the apply workers.
    pub fn can_release(&self, release: Release) -> bool {
        match self.held.ready(self.streams.timestamps().released()) {
            Some((Item::Logs(logs), is_spilled)) => {
                release.allows(logs) && !(is_spilled && self.workers_have_enough())
            }
            Some(_) => release != Release::Nothing,
            None => false,
        }
    }

    /// Passes held logs to the apply workers, up to the next marker.
    pub fn release(&mut self, release: Release, out: &mut Outputs) -> io::Result<Option<Marker>> {
        // The entry that releases them is processed only once the host has applied them.
        let previous = LogIndex(self.streams.applied().0.saturating_sub(1));
        let processed = self.lags_since.take().unwrap_or(previous);
        while self.can_release(release) {
            match self.held.pop()? {
                Some((index, Item::Logs(logs))) => {
                    self.streams.hand_over_late(&logs, index, processed);
                    out.deliveries.push(WorkItem::Deliver(logs));
                }
                Some((_, Item::Outcome(outcome))) => report_lost(outcome, out),
                Some((_, Item::Marker(marker))) => return Ok(Some(marker)),
                None => break,
            }
        }
        self.lags_since = self.held.ready(self.streams.timestamps().released()).map(|_| processed);
        Ok(None)
    }

    /// The host will not get the held logs, so the outcome of its own is unknown.
    fn abandon_held(&mut self, each: impl Fn(&mut Streams, &Delivery), out: &mut Outputs) -> bool {
        let has_lost = self.held.own_logs() > 0;
        self.lags_since = None;
        for item in self.held.clear() {
            match item {
                Item::Logs(delivery) => {
                    each(&mut self.streams, &delivery);
                    if delivery.executed_here {
                        let (partition, logs) = (delivery.partition, delivery.body.logs());
                        out.deliveries.push(WorkItem::Unknown { partition, logs });
                    }
                }
                Item::Outcome(outcome) => report_lost(outcome, out),
                Item::Marker(_) => {}
            }
        }
        has_lost
    }

    // The replay floor.

    pub fn replay_floor(&self) -> u64 {
        self.floor.published()
    }

    /// The floor as it would be without a save, or 0 if the database lacks logs.
    pub fn applied_timestamp(&self) -> u64 {
        if self.streams.is_complete() {
            self.floor.applied()
        } else {
            0
        }
    }

    /// Follows the progress of the apply workers. The host sees it only if `may_rise`.
    pub fn update_floor(&mut self, may_rise: bool, is_saving: bool) {
        // Without a complete database, entries count as delivered although the host never gets them.
        if !self.streams.is_complete() {
            return;
        }
        let delivered = self.delivered_index();
        self.floor.delivered(delivered);
        if delivered == self.streams.applied() {
            self.floor.caught_up(self.streams.timestamps().released());
        }
        if may_rise {
            self.floor.publish(is_saving);
        }
    }

    /// The load callbacks are about to replace the database.
    pub fn reset_floor(&mut self) {
        self.floor = ReplayFloor::default();
    }

    // The backlog.

    /// Collects further entries instead of delivering them.
    pub fn begin_backlog(&mut self) {
        self.backlog.begin(&mut self.streams);
    }

    /// The same after a restart, while it is open whether the host loads a snapshot.
    pub fn postpone_replay(&mut self) {
        self.streams.expect_foreign_data();
        self.begin_backlog();
    }

    /// The host has loaded the snapshot with this log start, and needs the entries after it.
    pub fn rewind(&mut self, start: &LogStart) {
        self.backlog.begin_after_load(&mut self.streams);
        self.streams.rewind(start);
    }

    pub fn has_space_to_replay(&self) -> bool {
        !self.is_postponed && !self.is_congested()
    }

    pub fn allow_retry(&mut self) {
        self.is_postponed = false;
    }

    /// The next batch of the backlog.
    pub fn read_backlog(
        &mut self,
        log: &MemoryLog,
        history: &History,
        max_bytes: u64,
    ) -> Result<Vec<Entry>, ReadFailure> {
        let (after, through) = (self.streams.applied(), self.head().applied());
        if after >= through {
            return Ok(Vec::new());
        }
        history.read(log, (after, through), max_bytes).map_err(|error| {
            let is_transient = DiskError::is_passing(&error);
            self.is_postponed = is_transient;
            let text = format!("cannot read the entries after {after}: {error}");
            ReadFailure { text, is_transient }
        })
    }

    /// Delivers the next entry of the backlog.
    pub fn replay(
        &mut self,
        entry: &Entry,
        release: Release,
        out: &mut Outputs,
    ) -> Result<Replayed, String> {
        let mut replayed = Replayed::default();
        // An earlier entry of the batch may have superseded the database.
        if !self.backlog.is_active() {
            return Ok(replayed);
        }
        let (index, term) = (LogIndex(entry.index), Term(entry.term));
        let (last_index, last_term) = self.streams.last_applied();
        if index.0 != last_index.0 + 1 || term < last_term {
            return Err(format!("entry {index} of term {term} does not follow entry {last_index}"));
        }
        self.streams.begin_entry(index, term);
        self.backlog.replayed(entry.data.len());
        let is_normal = entry.get_entry_type() == EntryType::EntryNormal;
        match if is_normal { parse(entry, false)? } else { None } {
            Some(Payload::Control(body)) => replayed.control = Some(decode_control(entry, &body)?),
            Some(payload) => {
                if let Some(mut delivery) = self.streams.apply(payload, self.origin)? {
                    delivery.executed_here &= !self.backlog.was_reloaded(index);
                    let passed = self.pass_or_hold(delivery, false, release);
                    out.deliveries.extend(passed.map(WorkItem::Deliver));
                }
            }
            None => {}
        }
        while let Some(outcome) = self.backlog.take_outcome_through(index) {
            if outcome.fate != Fate::Committed {
                self.report_in_order(outcome, out);
                replayed.has_lost = true;
            }
        }
        Ok(replayed)
    }

    /// Ends the backlog if the replay has reached the last applied entry.
    pub fn end_replay_if_complete(&mut self) -> Result<(), String> {
        let head = self.backlog.head().filter(|head| head.applied() == self.streams.applied());
        match head.map(Streams::starts) {
            Some(starts) if starts != self.streams.starts() => {
                return Err("the snapshot's slots do not match the log".to_owned());
            }
            Some(_) => _ = self.backlog.end(),
            None => {}
        }
        Ok(())
    }

    /// The host will not get the backlog, so its own logs in it count as lost. Also returns the
    /// streams at the last applied entry.
    fn abandon_backlog(&mut self, out: &mut Outputs) -> (Option<Streams>, bool) {
        let Some((head, outcomes)) = self.backlog.end() else { return (None, false) };
        let mut outcomes = outcomes.peekable();
        let has_lost = outcomes.peek().is_some();
        outcomes.for_each(|outcome| report_lost(outcome, out));
        (Some(head), has_lost)
    }
}

fn report_lost(Decided { partition, logs, fate, .. }: Decided, out: &mut Outputs) {
    out.deliveries.push(match fate {
        Fate::Lost => WorkItem::Lost { partition, logs },
        Fate::Committed | Fate::Unknown => WorkItem::Unknown { partition, logs },
    });
}

fn decode_control(entry: &Entry, body: &[u8]) -> Result<Control, String> {
    Control::decode(body).map_err(|error| format!("entry {}: {error}", entry.index))
}

/// `None` for an empty entry. One that is not in memory is copied, because it may be a small part of
/// a large buffer, which a slow apply worker would keep alive.
fn parse(entry: &Entry, is_in_memory: bool) -> Result<Option<Payload>, String> {
    if entry.data.is_empty() {
        return Ok(None);
    }
    let data = if is_in_memory { entry.data.clone() } else { Bytes::copy_from_slice(&entry.data) };
    Payload::parse(&data).map(Some).map_err(|error| format!("entry {}: {error}", entry.index))
}
