//! Follows the logs of each partition until the leader and its quickest follower have applied them.

use std::collections::{BTreeMap, VecDeque};

use super::allowance::{Allowance, Amount};
use super::window::{Batch, Reading, Rule, Window};
use crate::ids::{LogIndex, PartitionId, Slot, Time};
use crate::replica::timing::marks::Marks;

/// A host that applies nothing for this long is blocked, perhaps by a lock that its submitter holds.
const BLOCKED_MS: u64 = 1_000;
/// A digest is expected to take long. It reports no progress, and may be waiting for that lock too.
const DIGEST_BLOCKED_MS: u64 = 10_000;
/// Followers get this many horizons, because one entry may hold a whole window.
const FOLLOWER_HORIZONS: u64 = 3;
/// Before the first measurement, this many logs are admitted whatever their size.
const FIRST_LOGS: u64 = 4;

/// The follower that has applied most.
#[derive(Clone, Copy)]
pub struct Successor {
    pub delivered: LogIndex,
    /// How old its report may be.
    pub delay_ms: u64,
    /// A majority would remain without the leader. Otherwise no failover can wait for it.
    pub could_be_elected: bool,
}

/// What the rest of the replica knows.
#[derive(Clone, Copy)]
pub struct View {
    pub now: Time,
    pub is_announced: bool,
    /// This replica has applied all logs up to here.
    pub delivered: LogIndex,
    /// How long the oldest running log callback of any partition has taken.
    pub stalled_ms: u64,
    /// What a save that stops delivery has written so far.
    pub saved_bytes: Option<u64>,
    /// A digest stops delivery.
    pub is_hashing: bool,
    pub successor: Option<Successor>,
    pub log_memory_bytes: usize,
}

/// Logs whose commit is awaited.
struct Undecided {
    logs: u64,
    total: Amount,
    own: Reading,
    successor: Reading,
}

/// What the accepted logs of a partition wait for. Its submitter may be the one to provide that.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    Announcement,
    Digest,
    /// With the last delivered slot and the progress of a save.
    Callback(Slot, Option<u64>),
}

/// One partition. Its amounts are totals since the start of the process.
struct Stream {
    submitted: Amount,
    decided_logs: u64,
    undecided: VecDeque<Undecided>,
    own: Window,
    successor: Window,
    obstacle: Option<Obstacle>,
    /// Replaces the windows once that obstacle has lasted.
    blocked_limit: Option<Amount>,
    /// These count ticks, so that a pause of the whole process is not blamed on a host.
    own_stalled_ms: u64,
    successor_stalled_ms: u64,
    /// What was submitted, and what the successor had applied, when its window became full.
    overrun: Option<(Amount, Amount)>,
    allowance: Allowance,
}

impl Stream {
    fn after(submitted: Amount, decided_logs: u64) -> Self {
        Self {
            submitted,
            decided_logs,
            undecided: VecDeque::new(),
            own: Window::after(submitted),
            successor: Window::after(submitted),
            obstacle: None,
            blocked_limit: None,
            own_stalled_ms: 0,
            successor_stalled_ms: 0,
            overrun: None,
            allowance: Allowance::default(),
        }
    }

    fn follow_own(&mut self, (delivered, waiting): (Slot, u64), rule: Rule, view: &View) {
        let obstacle = if !view.is_announced {
            (self.submitted.logs > self.own.applied().logs).then_some(Obstacle::Announcement)
        } else if view.is_hashing {
            Some(Obstacle::Digest)
        } else {
            (waiting > 0).then_some(Obstacle::Callback(delivered, view.saved_bytes))
        };
        if self.own_stalled_ms >= BLOCKED_MS {
            self.own.resume(view.now);
        }
        if std::mem::replace(&mut self.obstacle, obstacle) != obstacle {
            (self.own_stalled_ms, self.blocked_limit) = (0, None);
        }
        self.own.advance(self.decided_logs.saturating_sub(waiting), rule, view.now);
    }

    /// Widens the limit while the host is blocked. It does so gradually if the cause may be a mere
    /// pause, which would otherwise let in a backlog of any length.
    fn wait_for(&mut self, obstacle: Obstacle, elapsed_ms: u64) {
        let period_ms = if obstacle == Obstacle::Digest { DIGEST_BLOCKED_MS } else { BLOCKED_MS };
        let periods = self.own_stalled_ms / period_ms;
        self.own_stalled_ms += elapsed_ms;
        if self.own_stalled_ms / period_ms == periods {
            return;
        }
        // One long log can exceed the window many times.
        let limit = self.blocked_limit.unwrap_or(self.own.limit()).at_least(self.submitted);
        self.blocked_limit = Some(match obstacle {
            Obstacle::Callback(..) if !self.own.is_slow() => Amount::MAX,
            _ => limit.plus(limit.minus(self.own.applied())),
        });
    }

