//! The time by which this replica wants a routine snapshot to be stored.
//!
//! A snapshot is due at every second checkpoint, and may take almost until the next is due. While
//! commits are slow, it gives way: it has no deadline then, and the later one moves by as much. The
//! Raft log grows meanwhile, so both apply only as far as the disk has space.

use crate::ids::{LogIndex, Time};

use super::context::View;

/// The growth of the Raft log from one checkpoint to the next, in the unit of a [`Cycle`].
const INTERVAL: u64 = 1_000_000;
/// The intervals from one snapshot to the next.
const CYCLE_INTERVALS: u64 = 2;
/// Giving way can add one, so that commits which are always slow do not prevent compaction.
const INTERVALS_MAX: u64 = CYCLE_INTERVALS + 1;
/// The snapshot should be stored everywhere this much before the end.
const MARGIN: u64 = INTERVAL / 5;
/// Work that is slightly late is spread over this much, instead of ending in a burst.
const GRACE: u64 = INTERVAL / 32;
/// The growth of the Raft log is measured over this time.
const SAMPLE_MS: u64 = 1_000;
/// The time left in an idle shard, in which only the minimum rate matters.
const LEFT_MS_MAX: u64 = 86_400_000;
/// A commit is slow if it takes this much longer than one and a half round trips.
const SLOW_COMMIT_MS: u64 = 20;

/// The growth of the Raft log since the checkpoint at which a snapshot became due, or since the
/// last checkpoint if none is due.
#[derive(Clone, Copy, Debug)]
pub struct Cycle {
    progress: u64,
    /// The progress at which the snapshot is overdue.
    limit: u64,
}

impl Cycle {
    /// `passed` further checkpoints have been written, and `growth` bytes since the last. They are
    /// `distance` bytes apart. Returns `None` if the snapshot is overdue.
    pub fn new(
        passed: u64,
        growth: u64,
        distance: u64,
        has_space: impl Fn(u64) -> bool,
    ) -> Option<Self> {
        let (distance, growth) = (distance.max(1), growth.min(distance));
        // With less than half a distance to spare, the disk counts as nearly full.
        let fits = |intervals: &u64| {
            has_space(((intervals - passed) * 2 + 1).saturating_mul(distance) / 2 - growth)
        };
        let intervals = (passed + 1..=INTERVALS_MAX).rfind(fits)?;
        let progress = passed * INTERVAL + growth.saturating_mul(INTERVAL) / distance;
        Some(Self { progress, limit: intervals * INTERVAL })
    }
}

/// Times one entry after another, from its append until it is both committed and synced here.
#[derive(Debug, Default)]
struct CommitProbe {
    pending: Option<(LogIndex, Time)>,
    /// Whether the pending entry is late, and whether the one before it was.
    is_late: bool,
    was_late: bool,
}

impl CommitProbe {
    fn poll(&mut self, view: &View) {
        match self.pending {
            Some((index, since)) if view.applied < index.min(view.last_index) => {
                self.is_late = view.ms_since(since) > view.round_trip_ms * 3 / 2 + SLOW_COMMIT_MS;
                return;
            }
            Some(_) => self.was_late = std::mem::take(&mut self.is_late),
            None => {}
        }
        self.pending = (view.last_index > view.applied).then_some((view.last_index, view.now));
    }

    /// An idle shard has no commits to which a snapshot could give way.
    fn is_slow(&self) -> bool {
        self.pending.is_some() && (self.is_late || self.was_late)
    }
}

/// Converts the rest of a [`Cycle`] into time.
#[derive(Debug, Default)]
pub struct Deadline {
    /// The last progress, and its gain since the sample began.
    progress: Option<u64>,
    gain: u64,
    sample_start: Time,
    gain_per_s: u64,
    commits: CommitProbe,
    /// The progress during which the due snapshot has given way.
    postponed: u64,
}

impl Deadline {
    /// Measures the growth of the Raft log and the time that a commit takes.
    pub fn poll(&mut self, view: &View) {
        let before = std::mem::replace(&mut self.progress, view.cycle.map(|cycle| cycle.progress));
        let gain = self.progress.zip(before).map_or(0, |(new, old)| new.saturating_sub(old));
        self.gain += gain;
        let elapsed_ms = view.ms_since(self.sample_start);
        if elapsed_ms >= SAMPLE_MS {
            self.gain_per_s = (self.gain_per_s + 1_000 * self.gain / elapsed_ms) / 2;
            (self.gain, self.sample_start) = (0, view.now);
        }
        if view.compaction_need.is_none() || self.progress < before {
            self.postponed = 0;
        } else if self.commits.is_slow() {
            self.postponed += gain;
        }
        self.commits.poll(view);
    }

    /// The time that is left for the due snapshot, at the present growth of the Raft log.
    pub fn left_ms(&self, cycle: Cycle) -> u64 {
        let end = CYCLE_INTERVALS * INTERVAL + self.postponed;
        if self.commits.is_slow() && end < cycle.limit {
            return LEFT_MS_MAX;
        }
        let left = end.min(cycle.limit).saturating_sub(cycle.progress + MARGIN).max(GRACE);
        (1_000 * left).checked_div(self.gain_per_s).map_or(LEFT_MS_MAX, |ms| ms.min(LEFT_MS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An interval of 1,000 bytes takes 100 s.
    fn left_s(passed: u64, growth: u64, slack: u64, commits_are_slow: bool) -> Option<u64> {
        let pending = Some((LogIndex(1), Time(0)));
        let commits = CommitProbe { pending, is_late: commits_are_slow, was_late: false };
        let deadline = Deadline { gain_per_s: INTERVAL / 100, commits, ..Deadline::default() };
        let cycle = Cycle::new(passed, growth, 1_000, |bytes| bytes <= slack)?;
        Some(deadline.left_ms(cycle) / 1_000)
    }

    #[test]
    fn a_snapshot_takes_as_many_intervals_as_the_disk_has_space_for() {
        let left = [9_000, 2_400, 2_399, 1_400, 1_399].map(|slack| left_s(0, 100, slack, false));
        assert_eq!(left, [Some(170), Some(170), Some(70), Some(70), None]);
        assert_eq!(left_s(1, 500, 1_000, false), Some(30));
    }

    #[test]
    fn a_late_snapshot_has_a_grace_period_until_it_is_overdue() {
        assert_eq!([2, 3].map(|passed| left_s(passed, 0, 9_000, false)), [Some(3), None]);
    }

    #[test]
    fn a_snapshot_gives_way_only_if_the_disk_has_space_for_a_further_interval() {
        let left = [3_400, 3_399].map(|slack| left_s(0, 100, slack, true));
        assert_eq!(left, [Some(LEFT_MS_MAX / 1_000), Some(170)]);
    }
}
