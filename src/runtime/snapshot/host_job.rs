//! What saves and loads have in common: the barrier of the apply workers, progress and failure.
//!
//! The callbacks start once the store is ready and every worker has arrived. From then on all of
//! them are called, even if the job fails, because a host's callbacks may wait for one another.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use crate::runtime::threads::sync::locked;
use crate::types::snapshot::{Job, SaveMode, SnapshotEvent};

use super::Inbox;

/// Mako's log callbacks may wait for another partition, which is a deadlock once that partition
/// has stopped at the barrier.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// A longer wait for a cancelled job is logged.
const SLOW_END: Duration = Duration::from_secs(1);

// It has no destructor, so it can be read during `exit()`.
thread_local! {
    /// The address of the job whose callback runs on this thread.
    static RUNNING_JOB: Cell<*const HostJob> = const { Cell::new(std::ptr::null()) };
}

/// One save or load. Reports `Returned` exactly once, and at most one failure.
pub(super) struct HostJob {
    id: Job,
    workers: usize,
    /// A save that continues on other threads, and also reports `Finished`.
    is_in_background: bool,
    state: Mutex<State>,
    changed: Condvar,
    /// Why the host's writes or reads fail. Set under the lock, and read without it.
    ended: OnceLock<String>,
    bytes: AtomicU64,
    inbox: Arc<Inbox>,
}

#[derive(Default)]
struct State {
    phase: Phase,
    arrived: usize,
    /// The writers that the host has not given back.
    writers: usize,
    is_stopping: bool,
    /// One of the callbacks has called `exit()`, and will not return.
    has_exited: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    WaitingForStore,
    WaitingForWorkers,
    /// This many workers have not returned from the host.
    Running(usize),
    Returned,
}

impl State {
    fn is_finished(&self) -> bool {
        self.phase == Phase::Returned && self.writers == 0
    }

    fn has_running_callbacks(&self) -> bool {
        self.phase != Phase::Returned && !(self.has_exited && self.phase == Phase::Running(1))
    }

    fn is_waiting(&self) -> bool {
        matches!(self.phase, Phase::WaitingForStore | Phase::WaitingForWorkers)
    }
}

/// Counts a callback as returned even if it panics, so that nobody waits for it for ever.
struct RunningCallback<'a>(&'a HostJob);

impl Drop for RunningCallback<'_> {
    fn drop(&mut self) {
        RUNNING_JOB.set(std::ptr::null());
        if std::thread::panicking() {
            self.0.fail("a callback has panicked");
        }
        let mut state = locked(&self.0.state);
        match state.phase {
            Phase::Running(left @ 2..) => {
                state.phase = Phase::Running(left - 1);
                if state.has_exited {
                    self.0.changed.notify_all();
                }
            }
            _ => self.0.set_returned(&mut state),
        }
    }
}

impl HostJob {
    pub(super) fn new(id: Job, workers: usize, inbox: Arc<Inbox>) -> Self {
        let (state, changed, ended, bytes) = Default::default();
        Self { id, workers, is_in_background: false, state, changed, ended, bytes, inbox }
    }

    pub(super) fn with_save_mode(self, mode: SaveMode) -> Self {
        Self { is_in_background: mode != SaveMode::Blocking, ..self }
    }

    pub(super) fn id(&self) -> Job {
        self.id
    }

    pub(super) fn add_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Fails with the reason once the job has ended.
    pub(super) fn check(&self) -> Result<(), String> {
        self.ended.get().cloned().map_or(Ok(()), Err)
    }

    /// The draft has been created, or the parts have been opened.
    pub(super) fn set_store_ready(&self) {
        let mut state = locked(&self.state);
        if state.phase == Phase::WaitingForStore {
            state.phase = Phase::WaitingForWorkers;
            self.start_if_ready(&mut state);
        }
    }

    fn start_if_ready(&self, state: &mut State) {
        if state.phase == Phase::WaitingForWorkers && state.arrived == self.workers {
            state.phase = Phase::Running(self.workers);
            self.changed.notify_all();
        }
    }

    /// Runs one apply worker's `callback` at the barrier, and waits for those of the others.
    pub(super) fn run(&self, callback: impl FnOnce()) {
        if !self.arrive() {
            return;
        }
        let running = RunningCallback(self);
        RUNNING_JOB.set(self);
        callback();
        drop(running);
        let state = locked(&self.state);
        let others_run = |state: &mut State| state.phase != Phase::Returned && !state.is_stopping;
        drop(self.changed.wait_while(state, others_run));
    }