    fn unapplied_logs(&self) -> usize {
        self.decided_logs.saturating_sub(self.own.applied().logs) as usize
    }

    /// A successor that is far behind does not stop the shard: the leader continues at half its rate.
    fn successor_limit(&mut self) -> Amount {
        let (limit, applied) = (self.successor.limit(), self.successor.applied());
        if self.submitted.is_below(limit) {
            self.overrun = None;
            return limit;
        }
        let (submitted, applied_before) = *self.overrun.get_or_insert((self.submitted, applied));
        limit.at_least(submitted.plus(applied.minus(applied_before).scaled(1, 2)))
    }
}

/// The admission windows of all partitions, and the memory for the receipts of their logs.
pub struct Pressure {
    /// 0 leaves only the limit on memory.
    horizon_ms: u64,
    receipt_bytes: usize,
    streams: BTreeMap<PartitionId, Stream>,
    /// What this replica had applied a moment ago.
    marks: Marks,
    /// The successor's position, if it has not reached that yet.
    lags_at: Option<LogIndex>,
    waits_for_successor: bool,
    is_reset: bool,
}

impl Pressure {
    pub fn new(partitions: &[PartitionId], horizon_ms: u64, receipt_bytes: usize) -> Self {
        let stream = |&partition| (partition, Stream::after(Amount::default(), 0));
        Self {
            horizon_ms,
            receipt_bytes,
            streams: partitions.iter().map(stream).collect(),
            marks: Marks::default(),
            lags_at: None,
            waits_for_successor: false,
            is_reset: true,
        }
    }

    /// `queued_bytes` include the receipts. Only the last fragment of a long log counts as a log.
    pub fn submitted(&mut self, partition: PartitionId, logs: u32, queued_bytes: usize, now: Time) {
        let Some(stream) = self.streams.get_mut(&partition) else { return };
        self.is_reset = false;
        let bytes = (queued_bytes - logs as usize * self.receipt_bytes) as u64;
        stream.submitted = stream.submitted.plus(Amount { logs: logs.into(), bytes });
        if logs > 0 {
            stream.undecided.push_back(Undecided {
                logs: logs.into(),
                total: stream.submitted,
                own: stream.own.reading(now),
                successor: stream.successor.reading(now),
            });
        }
    }

    /// The entry at `index` has committed the next logs, or has shown that they are lost.
    pub fn decided(&mut self, partition: PartitionId, logs: u32, index: LogIndex, now: Time) {
        let Some(stream) = self.streams.get_mut(&partition) else { return };
        stream.decided_logs += u64::from(logs);
        let count = stream.undecided.partition_point(|it| it.total.logs <= stream.decided_logs);
        for Undecided { logs, total, own, successor } in stream.undecided.drain(..count) {
            let batch =
                |positions, submitted| Batch { total, positions, submitted, committed_at: now };
            stream.own.push(batch(total.logs - logs..total.logs, own));
            stream.successor.push(batch(index.0.saturating_sub(1)..index.0, successor));
        }
    }

    pub fn tick(&mut self, elapsed_ms: u64) {
        for stream in self.streams.values_mut() {
            if let Some(obstacle) = stream.obstacle {
                stream.wait_for(obstacle, elapsed_ms);
            }
            if stream.successor.has_backlog() {
                stream.successor_stalled_ms += elapsed_ms;
            }
        }
    }

    /// This replica accepts no logs. Its next leadership begins with small windows again.
    pub fn reset(&mut self) {
        if std::mem::replace(&mut self.is_reset, true) {
            return;
        }
        for stream in self.streams.values_mut() {
            // The intake sees the allowance before its gate closes, so that must not widen.
            let Stream { submitted, decided_logs, allowance, .. } = *stream;
            *stream = Stream { allowance, ..Stream::after(submitted, decided_logs) };
        }
        (self.lags_at, self.waits_for_successor) = (None, false);
    }

