//! The thread that gives one partition's logs to the host, in slot order.

use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::Arc;

use super::feed::Feed;
use super::handle::Partition;
use super::wake_chain::WakeChain;
use crate::ids::Slot;
use crate::replica::output::{Delivery, DeliveryBody, WorkItem};
use crate::runtime::host::{CommittedLog, HostBuffer, HostLog, Loss, RuntimeHost};
use crate::runtime::threads::failure::panic_text;
use crate::types::link::Compression;
use crate::types::snapshot::Job;

/// The event loop is woken after this many delivered bytes, even if it has not asked for progress.
/// Flow control depends on them, and waiting for the next tick would cost bandwidth.
const PROGRESS_BYTES: usize = 1 << 20;

pub struct ApplyWorker {
    partition: Arc<Partition>,
    host: Arc<dyn RuntimeHost>,
    chain: Arc<WakeChain>,
    buffer: HostBuffer,
    unreported_bytes: usize,
}

impl ApplyWorker {
    pub fn new(
        partition: Arc<Partition>,
        host: Arc<dyn RuntimeHost>,
        chain: Arc<WakeChain>,
    ) -> Self {
        Self { partition, host, chain, buffer: HostBuffer::default(), unreported_bytes: 0 }
    }

    /// The thread's body.
    pub fn run(mut self) {
        let name = format!("the apply worker of partition {}", self.partition.id());
        let reason = match catch_unwind(AssertUnwindSafe(|| self.work())) {
            Ok(result) => result.err().map(|reason| format!("{name}: {reason}")),
            Err(panic) => {
                let slot = self.partition.calling().map(|slot| format!("slot {slot}"));
                let place = slot.as_deref().unwrap_or("between two callbacks");
                Some(format!("{name} panicked at {place}: {}", panic_text(&*panic)))
            }
        };
        if let Some(reason) = reason {
            self.partition.group_state().failure().report(reason);
        }
        // Nothing is delivered after a failure. The queue is stopped once the intake is closed.
        while self.wait_for_items(&mut Vec::new()) {}
        self.lose_outstanding();
    }

    fn wait_for_items(&self, items: &mut Vec<WorkItem>) -> bool {
        let continues = self.partition.apply_queue().wait_for_items(items);
        self.chain.pass_on();
        continues
    }

    fn work(&mut self) -> Result<(), String> {
        let partition = self.partition.clone();
        let mut feed = Feed::new(&partition, self.host.clone().applier(partition.id()));
        let (queue, mut items) = (partition.apply_queue(), Vec::new());
        while self.wait_for_items(&mut items) {
            let last = items.len() - 1;
            for (position, item) in items.drain(..).enumerate() {
                if queue.is_stopping() {
                    return feed.end_batch();
                }
                if !matches!(item, WorkItem::Deliver(_)) {
                    feed.end_batch()?;
                }
                self.process(item, &mut feed)?;
                // The event loop takes the delivered slot of an idle worker as final.
                if position == last {
                    feed.end_batch()?;
                }
                queue.finish_item();
            }
            partition.group_state().wakeup().notify_progress();
        }
        Ok(())
    }

    fn process(&mut self, item: WorkItem, feed: &mut Feed<'_>) -> Result<(), String> {
        let (jobs, host) = (self.partition.group_state().jobs(), &self.host);
        match item {
            WorkItem::Deliver(_) if feed.skips_item()? => {}
            WorkItem::Deliver(delivery) => self.deliver(&delivery, feed)?,
            WorkItem::Lost { logs, .. } => self.lose(logs.into(), Loss::Certain),
            WorkItem::Unknown { logs, .. } => self.lose(logs.into(), Loss::Unknown),
            WorkItem::Save { number, partition, slot } => {
                jobs.run_save(Job(number), partition, |writer| host.save(partition, slot, writer));
            }
            WorkItem::Digest { number, partition } => {
                let digests = self.partition.group_state().digests();
                digests.run(Job(number), partition, |cancelled| host.digest(partition, cancelled));
            }
            WorkItem::Load { number, partition, slot } => {
                // The host may report this slot as persisted while it loads.
                self.partition.apply_queue().raise_highest(slot);
                jobs.run_load(Job(number), partition, |reader| host.load(partition, slot, reader));
            }
        }
        Ok(())
    }

