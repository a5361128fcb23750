//! A *shortcut*: a follower that is far behind loads a snapshot instead of replaying its entries.
//!
//! It keeps its database, and keeps replaying, until the snapshot is stored and verified and every
//! apply worker has stopped between two logs. Until then it can give up at no cost.

use crate::ids::{LogIndex, Time};
use crate::replica::timing::replay_meter::BLOCKED_MS;
use crate::types::snapshot::{Job, SnapshotTask};

use super::context::{Action, Actions, View};
use super::scheduler::answer_ms;

/// An attempt ends if no snapshot is in sight for this long, because it slows the replay.
const NO_SOURCE_MS: u64 = 2_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// It waits for the snapshot, or for another replica's load.
    #[default]
    Waiting,
    /// It has advertised that it is about to load, and waits for a peer that may have done the same.
    Claiming(Time),
    /// The apply workers finish their running callbacks.
    Suspending(Job, Time),
}

/// Makes one attempt at a time.
#[derive(Debug, Default)]
pub struct Shortcut {
    /// During an attempt: the lowest index of a snapshot that is worth loading.
    target: Option<LogIndex>,
    stage: Stage,
    holds_delivery: bool,
    /// The last time that a suitable snapshot existed, or a peer was saving.
    source_seen: Time,
    not_before: Time,
}

impl Shortcut {
    pub fn target(&self) -> Option<LogIndex> {
        self.target
    }

    pub fn is_ready(&self, view: &View) -> bool {
        self.target.is_none() && view.now >= self.not_before
    }

    pub fn is_about_to_load(&self) -> bool {
        self.stage != Stage::Waiting
    }

    /// The apply workers get more logs only when all have run out. Otherwise a quick partition would
    /// pass every snapshot, and Raft might not apply the entries up to one.
    pub fn holds_delivery(&self) -> bool {
        self.holds_delivery
    }

    pub fn owns(&self, job: Job) -> bool {
        matches!(self.stage, Stage::Suspending(own, _) if own == job)
    }

    pub fn is_overdue(&self, view: &View) -> bool {
        match self.stage {
            // A running callback may be waiting for a later log of a suspended partition.
            Stage::Suspending(_, since) => view.ms_since(since) > BLOCKED_MS,
            _ => view.ms_since(self.source_seen) > NO_SOURCE_MS,
        }
    }

    pub fn note_source(&mut self, view: &View) {
        self.source_seen = view.now;
    }

    pub fn start(&mut self, target: LogIndex, view: &View) {
        (self.target, self.source_seen) = (Some(target), view.now);
    }

    /// `may_load`: only the claims of peers could still be in the way. `is_contested`: there is one.
    pub fn poll(&mut self, may_load: bool, is_contested: bool, view: &View, out: &mut Actions) {
        match self.stage {
            _ if !may_load => self.withdraw(out),
            _ if is_contested => {}
            Stage::Waiting => self.stage = Stage::Claiming(view.now),
            Stage::Claiming(since) if view.ms_since(since) >= answer_ms(view) => {
                let job = out.new_job();
                out.task(SnapshotTask::Suspend(job));
                self.stage = Stage::Suspending(job, view.now);
            }
            Stage::Claiming(_) | Stage::Suspending(..) => {}
        }
        self.holds_delivery = !view.workers_are_idle;
        if self.holds_delivery && view.cursor.is_none() {
            out.push(Action::BeginBacklog);
        }
    }

    fn withdraw(&mut self, out: &mut Actions) {
        if let Stage::Suspending(..) = std::mem::take(&mut self.stage) {
            out.task(SnapshotTask::Resume);
        }
    }

    /// Ends the attempt, whatever its result. The rest keeps a host that is always too slow from
    /// occupying a peer with saves.
    pub fn end(&mut self, rest_ms: u64, view: &View, out: &mut Actions) {
        self.withdraw(out);
        *self = Self { not_before: view.now.plus_millis(rest_ms), ..Self::default() };
    }
}
