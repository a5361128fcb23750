//! Channels, which carry the host's calls between the leaders of two shards.
//!
//! A channel begins like a link between shards, on the replication port. The event loop performs the
//! handshake and then gives the socket away, so a call wakes only the two threads that take part.
//!
//! The caller sends a [`ChannelRequest`](crate::types::cluster::ChannelRequest), and its first call
//! follows without a wait. The first frame in the other direction is empty, or says why the channel
//! is refused. Every later frame is one message of the host.
//!
//! - `stream.rs`: [`Channel`], as the host uses it. Read this first
//! - `monitor.rs`: whether its messages arrive
//! - `registry.rs`: what the host's threads share with the event loop
//! - `connector.rs`: the event loop's side, which opens and admits channels

mod connector;
mod monitor;
mod registry;
mod stream;

pub(super) use connector::{Connector, CONNECTIONS_MAX};
pub use registry::{Channels, Incident};
pub use stream::{Channel, ChannelError};