    fn deliver(&mut self, delivery: &Delivery, feed: &mut Feed<'_>) -> Result<(), String> {
        let Delivery { first_slot, executed_here: is_own, cut, .. } = *delivery;
        let (partition, last) = (&*self.partition, feed.last_slot());
        // The replica asserts the same when it numbers the slots. A log start may skip logs that the
        // host's own files hold.
        let previous = Slot(first_slot.0 - 1);
        let is_skip = previous > last && partition.apply_queue().host_has(previous);
        assert!(
            last == Slot(0) || previous == last || is_skip,
            "partition {}: slot {first_slot} follows {last}",
            partition.id()
        );
        let host = &*self.host;
        let last = Slot(previous.0 + u64::from(delivery.body.logs()));
        if cut.is_some() && !host.uses_watermark() && !partition.apply_queue().host_has(last) {
            return Err(format!(
                "slot {first_slot}: a takeover has dropped transactions, and this host does not \
                 use the watermark; run the same host on all replicas"
            ));
        }
        let mut pass = |slot, timestamp, log: HostLog<'_>| {
            let cut = cut.filter(|&cut| timestamp > cut);
            if is_own && cut.is_some() && !partition.apply_queue().is_stopping() {
                // The other replicas keep its transactions up to the cut.
                feed.skip(slot)?;
                lose(partition, host, 1, Loss::Unknown);
                return Ok(());
            }
            let timestamp = (timestamp > 0).then_some(timestamp);
            feed.apply(CommittedLog { slot, is_own, log, timestamp, cut })
        };
        let damaged = |slot, error| format!("slot {slot}: {error}");
        match &delivery.body {
            DeliveryBody::Logs(logs) if logs.body().codec() != Compression::Off => {
                let copy =
                    self.buffer.decompress(logs.body()).map_err(|it| damaged(first_slot, it))?;
                for (log, slot) in logs.split(copy).zip((first_slot.0..).map(Slot)) {
                    let (with_nul, timestamp) = log.map_err(|it| damaged(slot, it))?;
                    pass(slot, timestamp, HostLog::new(with_nul))?;
                }
            }
            DeliveryBody::Logs(logs) => {
                for (log, slot) in logs.iter().zip((first_slot.0..).map(Slot)) {
                    let log = log.map_err(|it| damaged(slot, it))?;
                    pass(slot, log.timestamp(), self.buffer.lend(log.with_nul()))?;
                }
            }
            DeliveryBody::Joined { fragments, length, timestamp } => {
                let log =
                    self.buffer.join(fragments, *length).map_err(|it| damaged(first_slot, it))?;
                pass(first_slot, *timestamp, log)?;
            }
        }
        self.buffer.trim();
        self.report_progress(delivery.body.byte_len());
        Ok(())
    }

    fn report_progress(&mut self, bytes: usize) {
        let wakeup = self.partition.group_state().wakeup();
        self.unreported_bytes += bytes;
        if self.unreported_bytes >= PROGRESS_BYTES {
            self.unreported_bytes = 0;
            wakeup.notify();
        } else {
            wakeup.notify_progress();
        }
    }

    /// Any of these logs may have been proposed, so their outcome is unknown.
    fn lose_outstanding(&self) {
        let (id, logs) = (self.partition.id(), self.partition.outstanding());
        if logs > 0 {
            log::warn!(
                "partition {id}: {logs} accepted logs were not delivered and are lost to this \
                 replica; other replicas may still deliver them"
            );
            self.lose(logs, Loss::Unknown);
        }
    }

    fn lose(&self, logs: u64, loss: Loss) {
        lose(&self.partition, &*self.host, logs, loss);
    }
}

/// Ends the oldest outstanding logs without a delivery.
fn lose(partition: &Partition, host: &dyn RuntimeHost, logs: u64, loss: Loss) {
    let first = partition.settled() + 1;
    partition.ledger().add_lost(logs);
    host.lost(partition.id(), first..first + logs, loss);
}

#[cfg(test)]
mod tests;
