//! For which followers a leader keeps the Raft log on disk.

use crate::ids::{LogIndex, ProcessId};

/// A follower that lacks entries which compaction would remove.
#[derive(Clone, Copy, Debug)]
pub struct Laggard {
    pub process: ProcessId,
    pub matched: LogIndex,
    /// It has acknowledged nothing for `raft.slow_member_ms`.
    pub has_stopped: bool,
}

/// What decides whether the log is kept for a laggard.
pub struct Circumstances<F> {
    /// The writers will soon have to wait, so the log is kept for nobody.
    pub is_nearly_full: bool,
    /// A snapshot source exists.
    pub can_rebuild: bool,
    /// Whether the log after an index is much longer than compaction would normally leave it.
    pub is_far_behind: F,
}

#[derive(Debug)]
pub struct Retention {
    /// The last entry that may be removed.
    pub limit: LogIndex,
    /// The log is kept for this follower although it is far behind.
    pub burden: Option<ProcessId>,
    given_up: Vec<Laggard>,
}

impl Retention {
    /// How much of the log up to `furthest` may be removed.
    pub fn decide(
        furthest: LogIndex,
        laggards: Vec<Laggard>,
        circumstances: Circumstances<impl Fn(LogIndex) -> bool>,
    ) -> Self {
        let Circumstances { is_nearly_full, can_rebuild, is_far_behind } = circumstances;
        let (given_up, awaited): (Vec<Laggard>, Vec<Laggard>) =
            laggards.into_iter().partition(|it| {
                is_nearly_full || it.has_stopped && can_rebuild && is_far_behind(it.matched)
            });
        Self {
            limit: awaited.iter().map(|it| it.matched).fold(furthest, Ord::min),
            burden: awaited.iter().find(|it| is_far_behind(it.matched)).map(|it| it.process),
            given_up,
        }
    }

    /// The followers that will need a snapshot if the start of the log moves between these indexes.
    pub fn outrun(&self, from: LogIndex, to: LogIndex) -> impl Iterator<Item = ProcessId> + '_ {
        self.given_up.iter().filter(move |it| (from..to).contains(&it.matched)).map(|it| it.process)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide(matched: u64, has_stopped: bool, can_rebuild: bool, is_full: bool) -> Retention {
        let laggard = Laggard { process: ProcessId(1), matched: LogIndex(matched), has_stopped };
        let is_far_behind = |index| index < LogIndex(50);
        let circumstances = Circumstances { is_nearly_full: is_full, can_rebuild, is_far_behind };
        Retention::decide(LogIndex(100), vec![laggard], circumstances)
    }

    #[test]
    fn the_log_is_kept_unless_the_disk_is_full_or_a_stopped_follower_can_be_rebuilt() {
        // Matched, has stopped, can be rebuilt, the disk is full; the limit, and whether it is a burden.
        for (matched, has_stopped, can_rebuild, is_full, limit, is_burden) in [
            (80, false, true, false, 80, false),
            (80, true, true, false, 80, false),
            (10, false, true, false, 10, true),
            (10, true, false, false, 10, true),
            (10, true, true, false, 100, false),
            (80, false, false, true, 100, false),
        ] {
            let retention = decide(matched, has_stopped, can_rebuild, is_full);
            assert_eq!((retention.limit.0, retention.burden.is_some()), (limit, is_burden));
        }
    }

    #[test]
    fn a_follower_is_outrun_by_one_compaction_only() {
        let retention = decide(10, true, true, false);
        let outrun = |from, to| retention.outrun(LogIndex(from), LogIndex(to)).count();
        assert_eq!([outrun(0, 10), outrun(10, 20), outrun(20, 30)], [0, 1, 0]);
    }
}
