//! Database epochs. An adoption replaces every database, and so starts a new epoch.

use crate::types::ids::LogIndex;

use super::SnapshotId;

/// The snapshots from which a database may descend, since the last adoption.
///
/// A database that applies the adoption entry is replaced before it saves again. Every snapshot at
/// or after that entry therefore descends from the adopted one, and every other one is superseded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch {
    /// The index of the adoption entry, or 0 before the first adoption.
    pub entry: LogIndex,
    /// The adopted snapshot. An earlier release did not name it, and `entry` is then its index.
    pub adopted: Option<SnapshotId>,
}

impl Epoch {
    /// Whether the snapshot is the adopted one, or descends from it.
    pub fn includes(&self, snapshot: SnapshotId) -> bool {
        self.adopted == Some(snapshot) || snapshot.index >= self.entry
    }

    /// No snapshot of this epoch has a lower index.
    pub fn first_index(&self) -> LogIndex {
        self.adopted.map_or(self.entry, |adopted| adopted.index)
    }
}

/// What kind of database a snapshot was saved from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Provenance {
    /// It held exactly the committed logs, or the shard's level did not allow a mark.
    #[default]
    Clean,
    /// It may have held uncommitted transactions, and was saved because no other source existed.
    Speculative,
    /// It was saved to be adopted. The snapshot is void unless an adoption entry names it.
    Candidate,
}

impl Provenance {
    /// Every kind, in the order of declaration.
    pub const ALL: [Self; 3] = [Self::Clean, Self::Speculative, Self::Candidate];
}
