//! `mako-raft backup` and `restore`.
//!
//! - `format.rs`: the file. Read this first
//! - `create.rs`: from a source to a backup
//! - `directory.rs`, `memory.rs`: the two sources
//! - `membership.rs`: refuses a source that no longer belongs to its shard
//! - `restore.rs`: from a backup to the data directory of a new shard's first replica
//! - `streams.rs`: files, standard input and output, and the progress line
//! - `temporary.rs`: files that disappear if the command is interrupted

mod create;
mod directory;
mod format;
mod membership;
mod memory;
mod restore;
mod streams;
mod temporary;

#[cfg(test)]
mod directory_tests;
#[cfg(test)]
mod tests;

use std::path::Path;

use bytes::Bytes;
use mako_raft::ids::{LogIndex, PartitionId};
use mako_raft::types::backup::Holdings;
use raft::eraftpb::Entry;

pub use create::run as create;
pub use restore::run as restore;

/// A snapshot and entries that stay consistent while they are read.
trait Source {
    /// Its snapshot, if any, belongs to its lineage.
    fn holdings(&self) -> &Holdings;
    /// At least one of the entries that follow `after`.
    fn entries(&mut self, after: LogIndex) -> Result<Vec<Entry>, String>;
    /// The next piece of a part of the snapshot, or `None` at its end.
    fn piece(&mut self, partition: PartitionId) -> Result<Option<Bytes>, String>;
}

/// Reads a whole backup, and describes it.
pub fn verify(path: &Path) -> Result<String, String> {
    let damaged = |cause| format!("{}: {cause}", streams::input_name(path));
    let mut reader = format::Reader::new(streams::open(path, "verifying")?).map_err(damaged)?;
    while reader.next().map_err(damaged)?.is_some() {}
    Ok(format!("{}:\n  {}; intact\n", streams::input_name(path), reader.summary()))
}
