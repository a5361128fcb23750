//! Digests of the host's database, and the checks that compare them between replicas.
//!
//! - `comparison.rs`: the digests of one check, and what follows from them. Read this first
//! - `finding.rs`: the entry that records the result in the Raft log
//! - `origin.rs`: where a database comes from, and whether the findings cast doubt on it
//! - `message.rs`: the messages of a check

mod comparison;
mod finding;
mod message;
mod origin;

pub use comparison::{CheckVerdict, Compared, Comparison, DatabaseDigest, Digest};
pub use finding::Finding;
pub use message::{Answer, CheckMessage, CheckProgress, Invitation, RoundId};
pub use origin::{CheckHistory, DatabaseOrigin};

use super::ids::{LogIndex, PartitionId};
use super::snapshot::Job;

/// The digests of the partitions that have a callback, or the reason why there are none.
pub type DigestResult = Result<Vec<(PartitionId, Digest)>, String>;

/// Work that the core requests from the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestTask {
    /// The digest callbacks run when all apply workers have reached the work item with this job's
    /// number. It is answered exactly once, when no callback is running and none will start.
    Start(Job),
    /// The result is no longer wanted. The job is still answered.
    Cancel(Job),
}

/// What one replica knows about the checks of its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckStatus {
    /// The entry at which the databases differed, if that has not been resolved.
    pub difference: Option<LogIndex>,
    /// A later check or an adoption has resolved every difference up to this entry.
    pub resolved: LogIndex,
    /// No difference is open, but this database may stem from one that a check found wrong.
    pub is_in_doubt: bool,
    /// For how long the digest callbacks have been running here.
    pub hashing_ms: Option<u64>,
    /// The checks that this process has led.
    pub counters: CheckCounters,
}

/// Checks by their result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckCounters {
    /// All voters that were to be compared have agreed.
    pub equal: u64,
    /// Two digests have differed.
    pub different: u64,
    /// A voter was left out, or the check was cancelled.
    pub incomplete: u64,
}
