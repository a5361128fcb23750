//! Threads and queues: wires the other rooms into a running replica process.
//!
//! Owns every thread but the host's, and every hand-over between them. It decides nothing about Raft
//! (that is `replica`) or about Mako (that is `helper`).
//!
//! ```text
//! submitting threads --intake--> event loop --apply worker--> one thread per partition, calls the host
//!                                 |      |---election--> election thread, calls the host
//!                                 |      '---log_writer--> log writer, one per durable group
//!                                 '-- sockets (transport), replicas, the clock
//! ```
//!
//! `snapshot/` has the store thread, and the saves and loads that the apply workers run.
//!
//! Open `replica_process.rs` for start and shutdown, `event_loop.rs` for a turn (`group_run.rs` is a group in it),
//! `submissions/intake.rs` and `host/apply_worker.rs` for the two ends of a log's journey.

mod connection_lines;
mod event_loop;
mod group_run;
mod host;
mod log_writer;
mod members;
mod offload;
mod tls_threads;
mod replica_process;
mod shared;
mod snapshot;
mod submissions;
#[cfg(test)]
mod tests;
pub(crate) mod threads;
mod watch;

pub(crate) use host::callbacks::{inside_callback, mark_own_thread};
pub use host::callbacks::{
    in_callback, CallbackRole, ElectionCallback, ElectionSlot, LogCall, LogCallback, Outcome, OutcomeCallback,
    OutcomeSlot, PartitionCallbacks,
};
pub use host::election::ElectionCodes;
pub use host::host_log::HostLog;
pub use host::step_down::{PauseCallbacks, StepDownSlot};
pub use snapshot::{HostDatabase, SnapshotConfig, StateReader, StateWriter};
pub use submissions::intake::{Attempt, Refusal};
pub use submissions::ledger::{PartitionCounters, Waited};
pub use replica_process::{
    Bound, Callbacks, GroupConfig, NoAnswer, NotRestored, NotSought, Runtime, RuntimeConfig, StartError, Storage,
    Threads, Unfinished, SHUTDOWN_PATIENCE,
};
pub use members::{MemberObserver, MembersConfig};
pub use shared::{Port, ReadEnd};
pub use tls_threads::TlsConfig;
