//! The origin of the local database, and what the findings of checks say about it.

use crate::ids::{LogIndex, ProcessId, RunId};
use crate::types::checksum::xxh3;
use crate::types::digest::{CheckHistory, DatabaseOrigin, Finding};
use crate::types::snapshot::SnapshotId;

/// This replica's part in the check that a finding is about.
#[derive(Clone, Copy, Debug)]
pub struct Participation {
    pub me: ProcessId,
    pub is_voter: bool,
    /// The database was hashed for that check, and has not been replaced since.
    pub has_hashed: bool,
    /// The shard is at level 8, so the findings name every database that they confirm.
    pub names_confirmed: bool,
}

/// How the database came to this incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Descent {
    /// It began empty, and no check that found a difference has seen it. No finding concerns it.
    #[default]
    Unrelated,
    /// The same, but an earlier database of this process was outvoted, and the replay may have
    /// repeated its error.
    Repeated,
    /// It was loaded from a snapshot, or was part of a difference.
    Related,
    /// It was in the host's own files, so an earlier incarnation's checks have seen it.
    Resumed,
}

/// Only committed findings, loads and adoptions change it.
#[derive(Debug, Default)]
pub struct Trust {
    run: u64,
    origin: DatabaseOrigin,
    descent: Descent,
    history: CheckHistory,
    /// The entry that records that the leader and a majority agreed against it.
    outvoted_at: Option<LogIndex>,
    has_replacement: bool,
}

impl Trust {
    /// For an empty database.
    pub fn new(run: RunId) -> Self {
        let mut trust = Self { run: run.0, ..Self::default() };
        trust.begin_replay(LogIndex(0));
        trust
    }

    pub fn origin(&self) -> DatabaseOrigin {
        self.origin
    }

    pub fn history(&self) -> CheckHistory {
        self.history
    }

    pub fn is_in_doubt(&self) -> bool {
        self.history.doubts(self.origin.confirmed)
    }

    pub fn outvoted_at(&self) -> Option<LogIndex> {
        self.outvoted_at
    }

    /// A confirmed snapshot must replace the database.
    pub fn needs_repair(&self) -> bool {
        self.outvoted_at.is_some() || self.has_replacement && self.is_in_doubt()
    }

    pub fn set_history(&mut self, history: CheckHistory) {
        self.history = history;
    }

    /// Whether a confirmed snapshot is stored, and could be loaded now.
    pub fn set_replacement(&mut self, has_replacement: bool) {
        self.has_replacement = has_replacement;
    }

    /// The host continues with its own files, which have the entries up to `start`. They record no
    /// origin, but the Raft log is not compacted past a finding against them.
    pub fn resumed(&mut self, start: LogIndex, history: CheckHistory) {
        let confirmed = if history.is_undecided() { LogIndex(0) } else { start };
        (self.origin, self.descent) = (DatabaseOrigin::unrecorded(confirmed), Descent::Resumed);
    }

    /// The host has no snapshots, so its files cannot be a copy of another replica's database.
    pub fn rule_out_copies(&mut self) {
        if self.origin.replay == 0 {
            self.begin_replay(LogIndex(0));
        }
    }

    /// The database now equals this snapshot.
    pub fn loaded(&mut self, snapshot: SnapshotId, origin: DatabaseOrigin) {
        self.origin = DatabaseOrigin { parent: snapshot.digest, ..origin };
        (self.descent, self.outvoted_at) = (Descent::Related, None);
    }

    /// Applies the finding that is recorded at `entry`. A replay may apply it a second time.
    pub fn apply(&mut self, finding: Finding, entry: LogIndex, part: Participation) {
        let is_replayed = matches!(self.descent, Descent::Unrelated | Descent::Repeated);
        // What a check has found for this process also holds for its own files, or the same replay.
        let was_compared =
            part.has_hashed || matches!(self.descent, Descent::Resumed | Descent::Repeated);
        let is_unnamed = part.has_hashed && !part.names_confirmed && self.outvoted_at.is_none();
        let (index, is_confirmed) = match finding {
            Finding::Different(..) => {
                if part.has_hashed && is_replayed {
                    self.descent = Descent::Related;
                }
                return;
            }
            Finding::Outvoted(index, process) if process == part.me => {
                if is_replayed {
                    (self.descent, self.origin.confirmed) = (Descent::Repeated, LogIndex(0));
                } else if was_compared || self.origin.confirmed < index {
                    (self.outvoted_at, self.origin.confirmed) = (Some(entry), LogIndex(0));
                }
                return;
            }
            Finding::Outvoted(index, _) | Finding::Equal(index, Some(_)) => (index, is_unnamed),
            Finding::Confirmed(index, process) => (index, process == part.me && was_compared),
            Finding::Equal(index, None) => {
                if part.is_voter && part.has_hashed {
                    self.begin_replay(index);
                }
                // A learner may have been absent.
                (index, part.is_voter && was_compared || is_unnamed)
            }
        };
        if is_confirmed && self.descent == Descent::Repeated {
            self.descent = Descent::Unrelated;
        }
        if is_confirmed || self.descent == Descent::Unrelated {
            self.origin.confirmed = self.origin.confirmed.max(index);
            self.outvoted_at.take_if(|at| *at < index);
        }
    }

    /// Whatever the databases had in common up to `index`, their errors from here on are their own.
    fn begin_replay(&mut self, index: LogIndex) {
        let name = [self.run, index.0].map(u64::to_le_bytes);
        (self.origin.replay, self.origin.parent) = (xxh3(name.as_flattened()).max(1), 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ProcessId = ProcessId(2);
    /// A new incarnation replays the findings of a check in which it had no part.
    const REPLAY: Participation =
        Participation { me: ME, is_voter: true, has_hashed: false, names_confirmed: true };

    fn replay(trust: &mut Trust, findings: &[Finding]) {
        for &finding in findings {
            let mut history = trust.history();
            history.apply(finding);
            trust.set_history(history);
            trust.apply(finding, LogIndex(finding.index().0 + 5), REPLAY);
        }
    }

    fn outvoting(process: ProcessId) -> [Finding; 3] {
        let (index, leader) = (LogIndex(10), ProcessId(0));
        [
            Finding::Different(index, None),
            Finding::Outvoted(index, process),
            Finding::Confirmed(index, leader),
        ]
    }

    #[test]
    fn own_files_stay_outvoted_although_the_log_now_starts_after_the_check() {
        let mut trust = Trust::new(RunId(1));
        trust.resumed(LogIndex(12), CheckHistory::default());
        replay(&mut trust, &outvoting(ME));
        assert!(trust.needs_repair() && trust.is_in_doubt());
        replay(&mut trust, &[Finding::Equal(LogIndex(20), None)]);
        assert!(!trust.needs_repair() && !trust.is_in_doubt());
    }

    #[test]
    fn a_new_replay_is_in_doubt_only_on_the_outvoted_process_and_until_its_repair() {
        for (outvoted, is_in_doubt) in [(ProcessId(1), false), (ME, true)] {
            let mut trust = Trust::new(RunId(1));
            replay(&mut trust, &outvoting(outvoted));
            assert_eq!((trust.is_in_doubt(), trust.outvoted_at()), (is_in_doubt, None));
            replay(&mut trust, &[Finding::Equal(LogIndex(20), None)]);
            assert!(!trust.is_in_doubt());
        }
    }
}
