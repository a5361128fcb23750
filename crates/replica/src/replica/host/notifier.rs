//! Decides the next call on the host's notifier thread. The runtime and the simulator both run it.
//!
//! The replica publishes a [`Directive`], which says what the host should be doing. [`Notifier`]
//! compares the latest one with what the host was last told, so a request that has been overtaken
//! by a later one is never carried out.

pub use crate::replica::directive::{Changes, Directive, HostReport, PauseId, UndoRequest};
use crate::replica::output::Leadership;

/// If the host is further behind, the oldest gains and losses of leadership cancel out in pairs.
const CHANGES_MAX: u64 = 64;

/// What a host with a watermark is told when it may execute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExecutionStart {
    /// All further transactions must have timestamps above this one.
    pub after: u64,
    /// This replica has just become the leader, and has not merely paused. The outcome of its earlier
    /// transactions that are still above the watermark is unknown, so they must never be acknowledged.
    pub is_takeover: bool,
    /// In a cluster: the epoch, which every call to another shard must carry. Otherwise 0.
    pub epoch: u64,
}

/// What the notifier thread does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// The election callback.
    Announce(Leadership),
    /// The start callback of a host with a watermark.
    Start(ExecutionStart),
    /// Its stop callback.
    Stop,
    /// Its undo callback, with the cut.
    Undo(u64),
    /// The pause callback of any other host.
    Pause,
    /// Its resume callback.
    Resume,
    /// Wait until no save or digest callback is running. The replica has ended, and cannot tell.
    AwaitReaders,
}

/// How a [`Call`] has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The host has handled it.
    Returned,
    /// The host was not called, because it has been muted since or has no such callback.
    Skipped,
    /// The callback has returned an error.
    Failed,
    /// The callback has panicked, which stops the replica.
    Panicked,
}

/// What the host is still told. A paused host is always resumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// The process is exiting.
    Nothing,
    /// A shutdown has begun. An executing host is still stopped.
    FailureOnly,
    /// The replica is running.
    #[default]
    Everything,
}

/// What the host's workers were last told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Workers {
    /// A host without a watermark, which controls them itself.
    Unmanaged,
    Paused,
    /// A host with a watermark, before a start callback or after a stop callback.
    Stopped,
    Executing,
    /// Its stop callback has panicked, so they may still run.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Following,
    /// The host stops executing for a shutdown.
    Retiring,
    /// The replica has ended, so the directive no longer counts.
    Ending {
        has_failed: bool,
        has_readers: bool,
    },
}

/// What the host has been told, and what it should be told next.
#[derive(Debug)]
pub struct Notifier {
    wanted: Directive,
    audience: Audience,
    stage: Stage,
    /// The changes that have been announced or skipped.
    told: Changes,
    /// The last announcement was a gain.
    is_leader: bool,
    /// The host has not been started since then.
    is_takeover: bool,
    workers: Workers,
    /// The last pause that has been dealt with.
    answered: Option<PauseId>,
    /// The leadership of the last start callback, and that of the last undo that has been dealt with.
    started_in: Changes,
    undone: Changes,
    running: Option<Call>,
    reports: Vec<HostReport>,
}

impl Notifier {
    /// For a host that does not lead.
    pub fn new(uses_watermark: bool) -> Self {
        Self {
            wanted: Directive::default(),
            audience: Audience::default(),
            stage: Stage::Following,
            told: Changes::default(),
            is_leader: false,
            is_takeover: false,
            workers: if uses_watermark { Workers::Stopped } else { Workers::Unmanaged },
            answered: None,
            started_in: Changes::default(),
            undone: Changes::default(),
            running: None,
            reports: Vec::new(),
        }
    }

    /// Takes the replica's latest directive.
    pub fn direct(&mut self, directive: Directive) {
        debug_assert!(directive.changes >= self.wanted.changes);
        self.wanted = directive;
    }

    /// Tells the host less from now on. A paused host is not resumed early, because it may be
    /// saving a snapshot.
    pub fn mute(&mut self, audience: Audience) {
        self.audience = self.audience.min(audience);
    }

    /// Stops an executing host for a shutdown.
    pub fn retire(&mut self) {
        self.mute(Audience::FailureOnly);
        if self.stage == Stage::Following {
            self.stage = Stage::Retiring;
        }
    }

    /// The replica has ended. The remaining calls leave the host neither executing nor paused.
    pub fn end(&mut self, has_failed: bool) {
        let has_readers = !matches!(self.stage, Stage::Ending { has_readers: false, .. });
        self.stage = Stage::Ending { has_failed, has_readers };
    }

    /// What the host is still told.
    pub fn audience(&self) -> Audience {
        self.audience
    }

    /// A start callback has begun, and the stop callback has not returned.
    pub fn is_executing(&self) -> bool {
        matches!(self.workers, Workers::Executing | Workers::Unknown)
    }

    /// The call that has not ended yet.
    pub fn running(&self) -> Option<Call> {
        self.running
    }

    /// The reports since the last time, in order. They wait for a resume callback, because a load
    /// may follow a step-down at once, and a paused host does not expect one.
    pub fn take_reports(&mut self) -> Vec<HostReport> {
        if self.running == Some(Call::Resume) {
            return Vec::new();
        }
        std::mem::take(&mut self.reports)
    }