    /// Returns whether the callbacks start.
    fn arrive(&self) -> bool {
        let mut state = locked(&self.state);
        state.arrived += 1;
        self.start_if_ready(&mut state);
        let waited = self.changed.wait_timeout_while(state, ARRIVAL_TIMEOUT, |s| s.is_waiting());
        let mut state = waited.unwrap_or_else(PoisonError::into_inner).0;
        if state.is_waiting() && state.arrived < self.workers {
            let reason = format!(
                "the callbacks of {} partitions did not stop within {ARRIVAL_TIMEOUT:?}",
                self.workers - state.arrived
            );
            let event = SnapshotEvent::Failed(self.id, reason.clone());
            self.end_locked(&mut state, &reason, Some(event));
        }
        // A busy store is no reason to give up.
        let waited = self.changed.wait_while(state, |state| state.is_waiting());
        waited.unwrap_or_else(PoisonError::into_inner).phase != Phase::Returned
    }

    pub(super) fn has_returned(&self) -> bool {
        locked(&self.state).phase == Phase::Returned
    }

    fn set_returned(&self, state: &mut State) {
        state.phase = Phase::Returned;
        self.inbox.push(SnapshotEvent::Returned(self.id));
        self.report_if_finished(state);
        self.changed.notify_all();
    }

    /// Called at the barrier, so no writer is opened after the callbacks have returned.
    pub(super) fn open_writer(&self) {
        locked(&self.state).writers += 1;
    }

    pub(super) fn close_writer(&self) {
        let mut state = locked(&self.state);
        state.writers -= 1;
        self.report_if_finished(&state);
    }

    fn report_if_finished(&self, state: &State) {
        if self.is_in_background && state.is_finished() {
            self.inbox.push(SnapshotEvent::Finished(self.id));
            self.changed.notify_all();
        }
    }

    /// Returns once the callbacks of a job that has ended have returned.
    pub(super) fn wait_for_callbacks(&self) {
        self.wait_while(|state| state.has_running_callbacks());
    }

    /// Called during `exit()`. If it was called by a callback of this job, nobody waits for that one.
    pub(super) fn excuse_this_thread(&self) {
        if std::ptr::eq(RUNNING_JOB.get(), self) {
            locked(&self.state).has_exited = true;
            self.changed.notify_all();
        }
    }

    /// Returns once no thread of the host works on this save in the background.
    pub(super) fn wait_for_background(&self) {
        self.wait_while(|state| self.is_in_background && !state.is_finished());
    }

    fn wait_while(&self, is_busy: impl Fn(&mut State) -> bool) {
        let waited = self.changed.wait_timeout_while(locked(&self.state), SLOW_END, &is_busy);
        if waited.is_ok_and(|(_, timeout)| timeout.timed_out()) {
            log::warn!("waiting for the host to end a save or a digest that has been cancelled");
        }
        drop(self.changed.wait_while(locked(&self.state), is_busy));
    }

    /// Ends the job and reports `event`, unless it has already ended.
    pub(super) fn end(&self, reason: &str, event: Option<SnapshotEvent>) {
        self.end_locked(&mut locked(&self.state), reason, event);
    }

    fn end_locked(&self, state: &mut State, reason: &str, event: Option<SnapshotEvent>) {
        if self.ended.set(reason.to_owned()).is_err() {
            return;
        }
        if let Some(event) = event {
            self.inbox.push(event);
        }
        if state.is_waiting() {
            self.set_returned(state);
        }
    }

    pub(super) fn fail(&self, reason: &str) {
        self.end(reason, Some(SnapshotEvent::Failed(self.id, reason.to_owned())));
    }

    /// For a load, whose result is final once its callbacks have returned.
    pub(super) fn fail_unless_returned(&self, reason: &str) {
        let mut state = locked(&self.state);
        if state.phase != Phase::Returned {
            let event = SnapshotEvent::Failed(self.id, reason.to_owned());
            self.end_locked(&mut state, reason, Some(event));
        }
    }

    /// At shutdown, a callback that hangs must not hold up the other workers.
    pub(super) fn release_workers(&self) {
        locked(&self.state).is_stopping = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::threads::wakeup::Wakeup;

    #[test]
    fn only_the_callback_that_calls_exit_is_not_waited_for() {
        let poll = mio::Poll::new().unwrap();
        let wakeup = Arc::new(Wakeup::new(poll.registry(), mio::Token(0)).unwrap());
        let job = HostJob::new(Job::default(), 1, Arc::new(Inbox::new(wakeup)));
        let is_awaited = || locked(&job.state).has_running_callbacks();
        job.set_store_ready();
        job.run(|| {
            std::thread::scope(|scope| scope.spawn(|| job.excuse_this_thread()).join().unwrap());
            assert!(is_awaited(), "another thread has called exit()");
            job.excuse_this_thread();
            assert!(!is_awaited());
        });
        assert!(job.has_returned());
    }
}
