//! A load on three replicas on loopback, and their settings.

use std::path::PathBuf;

/// How logs are submitted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// A submitter waits when this many logs of its partition are undelivered. It is woken when half of
    /// them are delivered, so that its own wake-ups do not dominate the result.
    Closed { outstanding: u64 },
    /// Logs per second in all partitions together. Latency counts from the time at which a log was due.
    Open { rate: f64 },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Cell {
    pub log_bytes: usize,
    /// Each has a submitting thread.
    pub partitions: u32,
    pub pace: Pace,
    /// The parent of the data directories, or `None` for a Raft log in memory.
    pub durable: Option<PathBuf>,
    /// `raft.log_memory_bytes`.
    pub log_memory_bytes: u64,
    /// A library for the replicas' `LD_PRELOAD`, such as the host's allocator.
    pub preload: Option<PathBuf>,
}

impl Cell {
    /// The arguments of a replica's `load` command.
    pub fn load_words(&self) -> String {
        match self.pace {
            Pace::Closed { outstanding } => {
                format!("size={} outstanding={outstanding}", self.log_bytes)
            }
            Pace::Open { rate } => format!("size={} rate={rate}", self.log_bytes),
        }
    }
}
