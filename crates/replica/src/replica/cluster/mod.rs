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
//! - `links.rs`: the links of this voter to those of the other shards
//! - `calls.rs`: whether the host's calls keep failing
//! - `interruptions.rs`: whether a host has just ended an epoch that no leader's failure explains
//! - `relocation.rs`: where leadership moves if two leaders have no link
//!
//! The state in the Raft log is in `types/log_start/timestamps.rs`.

mod calls;
mod coordinator;
mod gathering;
mod interruptions;
mod links;
mod opening;
mod relocation;
mod reports;
#[cfg(test)]
mod tests;

pub(super) use coordinator::{Action, Cluster, View};
pub(super) use links::ShardLinks;
pub(super) use relocation::{Move, OtherShard, Reach, Relocation, Successor};
