//! The vocabulary of all other folders, and what they exchange. Imports nothing of ours.
//!
//! - [`ids`]: a type per idea. Open this first
//! - [`payload`], [`control`]: the bytes of an entry
//! - [`lineage`], [`log_start`]: with what a shard, and a member's log, begins
//! - [`introduction`]: what a process reveals about its lineage
//! - [`members`]: the member table and its changes
//! - [`message`], [`host_state`], [`wire`]: what processes say to each other, and its bytes
//! - [`durable`]: what the log on disk is given, and gives back
//! - [`snapshot`]: manifests, database states, and the messages and tasks for snapshots
//! - [`digest`]: digests of the database, and the messages and findings of a check
//! - [`cluster`]: the epochs of a cluster of shards, and the reports between them
//! - [`link`], [`tls`]: the state of a peer link, and the TLS settings
//! - [`read`]: the messages and errors of the read barrier
//! - [`assessment`]: which voters the shard can count on, and what it survives
//! - [`disk`]: the measurements of a disk, and its judgement
//! - [`status`]: roles, and the words of the status
//! - [`backup`]: what a replica offers to a backup
//! - [`histogram`]: how long things took
//! - `names.rs`: the names by which messages call processes
//! - `checksum.rs`, `reader.rs`: checksums; reading bytes
//! - `rate_limiter.rs`: how often a log message is written
//! - `samples.rs`: values for unit tests

pub mod assessment;
pub mod backup;
pub mod checksum;
pub mod cluster;
pub mod control;
pub mod digest;
pub mod disk;
pub mod durable;
pub mod histogram;
pub mod host_state;
pub mod ids;
pub mod lineage;
pub mod link;
pub mod log_start;
pub mod members;
pub mod message;
pub mod names;
pub mod payload;
pub mod rate_limiter;
pub mod read;
pub mod reader;
pub mod samples;
pub mod snapshot;
pub mod status;
pub mod tls;
// Hidden: only the runtime, the simulator and the tools encode messages.
#[doc(hidden)]
pub mod wire;

pub use lineage::introduction;
