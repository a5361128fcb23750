//! Fetches the committed entries between a loaded snapshot and the start of the local log.
//!
//! A peer answers a request with as many batches of entries as its flow controller allows, followed
//! by an empty batch. An empty batch alone means that it does not have them.

use std::collections::VecDeque;

use raft::eraftpb::Entry;

use crate::ids::{LogIndex, ProcessId, Time};
use crate::types::snapshot::{Advert, SnapshotMessage};

use crate::replica::snapshot::context::{Actions, View};
use crate::replica::snapshot::sources::Sources;

/// The next request waits while this many batches are queued, depending on the round trip.
const QUEUED_MIN: usize = 8;
const QUEUED_MAX: usize = 32;
/// The most batches in one answer, which bounds the receiver's memory.
pub const ANSWER_MAX: usize = 64;
/// Another peer is asked after this time, plus two round trips.
const RETRY_MS: u64 = 1_000;
/// A peer that has refused has advertised the reason after this time.
const REFUSED_MS: u64 = 50;

/// The entries count as gone after this time, if their source has only lost its connection.
const GIVE_UP_MS: u64 = 10_000;

/// The entries that have arrived and the outstanding request.
#[derive(Debug)]
pub struct EntryFetcher {
    batches: VecDeque<Vec<Entry>>,
    received_through: LogIndex,
    /// The peer, the requested index and the time.
    request: Option<(ProcessId, LogIndex, Time)>,
    /// The peer that was asked last.
    source: Option<ProcessId>,
    not_before: Time,
    attempts: u32,
    /// Since the last progress. Each unanswered request may still be queued at its source.
    timeouts: u32,
    last_progress: Time,
}

impl EntryFetcher {
    pub fn new(after: LogIndex, view: &View) -> Self {
        Self {
            batches: VecDeque::new(),
            received_through: after,
            request: None,
            source: None,
            not_before: view.now,
            attempts: 0,
            timeouts: 0,
            last_progress: view.now,
        }
    }

    /// Returns false if no peer provides the entries.
    pub fn poll(&mut self, sources: &Sources, view: &View, out: &mut Actions) -> bool {
        let after = self.received_through;
        let wanted = (view.round_trip_ms as usize / 3 * 2).clamp(QUEUED_MIN, QUEUED_MAX);
        let has_enough = self.batches.len() >= wanted;
        if after >= view.entries_after || has_enough {
            self.last_progress = view.now;
            return true;
        }
        let retry_ms = (RETRY_MS + 2 * view.round_trip_ms) << self.timeouts.min(3);
        let is_late = |at: Time| view.ms_since(at.max(self.last_progress)) >= retry_ms;
        if self.request.take_if(|(.., at)| is_late(*at)).is_some() {
            (self.attempts, self.timeouts) = (self.attempts + 1, self.timeouts + 1);
        }
        let has_them = |advert: &Advert| advert.entries_after <= after;
        if self.request.is_none() && view.now >= self.not_before {
            let source = sources.pick(self.attempts, view, has_them);
            if let Some(source) = source {
                out.send(view, source, SnapshotMessage::FetchEntries(after));
                (self.request, self.source) = (Some((source, after, view.now)), Some(source));
            }
        }
        let has_answered = |peer| peer == view.me || sources.get(peer).is_some();
        let are_gone = !sources.any(has_them)
            && view.leader.is_some_and(has_answered)
            && self.source.is_none_or(has_answered)
            && self.request.is_none();
        !are_gone && view.ms_since(self.last_progress) < GIVE_UP_MS
    }

    pub fn receive(&mut self, from: ProcessId, mut batch: Vec<Entry>, view: &View) {
        if batch.is_empty() {
            let answered = self.request.take_if(|(source, ..)| *source == from);
            if answered.is_some_and(|(_, after, _)| after == self.received_through) {
                (self.attempts, self.not_before) =
                    (self.attempts + 1, view.now.plus_millis(REFUSED_MS));
            }
            return;
        }
        let missing = self.received_through.0 + 1..=view.entries_after.0;
        batch.retain(|entry| missing.contains(&entry.index));
        let is_next = batch.iter().map(|entry| entry.index).eq(missing.take(batch.len()));
        let is_wanted = is_next && self.batches.len() < QUEUED_MAX + ANSWER_MAX;
        if let Some(last) = batch.last()
            && is_wanted
        {
            (self.received_through, self.last_progress) = (LogIndex(last.index), view.now);
            self.timeouts = 0;
            self.batches.push_back(batch);
        }
    }

    /// The last entry that [`EntryFetcher::take`] has returned, or the one at which it began.
    pub fn taken_through(&self) -> LogIndex {
        let next = self.batches.front().and_then(|batch| batch.first());
        next.map_or(self.received_through, |next| LogIndex(next.index - 1))
    }

    pub fn has_entries(&self) -> bool {
        !self.batches.is_empty()
    }

    pub fn take(&mut self) -> Option<Vec<Entry>> {
        self.batches.pop_front()
    }
}
