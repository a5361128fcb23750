//! Checks, which compare digests of the replicas' databases at one entry of the Raft log.
//!
//! The leader invites the replicas and waits until they are ready. It then proposes an entry, at
//! which each invited incarnation hashes its database. Further entries record the result.
//!
//! - `coordinator.rs`: routes events between the components. Read this first
//! - `context.rs`: their view of the replica, and their actions
//! - `requests.rs`: the operator's requests, on the replica that received them
//! - `scheduler.rs`: when the leader starts a round, and for which requests
//! - `round.rs`: one attempt at a check, on the leader
//! - `participant.rs`, `readiness.rs`: one replica's part in a round, and whether it can take it
//! - `findings.rs`: what a comparison proves, and whether a difference is open
//!
//! # Design
//!
//! - Requests and invitations lapse unless they are repeated. Neither an interrupted command nor a
//!   lost leader leaves a replica hashing.
//! - Findings are entries, and log starts carry their sum, so a difference outlasts elections,
//!   restarts and compaction. `types/digest/origin.rs` says which databases they cast doubt on.
//! - A database in doubt is not marked as diverged, because a shard in which all are in doubt must
//!   still start. It is reloaded once a confirmed snapshot is stored.
//! - A snapshot that is adopted after a difference is valid by itself. It replaces snapshots that
//!   the voters need for a restart. An ordinary candidate is void until its adoption commits, so a
//!   crash at that moment would leave a majority unrecoverable.
//! - Databases that may have inherited one error are one vote. They cannot outvote a replica that
//!   has not inherited it, and their agreement does not close the difference once that replica is
//!   gone.
//! - What is in doubt replaces only a missing database, and only if nothing confirmed exists. Until
//!   a check has decided, each replica saves its own snapshots, so the right one survives.

mod context;
mod coordinator;
mod findings;
mod participant;
mod readiness;
mod requests;
mod round;
mod scheduler;
#[cfg(test)]
mod tests;

pub(super) use context::{Action, View};
pub(super) use coordinator::Checks;
pub(super) use readiness::{members, Local};