    /// Computes the allowances. `progress` gives a partition's last delivered slot, and the number
    /// of committed logs after it. `owner` gives the partition of a committed entry, if it is known.
    pub fn update(
        &mut self,
        view: &View,
        progress: impl Fn(PartitionId) -> (Slot, u64),
        owner: impl Fn(LogIndex) -> Option<PartitionId>,
    ) {
        self.is_reset = false;
        let horizon_us = 1_000 * self.horizon_ms.max(1);
        for (&partition, stream) in &mut self.streams {
            let rule = Rule { horizon_us, delay_us: 0, may_narrow: true };
            stream.follow_own(progress(partition), rule, view);
        }
        if let Some(successor) = view.successor {
            self.follow_successor(successor, horizon_us, view, owner);
        }
        self.set_allowances(view);
    }

    fn follow_successor(
        &mut self,
        successor: Successor,
        horizon_us: u64,
        view: &View,
        owner: impl Fn(LogIndex) -> Option<PartitionId>,
    ) {
        let Successor { delivered, delay_ms, .. } = successor;
        // A follower that keeps up with its leader may only be waiting for another partition.
        let lagged_at = self.lags_at.filter(|&index| index < delivered);
        let awaited = lagged_at.and_then(|index| owner(LogIndex(index.0 + 1)));
        for (&partition, stream) in &mut self.streams {
            // Of several slow partitions, the index shows only the one that is furthest behind.
            let is_blamed = awaited.is_none_or(|it| it == partition) || stream.successor.is_slow();
            let may_narrow = lagged_at.is_some() && is_blamed;
            let rule = Rule { horizon_us, delay_us: 1_000 * delay_ms, may_narrow };
            if stream.successor.advance(delivered.0, rule, view.now) {
                stream.successor_stalled_ms = 0;
            }
        }
        self.marks.note(view.now, delay_ms, view.delivered, view.delivered);
        self.lags_at =
            self.marks.recent_end().is_some_and(|end| delivered < end).then_some(delivered);
    }

    fn set_allowances(&mut self, view: &View) {
        let receipts: usize = self.streams.values().map(Stream::unapplied_logs).sum();
        let excess = (receipts * self.receipt_bytes).saturating_sub(view.log_memory_bytes / 2);
        // One blocked partition probably holds up the followers' index too.
        let is_any_blocked = view.stalled_ms >= BLOCKED_MS;
        let successor = view.successor.filter(|it| it.could_be_elected && !is_any_blocked);
        let timeout_ms = FOLLOWER_HORIZONS * self.horizon_ms.max(BLOCKED_MS);
        self.waits_for_successor = false;
        for stream in self.streams.values_mut() {
            let lifted =
                if self.horizon_ms == 0 { Some(Amount::MAX) } else { stream.blocked_limit };
            let mut limit = lifted.unwrap_or(stream.own.limit());
            let mut guaranteed = if stream.own.is_measured() { 1 } else { FIRST_LOGS };
            let is_moving = |it: Successor| stream.successor_stalled_ms < timeout_ms + it.delay_ms;
            if lifted.is_none() && successor.is_some_and(is_moving) {
                limit = limit.at_most(stream.successor_limit());
                // One log at a time would outrun a follower that is slow, or busy with a long entry.
                // Any other delay is a pause, which must not stop the shard.
                let (is_behind, is_slow) = (self.lags_at.is_some(), stream.successor.is_slow());
                let stalled_ms = stream.successor_stalled_ms;
                if is_slow
                    || is_behind && stream.successor.needs_more_than(stalled_ms, self.horizon_ms)
                {
                    guaranteed = 0;
                }
                self.waits_for_successor |= is_behind && is_slow;
            } else {
                stream.overrun = None;
            }
            let settled = stream.own.applied().logs;
            let excess_bytes = excess.min(stream.unapplied_logs() * self.receipt_bytes);
            stream.allowance = Allowance { limit, settled, guaranteed, excess_bytes };
        }
    }

    pub fn allowance(&self, partition: PartitionId) -> Option<Allowance> {
        self.streams.get(&partition).map(|stream| stream.allowance)
    }

    /// Unapplied logs keep some partition from accepting more.
    pub fn is_full(&self) -> bool {
        self.streams
            .values()
            .any(|it| it.allowance.excess_bytes > 0 || !it.allowance.admits(it.submitted, || 0))
    }

    /// The followers set the pace.
    pub fn waits_for_successor(&self) -> bool {
        self.waits_for_successor
    }
}
