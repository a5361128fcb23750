//! What the machine gives without Raft: three processes, epoll, no library of ours. A figure means
//! something beside its floor from the same minute only.

mod bandwidth;
mod fsync;
mod hops;
mod kinds;
mod latency;
mod receiver;
mod threads;
mod wire;

use std::path::Path;

use crate::figures::Summary;

pub use bandwidth::WARMUP_SECONDS;
pub use kinds::{print, FloorKind};
pub use receiver::{run as run_receiver, ReceiverOptions};

/// Sent and kept in turn by a floor of bandwidth: what the log of the standard set keeps.
pub const KEPT_BYTES: usize = 256 << 20;

/// The default of `raft.log_memory_bytes`, which a growing log fills.
pub const FRESH_BYTES: usize = 1 << 30;
/// With the warm-up, this is too short to fill that memory at less than 1.3 GB/s.
pub const FRESH_SECONDS: f64 = 0.6;

/// The memory that a baseline sends from and receives into.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Memory {
    /// One block, which stays in the CPU cache.
    Cached,
    /// [`KEPT_BYTES`] in turn, like a full Raft log.
    Reused,
    /// [`FRESH_BYTES`] whose pages do not exist yet, like a growing Raft log.
    Fresh,
}

impl Memory {
    fn kept_bytes(self) -> Option<usize> {
        match self {
            Self::Cached => None,
            Self::Reused => Some(KEPT_BYTES),
            Self::Fresh => Some(FRESH_BYTES),
        }
    }

    fn is_fresh(self) -> bool {
        self == Self::Fresh
    }
}

/// A floor's figures.
#[derive(Clone, Copy, Debug, Default)]
pub struct Floor {
    /// Nanoseconds per round trip, write or round of wake-ups; zeros for bandwidth.
    pub latency: Summary,
    /// 10^6 bytes of payload per second: to one receiver, while another gets the same.
    pub mb_per_s: f64,
}

/// A message of `bytes` to two receivers and the first acknowledgement, one at a time: each at once, or
/// `rate` of them in a second.
///
/// # Errors
/// The system refuses sockets or processes, or a receiver ends.
pub fn latency(bytes: usize, rate: Option<f64>, seconds: f64) -> Result<Floor, String> {
    latency::measure(bytes, rate, seconds)
}

/// Messages of `bytes`, one at a time, through as many threads as a log passes in the library.
///
/// # Errors
/// As of [`latency`].
pub fn hops(bytes: usize, seconds: f64) -> Result<Floor, String> {
    hops::measure(bytes, seconds)
}

/// Blocks of 1 MiB to two receivers, as fast as they take them.
///
/// # Errors
/// As of [`latency`].
pub fn bandwidth(memory: Memory, seconds: f64) -> Result<Floor, String> {
    bandwidth::measure(memory, seconds)
}

/// Writes of `bytes` into a file that was written before, each followed by fdatasync, by each of `writers` at once.
///
/// # Errors
/// The file can't be written.
pub fn fsync(
    directory: &Path,
    bytes: usize,
    writers: usize,
    seconds: f64,
) -> Result<Floor, String> {
    fsync::measure(directory, bytes, writers, seconds)
}

/// For each of `partitions` four threads that wake each other in a ring; a figure is a round of one of them.
///
/// # Errors
/// The system refuses threads.
pub fn threads(partitions: usize, seconds: f64) -> Result<Floor, String> {
    threads::measure(partitions, seconds)
}
