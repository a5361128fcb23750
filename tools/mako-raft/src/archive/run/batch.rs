//! Collects the confirmations for the next increment.
//!
//! A restore may go to any time between the first and the last confirmation of an increment. So an
//! increment repeats the last confirmation of the one before, unless there is a gap between them.

use mako_raft::backup::archive::ConfirmedCommit;

/// Two confirmations with commits between them are further apart than this only across a gap. It is
/// long enough for an election, and for a change of the source.
const GAP_MS: u64 = 10_000;
const IDLE_INTERVAL_MS: u64 = 60_000;
/// Only an archiver that is behind has more than two.
const COMMITS_MAX: usize = 10;

/// The clock shows a much earlier time than the archive already has.
#[derive(Debug, PartialEq)]
pub struct ClockSetBack;

pub struct Batch {
    stored: ConfirmedCommit,
    /// The last increment had entries.
    was_busy: bool,
    commits: Vec<ConfirmedCommit>,
}

impl Batch {
    pub fn after(stored: ConfirmedCommit) -> Self {
        Self { stored, was_busy: true, commits: Vec::new() }
    }

    pub fn last(&self) -> ConfirmedCommit {
        self.commits.last().copied().unwrap_or(self.stored)
    }

    pub fn is_empty(&self) -> bool {
        self.commits.is_empty()
    }

    /// The first idle second is recorded too, so that the shards of a cluster share a time after
    /// the last write of each.
    pub fn is_due(&self) -> bool {
        let last = self.last();
        let is_old = last.ended - self.stored.ended >= IDLE_INTERVAL_MS;
        !self.is_empty() && (self.was_busy || is_old || last.index > self.stored.index)
    }

    /// If not, it must be stored before `next` is added.
    pub fn has_room_for(&self, next: ConfirmedCommit) -> bool {
        self.is_empty() || self.commits.len() < COMMITS_MAX && is_continuous(self.last(), next)
    }

    /// After a small step back of the clock, confirmations are skipped until it has caught up.
    pub fn add(&mut self, next: ConfirmedCommit) -> Result<(), ClockSetBack> {
        let last = self.last();
        if last.ended > next.ended + GAP_MS {
            return Err(ClockSetBack);
        }
        if last.ended < next.ended && next.began <= next.ended {
            if next.index == self.stored.index {
                self.commits.clear();
            }
            self.commits.push(next);
        }
        Ok(())
    }

    /// Drops the confirmations whose entries would have to be fetched.
    pub fn keep_idle(&mut self) {
        self.commits.retain(|it| it.index == self.stored.index);
    }

    /// The confirmations for the header. It must not be empty.
    pub fn commits(&self) -> Vec<ConfirmedCommit> {
        let repeated = is_continuous(self.stored, self.commits[0]).then_some(self.stored);
        repeated.into_iter().chain(self.commits.iter().copied()).collect()
    }

    pub fn mark_stored(&mut self) {
        let last = self.last();
        *self = Self { was_busy: last.index > self.stored.index, ..Self::after(last) };
    }
}

fn is_continuous(earlier: ConfirmedCommit, later: ConfirmedCommit) -> bool {
    earlier.index == later.index || later.ended <= earlier.ended + GAP_MS
}

#[cfg(test)]
mod tests {
    use mako_raft::ids::LogIndex;

    use super::*;

    /// The seconds of each increment's confirmations, for these seconds and indexes after (100, 5).
    fn increments(
        confirmed: impl IntoIterator<Item = (u64, u64)>,
    ) -> Result<Vec<Vec<u64>>, ClockSetBack> {
        let commit = |(second, index): (u64, u64)| {
            let ended = second * 1_000;
            ConfirmedCommit { began: ended - 5, ended, index: LogIndex(index) }
        };
        let (mut batch, mut stored) = (Batch::after(commit((100, 5))), Vec::new());
        let mut store = |batch: &mut Batch| {
            stored.push(batch.commits().iter().map(|it| it.ended / 1_000).collect());
            batch.mark_stored();
        };
        for next in confirmed.into_iter().map(commit) {
            if !batch.has_room_for(next) {
                store(&mut batch);
            }
            batch.add(next)?;
            if batch.is_due() {
                store(&mut batch);
            }
        }
        Ok(stored)
    }

    #[test]
    fn an_idle_shard_is_recorded_once_a_minute_and_just_before_its_next_write() {
        let stored = increments((101..200).map(|it| (it, 5)).chain([(200, 6)]));
        assert_eq!(stored, Ok(vec![vec![100, 101], vec![101, 161], vec![161, 199, 200]]));
    }

    #[test]
    fn a_long_pause_is_a_gap_only_if_something_was_committed_in_it() {
        let stored = increments([(110, 6), (500, 6), (501, 6), (512, 7)]);
        assert_eq!(stored, Ok(vec![vec![100, 110], vec![110, 500], vec![500, 501], vec![512]]));
    }

    #[test]
    fn times_never_go_back_within_a_chain() {
        assert_eq!(increments([(95, 6), (100, 7), (101, 8)]), Ok(vec![vec![100, 101]]));
        assert_eq!(increments([(89, 6)]), Err(ClockSetBack));
    }
}
