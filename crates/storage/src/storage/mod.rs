//! The Raft log and hard state: in memory ([`memory`]), and durable on disk ([`disk`]). Snapshots are in [`snapshot`].
//!
//! This room never touches sockets or callbacks. Open [`memory`] first: it is what raft-rs reads.

pub mod disk;
pub mod lease;
pub mod memory;
mod overflow;
pub mod snapshot;

pub use crate::types::durable::OlderEntries;

