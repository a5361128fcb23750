//! The one thread that uses the sockets and the replica.
//!
//! - `turn.rs`: [`EventLoop`] and its turn. Read this first
//! - `poller.rs`: how it waits between two turns
//! - `network.rs`: messages to and from the transport
//! - `groups.rs`: the only type that knows that a learner can follow several Raft groups
//! - `group.rs`, `ports.rs`, `reads.rs`: one replica, its inputs and outputs, and its read barriers
//! - `partitions.rs`, `disk.rs`: that replica's exchange with the apply workers and the log writer
//! - `texts.rs`: the published texts
//! - `memory.rs`: its share of the process's memory
//! - `watch.rs`, `connection_log.rs`: log messages about stalls and connections

mod connection_log;
mod disk;
mod group;
mod groups;
mod memory;
mod network;
mod partitions;
mod poller;
mod ports;
mod reads;
mod texts;
mod turn;
pub(super) mod watch;

pub use group::{Group, GroupParts};
pub use memory::Memory;
pub use poller::{Poller, FIRST_TRANSPORT_TOKEN};
pub use reads::{PendingRead, ReadEnd};
pub use texts::Texts;
pub use turn::{EventLoop, LoopHandle};
