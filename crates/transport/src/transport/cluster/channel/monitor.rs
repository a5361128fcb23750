//! Tells the replica whether the messages of one channel arrive.
//!
//! Only the sender's kernel can tell a lost message from a slow host, so each end reports on what it
//! sends.

use std::sync::Arc;
use std::time::Instant;

use mio::net::TcpStream;

use crate::sys::tcp;
use crate::types::cluster::{Exchange, Traffic};

/// Every path carries a message of this length in one packet.
const SMALL_BYTES: usize = 400;

/// Collects the results of all channels.
pub trait Results: Send + Sync {
    /// The attempt to open the channel `began` at this time.
    fn note_failure(&self, exchange: Exchange, began: Instant, cause: &str);
    fn note_success(&self, exchange: Exchange);
    /// The number of failures so far. It takes no lock.
    fn failures(&self) -> u64;
}

pub struct Monitor {
    results: Arc<dyn Results>,
    shard: u16,
    traffic: Traffic,
    began: Instant,
    /// The length of the longest message that is not known to have arrived.
    unconfirmed: Option<usize>,
    /// The last success that was reported: the number of failures until then, and its length.
    reported: (u64, usize),
}

impl Monitor {
    pub fn new(results: Arc<dyn Results>, shard: u16, traffic: Traffic) -> Self {
        let (began, reported) = (Instant::now(), (0, usize::MAX));
        Self { results, shard, traffic, began, unconfirmed: None, reported }
    }

    pub fn admitted(&self) {
        self.results.note_success(self.opening());
    }

    pub fn refused(&self, cause: &str) {
        self.results.note_failure(self.opening(), self.began, cause);
    }

    pub fn sending(&mut self, bytes: usize) {
        self.unconfirmed = self.unconfirmed.max(Some(bytes));
    }

    /// The message may answer an earlier one, so the kernel must confirm that a long one has arrived.
    pub fn received(&mut self, stream: &TcpStream) {
        let arrived = self.unconfirmed.take_if(|it| *it <= SMALL_BYTES || is_acknowledged(stream));
        self.succeeded(arrived.unwrap_or(0));
    }

    /// A reply gets no answer, so it has succeeded once the other kernel has acknowledged it.
    pub fn check_reply(&mut self, stream: &TcpStream) {
        let is_reply = self.traffic == Traffic::Reply;
        if let Some(bytes) = self.unconfirmed.take_if(|_| is_reply && is_acknowledged(stream)) {
            self.succeeded(bytes);
        }
    }

    pub fn has_unconfirmed(&self) -> bool {
        self.unconfirmed.is_some()
    }

    /// The connection was reset, or has lost packets.
    pub fn broken(&self, cause: &str) {
        self.results.note_failure(self.exchange(self.unconfirmed.unwrap_or(0)), self.began, cause);
    }

    /// The other host was too slow, or has closed the channel. A caller is free to do both.
    pub fn unanswered(&self, cause: &str) {
        if self.traffic == Traffic::Call {
            self.results.note_failure(self.exchange(0), self.began, cause);
        }
    }

    /// A success is news only after a failure, so calls normally share no lock.
    fn succeeded(&mut self, bytes: usize) {
        let success = (self.results.failures(), bytes);
        if success > self.reported {
            self.reported = success;
            self.results.note_success(self.exchange(bytes));
        }
    }

    fn exchange(&self, bytes: usize) -> Exchange {
        Exchange { shard: self.shard, traffic: self.traffic, bytes }
    }

    fn opening(&self) -> Exchange {
        Exchange { traffic: Traffic::Opening, ..self.exchange(0) }
    }
}

fn is_acknowledged(stream: &TcpStream) -> bool {
    tcp::state(stream).is_none_or(|it| it.queued == 0 && !it.is_retransmitting)
}

/// A receiver whose window is closed may drop packets itself.
pub fn loses_packets(stream: &TcpStream) -> bool {
    tcp::state(stream).is_some_and(|it| it.timeouts > 0 || it.is_retransmitting && it.window > 0)
}
