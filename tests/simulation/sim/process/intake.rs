//! The queues from the workers to the replica, by the rules of `src/runtime/partition/intake.rs`.

use std::collections::VecDeque;

use bytes::BytesMut;
use mako_raft::replica::output::Gate;
use mako_raft::replica::payload::codec::Encoder;
use mako_raft::replica::payload::{
    compress, timed_fragments, Chunk, ChunkWriter, Origin, PER_LOG_BYTES,
};
use mako_raft::replica::{Allowance, Amount, Replica};
use mako_raft::types::link::Compression;
use mako_raft::types::snapshot::RefusalKind;

use crate::sim::checks::account::Account;
use crate::sim::coverage::Count;
use crate::sim::host::logs::LogPrint;
use crate::sim::plan::{partition_id, Feature, Plan};
use crate::sim::world::Context;

/// The runtime skips short chunks, and those of a partition that has not shrunk lately.
const COMPRESSED_PERMILLE: u64 = 700;
/// With back-pressure. It is scaled down like the limits that it counts against.
pub const RECEIPT_BYTES: usize = 16;

struct Queued {
    chunk: Chunk,
    /// It keeps its place while the compression thread works on it.
    is_compressing: bool,
}

#[derive(Default)]
struct Queue {
    sealed: VecDeque<Queued>,
    open: Option<ChunkWriter>,
    accepted: Amount,
    allowance: Allowance,
}

pub struct Intakes {
    pub account: Account,
    pub fragment_bytes: usize,
    origin: Origin,
    queue_bytes: usize,
    gate: Gate,
    is_stopped: bool,
    compresses: bool,
    /// The partition of each chunk that awaits its compression, oldest first.
    compressing: VecDeque<usize>,
    queues: Vec<Queue>,
    refuses_next: bool,
    refusals: Vec<RefusalKind>,
    has_refused_untimed: bool,
    highest_timestamp: u64,
    wakes_loop: bool,
}

impl Intakes {
    pub fn new(origin: Origin, plan: &Plan) -> Self {
        Self {
            account: Account::new(plan.partitions),
            fragment_bytes: plan.load.fragment_bytes,
            origin,
            queue_bytes: plan.limits.queue_bytes,
            gate: Gate::Closed { leader: None },
            is_stopped: false,
            compresses: plan.has(Feature::Compression),
            compressing: VecDeque::new(),
            queues: (0..plan.partitions).map(|_| Queue::default()).collect(),
            refuses_next: false,
            refusals: Vec::new(),
            has_refused_untimed: false,
            highest_timestamp: 0,
            wakes_loop: false,
        }
    }

    // The host's side.

    pub fn gate(&self) -> Gate {
        self.gate
    }

    /// No simulated log is a no-op.
    pub fn is_closed(&self) -> bool {
        self.is_stopped || matches!(self.gate, Gate::Closed { .. } | Gate::NoOps { .. })
    }

    pub fn would_block(&self, partition: usize) -> bool {
        let is_full = self.account.queued_bytes(partition) >= self.queue_bytes;
        !self.is_closed() && (self.gate.holds() || is_full || !self.is_allowed(partition))
    }

    pub fn is_limited(&self, partition: usize) -> bool {
        self.queues[partition].allowance != Allowance::default()
    }

    fn is_allowed(&self, partition: usize) -> bool {
        let Queue { accepted, allowance, .. } = self.queues[partition];
        allowance.admits(accepted)
    }

    /// The next log is refused whatever the gate says, as one that is too long would be.
    pub fn refuse_next(&mut self) {
        self.refuses_next = true;
    }

    pub fn cancel_refusal(&mut self) {
        self.refuses_next = false;
    }

    /// Returns whether the logs, each with its timestamp, are accepted. `kind` is how the host
    /// would be refused.
    pub fn submit(
        &mut self,
        partition: usize,
        logs: &[(Vec<u8>, u64)],
        kind: RefusalKind,
        cx: &mut Context,
    ) -> bool {
        self.wakes_loop = true;
        if std::mem::take(&mut self.refuses_next) || self.is_closed() {
            self.refusals.push(kind);
            self.has_refused_untimed |= logs.iter().any(|&(_, timestamp)| timestamp == 0);
            cx.count(Count::Refusal);
            return false;
        }
        for (log, timestamp) in logs {
            self.push(partition, log, *timestamp, cx);
        }
        true
    }

    fn push(&mut self, partition: usize, log: &[u8], timestamp: u64, cx: &mut Context) {
        self.account.accepted(partition, LogPrint::of(log), cx.now());
        cx.count(Count::Accepted);
        let accepted = &mut self.queues[partition].accepted;
        *accepted = accepted.plus(Amount::one_log(log.len() + PER_LOG_BYTES));
        self.highest_timestamp = self.highest_timestamp.max(timestamp);
        let (origin, id, most) = (self.origin, partition_id(partition), self.fragment_bytes);
        let fits = |open: &ChunkWriter| {
            open.len() + log.len() <= 2 * most && (timestamp == 0 || open.is_timed())
        };
        if log.len() > most || !self.queues[partition].open.as_ref().is_none_or(fits) {
            self.seal(partition, cx);
        }
        if log.len() > most {
            for chunk in timed_fragments(origin, id, log, timestamp, most, BytesMut::with_capacity)
            {
                self.enqueue(partition, chunk.with_checksum(), cx);
            }
        } else {
            let begin =
                || ChunkWriter::for_log(origin, id, log, timestamp, BytesMut::with_capacity);
            self.queues[partition].open.get_or_insert_with(begin).push_timed(log, timestamp);
        }
    }

