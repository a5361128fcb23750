//! The operator's request for a snapshot.

use crate::ids::{LogIndex, Time};
use crate::types::snapshot::RequestState;

use super::catalog::Catalog;
use super::context::View;

/// The request fails if no replica is able to save for this long.
const NO_SOURCE_MS: u64 = 2_000;
/// An adoption waits this long for a save, a transfer or a check to end.
const DEFERRAL_MS: u64 = 300_000;

/// The last request and its result.
#[derive(Debug, Default)]
pub struct Request {
    state: RequestState,
    /// The lowest acceptable index. `None` for an adoption, which does its own saving.
    need: Option<LogIndex>,
    /// That of the latest request that arrived meanwhile. It takes its turn after `need`, so that a
    /// stream of requests cannot make every snapshot too old to be fetched.
    next_need: Option<LogIndex>,
    source_seen: Time,
    /// Since when an adoption has been waiting for this replica to be free.
    deferred_since: Option<Time>,
}

impl Request {
    pub fn start(&mut self, need: Option<LogIndex>, view: &View) {
        *self =
            Self { state: RequestState::Running, need, source_seen: view.now, ..Self::default() };
    }

    /// The requested adoption begins later. No other save does until then.
    pub fn defer(&mut self, view: &View) {
        self.deferred_since = Some(view.now);
    }

    pub fn is_deferred(&self) -> bool {
        self.deferred_since.is_some()
    }

    /// Returns whether the request was deferred.
    pub fn resume(&mut self) -> bool {
        self.deferred_since.take().is_some()
    }

    /// Keeps the running request open until a snapshot also includes everything applied by now.
    pub fn extend(&mut self, view: &View) {
        self.next_need = Some(view.applied);
    }

    pub fn state(&self) -> &RequestState {
        &self.state
    }

    pub fn need(&self) -> Option<LogIndex> {
        self.need
    }

    pub fn poll(&mut self, catalog: &Catalog, has_source: bool, view: &View) {
        if self.deferred_since.is_some_and(|since| view.ms_since(since) >= DEFERRAL_MS) {
            self.fail("this replica is still busy with a snapshot or a check; see its status");
        }
        if self.need.is_none() || catalog.is_verifying() {
            return;
        }
        if catalog.index() >= self.need {
            self.need = self.need.max(self.next_need.take());
        }
        if catalog.index() >= self.need {
            self.complete(catalog);
        } else if has_source {
            self.source_seen = view.now;
        } else if view.ms_since(self.source_seen) >= NO_SOURCE_MS {
            self.fail("no connected replica can save a snapshot; check their status and logs");
        }
    }

    pub fn complete(&mut self, catalog: &Catalog) {
        self.end(RequestState::Done(catalog.index().unwrap_or_default(), catalog.bytes()));
    }

    pub fn fail(&mut self, reason: &str) {
        self.end(RequestState::Failed(reason.to_owned()));
    }

    fn end(&mut self, state: RequestState) {
        if self.state == RequestState::Running {
            (self.state, self.need, self.deferred_since) = (state, None, None);
        }
    }
}
