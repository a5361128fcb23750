//! Calls the host for each log, and publishes the result: at once, or at the end of the host's batch.

use std::time::{Duration, Instant};

use super::handle::Partition;
use crate::ids::Slot;
use crate::runtime::host::{Applier, CommittedLog};

const BATCH_LOGS_MAX: usize = 1024;
/// Flow control and back-pressure see no progress during a batch.
const BATCH_BYTES_MAX: usize = 4 << 20;
const BATCH_TIME_MAX: Duration = Duration::from_millis(50);

/// A log that the host has been given.
#[derive(Clone, Copy)]
struct Given {
    slot: Slot,
    bytes: usize,
    is_own: bool,
}

/// Belongs to one apply worker.
pub(super) struct Feed<'a> {
    partition: &'a Partition,
    applier: Box<dyn Applier>,
    has_batches: bool,
    /// The logs of the open batch, their size, and when the first was given.
    batch: Vec<Given>,
    batch_bytes: usize,
    began: Instant,
}

impl<'a> Feed<'a> {
    pub fn new(partition: &'a Partition, applier: Box<dyn Applier>) -> Self {
        let (has_batches, began) = (applier.has_batches(), Instant::now());
        Self { partition, applier, has_batches, batch: Vec::new(), batch_bytes: 0, began }
    }

    /// The last slot that the host has, published or not.
    pub fn last_slot(&self) -> Slot {
        self.batch.last().map_or_else(|| self.partition.delivered(), |log| log.slot)
    }

    /// Waits out a suspension. Returns whether the logs of the current item have been discarded.
    pub fn skips_item(&mut self) -> Result<bool, String> {
        let queue = self.partition.apply_queue();
        if queue.is_suspended() {
            self.end_batch()?;
            queue.wait_for_resume();
        }
        Ok(queue.is_discarded())
    }

    /// Gives one log to the host, unless it has it already, the log is discarded or the thread stops.
    pub fn apply(&mut self, log: CommittedLog<'_>) -> Result<(), String> {
        let (queue, slot) = (self.partition.apply_queue(), log.slot);
        let given = Given { slot, bytes: log.log.bytes().len(), is_own: log.is_own };
        if self.skips_item()? {
            return Ok(());
        }
        if queue.host_has(slot) {
            return self.skip(slot);
        }
        let applier = &mut self.applier;
        let is_ready = applier.is_ready(slot) || queue.wait_for_host(|| applier.is_ready(slot));
        if !is_ready || queue.is_stopping() {
            return Ok(());
        }
        if !self.has_batches {
            self.time_delivery(given);
            self.call(slot, |applier| applier.apply(log))?;
            // At once, because the next log may take long or may wait for this outcome.
            self.publish(given);
            return Ok(());
        }
        if self.batch.is_empty() {
            self.began = Instant::now();
        }
        self.call(slot, |applier| applier.apply(log))?;
        self.batch.push(given);
        self.batch_bytes += given.bytes;
        let is_full = self.batch.len() >= BATCH_LOGS_MAX
            || self.batch_bytes >= BATCH_BYTES_MAX
            || self.began.elapsed() >= BATCH_TIME_MAX;
        if is_full {
            self.end_batch()?;
            self.partition.group_state().wakeup().notify();
        }
        Ok(())
    }

    /// Counts a slot as delivered without a callback.
    pub fn skip(&mut self, slot: Slot) -> Result<(), String> {
        self.end_batch().map(|()| self.partition.apply_queue().set_delivered(slot, 0))
    }

    /// Ends the open batch, if there is one. After an error, none of its logs is published.
    pub fn end_batch(&mut self) -> Result<(), String> {
        let Some(&Given { slot, .. }) = self.batch.last() else { return Ok(()) };
        self.call(slot, |applier| applier.end_batch(slot))?;
        let mut batch = std::mem::take(&mut self.batch);
        for log in batch.drain(..) {
            self.time_delivery(log);
            self.publish(log);
        }
        (self.batch, self.batch_bytes) = (batch, 0);
        Ok(())
    }

    fn call(
        &mut self,
        slot: Slot,
        callback: impl FnOnce(&mut dyn Applier) -> Result<(), String>,
    ) -> Result<(), String> {
        let queue = self.partition.apply_queue();
        queue.set_calling(Some(slot));
        let result = callback(&mut *self.applier);
        queue.set_calling(None);
        result.map_err(|reason| format!("slot {slot}: {reason}"))
    }

    fn time_delivery(&self, log: Given) {
        if log.is_own {
            self.partition.ledger().begin_delivery();
        }
    }

    fn publish(&mut self, Given { slot, bytes, is_own }: Given) {
        self.partition.apply_queue().set_delivered(slot, bytes);
        if is_own {
            self.applier.delivered(self.partition.ledger().add_delivered());
        } else {
            self.partition.ledger().add_replayed();
        }
    }
}
