//! The state that a host can read without blocking, and wait on.

use std::sync::Arc;

use parking_lot::Mutex;

use super::error::Error;
use super::live_configuration::LiveConfiguration;
use super::pending::{pending, Completer, Pending};
use crate::runtime::ReplicaState;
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
}

/// The current [`State`], and the waits for the next one.
pub(super) struct StateWatch {
    live: Arc<LiveConfiguration>,
    inner: Mutex<Inner>,
}

struct Inner {
    /// An error before the start and after the end.
    current: Result<State, Error>,
    waiting: Vec<Completer<State>>,
}

impl StateWatch {
    pub fn new(live: Arc<LiveConfiguration>) -> Self {
        Self {
            live,
            inner: Mutex::new(Inner { current: Err(Error::ShutDown), waiting: Vec::new() }),
        }
    }

    pub fn current(&self) -> Result<State, Error> {
        self.inner.lock().current.clone()
    }

    /// Completes once the version is not `seen`. An error in `health` completes it at once, because
    /// a failure is known before the event loop has ended.
    pub fn changed(&self, seen: u64, health: Result<(), Error>) -> Pending<State> {
        let (completer, result) = pending();
        let mut inner = self.inner.lock();
        let current = health.and_then(|()| inner.current.clone());
        if !current.as_ref().is_ok_and(|state| state.version == seen) {
            completer.complete(current);
            return result;
        }
        // A host that polls with a timeout must not make the list grow.
        let mut abandoned = Vec::new();
        if inner.waiting.len() == inner.waiting.capacity() {
            abandoned.extend(inner.waiting.extract_if(.., |it| it.is_abandoned()));
        }
        inner.waiting.push(completer);
        drop(inner);
        result
    }

    /// Only the event loop publishes.
    pub fn publish(&self, state: ReplicaState) {
        let ReplicaState { role, is_leader, leader, has_quorum, database } = state;
        let leader = leader.map(|it| self.live.get().topology.name_of(it).to_owned());
        let version = self.current().map_or(0, |state| state.version) + 1;
        self.set(Ok(State { version, role, is_leader, leader, has_quorum, database }));
    }

    /// The replica has ended.
    pub fn close(&self, error: Error) {
        self.set(Err(error));
    }

    fn set(&self, current: Result<State, Error>) {
        let next = Inner { current: current.clone(), waiting: Vec::new() };
        let former = std::mem::replace(&mut *self.inner.lock(), next);
        // Outside the lock, because a waker is the host's code.
        for completer in former.waiting {
            completer.complete(current.clone());
        }
    }
}
