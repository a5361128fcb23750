//! Passes the events of each partition to its pacer, its account and its standing queue.

use std::collections::BTreeMap;

use super::account::{Account, Loans};
use super::follower::{FollowerWatch, Successor};
use super::pacer::Pacer;
use super::standing_queue::StandingQueue;
use crate::ids::{LogIndex, PartitionId, Slot, Time};
use crate::replica::amount::{Allowance, Amount, Quota};
use crate::replica::logs::outbox::{Decided, Fate};
use crate::replica::payload::Chunk;

/// A queue is long if the hosts need more than this to apply it, which is about what a crash costs.
const LONG_QUEUE_MS: u64 = 1_000;

/// What the rest of the replica knows on a tick.
#[derive(Clone, Copy)]
pub struct View {
    pub now: Time,
    /// The time that the ticks since the last view cover.
    pub elapsed_ms: u64,
    pub commit: LogIndex,
    /// This replica has applied all logs up to here.
    pub delivered: LogIndex,
    pub successor: Option<Successor>,
    /// Leadership is about to end, and everything that was accepted must commit first.
    pub is_draining: bool,
    /// What the Raft log and the apply workers leave of `raft.log_memory_bytes`.
    pub free_bytes: usize,
}

/// What has changed for one partition.
pub struct Update {
    pub quota: Quota,
    /// These no longer count against `raft.queue_bytes`.
    pub released_bytes: usize,
    pub allowance: Option<Allowance>,
}

struct Stream {
    accepted: Amount,
    unproposed_logs: u64,
    pacer: Pacer,
    account: Account,
    queue: Option<StandingQueue>,
    has_long_queue: bool,
    /// The last one that the intake was given.
    allowance: Allowance,
}

pub struct Pressure {
    /// 0 leaves only the limits on memory.
    horizon_ms: u64,
    receipt_bytes: usize,
    streams: BTreeMap<PartitionId, Stream>,
    follower: FollowerWatch,
    loans: Loans,
    /// The most that may be borrowed for logs, as of the last tick.
    free_bytes: usize,
    is_draining: bool,
    waits_for_successor: bool,
    /// The partitions that may have an [`Update`].
    changed: Vec<PartitionId>,
    /// As of the last tick.
    awaits_delivery: bool,
    is_reset: bool,
}

impl Pressure {
    pub fn new(partitions: &[PartitionId], horizon_ms: u64, receipt_bytes: usize) -> Self {
        let stream = || Stream {
            accepted: Amount::default(),
            unproposed_logs: 0,
            pacer: Pacer::after(Amount::default()),
            account: Account::default(),
            queue: None,
            has_long_queue: false,
            allowance: Allowance::default(),
        };
        Self {
            horizon_ms,
            receipt_bytes,
            streams: partitions.iter().map(|&partition| (partition, stream())).collect(),
            follower: FollowerWatch::default(),
            loans: Loans::default(),
            free_bytes: 0,
            is_draining: false,
            waits_for_successor: false,
            changed: Vec::new(),
            awaits_delivery: false,
            is_reset: false,
        }
    }

    /// Takes over the receipts, which the `queued_bytes` of `chunk` no longer include afterwards.
    pub fn accept(&mut self, chunk: &mut Chunk) {
        let Some(stream) = self.streams.get_mut(&chunk.partition) else { return };
        chunk.queued_bytes -= chunk.logs as usize * self.receipt_bytes;
        stream.accepted = stream.accepted.plus(Amount::of(chunk));
        stream.unproposed_logs += u64::from(chunk.logs);
        stream.account.accept(Amount::of(chunk), self.receipt_bytes);
        self.note_change(chunk.partition);
    }

    pub fn propose(&mut self, chunk: &Chunk, index: LogIndex, now: Time) {
        let Some(stream) = self.streams.get_mut(&chunk.partition) else { return };
        stream.unproposed_logs -= u64::from(chunk.logs);
        self.is_reset = false;
        stream.pacer.propose(Amount::of(chunk), index, now);
    }

    /// The logs that were never proposed are lost. Their outcomes follow.
    pub fn lose_queued(&mut self) {
        for stream in self.streams.values_mut() {
            (stream.unproposed_logs, stream.queue) = (0, None);
        }
    }

    /// The entry at `index` has decided these logs, and `slot` is the last of their partition. Their
    /// bytes are taken, and released by an [`Update`].
    pub fn decide(&mut self, outcome: &mut Decided, (index, slot): (LogIndex, Slot), now: Time) {
        let Some(stream) = self.streams.get_mut(&outcome.partition) else { return };
        let bytes = std::mem::take(&mut outcome.bytes) as u64;
        stream.account.decide(Amount { logs: outcome.logs.into(), bytes }, &mut self.loans);
        match outcome.fate {
            Fate::Committed => stream.pacer.commit(index, slot, now),
            Fate::Lost | Fate::Unknown => stream.pacer.reset(),
        }
        self.note_change(outcome.partition);
    }

