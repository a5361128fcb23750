//! Describes one burst, and the situation in which it is submitted.

use std::fmt;

use crate::shard::Storage;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Situation {
    /// The leader has committed one log, and has been idle for a second.
    Idle,
    /// The first member runs alone. The others start after the burst.
    BeforePeers,
    /// The followers were killed. They restart after the burst.
    NoQuorum,
    /// The host holds the lock that its `apply` needs.
    Locked,
    /// A replica's `save` does not return until after the burst.
    DuringSave,
    /// One `apply` took 200 ms, two seconds earlier.
    AfterSlowLog,
    /// Both `AfterSlowLog` and `Locked`.
    LockedAfterSlowLog,
    /// Each `apply` takes 10 ms, and the leader shuts down at once after the burst.
    BeforeShutdown,
    /// Each `apply` takes 10 ms, and the leader transfers its leadership at once after the burst.
    BeforeTransfer,
}

/// The function that submits the logs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Call {
    Submit,
    TrySubmit,
}

#[derive(Clone, Copy)]
pub struct Shape {
    pub situation: Situation,
    pub storage: Storage,
    pub call: Call,
    pub logs: u64,
    pub log_bytes: u64,
    /// The logs go to the partitions in turn.
    pub partitions: usize,
}

impl Situation {
    /// A burst to one partition of a shard in memory.
    pub fn burst(self, call: Call, logs: u64, log_bytes: u64) -> Shape {
        Shape { situation: self, storage: Storage::Memory, call, logs, log_bytes, partitions: 1 }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::BeforePeers => "before_peers",
            Self::NoQuorum => "no_quorum",
            Self::Locked => "locked",
            Self::DuringSave => "during_save",
            Self::AfterSlowLog => "after_slow_log",
            Self::LockedAfterSlowLog => "locked_after_slow_log",
            Self::BeforeShutdown => "before_shutdown",
            Self::BeforeTransfer => "before_transfer",
        }
    }
}

impl Call {
    pub fn name(self) -> &'static str {
        match self {
            Self::Submit => "submit",
            Self::TrySubmit => "try_submit",
        }
    }
}

impl Shape {
    /// The headings of the columns that `Display` prints.
    pub const HEADINGS: &str = "situation             storage call         logs   bytes partitions";

    pub fn on_disk(self) -> Self {
        Self { storage: Storage::Disk, ..self }
    }

    pub fn partitions(self, partitions: usize) -> Self {
        Self { partitions, ..self }
    }
}

/// This text identifies the shape in the recorded results.
impl fmt::Display for Shape {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        let Self { logs, log_bytes, partitions, .. } = self;
        let (situation, call) = (self.situation.name(), self.call.name());
        let storage = match self.storage {
            Storage::Memory => "memory",
            Storage::Disk => "disk",
        };
        write!(out, "{situation:21} {storage:7} {call:10} {logs:6} {log_bytes:7} {partitions:10}")
    }
}
