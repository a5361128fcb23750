//! One Raft group as a state machine without I/O.
//!
//! Owns the raft-rs node, the partition streams in its log, how a shard forms, who is a member, and
//! who should lead. What an entry's bytes mean stands in [`crate::types`]. It never looks at a clock, a socket, a
//! thread or a file, and takes its randomness as a seed: a test can run a whole cluster of these in
//! one thread, and a run replays exactly.
//!
//! Everything goes in through the methods of [`Replica`] and comes out of [`Replica::advance`].
//! Open `group.rs` first.

pub mod config;
pub mod group;
pub mod output;

mod bootstrap;
mod bootstrap_routing;
mod election;
mod flow;
mod flow_routing;
mod leadership_routing;
mod leading;
mod lines;
mod log_routing;
mod logs;
mod member_routing;
mod membership;
mod node;
mod passes;
mod read_routing;
mod reads;
mod snapshot;
mod snapshot_routing;
mod stalls;
mod status;
mod submission_gate;
mod ticking;
mod timing;
mod transfer;
mod waiting;

pub use config::{Limits, NotResumed, Recovered, ReplicaConfig, RestoreOrder, Timing};
pub use group::Replica;
pub(crate) use config::processes;
pub use config::FormerMembers;
pub use submission_gate::NeverLeads;

// For the simulator and the fuzz targets, which encode messages as the runtime does.
#[doc(hidden)]
pub use crate::types::wire;
pub use crate::types::{control, lineage, log_start, message, payload};

#[allow(deprecated)]
pub use crate::compat::replica::formation;
