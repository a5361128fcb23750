//! Where a database comes from, and whether the checks have cast doubt on it.
//!
//! Doubt is not a flag that could be lost. A database or a snapshot is in doubt unless a check has
//! confirmed it, or the database that it descends from, since the last difference was found.

use bytes::{BufMut as _, BytesMut};

use crate::types::ids::{LogIndex, ProcessId};
use crate::types::reader::{Malformed, Reader};

use super::finding::Finding;

/// A snapshot inherits this from its database, and a loaded database from its snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseOrigin {
    /// Identifies the replay that it descends from, which began with an empty database or at a check
    /// of all voters that agreed. 0 if that is not known.
    pub replay: u64,
    /// The checksum of the snapshot that it was loaded from since that check, or 0.
    pub parent: u64,
    /// The entry of the last check that confirmed it.
    pub confirmed: LogIndex,
}

impl DatabaseOrigin {
    /// For a snapshot at `index` that was saved below level 8.
    pub fn unrecorded(index: LogIndex) -> Self {
        Self { confirmed: index, ..Self::default() }
    }

    /// Whether two equal databases count as two votes. They do not if they may have inherited an
    /// error that the `dissenter` has not inherited.
    pub fn is_independent_of(self, other: Self, dissenter: Option<Self>) -> bool {
        let have_own_replays = self.replay != other.replay && self.replay.min(other.replay) != 0;
        let is_sibling = |it: Self| it.parent == self.parent && it.parent != 0;
        have_own_replays || is_sibling(other) && dissenter.is_some_and(is_sibling)
    }

    pub(in crate::types) fn encode(self, out: &mut BytesMut) {
        for number in [self.replay, self.parent, self.confirmed.0] {
            out.put_u64_le(number);
        }
    }

    pub(in crate::types) fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self { replay: input.u64()?, parent: input.u64()?, confirmed: LogIndex(input.u64()?) })
    }
}

/// What the findings in the Raft log add up to. Each index is the entry of a check, or 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckHistory {
    /// The last check that found a difference since the last adoption.
    differed: LogIndex,
    /// The last check that showed which databases are right.
    decided: LogIndex,
    /// Every difference up to here is resolved.
    resolved: LogIndex,
    /// The leader, if it was left out of every check that found the open difference.
    exempt: Option<ProcessId>,
}

impl CheckHistory {
    /// The check that found the open difference.
    pub fn difference(self) -> Option<LogIndex> {
        Some(self.differed).filter(|&index| index > self.resolved)
    }

    /// A later check or an adoption has resolved every difference up to this entry.
    pub fn resolved(self) -> LogIndex {
        self.resolved
    }

    /// The last check that cast doubt, even if its difference is resolved. 0 if nothing is in doubt.
    pub fn differed(self) -> LogIndex {
        self.differed
    }

    /// The leader, if only its followers have been compared since the difference was found.
    pub fn exempt(self) -> Option<ProcessId> {
        self.exempt
    }

    /// The databases differ, and no check has shown which ones are right.
    pub fn is_undecided(self) -> bool {
        self.decided < self.differed
    }

    /// Whether a database or a snapshot that was last confirmed at this entry may be wrong.
    pub fn doubts(self, confirmed: LogIndex) -> bool {
        confirmed < self.differed || self.is_undecided()
    }

    /// The same, if a check has confirmed others, which should replace it.
    pub fn discredits(self, confirmed: LogIndex) -> bool {
        self.doubts(confirmed) && !self.is_undecided()
    }

    /// Takes a committed finding into account.
    pub fn apply(&mut self, finding: Finding) {
        match finding {
            Finding::Different(index, exempt) if index > self.resolved => {
                let is_same = self.difference().is_none() || self.exempt == exempt;
                (self.differed, self.exempt) =
                    (self.differed.max(index), exempt.filter(|_| is_same));
            }
            Finding::Different(..) => {}
            // Followers that agree with each other may still differ from their leader.
            Finding::Equal(index, exempt) if exempt.is_none() || exempt == self.exempt => {
                self.resolve(index);
            }
            Finding::Equal(..) => {}
            Finding::Outvoted(index, _) | Finding::Confirmed(index, _) => {
                self.decided = self.decided.max(index);
            }
        }
    }

    /// The adoption at `entry` has replaced every database and snapshot.
    pub fn adopted(&mut self, entry: LogIndex) {
        self.resolve(entry);
        if self.differed <= entry {
            self.differed = LogIndex(0);
        }
    }

    fn resolve(&mut self, index: LogIndex) {
        (self.resolved, self.decided) = (self.resolved.max(index), self.decided.max(index));
        if self.difference().is_none() {
            self.exempt = None;
        }
    }

    pub(in crate::types) fn encode(self, out: &mut BytesMut) {
        for index in [self.differed, self.decided, self.resolved] {
            out.put_u64_le(index.0);
        }
        out.put_u16_le(self.exempt.map_or(u16::MAX, |it| it.0));
    }

    pub(in crate::types) fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(Self {
            differed: LogIndex(input.u64()?),
            decided: LogIndex(input.u64()?),
            resolved: LogIndex(input.u64()?),
            exempt: Some(input.u16()?).filter(|&it| it != u16::MAX).map(ProcessId),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_one_vote_if_they_share_what_the_dissenter_lacks() {
        let of = |replay, parent| DatabaseOrigin { replay, parent, confirmed: LogIndex(0) };
        for (one, other, dissenter, is_independent) in [
            (of(1, 0), of(2, 0), of(3, 0), true),
            (of(1, 0), of(3, 7), of(3, 0), true),
            (of(1, 0), of(1, 7), of(3, 0), false),
            (of(1, 7), of(1, 7), of(1, 8), false),
            (of(1, 7), of(1, 7), of(1, 7), true),
            (of(1, 0), of(0, 7), of(3, 0), false),
            (of(0, 0), of(0, 0), of(0, 0), false),
        ] {
            assert_eq!(one.is_independent_of(other, Some(dissenter)), is_independent, "{one:?}");
            assert_eq!(other.is_independent_of(one, Some(dissenter)), is_independent, "{other:?}");
        }
    }

    #[test]
    fn doubt_outlasts_the_difference_until_a_confirmation_or_an_adoption() {
        let mut history = CheckHistory::default();
        let doubted = |it: CheckHistory| [0, 9].map(|confirmed| it.doubts(LogIndex(confirmed)));
        assert_eq!(doubted(history), [false, false]);
        history.apply(Finding::Different(LogIndex(9), None));
        assert_eq!(doubted(history), [true, true]);
        history.apply(Finding::Outvoted(LogIndex(9), ProcessId(2)));
        assert_eq!(doubted(history), [true, false]);
        history.apply(Finding::Equal(LogIndex(20), None));
        assert_eq!((history.difference(), doubted(history)), (None, [true, false]));
        history.adopted(LogIndex(30));
        assert_eq!(doubted(history), [false, false]);
    }
}
