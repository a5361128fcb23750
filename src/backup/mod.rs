//! Backups, as both `Shard::backup` and the `mako-raft` command take them.
//!
//! - `format.rs`: the file. Read this first
//! - `archive/`: the files that continue a backup; `records.rs` frames both kinds
//! - `replay.rs`: what a restore reads; `position.rs` follows the slots and timestamps in that
//! - `cluster_manifest.rs`: what joins the files of a cluster's shards
//! - `freshness.rs`: waits until a replica has everything that the shard has committed
//! - `copy.rs`: from a source to a backup; `stream.rs` lets a reader drive that
//! - `rewrite.rs`: what a restored shard keeps of the entries and the log start
//! - `directory.rs`, `memory.rs`: the two sources; `running.rs` chooses between them
//! - `history.rs`: the snapshot and the entries that a data directory can supply
//! - `membership.rs`: refuses a source that no longer belongs to its shard
//! - `output.rs`, `temporary.rs`: streams, and files that disappear unless they are complete
//!
//! # Design
//!
//! - A data directory is read from its files, so a backup costs the event loop nothing. They are all
//!   opened first, so that compaction cannot remove them, but under a lease (`storage/lease.rs`).
//! - A replica without a data directory serves one small piece per request, so a slow reader uses
//!   none of its memory.

pub mod archive;
mod cluster_manifest;
mod copy;
mod directory;
mod error;
mod format;
mod freshness;
mod history;
mod membership;
mod memory;
mod output;
mod position;
mod records;
mod replay;
mod rewrite;
mod running;
mod stream;
mod temporary;

pub use cluster_manifest::ClusterManifest;
pub use copy::{copy, copy_through, Source};
pub use directory::DirectorySource;
pub use error::{BackupError, ReadError, SourceError};
pub use format::{Item, Reader, Summary};
pub use freshness::Freshness;
pub(crate) use freshness::{Confirmation, CONFIRMATION_TIMEOUT};
pub use history::{is_compacted_without_snapshot, Finding, History};
pub use membership::check_member;
pub use output::{sync_parent, BackupFile, Output, Stream};
pub use position::Position;
pub use replay::Replay;
pub use rewrite::{
    check_restored_entry, imported_log_start, is_adoption, joined_place, opening_in,
    restored_log_start, set_place, strip_entry,
};
pub(crate) use running::{ensure_snapshot, from_memory_through, open_complete, scratch_directory};
pub use running::{from_replica, RunningReplica};
pub use stream::DirectoryStream;

#[cfg(test)]
mod tests;