    /// Begins the next call, if one is due and none is running. It may also leave reports.
    /// `submitted` returns the highest timestamp that the intake queues have accepted.
    pub fn begin_call(&mut self, submitted: impl FnOnce() -> u64) -> Option<Call> {
        if self.running.is_some() {
            return None;
        }
        self.running = match self.stage {
            Stage::Ending { has_failed, has_readers } => self.last_call(has_failed, has_readers),
            Stage::Following | Stage::Retiring => self.next_call(submitted),
        };
        self.running
    }

    fn next_call(&mut self, submitted: impl FnOnce() -> u64) -> Option<Call> {
        let should_execute = self.is_leader
            && self.told == self.wanted.changes
            && self.wanted.pause.is_none()
            && !self.wanted.awaits_cluster
            && self.stage == Stage::Following;
        if !should_execute && self.can_stop() {
            return Some(Call::Stop);
        }
        // A step-down precedes a resume, so that the workers do not execute again.
        let call = self.next_change().or_else(|| self.next_pause()).or_else(|| self.next_undo());
        if call.is_some() {
            return call;
        }
        match self.workers {
            Workers::Paused if self.wanted.pause.is_none() => Some(Call::Resume),
            Workers::Stopped if should_execute && self.audience == Audience::Everything => {
                (self.workers, self.started_in) = (Workers::Executing, self.told);
                // A timer of the host may have made promises since the directive.
                let after = self.wanted.after.max(submitted());
                let (is_takeover, epoch) = (self.is_takeover, self.wanted.epoch);
                Some(Call::Start(ExecutionStart { after, is_takeover, epoch }))
            }
            _ => None,
        }
    }

    fn can_stop(&self) -> bool {
        self.workers == Workers::Executing && self.audience != Audience::Nothing
    }

    fn next_change(&mut self) -> Option<Call> {
        while self.told < self.wanted.changes {
            let is_far_behind =
                !self.is_leader && self.wanted.changes.0 - self.told.0 > CHANGES_MAX;
            self.told.0 += 1;
            let change = if self.told.leads() {
                Leadership::Gained { first: self.told.0 == 1 && self.wanted.is_first_leader }
            } else {
                Leadership::Lost
            };
            let is_news = self.told.leads() != self.is_leader;
            if self.audience == Audience::Everything && is_news && !is_far_behind {
                return Some(Call::Announce(change));
            }
            self.report_change(change);
        }
        None
    }

    fn report_change(&mut self, change: Leadership) {
        if change == Leadership::Lost {
            self.reports.push(HostReport::SteppedDown);
        }
    }

    fn next_pause(&mut self) -> Option<Call> {
        self.answered = Some(self.wanted.pause.filter(|&id| self.answered != Some(id))?);
        let is_told = self.audience == Audience::Everything;
        if self.workers == Workers::Unmanaged && self.is_leader && is_told {
            return Some(Call::Pause);
        }
        // A stop for a shutdown counts too, or a cluster would drop transactions for a failed pause.
        let is_stopped = self.workers == Workers::Stopped;
        self.report_pause(is_stopped || is_told && self.workers == Workers::Paused);
        None
    }

    /// Delivery waits for the result, also during a shutdown.
    fn next_undo(&mut self) -> Option<Call> {
        let may_call = self.workers == Workers::Stopped && self.audience != Audience::Nothing;
        let request = self.wanted.undo.filter(|it| may_call && it.leadership != self.undone)?;
        self.undone = request.leadership;
        if request.leadership == self.started_in {
            return Some(Call::Undo(request.cut));
        }
        // The host has executed nothing in that leadership. Its records are from an earlier one, and
        // may describe a database that has been replaced since.
        self.reports.push(HostReport::Undone);
        None
    }

    fn report_pause(&mut self, is_paused: bool) {
        let report = if is_paused { HostReport::Paused } else { HostReport::NotPaused };
        self.reports.extend(self.answered.map(report));
    }

    fn last_call(&self, has_failed: bool, has_readers: bool) -> Option<Call> {
        let steps_down = has_failed && self.is_leader && self.audience == Audience::Everything;
        match self.workers {
            _ if self.can_stop() => Some(Call::Stop),
            _ if steps_down => Some(Call::Announce(Leadership::Lost)),
            Workers::Paused if has_readers => Some(Call::AwaitReaders),
            Workers::Paused => Some(Call::Resume),
            _ => None,
        }
    }

    /// The running call has ended.
    pub fn end_call(&mut self, outcome: Outcome) {
        let Some(call) = self.running.take() else { return };
        let has_returned = outcome == Outcome::Returned;
        match call {
            Call::Announce(change) => {
                if outcome != Outcome::Skipped {
                    (self.is_leader, self.is_takeover) = (change != Leadership::Lost, true);
                }
                self.report_change(change);
            }
            Call::Start(_) => {
                if std::mem::take(&mut self.is_takeover) && has_returned {
                    self.reports.push(HostReport::Started(self.told));
                }
            }
            Call::Stop if has_returned => self.workers = Workers::Stopped,
            Call::Stop => self.workers = Workers::Unknown,
            Call::Undo(_) if has_returned => self.reports.push(HostReport::Undone),
            Call::Undo(_) => self.reports.push(HostReport::NotUndone),
            Call::Pause => {
                if has_returned {
                    self.workers = Workers::Paused;
                }
                self.report_pause(has_returned);
            }
            Call::Resume => self.workers = Workers::Unmanaged,
            Call::AwaitReaders => {
                if let Stage::Ending { has_readers, .. } = &mut self.stage {
                    *has_readers = false;
                }
            }
        }
    }
}
