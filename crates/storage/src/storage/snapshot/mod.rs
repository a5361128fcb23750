//! Stored snapshots, and the entries that wait while the host saves or loads one.
//!
//! - `store.rs`: the current snapshot, the draft and the jobs that use them. Read this first
//! - `draft.rs`: a snapshot that is being written
//! - `contents.rs`: the open parts of a complete snapshot, and their verification
//! - `part.rs`: the file format of a part
//! - `state_file.rs`: the format of `STATE`, which names the current snapshot
//! - `location.rs`: where the files are created, and the free-space check
//! - `durable.rs`: the files in a data directory, and how they survive a crash
//! - `gap_file.rs`: the entries between the snapshot and a Raft log that starts later
//! - `temporary.rs`: unlinked files and memory, for a replica without a data directory
//! - `spill.rs`: the backlog of such a replica
//! - `survey.rs`: verification from another process
//! - `error.rs`: the distinction between damage and other failures

mod contents;
mod draft;
mod durable;
mod error;
mod gap_file;
mod location;
mod part;
mod spill;
mod state_file;
mod store;
mod survey;
mod temporary;
#[cfg(test)]
mod tests;

pub(super) use durable::is_snapshot_file;
pub use error::ReadError;
pub use gap_file::GapFile;
pub use part::PartReader;
pub use spill::SpillFile;
pub(super) use state_file::STATE;
pub use store::SnapshotStore;
pub(super) use survey::open_stored;
pub use survey::{OpenSnapshot, SnapshotSummary, SnapshotSurvey};
pub use temporary::spill_directory;
pub(super) use temporary::{free_bytes, spill_descriptor};
