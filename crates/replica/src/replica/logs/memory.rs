//! What counts against `raft.log_memory_bytes`, and what may leave memory. `retention.rs` has the
//! rule by which a leader decides for all members.

use crate::ids::LogIndex;

/// How much of its bound the log in memory uses.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    limit: usize,
    log: usize,
    /// What the apply workers hold apart from the log.
    workers: usize,
}

impl Usage {
    /// Reading from disk for the workers stops at half the bound, give or take a pass. The other
    /// half belongs to the log, however large that pass was.
    pub fn new(limit: usize, log: usize, workers: usize) -> Self {
        Self { limit, log, workers: workers.min(limit / 2) }
    }

    /// With a log that is longer by `bytes`.
    pub fn plus(self, bytes: usize) -> Self {
        Self { log: self.log + bytes, ..self }
    }

    /// With further bytes that are not part of the log.
    pub fn beside(self, bytes: usize) -> Self {
        Self { workers: self.workers + bytes, ..self }
    }

    /// With the most that the workers may hold.
    pub fn during_replay(self) -> Self {
        Self::new(self.limit, self.log, usize::MAX)
    }

    pub fn bytes(self) -> usize {
        self.log + self.workers
    }

    /// At the bound a leader proposes nothing more.
    pub fn is_full(self) -> bool {
        self.bytes() >= self.limit
    }

    /// A leadership transfer, a leader's test of its links, and the appends in flight to a follower
    /// may exceed the bound by a half.
    pub fn has_reserve(self) -> bool {
        self.bytes() < self.limit + self.limit / 2
    }

    /// Only a leader with a disk or with more memory lets a follower's log grow this far.
    pub fn is_doubled(self) -> bool {
        self.bytes() / 2 >= self.limit
    }

    /// Entries are dropped from a sixteenth below the bound, so that a shard that keeps up never waits.
    pub fn threshold(self) -> usize {
        self.limit - self.limit / 16
    }

    pub fn is_nearly_full(self) -> bool {
        self.bytes() >= self.threshold()
    }

    /// The size to which the log is reduced.
    pub fn log_target(self) -> usize {
        self.threshold().saturating_sub(self.workers)
    }

    /// For a leader: up to where the members' logs may be gone, and whether submitters wait for more
    /// to go. `dropped` has left its memory, and `droppable` is what it has allowed so far.
    pub fn pressure(
        self,
        is_on_disk: bool,
        dropped: LogIndex,
        droppable: LogIndex,
    ) -> (LogIndex, bool) {
        match is_on_disk {
            // It keeps nothing in memory for others. But a member whose log is in memory only holds
            // what the leader has dropped until the leader releases it.
            true => (droppable, dropped > droppable),
            false => (dropped, dropped >= droppable && self.is_nearly_full()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workers_never_take_more_than_half_from_the_log() {
        let usage = Usage::new(1_600, 700, 5_000);
        assert_eq!((usage.bytes(), usage.log_target()), (1_500, 700));
        assert!(usage.is_nearly_full() && !usage.is_full());
    }

    #[test]
    fn a_full_log_holds_submitters_up_only_if_nothing_more_can_be_dropped() {
        let pressure =
            |dropped| Usage::new(16, 16, 0).pressure(false, LogIndex(dropped), LogIndex(5));
        assert_eq!([4, 5].map(pressure), [(LogIndex(4), false), (LogIndex(5), true)]);
    }
}
