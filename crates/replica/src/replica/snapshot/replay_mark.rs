//! The *replay mark*: the last entry at which a snapshot became due because a restart would have
//! replayed for too long.
//!
//! Replicas with a data directory advertise their mark and adopt the highest, so one save serves
//! them all. That includes a leader that executes first, which cannot measure a replay itself.

use crate::ids::{LogIndex, Time};

use super::context::View;

#[derive(Debug, Default)]
pub struct ReplayMark {
    /// 0 until a snapshot has been due.
    index: LogIndex,
    since: Time,
    /// The time between the last two snapshots that became due.
    interval_ms: u64,
    rests_until: Time,
    /// The index of the stored snapshot, or 0.
    stored: LogIndex,
    /// The time to replay the delivered entries after both.
    replay_us: u64,
}

impl ReplayMark {
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// For how long the snapshot has been due, unless it is stored.
    pub fn due_ms(&self, view: &View) -> Option<u64> {
        (self.stored < self.index).then(|| view.ms_since(self.since))
    }

    pub fn replay_ms(&self) -> u64 {
        self.replay_us / 1_000
    }

    /// The same, or what the last interval predicts if that is more, given that it ended at a
    /// replay of `limit_ms`. A leader that executes first has only the prediction.
    pub fn busy_ms(&self, limit_ms: u64, view: &View) -> u64 {
        let interval_ms = self.interval_ms.max(limit_ms).max(1);
        (view.ms_since(self.since).saturating_mul(limit_ms) / interval_ms).max(self.replay_ms())
    }

    /// The host has taken this long to get to the entry `processed`.
    pub fn add_time(&mut self, us: u64, processed: LogIndex) {
        if processed >= self.index.max(self.stored) {
            self.replay_us += us;
        }
    }

    /// A snapshot that was saved for another reason postpones the next mark.
    pub fn set_stored(&mut self, stored: LogIndex) {
        if stored > self.stored && self.stored >= self.index {
            self.replay_us = 0;
        }
        self.stored = stored;
    }

    /// The mark stays for at least this long.
    pub fn rest(&mut self, ms: u64, view: &View) {
        self.rests_until = self.rests_until.max(view.now.plus_millis(ms));
    }

    pub fn raise(&mut self, index: LogIndex, view: &View) {
        // A mark beyond the applied entries is left from another lineage.
        let rises = index > self.index && view.now >= self.rests_until;
        if !rises && self.index <= view.applied {
            return;
        }
        if self.index <= self.stored && self.stored < index {
            self.interval_ms = view.ms_since(self.since);
        }
        // Adopting a mark whose snapshot is already stored must not postpone the next one.
        if !rises || self.stored < index {
            (self.since, self.replay_us) = (view.now, 0);
        }
        self.index = index;
    }
}
