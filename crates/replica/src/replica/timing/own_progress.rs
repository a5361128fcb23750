//! A follower's progress as it sees it itself, by the measures that its leader uses.
//!
//! The leader's commit index reaches a follower only as far as that follower's log goes. The
//! leader's reports and standings have no such limit, and every release sends them.

use super::delivery_lag::Sample;
use super::follower_progress::{FollowerProgress, Observation};
use super::marks::Marks;
use crate::ids::{LogIndex, Time};
use crate::types::snapshot::Advert;

/// One tick's observation.
pub struct Position {
    /// The end of the leader's log, and what it has committed.
    pub last: LogIndex,
    pub commit: LogIndex,
    /// How far this log is known to match the leader's.
    pub matched: LogIndex,
    /// Logs that wait for the watermark count as delivered, but not as applied.
    pub delivered: LogIndex,
    pub applied: LogIndex,
    pub is_witness: bool,
}

/// Lasts across changes of leader, so that a follower stays ready after a failover.
#[derive(Debug, Default)]
pub struct OwnProgress {
    marks: Marks,
    progress: FollowerProgress,
}

impl OwnProgress {
    /// `moment_ms` is how far a follower that keeps up may trail.
    pub fn observe(&mut self, seen: Position, advert: Option<&Advert>, moment_ms: u64, now: Time) {
        let Position { last, commit, matched, delivered, applied, is_witness } = seen;
        self.progress.observe_report(delivered, is_witness);
        self.marks.note(now, moment_ms, last, commit);
        if delivered >= commit {
            // An earlier leader may have reported entries that were never committed.
            self.progress.expect_replay(delivered);
        }
        let keeps_up = self.marks.keeps_delivering(matched);
        let observation =
            Observation { matched, last, commit, keeps_up, delivered: Some(delivered) };
        self.progress.observe(observation, now);
        let keeps_delivering = self.marks.keeps_delivering(delivered);
        // A takeover commits what this log has.
        let end = commit.max(matched);
        self.progress.observe_delivery(Sample::new(end, applied, keeps_delivering, advert), now);
    }

    /// The host would need too long for its backlog. Unlike its leader, a follower also knows how much
    /// of that backlog has waited for the watermark.
    pub fn lags(&self, now: Time) -> bool {
        let lag = self.progress.delivery();
        lag.is_lagging() && !lag.is_excused(now)
    }

    pub fn progress(&self) -> &FollowerProgress {
        &self.progress
    }
}
