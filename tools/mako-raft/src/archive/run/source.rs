//! What the archiver needs from a shard. `replicas.rs` has the real one, and the tests emulate one.

use std::fmt;
use std::io::Write;
use std::sync::Arc;

use mako_raft::backup::archive::{entry_hash, ConfirmedCommit, Reason};
use mako_raft::backup::{SourceError, Summary};
use mako_raft::ids::LogIndex;
use mako_raft::types::backup::Holdings;
use raft::eraftpb::Entry;

use super::journal::Journal;
use super::tip::Tip;
use crate::archive::records::Fingerprint;

/// A confirmed commit index, with the lineage that it belongs to.
pub type Confirmed = (u64, ConfirmedCommit);

/// Consecutive batches of raw entries.
pub type Batches<'a> = Box<dyn Iterator<Item = Result<Vec<Entry>, RequestError>> + 'a>;

/// Why a request to a replica has failed. Another attempt, or another replica, may succeed.
#[derive(Debug)]
pub struct RequestError(pub String);

impl From<String> for RequestError {
    fn from(cause: String) -> Self {
        Self(cause)
    }
}

impl From<SourceError> for RequestError {
    fn from(error: SourceError) -> Self {
        Self(error.to_string())
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a replica cannot be a source.
pub struct Objection {
    pub text: String,
    /// Waiting does not help.
    pub is_lasting: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub enum BackupKind {
    /// With the snapshot that the replica has.
    Prompt,
    /// After a new snapshot, if that makes it much smaller.
    Small,
}

pub trait Shard: Send + Sync {
    /// The best source comes first. The objections say why the remaining members are none.
    fn find(&self, journal: &Journal) -> (Vec<Arc<dyn Source>>, Vec<Objection>);

    /// Learns the current members.
    fn follow_members(&self);
}

/// One incarnation of a replica. Its requests fail once the replica has restarted.
pub trait Source: Send + Sync {
    fn name(&self) -> &str;

    /// Identifies the incarnation.
    fn token(&self) -> u64;

    fn fingerprint(&self) -> Fingerprint;

    fn holdings(&self) -> Result<Holdings, RequestError>;

    /// Returns once this replica has everything that the shard had committed before the call.
    fn confirm(&self) -> Result<Confirmed, RequestError>;

    /// Confirms once a second, until the result is dropped.
    fn watch(self: Arc<Self>) -> Box<dyn Confirmations>;

    /// The entries in `(after, through]`.
    fn entries(&self, lineage: u64, after: LogIndex, through: LogIndex) -> Batches<'_>;

    /// Writes and verifies a backup. It stops waiting for that once `is_wanted` returns false.
    fn back_up(
        &self,
        kind: BackupKind,
        output: &mut dyn Write,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Summary, RequestError>;

    /// Lets the replica's status count a backup that has been stored.
    fn note_backup(&self);
}

/// The confirmations of one source, in order.
pub trait Confirmations {
    /// Returns `None` only if it may not wait.
    fn next(&mut self, may_wait: bool) -> Result<Option<Confirmed>, RequestError>;
}

impl dyn Source {
    /// `None` if the replica has compacted that entry.
    pub fn hash_of(&self, lineage: u64, index: LogIndex) -> Result<Option<u64>, RequestError> {
        if self.holdings()?.entries_after >= index {
            return Ok(None);
        }
        let batch = self.entries(lineage, LogIndex(index.0 - 1), index).next().transpose()?;
        Ok(batch.as_deref().and_then(<[Entry]>::first).map(entry_hash))
    }

    /// Why this replica cannot continue the chain. It has confirmed that after the tip was written.
    pub fn compare(
        &self,
        tip: &Tip,
        (lineage, commit): Confirmed,
    ) -> Result<Option<Reason>, RequestError> {
        let last = tip.commit.index;
        let is_known = tip.source.as_ref().is_some_and(|source| source.token() == self.token());
        Ok(if lineage != tip.chain.name().lineage {
            Some(Reason::Lineage)
        } else if commit.index < last {
            Some(Reason::Contradiction)
        } else if is_known && self.holdings()?.entries_after <= last {
            None
        } else {
            match self.hash_of(lineage, last)? {
                Some(hash) if hash == tip.hash => None,
                Some(_) if tip.hash != 0 => Some(Reason::Contradiction),
                _ => Some(Reason::Gap),
            }
        })
    }
}
