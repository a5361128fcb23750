//! The callbacks of a host with a watermark.

use std::sync::Arc;

use super::slots::{Outcome, OutcomeSlot};
use crate::ids::PartitionId;
use crate::runtime::{Applier, CommittedLog, ExecutionStart, HostLog};

/// A host that executes first, and whose transactions read each other's writes across partitions.
pub trait FailoverHost: Send + Sync {
    /// As [`crate::Host::timestamp`].
    fn timestamp(&self, partition: u32, log: &[u8]) -> Option<u64>;

    /// Called on the partition's thread, once the watermark or a takeover has decided the log.
    ///
    /// # Errors
    /// The reason why the replica must stop.
    fn apply(&self, log: FailoverLog<'_>) -> Result<(), String>;

    /// As [`crate::Host::start_executing`].
    fn start_executing(&self, start: ExecutionStart);

    /// As [`crate::Host::stop_executing`].
    fn stop_executing(&self);

    /// As [`crate::Host::has_undo`]. The answer must not change.
    fn has_undo(&self) -> bool {
        false
    }

    /// As [`crate::Host::undo`].
    ///
    /// # Errors
    /// The reason why the database must be reloaded instead.
    fn undo(&self, _cut: u64) -> Result<(), String> {
        Err("FailoverHost::undo is not implemented".to_owned())
    }

    /// As [`crate::Host::replica_failed`].
    fn replica_failed(&self, _reason: &str) {}
}

/// A committed log.
#[derive(Debug)]
#[non_exhaustive]
pub struct FailoverLog<'a> {
    /// Its bytes. They are valid during the call.
    pub log: HostLog<'a>,
    /// Its partition.
    pub partition: u32,
    /// Its number there.
    pub slot: u64,
    /// This database has executed it, and its transactions may now be acknowledged.
    pub is_own: bool,
    /// As [`crate::Log::timestamp`].
    pub timestamp: Option<u64>,
    /// As [`crate::Log::cut`].
    pub cut: Option<u64>,
}

pub(super) struct FailoverApplier {
    partition: PartitionId,
    host: Arc<dyn FailoverHost>,
    outcome: Arc<OutcomeSlot>,
}

impl FailoverApplier {
    pub fn new(
        partition: PartitionId,
        host: Arc<dyn FailoverHost>,
        outcome: Arc<OutcomeSlot>,
    ) -> Self {
        Self { partition, host, outcome }
    }
}

impl Applier for FailoverApplier {
    fn apply(&mut self, committed: CommittedLog<'_>) -> Result<(), String> {
        let CommittedLog { slot, is_own, log, timestamp, cut } = committed;
        let (partition, slot) = (self.partition.0, slot.0);
        self.host.apply(FailoverLog { log, partition, slot, is_own, timestamp, cut })
    }

    fn delivered(&mut self, ticket: u64) {
        self.outcome.call(self.partition, ticket..ticket + 1, Outcome::Delivered);
    }
}