    /// The host has applied the logs of `partition` up to `slot`.
    pub fn deliver(&mut self, partition: PartitionId, slot: Slot, now: Time) {
        let Some(stream) = self.streams.get_mut(&partition) else { return };
        if stream.pacer.unapplied_logs() > 0 {
            stream.pacer.deliver(slot, 1_000 * self.horizon_ms.max(1), now);
            self.note_change(partition);
        }
    }

    /// This replica accepts no logs. Its next leadership begins with small windows again.
    pub fn reset(&mut self) {
        if std::mem::replace(&mut self.is_reset, true) {
            return;
        }
        for (&partition, stream) in &mut self.streams {
            stream.pacer.reset();
            stream.queue = None;
            self.changed.push(partition);
        }
        (self.follower, self.is_draining) = (FollowerWatch::default(), false);
        (self.waits_for_successor, self.awaits_delivery) = (false, false);
    }

    /// Call this after a turn's proposals. `owner` gives the partition of a committed entry.
    pub fn tick(&mut self, view: &View, owner: impl Fn(LogIndex) -> Option<PartitionId>) {
        let horizon_ms = self.horizon_ms.max(1);
        let verdict = self.follower.tick(view, horizon_ms, owner);
        (self.is_draining, self.is_reset) = (view.is_draining, false);
        self.free_bytes = view.free_bytes;
        let is_paced = self.is_paced();
        (self.waits_for_successor, self.awaits_delivery) = (false, false);
        for (&partition, stream) in &mut self.streams {
            let Stream { accepted, unproposed_logs, pacer, account, queue, allowance, .. } = stream;
            // A window says little about the rate until a host has been slow.
            stream.has_long_queue = (stream.has_long_queue || pacer.is_slow())
                && pacer.windows_until(*accepted) > LONG_QUEUE_MS / horizon_ms;
            if is_paced && *unproposed_logs > 0 {
                let queue = queue.get_or_insert_with(|| StandingQueue::new(pacer));
                queue.tick(pacer, (*accepted, *unproposed_logs), view.elapsed_ms, horizon_ms);
            } else {
                *queue = None;
            }
            match verdict {
                Some(verdict) => {
                    let is_slow = verdict.apply_to(partition, pacer, view.now);
                    self.waits_for_successor |= is_paced && is_slow;
                }
                None => pacer.forget_successor(),
            }
            self.awaits_delivery |= account.counts_receipts();
            if !account.is_settled() || *allowance != Allowance::default() {
                self.changed.push(partition);
            }
        }
    }

    /// Returns one of the partitions that the calls above have changed.
    pub fn take_update(&mut self, log_memory_bytes: usize) -> Option<(PartitionId, Update)> {
        let (partition, is_paced) = (self.changed.pop()?, self.is_paced());
        let stream = self.streams.get_mut(&partition)?;
        if is_paced && stream.unproposed_logs > 0 && stream.pacer.waits_for_apply() {
            stream.account.borrow_for_logs(self.free_bytes, &mut self.loans);
        }
        let (unapplied, receipts) =
            (stream.pacer.unapplied_logs(), (self.receipt_bytes, log_memory_bytes / 2));
        let allowance = stream.queue.as_ref().map(StandingQueue::allowance).unwrap_or_default();
        let is_new = std::mem::replace(&mut stream.allowance, allowance) != allowance;
        let update = Update {
            quota: if is_paced { stream.pacer.quota() } else { Quota::default() },
            released_bytes: stream.account.release(unapplied, receipts, &mut self.loans),
            allowance: is_new.then_some(allowance),
        };
        Some((partition, update))
    }

    /// The unproposed logs that count against `raft.log_memory_bytes`.
    pub fn borrowed_bytes(&self) -> usize {
        self.loans.log_bytes
    }

    /// The receipts of unapplied logs take space in a queue.
    pub fn awaits_delivery(&self) -> bool {
        self.awaits_delivery
    }

    /// If everything were proposed now, reads would wait for a long time until it was applied.
    pub fn has_long_queue(&self) -> bool {
        self.streams.values().any(|it| it.has_long_queue && it.queue.is_some())
    }

    /// The followers set the pace.
    pub fn waits_for_successor(&self) -> bool {
        self.waits_for_successor
    }

    fn is_paced(&self) -> bool {
        self.horizon_ms > 0 && !self.is_draining
    }

    fn note_change(&mut self, partition: PartitionId) {
        if self.changed.last() != Some(&partition) {
            self.changed.push(partition);
        }
    }
}
