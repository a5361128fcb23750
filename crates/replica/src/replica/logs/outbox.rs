//! What this run accepted and the log has not decided yet: queued, then proposed, then committed or lost.
//!
//! Nothing is ever proposed twice, so nothing can be delivered twice: a chunk moves from its queue to
//! `in_flight` when raft-rs took it, and leaves when its position in the log is decided. The one
//! exception is a long log of which only some fragments were proposed when the term changed: nobody
//! can complete it any more (`streams.rs` discards it), so it is proposed anew from its first fragment.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::ids::{LogIndex, PartitionId, Term};

use crate::replica::amount::Quota;
use crate::replica::payload::{Chunk, ChunkPart};

/// How something accepted ended, in order per partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decided {
    /// Its partition.
    pub partition: PartitionId,
    /// How many logs ended.
    pub logs: u32,
    /// What leaves the queue bound.
    pub bytes: usize,
    /// What is known about them.
    pub fate: Fate,
}

/// What became of an accepted log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Committed,
    /// It is not committed and never will be.
    Lost,
    /// A log start has replaced the entry that would tell.
    Unknown,
}

#[derive(Debug, Default)]
struct Queue {
    chunks: VecDeque<Chunk>,
    bytes: usize,
    /// Fragments of one log proposed in `begun_in`, its last one still queued.
    begun: Vec<Chunk>,
    begun_in: Term,
    quota: Quota,
}

impl Queue {
    /// A partition without a quota only completes its open log.
    fn is_ready(&self) -> bool {
        self.chunks.front().is_some_and(|chunk| !self.quota.is_used_up() || matches!(chunk.part, ChunkPart::Fragment { first: false, .. }))
    }
}

#[derive(Debug)]
struct Proposed {
    index: LogIndex,
    term: Term,
    partition: PartitionId,
    logs: u32,
    /// What the submitter's bound counted.
    bytes: usize,
    /// What the proposal window counts.
    encoded_bytes: usize,
    has_untimed_log: bool,
    /// Of the entry's payload, where it is known.
    checksum: Option<u64>,
}

#[derive(Debug)]
enum InFlight {
    Proposed(Proposed),
    /// Logs that were never proposed and are lost; told after everything proposed before them is decided.
    Lost { partition: PartitionId, logs: u32 },
}

/// Queues and proposals of one group.
#[derive(Debug)]
pub struct Outbox {
    queues: BTreeMap<PartitionId, Queue>,
    /// Includes every partition with a chunk or an open log, so that the others cost a turn nothing.
    active: BTreeSet<PartitionId>,
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    queued_logs: u64,
    in_flight_logs: u64,
    /// The partition that is asked first next time, so that none waits behind the others.
    next: PartitionId,
    /// An emptied buffer, used again by each entry.
    spare: Vec<Decided>,
    /// No fragmented log is started until all open ones are complete.
    is_closing_logs: bool,
    /// The last term in which the rest of a partly proposed log was lost.
    abandoned_in: Option<Term>,
    has_untimed_loss: bool,
}

impl Outbox {
    /// Empty queues.
    pub fn new(partitions: &[PartitionId]) -> Self {
        Self {
            queues: partitions.iter().map(|&p| (p, Queue::default())).collect(),
            active: BTreeSet::new(),
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            queued_logs: 0,
            in_flight_logs: 0,
            next: PartitionId(0),
            spare: Vec::new(),
            is_closing_logs: false,
            abandoned_in: None,
            has_untimed_loss: false,
        }
    }

    /// Creates a point in the log at which no fragmented log is open, so that a replica can save there.
    pub fn close_open_logs(&mut self) {
        self.is_closing_logs = true;
    }

    /// Only some fragments of a log have been proposed.
    pub fn has_open_log(&self) -> bool {
        self.active_queues().any(|queue| !queue.begun.is_empty())
    }

