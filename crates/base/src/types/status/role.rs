//! The role of a replica.

use super::word::words;

/// What a replica does in its shard. `Display` and serde use the word that the status shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// It belongs to no shard yet.
    #[default]
    Unformed,
    /// It receives the log without voting.
    Learner,
    /// It votes, and has a complete database.
    Follower,
    /// It seeks election.
    Candidate,
    /// It leads in Raft. Its host is told only once it has applied the logs of earlier leaders.
    Leader,
    /// It has stopped leading, and does not know a successor yet.
    Suspended,
    /// It votes and stores the log, but has no complete database.
    Witness,
    /// A later generation of the shard continues without it.
    Superseded,
    /// It has been removed from the shard.
    Removed,
    /// Another machine has taken its place.
    Replaced,
    /// Its lineage has met an older one, and waits for the operator.
    Halted,
    /// It has stopped itself after an error.
    Stopped,
}

words!(Role {
    Unformed => "unformed",
    Learner => "learner",
    Follower => "follower",
    Candidate => "candidate",
    Leader => "leader",
    Suspended => "suspended",
    Witness => "witness",
    Superseded => "superseded",
    Removed => "removed",
    Replaced => "replaced",
    Halted => "halted",
    Stopped => "stopped",
});
