//! Decides for which partitions the quickest follower sets the pace.
//!
//! A follower reports one index for all partitions. Its delay is blamed on the partition of the entry
//! after that index.

use super::controller::View;
use super::pacer::Pacer;
use super::window::Rule;
use crate::ids::{LogIndex, PartitionId, Time};
use crate::replica::timing::marks::Marks;

/// The least time that a slow follower gets for one entry. Any other gets a quarter of it.
const PAUSE_MS: u64 = 1_000;

/// The follower that has applied most.
#[derive(Clone, Copy)]
pub struct Successor {
    pub delivered: LogIndex,
    /// How old its report may be.
    pub delay_ms: u64,
    /// A majority would remain without the leader. Otherwise no failover can wait for it.
    pub could_be_elected: bool,
}

/// The successor has not applied the entry after `index`, which was committed a moment ago.
#[derive(Clone, Copy)]
struct Lag {
    index: LogIndex,
    /// The partition of that entry, if it is known.
    owner: Option<PartitionId>,
    /// The leader had applied it by then. Otherwise the follower is merely as slow as its leader.
    is_behind_leader: bool,
}

/// What a tick has shown about the successor.
#[derive(Clone, Copy)]
pub struct Verdict {
    successor: Successor,
    horizon_ms: u64,
    /// The lag that its latest report has ended.
    ended: Option<Lag>,
    lag: Option<Lag>,
    stalled_ms: u64,
}

impl Verdict {
    /// Returns whether the successor is too slow for this partition.
    pub fn apply_to(&self, partition: PartitionId, pacer: &mut Pacer, now: Time) -> bool {
        // Of several slow partitions, the index shows only the one that is furthest behind.
        let blames = |lag: Lag, pacer: &Pacer| {
            lag.owner.is_none_or(|owner| owner == partition) || pacer.is_successor_slow()
        };
        let Successor { delivered, delay_ms, could_be_elected } = self.successor;
        let may_narrow = self.ended.is_some_and(|lag| lag.is_behind_leader && blames(lag, pacer));
        let rule =
            Rule { horizon_us: 1_000 * self.horizon_ms, delay_us: 1_000 * delay_ms, may_narrow };
        pacer.follow_successor(delivered, rule, now);
        // A follower that finishes no entry for this long has paused, for example to hash or to save.
        let pause_ms =
            self.horizon_ms.max(PAUSE_MS) / if pacer.is_successor_slow() { 1 } else { 4 };
        let has_paused = self.stalled_ms >= pause_ms;
        let applies =
            could_be_elected && !has_paused && self.lag.is_none_or(|lag| blames(lag, pacer));
        pacer.limit_by_successor(applies);
        applies && self.lag.is_some_and(|lag| lag.is_behind_leader) && pacer.is_successor_slow()
    }
}

#[derive(Default)]
pub struct FollowerWatch {
    /// What the leader had applied and committed a moment ago.
    marks: Marks,
    lag: Option<Lag>,
    /// It counts ticks, so that a pause of this whole process is not blamed on a follower.
    stalled_ms: u64,
}

impl FollowerWatch {
    /// `owner` gives the partition of a committed entry. Returns `None` without a successor.
    pub fn tick(
        &mut self,
        view: &View,
        horizon_ms: u64,
        owner: impl Fn(LogIndex) -> Option<PartitionId>,
    ) -> Option<Verdict> {
        let successor @ Successor { delivered: index, delay_ms, .. } = view.successor?;
        let ended = self.lag.take_if(|lag| lag.index != index).filter(|lag| lag.index < index);
        self.stalled_ms = if self.lag.is_some() { self.stalled_ms + view.elapsed_ms } else { 0 };
        self.marks.note(view.now, delay_ms, view.delivered, view.commit);
        if let Some(end) = self.marks.recent_end()
            && !self.marks.keeps_delivering(index)
        {
            let owner = self.lag.map_or_else(|| owner(LogIndex(index.0 + 1)), |lag| lag.owner);
            self.lag = Some(Lag { index, owner, is_behind_leader: index < end });
        }
        Some(Verdict { successor, horizon_ms, ended, lag: self.lag, stalled_ms: self.stalled_ms })
    }
}
