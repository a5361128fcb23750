//! Shards of the host in `ctest/node`, which calls Mako's functions on command and records every
//! callback.
//!
//! - `cluster.rs`: the processes of one shard. Start here
//! - `replica.rs`: the commands of one process
//! - `history.rs`: the record of one incarnation
//! - `checker.rs`: checks records against the contract

pub mod checker;
mod cluster;
pub mod history;
mod replica;

pub use cluster::{Cluster, Shape};
pub use replica::Node;
