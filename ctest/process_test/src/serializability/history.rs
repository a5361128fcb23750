//! The transactions that the clients have recorded.

use std::fmt::{self, Display, Formatter};

/// It differs for each attempt, and an attempt that has aborted is not in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionId {
    pub recorder: u32,
    pub attempt: u32,
}

pub type Slot = u8;

/// A row. Scans cover consecutive slots of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub shard: u8,
    pub group: u32,
    pub slot: Slot,
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// A list that ends with `writer`.
    List { writer: TransactionId, digest: u16 },
    /// No row. A key has at most one absent version in each phase.
    Absent { phase: u32 },
}

/// A transaction reads a key before it writes it.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    Get(Key, Seen),
    /// A scan has one for each key in the range that it has covered, also if that key was absent.
    Scan(Key, Seen),
    /// A scan from this key has returned rows out of order, outside its range, or beyond its limit.
    MalformedScan(Key),
    /// With the digest of the new list.
    Append(Key, u16),
    Delete(Key),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The client learned that at this time.
    Durable {
        completed_ns: u64,
    },
    Dropped,
    /// The client was killed, or has lost track of it.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Ordinary,
    /// Its function has thrown, so its reads count and its writes do not.
    Throws,
    /// It was invoked after every other kind of transaction had ended.
    FinalRead,
}

#[derive(Debug)]
pub struct Transaction {
    pub id: TransactionId,
    pub invoked_ns: u64,
    pub outcome: Outcome,
    pub purpose: Purpose,
    pub operations: Box<[Operation]>,
}

impl Operation {
    pub fn key(self) -> Key {
        match self {
            Self::Get(key, _) | Self::Scan(key, _) | Self::Append(key, _) => key,
            Self::MalformedScan(key) | Self::Delete(key) => key,
        }
    }
}

/// The position of a transaction in its `History`.
pub type Index = u32;

pub struct History {
    /// Sorted by id.
    transactions: Vec<Transaction>,
    /// The same ids, which are faster to search on their own.
    ids: Vec<TransactionId>,
}

impl History {
    pub fn new(mut transactions: Vec<Transaction>) -> Self {
        transactions.sort_unstable_by_key(|it| it.id);
        let ids: Vec<_> = transactions.iter().map(|it| it.id).collect();
        assert!(ids.is_sorted_by(|a, b| a < b), "two transactions have the same id");
        Self { transactions, ids }
    }

    pub fn len(&self) -> Index {
        Index::try_from(self.transactions.len()).unwrap()
    }

    pub fn find(&self, id: TransactionId) -> Option<Index> {
        self.ids.binary_search(&id).ok().map(|it| it as Index)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Index, &Transaction)> {
        (0..).zip(&self.transactions)
    }
}

impl std::ops::Index<Index> for History {
    type Output = Transaction;

    fn index(&self, index: Index) -> &Transaction {
        &self.transactions[index as usize]
    }
}

impl Display for TransactionId {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        write!(f, "T{}.{}", self.recorder, self.attempt)
    }
}

impl Display for Key {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        write!(f, "{}/{}/{}", self.shard, self.group, self.slot)
    }
}

impl Display for Seen {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        match self {
            Self::List { writer, .. } => write!(f, "the list of {writer}"),
            Self::Absent { phase } => write!(f, "no row in phase {phase}"),
        }
    }
}

/// Leaves out the operations, of which a witness names those that matter.
impl Display for Transaction {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        let seconds = |ns: u64| ns as f64 / 1e9;
        write!(f, "{} was invoked at {:.6} s, ", self.id, seconds(self.invoked_ns))?;
        match self.purpose {
            Purpose::Ordinary => {}
            Purpose::Throws => write!(f, "has thrown, ")?,
            Purpose::FinalRead => write!(f, "is part of the final read, ")?,
        }
        match self.outcome {
            Outcome::Durable { completed_ns } => {
                write!(f, "and was durable at {:.6} s", seconds(completed_ns))?;
            }
            Outcome::Dropped => write!(f, "and was dropped")?,
            Outcome::Unknown => write!(f, "and has an unknown outcome")?,
        }
        let mut separator = "; it writes";
        for operation in &self.operations {
            if let Operation::Append(key, _) | Operation::Delete(key) = operation {
                write!(f, "{} {key}", std::mem::replace(&mut separator, ","))?;
            }
        }
        Ok(())
    }
}
