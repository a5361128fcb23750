//! How much of one partition a replica can apply within the horizon, `raft.apply_backlog_ms`.
//!
//! Each applied log gives a rate: what was applied since its proposal, over that time. The rate is
//! a lower bound, and so can always widen the window. It narrows the window only if the log has
//! waited after its commit, because the host was then applying as fast as it could.

use std::collections::VecDeque;
use std::ops::Range;

use crate::ids::Time;
use crate::replica::amount::Amount;

/// The window before any measurement.
pub const INITIAL: Amount = Amount { logs: 128, bytes: 32 << 10 };
/// A rate is measured over at least this fraction of the horizon. The window thus grows by about
/// this factor in a round trip, and only as far as the load has tested the host.
const GROWTH: u64 = 8;
/// Beyond this number of batches, new ones are merged.
const EXACT_BATCHES: usize = 256;
/// A merged batch spans at most this fraction of the backlog's age. Rates thus stay recent, and the
/// number of batches grows only with the logarithm of that age.
const RESOLUTION: u64 = 32;

/// How much had been applied at some time.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    at: Time,
    applied: Amount,
    /// How long the host had by then been working on logs that `applied` does not include.
    head_start_us: u64,
}

/// Committed logs that are not applied yet.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The total of these logs and all earlier ones.
    pub total: Amount,
    /// The replica's position before and after it has applied them.
    pub positions: Range<u64>,
    pub proposed: Reading,
    pub committed_at: Time,
}

/// How the progress of a replica is judged.
#[derive(Clone, Copy)]
pub struct Rule {
    pub horizon_us: u64,
    /// How much later than the leader's own progress this is seen.
    pub delay_us: u64,
    pub may_narrow: bool,
}

pub struct Window {
    size: Amount,
    batches: VecDeque<Batch>,
    /// The total before the first batch.
    passed: Amount,
    applied: Amount,
    progressed_at: Time,
    /// The last applied log had waited.
    is_slow: bool,
}

impl Window {
    /// Takes the logs up to `total` as applied.
    pub fn after(total: Amount) -> Self {
        Self {
            size: INITIAL,
            batches: VecDeque::new(),
            passed: total,
            applied: total,
            progressed_at: Time(0),
            is_slow: false,
        }
    }

    pub fn applied(&self) -> Amount {
        self.applied
    }

    pub fn limit(&self) -> Amount {
        self.applied.plus(self.size)
    }

    pub fn size(&self) -> Amount {
        self.size
    }

    pub fn is_slow(&self) -> bool {
        self.is_slow
    }

    pub fn forget_slowness(&mut self) {
        self.is_slow = false;
    }

    pub fn reading(&self, now: Time) -> Reading {
        let began = self.batches.front().map_or(now, |it| it.committed_at.max(self.progressed_at));
        Reading { at: now, applied: self.applied, head_start_us: now.0 - began.0 }
    }

    pub fn push(&mut self, batch: Batch) {
        let age_us = |it: &Batch| batch.committed_at.0 - it.committed_at.0;
        let span_us = self.batches.front().map_or(0, age_us) / RESOLUTION;
        let may_merge = self.batches.len() >= EXACT_BATCHES;
        match self.batches.back_mut().filter(|last| may_merge && age_us(last) <= span_us) {
            Some(last) => (last.total, last.positions.end) = (batch.total, batch.positions.end),
            None => self.batches.push_back(batch),
        }
    }

    /// The replica has reached `position`.
    pub fn advance(&mut self, position: u64, rule: Rule, now: Time) {
        let (before, mut latest) = (self.applied, None);
        while let Some(batch) = self.batches.front().filter(|it| it.positions.start < position) {
            latest = Some((batch.proposed, batch.committed_at));
            let Range { start, end } = batch.positions;
            if position < end {
                let part = batch.total.minus(self.passed).scaled(position - start, end - start);
                self.applied = self.applied.at_least(self.passed.plus(part));
                break;
            }
            (self.passed, self.applied) = (batch.total, batch.total);
            self.batches.pop_front();
        }
        if let Some((proposed, committed_at)) = latest
            && self.applied != before
        {
            self.progressed_at = now;
            self.measure(proposed, committed_at, rule, now);
        }
    }

    fn measure(&mut self, since: Reading, committed_at: Time, rule: Rule, now: Time) {
        let Rule { horizon_us, delay_us, may_narrow } = rule;
        let (elapsed_us, shortest_us) = (now.0 - since.at.0, horizon_us / GROWTH);
        let waited_us = (now.0 - committed_at.0).saturating_sub(delay_us);
        let is_slow = may_narrow && waited_us >= shortest_us;
        // The window also covers the time for which this host is not to blame. That has a limit,
        // because whatever has gathered during a stall may commit at once.
        let transit_us = if is_slow { committed_at.0 - since.at.0 } else { elapsed_us };
        let span_us = horizon_us + delay_us + transit_us.min(horizon_us);
        let took_us = (since.head_start_us + elapsed_us).max(shortest_us);
        let size = self.applied.minus(since.applied).scaled(span_us, took_us);
        let least = match is_slow {
            false => self.size,
            // One late log of a lightly loaded host is little evidence.
            true if waited_us <= horizon_us => self.size.at_most(INITIAL),
            true => Amount::one_log(1),
        };
        (self.size, self.is_slow) = (size.at_least(least), is_slow);
    }
}
