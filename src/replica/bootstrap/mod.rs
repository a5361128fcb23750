//! How a process becomes a member of a lineage.
//!
//! - `coordinator.rs`: when a process without a lineage proposes one. Read this first
//! - `forming.rs`: the Paxos instance that decides the first members
//! - `seats.rs`: the process's place in a lineage, and when it gives that up
//! - `survivor.rs`: whether a member may force a new cluster
//! - `notices.rs`: what the operator is told about lineages

mod coordinator;
mod forming;
pub(super) mod notices;
mod seats;
mod survivor;

pub(super) use coordinator::{unformed, Bootstrap, Obstacle};
pub(super) use forming::Progress;
pub(super) use seats::Seats;
pub(super) use survivor::{better_survivor, pending_command, Survivor};
