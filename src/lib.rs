//! Replicates streams of logs over Raft.
//!
//! A host submits opaque byte strings ("logs") to the partitions of a shard. This library
//! replicates every partition to the other replicas of the shard and calls the host back, in
//! order, when a log is committed.
//!
//! | Begin with | If you |
//! |---|---|
//! | [`Shard`] and [`Host`] | write a host in Rust |
//! | [`test_host`] | want to know that its replicas will agree |
//! | [`config`] | build a configuration in code or read it from files |
//! | [`helper`] | want the global functions that Mako's C++ calls |
//!
//! Later releases keep these items, [`ids`] and the C ABI (`include/*.h`) compatible.
//! The other modules serve the tools and tests of this repository and may change.
//!
//! # Example
//!
//! A shard of one replica that adds up the lengths of its logs. For three replicas, list three members,
//! and start each with its own name, as `examples/kv.rs` does.
//!
//! ```
//! use std::io::{self, Read, Write};
//! use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use mako_raft::config::Builder;
//! use mako_raft::{Host, Log, Shard};
//!
//! struct Total(AtomicU64);
//!
//! impl Host for Total {
//!     fn apply(&self, log: Log<'_>) -> Vec<u8> {
//!         self.0.fetch_add(log.bytes.len() as u64, SeqCst);
//!         b"counted".to_vec()
//!     }
//!
//!     fn save(&self, _partition: u32, output: &mut dyn Write) -> io::Result<()> {
//!         write!(output, "{}", self.0.load(SeqCst))
//!     }
//!
//!     fn load(&self, _partition: u32, input: &mut dyn Read) -> io::Result<()> {
//!         self.0.store(io::read_to_string(input)?.parse().map_err(io::Error::other)?, SeqCst);
//!         Ok(())
//!     }
//! }
//!
//! let address = "127.0.0.1:7001";
//! # let address = &std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
//! let total = Arc::new(Total(AtomicU64::new(0)));
//! let configuration = Builder::new("a").member("a", address).in_memory().build()?;
//! let shard = Shard::start(configuration, total.clone())?;
//! shard.wait_until(Duration::from_secs(60), |state| state.is_leader)?;
//!
//! let applied = shard.submit(0, b"hello")?.wait()?;
//! assert_eq!(applied.response, b"counted");
//! assert_eq!(total.0.load(SeqCst), 5);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![deny(unsafe_code)]
#![warn(missing_docs)]

#[doc(hidden)]
pub mod backup;
pub mod helper;
#[doc(hidden)]
pub mod runtime;
pub mod shard;

use mako_raft_base::sys;
#[doc(hidden)]
pub use mako_raft_base::types;
#[doc(inline)]
pub use mako_raft_config::config;
#[doc(hidden)]
pub use mako_raft_replica::replica;
#[doc(hidden)]
pub use mako_raft_storage::storage;
#[doc(hidden)]
pub use mako_raft_transport::{memory, tls, transport};

#[doc(inline)]
pub use shard::{Applied, Batch, Declarations, Error, Execution, Host, HostError, Log, Pending, Shard, State};
#[doc(inline)]
pub use shard::{Cancellation, Channel, ChannelError, Cluster, Digest, ExecutionStart, SaveMode, Worker, WorkerGate};
#[doc(inline)]
pub use shard::test_host;
#[doc(hidden)]
pub use sys::{polling::Polling, termination};
#[doc(inline)]
pub use types::ids;

#[allow(unsafe_code)]
#[doc(hidden)]
pub mod ffi;
