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
//! - `findings.rs`: whether a difference is unresolved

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
