//! Mako's global functions, which act on one default replica. A new host should use [`crate::Shard`] instead.
//!
//! Call [`setup`], register callbacks with [`register_log`], and start with [`setup2`]. Then [`submit`] logs, and end with
//! [`shutdown`]. No function panics or exits: each failure is a [`HelperError`] that names its cause.

// Read `lifecycle.rs` first. `host/` implements the runtime's host trait for the registered callbacks.

mod directory;
mod epoch;
mod failover;
#[doc(hidden)]
pub mod host;
mod host_format;
mod leadership;
mod lifecycle;
mod microbench;
#[doc(hidden)]
pub mod network_client;
mod noops;
mod published;
mod registration;
pub(crate) mod sole_executor;
mod stats;
mod callback_value;
mod submission;

pub(crate) use crate::runtime::{inside_callback, mark_own_thread};
#[doc(inline)]
pub use crate::runtime::{in_callback, HostLog, PartitionCounters, StateReader, StateWriter};
#[doc(inline)]
pub use host::{CallbackRole, ElectionCallback, HostDatabase, LogCall, LogCallback, Outcome, OutcomeCallback, PauseCallbacks};
#[doc(inline)]
pub use crate::types::snapshot::{OnStepDown, SaveMode};
#[doc(inline)]
pub use host::{FailoverHost, FailoverLog};
pub use failover::{
    cluster, promise, read_barrier, register_failover, replay_floor, set_timestamp_limit, timestamp_limit,
    wait_until_applied, watermark,
};
#[doc(inline)]
pub use host::DigestCallback;
pub use registration::register_digest;
pub use host_format::{host_format, set_host_format};
pub use published::{publish, published};
pub use epoch::{epoch, set_epoch};
pub(crate) use directory::is_set_up;
pub use leadership::{is_leader, leader, leader_site, request_snapshot, restore_alone, set_preferred_leader, upgrade_to_leader};
pub(crate) use lifecycle::EXIT_PATIENCE;
pub use lifecycle::{hosts, pre_shutdown_step, setup, setup2, shutdown};
#[doc(hidden)]
pub use microbench::microbench;
pub use noops::{send_no_ops_for_mark, send_no_ops_to_all_workers};
pub(crate) use registration::{has_read_only_logs, set_read_only_logs};
pub use registration::{
    register_database, register_election, register_log, register_outcome, register_pause, set_on_step_down, set_persisted,
    set_save_mode,
};
pub(crate) use crate::shard::status::sample::count_dropped_message;
#[doc(hidden)]
pub use crate::shard::status;
#[doc(hidden)]
pub use crate::shard::certificates;
pub use stats::{counters, has_complete_database, outstanding, partitions, worker_info_stats};
pub use callback_value::decode_value;
pub use submission::{submit, wait_for_submit};
// What only the C and C++ bindings need.
#[doc(hidden)]
pub use {
    crate::runtime::Attempt,
    lifecycle::{end_callbacks, require_storage_choice, shutdown_and_forget},
    stats::{has_data_dir, set_unreplayed},
    submission::{refuse, report_dropped, submit_step, wait_for_submit_step},
};

use std::fmt;

/// Why a call failed. `Display` is the message for `mako_raft_last_error`.
/// It is returned and not logged here: the C++ functions log what has no other way to their caller.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HelperError {
    /// An argument, file, key or value is wrong; the text says which, where, and what was expected.
    Invalid(String),
    /// The call is not allowed now (second `setup`, `setup2` before `setup`, shutdown from a callback, ...).
    Order(String),
    /// This process does not lead; the site id of the leader's site in that partition where it is known.
    NotLeader {
        /// Site id.
        leader: Option<u16>,
    },
    /// The queue stayed full for `raft.submit_wait_ms`.
    QueueFull(String),
    /// The library is shutting down or was shut down.
    ShutDown,
    /// An address can't be bound, a directory can't be written, ...
    Io(String),
    /// Shutdown left something running, or the operator's act was done in part; the text says what.
    Unfinished(String),
    /// A panic was caught at the boundary, or the replica stopped itself.
    Internal(String),
    /// Accepted logs were not delivered here; the text says how many. Other replicas may have some of them.
    Lost(String),
}

impl fmt::Display for HelperError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(text)
            | Self::Order(text)
            | Self::QueueFull(text)
            | Self::Io(text)
            | Self::Unfinished(text)
            | Self::Lost(text)
            | Self::Internal(text) => f.write_str(text),
            Self::NotLeader { leader: Some(site) } => match directory::process_name_of(*site) {
                Some(name) => write!(f, "this process does not lead the partition; process {name} does (site id {site})"),
                None => write!(f, "this process does not lead the partition; the leader's site id is {site}"),
            },
            Self::NotLeader { leader: None } => {
                write!(f, "this process does not lead the partition; no leader is known")
            }
            Self::ShutDown => write!(f, "the library is shutting down or was shut down"),
        }
    }
}

impl std::error::Error for HelperError {}

impl From<crate::Error> for HelperError {
    fn from(error: crate::Error) -> Self {
        use crate::Error;
        match error {
            Error::Invalid(text) => Self::Invalid(text),
            Error::Refused(text) | Error::Unavailable(text) => Self::Order(text),
            Error::NotLeader { .. } => Self::NotLeader { leader: None },
            Error::QueueFull(text) => Self::QueueFull(text),
            Error::Lost | Error::OutcomeUnknown | Error::Unfinished(_) => Self::Unfinished(error.to_string()),
            Error::ShutDown => Self::ShutDown,
            Error::Io(text) => Self::Io(text),
            Error::Internal(text) => Self::Internal(text),
        }
    }
}

/// Refuses calls that would wait for the very callback, or destructor, that makes them.
fn refuse_in_callback(call: &str) -> Result<(), HelperError> {
    if in_callback() {
        let text = format!(
            "{call} was called from inside a callback, or from a destructor that runs for the library (of a callback's \
             context, or of a thread_local object on one of its threads), which would deadlock; call it from another thread"
        );
        return Err(HelperError::Order(text));
    }
    Ok(())
}
