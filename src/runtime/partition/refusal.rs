//! Why a partition did not accept a log.

use crate::ids::ProcessId;
use crate::types::snapshot::RefusalKind;

/// Why a log was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This process does not lead. The value is the leader, if it is known.
    NotLeader(Option<ProcessId>),
    /// A full queue or a leadership transfer outlasted the submitter's wait.
    QueueFull {
        /// How long it waited.
        waited_ms: u64,
        /// The size of the queue at the end.
        queued_bytes: usize,
        /// The limit.
        queue_bytes: usize,
    },
    /// The log exceeds `raft.max_log_bytes`.
    TooLong {
        /// The log's length.
        length: usize,
        /// The limit.
        max_log_bytes: usize,
    },
    /// The replica is shutting down, or has stopped.
    Stopped,
}

impl Refusal {
    pub(super) fn kind(self) -> RefusalKind {
        match self {
            Self::NotLeader(_) => RefusalKind::NotLeader,
            Self::QueueFull { .. } | Self::TooLong { .. } | Self::Stopped => RefusalKind::Error,
        }
    }
}
