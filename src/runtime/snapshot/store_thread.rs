//! The one thread that writes to a group's snapshot store, and reads from it for peers.
//!
//! It starts with the first job, so a host without snapshots has no such thread.

use std::collections::VecDeque;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use crate::ids::Time;
use crate::runtime::threads::context::mark_own_thread;
use crate::runtime::threads::failure::{panic_text, Failure};
use crate::runtime::threads::sync::locked;
use crate::storage::snapshot::SnapshotStore;
use crate::sys::cancel;
use crate::types::snapshot::{Draft, Job, SnapshotEvent, StoreTask, Throttle};

use super::active_jobs::SHUTTING_DOWN;
use super::load::Load;
use super::save::Save;
use super::Inbox;

/// An item in the store thread's queue.
pub(super) enum Work {
    Task(StoreTask),
    BeginSave(Arc<Save>, Box<Draft>),
    OpenLoad(Arc<Load>),
    CloseLoad(Arc<Load>),
}

/// The handle of the thread.
pub(in crate::runtime) struct StoreThread {
    store: SnapshotStore,
    /// Bounded by the core, which waits for the answers to its reads and writes.
    queue: Mutex<VecDeque<Work>>,
    handle: Mutex<Option<JoinHandle<()>>>,
    is_stopping: AtomicBool,
    inbox: Arc<Inbox>,
    failure: Arc<Failure>,
}

impl StoreThread {
    pub(in crate::runtime) fn new(
        store: SnapshotStore,
        inbox: Arc<Inbox>,
        failure: Arc<Failure>,
    ) -> Self {
        let (queue, handle, is_stopping) = Default::default();
        Self { store, queue, handle, is_stopping, inbox, failure }
    }

    /// For reading on other threads.
    pub(in crate::runtime) fn store(&self) -> &SnapshotStore {
        &self.store
    }

    /// Starts the thread unless it is running. It inherits the event loop's signal mask and cores.
    pub(super) fn start(self: &Arc<Self>) -> Result<Thread, String> {
        let mut handle = locked(&self.handle);
        if let Some(handle) = &*handle {
            return Ok(handle.thread().clone());
        }
        let this = self.clone();
        match thread::Builder::new().name("mako-raft-store".into()).spawn(move || this.run()) {
            Ok(started) => Ok(handle.insert(started).thread().clone()),
            Err(error) => Err(format!(
                "cannot start the snapshot thread: {error}; check the limits of this process \
                 (ulimit -u and -v)"
            )),
        }
    }

    pub(super) fn push(&self, work: Work) {
        locked(&self.queue).push_back(work);
        if let Some(handle) = &*locked(&self.handle) {
            handle.thread().unpark();
        }
    }

    /// Ends the thread after its present task. The store is not written after this returns.
    pub(in crate::runtime) fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        self.store.interrupt();
        let handle = locked(&self.handle).take();
        if let Some(handle) = handle {
            handle.thread().unpark();
            // The thread reports its own panic.
            let _ = handle.join();
        }
    }

    fn run(&self) {
        mark_own_thread();
        cancel::hold_off_for_good();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.serve())) {
            self.failure.report(format!("the snapshot thread panicked: {}", panic_text(&*panic)));
        }
    }

    /// Alternates between one queued task and one piece of the save.
    fn serve(&self) {
        let mut worker =
            Worker { store: &self.store, inbox: &self.inbox, save: None, last_draft: None };
        while !self.is_stopping.load(Ordering::SeqCst) {
            let work = locked(&self.queue).pop_front();
            // The save goes first: the task may rely on the removal of a failed save's draft.
            let step = worker.advance_save();
            match (work, step) {
                (Some(work), _) => worker.perform(work),
                (None, Step::Advanced) => {}
                // A new pace, a cancellation and a shutdown all unpark the thread.
                (None, Step::Throttled(wait)) => thread::park_timeout(wait),
                (None, Step::Idle) => thread::park(),
            }
        }
        worker.close_save();
        if let Some(job) = worker.last_draft {
            self.store.run(StoreTask::End(job, SHUTTING_DOWN.into()));
        }
    }
}

/// The thread's own state.
struct Worker<'a> {
    store: &'a SnapshotStore,
    inbox: &'a Inbox,
    save: Option<OpenSave>,
    /// The last job that created a draft for a fetch. A shutdown removes that draft.
    last_draft: Option<Job>,
}

struct OpenSave {
    save: Arc<Save>,
    may_commit: bool,
    throttle: Throttle,
    began: Instant,
}

/// The result of an attempt to advance the save.
enum Step {
    Advanced,
    Throttled(Duration),
    Idle,
}

impl Worker<'_> {
    fn perform(&mut self, work: Work) {
        match work {
            Work::Task(task) => self.run_task(task),
            Work::BeginSave(save, draft) => self.begin_save(save, draft),
            Work::OpenLoad(load) => load.open(self.store),
            Work::CloseLoad(load) => load.close_if_returned(),
        }
    }

    fn run_task(&mut self, task: StoreTask) {
        match (&task, &mut self.save) {
            (StoreTask::Commit(job), Some(open)) if open.save.job().id() == *job => {
                open.may_commit = true;
                return;
            }
            (StoreTask::Pace(job, pace), Some(open)) if open.save.job().id() == *job => {
                open.throttle.set_pace(*pace);
            }
            (StoreTask::Create(job, _), _) => self.last_draft = Some(*job),
            _ => {}
        }
        if let Some(event) = self.store.run(task) {
            self.inbox.push(event);
        }
    }

    fn begin_save(&mut self, save: Arc<Save>, draft: Box<Draft>) {
        if save.job().check().is_err() {
            return;
        }
        match self.store.run(StoreTask::Create(save.job().id(), draft)) {
            Some(SnapshotEvent::Failed(_, reason)) => save.fail(&reason),
            _ => {
                save.job().set_store_ready();
                let (throttle, began) = (Throttle::default(), Instant::now());
                self.save = Some(OpenSave { save, may_commit: false, throttle, began });
            }
        }
    }

    fn advance_save(&mut self) -> Step {
        let Some(OpenSave { save, may_commit, throttle, began }) = &mut self.save else {
            return Step::Idle;
        };
        let (job, now) = (save.job(), Time(began.elapsed().as_micros() as u64));
        let wait_us = throttle.wait_us(now);
        if job.check().is_err() {
            self.close_save();
        } else if *may_commit && save.is_complete() {
            // From here on only the store decides the result.
            job.end("the snapshot is complete", None);
            if let ms @ 1.. = throttle.waited_ms() {
                self.inbox.push(SnapshotEvent::Delayed(job.id(), ms));
            }
            let commit = StoreTask::Commit(job.id());
            self.save = None;
            self.run_task(commit);
        } else if wait_us > 0 {
            return Step::Throttled(Duration::from_micros(wait_us));
        } else if let Some((partition, piece)) = save.take_piece() {
            throttle.record_write(piece.len() as u64, now);
            if let Err(reason) = self.store.append(job.id(), partition, &piece) {
                save.fail(&reason);
            }
        } else {
            return Step::Idle;
        }
        Step::Advanced
    }

    fn close_save(&mut self) {
        let Some(OpenSave { save, .. }) = self.save.take() else { return };
        let reason = save.job().check().err().unwrap_or_else(|| SHUTTING_DOWN.into());
        save.cancel(&reason);
        self.store.run(StoreTask::End(save.job().id(), reason));
        save.free_pieces();
    }
}
