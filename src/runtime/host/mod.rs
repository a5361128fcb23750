//! The calls into the host.
//!
//! - `interface.rs`: the trait. Read this first
//! - `notifier.rs`: the thread that makes the calls which `replica/host/notifier.rs` decides
//! - `declarations.rs`: what both kinds of host declare about their data
//! - `profile.rs`: keeps the replica informed about what the host can do
//! - `log.rs`: the memory in which the host gets a log
//! - `cluster.rs`: what a host in a cluster shares with the event loop
//! - `worker_gate.rs`: parks a host's workers between two transactions

mod cluster;
mod declarations;
mod interface;
mod log;
mod notifier;
mod profile;
mod worker_gate;

pub use self::log::{HostBuffer, HostLog};
pub use crate::replica::notifier::ExecutionStart;
pub use cluster::Cluster;
pub use declarations::Declarations;
pub use interface::{Applier, CommittedLog, Loss, ProfileContext, Resume, RuntimeHost};
pub use notifier::{NotifierThread, Surroundings};
pub use profile::ProfileSource;
pub use worker_gate::{Worker, WorkerGate};
