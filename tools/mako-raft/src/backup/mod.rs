//! `mako-raft backup` and `restore`. The format and the sources are in [`mako_raft::backup`].
//!
//! - `create.rs`: finds the replica or the directory to back up
//! - `restore.rs`: from a backup to the data directory of a new shard's first replica
//! - `streams.rs`: files, standard input and output, and the progress line

mod create;
mod restore;
mod streams;

#[cfg(test)]
mod directory_tests;

use std::path::Path;

use mako_raft::backup::{Reader, Summary};
use mako_raft::helper::status::{human_age, human_size};
use mako_raft::types::snapshot::Provenance;

pub use create::run as create;
pub use restore::run as restore;
pub use streams::{is_standard, Output};

/// Reads a whole backup, and describes it.
pub fn verify(path: &Path) -> Result<String, String> {
    let damaged = |cause| format!("{}: {cause}", streams::input_name(path));
    let mut reader = Reader::new(streams::open(path, "verifying")?).map_err(damaged)?;
    while reader.next_item().map_err(damaged)?.is_some() {}
    Ok(format!("{}:\n  {}; intact\n", streams::input_name(path), describe(reader.summary())))
}

fn describe(summary: &Summary) -> String {
    let snapshot = match &summary.holdings.snapshot {
        Some(it) => {
            let caveat = match it.start.provenance {
                Provenance::Speculative => " (not clean: it may hold uncommitted transactions)",
                _ => "",
            };
            format!("a snapshot of {} at entry {}{caveat}", human_size(it.bytes()), it.start.index)
        }
        None => "no snapshot".to_owned(),
    };
    let shard = summary.shard_name.as_ref().map_or(String::new(), |it| format!("shard {it}, "));
    format!(
        "backup of {shard}lineage {:016x} through entry {}, {} old: {snapshot}, {} of entries",
        summary.holdings.lineage,
        summary.last,
        human_age(summary.age_seconds()),
        human_size(summary.entry_bytes())
    )
}
