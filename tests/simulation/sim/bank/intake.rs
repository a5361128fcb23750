//! The queues from the workers to the replica, by the rules of `src/runtime/partition/intake.rs`.

use std::collections::VecDeque;

use bytes::BytesMut;
use mako_raft::replica::output::Gate;
use mako_raft::replica::payload::{timed_fragments, Chunk, ChunkWriter, Origin};
use mako_raft::replica::Replica;
use mako_raft::types::snapshot::RefusalKind;

use super::plan::{partition_id, FRAGMENT_BYTES, QUEUE_BYTES};
use crate::sim::features::Features;

#[derive(Default)]
struct Queue {
    sealed: VecDeque<Chunk>,
    open: Option<ChunkWriter>,
    undecided_bytes: usize,
}

impl Queue {
    fn seal_and_extend(&mut self, chunks: impl IntoIterator<Item = Chunk>) {
        for chunk in self.open.take().map(ChunkWriter::seal).into_iter().chain(chunks) {
            self.undecided_bytes += chunk.queued_bytes;
            self.sealed.push_back(chunk);
        }
    }
}

pub struct Intakes {
    origin: Origin,
    features: Features,
    gate: Gate,
    queues: Vec<Queue>,
    refuses_next: bool,
    has_refused: bool,
    has_refused_untimed: bool,
    highest_timestamp: u64,
}

impl Intakes {
    pub fn new(origin: Origin, partitions: usize, features: Features) -> Self {
        let queues = (0..partitions).map(|_| Queue::default()).collect();
        let gate = Gate::Closed { leader: None };
        Self {
            origin,
            features,
            gate,
            queues,
            refuses_next: false,
            has_refused: false,
            has_refused_untimed: false,
            highest_timestamp: 0,
        }
    }

    /// Of all accepted logs and promises.
    pub fn highest_timestamp(&self) -> u64 {
        self.highest_timestamp
    }

    pub fn set_gate(&mut self, gate: Gate, replica: &mut Replica) {
        self.gate = gate;
        for queue in self.queues.iter_mut().filter(|_| matches!(gate, Gate::Closed { .. })) {
            queue.seal_and_extend([]);
            for chunk in queue.sealed.drain(..) {
                replica.surrender(chunk);
            }
        }
    }

    /// The next log is refused whatever the gate says, as one that is too long would be.
    pub fn refuse_next(&mut self) {
        self.refuses_next = true;
    }

    fn is_closed(&self) -> bool {
        matches!(self.gate, Gate::Closed { .. } | Gate::NoOps { .. })
    }

    pub fn would_block(&self, partition: usize) -> bool {
        let is_full = self.queues[partition].undecided_bytes >= QUEUE_BYTES;
        self.gate == Gate::Hold || is_full && !self.is_closed()
    }

    /// Returns whether the log is accepted.
    pub fn submit(&mut self, partition: usize, log: &[u8], timestamp: u64) -> bool {
        if std::mem::take(&mut self.refuses_next) || self.is_closed() {
            self.has_refused = true;
            self.has_refused_untimed |= timestamp == 0;
            return false;
        }
        self.highest_timestamp = self.highest_timestamp.max(timestamp);
        let (origin, id) = (self.origin, partition_id(partition));
        let (queue, allocate) = (&mut self.queues[partition], BytesMut::with_capacity);
        if log.len() > FRAGMENT_BYTES {
            let fragments = timed_fragments(origin, id, log, timestamp, FRAGMENT_BYTES, allocate);
            queue.seal_and_extend(fragments);
            return true;
        }
        if queue.open.as_ref().is_some_and(|open| timestamp > 0 && !open.is_timed()) {
            queue.seal_and_extend([]);
        }
        let begin = || ChunkWriter::for_log(origin, id, log, timestamp, allocate);
        queue.open.get_or_insert_with(begin).push_timed(log, timestamp);
        true
    }

    pub fn takes_promises(&self) -> bool {
        matches!(self.gate, Gate::Open | Gate::Suspended)
    }

    /// Returns whether the promise is accepted.
    pub fn promise(&mut self, partition: usize, timestamp: u64) -> bool {
        let is_accepted = self.takes_promises();
        if is_accepted {
            self.highest_timestamp = self.highest_timestamp.max(timestamp);
            let promise = Chunk::promise(self.origin, partition_id(partition), timestamp);
            self.queues[partition].seal_and_extend([promise]);
        }
        is_accepted
    }

    pub fn release(&mut self, partition: usize, bytes: usize) {
        self.queues[partition].undecided_bytes -= bytes;
    }

    /// Passes on the refusals, and the chunks that the replica wants or else `everything`.
    pub fn drain(&mut self, replica: &mut Replica, everything: bool) {
        if std::mem::take(&mut self.has_refused_untimed) {
            replica.untimed_log_refused();
        }
        if std::mem::take(&mut self.has_refused) {
            replica.log_refused(RefusalKind::Error);
        }
        for (partition, queue) in self.queues.iter_mut().enumerate() {
            queue.seal_and_extend([]);
            while everything || self.gate == Gate::Hold || replica.wants(partition_id(partition)) {
                let Some(chunk) = queue.sealed.pop_front() else { break };
                self.features.submit(replica, chunk);
            }
        }
        if self.gate == Gate::Hold {
            replica.intakes_drained();
        }
    }
}