    /// A buffer for what is decided. Give it back by [`Outbox::keep_buffer`].
    pub fn buffer(&mut self) -> Vec<Decided> {
        std::mem::take(&mut self.spare)
    }

    /// See [`Outbox::buffer`].
    pub fn keep_buffer(&mut self, emptied: Vec<Decided>) {
        debug_assert!(emptied.is_empty());
        self.spare = emptied;
    }

    /// Queues an accepted chunk.
    ///
    /// # Panics
    /// When the partition is not of this group: the runtime routes by group.
    pub fn push(&mut self, chunk: Chunk) {
        let queue = self.queues.get_mut(&chunk.partition).expect("a partition of this group");
        queue.bytes += chunk.bytes.len();
        self.queued_logs += u64::from(chunk.logs);
        self.active.insert(chunk.partition);
        queue.chunks.push_back(chunk);
    }

    fn active_queues(&self) -> impl Iterator<Item = &Queue> {
        self.active.iter().map(|partition| &self.queues[partition])
    }

    /// Sets how much of `partition` may be proposed from now on.
    pub fn set_quota(&mut self, partition: PartitionId, quota: Quota) {
        if let Some(queue) = self.queues.get_mut(&partition) {
            queue.quota = quota;
        }
    }

    /// A chunk of `partition` waits for a new quota.
    pub fn awaits_quota(&self, partition: PartitionId) -> bool {
        self.queues.get(&partition).is_some_and(|queue| !queue.chunks.is_empty() && !queue.is_ready())
    }

    /// Bytes queued for `partition`.
    pub fn queued_bytes(&self, partition: PartitionId) -> usize {
        self.queues.get(&partition).map_or(0, |q| q.bytes)
    }

    /// Bytes proposed and not decided.
    pub fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// XXH3 of the payload of the entry with this index and term, when it is one of those proposed and not
    /// decided here, and somebody computed it.
    pub fn checksum_of(&self, index: LogIndex, term: Term) -> Option<u64> {
        let before = |proposal: &InFlight| match proposal {
            InFlight::Proposed(p) => p.index < index,
            InFlight::Lost { .. } => false,
        };
        // What a former leadership left may be out of order here: then nothing is found, never another entry.
        match self.in_flight.get(self.in_flight.partition_point(before))? {
            InFlight::Proposed(p) if (p.index, p.term) == (index, term) => p.checksum,
            _ => None,
        }
    }

    /// Logs queued or proposed.
    pub fn undecided_logs(&self) -> u64 {
        self.queued_logs + self.in_flight_logs
    }

    /// A fragmented log was begun in `term`, and will never be completed.
    pub fn has_abandoned_log(&self, term: Term) -> bool {
        self.abandoned_in == Some(term)
    }

