//! Carries out the core's snapshot tasks and reports their results.
//!
//! `replica/snapshot/` decides what happens and when. This module owns the threads' side: the
//! event loop only queues work, one store thread does the I/O, and the apply workers call the host.
//!
//! - `executor.rs`: the event loop's end, which routes each task. Read this first
//! - `inbox.rs`: results and refusals on their way to the event loop
//! - `store_thread.rs`: the thread that uses the snapshot store
//! - `host_job.rs`: the barrier at which all apply workers stop for a save or a load
//! - `save.rs`, `load.rs`: the bytes that the host writes and reads
//! - `active_jobs.rs`: where the apply workers find the current save and load
//! - `profile.rs`: the settings, and what the core is told about the host

mod active_jobs;
mod executor;
mod host_job;
mod inbox;
mod load;
mod profile;
mod save;
mod store_thread;
#[cfg(test)]
mod tests;

use crate::ids::{PartitionId, Slot};

pub use load::StateReader;
pub use profile::SnapshotConfig;
pub use save::StateWriter;
pub(super) use {
    active_jobs::ActiveJobs, executor::Executor, inbox::Inbox, profile::ProfileSource,
    store_thread::StoreThread,
};

/// Saves and loads the database of one partition, or the whole database. Both callbacks run on the
/// partition's own thread, while no log of any partition is delivered.
pub trait HostDatabase: Send + Sync {
    /// Saves the database as it is after the log with this slot. `writer` may be kept, and finished
    /// later on another thread.
    fn save(&self, partition: PartitionId, slot: Slot, writer: StateWriter);
    /// Replaces the database, including anything left by an earlier call that failed.
    ///
    /// # Errors
    /// The reason why the snapshot was not loaded.
    fn load(
        &self,
        partition: PartitionId,
        slot: Slot,
        reader: &mut StateReader,
    ) -> Result<(), String>;
    /// Whether `save` writes committed state only, even while this process leads.
    fn saves_as_leader(&self) -> bool;
}
