//! Decisions that leave no other trace in a replica's outputs than a log message.

use crate::ids::LogIndex;

/// The simulator's checks react to these, so that they do not depend on the wording of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Milestone {
    /// The takeover or the opening at this entry has been committed.
    Takeover(LogIndex),
    /// The host has submitted a log whose timestamp does not rise.
    TimestampDidNotRise,
    /// The held logs have overflowed, so this leader drops its unacknowledged transactions.
    TransactionsDropped,
    /// The held logs have overflowed, so this follower gives up its database.
    DatabaseGivenUp,
    /// A restart loads the stored snapshot, although it could replay the Raft log.
    ReplaySkipped,
    /// A save is requested only because a replay would take much longer.
    ReplaySave,
    /// A follower that is far behind loads a snapshot instead of replaying its entries.
    Shortcut,
    /// A speculative database is being saved, because no other source exists.
    LastResortSave,
    /// This database is being saved for its adoption.
    AdoptionSave,
    /// This database has become the shard's state.
    Adopted,
    /// A check has found different digests.
    DigestsDiffer,
    /// That finding has been committed.
    DifferenceRecorded,
    /// This leader has proposed to remove a member that is no longer in the files.
    UnlistedMemberRemoved,
}
