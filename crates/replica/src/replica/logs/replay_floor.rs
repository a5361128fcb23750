//! The timestamp up to which the host has applied every transaction, in all partitions.
//!
//! If an entry leaves the released timestamp at `t`, every transaction up to `t` is in that entry or
//! an earlier one. Such a transaction may share its log with a newer one and be held with it, so the
//! floor reaches `t` only once the host has applied everything up to that entry.

use std::collections::VecDeque;

use crate::ids::LogIndex;

/// Follows the released timestamp at the distance of the undelivered logs.
#[derive(Debug, Default)]
pub struct ReplayFloor {
    /// The released timestamp after each undelivered entry with logs, if it has risen. Promises add
    /// nothing, so a stuck callback cannot make this outgrow the logs that wait for it.
    steps: VecDeque<(LogIndex, u64)>,
    /// The timestamp of the latest step.
    noted: u64,
    reached: u64,
    /// What the host may read at. Unlike the floor, it also rises during a save.
    applied: u64,
    published: u64,
}

impl ReplayFloor {
    /// The logs of the entry `index` are on their way to the host.
    pub fn dispatched(&mut self, index: LogIndex, released: u64) {
        if released > self.noted {
            self.noted = released;
            self.steps.push_back((index, released));
        }
    }

    /// The host has applied every log up to the entry `index`.
    pub fn delivered(&mut self, index: LogIndex) {
        while let Some(&(_, released)) = self.steps.front().filter(|step| step.0 <= index) {
            self.reached = self.reached.max(released);
            self.steps.pop_front();
        }
    }

    /// The host has applied every dispatched log, and promises may have released more since.
    pub fn caught_up(&mut self, released: u64) {
        self.reached = self.reached.max(released);
    }

    /// Lets the host see what has been reached. A save keeps the floor itself fixed.
    pub fn publish(&mut self, is_saving: bool) {
        self.applied = self.reached;
        if !is_saving {
            self.published = self.reached;
        }
    }

    pub fn applied(&self) -> u64 {
        self.applied
    }

    pub fn published(&self) -> u64 {
        self.published
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_follows_delivery_entry_by_entry_and_moves_only_when_it_is_published() {
        let mut floor = ReplayFloor::default();
        for (index, released) in [(1, 0), (2, 5), (3, 5), (6, 9)] {
            floor.dispatched(LogIndex(index), released);
        }
        let floors = [1, 2, 5, 6].map(|index| {
            floor.delivered(LogIndex(index));
            floor.publish(false);
            floor.published()
        });
        assert_eq!(floors, [0, 5, 5, 9]);
        floor.caught_up(12);
        assert_eq!(floor.published(), 9);
        floor.publish(true);
        assert_eq!((floor.published(), floor.applied()), (9, 12));
        floor.publish(false);
        assert_eq!(floor.published(), 12);
    }
}
