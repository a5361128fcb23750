//! Serves the peers that lack the entries after their snapshot. An answer fills what the peer's
//! flow controller allows, and ends with an empty batch.

use raft::eraftpb::Entry;

use super::Replica;
use crate::ids::{LogIndex, ProcessId};
use crate::replica::message::PeerMessage;
use crate::replica::output::Severity;
use crate::replica::snapshot;
use crate::storage::memory::cost;

impl Replica {
    /// Sets the index after which the answer to `to` continues.
    pub(super) fn set_answer_cursor(&mut self, to: ProcessId, after: Option<LogIndex>) {
        if let Some(peer) = self.peers.connected_mut(to) {
            peer.flow.set_answer_cursor(after);
        }
    }

    pub(super) fn next_answer(&self) -> Option<(ProcessId, LogIndex)> {
        self.peers.connected().find_map(|(to, peer)| Some((to, peer.flow.answer_cursor()?)))
    }

    /// The entries may be on disk, so one turn reads only a few batches.
    pub(super) fn continue_answers(&mut self) {
        for _ in 0..self.config.limits.reads_per_turn {
            let Some((to, after)) = self.next_answer() else { return };
            let batch = self.read_batch(to, after);
            let last = batch.as_ref().and_then(|it| it.last()).map(|it| LogIndex(it.index));
            self.set_answer_cursor(to, last);
            if let Some(batch) = batch {
                self.send_batch(to, batch);
            }
        }
    }

    /// After a failure, the peer's request times out.
    fn read_batch(&mut self, to: ProcessId, after: LogIndex) -> Option<Vec<Entry>> {
        let applied = self.dispatcher.head().applied();
        // The peer has the later entries, unless the request has overtaken its advert.
        let its_start = self.snapshots.sources().get(to).map(|its| its.entries_after);
        let is_first = self.peers.get(to)?.flow.answered_batches() == 0;
        let is_needed = is_first || its_start.is_none_or(|start| after < start);
        if !is_needed || !self.may_answer(to) || !(self.entries_after()..applied).contains(&after) {
            return Some(Vec::new());
        }
        let bytes = self.config.limits.message_bytes;
        let batch = self.history.read(self.node()?.log(), (after, applied), bytes);
        if let Err(error) = &batch {
            let text = format!("cannot read the entries after {after} for {to}: {error}");
            self.remind("entries", "", Severity::Warning, text);
        }
        batch.ok()
    }

    /// Answers with one block of the gap file.
    pub(super) fn send_gap_entries(&mut self, to: ProcessId, mut entries: Vec<Entry>) {
        while !entries.is_empty() && self.may_answer(to) {
            let mut bytes = 0;
            let fits = |entry: &&Entry| {
                bytes += entry.data.len() as u64;
                bytes <= self.config.limits.message_bytes
            };
            let count = entries.iter().take_while(fits).count().max(1);
            self.send_batch(to, entries.drain(..count).collect());
        }
        self.send_batch(to, Vec::new());
    }

    fn may_answer(&self, to: ProcessId) -> bool {
        self.peers.get(to).is_some_and(|peer| {
            peer.flow.answered_batches() < snapshot::ANSWER_MAX
                && peer.flow.may_answer(self.config.limits.window_bounds())
        })
    }

    fn send_batch(&mut self, to: ProcessId, batch: Vec<Entry>) {
        let Some(lineage) = self.lineage_id() else { return };
        if let (Some(peer), Some(last)) = (self.peers.connected_mut(to), batch.last()) {
            let (bounds, bytes) =
                (self.config.limits.window_bounds(), batch.iter().map(cost).sum());
            peer.flow.sent_batch(LogIndex(last.index), bytes, bounds, self.clock.moment());
        }
        self.out.messages.push((to, PeerMessage::Entries(lineage, batch)));
    }
}
