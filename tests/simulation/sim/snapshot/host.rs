//! A host that executes transactions before it submits them, and holds them in batches meanwhile.

use std::collections::HashMap;

use bytes::Bytes;
use mako_raft::replica::notifier::{Call, Notifier, Outcome};
use mako_raft::replica::output::Leadership;
use mako_raft::types::snapshot::{OnStepDown, RefusalKind};

use super::database::{Effect, Table};
use super::plan::HostPlan;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::load::{LogName, LogPrint};
use crate::sim::random::Random;

#[derive(Clone, Debug, Default)]
struct Partition {
    table: Table,
    /// Executed and not yet submitted.
    batch: Vec<Bytes>,
    /// Executed here and committed, but still queued for the leader callback.
    queued: Effect,
}

/// The host of one process.
pub struct Host {
    plan: HostPlan,
    partitions: Vec<Partition>,
    /// The real one. Each of its calls takes effect when it returns.
    pub notifier: Notifier,
    refusals: Vec<RefusalKind>,
    /// The last slot that each undecided transaction has seen.
    reads: HashMap<LogName, u64>,
    leads: bool,
    is_paused: bool,
    /// It submits at its start, without waiting for leadership.
    is_eager: bool,
    has_stepped_down_unpaused: bool,
    /// The bursts that its workers still run after it has stepped down.
    late_bursts: u64,
    random: Random,
}

impl Host {
    /// A host with an empty database.
    pub fn new(plan: HostPlan, partitions: u32, mut random: Random) -> Self {
        Self {
            plan,
            partitions: vec![Partition::default(); partitions as usize],
            notifier: Notifier::new(false),
            refusals: Vec::new(),
            reads: HashMap::new(),
            leads: false,
            is_paused: false,
            is_eager: random.chance(200),
            has_stepped_down_unpaused: false,
            late_bursts: 0,
            random,
        }
    }

    /// Whether a worker runs a burst of transactions now.
    pub fn starts_burst(&mut self) -> bool {
        let is_late = self.late_bursts > 0;
        self.late_bursts -= u64::from(is_late);
        (self.leads || is_late) && !self.is_paused
    }

    /// Whether it submits while the library queues logs for a future leadership.
    pub fn is_eager(&self) -> bool {
        self.is_eager && self.is_idle()
    }

    /// Whether it is neither paused nor inside a callback of [`Call`].
    pub fn is_idle(&self) -> bool {
        !self.is_paused && self.notifier.running().is_none()
    }

    /// Whether its workers still run although it has stepped down.
    pub fn runs_late(&self) -> bool {
        self.late_bursts > 0
    }

    /// Whether it has ever lost leadership while its workers were running.
    pub fn has_stepped_down_unpaused(&self) -> bool {
        self.has_stepped_down_unpaused
    }

    /// The effect that its own transactions have before they commit.
    fn speculation(&self, logs: Effect) -> Effect {
        match self.plan.promise() {
            OnStepDown::SavesAsLeader => Effect::default(),
            _ => logs,
        }
    }

    /// Executes a transaction and adds its log to the batch.
    pub fn execute(&mut self, partition: usize, log: Bytes) {
        let print = LogPrint::of(&log);
        let effect =
            if self.can_undo() { Effect::NONE } else { self.speculation(Effect::of(&[print])) };
        let partition = &mut self.partitions[partition];
        self.reads.extend(print.name.map(|name| (name, partition.table.slot)));
        partition.table.state = partition.table.state.then(effect);
        partition.batch.push(log);
    }

    fn can_undo(&self) -> bool {
        self.plan.promise() == OnStepDown::Undo
    }

    /// The table as a transaction or a save sees it. A host that can undo keeps the writes of its
    /// batch apart until they are accepted.
    pub fn table(&self, partition: usize) -> Table {
        let Partition { table, batch, .. } = &self.partitions[partition];
        let apart: Vec<LogPrint> =
            batch.iter().filter(|_| self.can_undo()).map(|log| LogPrint::of(log)).collect();
        Table { state: table.state.then(Effect::of(&apart)), ..*table }
    }

