//! Why a member does not campaign, or campaigns later than the others.

use crate::replica::host::Candidacy;

/// A reason not to campaign, whatever the timer says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abstention {
    /// An impediment keeps it from campaigning.
    Impeded,
    /// The shard has never had a leader, and too few founding members are connected.
    TooFewFounders,
    /// The member is a learner, or another incarnation has replaced it.
    NotVoter,
    /// It has not replayed its log yet, so it does not know the current membership.
    Replaying,
    /// Some entries are not on disk yet, which raft-rs requires of a candidate.
    Writing,
    /// It has just started and is loading its snapshot, so it would have to pass leadership on.
    Loading,
}

/// How well the member could serve as the leader.
#[derive(Clone, Copy, Debug)]
pub struct Eligibility {
    /// An impediment keeps it from campaigning at all.
    pub abstains: bool,
    pub candidacy: Candidacy,
    /// Its entries would not reach a majority.
    pub has_stalled_links: bool,
    /// A snapshot is being installed.
    pub is_loading: bool,
    /// The host can save and load snapshots.
    pub has_snapshots: bool,
}

impl Eligibility {
    /// The handicap for the timers. A slow callback counts here and not in a survey, so it decides
    /// only between equally long logs: a shorter one would lose what the old leader has executed.
    pub(super) fn delay(&self) -> usize {
        self.handicap().max((self.candidacy == Candidacy::Slow).into())
    }

    /// The number of timeouts by which this member delays a campaign, so that a member with a
    /// better database is elected if there is one.
    pub(super) fn handicap(&self) -> usize {
        // With snapshots, a clean follower may hold a backlog, and must still come first.
        let extra = usize::from(self.has_snapshots);
        match self.candidacy {
            Candidacy::Full | Candidacy::Slow => 0,
            Candidacy::Behind => 1,
            Candidacy::Unfit => 1 + extra,
            // It must wait longer than a diverged database, which may be the only one.
            Candidacy::Witness => 2 + extra,
        }
    }
}
