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
//!
//! # Design
//!
//! - Requests and invitations lapse unless they are repeated. Neither an interrupted command nor a
//!   lost leader leaves a replica hashing.
//! - Findings are entries, so a difference outlasts elections and restarts. The leader repeats an
//!   unresolved one every five seconds, which carries it past compaction without a new log start
//!   format.
//! - An outvoted follower makes all earlier snapshots suspect, because replicas store each other's
//!   snapshots. A suspect snapshot is no longer served, but stays until its replacement is durable.
//!   If the outvoted process restarts from one, it reaches the finding again and is diverged again.
//!   Any other database that was loaded from one and not compared is suspect: it saves only if it
//!   leads or the leader cannot, and is reloaded once another replica's new snapshot is stored. It
//!   is not marked as diverged, because a shard in which all are suspect must still start.
//! - A snapshot that is adopted after a difference is valid by itself. It replaces snapshots that
//!   the voters need for a restart. An ordinary candidate is void until its adoption commits, so a
//!   crash at that moment would leave a majority unrecoverable.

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
