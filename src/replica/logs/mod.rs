//! The logs of the partitions, on their way into the Raft log and out of it.
//!
//! `outbox.rs` has what was accepted and is not decided, `streams.rs` the slots of what was committed. How much of the log
//! stays in memory is counted by `log_memory.rs` and decided by `retention.rs`. `backlog.rs` holds the entries that wait for a
//! save or a load, and `replay.rs` delivers them afterwards.

pub(super) mod backlog;
pub(super) mod log_memory;
pub(super) mod outbox;
mod replay;
pub(super) mod retention;
pub(super) mod streams;
