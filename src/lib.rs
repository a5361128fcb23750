//! Replicates streams of logs over Raft.
//!
//! A host submits opaque byte strings ("logs") to the partitions of a shard. This library
//! replicates every partition to the other replicas of the shard and calls the host back, in
//! order, when a log is committed.
//!
//! | Begin with | If you |
//! |---|---|
//! | [`Shard`] and [`Host`] | write a host in Rust |
//! | [`config`] | build a configuration in code or read it from files |
//! | [`helper`] | want the global functions that Mako's C++ calls |
//!
//! Later releases keep these items, [`ids`] and the C ABI (`include/mako_raft.h`) compatible.
//! The other modules serve the tools and tests of this repository and may change.
#![deny(unsafe_code)]
#![warn(missing_docs)]

#[doc(hidden)]
pub mod backup;
mod compat;
pub mod config;
pub mod helper;
#[doc(hidden)]
pub mod memory;
#[doc(hidden)]
pub mod replica;
#[doc(hidden)]
pub mod runtime;
pub mod shard;
#[doc(hidden)]
pub mod storage;
mod sys;
#[doc(hidden)]
pub mod tls;
#[doc(hidden)]
pub mod transport;
#[doc(hidden)]
pub mod types;

#[doc(inline)]
pub use shard::{Applied, Error, Execution, Host, HostError, Log, Pending, Shard, State};
#[doc(inline)]
pub use shard::{Cancellation, Channel, ChannelError, Cluster, Digest, ExecutionStart, SaveMode, Worker, WorkerGate};
#[doc(hidden)]
pub use sys::termination;
#[doc(inline)]
pub use types::ids;

#[allow(unsafe_code)]
#[doc(hidden)]
pub mod ffi;

#[cfg(doctest)]
#[doc = include_str!("../docs/failover.md")]
mod failover_page {}
