//! One replica as a state machine without I/O.
//!
//! It owns the raft-rs node and makes every protocol decision. It uses no clock, socket, thread or
//! file, and takes its randomness as a seed, so a test can run a whole shard in one thread and
//! replay it exactly.
//!
//! Inputs are the methods of [`Replica`], and outputs come from [`Replica::advance`]. Read
//! `router/mod.rs` first, and `driver.rs` for the order in which a turn calls them.
//! The other folders are the components, which keep their state private,
//! read a view of the replica and return what should be done.
//!
//! | folder | subject |
//! |---|---|
//! | `router/` | `Replica`, which passes events to the components and carries out the results |
//! | `node/` | The raft-rs node, and validation of incoming messages |
//! | `host/` | When the host starts, pauses and stops, the state of its database, and why a replica should not lead |
//! | `cluster/` | The epochs of a cluster of shards, and where its leaders gather |
//! | `logs/` | The outbox, delivery, slots, held logs, the backlog and retention |
//! | `pressure/` | How quickly a leader proposes logs, by how quickly they are applied |
//! | `election/` | When a member campaigns |
//! | `leader/` | The leader's role, and what it knows about its followers |
//! | `transfer/` | Leadership transfer and the preferred leader |
//! | `bootstrap/` | The first membership, other lineages, a lost quorum and `force-new-cluster` |
//! | `membership/` | The member table, the admission of members, and what is known about each peer |
//! | `flow/` | The window for each follower |
//! | `replication/` | Applies those windows to raft-rs, and sends the periodic reports |
//! | `reads/` | The read barrier |
//! | `snapshot/` | Saves, transfers, loads and compaction |
//! | `digest/` | Checks, which compare digests of the databases |
//! | `disk/` | Whether the disk is healthy, and how much the Raft log may grow |
//! | `timing/` | The clock, round trips, the pace of logs, and detection of stalls |
//! | `status/` | The status, and the log messages about what a replica waits for |

pub mod config;
pub mod driver;
pub mod milestone;
pub mod output;

mod amount;
mod bootstrap;
mod cluster;
mod digest;
mod directive;
mod disk;
mod election;
mod flow;
mod host;
mod leader;
mod logs;
mod membership;
mod node;
mod phase;
mod pressure;
mod reads;
mod replication;
mod router;
mod snapshot;
mod status;
mod timing;
mod transfer;

pub use amount::{Allowance, Amount};
pub use config::processes;
pub use config::{Limits, NotResumed, Recovered, ReplicaConfig, StartConfig, Timing};
pub use host::{notifier, NeverLeads};
pub use router::Replica;

// For the simulator and the fuzz targets, which encode messages as the runtime does.
#[doc(hidden)]
pub use crate::types::wire;
pub use crate::types::{control, lineage, log_start, message, payload};
