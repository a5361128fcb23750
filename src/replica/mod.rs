//! One replica as a state machine without I/O.
//!
//! It owns the raft-rs node and makes every protocol decision. It uses no clock, socket, thread or
//! file, and takes its randomness as a seed, so a test can run a whole shard in one thread and
//! replay it exactly.
//!
//! Inputs are the methods of [`Replica`], and outputs come from [`Replica::advance`]. Read
//! `router/mod.rs` first. The other folders are the components, which `docs/architecture.md` lists.

pub mod config;
pub mod output;

mod bootstrap;
mod digest;
mod election;
mod execution;
mod flow;
mod leader;
mod logs;
mod membership;
mod node;
mod phase;
mod reads;
mod replication;
mod router;
mod snapshot;
mod status;
mod submission_gate;
mod timing;
mod transfer;

pub(crate) use config::processes;
pub use config::{
    FormerMembers, Limits, NotResumed, Recovered, ReplicaConfig, RestoreOrder, StartConfig, Timing,
};
pub use router::Replica;
pub use submission_gate::NeverLeads;

// For the simulator and the fuzz targets, which encode messages as the runtime does.
#[doc(hidden)]
pub use crate::types::wire;
pub use crate::types::{control, lineage, log_start, message, payload};

#[allow(deprecated)]
pub use crate::compat::replica::{formation, group};
