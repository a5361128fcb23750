//! Moves entries from the backlog to the apply workers.

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use crate::ids::{LogIndex, ProcessId, Term};
use crate::replica::control::Control;
use crate::replica::group::Replica;
use crate::replica::message::PeerMessage;
use crate::replica::output::{Severity, WorkItem};
use crate::replica::payload::Payload;
use crate::replica::snapshot::batches_per_request;
use crate::storage::disk::DiskError;

use super::streams::Streams;

/// The size of a batch of entries for a peer.
const BATCH_BYTES: u64 = 1 << 20;

impl Replica {
    /// The streams at the last entry that Raft has applied.
    pub(in crate::replica) fn head(&self) -> &Streams {
        self.backlog.head().unwrap_or(&self.streams)
    }

    /// The entries after this index can be read locally.
    pub(in crate::replica) fn entries_after(&self) -> LogIndex {
        self.node().map_or(LogIndex(0), |node| self.backlog.entries_after(node.log()))
    }

    /// Only the speed of the log callbacks limits the replay.
    pub(in crate::replica) fn replays_locally(&self) -> bool {
        self.backlog.is_active()
            && !self.snapshots.policy().holds_delivery()
            && self.streams.applied() >= self.entries_after()
    }

    pub(in crate::replica) fn can_replay(&self) -> bool {
        (self.replays_locally() || self.snapshots.has_fetched_entries())
            && self.node().is_some()
            && !self.backlog.is_postponed()
            && !self.workers_have_enough()
    }

    /// Delivers one batch of the backlog.
    pub(in crate::replica) fn replay_backlog(&mut self) {
        if !self.can_replay() {
            return;
        }
        let entries = self.snapshots.take_fetched_entries().unwrap_or_else(|| self.read_backlog());
        let mut result = entries.iter().try_for_each(|entry| self.replay_entry(entry));
        if let Some(head) = self.backlog.head().filter(|h| h.applied() == self.streams.applied()) {
            if result.is_ok() && head.starts() == self.streams.starts() {
                self.backlog.end();
            } else {
                result = result.and(Err("the snapshot's slots do not match the log".to_owned()));
            }
        }
        if let Err(reason) = result {
            self.drop_database(&reason);
        }
        self.with_snapshots(|_, _| ());
    }

    fn read_backlog(&mut self) -> Vec<Entry> {
        let range = (self.streams.applied(), self.head().applied());
        let Some(node) = self.node().filter(|_| range.0 < range.1) else { return Vec::new() };
        let read = self.backlog.read(node.log(), range, self.config.limits.committed_bytes);
        read.unwrap_or_else(|error| {
            let text = format!("cannot read the entries after {}: {error}", range.0);
            if DiskError::is_passing(&error) {
                self.backlog.set_postponed(true);
                self.remind("backlog", "", Severity::Warning, format!("{text}; retrying"));
            } else {
                self.stop(text);
            }
            Vec::new()
        })
    }

    fn replay_entry(&mut self, entry: &Entry) -> Result<(), String> {
        // An earlier entry of the batch may have superseded the database.
        if !self.backlog.is_active() {
            return Ok(());
        }
        let (index, term) = (LogIndex(entry.index), Term(entry.term));
        let (last_index, last_term) = self.streams.last_applied();
        if index.0 != last_index.0 + 1 || term < last_term {
            return Err(format!("entry {index} of term {term} does not follow entry {last_index}"));
        }
        self.streams.begin_entry(index, term);
        self.backlog.replayed(entry.data.len());
        if entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty() {
            // The entry may be a small part of a large buffer, which a slow worker would keep alive.
            let data = Bytes::copy_from_slice(&entry.data);
            let payload = Payload::parse(&data).map_err(|e| format!("entry {index}: {e}"))?;
            self.replay_payload(payload, index)?;
        }
        while let Some(outcome) = self.backlog.take_outcome_through(index) {
            if !outcome.committed {
                self.report_lost(outcome);
            }
        }
        Ok(())
    }

    fn replay_payload(&mut self, payload: Payload, index: LogIndex) -> Result<(), String> {
        if let Payload::Control(body) = &payload {
            // Raft has not applied the entries that came from a peer.
            if let Ok(Control::Adopt(adopted)) = Control::decode(body) {
                self.with_snapshots(|snapshots, view| snapshots.adoption_logged(adopted, view));
            }
        } else if let Some(mut delivery) = self.streams.apply(payload, self.origin(), false)? {
            delivery.executed_here &= !self.backlog.was_reloaded(index);
            self.out.deliveries.push(WorkItem::Deliver(delivery));
        }
        Ok(())
    }

    /// Stops delivering until the host has loaded a snapshot.
    pub(in crate::replica) fn drop_database(&mut self, reason: &str) {
        if self.streams.is_complete() {
            let seen_through = self.streams.applied();
            let head = self.abandon_backlog();
            self.streams.skip_to(head.as_ref());
            self.database_dropped(seen_through, reason);
        }
    }

    /// The host will not get the backlog, so its own logs in it count as lost.
    pub(in crate::replica) fn abandon_backlog(&mut self) -> Option<Streams> {
        let (head, outcomes) = self.backlog.end()?;
        outcomes.for_each(|outcome| self.report_lost(outcome));
        Some(head)
    }

    pub(in crate::replica) fn database_dropped(&mut self, seen_through: LogIndex, reason: &str) {
        self.leadership.never_comes();
        self.with_snapshots(|snapshots, view| {
            snapshots.database_dropped(seen_through, reason, view)
        });
    }

    /// Answers a peer that lacks the entries after its snapshot.
    pub(in crate::replica) fn send_entries(&mut self, to: ProcessId, mut after: LogIndex) {
        let Some(lineage) = self.node().map(|node| node.lineage().id) else { return };
        let available = self.entries_after()..self.head().applied();
        for _ in 0..batches_per_request(self.round_trip_ms()) {
            let Some(node) = self.node().filter(|_| available.contains(&after)) else { break };
            match self.backlog.read(node.log(), (after, available.end), BATCH_BYTES) {
                Ok(entries) => {
                    after.0 += entries.len() as u64;
                    self.send(to, PeerMessage::Entries(lineage, entries));
                }
                Err(error) => {
                    let text = format!("cannot read the entries after {after} for {to}: {error}");
                    return self.remind("entries", "", Severity::Warning, text);
                }
            }
        }
        self.send(to, PeerMessage::Entries(lineage, Vec::new()));
    }
}
