//! Matches the outcomes of one partition's logs with their submitters.

use std::collections::HashMap;

use parking_lot::Mutex;

use super::pending::{pending, Completer, Pending};
use super::Error;
use crate::runtime::Watcher;

/// The memory that a receipt takes until its log is applied: the shared result, its place in a table
/// that may just have grown, and the handle and the callback of a C host. It also covers the
/// leader's records of an uncommitted entry, since each log may have an entry of its own.
pub(super) const RECEIPT_BYTES: usize = 512;

/// A log that is committed, and has been applied on the replica that accepted it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied {
    /// Its number in its partition.
    pub slot: u64,
    /// What [`super::Host::apply`] returned for it.
    pub response: Vec<u8>,
}

#[derive(Default)]
struct State {
    /// The submitter and the outcome each come once, in either order. The first leaves its half.
    waiting: HashMap<u64, Completer<Applied>>,
    early: HashMap<u64, Pending<Applied>>,
    /// No more outcomes are expected.
    is_closed: bool,
}

#[derive(Default)]
pub(super) struct Receipts(Mutex<State>);

impl Receipts {
    /// The result of the log that was accepted with `ticket`.
    pub fn claim(&self, ticket: u64) -> Pending<Applied> {
        let mut state = self.0.lock();
        state.early.remove(&ticket).unwrap_or_else(|| {
            let (completer, result) = pending();
            if state.is_closed {
                completer.complete(Err(Error::OutcomeUnknown));
            } else {
                state.waiting.insert(ticket, completer);
            }
            result
        })
    }

    pub fn decide(&self, ticket: u64, result: Result<Applied, Error>) {
        let mut state = self.0.lock();
        let completer = state.waiting.remove(&ticket).unwrap_or_else(|| {
            let (completer, result) = pending();
            state.early.insert(ticket, result);
            completer
        });
        // A waker is the host's code, and may submit.
        drop(state);
        completer.complete(result);
    }

    /// The replica has ended, so the outcome of every undecided log is unknown.
    pub fn close(&self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        for completer in waiting.into_values() {
            completer.complete(Err(Error::OutcomeUnknown));
        }
    }
}

impl Drop for Receipts {
    /// A dropped completer would report [`Error::ShutDown`], which a host takes for a refusal.
    fn drop(&mut self) {
        self.close();
    }
}

impl Watcher for Completer<()> {
    fn is_abandoned(&self) -> bool {
        Completer::is_abandoned(self)
    }

    fn notify(self: Box<Self>) {
        self.complete(Ok(()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_reaches_its_submitter_whichever_comes_first() {
        let receipts = Receipts::default();
        let first = receipts.claim(1);
        receipts.decide(1, Ok(Applied { slot: 9, response: b"ok".into() }));
        receipts.decide(2, Err(Error::Lost));
        receipts.decide(3, Err(Error::OutcomeUnknown));
        assert_eq!(first.wait(), Ok(Applied { slot: 9, response: b"ok".into() }));
        assert_eq!(receipts.claim(2).wait(), Err(Error::Lost));
        assert_eq!(receipts.claim(3).wait(), Err(Error::OutcomeUnknown));
        let state = receipts.0.lock();
        assert!(state.waiting.is_empty() && state.early.is_empty());
    }

    #[test]
    fn a_log_without_an_outcome_at_the_end_is_unknown_and_stays_so() {
        let receipts = Receipts::default();
        let waiting = receipts.claim(2);
        receipts.decide(1, Err(Error::Lost));
        receipts.close();
        receipts.decide(2, Ok(Applied::default()));
        assert_eq!(receipts.claim(1).wait(), Err(Error::Lost));
        assert_eq!(waiting.wait(), Err(Error::OutcomeUnknown));
        assert_eq!(receipts.claim(3).wait(), Err(Error::OutcomeUnknown));

        let orphan = Receipts::default().claim(1);
        assert_eq!(orphan.wait(), Err(Error::OutcomeUnknown));
    }
}
