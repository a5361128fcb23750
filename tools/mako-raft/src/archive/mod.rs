//! `mako-raft archive`, and restores from an archive. Its files are in [`mako_raft::backup::archive`].
//!
//! - `directory.rs`: the archive of a shard or of a cluster as a whole
//! - `records.rs`: its retention, and the shard that it belongs to
//! - `run/`: the archiver
//! - `histories.rs`: which chains continue each other
//! - `point.rs`: from a time or an entry to the files that a restore reads
//! - `report.rs`: `list`, `status` and `verify`
//! - `error.rs`: why an archive cannot be used
//! - `time.rs`: times as people type and read them
//!
//! # Design
//!
//! - A chain holds several backups. If each backup began a chain, the increments would have to be
//!   written twice until it was complete, or a failed backup would leave a gap. The retention
//!   deletes what precedes a backup, after verifying that backup.
//! - A chain is one history. Old copies reuse indexes and terms, so the archiver compares the hash
//!   of the last entry whenever it meets another incarnation. A backup joins the chain only if its
//!   replica also has a later entry of the chain.
//! - A backup pins nothing for long. A data directory has a snapshot that its entries continue.
//!   Only a host with its own files needs a new one, whose entries are kept for a few seconds.
//! - There is a backup each day, even of an idle shard, because the retention counts backups. It asks
//!   for a snapshot if it would otherwise repeat most of the Raft log.
//! - The names of the files are the index. There is no catalog that a copy could catch in the
//!   middle of a change.
//! - The shards of a cluster are cut when they are restored (`src/backup/archive/cluster_cut.rs`).
//!   Each prefix ends before any opening that another lacks, and before its first release above the
//!   lowest watermark. The restored shards then seal that epoch as after a crash.

mod arguments;
mod directory;
mod error;
mod histories;
mod point;
mod records;
mod report;
mod run;
pub mod time;

#[cfg(test)]
mod tests;

pub use arguments::{Command, Point};
pub use directory::Archive;
pub use histories::ChainChoice;
pub use point::{choose, listing_for};
pub use report::verify;

use crate::Unfinished;

pub fn run(command: &Command) -> Result<String, Unfinished> {
    match command {
        Command::Run(arguments) => run::run(arguments),
        Command::List { directory } => report::list(&Archive::open(directory)?),
        Command::Verify { directory } => report::verify(&Archive::open(directory)?),
        Command::Status { directory, metrics: true, .. } => {
            Ok(report::metrics(&Archive::open(directory)?, time::now())?)
        }
        Command::Status { directory, max_age, .. } => {
            report::status(&Archive::open(directory)?, *max_age, time::now())
        }
    }
}
