//! The leader's judgement of the voters.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::status::{words, Word};

/// Which voters the shard can count on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Assessment {
    /// How many replicas may be lost with their disks.
    pub failure_tolerance: usize,
    /// The number of voters that a commit needs.
    pub quorum: usize,
    /// The processes that vote or should vote, including the leader.
    pub voters: Vec<Voter>,
    /// The links between running voters that do not work. `None` from an earlier release.
    pub missing_links: Option<Vec<MissingLink>>,
    /// The only process whose host can execute, if the others only keep copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sole_executor: Option<String>,
}

/// Two running voters do not hear each other.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MissingLink {
    /// The name of a voter of this shard.
    pub process: String,
    /// The name of the other voter. `None` stands for all voters of `shard`.
    pub to: Option<String>,
    /// The shard of the other voter, unless it belongs to this one.
    pub shard: Option<u16>,
}

impl fmt::Display for MissingLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has no link to {}", self.process, self.to.as_deref().unwrap_or("any voter"))?;
        self.shard.map_or(Ok(()), |shard| write!(f, " of shard {shard}"))
    }
}

/// The judgement of one voter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Voter {
    /// Its name.
    pub process: String,
    /// False while it is being removed.
    pub configured: bool,
    /// Whether it counts towards the failure tolerance.
    pub counts: bool,
    /// Whether it is drained or has been granted a drain, so that the guards treat it as stopped.
    pub drained: bool,
    /// Why it does not count.
    pub reason: Word<VoterProblem>,
    /// The reason and its remedy, for the operator.
    pub explanation: Option<String>,
}

/// Why a voter does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VoterProblem {
    /// It has not been heard for an election timeout.
    NotConnected,
    /// It has announced its shutdown.
    ShuttingDown,
    /// A call into its host does not return.
    StuckCallbacks,
    /// It lacks entries, and acknowledges none.
    NoProgress,
    /// It has not been promoted yet.
    NotVoting,
    /// It does not keep up with the Raft log.
    Behind,
    /// Its database has diverged from the log.
    DatabaseDiverged,
    /// It is waiting to reload, loading a snapshot, or replaying the entries after it.
    DatabaseLoading,
    /// It has no complete database.
    DatabaseMissing,
    /// Its host is too far behind to take over within seconds.
    Replaying,
    /// Its data directory could not rebuild its database.
    NotRecoverable,
    /// The leader's host has a watermark, and this voter's has none.
    NoWatermark,
    /// Its last save failed or the next would not fit, and the shard has too few other snapshot sources.
    CannotSave,
    /// Its committed history contradicts the leader's.
    Contradicted,
    /// It has stepped down because its entries did not arrive.
    FaultyLink,
    /// Its host must still undo its dropped transactions.
    Undoing,
    /// Its cluster file is missing, or does not match its data.
    WrongCluster,
    /// Its host has a watermark, and the shard cannot move to the level for that.
    AwaitsLevel,
    /// Its disk does not finish its writes.
    HungDisk,
    /// Its disk has no space for further logs.
    ShortOfSpace,
}

words!(VoterProblem {
    NotConnected => "not_connected",
    ShuttingDown => "shutting_down",
    StuckCallbacks => "stuck_callbacks",
    NoProgress => "no_progress",
    NotVoting => "not_voting",
    Behind => "behind",
    DatabaseDiverged => "database_diverged",
    DatabaseLoading => "database_loading",
    DatabaseMissing => "database_missing",
    Replaying => "replaying",
    NotRecoverable => "not_recoverable",
    NoWatermark => "no_watermark",
    CannotSave => "cannot_save",
    Contradicted => "contradicted",
    FaultyLink => "faulty_link",
    Undoing => "undoing",
    WrongCluster => "wrong_cluster",
    AwaitsLevel => "awaits_level",
    HungDisk => "hung_disk",
    ShortOfSpace => "short_of_space",
});

/// A replica that keeps the leader from committing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Stall {
    /// Its name, which may be the leader's.
    pub process: String,
    /// A phrase that follows the name, such as "is not connected".
    pub reason: String,
}
