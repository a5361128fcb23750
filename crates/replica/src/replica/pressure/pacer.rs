//! Follows the proposals of one partition until the leader and its quickest follower have applied
//! them.

use std::collections::VecDeque;

use super::half_rate::HalfRate;
use super::window::{Batch, Reading, Rule, Window, INITIAL};
use crate::ids::{LogIndex, Slot, Time};
use crate::replica::amount::{Amount, Quota};

/// An entry whose commit is awaited.
struct Proposal {
    index: LogIndex,
    logs: u64,
    total: Amount,
    own: Reading,
    successor: Reading,
}

pub struct Pacer {
    /// Like all totals, it counts from the start of the process.
    proposed: Amount,
    /// The fragments of a long log count only with its last one. A new term may restart that log,
    /// which would otherwise wait for its own fragments to be applied.
    open_bytes: u64,
    committed_logs: u64,
    in_flight: VecDeque<Proposal>,
    own: Window,
    successor: Window,
    /// `None` while no follower limits this partition.
    successor_limit: Option<Amount>,
    /// The successor's window is full. If it is far behind, that must not stop the shard.
    overrun: Option<HalfRate>,
}

impl Pacer {
    /// Takes the logs up to `proposed` as applied, and begins with small windows.
    pub fn after(proposed: Amount) -> Self {
        let (own, successor) = (Window::after(proposed), Window::after(proposed));
        Self {
            proposed,
            open_bytes: 0,
            committed_logs: proposed.logs,
            in_flight: VecDeque::new(),
            successor_limit: Some(successor.limit()),
            own,
            successor,
            overrun: None,
        }
    }

    pub fn reset(&mut self) {
        *self = Self::after(self.proposed);
    }

    pub fn propose(&mut self, Amount { logs, bytes }: Amount, index: LogIndex, now: Time) {
        self.open_bytes += bytes;
        if logs > 0 {
            let bytes = std::mem::take(&mut self.open_bytes);
            self.proposed = self.proposed.plus(Amount { logs, bytes });
            let (own, successor) = (self.own.reading(now), self.successor.reading(now));
            self.in_flight.push_back(Proposal {
                index,
                logs,
                total: self.proposed,
                own,
                successor,
            });
        }
    }

    /// The entry at `index` is committed, and its logs end at `slot`.
    pub fn commit(&mut self, index: LogIndex, Slot(slot): Slot, now: Time) {
        // It may have been proposed before a reset.
        if self.in_flight.front().is_none_or(|first| first.index != index) {
            return;
        }
        let Some(Proposal { logs, total, own, successor, .. }) = self.in_flight.pop_front() else {
            return;
        };
        self.committed_logs = total.logs;
        let batch = |positions, proposed| Batch { total, positions, proposed, committed_at: now };
        self.own.push(batch(slot.saturating_sub(logs)..slot, own));
        self.successor.push(batch(index.0 - 1..index.0, successor));
    }

    pub fn deliver(&mut self, Slot(slot): Slot, horizon_us: u64, now: Time) {
        self.own.advance(slot, Rule { horizon_us, delay_us: 0, may_narrow: true }, now);
    }

    pub fn follow_successor(&mut self, delivered: LogIndex, rule: Rule, now: Time) {
        self.successor.advance(delivered.0, rule, now);
    }

    /// Sets whether the successor's window applies.
    pub fn limit_by_successor(&mut self, applies: bool) {
        let (mut limit, applied) = (self.successor.limit(), self.successor.applied());
        if applies && !self.proposed.is_below(limit) {
            let begin = HalfRate { first_limit: self.proposed, first_applied: applied };
            limit = limit.at_least(self.overrun.get_or_insert(begin).limit(applied));
        } else {
            self.overrun = None;
        }
        self.successor_limit = applies.then_some(limit);
    }

    /// There is no follower with a database.
    pub fn forget_successor(&mut self) {
        self.successor.forget_slowness();
        self.limit_by_successor(false);
    }

    pub fn quota(&self) -> Quota {
        let limit = self.own.limit().at_most(self.successor_limit.unwrap_or(Amount::MAX));
        let window = self.own.size().at_most(match self.successor_limit {
            Some(_) => self.successor.size(),
            // With long entries, a slow follower would seem to pause again and again.
            None if self.successor.is_slow() => self.successor.size().at_least(INITIAL),
            None => Amount::MAX,
        });
        Quota { left: limit.minus(self.proposed), window }
    }

    /// A window is full because of an `apply`, and not because commits are slow or missing.
    pub fn waits_for_apply(&self) -> bool {
        self.quota().is_used_up() && (self.is_slow() || !self.has_proposals())
    }

    /// How many windows it takes to propose the logs up to `accepted`.
    pub fn windows_until(&self, accepted: Amount) -> u64 {
        let (queued, window) = (accepted.minus(self.proposed), self.quota().window);
        (queued.logs / window.logs.max(1)).max(queued.bytes / window.bytes.max(1))
    }

    /// A window has been narrowed to what a host can apply.
    pub fn is_slow(&self) -> bool {
        self.own.is_slow() || self.successor.is_slow()
    }

    pub fn has_proposals(&self) -> bool {
        !self.in_flight.is_empty()
    }

    pub fn committed_logs(&self) -> u64 {
        self.committed_logs
    }

    /// On this replica.
    pub fn applied(&self) -> Amount {
        self.own.applied()
    }

    pub fn unapplied_logs(&self) -> u64 {
        self.committed_logs - self.own.applied().logs
    }

    pub fn is_successor_slow(&self) -> bool {
        self.successor.is_slow()
    }
}
