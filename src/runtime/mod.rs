//! The threads and queues of a running replica.
//!
//! The runtime decides nothing about Raft, which is in `replica`, and calls its host only through
//! [`RuntimeHost`].
//!
//! ```text
//! submitters --> intake --> event loop --> apply queue --> apply worker --> host
//!                            |    |------> notifier ----------------------> host
//!                            |    '------> log writer, snapshot store
//!                            '-- sockets
//! ```
//!
//! - `handle.rs`: [`Runtime`], and what can be asked of it. Read this first
//! - `startup.rs`, `shutdown.rs`: the order in which things start and stop
//! - `requests.rs`, `report.rs`: how other threads ask the event loop, and its status
//! - `event_loop/`: the sockets and the replica
//! - `partition/`: one partition's queues, counters and apply worker
//! - `host/`: the calls into the host
//! - `snapshot/`, `log_writer.rs`, `offload.rs`: work that must not block the event loop
//! - `threads/`: how threads start, wait and fail
//!
//! # Design
//!
//! - A request is a closure that runs on the event loop. A caller that times out withdraws it, and
//!   it then never runs. The answer follows the turn, so the caller sees its effects.
//! - Threads and tasks wait for a full queue in one list, so neither starves the other. A task's
//!   waker is the host's code, and is called with no lock held.
//! - Partitions and counters do not refer to the host. They stay readable after a shutdown, which
//!   releases the host.
//! - Sending comes before waking, because the workers would take the core that an acknowledgement
//!   needs. The outbox and the loop keep lists of the active partitions, so an idle one costs a
//!   turn only a look at its intake.

mod config;
mod error;
mod event_loop;
mod handle;
mod host;
mod log_writer;
mod members;
mod offload;
mod partition;
mod report;
mod requests;
mod shutdown;
mod snapshot;
mod startup;
mod storage;
#[cfg(test)]
mod tests;
pub(crate) mod threads;
mod tls_threads;

pub use config::{GroupConfig, RuntimeConfig, SnapshotConfig};
pub use error::{NoAnswer, NotRestored, NotSought, StartError, Unfinished};
pub use event_loop::ReadEnd;
pub use handle::{Bound, Runtime};
#[cfg(test)]
pub(crate) use host::HostBuffer;
pub use host::{Applier, CommittedLog, HostLog, Loss, ProfileContext, Resume, RuntimeHost};
pub use host::{Cluster, Declarations, ExecutionStart, Worker, WorkerGate};
pub use members::{MemberObserver, MembersConfig};
pub(crate) use partition::Watcher;
pub use partition::{Attempt, Partition, PartitionCounters, Refusal, Waited};
pub use report::{LoopReport, MemberTexts, ReplicaState};
pub use shutdown::SHUTDOWN_PATIENCE;
pub use snapshot::{Cancellation, StateReader, StateWriter};
pub use startup::Threads;
pub use storage::Storage;
pub use threads::context::in_callback;
pub(crate) use threads::context::{inside_callback, mark_own_thread};
pub use tls_threads::TlsConfig;
