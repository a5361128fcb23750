//! A host that executes transactions before it submits them, and holds them in batches meanwhile.

use std::collections::VecDeque;

use bytes::Bytes;
use mako_raft::types::snapshot::{Job, OnStepDown, RefusalKind, SnapshotEvent};

use super::database::{sum_of, Sum, Table};
use super::plan::HostPlan;
use crate::sim::load::LogPrint;
use crate::sim::random::Random;

/// A callback on the thread that announces leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Lead,
    StepDown,
    Pause(Job),
    Resume,
}

#[derive(Clone, Debug, Default)]
struct Partition {
    table: Table,
    /// Executed and not yet submitted.
    batch: Vec<Bytes>,
    /// Executed here and committed, but still queued for the leader callback.
    queued: Sum,
}

/// The host of one process.
pub struct Host {
    plan: HostPlan,
    partitions: Vec<Partition>,
    calls: VecDeque<Call>,
    refusals: Vec<RefusalKind>,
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
            calls: VecDeque::new(),
            refusals: Vec::new(),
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
        !self.is_paused && self.calls.is_empty()
    }

    /// Whether it has ever lost leadership while its workers were running.
    pub fn has_stepped_down_unpaused(&self) -> bool {
        self.has_stepped_down_unpaused
    }

    /// The effect that its own transactions have before they commit.
    fn speculation(&self, logs: Sum) -> Sum {
        match self.plan.promise() {
            OnStepDown::SavesAsLeader => Sum::default(),
            _ => logs,
        }
    }

    /// Executes a transaction and adds its log to the batch.
    pub fn execute(&mut self, partition: usize, log: Bytes) {
        let effect = self.speculation(sum_of(&[LogPrint::of(&log)]));
        self.partitions[partition].table.sum += effect;
        self.partitions[partition].batch.push(log);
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
        for log in self.take_batch(partition) {
            if self.plan.promise() == OnStepDown::Undo {
                self.partitions[partition].table.sum -= sum_of(&[LogPrint::of(&log)]);
            }
        }
    }

    /// The refusals that the core has not been told of.
    pub fn take_refusals(&mut self) -> Vec<RefusalKind> {
        std::mem::take(&mut self.refusals)
    }

    /// Its own committed logs were queued for the leader callback.
    pub fn queue_own(&mut self, partition: usize, logs: Sum) {
        let executed = self.speculation(logs);
        self.partitions[partition].queued += executed;
    }

    /// The leader callback if `executed_here`, and otherwise the follower callback.
    pub fn deliver(&mut self, partition: usize, slot: u64, logs: Sum, executed_here: bool) {
        let executed = if executed_here { self.speculation(logs) } else { Sum::default() };
        let partition = &mut self.partitions[partition];
        partition.queued -= executed;
        partition.table.sum += logs - executed;
        partition.table.slot = slot;
    }

    /// The table without the committed logs that are on their way to the leader callback.
    pub fn delivered_table(&self, partition: usize) -> Table {
        let Partition { table, queued, .. } = self.partitions[partition];
        Table { sum: table.sum - queued, ..table }
    }

    /// The table, for the save and load callbacks.
    pub fn table_mut(&mut self, partition: usize) -> &mut Table {
        &mut self.partitions[partition].table
    }

    /// Queues a callback, and returns true if no other one is running.
    pub fn call(&mut self, call: Call) -> bool {
        self.calls.push_back(call);
        self.calls.len() == 1
    }

    /// The callback that is running.
    pub fn running_call(&self) -> Option<Call> {
        self.calls.front().copied()
    }

    /// The running callback takes effect and returns.
    pub fn finish_call(&mut self) -> Option<SnapshotEvent> {
        match self.calls.pop_front()? {
            Call::Lead => (self.leads, self.is_eager) = (true, false),
            Call::Resume => self.is_paused = false,
            Call::Pause(job) => {
                self.is_paused = true;
                return Some(SnapshotEvent::Paused(job));
            }
            Call::StepDown => {
                self.leads = false;
                self.has_stepped_down_unpaused |= !self.is_paused;
                if self.plan.promise() == OnStepDown::Unknown {
                    self.late_bursts = self.random.pick(&[0, 0, 2, 20]);
                } else {
                    (0..self.partitions.len()).for_each(|partition| self.drop_batch(partition));
                }
                return Some(SnapshotEvent::SteppedDown);
            }
        }
        None
    }
}
