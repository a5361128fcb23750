//! Why an operation on a shard failed.

use std::fmt;

use crate::config::ConfigError;
use crate::runtime::StartError;
use crate::types::read::ReadError;

/// Why an operation on a [`super::Shard`] failed. `Display` gives the cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// An argument or a setting is wrong. Nothing was changed.
    Invalid(String),
    /// The operation is not possible in the present state. Nothing was changed.
    Refused(String),
    /// This replica does not lead, so the log was not accepted.
    NotLeader {
        /// The name of the leader, if it is known.
        leader: Option<String>,
    },
    /// The partition's queue is full or leadership is being transferred, so the log was not accepted.
    QueueFull(String),
    /// The log was accepted, but is not committed and never will be. It is safe to submit it again.
    Lost,
    /// This replica cannot serve a linearizable read now, or cannot confirm that a backup is current.
    Unavailable(String),
    /// The operation did not end in time, and may still take effect.
    Unfinished(String),
    /// The replica is shutting down, or has shut down.
    ShutDown,
    /// An address cannot be bound, or a directory cannot be used.
    Io(String),
    /// The replica has stopped itself, because of a failed disk, a failed host or a defect.
    Internal(String),
    /// The log was accepted, and this replica will never learn or apply its result. It may be
    /// committed, now or later, so submitting it again may apply it twice.
    OutcomeUnknown,
}

impl Error {
    /// The error of a replica that has ended, by a shutdown or with this failure.
    pub(crate) fn ended(failure: Option<String>) -> Self {
        failure.map_or(Self::ShutDown, |it| {
            Self::Internal(format!("the replica stopped itself: {it}"))
        })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(text)
            | Self::Refused(text)
            | Self::QueueFull(text)
            | Self::Unavailable(text)
            | Self::Unfinished(text)
            | Self::Io(text)
            | Self::Internal(text) => f.write_str(text),
            Self::NotLeader { leader: Some(leader) } => {
                write!(f, "this replica is not the leader; the leader is {leader}")
            }
            Self::NotLeader { leader: None } => {
                f.write_str("this replica is not the leader, and no leader is known")
            }
            Self::Lost => f.write_str("the log was not committed; it is safe to submit it again"),
            Self::OutcomeUnknown => f.write_str(
                "the outcome of the log is unknown; it may be committed, so submitting it again \
                 may apply it twice",
            ),
            Self::ShutDown => f.write_str("the replica is shutting down or has shut down"),
        }
    }
}

impl std::error::Error for Error {}

impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<StartError> for Error {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Replica(_) => Self::Invalid(error.to_string()),
            StartError::Disk(damage) if damage.is_in_segment() => Self::Io(format!(
                "{damage}. If no other replica has the data, run `mako-raft backup -r` on the data \
                 directory and restore that backup, which works if the snapshot covers the damage"
            )),
            _ => Self::Io(error.to_string()),
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::ShuttingDown => Self::ShutDown,
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::NotResumed;

    #[test]
    fn an_unreadable_log_is_an_io_error_and_a_wrong_one_is_invalid() {
        let error = |reason| Error::from(StartError::of_replica(reason));
        let unread = NotResumed::Unread("Too many open files".into());
        assert_eq!(error(unread), Error::Io("cannot start: Too many open files".into()));
        assert_eq!(error("wrong".to_owned().into()), Error::Invalid("wrong".into()));
    }
}
