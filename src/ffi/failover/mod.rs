//! The C ABI of failover with a watermark. See `docs/failover.md`.
//!
//! - `callbacks.rs`: the host's callbacks, for the default shard and for handles. Start here
//! - `default_shard.rs`: registration, promises and the watermark of the global functions
//! - `cluster.rs`: what a host in a cluster of shards asks and reports
//! - `channel.rs`: its calls to other shards
//! - `gate.rs`: the gate for workers
//! - `host_format.rs`: the format of the logs and snapshots that every member can read

// The header keeps this order.
pub mod callbacks;
pub mod channel;
pub mod cluster;
pub mod default_shard;
pub mod gate;
pub mod host_format;
