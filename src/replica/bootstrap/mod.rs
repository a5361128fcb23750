//! How a process becomes a member of a lineage.
//!
//! - `coordinator.rs`: when a process without a lineage proposes one. Read this first
//! - `evidence.rs`: signs that the shard exists already
//! - `forming.rs`: the Paxos instance that decides the first members
//! - `identity.rs`: the process's place in a lineage, and when it gives that up
//! - `nodes.rs`: creates the Raft node of a member
//! - `quorum.rs`: whether a majority of the members is connected
//! - `survivor.rs`: whether a member may force a new cluster
//! - `hold.rs`: when a restored process may lead
//! - `seniority.rs`: the age of the lineage, and the halt of an accidental one
//! - `notices.rs`: what the operator is told about lineages

mod coordinator;
pub(super) mod evidence;
mod forming;
mod hold;
mod identity;
pub(super) mod nodes;
pub(super) mod notices;
mod quorum;
mod seniority;
mod survivor;

pub(super) use coordinator::{init_end, unformed, Bootstrap, Obstacle};
pub(super) use forming::Progress;
pub(super) use hold::Hold;
pub(super) use identity::Identity;
pub(super) use quorum::{is_dissolving, sees_majority, QuorumWatch};
pub(super) use seniority::Seniority;
pub(super) use survivor::{better_survivor, is_own_command, pending_command, Survivor};
