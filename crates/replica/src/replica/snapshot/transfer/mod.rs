//! Moves snapshots, and the entries after them, between replicas.
//!
//! - `receiver.rs`, `sender.rs`: resumable transfers of a stored snapshot. Read these first
//! - `entry_fetcher.rs`: the entries after a snapshot that the local log lacks

pub(super) mod entry_fetcher;
pub(super) mod receiver;
pub(super) mod sender;