    /// Later logs go into another entry.
    pub fn seal(&mut self, partition: usize, cx: &mut Context) {
        if let Some(open) = self.queues[partition].open.take() {
            self.enqueue(partition, open.seal(), cx);
        }
    }

    fn enqueue(&mut self, partition: usize, mut chunk: Chunk, cx: &mut Context) {
        if cx.plan.has(Feature::Overload) {
            chunk.queued_bytes += chunk.logs as usize * RECEIPT_BYTES;
        }
        let is_compressing =
            self.compresses && !chunk.is_promise() && cx.random.chance(COMPRESSED_PERMILLE);
        self.compressing.extend(is_compressing.then_some(partition));
        self.account.queued(partition, chunk.queued_bytes);
        self.queues[partition].sealed.push_back(Queued { chunk, is_compressing });
    }

    pub fn takes_promises(&self) -> bool {
        !self.is_stopped && matches!(self.gate, Gate::Open | Gate::Suspended)
    }

    pub fn promise(&mut self, partition: usize, timestamp: u64, cx: &mut Context) {
        cx.minor(|| format!("promises {timestamp} on {partition}"));
        if self.takes_promises() {
            cx.count(Count::Promise);
            (self.wakes_loop, self.highest_timestamp) =
                (true, self.highest_timestamp.max(timestamp));
            self.seal(partition, cx);
            self.enqueue(
                partition,
                Chunk::promise(self.origin, partition_id(partition), timestamp),
                cx,
            );
        }
    }

    /// Of all accepted logs and promises.
    pub fn highest_timestamp(&self) -> u64 {
        self.highest_timestamp
    }

    // The compression thread.

    pub fn is_compressing(&self) -> bool {
        !self.compressing.is_empty()
    }

    /// Four threads take the chunks of all partitions in order, and any of them may finish first.
    pub fn compress_one(&mut self, cx: &mut Context) {
        let at = cx.random.below(self.compressing.len().clamp(1, 4));
        let Some(partition) = self.compressing.remove(at) else { return };
        let earlier = self.compressing.range(..at).filter(|&&it| it == partition).count();
        let mut waiting = self.queues[partition].sealed.iter_mut().filter(|it| it.is_compressing);
        let queued = waiting.nth(earlier).expect("every job has a chunk");
        let encoder = &mut Encoder::new(Compression::Lz4);
        if let Some(smaller) = compress(&queued.chunk, encoder, BytesMut::with_capacity) {
            queued.chunk = smaller.with_checksum();
            cx.count(Count::Compressed);
        }
        (queued.is_compressing, self.wakes_loop) = (false, true);
    }

    // The event loop's side.

    pub fn set_gate(&mut self, gate: Gate) {
        self.gate = gate;
    }

    pub fn set_allowance(&mut self, partition: usize, allowance: Allowance) {
        self.queues[partition].allowance = allowance;
    }

    pub fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub fn take_wakeup(&mut self) -> bool {
        std::mem::take(&mut self.wakes_loop)
    }

    pub fn report_refusals(&mut self, replica: &mut Replica) {
        if std::mem::take(&mut self.has_refused_untimed) {
            replica.untimed_log_refused();
        }
        for kind in self.refusals.drain(..) {
            replica.log_refused(kind);
        }
    }

    pub fn is_filled(&self, partition: usize) -> bool {
        self.queues[partition].open.is_some() || !self.queues[partition].sealed.is_empty()
    }

    pub fn has_queued_logs(&self) -> bool {
        (0..self.queues.len()).any(|partition| self.is_filled(partition))
    }

    pub fn has_wanted_logs(&self, replica: &Replica) -> bool {
        self.queues.iter().enumerate().any(|(partition, queue)| {
            let can_take =
                queue.sealed.front().map_or(queue.open.is_some(), |it| !it.is_compressing);
            can_take && replica.wants(partition_id(partition))
        })
    }

    pub fn take(&mut self, partition: usize, may_wait: bool, cx: &mut Context) -> Option<Chunk> {
        if self.queues[partition].sealed.is_empty() {
            self.seal(partition, cx);
        }
        let sealed = &mut self.queues[partition].sealed;
        if sealed.front()?.is_compressing && may_wait {
            return None;
        }
        let Queued { chunk, is_compressing } = sealed.pop_front()?;
        if is_compressing {
            let at = self.compressing.iter().position(|&it| it == partition);
            self.compressing.remove(at.expect("the chunk has a job"));
        }
        Some(chunk)
    }

    pub fn chunks(&self, partition: usize) -> usize {
        self.queues[partition].sealed.len()
    }

    /// The logs that the replica has not taken yet.
    pub fn logs(&self) -> u64 {
        let logs = |queue: &Queue| {
            let open = queue.open.iter().map(ChunkWriter::logs);
            queue.sealed.iter().map(|it| it.chunk.logs).chain(open).map(u64::from).sum::<u64>()
        };
        self.queues.iter().map(logs).sum()
    }
}
