//! Former items of `runtime`. Mako's callbacks have moved to `helper`.

use std::sync::Arc;

use crate::ids::PartitionId;
use crate::runtime::{Partition, Runtime};

// A re-export cannot be deprecated, and a type alias would not let `use` import an enum's variants.
pub use crate::config::settings::ElectionCodes;
pub use crate::helper::host::{
    CallbackRole, Callbacks, ElectionCallback, ElectionSlot, HostDatabase, LogCall, LogCallback,
    Outcome, OutcomeCallback, OutcomeSlot, PartitionCallbacks, PauseCallbacks, StepDownSlot,
};

/// The former name of `Partition`.
#[deprecated(note = "renamed to `Partition`")]
pub type Port = Partition;

impl Partition {
    /// The former name of `id`.
    #[deprecated(note = "renamed to `id`")]
    pub fn partition(&self) -> PartitionId {
        self.id()
    }
}

impl Runtime {
    /// The former name of `partitions`.
    #[deprecated(note = "renamed to `partitions`")]
    pub fn ports(&self) -> &[Arc<Partition>] {
        self.partitions()
    }

    /// The former name of `partition`.
    #[deprecated(note = "renamed to `partition`")]
    pub fn port(&self, id: PartitionId) -> Option<&Arc<Partition>> {
        self.partition(id)
    }
}
