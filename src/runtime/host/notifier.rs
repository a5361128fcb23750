//! The thread that tells the host about leadership and failure, and pauses and resumes it.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::interface::{ExecutionStart, Resume, RuntimeHost};
use crate::replica::output::Leadership;
use crate::runtime::threads::failure::Failure;
use crate::runtime::threads::sync::locked;
use crate::types::snapshot::{Job, SnapshotEvent};

/// In a longer queue, a gain and the loss that follows it cancel out. Pauses need no limit, because
/// the replica waits for the answer to each.
const QUEUE_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notification {
    Gained {
        first: bool,
    },
    /// One call that stands for this many step-downs.
    Lost(usize),
    Pause(Job),
    Resume,
    /// Stops an executing host for a shutdown.
    Retire,
}

impl From<Leadership> for Notification {
    fn from(change: Leadership) -> Self {
        match change {
            Leadership::Gained { first } => Self::Gained { first },
            Leadership::Lost => Self::Lost(1),
        }
    }
}

/// The notifications on their way from the event loop to the host.
#[derive(Default)]
pub struct Notifier {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Notification>,
    audience: Audience,
    /// A call into the host is running, or can no longer be prevented.
    is_calling: bool,
    is_stopping: bool,
    /// The time from a start callback until the return of the stop callback.
    is_executing: bool,
    /// The host continues above this timestamp.
    highest_timestamp: u64,
}

/// What the host is still told. A paused host is always resumed.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Audience {
    Nothing,
    FailureOnly,
    #[default]
    Everything,
}

/// Lasts as long as a call into the host.
struct Call<'a>(&'a Notifier);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        locked(&self.0.state).is_calling = false;
        self.0.changed.notify_all();
    }
}

impl Notifier {
    pub fn push(&self, notification: impl Into<Notification>) {
        use Notification::{Gained, Lost};
        let queue = &mut locked(&self.state).queue;
        let is_full = queue.len() >= QUEUE_MAX;
        match (queue.make_contiguous(), notification.into()) {
            ([.., Lost(earlier), Gained { .. }], Lost(times)) if is_full => {
                *earlier += times;
                queue.pop_back();
            }
            (_, notification) => queue.push_back(notification),
        }
        self.changed.notify_all();
    }

    /// A shutdown has begun, so leadership is no longer announced. A paused host is not resumed
    /// early, because it may be saving a snapshot.
    pub fn mute(&self) {
        let mut state = locked(&self.state);
        state.audience = state.audience.min(Audience::FailureOnly);
    }

    pub fn set_highest_timestamp(&self, timestamp: u64) {
        locked(&self.state).highest_timestamp = timestamp;
    }

    /// After [`Self::mute`]: stops a host that is executing. Returns whether it has stopped in time.
    pub fn retire_host(&self, timeout: Duration) -> bool {
        self.push(Notification::Retire);
        let is_pending = |state: &mut State| state.is_executing && !state.is_stopping;
        let waited = self.changed.wait_timeout_while(locked(&self.state), timeout, is_pending);
        !waited.unwrap_or_else(PoisonError::into_inner).0.is_executing
    }

    /// The process is exiting, so not even a failure is reported.
    pub fn mute_for_exit(&self) {
        locked(&self.state).audience = Audience::Nothing;
    }

    /// Waits for a call that began before [`Self::mute`]. Returns whether it has ended in time.
    pub fn wait_quiet(&self, deadline: Instant) -> bool {
        let left = deadline.saturating_duration_since(Instant::now());
        let waited = self.changed.wait_timeout_while(locked(&self.state), left, |it| it.is_calling);
        !waited.unwrap_or_else(PoisonError::into_inner).0.is_calling
    }

    /// Ends the thread after its current call.
    pub fn stop(&self) {
        locked(&self.state).is_stopping = true;
        self.changed.notify_all();
    }

    /// The thread's body. `report` takes the results for the replica, and `submitted` returns the
    /// highest timestamp in the intakes. At the end, `wait_for_saves` keeps the host from resuming,
    /// and a shutdown from returning, while a save reads the database.
    pub fn run(
        &self,
        host: &dyn RuntimeHost,
        failure: &Failure,
        report: impl Fn(SnapshotEvent),
        submitted: impl Fn() -> u64,
        wait_for_saves: impl FnOnce(),
    ) {
        let mut thread = NotifierThread {
            notifier: self,
            host,
            submitted: &submitted,
            is_leader: false,
            resume: None,
            is_takeover: false,
            owes_stop: false,
        };
        // Each call is caught separately, so that a host that panics here still learns of it.
        while let Some(notification) = self.next() {
            if !failure.is_set() {
                failure.catch_panic(|| thread.deliver(notification, &report));
            }
        }
        failure.catch_panic(|| thread.stop_host());
        // The step-down comes first, so that resumed workers do not execute again.
        if failure.is_set() && thread.is_leader {
            failure.catch_panic(|| thread.announce(Leadership::Lost));
        }
        wait_for_saves();
        failure.catch_panic(|| thread.resume());
        if let Some(reason) = failure.reason().filter(|_| self.audience() != Audience::Nothing) {
            host.failed(&reason);
        }
    }

