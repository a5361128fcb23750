//! The connections between processes, on mio.
//!
//! The transport knows processes, incarnations and frames, and nothing about Raft. Between `bind`
//! and `close` it never blocks and reads no clock: the event loop that owns it supplies the time.
//!
//! Each component owns its state and returns what has happened. Only `endpoint.rs` passes the
//! results of one to another, so read it first.
//!
//! | file | owns |
//! |---|---|
//! | `peers.rs`, `resolve.rs` | the other processes, and the addresses of their hosts |
//! | `listener.rs`, `listening.rs` | the listening sockets; the choice of their addresses |
//! | `local_only.rs` | whom a process without certificates talks to |
//! | `dialler.rs` | when, where and how a peer is dialled |
//! | `handshake/` | every connection until it is established or refused |
//! | `links.rs`, `link/`, `shutdown.rs` | all links; one link; their orderly end |
//! | `link_errors.rs` | why a peer has no link, for the status |
//! | `connection.rs`, `outbox.rs`, `frame.rs` | a control connection, its queue and its format |
//! | `prober.rs` | whether a peer that has closed its link is dead |
//! | `inquiry/` | short exchanges between processes without a link |
//! | `cluster/` | the links to the other shards of a cluster |
//! | `published.rs` | the text that a process publishes on its links |
//! | `encryption/` | TLS and its threads |
//! | `events.rs` | the events and log messages that wait for the owner |
//!
//! One turn of the owner's loop:
//!
//! 1. Poll, and call [`Transport::handle`] for each event whose token it [`Transport::owns`].
//! 2. Call [`Transport::tick`] every 10 to 50 ms.
//! 3. Call [`Transport::poll_io`], and act on the events.
//! 4. [`Transport::send`] the results, and [`Transport::flush`] them.
//!
//! If step 3 or 4 returns true, the next poll must not sleep. Otherwise it may sleep until
//! [`Transport::due`].
//!
//! # Design
//!
//! - A link adds bulk connections while that raises its rate, up to 32. With a lasting queue it
//!   keeps only those that it needs, since more would take from other traffic. Random loss
//!   overrides that, because a busy CPU looks like a queue too. A link can therefore still crowd
//!   out other traffic, and a shared path needs `raft.link_bytes_per_s`.
//! - `Replica` still sees one ordered connection. Sequence numbers restore the order. Control
//!   frames can overtake entries, but never the reverse.
//! - Frames are split into segments that fit TCP's free window. A whole frame on a connection with
//!   a small window would delay all later frames by several round trips. A connection that has been
//!   idle leaves a few packets free, for what TLS adds.

mod cluster;
mod connection;
mod dialler;
mod encryption;
mod endpoint;
mod events;
// The hidden modules are public for the fuzz targets and the tests.
#[doc(hidden)]
pub mod frame;
#[doc(hidden)]
pub mod handshake;
mod inquiry;
#[doc(hidden)]
pub mod link;
mod link_errors;
mod links;
mod listener;
mod listening;
mod local_only;
mod outbox;
mod peers;
mod poller;
mod prober;
mod progress;
mod published;
mod resolve;
mod settings;
mod shutdown;
mod socket;

pub use cluster::ClusterLinks;
pub use cluster::{Channel, ChannelError, Channels, ClusterPeers, Incident};
pub use encryption::Encryption;
pub use endpoint::Transport;
pub use events::{NoticeLevel, SendOutcome, TransportEvent};
pub use inquiry::InquiryEvent;
pub use link::compressor::{EntryJob, Workers as CompressionWorkers};
pub use links::Offload;
pub use listening::{listen, own_addresses};
pub use local_only::{find_remote, LOOPBACK_ONLY};
pub use published::PublishedText;
pub use settings::{
    PeerAddress, TransportConfig, TransportCounters, TransportError, TransportLimits,
};

#[cfg(test)]
mod tests;
