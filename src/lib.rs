//! Replicates the log streams of a Mako shard over Raft.
//!
//! Each worker thread of Mako submits its committed transactions as opaque byte strings
//! ("logs") to its partition. This library replicates every stream to the other replicas
//! of the shard and calls back, in order, when a log is committed.
//!
//! Hosts use the C ABI, `include/mako_raft.h`, which releases keep compatible. The Rust API serves this repository's tools and
//! tests, and may change with every release. A program in Rust begins with [`helper`].
//!
//! The rooms, from the inside out; each folder's `mod.rs` says what it owns:
//!
//! | room | owns |
//! |---|---|
//! | [`types`] | the vocabulary ([`ids`]), and the bytes of entries, messages and records |
//! | [`replica`] | one Raft group as a state machine without I/O |
//! | [`storage`] | the Raft log, in memory and on disk |
//! | [`transport`] | sockets, the handshake, frames |
//! | `tls` | certificates and TLS sessions |
//! | `memory` | the slabs that hold the log's entries |
//! | `sys` | what is asked of the operating system beside them |
//! | [`config`] | arguments, YAML and environment to a checked topology |
//! | [`runtime`] | threads and queues |
//! | [`helper`] | what Mako's contract means |
//! | `ffi` | the C ABI |
#![deny(unsafe_code)]
#![warn(missing_docs)]

mod compat;
pub mod config;
pub mod helper;
#[doc(hidden)]
pub mod memory;
#[doc(hidden)]
pub mod replica;
#[doc(hidden)]
pub mod runtime;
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
pub use types::ids;

#[allow(unsafe_code)]
#[doc(hidden)]
pub mod ffi;