    /// Its own `logs` are committed after the log of another incarnation in `last_foreign`.
    pub fn check_reads(&mut self, logs: &[LogPrint], last_foreign: u64) -> Checked {
        for log in logs {
            let read = log.name.and_then(|name| self.reads.remove(&name));
            // An undeclared host keeps the released queue, and is warned. It is never reported as clean.
            let is_declared = self.plan.promise() != OnStepDown::Unknown;
            if let Some(slot) = read.filter(|&slot| is_declared && slot < last_foreign) {
                let text = format!("{log} has read slot {slot}, and follows slot {last_foreign}");
                return Violation::new("a committed transaction has read all earlier logs", text);
            }
        }
        Ok(())
    }

    /// Whether the worker has to submit before it executes more.
    pub fn has_full_batch(&self, partition: usize) -> bool {
        self.partitions[partition].batch.len() >= self.plan.batch
    }

    /// Whether any executed transaction has not been submitted.
    pub fn holds_batch(&self) -> bool {
        self.partitions.iter().any(|partition| !partition.batch.is_empty())
    }

    /// The library accepts the batch.
    pub fn take_batch(&mut self, partition: usize) -> Vec<Bytes> {
        self.partitions[partition].table = self.table(partition);
        std::mem::take(&mut self.partitions[partition].batch)
    }

    /// The library refuses the batch.
    pub fn refuse_batch(&mut self, partition: usize) {
        use RefusalKind::*;
        if self.partitions[partition].batch.is_empty() {
            return;
        }
        // A host can undo only if its submit function has a result.
        let kinds: &[_] = match self.plan.promise() {
            OnStepDown::Undo => &[NotLeader, Error],
            _ => &[NotLeader, NotLeader, Error, Dropped],
        };
        self.refusals.push(self.random.pick(kinds));
        self.drop_batch(partition);
    }

    fn drop_batch(&mut self, partition: usize) {
        self.partitions[partition].batch.clear();
    }

    /// The refusals that the core has not been told of.
    pub fn take_refusals(&mut self) -> Vec<RefusalKind> {
        std::mem::take(&mut self.refusals)
    }

    /// Its own committed logs were queued for the leader callback.
    pub fn queue_own(&mut self, partition: usize, logs: Effect) {
        let executed = self.speculation(logs);
        let queued = &mut self.partitions[partition].queued;
        *queued = queued.then(executed);
    }

    /// The leader callback if `executed_here`, and otherwise the follower callback.
    pub fn deliver(&mut self, partition: usize, slot: u64, logs: Effect, executed_here: bool) {
        let executed = if executed_here { self.speculation(logs) } else { Effect::default() };
        let partition = &mut self.partitions[partition];
        partition.queued = executed.inverse().then(partition.queued);
        let replayed = executed.inverse().then(logs);
        partition.table.state = partition.table.state.then(replayed);
        partition.table.slot = slot;
    }

    /// The table without the committed logs that are on their way to the leader callback.
    pub fn delivered_table(&self, partition: usize) -> Table {
        let (table, queued) = (self.table(partition), self.partitions[partition].queued);
        Table { state: table.state.then(queued.inverse()), ..table }
    }

    /// The table, for the save and load callbacks.
    pub fn table_mut(&mut self, partition: usize) -> &mut Table {
        &mut self.partitions[partition].table
    }

    /// Whether its pause callback has returned, and its resume callback has not.
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// The running callback takes effect and returns.
    pub fn finish_call(&mut self, call: Call) -> Checked {
        match call {
            Call::Announce(Leadership::Gained { .. }) => {
                (self.leads, self.is_eager) = (true, false)
            }
            Call::Announce(Leadership::Lost) => {
                self.leads = false;
                self.has_stepped_down_unpaused |= !self.is_paused;
                if self.plan.promise() == OnStepDown::Unknown {
                    self.late_bursts = self.random.pick(&[0, 0, 2, 20]);
                } else {
                    (0..self.partitions.len()).for_each(|partition| self.drop_batch(partition));
                }
            }
            Call::Pause | Call::Resume => {
                let pauses = call == Call::Pause;
                if std::mem::replace(&mut self.is_paused, pauses) == pauses {
                    return Violation::new("every pause gets one resume", format!("{call:?}"));
                }
            }
            Call::Start(_) | Call::Stop | Call::Undo(_) | Call::AwaitReaders => {
                unreachable!("{call:?} is not for a running host without a watermark")
            }
        }
        self.notifier.end_call(Outcome::Returned);
        Ok(())
    }
}