    fn audience(&self) -> Audience {
        locked(&self.state).audience
    }

    /// `None` once muted. A thread that mutes either prevents the call or sees it.
    fn begin_call(&self) -> Option<Call<'_>> {
        let mut state = locked(&self.state);
        state.is_calling = state.audience == Audience::Everything;
        state.is_calling.then(|| Call(self))
    }

    fn next(&self) -> Option<Notification> {
        let is_idle = |state: &mut State| state.queue.is_empty() && !state.is_stopping;
        let waited = self.changed.wait_while(locked(&self.state), is_idle);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        state.queue.pop_front().filter(|_| !state.is_stopping)
    }
}

/// What the host has been told.
struct NotifierThread<'a> {
    notifier: &'a Notifier,
    host: &'a dyn RuntimeHost,
    submitted: &'a dyn Fn() -> u64,
    is_leader: bool,
    /// Present while the host is paused.
    resume: Option<Resume>,
    /// The host has not been started since it became the leader.
    is_takeover: bool,
    owes_stop: bool,
}

impl NotifierThread<'_> {
    fn deliver(&mut self, notification: Notification, report: &impl Fn(SnapshotEvent)) {
        match notification {
            Notification::Gained { first } => self.announce(Leadership::Gained { first }),
            Notification::Lost(times) => {
                self.stop_host();
                self.announce(Leadership::Lost);
                for _ in 0..times {
                    report(SnapshotEvent::SteppedDown);
                }
            }
            Notification::Pause(job) => report(match self.pause() {
                Ok(()) => SnapshotEvent::Paused(job),
                Err(reason) => SnapshotEvent::Failed(job, reason.into()),
            }),
            Notification::Resume => self.resume(),
            Notification::Retire => self.stop_host(),
        }
        if self.host.uses_watermark() && self.is_leader && self.resume.is_none() && !self.owes_stop
        {
            self.start_host();
        }
    }

    fn start_host(&mut self) {
        let mut state = locked(&self.notifier.state);
        if state.audience != Audience::Everything || state.is_stopping {
            return;
        }
        (state.is_executing, self.owes_stop) = (true, true);
        let (after, is_takeover) = (state.highest_timestamp, std::mem::take(&mut self.is_takeover));
        drop(state);
        // The replica cancels a pause without waiting for the last batches.
        let after = after.max((self.submitted)());
        self.host.start_executing(ExecutionStart { after, is_takeover });
    }

    fn stop_host(&mut self) {
        if std::mem::take(&mut self.owes_stop) && self.notifier.audience() != Audience::Nothing {
            self.host.stop_executing();
            locked(&self.notifier.state).is_executing = false;
            self.notifier.changed.notify_all();
        }
    }

    fn announce(&mut self, change: Leadership) {
        if self.notifier.audience() != Audience::Everything {
            return;
        }
        let event = match change {
            Leadership::Gained { first: true } => "this process leads, as the shard's first leader",
            Leadership::Gained { first: false } => "this process leads",
            Leadership::Lost => "this process no longer leads",
        };
        self.host.log_leadership(change, event);
        if let Some(_call) = self.notifier.begin_call() {
            self.is_leader = change != Leadership::Lost;
            self.is_takeover = true;
            self.host.leadership_changed(change);
        }
    }

    fn pause(&mut self) -> Result<(), &'static str> {
        if self.resume.is_none() {
            let _call = self.notifier.begin_call().ok_or("this process is shutting down")?;
            self.resume = Some(if self.host.uses_watermark() {
                self.stop_host();
                if locked(&self.notifier.state).is_executing {
                    return Err("this process is exiting");
                }
                Box::new(|| ())
            } else {
                self.host.pause().ok_or("the host has removed its pause callback")?
            });
        }
        Ok(())
    }

    fn resume(&mut self) {
        if let Some(resume) = self.resume.take() {
            resume();
        }
    }
}

#[cfg(test)]
mod tests;
