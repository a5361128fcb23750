//! Listening, dialling, the handshake, frames, and back-pressure per peer, on mio.
//!
//! Knows processes, runs and frames, and nothing of Raft beyond "bytes for process X". Once
//! bound it never blocks, and reads no clock, until it is closed: the event-loop thread that owns it hands in the time. Open `endpoint.rs`
//! first: it is the facade; `handshake.rs` says who may connect to whom, `frame.rs` what the bytes look
//! like, `outbox.rs` in which order they leave, `link/` how one peer gets several connections, `encryption/` how TLS is done,
//! `inquiry/` how processes without a link learn of each other.
//!
//! One turn of the owner's loop:
//!
//! 1. `poll`, then [`Transport::handle`] for each event whose token it [`Transport::owns`];
//! 2. [`Transport::tick`] when its interval has passed (10 ms is fine; never more than 50 ms);
//! 3. [`Transport::poll_io`]: act on the events; true means "do not sleep in the next poll", and [`Transport::due`] for how
//!    long it may;
//! 4. [`Transport::send`] whatever came out of it, then [`Transport::flush`]; true as above.

mod addresses;
mod authentication;
mod closing;
mod connection;
mod dialling;
mod encryption;
mod endpoint;
// Hidden, as `handshake` is: only the runtime and the fuzz targets call them.
#[doc(hidden)]
pub mod frame;
mod half_open;
#[doc(hidden)]
pub mod handshake;
mod inquiry;
mod joining;
#[doc(hidden)]
pub mod link;
mod listening;
mod notices;
mod outbox;
mod peer_set;
mod probing;
mod resolve;
mod settings;
mod shaking;
mod ticking;

#[cfg(test)]
mod tests;

pub(crate) use listening::{listen, own_addresses};
pub use encryption::Encryption;
pub use endpoint::Transport;
pub use inquiry::InquiryEvent;
pub use link::compressor::Workers as CompressionWorkers;
pub use settings::{FormerFiles, Offload, PeerAddress, TransportConfig, TransportCounters, TransportError, TransportLimits};

use bytes::Bytes;

use crate::ids::{Files, Levels, ProcessId, RunId};

/// What the transport tells the event loop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransportEvent {
    /// A connection to this process is up. Exactly one before the frames of a connection.
    Up {
        /// The process.
        peer: ProcessId,
        /// The run that was met.
        run: RunId,
        /// What it speaks.
        levels: Levels,
    },
    /// Behind an `Up`, where the shard changes: the process has the former files, or later ones than this one.
    OtherFiles {
        /// The process.
        peer: ProcessId,
        /// Not [`Files::Same`].
        files: Files,
    },
    /// The connection is gone, and whatever was queued for it. Exactly one after each `Up`.
    Down {
        /// The process.
        peer: ProcessId,
        /// Why, for the operator.
        reason: String,
    },
    /// Behind a `Down`: the process has ended the connection, and its port refuses others. It is not running.
    Gone {
        /// The process.
        peer: ProcessId,
    },
    /// One frame, whole.
    Frame {
        /// The sender.
        from: ProcessId,
        /// What [`Transport::send`] was given there, joined.
        body: Bytes,
    },
    /// A line for the operator; what repeats is limited to one line a second and kind.
    Notice(NoticeLevel, String),
}

/// How loudly a notice is logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeLevel {
    /// Expected and worth a line.
    Info,
    /// An operator may have to act.
    Warning,
}

/// What became of a frame that was given to [`Transport::send`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendOutcome {
    /// It leaves with the next flushes, unless the connection is lost.
    Queued,
    /// No connection to the process is up, or the process is unknown.
    NoConnection,
    /// The queue to the process is at its bound, or the frame exceeds `frame_bytes_max`. Counted.
    Dropped,
}
