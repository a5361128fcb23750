//! A host that behaves like Mako, and the part of the runtime that saves and loads its database.
//!
//! - `host.rs`: executes transactions, batches them, and handles leadership. Read this first
//! - `database.rs`: its data, and the format of its snapshots
//! - `jobs.rs`: the real snapshot store with delayed results, and the save and load callbacks
//! - `spill.rs`: a bounded spill in memory
//! - `plan.rs`: what a seed decides about these
//! - `events.rs`, `faults.rs`: how the world drives and disturbs them
//!
//! All of these draw from their own generators, so they do not affect runs without snapshots.

pub mod database;
pub mod events;
pub mod faults;
pub mod host;
pub mod jobs;
pub mod plan;
pub mod spill;
