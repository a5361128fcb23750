//! The answer to a peer that fetches the entries between its snapshot and its Raft log.

use std::collections::VecDeque;

use super::delivery_rate::Departure;
use crate::ids::{LogIndex, Time};

/// The next request acknowledges an answer. None follows the last one, which counts as in flight
/// for this long, plus two round trips.
const EXPIRY_MS: u64 = 2_000;

/// The batches that are in flight, and what is left to send.
#[derive(Debug, Clone, Default)]
pub struct Answer {
    /// By their last index.
    batches: VecDeque<(LogIndex, Departure)>,
    bytes: usize,
    sent_at: Time,
    /// While the answer is read from the Raft log, the index after which it continues.
    cursor: Option<LogIndex>,
}

impl Answer {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn batches(&self) -> usize {
        self.batches.len()
    }

    pub fn cursor(&self) -> Option<LogIndex> {
        self.cursor
    }

    pub fn set_cursor(&mut self, after: Option<LogIndex>) {
        self.cursor = after;
    }

    pub fn sent(&mut self, last: LogIndex, departure: Departure, now: Time) {
        self.batches.push_back((last, departure));
        (self.bytes, self.sent_at) = (self.bytes + departure.bytes(), now);
    }

    /// Ends the answer, and returns the batches that a request for the entries after `after` shows
    /// to have arrived.
    pub fn acknowledge(&mut self, after: LogIndex) -> impl Iterator<Item = Departure> {
        let batches = std::mem::take(self).batches.into_iter();
        batches.take_while(move |&(last, _)| last <= after).map(|(_, departure)| departure)
    }

    pub fn expire(&mut self, round_trip_us: u64, now: Time) {
        let expiry_ms = EXPIRY_MS + 2 * round_trip_us / 1_000;
        if self.cursor.is_none() && now.millis_since(self.sent_at) >= expiry_ms {
            *self = Self::default();
        }
    }
}
