//! The memory that holds the entries of the Raft log, on leaders and followers.
//!
//! - `slabs.rs`: large allocations that are cut into pieces and reused. Read this first
//! - `prefault.rs`: the thread that takes their page faults while the log grows
//! - `budget.rs`: how the shards of a process divide its memory

pub mod budget;
mod prefault;
mod slabs;

pub use prefault::Prefaulter;
pub use slabs::Slabs;
