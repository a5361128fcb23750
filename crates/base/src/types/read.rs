//! The messages and errors of the read barrier.

use std::fmt;

use super::ids::LogIndex;
use super::snapshot::DatabaseState;

/// The number is the follower's last
/// read, and the message covers all earlier ones too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMessage {
    /// Asks the leader for a read index.
    Request(u64),
    /// Everything that was committed before that request is at or before this index.
    Index(u64, LogIndex),
}

/// Why a read barrier failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// The local database is missing, loading or diverged.
    Database(DatabaseState),
    /// The shard continues without this replica.
    Excluded,
    /// The replica is shutting down.
    ShuttingDown,
    /// No leader confirmed its leadership within the timeout.
    NoLeader,
    /// The committed logs were not delivered here within the timeout.
    Behind,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Database(state) => return write!(f, "the local database is {state}"),
            Self::Excluded => "this replica no longer belongs to the shard",
            Self::ShuttingDown => "this replica is shutting down",
            Self::NoLeader => "no leader confirmed its leadership within the timeout",
            Self::Behind => "this replica did not apply the committed logs within the timeout",
        })
    }
}
