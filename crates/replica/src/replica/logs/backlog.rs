//! Committed entries that Raft has applied and the host has not been given yet.
//!
//! Normally an entry is delivered as it is applied. During a save, and after a load, delivery falls
//! behind: Raft continues on a copy of the streams that only counts slots, and the entries are read
//! again later, from the log or from the spill file. So appending, membership changes and elections
//! never wait for the host.

use std::collections::VecDeque;

use crate::ids::LogIndex;

use super::outbox::{Decided, Fate};
use super::streams::Streams;

/// Exists while delivery is behind.
struct Lag {
    /// The streams at the last applied entry.
    head: Streams,
    /// The outcomes of this replica's own logs, which the host must learn in order.
    outcomes: VecDeque<(LogIndex, Decided)>,
    undelivered_logs: u64,
    /// The bytes appended during the replay, less three quarters of those replayed.
    excess_bytes: usize,
}

/// The distance between applying and delivering.
pub struct Backlog {
    lag: Option<Lag>,
    excess_bytes_max: usize,
    /// The host's own logs up to this entry were wiped out by a load, and must be replayed.
    reloaded_through: LogIndex,
}

impl Backlog {
    pub fn new(excess_bytes_max: usize) -> Self {
        Self { lag: None, excess_bytes_max, reloaded_through: LogIndex(0) }
    }

    pub fn set_excess_bytes_max(&mut self, bytes: usize) {
        self.excess_bytes_max = bytes;
    }

    pub fn is_active(&self) -> bool {
        self.lag.is_some()
    }

    pub fn head(&self) -> Option<&Streams> {
        self.lag.as_ref().map(|lag| &lag.head)
    }

    pub fn head_mut(&mut self) -> Option<&mut Streams> {
        self.lag.as_mut().map(|lag| &mut lag.head)
    }

    /// From now on Raft applies entries without `streams`.
    pub fn begin(&mut self, streams: &mut Streams) {
        debug_assert!(!self.is_active());
        let (head, outcomes) = (streams.fork(), VecDeque::new());
        self.lag = Some(Lag { head, outcomes, undelivered_logs: 0, excess_bytes: 0 });
    }

    /// The same, before `streams` go back to a loaded snapshot.
    pub fn begin_after_load(&mut self, streams: &mut Streams) {
        self.reloaded_through = streams.applied();
        self.begin(streams);
    }

    pub fn was_reloaded(&self, index: LogIndex) -> bool {
        index <= self.reloaded_through
    }

    /// Ends the lag. Returns the streams at the last applied entry, and the remaining outcomes.
    pub fn end(&mut self) -> Option<(Streams, impl Iterator<Item = Decided>)> {
        let Lag { head, outcomes, .. } = self.lag.take()?;
        Some((head, outcomes.into_iter().map(|(_, outcome)| outcome)))
    }

    /// Holds an outcome back until delivery reaches it. Returns false if nothing is ahead of it.
    pub fn defer(&mut self, outcome: Decided) -> bool {
        let is_behind =
            |lag: &&mut Lag| outcome.fate == Fate::Committed || !lag.outcomes.is_empty();
        let Some(lag) = self.lag.as_mut().filter(is_behind) else { return false };
        lag.undelivered_logs += u64::from(outcome.logs);
        lag.outcomes.push_back((lag.head.applied(), outcome));
        true
    }

    pub fn take_outcome_through(&mut self, index: LogIndex) -> Option<Decided> {
        let lag = self.lag.as_mut()?;
        let (_, outcome) = *lag.outcomes.front().filter(|(at, _)| *at <= index)?;
        lag.outcomes.pop_front();
        lag.undelivered_logs -= u64::from(outcome.logs);
        Some(outcome)
    }

    /// This replica's own logs whose outcome is held back.
    pub fn undelivered_logs(&self) -> u64 {
        self.lag.as_ref().map_or(0, |lag| lag.undelivered_logs)
    }

    /// The log has grown while the host was free to replay.
    pub fn appended(&mut self, bytes: usize) {
        if let Some(lag) = &mut self.lag {
            lag.excess_bytes =
                (lag.excess_bytes + bytes).min(self.excess_bytes_max.saturating_mul(2));
        }
    }

    pub fn replayed(&mut self, bytes: usize) {
        if let Some(lag) = &mut self.lag {
            lag.excess_bytes = lag.excess_bytes.saturating_sub(bytes - bytes / 4);
        }
    }

    /// The replay does not gain on the log, so it would never end unless the log slows down.
    pub fn is_outpaced(&self) -> bool {
        self.lag.as_ref().is_some_and(|lag| lag.excess_bytes >= self.excess_bytes_max)
    }
}
