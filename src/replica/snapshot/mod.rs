//! Snapshots of the host's database: when they are saved, fetched and loaded, and by which replica.
//!
//! Every snapshot goes through the local store. A save or a fetch writes it, and a load or a
//! transfer reads it, so each step can fail and be repeated on its own. Each component below owns
//! its state, reads a [`View`] and emits [`Action`]s. None of them knows `Replica`.
//!
//! - `coordinator.rs`: routes events between the components. Read this first
//! - `policy.rs`: the decisions that depend on several components
//! - `database.rs`: whether the database is clean, speculative or diverged
//! - `catalog.rs`: the stored snapshot and its verification
//! - `sources.rs`: what the peers have advertised
//! - `scheduler.rs`, `saver.rs`, `pause.rs`: which replica saves, and the save itself
//! - `transfer/`: sending and fetching, including with peers of an earlier release
//! - `recovery.rs`: which snapshots may replace the database
//! - `loader.rs`: the load, and the replay after it
//! - `backfill.rs`: stores the entries between the snapshot and a Raft log that starts later
//! - `compactor.rs`: compacts the log on disk, up to a checkpoint (`compaction.rs`) that a snapshot
//!   or the host's own files (`host_files.rs`) cover
//! - `adoption.rs`, `request.rs`: the operator's commands and force-new-cluster
//! - `status.rs`: what the operator sees

mod adoption;
mod backfill;
mod backoff;
mod catalog;
mod compaction;
mod compactor;
mod context;
mod coordinator;
mod database;
mod host_files;
mod loader;
mod pause;
mod policy;
mod recovery;
mod request;
mod saver;
mod scheduler;
mod sources;
mod status;
#[cfg(test)]
mod tests;
mod transfer;

pub(super) use compactor::{Compactor, Laggard};
pub(super) use context::{Action, CheckView, View};
pub(super) use coordinator::Snapshots;
pub(super) use policy::{Policy, Retained};
pub(super) use sources::{partners, Sources};
pub(super) use status::{gap_notice, loss_notice, report};
pub use transfer::entry_fetcher::batches_per_answer;
