//! Snapshots of the host's database: when they are saved, fetched and loaded, and by which replica.
//!
//! Every snapshot goes through the local store. A save or a fetch writes it, and a load or a
//! transfer reads it, so each step can fail and be repeated on its own. Each component below owns
//! its state, reads a [`View`] and emits [`Action`]s. None of them knows `Replica`.
//!
//! - `coordinator/`: routes events between the components. Read this first
//! - `policy/`: the decisions that depend on several components
//! - `catalog.rs`: the stored snapshot and its verification. `expected_size.rs` estimates the next
//! - `sources.rs`: what the peers have advertised
//! - `scheduler.rs`, `saver.rs`: which replica saves, and the save itself
//! - `transfer/`: sending and fetching
//! - `relay.rs`: the leader fetches for a peer that cannot reach the source
//! - `pacing.rs`: how fast a routine snapshot is saved and sent, and which peer fetches first.
//!   `deadline.rs` says by when it should be stored
//! - `recovery.rs`: which snapshots may replace the database
//! - `restart.rs`: whether a restart loads the stored snapshot, or replays the whole Raft log
//! - `replay_mark.rs`: when a snapshot is due because a restart would replay for too long
//! - `shortcut.rs`: a follower that is far behind loads a snapshot instead of replaying
//! - `doubt.rs`: which may be passed on after a check has found a difference
//! - `loader.rs`: the load, and the replay after it
//! - `backfill.rs`: stores the entries between the snapshot and a Raft log that starts later
//! - `compactor.rs`: compacts the log on disk, up to a checkpoint (`compaction.rs`) that a snapshot
//!   or the host's own files (`host_files.rs`) cover. `laggards.rs` says which followers it waits for
//! - `adoption.rs`, `request.rs`: the operator's commands and force-new-cluster
//! - `candidate.rs`: keeps a snapshot for as long as an entry may adopt it
//! - `status.rs`: what the operator sees
//!
//! # Design
//!
//! - A live scan is a snapshot at its first entry, which also records its last (`complete_at`). A
//!   saved or fetched draft replaces the stored snapshot only after a commit index that covers this
//!   entry has been synced. Every stored snapshot is therefore usable with the local log, so a
//!   restart, a backup or `force-new-cluster` never waits for entries that only a lost replica had.
//! - The leader schedules saves by message. It briefly stops starting fragmented logs, and the
//!   chosen replica saves at the next entry at which none is incomplete. A marker entry would need
//!   a new level, which would prevent a rollback and require a second mechanism for shards below
//!   that level.
//! - A snapshot that a peer offers and does not send is not waited for. After two attempts that end
//!   in silence, the replica asks for a newer one, provided that some replica can save it. An
//!   attempt also counts if its stalled link is closed. Until data arrives, the others keep no
//!   entries for that replica's snapshot, and it asks for further saves at doubling intervals.
//! - A snapshot contains no held logs. A save waits in the same queue until the logs before it are
//!   released. It records the entry that released them, and is usable only with the Raft log up to
//!   there.

mod adoption;
mod backfill;
mod candidate;
mod catalog;
mod compaction;
mod compactor;
mod context;
mod coordinator;
mod deadline;
mod doubt;
mod expected_size;
mod host_files;
mod laggards;
mod loader;
mod pacing;
mod policy;
mod recovery;
mod relay;
mod replay_mark;
mod request;
mod restart;
mod saver;
mod scheduler;
mod shortcut;
mod sources;
mod status;
#[cfg(test)]
mod tests;
mod transfer;

pub(super) use compactor::Compactor;
pub(super) use context::{Action, CheckView, ReplayView, View};
pub(super) use coordinator::Snapshots;
pub(super) use expected_size::Fit;
pub(super) use laggards::Laggard;
pub(super) use policy::Policy;
pub(super) use recovery::lacks_database;
pub(super) use restart::Restart;
pub(super) use sources::{serves_snapshot, Sources};
pub(super) use status::{gap_notice, report};
pub use transfer::entry_fetcher::ANSWER_MAX;
