//! The state that a host can read without blocking, and wait on.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::error::Error;
use super::live_configuration::LiveConfiguration;
use super::pending::{pending, Completer, Pending};
use crate::config::members::MemberTable;
use crate::runtime::{MemberTexts, ReplicaState};
use crate::transport::PublishedText;
use crate::types::snapshot::DatabaseState;
use crate::types::status::Role;

/// The leadership and health of a replica, as [`Shard::state`](crate::Shard::state) reports them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct State {
    /// Grows with every change of the other fields. The first version is 1.
    pub version: u64,
    /// The role of this replica in Raft.
    pub role: Role,
    /// This replica leads, has applied all logs of earlier leaders, and accepts logs.
    pub is_leader: bool,
    /// The name of the leader, if it is known.
    pub leader: Option<String>,
    /// This replica follows a leader, or reaches a majority of the voters. While it is false, no
    /// log can commit here and no read barrier can pass.
    pub has_quorum: bool,
    /// The state of the host's database.
    pub database: DatabaseState,
    /// The Raft term, or 0 before this process has joined a shard.
    pub term: u64,
    /// The names of all members, including learners, in the order of the member table.
    pub members: Vec<String>,
    /// What this replica and the members that are connected to it have
    /// [published](crate::Shard::publish), by name.
    pub published: BTreeMap<String, String>,
    /// See [`Shard::host_format`](crate::Shard::host_format).
    pub host_format: u32,
}

/// The current [`State`], and the waits for the next one.
pub(super) struct StateWatch {
    live: Arc<LiveConfiguration>,
    inner: Mutex<Inner>,
}

struct Inner {
    /// An error before the start and after the end.
    current: Result<State, Error>,
    /// A shutdown that times out closes the state while the replica may still be starting.
    is_closed: bool,
    texts: MemberTexts,
    waiting: Vec<Completer<State>>,
}

impl StateWatch {
    pub fn new(live: Arc<LiveConfiguration>) -> Self {
        let (is_closed, texts, waiting) = Default::default();
        let inner = Inner { current: Err(Error::ShutDown), is_closed, texts, waiting };
        Self { live, inner: Mutex::new(inner) }
    }

    /// For a process that `listed` lacks. Until it is found, `live` has an invented record for it.
    pub fn searching(live: Arc<LiveConfiguration>, listed: &MemberTable) -> Self {
        let mut watch = Self::new(live);
        watch.inner.get_mut().current = Ok(State {
            version: 1,
            role: Role::Unformed,
            is_leader: false,
            leader: None,
            has_quorum: false,
            database: DatabaseState::default(),
            term: 0,
            members: listed.members.iter().map(|it| it.name.clone()).collect(),
            published: BTreeMap::new(),
            host_format: 0,
        });
        watch
    }

    pub fn current(&self) -> Result<State, Error> {
        self.inner.lock().current.clone()
    }

    pub fn host_format(&self) -> u32 {
        self.inner.lock().current.as_ref().map_or(0, |state| state.host_format)
    }

    pub fn own_text(&self) -> PublishedText {
        self.inner.lock().texts.own.clone()
    }

    /// Completes once the version is not `seen`. An error in `health` completes it at once, because
    /// a failure is known before the event loop has ended.
    pub fn changed(&self, seen: u64, health: Result<(), Error>) -> Pending<State> {
        let (completer, result) = pending();
        let mut inner = self.inner.lock();
        if health.is_err() || !inner.current.as_ref().is_ok_and(|state| state.version == seen) {
            completer.complete(health.and_then(|()| inner.current.clone()));
            return result;
        }
        // A host that polls with a timeout must not make the list grow.
        let mut abandoned = Vec::new();
        if inner.waiting.len() == inner.waiting.capacity() {
            abandoned.extend(inner.waiting.extract_if(.., |it| it.is_abandoned()));
            // Without this space, every further call might search the list again.
            let kept = inner.waiting.len();
            inner.waiting.reserve(kept);
        }
        inner.waiting.push(completer);
        drop(inner);
        result
    }

    /// Only the event loop publishes.
    pub fn publish(&self, state: ReplicaState) {
        let ReplicaState { role, is_leader, leader, has_quorum, database, term, host_format } =
            state;
        let inner = self.inner.lock();
        if inner.is_closed {
            return;
        }
        let next = State {
            version: inner.current.as_ref().map_or(0, |state| state.version),
            role,
            is_leader,
            leader: leader.map(|it| self.live.get().topology.name_of(it).to_owned()),
            has_quorum,
            database,
            term: term.0,
            members: self.live.table().members.iter().map(|it| it.name.clone()).collect(),
            published: self.live.name_texts(&inner.texts),
            host_format,
        };
        Self::set(inner, Ok(next));
    }

    /// Clears [`State::is_leader`] until the next publication.
    pub fn withdraw_leadership(&self) {
        let inner = self.inner.lock();
        if let Ok(current) = inner.current.clone() {
            Self::set(inner, Ok(State { is_leader: false, ..current }));
        }
    }

    /// The host changes its own text, and the event loop those of the peers.
    ///
    /// # Errors
    /// The replica has ended.
    pub fn change_texts(&self, change: impl FnOnce(&mut MemberTexts)) -> Result<(), Error> {
        let mut inner = self.inner.lock();
        let current = inner.current.clone()?;
        change(&mut inner.texts);
        let published = self.live.name_texts(&inner.texts);
        Self::set(inner, Ok(State { published, ..current }));
        Ok(())
    }

    /// The replica has ended.
    pub fn close(&self, error: Error) {
        let mut inner = self.inner.lock();
        inner.is_closed = true;
        Self::set(inner, Err(error));
    }

    /// `next` still has the current version, which rises only if something else differs.
    fn set(mut inner: MutexGuard<'_, Inner>, next: Result<State, Error>) {
        if inner.current == next {
            return;
        }
        let next = next.map(|state| State { version: state.version + 1, ..state });
        inner.current = next.clone();
        let waiting = std::mem::take(&mut inner.waiting);
        // A waker is the host's code.
        drop(inner);
        for completer in waiting {
            completer.complete(next.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Builder;
    use crate::ids::Term;

    #[test]
    fn a_replica_that_starts_after_the_shutdown_does_not_reopen_the_state() {
        let configuration = Builder::new("a").member("a", "127.0.0.1:1").build().unwrap();
        let live = Arc::new(LiveConfiguration::new(configuration));
        let watch = StateWatch::searching(live.clone(), &live.table());
        watch.close(Error::ShutDown);
        watch.publish(ReplicaState {
            role: Role::Unformed,
            is_leader: false,
            leader: None,
            has_quorum: false,
            database: DatabaseState::default(),
            term: Term(0),
            host_format: 0,
        });
        assert_eq!(watch.current(), Err(Error::ShutDown));
    }
}
