//! The thread that tells the host about leadership and failure, and pauses and resumes it.
//! [`Notifier`] decides what is called next.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::interface::{Resume, RuntimeHost};
use crate::replica::notifier::{Audience, Call, Directive, HostReport, Notifier, Outcome};
use crate::replica::output::Leadership;
use crate::runtime::threads::failure::Failure;
use crate::runtime::threads::sync::locked;

/// What the thread needs from the rest of the runtime.
pub trait Surroundings {
    /// Passes a result on to the replica.
    fn report(&self, report: HostReport);
    /// The highest timestamp that the intake queues have accepted.
    fn highest_timestamp(&self) -> u64;
    /// Returns once no save or digest callback is running.
    fn wait_for_callbacks(&self);
    /// Returns once no save continues on the host's own threads.
    fn wait_for_background_saves(&self);
}

/// Shared by the thread, the event loop and a shutdown.
pub struct NotifierThread {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    notifier: Notifier,
    /// The election or pause callback is running, or can no longer be prevented.
    is_calling: bool,
    is_stopping: bool,
}

impl NotifierThread {
    pub fn new(uses_watermark: bool) -> Self {
        let notifier = Notifier::new(uses_watermark);
        let state = State { notifier, is_calling: false, is_stopping: false };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    pub fn direct(&self, directive: Directive) {
        self.update(|state| state.notifier.direct(directive));
    }

    /// A shutdown has begun, so leadership is no longer announced.
    pub fn mute(&self) {
        self.update(|state| state.notifier.mute(Audience::FailureOnly));
    }

    /// The process is exiting, so not even a failure is reported.
    pub fn mute_for_exit(&self) {
        self.update(|state| state.notifier.mute(Audience::Nothing));
    }

    /// Stops a host that is executing. Returns whether it has stopped in time.
    pub fn retire_host(&self, timeout: Duration) -> bool {
        self.update(|state| state.notifier.retire());
        let state = self.wait_while(timeout, |it| it.notifier.is_executing() && !it.is_stopping);
        !state.notifier.is_executing()
    }

    /// Waits for a call that began before [`Self::mute`]. Returns whether it has ended in time.
    pub fn wait_quiet(&self, deadline: Instant) -> bool {
        let left = deadline.saturating_duration_since(Instant::now());
        !self.wait_while(left, |state| state.is_calling).is_calling
    }

    /// Ends the thread after its current call.
    pub fn stop(&self) {
        self.update(|state| state.is_stopping = true);
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        change(&mut locked(&self.state));
        self.changed.notify_all();
    }

    fn wait_while(
        &self,
        timeout: Duration,
        waits: impl FnMut(&mut State) -> bool,
    ) -> MutexGuard<'_, State> {
        let waited = self.changed.wait_timeout_while(locked(&self.state), timeout, waits);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// The thread's body.
    pub fn run(&self, host: &dyn RuntimeHost, failure: &Failure, runtime: &dyn Surroundings) {
        let mut resume = None;
        while let Some(call) = self.next_call(failure, runtime) {
            // Each call is caught separately, so that a host that panics here still learns of it.
            let mut outcome = Outcome::Panicked;
            failure.catch_panic(|| outcome = self.call(call, host, runtime, &mut resume));
            self.update(|state| {
                state.notifier.end_call(outcome);
                state.is_calling = false;
            });
        }
        // A shutdown must not return while a save reads the database.
        runtime.wait_for_background_saves();
        if let Some(reason) = failure.reason()
            && self.audience() != Audience::Nothing
        {
            host.failed(&reason);
        }
    }

    /// Waits until a call is due. `None` after the last one.
    fn next_call(&self, failure: &Failure, runtime: &dyn Surroundings) -> Option<Call> {
        let mut state = locked(&self.state);
        loop {
            let is_stopping = state.is_stopping;
            if is_stopping {
                state.notifier.end(failure.is_set());
            }
            // After a failure the event loop is about to end, and its directive no longer counts.
            let may_call = is_stopping || !failure.is_set();
            let call = may_call.then(|| state.notifier.begin_call(|| runtime.highest_timestamp()));
            let (call, reports) = (call.flatten(), state.notifier.take_reports());
            if reports.is_empty() && call.is_none() && !is_stopping {
                state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            drop(state);
            reports.into_iter().for_each(|report| runtime.report(report));
            if call.is_some() || is_stopping {
                return call;
            }
            state = locked(&self.state);
        }
    }

    fn call(
        &self,
        call: Call,
        host: &dyn RuntimeHost,
        runtime: &dyn Surroundings,
        resume: &mut Option<Resume>,
    ) -> Outcome {
        match call {
            Call::Announce(change) => {
                host.log_leadership(change, describe(change));
                if !self.may_call() {
                    return Outcome::Skipped;
                }
                host.leadership_changed(change);
            }
            Call::Start(start) => host.start_executing(start),
            Call::Stop => host.stop_executing(),
            Call::Undo(cut) => {
                if let Err(reason) = host.undo(cut) {
                    log::warn!("the undo callback has failed: {reason}");
                    return Outcome::Failed;
                }
            }
            Call::Pause => {
                *resume = self.may_call().then(|| host.pause()).flatten();
                if resume.is_none() {
                    return Outcome::Skipped;
                }
            }
            Call::Resume => {
                if let Some(resume) = resume.take() {
                    resume();
                }
            }
            Call::AwaitReaders => {
                runtime.wait_for_callbacks();
                runtime.wait_for_background_saves();
            }
        }
        Outcome::Returned
    }

    fn audience(&self) -> Audience {
        locked(&self.state).notifier.audience()
    }

    /// False once muted. A thread that mutes either prevents the call or sees it.
    fn may_call(&self) -> bool {
        let mut state = locked(&self.state);
        state.is_calling = state.notifier.audience() == Audience::Everything;
        state.is_calling
    }
}

fn describe(change: Leadership) -> &'static str {
    match change {
        Leadership::Gained { first: true } => "this process leads, as the shard's first leader",
        Leadership::Gained { first: false } => "this process leads",
        Leadership::Lost => "this process no longer leads",
    }
}

#[cfg(test)]
mod tests;
