//! The logs of the partitions, on their way into the Raft log and out of it.
//!
//! - `outbox.rs`: the logs that were accepted and are not decided yet
//! - `dispatcher.rs`: turns committed entries into deliveries. It owns the next four
//! - `streams.rs`: the slots of the committed logs
//! - `held.rs`: the logs that wait for the watermark
//! - `backlog.rs`: the entries that wait for a save or a load
//! - `replay_floor.rs`: the timestamp up to which the host has applied everything
//! - `history.rs`: evicts old entries from memory, and reads them again
//! - `memory.rs`, `retention.rs`, `stalls.rs`, `refused.rs`: how much of the Raft log stays in memory,
//!   and for whom
//! - `trimming.rs`: what may leave memory before the limit is reached
//!
//! # Design
//!
//! - The leader does not wait for a replica whose port refuses connections. It spills that
//!   replica's entries to a file for a while, in case the process is still alive.
//! - A leader that is re-elected with nothing lost commits a clean stop before its takeover, and so
//!   needs no reload. If it has not seen another leader, it commits neither.
//! - A follower without a data directory trims only what its leader has dropped, so after an
//!   election it can serve the same members.
//! - Only replicas with a complete database hold back compaction, for a limited time. Before the
//!   leader gives up the last one, it commits further entries to show that its own links are not at
//!   fault.
//! - A replica that can be rebuilt in another way trims its log in memory, because touching new
//!   pages costs more than replicating.
//! - Held logs count as delivered, and have their own spill file. Otherwise a full Raft log would
//!   block the entries that release them. Back-pressure cannot bound them either, so a leader
//!   resorts to a clean stop and then a takeover, and a follower to a snapshot.

pub(super) mod backlog;
pub(super) mod dispatcher;
pub(super) mod held;
pub(super) mod history;
pub(super) mod memory;
pub(super) mod outbox;
pub(super) mod refused;
mod replay_floor;
pub(super) mod retention;
mod stalls;
pub(super) mod streams;
#[cfg(test)]
mod tests;
pub(super) mod trimming;
