//! Pauses the leader's host for a leadership transfer or a save.

use crate::ids::Time;
use crate::types::snapshot::{Job, SnapshotTask};

use crate::replica::snapshot::{Actions, Backoff, Cost, View};

/// Why the other components want the host to be paused.
#[derive(Clone, Copy, Debug, Default)]
pub struct PauseClaims {
    /// A save or a digest relies on it, even if the host no longer leads.
    pub is_held: bool,
    /// A transfer or an adoption would like it, if the host leads and can pause.
    pub is_requested: bool,
    /// A transfer may still make the host step down, so a pause should last.
    pub may_step_down: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Running,
    Requested(Job, Time),
    Paused,
    /// The host submitted a log after its pause callback had returned.
    Violated,
    /// The pause was cancelled and its callback has not returned yet.
    Cancelled(Job),
}

/// Pairs every pause with one resume.
#[derive(Debug)]
pub struct Pause {
    timeout_ms: u64,
    stage: Stage,
    backoff: Backoff,
}

impl Pause {
    pub fn new(timeout_ms: u64) -> Self {
        Self { timeout_ms, stage: Stage::Running, backoff: Backoff::default() }
    }

    /// The host has submitted everything that it executed, and executes nothing more.
    pub fn is_paused(&self) -> bool {
        self.stage == Stage::Paused
    }

    /// The pause callback has returned, whether or not the host kept its promise.
    pub fn has_returned(&self) -> bool {
        matches!(self.stage, Stage::Paused | Stage::Violated)
    }

    /// This pause has been requested, and is still wanted.
    pub fn awaits(&self, job: Job) -> bool {
        matches!(self.stage, Stage::Requested(requested, _) if requested == job)
    }

    pub fn is_active(&self) -> bool {
        self.stage != Stage::Running
    }

    /// A pause timed out, and no other is attempted yet.
    pub fn is_backing_off(&self, view: &View) -> bool {
        self.has_timed_out(view) || matches!(self.stage, Stage::Cancelled(_))
    }

    /// Unlike [`Pause::is_backing_off`], this ignores a pause that was merely no longer wanted.
    pub fn has_timed_out(&self, view: &View) -> bool {
        !self.backoff.is_ready(view.now)
    }

    /// Pauses or resumes the host, depending on whether any operation wants it paused.
    pub fn poll(&mut self, is_wanted: bool, view: &View, out: &mut Actions) {
        match self.stage {
            Stage::Running if is_wanted && self.backoff.is_ready(view.now) => {
                let job = out.new_job();
                self.stage = Stage::Requested(job, view.now);
                out.task(SnapshotTask::Pause(job));
            }
            Stage::Requested(_, since) if view.ms_since(since) >= self.timeout_ms => {
                let delay_ms = self.backoff.fail(view, Cost::Pause(self.timeout_ms));
                let text = format!(
                    "the pause callback did not return within {} ms (raft.pause_timeout_ms); \
                     cancelled the leadership transfer or save, retrying in {delay_ms} ms",
                    self.timeout_ms
                );
                out.warn("pause", text);
                self.resume(out);
            }
            _ if !is_wanted => self.resume(out),
            _ => {}
        }
    }

    pub fn resume(&mut self, out: &mut Actions) {
        self.stage = match self.stage {
            Stage::Running | Stage::Cancelled(_) => return,
            Stage::Requested(job, _) => Stage::Cancelled(job),
            Stage::Paused | Stage::Violated => Stage::Running,
        };
        out.task(SnapshotTask::Resume);
    }

    pub fn returned(&mut self, job: Job) {
        match self.stage {
            Stage::Requested(requested, _) if requested == job => {
                self.stage = Stage::Paused;
                self.backoff.reset();
            }
            Stage::Cancelled(cancelled) if cancelled == job => self.stage = Stage::Running,
            _ => {}
        }
    }

    /// The pause callback could not be called.
    pub fn failed(&mut self, job: Job, view: &View, out: &mut Actions) {
        if matches!(self.stage, Stage::Requested(own, _) | Stage::Cancelled(own) if own == job) {
            self.resume(out);
            self.stage = Stage::Running;
            self.backoff.fail(view, Cost::None);
        }
    }

    pub fn log_submitted(&mut self, out: &mut Actions) {
        if self.is_paused() {
            self.stage = Stage::Violated;
            let text = "the host submitted a log while it was paused; its pause callback must \
                        stop every thread that submits";
            out.warn("pause violated", text.to_owned());
        }
    }
}
