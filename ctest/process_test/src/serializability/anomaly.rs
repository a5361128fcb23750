//! Why a history is not strictly serializable.

use std::fmt::{self, Display, Formatter};

use crate::history::Transaction;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnomalyKind {
    /// A transaction has not seen its own write, or two of its reads of a key differ.
    Internal,
    MalformedScan,
    /// A read from an attempt that has aborted or thrown.
    AbortedRead,
    /// A read from a transaction that was reported as dropped.
    DroppedRead,
    /// A read of a value that its writer has not left in that key.
    WrongValue,
    /// Two transactions have replaced the same version.
    LostUpdate,
    /// A row was absent, although no transaction has deleted it.
    MissingRow,
    /// The final read has not seen the last version of a key.
    LostWrite,
    /// The final read has left out a key, so a lost write would go unnoticed.
    UnreadKey,
    /// No serial order agrees with the dependencies and with real time.
    Cycle,
}

#[derive(Debug)]
pub struct Anomaly {
    pub kind: AnomalyKind,
    witness: String,
}

impl Anomaly {
    pub(crate) fn new<'a>(
        kind: AnomalyKind,
        mut witness: String,
        involved: impl IntoIterator<Item = &'a Transaction>,
    ) -> Self {
        for transaction in involved {
            witness += &format!("\n  {transaction}");
        }
        Self { kind, witness }
    }
}

impl Display for Anomaly {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        write!(f, "{:?} (a key is shard/group/slot): {}", self.kind, self.witness)
    }
}
