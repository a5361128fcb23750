//! Former items of `replica`.

use crate::ids::ProcessId;

/// The former name of `replica::lineage`.
#[deprecated(note = "renamed to `replica::lineage`")]
pub mod formation {
    pub use crate::types::lineage::{Kinship, Member, ANCESTORS_MAX};

    /// The former name of `Lineage`.
    #[deprecated(note = "renamed to `replica::lineage::Lineage`")]
    pub type Formation = crate::types::lineage::Lineage;
}

/// The former location of `Replica`.
#[deprecated(note = "use `replica::Replica`")]
pub mod group {
    pub use crate::replica::Replica;
}

/// The former name of `WorkItem`, which has gained variants for snapshots.
#[deprecated(note = "renamed to `replica::output::WorkItem`")]
pub type LaneItem = crate::replica::output::WorkItem;

/// The preferred leader of one Raft group, formerly used to keep several groups on one leader.
#[deprecated(note = "a process has one Raft group, so the library no longer returns this type")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Wish {
    /// The preferred leader, or `None` if the preference is disabled.
    pub whom: Option<ProcessId>,
    /// How many requests for a preferred leader the Raft log contained.
    pub asked: u64,
}
