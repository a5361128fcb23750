//! Fetches the committed entries between a loaded snapshot and the start of the local log.
//!
//! A peer answers a request with a few batches of entries, followed by an empty batch.

use std::collections::VecDeque;

use raft::eraftpb::Entry;

use crate::ids::{LogIndex, ProcessId, Time};
use crate::types::snapshot::SnapshotMessage;

use crate::replica::snapshot::context::{Actions, View};
use crate::replica::snapshot::sources::Sources;

/// The bounds of the number of batches in one answer. They are read in one turn of the event loop.
const BATCHES_MIN: usize = 4;
const BATCHES_MAX: usize = 16;
/// Another peer is asked after this time, plus two round trips.
const RETRY_MS: u64 = 1_000;
/// The entries count as gone after this time.
const GIVE_UP_MS: u64 = 10_000;

/// One request is outstanding at a time, so the answer grows with the round trip.
pub fn batches_per_request(round_trip_ms: u64) -> usize {
    (round_trip_ms as usize / 3).clamp(BATCHES_MIN, BATCHES_MAX)
}

/// The entries that have arrived and the outstanding request.
#[derive(Debug)]
pub struct EntryFetcher {
    batches: VecDeque<Vec<Entry>>,
    received_through: LogIndex,
    /// The peer, the requested index and the time.
    request: Option<(ProcessId, LogIndex, Time)>,
    attempts: u32,
    last_progress: Time,
}

impl EntryFetcher {
    pub fn new(after: LogIndex, view: &View) -> Self {
        Self {
            batches: VecDeque::new(),
            received_through: after,
            request: None,
            attempts: 0,
            last_progress: view.now,
        }
    }

    /// Returns false if no peer provides the entries.
    pub fn poll(&mut self, sources: &Sources, view: &View, out: &mut Actions) -> bool {
        let after = self.received_through;
        let has_enough = self.batches.len() >= 2 * batches_per_request(view.round_trip_ms);
        if after >= view.entries_after || has_enough {
            self.last_progress = view.now;
            return true;
        }
        let retry_ms = RETRY_MS + 2 * view.round_trip_ms;
        let is_late = |at: Time| view.ms_since(at.max(self.last_progress)) >= retry_ms;
        if self.request.take_if(|(.., at)| is_late(*at)).is_some() {
            self.attempts += 1;
        }
        if self.request.is_none() {
            let source = sources.pick(self.attempts, view, |advert| advert.entries_after <= after);
            if let Some(source) = source {
                out.send(view, source, SnapshotMessage::FetchEntries(after));
                self.request = Some((source, after, view.now));
            }
        }
        view.ms_since(self.last_progress) < GIVE_UP_MS
    }

    pub fn receive(&mut self, from: ProcessId, mut batch: Vec<Entry>, view: &View) {
        if batch.is_empty() {
            let through = self.received_through;
            self.request.take_if(|(source, after, _)| *source == from && *after < through);
            return;
        }
        let missing = self.received_through.0 + 1..=view.entries_after.0;
        batch.retain(|entry| missing.contains(&entry.index));
        let is_next = batch.iter().map(|entry| entry.index).eq(missing.take(batch.len()));
        let is_wanted = is_next && self.batches.len() < 3 * BATCHES_MAX;
        if let Some(last) = batch.last().filter(|_| is_wanted) {
            (self.received_through, self.last_progress) = (LogIndex(last.index), view.now);
            self.batches.push_back(batch);
        }
    }

    pub fn has_entries(&self) -> bool {
        !self.batches.is_empty()
    }

    pub fn take(&mut self) -> Option<Vec<Entry>> {
        self.batches.pop_front()
    }
}
