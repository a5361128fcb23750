//! The logs of the partitions, on their way into the Raft log and out of it.
//!
//! - `outbox.rs`: the logs that were accepted and are not decided yet
//! - `streams.rs`: the slots of the committed logs
//! - `backlog.rs`: the entries that wait for a save or a load
//! - `memory.rs`, `retention.rs`, `refused.rs`: how much of the Raft log stays in memory, and for whom

pub(super) mod backlog;
pub(super) mod memory;
pub(super) mod outbox;
pub(super) mod refused;
pub(super) mod retention;
pub(super) mod streams;
