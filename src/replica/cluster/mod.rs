//! The epochs of a cluster, as the leader of one shard takes part in them.
//!
//! An epoch has one leader in every shard. To the host it is one leadership: it is announced after
//! the opening, and steps down before the seal. Every rule is a function of the latest reports, which
//! hold only committed facts, so there is no coordinator and a second failure needs no further rule.
//!
//! - `coordinator.rs`: [`Cluster`], which takes this leader through an epoch. Read this first
//! - `reports.rs`: the latest report of each shard, and when this one sends its own
//! - `opening.rs`: the next opening, and whether a shard has lost data
//! - `gathering.rs`: the region in which all leaders should be
//!
//! The state in the Raft log is in `types/log_start/timestamps.rs`.

mod coordinator;
mod gathering;
mod opening;
mod reports;
#[cfg(test)]
mod tests;

pub(super) use coordinator::{Action, Cluster, View};
