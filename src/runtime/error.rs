//! Why a start, a request or a shutdown failed.

use std::{fmt, io};

use crate::replica::{NeverLeads, NotResumed};
use crate::storage::disk::DiskError;
use crate::transport::TransportError;

/// Why a runtime could not start.
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// The address cannot be bound.
    Transport(TransportError),
    /// The Raft log on disk cannot be opened.
    Disk(DiskError),
    /// The configured spill directory cannot be used.
    Spill(String),
    /// The operating system refused a descriptor or a thread.
    System(io::Error),
    /// The replica refused its configuration or its recovered state.
    Replica(String),
    /// The replica could not read its recovered Raft log.
    Unread(String),
}

impl StartError {
    /// Why the replica cannot resume.
    pub(crate) fn of_replica(reason: NotResumed) -> Self {
        let text = reason.to_string();
        match reason {
            NotResumed::Refused(_) => Self::Replica(text),
            NotResumed::Unread(_) => Self::Unread(text),
        }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Transport(error) => error.fmt(f),
            Self::Disk(error) => error.fmt(f),
            Self::System(error) => {
                write!(
                    f,
                    "cannot start: {error}; check the limits of this process (ulimit -n, -u and \
                     -v)"
                )
            }
            Self::Replica(text) | Self::Spill(text) => f.write_str(text),
            Self::Unread(text) => write!(f, "cannot start: {text}"),
        }
    }
}

impl std::error::Error for StartError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Transport(error) => Some(error),
            Self::Disk(error) => Some(error),
            Self::System(error) => Some(error),
            Self::Replica(_) | Self::Unread(_) | Self::Spill(_) => None,
        }
    }
}

/// What a shutdown has left running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfinished {
    /// One line for each thread, with its name and the code of the host that it is running.
    pub threads: Vec<String>,
}

/// Why the event loop has not answered a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAnswer {
    /// It did not begin in time. The request is withdrawn, and will never be carried out.
    Late,
    /// It has begun, and has not finished in time.
    TakenUp,
    /// The event loop has ended.
    Ended,
    /// The request was made on the event loop, for example by the host's logger.
    Itself,
}

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Late => {
                "the event loop does not answer; check for a blocked disk or a lack of memory"
            }
            Self::TakenUp => {
                "the event loop has started the request but is blocked; the outcome is not known \
                 yet"
            }
            Self::Ended => "the event loop has ended",
            Self::Itself => {
                "called on the event loop's own thread, which would deadlock; call it from \
                 another thread"
            }
        })
    }
}

/// Why leadership was not requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotSought {
    /// This process cannot lead.
    NeverLeads(NeverLeads),
    /// The event loop has not answered.
    NoAnswer(NoAnswer),
}

/// Why no new cluster was forced.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotRestored {
    /// Nothing was changed, for this reason.
    Refused(String),
    /// The event loop has not answered.
    NoAnswer(NoAnswer),
}
