//! The watermark of a replica, and the logs that wait for it.

use crate::ids::{PartitionId, ProcessId};

/// A watermark that has held the same log for this long needs attention.
const STALLED_MS: u64 = 5_000;

/// The highest timestamp that every member's host can handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampLimit {
    /// The limit.
    pub timestamp: u64,
    /// A member whose host can handle no more.
    pub process: ProcessId,
}

/// All timestamps are the host's, and are 0 before the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatermarkStatus {
    /// No transaction up to here is missing in any partition.
    pub watermark: u64,
    /// The same for this host's own transactions. It stands still while another host executes.
    pub acknowledged: u64,
    /// The highest timestamp that is committed, or has been accepted here.
    pub highest: u64,
    /// The committed logs that the host has not been given yet.
    pub held_logs: u64,
    /// The memory that they take.
    pub held_bytes: usize,
    /// Their further size on disk.
    pub spilled_bytes: u64,
    /// How long the oldest of them has been next in line.
    pub waited_ms: u64,
    /// The partition with the lowest timestamp, unless all are equal.
    pub slowest: Option<PartitionId>,
    /// On the leader: why its host cannot be started, and what the operator can do.
    pub obstacle: Option<&'static str>,
    /// A voter whose host has no watermark, and which keeps this host from starting.
    pub awaited_voter: Option<ProcessId>,
    /// Present if the host has declared that its timestamps can run out.
    pub limit: Option<TimestampLimit>,
}

impl WatermarkStatus {
    /// The message for the operator, once half of the timestamps are used.
    pub fn warning(&self) -> Option<String> {
        let limit = self.limit.filter(|it| self.highest >= it.timestamp / 2)?;
        let percent = u128::from(self.highest) * 100 / u128::from(limit.timestamp.max(1));
        Some(format!(
            "The shard has used {percent} % of the timestamps that the host of {} is known to \
             handle, and executes nothing beyond them; run a host with wide timestamps there \
             (docs/mako.md)",
            limit.process.name()
        ))
    }

    /// The message for the operator, if the host cannot start or the watermark has stalled.
    pub fn problem(&self) -> Option<String> {
        if let Some(voter) = self.awaited_voter {
            return Some(format!(
                "This host does not execute yet, because the host of {} has no watermark and could \
                 not replay its logs; change the host on every voter",
                voter.name()
            ));
        }
        if self.limit.is_some_and(|it| self.highest >= it.timestamp) {
            return self.warning();
        }
        let partition = self.slowest.filter(|_| self.waited_ms >= STALLED_MS)?;
        Some(format!(
            "{} logs have waited {} s for partition {partition} to advance the watermark, so they \
             cannot be acknowledged; the leader's host must submit a log or a promise there",
            self.held_logs,
            self.waited_ms / 1_000
        ))
    }
}
