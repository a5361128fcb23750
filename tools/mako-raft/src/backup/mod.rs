//! `mako-raft backup`, `restore` and `import`. The format and the sources are in [`mako_raft::backup`].
//!
//! - `create.rs`: backs up a replica or a directory
//! - `sources.rs`: chooses the replica
//! - `restore.rs`, `import.rs`: create a new shard from a backup, or from a host's own files
//! - `first_replica.rs`, `seed.rs`: the replica that both prepare, and its Raft log
//! - `growth/`: adds partitions and shards during a restore
//! - `retained.rs`: fetches a backup that a replica sends itself
//! - `set.rs`: the directory with the backup of a cluster
//! - `streams.rs`: files, standard input and output, and the progress line

mod create;
mod first_replica;
mod growth;
mod import;
mod restore;
mod retained;
mod seed;
mod set;
mod sources;
mod streams;

#[cfg(test)]
pub mod directory_tests;

use std::path::Path;

use mako_raft::backup::{joined_place, opening_in, Item, Reader, Summary};
use mako_raft::helper::status::{human_age, human_size};
use mako_raft::types::cluster::{Opening, Place};
use mako_raft::types::snapshot::Provenance;

pub use create::{raise_file_limit, run as create, unconfirmed};
pub use import::run as import;
pub use restore::run as restore;
pub use retained::Retained;
pub use seed::is_restored;
#[cfg(test)]
pub use seed::restored_lineage;
pub use set::{verify_all as verify_sets, BackupSet, Part};
pub use sources::{dispute, rank};
pub use streams::{is_standard, open_backup, Output, Progress};

/// What an intact backup contains.
pub struct Contents {
    pub description: String,
    pub age_seconds: u64,
    /// Its shard's place in a cluster.
    pub place: Option<Place>,
    /// The cluster epoch that its last entry opens.
    pub opening: Option<Opening>,
}

/// Reads a whole backup, and describes it.
pub fn verify(path: &Path) -> Result<String, String> {
    Ok(examine(path)?.description)
}

fn examine(path: &Path) -> Result<Contents, String> {
    let damaged = |cause| format!("{}: {cause}", streams::input_name(path));
    let mut reader = Reader::new(streams::open(path, "verifying")?).map_err(damaged)?;
    let snapshot = reader.summary().holdings.snapshot.as_ref();
    let mut place = snapshot.and_then(|it| Some(it.start.timestamps.cluster()?.place.clone()));
    let mut opening = None;
    while let Some(item) = reader.next_item().map_err(damaged)? {
        if let Item::Entries(entries) = item {
            place = place.or_else(|| entries.iter().find_map(joined_place));
            opening = entries.last().and_then(opening_in);
        }
    }
    let summary = reader.summary();
    let description = format!("{}:\n  {}; intact\n", streams::input_name(path), describe(summary));
    Ok(Contents { description, age_seconds: summary.age_seconds(), place, opening })
}

fn describe(summary: &Summary) -> String {
    let age = format!(", {} old", human_age(summary.age_seconds()));
    format!("backup of {}", describe_state(summary, &age))
}

fn describe_state(summary: &Summary, age: &str) -> String {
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
        "{shard}lineage {:016x} through entry {}{age}: {snapshot}, {} of entries",
        summary.holdings.lineage,
        summary.last,
        human_size(summary.entry_bytes())
    )
}