    /// Whether a log without a timestamp may have been lost since the last call.
    pub fn take_untimed_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_untimed_loss)
    }

    /// Nothing waits to be proposed.
    pub fn is_queue_empty(&self) -> bool {
        self.active.is_empty() || self.active_queues().all(|q| q.chunks.is_empty())
    }

    /// Something other than a promise waits to be proposed.
    pub fn has_queued_logs(&self) -> bool {
        self.active_queues().flat_map(|q| &q.chunks).any(|chunk| !chunk.is_promise())
    }

    /// Something waits to be proposed, and is not throttled.
    pub fn has_proposals(&self) -> bool {
        !self.active.is_empty() && self.active_queues().any(Queue::is_ready)
    }

    /// Sets from which of the partitions with queued chunks no further log is taken.
    pub fn throttle(&mut self, is_throttled: impl Fn(PartitionId) -> bool) {
        for &partition in &self.active {
            let queue = self.queues.get_mut(&partition).expect("a partition of this group");
            queue.quota = if is_throttled(partition) { Quota::NONE } else { Quota::default() };
        }
    }

    /// Something other than a no-op waits to be proposed.
    pub fn has_queued_transactions(&self) -> bool {
        self.active_queues().flat_map(|q| &q.chunks).any(|chunk| !chunk.has_only_no_ops())
    }

    /// Nothing proposed waits for its decision.
    pub fn is_settled(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Takes chunks to propose in `term`, one partition after the other, until about `bytes` are taken; at least one, unless
    /// an open log has to be closed first. If `bytes` is 0, it takes only the next fragment of an open log.
    pub fn take(&mut self, term: Term, bytes: usize) -> Vec<Chunk> {
        self.restart_broken_logs(term);
        self.is_closing_logs = self.is_closing_logs && self.has_open_log();
        let mut taken = Vec::new();
        let mut left = bytes.max(1);
        let order = self.active.range(self.next..).chain(self.active.range(..self.next));
        let mut progress = true;
        while left > 0 && progress {
            progress = false;
            for &partition in order.clone() {
                let queue = self.queues.get_mut(&partition).expect("from the same map");
                let opens_a_log = |chunk: &Chunk| matches!(chunk.part, ChunkPart::Fragment { first: true, .. });
                if !queue.is_ready() || bytes == 0 && queue.begun.is_empty() || self.is_closing_logs && queue.chunks.front().is_some_and(opens_a_log) {
                    continue;
                }
                let Some(mut chunk) = queue.chunks.pop_front() else { continue };
                queue.bytes -= chunk.bytes.len();
                if let Some(rest) = queue.quota.take(&mut chunk) {
                    queue.bytes += rest.bytes.len();
                    queue.chunks.push_front(rest);
                }
                left = left.saturating_sub(chunk.bytes.len());
                taken.push(chunk);
                progress = true;
                if left == 0 {
                    self.next = PartitionId(partition.0 + 1);
                    break;
                }
            }
        }
        self.active.retain(|partition| self.queues.get(partition).is_some_and(|q| !q.chunks.is_empty() || !q.begun.is_empty()));
        self.queued_logs -= taken.iter().map(|c| u64::from(c.logs)).sum::<u64>();
        taken
    }

    /// Puts back, in order, what raft-rs did not take.
    pub fn put_back(&mut self, chunks: Vec<Chunk>) {
        for chunk in chunks.into_iter().rev() {
            let queue = self.queues.get_mut(&chunk.partition).expect("taken from here");
            queue.bytes += chunk.bytes.len();
            self.queued_logs += u64::from(chunk.logs);
            self.active.insert(chunk.partition);
            queue.chunks.push_front(chunk);
        }
    }

    /// raft-rs gave `chunk` this place.
    pub fn proposed(&mut self, chunk: Chunk, index: LogIndex, term: Term) {
        self.in_flight_bytes += chunk.bytes.len();
        self.in_flight_logs += u64::from(chunk.logs);
        self.in_flight.push_back(InFlight::Proposed(Proposed {
            index,
            term,
            partition: chunk.partition,
            logs: chunk.logs,
            bytes: chunk.queued_bytes,
            encoded_bytes: chunk.bytes.len(),
            has_untimed_log: chunk.has_untimed_log,
            checksum: chunk.checksum,
        }));
        let ChunkPart::Fragment { last, .. } = chunk.part else { return };
        self.active.insert(chunk.partition);
        let queue = self.queues.get_mut(&chunk.partition).expect("taken from here");
        if last {
            queue.begun.clear();
        } else {
            // Its bytes leave the bound with the first proposal; a second one must not release them again.
            queue.begun.push(Chunk { queued_bytes: 0, ..chunk });
            queue.begun_in = term;
        }
    }

    fn restart_broken_logs(&mut self, term: Term) {
        for partition in &self.active {
            let Some(queue) = self.queues.get_mut(partition).filter(|q| q.begun_in != term) else { continue };
            for chunk in std::mem::take(&mut queue.begun).into_iter().rev() {
                queue.bytes += chunk.bytes.len();
                queue.chunks.push_front(chunk);
            }
        }
    }

    /// The entry at `index` is committed with `term`. Decides every proposal whose place that settles: an
    /// entry of a later term at or before a proposal's index means that the proposal can never commit.
    pub fn decide(&mut self, index: LogIndex, term: Term, decided: &mut Vec<Decided>) {
        while let Some(InFlight::Proposed(front)) = self.in_flight.front() {
            let committed = front.index == index && front.term == term;
            if !committed && front.term >= term {
                break;
            }
            decided.push(self.settle_front(if committed { Fate::Committed } else { Fate::Lost }));
        }
        self.tell_lost(decided);
    }

    /// The log goes on behind a log start: whatever became of proposals through `index`, nobody here learns it.
    pub fn lose_through(&mut self, index: LogIndex, decided: &mut Vec<Decided>) {
        while matches!(self.in_flight.front(), Some(InFlight::Proposed(front)) if front.index <= index) {
            decided.push(self.settle_front(Fate::Unknown));
        }
        self.tell_lost(decided);
    }

    fn settle_front(&mut self, fate: Fate) -> Decided {
        let Some(InFlight::Proposed(front)) = self.in_flight.pop_front() else {
            unreachable!("the caller looked at it")
        };
        self.has_untimed_loss |= front.has_untimed_log && fate != Fate::Committed;
        self.in_flight_bytes -= front.encoded_bytes;
        self.in_flight_logs -= u64::from(front.logs);
        Decided { partition: front.partition, logs: front.logs, bytes: front.bytes, fate }
    }

    fn tell_lost(&mut self, decided: &mut Vec<Decided>) {
        while let Some(&InFlight::Lost { partition, logs }) = self.in_flight.front() {
            self.in_flight.pop_front();
            self.in_flight_logs -= u64::from(logs);
            decided.push(Decided { partition, logs, bytes: 0, fate: Fate::Lost });
        }
    }

    /// Everything not proposed yet is lost. Its bytes are released at once; the loss is told in its place.
    pub fn lose_queued(&mut self, decided: &mut Vec<Decided>) {
        for partition in std::mem::take(&mut self.active) {
            let queue = self.queues.get_mut(&partition).expect("a partition of this group");
            if !queue.begun.is_empty() {
                self.abandoned_in = self.abandoned_in.max(Some(queue.begun_in));
            }
            queue.begun.clear();
            queue.bytes = 0;
            let chunks = std::mem::take(&mut queue.chunks);
            self.has_untimed_loss |= chunks.iter().any(|chunk| chunk.has_untimed_log);
            let bytes: usize = chunks.iter().map(|c| c.queued_bytes).sum();
            let logs: u32 = chunks.iter().map(|c| c.logs).sum();
            if bytes > 0 {
                decided.push(Decided { partition, logs: 0, bytes, fate: Fate::Lost });
            }
            if logs > 0 {
                self.queued_logs -= u64::from(logs);
                self.in_flight_logs += u64::from(logs);
                self.in_flight.push_back(InFlight::Lost { partition, logs });
            }
        }
        self.tell_lost(decided);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ProcessId, RunId};
    use crate::replica::payload::{fragments, ChunkWriter, Origin};

    const P: PartitionId = PartitionId(0);
    const Q: PartitionId = PartitionId(1);
    const HERE: Origin = Origin { process: ProcessId(0), run: RunId(1) };

    fn log(partition: PartitionId, bytes: &[u8]) -> Chunk {
        let mut writer = ChunkWriter::new(HERE, partition, 16);
        writer.push(bytes);
        writer.seal()
    }

    fn propose_all(outbox: &mut Outbox, first_index: u64, term: u64) -> u64 {
        let taken = outbox.take(Term(term), usize::MAX);
        let count = taken.len() as u64;
        for (i, chunk) in taken.into_iter().enumerate() {
            outbox.proposed(chunk, LogIndex(first_index + i as u64), Term(term));
        }
        count
    }

    fn decide(outbox: &mut Outbox, index: u64, term: u64) -> Vec<(u32, bool)> {
        let mut decided = Vec::new();
        outbox.decide(LogIndex(index), Term(term), &mut decided);
        decided.into_iter().map(|d| (d.logs, d.fate == Fate::Committed)).collect()
    }

    #[test]
    fn partitions_take_turns() {
        let mut outbox = Outbox::new(&[P, Q]);
        for _ in 0..3 {
            outbox.push(log(P, &[1; 100]));
        }
        outbox.push(log(Q, &[2; 100]));
        let order: Vec<u32> = outbox.take(Term(1), 300).iter().map(|c| c.partition.0).collect();
        assert_eq!(order, [0, 1, 0]);
    }

    #[test]
    fn a_proposal_is_lost_when_its_place_or_an_earlier_one_goes_to_a_later_term() {
        let mut outbox = Outbox::new(&[P]);
        (0..3).for_each(|_| outbox.push(log(P, b"x")));
        propose_all(&mut outbox, 5, 1);
        assert_eq!(decide(&mut outbox, 5, 1), [(1, true)]);
        assert_eq!(decide(&mut outbox, 6, 2), [(1, false), (1, false)]);
        assert!(outbox.is_settled());
        assert_eq!((outbox.undecided_logs(), outbox.in_flight_bytes()), (0, 0));
    }

    #[test]
    fn the_loss_of_queued_logs_is_told_after_earlier_proposals_are_decided() {
        let mut outbox = Outbox::new(&[P]);
        outbox.push(log(P, b"proposed"));
        propose_all(&mut outbox, 1, 1);
        outbox.push(log(P, b"queued"));
        let mut decided = Vec::new();
        outbox.lose_queued(&mut decided);
        assert_eq!(decided.len(), 1, "only the release of its bytes");
        assert_eq!((decided[0].logs, decided[0].bytes > 0), (0, true));
        assert_eq!(decide(&mut outbox, 1, 1), [(1, true), (1, false)]);
    }

    #[test]
    fn a_log_begun_in_an_older_term_is_proposed_anew_from_its_start() {
        let mut outbox = Outbox::new(&[P]);
        fragments(HERE, P, &[7; 10], 4).for_each(|c| outbox.push(c));
        let first = outbox.take(Term(1), 1);
        assert_eq!(first.len(), 1);
        first.into_iter().for_each(|c| outbox.proposed(c, LogIndex(1), Term(1)));
        let again = outbox.take(Term(2), usize::MAX);
        assert_eq!(again.len(), 3, "all fragments, not only the rest");
        let released: usize = again.iter().map(|c| c.queued_bytes).sum();
        assert!(released < 4 + 4 + 2 + 5, "the first fragment's bytes are not released twice");
    }

    #[test]
    fn without_space_only_an_open_log_continues() {
        let mut outbox = Outbox::new(&[P, Q]);
        fragments(HERE, P, &[7; 6], 4).for_each(|c| outbox.push(c));
        outbox.push(log(Q, b"waits"));
        let mut propose = |bytes, index| {
            let chunk = outbox.take(Term(1), bytes).pop()?;
            let partition = chunk.partition;
            outbox.proposed(chunk, LogIndex(index), Term(1));
            Some(partition)
        };
        assert_eq!([propose(1, 1), propose(0, 2), propose(0, 3)], [Some(P), Some(P), None]);
    }

    #[test]
    fn what_was_put_back_comes_out_in_the_same_order() {
        let mut outbox = Outbox::new(&[P]);
        (0..3u8).for_each(|i| outbox.push(log(P, &[i])));
        let taken = outbox.take(Term(1), usize::MAX);
        let bytes: Vec<_> = taken.iter().map(|c| c.bytes.clone()).collect();
        outbox.put_back(taken);
        let again: Vec<_> = outbox.take(Term(1), usize::MAX).into_iter().map(|c| c.bytes).collect();
        assert_eq!(bytes, again);
    }
}
