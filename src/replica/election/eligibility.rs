//! Why a member does not campaign, or campaigns later than the others.

/// A reason not to campaign, whatever the timer says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abstention {
    /// The process is shutting down, or the shard continues without it.
    TakesNoPart,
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
    /// It has stepped down because its entries did not arrive, and another member may do better.
    FaultyLink,
}

/// The condition of the host's database.
#[derive(Clone, Copy, Debug)]
pub struct Database {
    /// It has all logs, apart from those on their way to it.
    pub is_complete: bool,
    /// A snapshot is being installed.
    pub is_loading: bool,
    /// It has diverged, or awaits a reload.
    pub is_unfit: bool,
    /// Delivery is behind because of a save or a load.
    pub has_backlog: bool,
    /// A log callback has not returned for an election timeout.
    pub is_stalled: bool,
    /// The host can save and load snapshots.
    pub has_snapshots: bool,
}

impl Database {
    /// The handicap for the timers. A stalled callback counts here and not in a survey, so it decides
    /// only between equally long logs: a shorter one would lose what the old leader has executed.
    pub(super) fn delay(&self) -> usize {
        self.handicap().max(self.is_stalled.into())
    }

    /// The number of timeouts by which this member delays a campaign, so that a member with a
    /// better database is elected if there is one.
    pub(super) fn handicap(&self) -> usize {
        match self {
            // It must wait longer than a diverged database, which may be the only one.
            Self { is_complete: false, has_snapshots: true, .. } => 3,
            Self { is_complete: false, .. } | Self { is_unfit: true, has_snapshots: true, .. } => 2,
            Self { is_unfit: true, .. } | Self { has_backlog: true, .. } => 1,
            _ => 0,
        }
    }
}
