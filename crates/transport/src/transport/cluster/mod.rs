//! The links to the other shards of a cluster, which carry their reports and heartbeats.
//!
//! Every voter dials every voter of the other shards, so a new leader has its links at once. The
//! side that has dialled subscribes while it leads, and the other side sends its heartbeats and reports. A process
//! therefore believes only what comes from an address that it has dialled, and with TLS from a
//! certificate for that process. `types/cluster/directory.rs` decides which addresses those are.
//!
//! - `links.rs`: all of them, and what arrives on them. Read this first
//! - `peers.rs`: their configuration
//! - `targets.rs`: which processes are dialled, and when
//! - `link.rs`, `connection.rs`: one link, and its frames
//! - `admission.rs`: why a process is refused
//! - `channel/`: the connections for the host's calls

mod admission;
mod channel;
mod connection;
mod link;
mod links;
mod peers;
mod targets;

pub use channel::{Channel, ChannelError, Channels, Incident};
pub use links::ClusterLinks;
pub use peers::ClusterPeers;
