//! `mako-raft archive`, and restores from an archive. Its files are in [`mako_raft::backup::archive`].
//!
//! - `directory.rs`: the archive of a shard or of a cluster as a whole
//! - `run/`: the archiver
//! - `point.rs`: from a time or an entry to the files that a restore reads
//! - `report.rs`: `list`, `status` and `verify`
//! - `time.rs`: times as people type and read them

mod arguments;
mod directory;
mod point;
mod report;
mod run;
pub mod time;

#[cfg(test)]
mod tests;

pub use arguments::{Command, Point};
pub use directory::Archive;
pub use point::{choose, listing_for};
pub use report::verify;

use crate::Unfinished;

pub fn run(command: &Command) -> Result<String, Unfinished> {
    match command {
        Command::Run(arguments) => run::run(arguments),
        Command::List { directory } => report::list(&Archive::open(directory)?),
        Command::Verify { directory } => report::verify(&Archive::open(directory)?),
        Command::Status { directory, metrics: true, .. } => {
            Ok(report::metrics(&Archive::open(directory)?)?)
        }
        Command::Status { directory, max_age, .. } => {
            report::status(&Archive::open(directory)?, *max_age)
        }
    }
}
