//! The events of the transfer component, and its decisions.
//!
//! On each tick a leader calls [`Transfer::plan`] and then [`Transfer::advance`]. They are separate
//! because the actions of the first can change the view of the second.

use std::collections::BTreeMap;

use super::context::{Action, Target, View};
use super::stages::{Stages, Step};
use super::successor;
use crate::ids::{MemberId, Time};
use crate::replica::output::Severity;

/// A leader that is shutting down waits this long before it transfers. The whole shard may be
/// stopping, and a host that is given leadership at that point would act on it.
const SHUTDOWN_WAIT_MS: u64 = 2_000;

/// The progress of a leader that must resign. The leader's role owns it, so it ends with the term.
#[derive(Debug, Default)]
pub struct Resignation {
    /// Since when every accepted log has had its outcome.
    drained_since: Option<Time>,
}

/// Runs one leadership transfer at a time. It outlives the leader's role, because submitters stay
/// held until the target has won or failed.
#[derive(Debug, Default)]
pub struct Transfer {
    stages: Stages,
    /// The operator has asked for a transfer during this leadership.
    is_requested: bool,
}

impl Transfer {
    /// A transfer is under way, so nothing new is taken from submitters.
    pub fn is_active(&self) -> bool {
        self.stages.is_active()
    }

    /// The target was told to campaign, so nothing may be proposed.
    pub fn has_called(&self) -> bool {
        self.stages.has_called()
    }

    /// The members that did not win the election of a recent transfer, and until when that counts. They
    /// may not reach a majority, although they reach this replica.
    pub fn unelected(&self) -> &BTreeMap<MemberId, Time> {
        self.stages.unelected()
    }

    /// A transfer to `member` has failed a moment ago.
    pub fn must_wait(&self, member: MemberId, now: Time) -> bool {
        self.stages.must_wait(member, now)
    }

    pub fn set_round_trip_ms(&mut self, ms: u64) {
        self.stages.set_round_trip_ms(ms);
    }

    /// Everything that submitters had handed in has reached the outbox.
    pub fn intakes_drained(&mut self) {
        self.stages.intakes_drained();
    }

    /// A new transfer request was committed, so targets that failed are tried again at once.
    pub fn request_committed(&mut self) {
        self.stages.reset_backoff();
        self.is_requested = true;
    }

    /// This replica has stepped down and knows no leader yet. Call it on each tick.
    pub fn await_leader(&mut self, now: Time, election_ms: u64) {
        self.stages.await_leader(now, election_ms);
    }

    /// This replica is a follower, of `leader` if that is known.
    pub fn end(&mut self, leader: Option<MemberId>, now: Time) {
        self.stages.end(leader, now);
        self.is_requested = false;
    }

    /// Cancels a transfer that is no longer wanted, and chooses the target of the next one.
    pub fn plan(&mut self, view: &View, resignation: Option<&mut Resignation>) -> Vec<Action> {
        if self.stages.target().is_some_and(|target| !is_wanted(target, view)) {
            self.stages.cancel(view.now);
        }
        if let Some(reason) = view.reason_to_resign {
            return resignation.and_then(|it| self.resign(it, reason, view)).unwrap_or_default();
        }
        let mut actions = Vec::new();
        let target = successor::substitute(view, &self.stages)
            .or_else(|| self.preferred_target(view, &mut actions))
            .filter(|it| !self.is_active() && !self.stages.must_wait(it.member, view.now));
        // Nobody has asked for these transfers, so they must not cost more than a crash.
        let is_automatic = view.yields_for_disk || view.reason_to_yield.is_none();
        let is_requested = self.is_requested && target.map(|it| it.process) == view.preferred;
        let is_harmful = view.has_long_queue && is_automatic && !is_requested;
        if is_harmful && view.yields_for_disk && view.cannot_serve && target.is_some() {
            let text =
                "stepping down: the disk here takes no logs, and the queued logs would take \
                        long to apply";
            return vec![Action::Log(Severity::Warning, text.into()), Action::StepDown];
        }
        actions.push(Action::Prepare(target.filter(|_| !is_harmful)));
        actions
    }

    /// The preparation that [`Action::Prepare`] asked for is complete.
    pub fn prepared(&mut self, target: Target, view: &View) -> Vec<Action> {
        let to = target.process;
        if !self.stages.start(to, target.member, view.now) {
            return Vec::new();
        }
        let text = if view.is_being_removed {
            format!("transferring leadership to {to}: this process is being removed")
        } else if let Some(reason) = view.reason_to_yield {
            format!("transferring leadership to {to}: {reason}")
        } else {
            format!("transferring leadership to {to}, the preferred leader")
        };
        vec![Action::Log(Severity::Info, text)]
    }

    /// Moves a running transfer to its next stage, or ends it at its deadline.
    pub fn advance(&mut self, view: &View) -> Vec<Action> {
        let matched = self.stages.target().and_then(|it| view.follower(it.member)?.matched);
        if let Some(matched) = matched {
            self.stages.drained_through(view.commit.min(matched), view.now);
        }
        // A witness has accepted no logs, and inherited entries may not commit while it leads.
        // Nor can a leader propose its host's early logs before that host is announced, or any log
        // once a stuck callback has used up the memory.
        let cannot_propose = !view.is_announced || view.is_stuck_without_memory;
        let is_stranded = view.is_held_up_by_host && cannot_propose && view.is_settled;
        let is_decided = !view.has_database
            || view.commit == view.last_index && (view.is_drained || is_stranded);
        let is_settled = matched == Some(view.last_index) && is_decided;
        if is_settled && is_stranded {
            self.stages.intakes_drained();
        }
        let timed_out = |to, how| {
            let text = format!(
                "the leadership transfer to {to} timed out; this process remains \
                 the leader{how}"
            );
            Action::Log(Severity::Warning, text)
        };
        match self.stages.advance(view.now, view.term, is_settled, view.election_ms) {
            Step::Nothing => Vec::new(),
            Step::Transfer(member) => vec![Action::Transfer(member)],
            Step::GiveUp(to) => vec![timed_out(to, "")],
            // This leader accepts no more logs, so a late campaign by the target can lose none.
            // An unannounced host would be started next, which needs a new term.
            Step::TakeBack(to) if view.is_shutting_down && view.is_announced => {
                self.stages.end(None, view.now);
                vec![Action::Abort, timed_out(to, "")]
            }
            Step::TakeBack(to) => vec![Action::Reelect, timed_out(to, " in a new term")],
        }
    }

    fn preferred_target(&self, view: &View, actions: &mut Vec<Action>) -> Option<Target> {
        let (target, report) = successor::preferred(view)?;
        if !report.lost_accepted {
            return Some(target);
        }
        let has_watermark = view.follower(target.member).is_some_and(|it| it.has_watermark);
        let reason = if has_watermark && !view.has_takeovers {
            "its host has a watermark: it leads once the host of every voter has one"
        } else if view.has_snapshots {
            "its database is not clean: it leads once it has reloaded or restarted"
        } else {
            "it lost accepted logs: restart it to let it lead"
        };
        let text = format!("{} is the preferred leader, but {reason}", target.process);
        actions.push(Action::Warn("lost accepted", text));
        None
    }

    /// Passes leadership on once every accepted log has its outcome, so that the shard does not
    /// have to wait for this process to end or to get a database.
    fn resign(
        &mut self,
        resignation: &mut Resignation,
        reason: &str,
        view: &View,
    ) -> Option<Vec<Action>> {
        let since = resignation.drained_since.unwrap_or(view.now);
        resignation.drained_since = view.is_drained.then_some(since);
        let wait_ms = if view.is_shutting_down { SHUTDOWN_WAIT_MS } else { 0 };
        if !view.is_drained || view.now.millis_since(since) < wait_ms || self.is_active() {
            return None;
        }
        let Some(target) = successor::after_resignation(view, &self.stages) else {
            let text = "stepping down: this process cannot lead, and the other voters must hold \
                        an election because they lost accepted logs";
            return successor::needs_election(view)
                .then(|| vec![Action::Log(Severity::Warning, text.into()), Action::StepDown]);
        };
        self.stages.start(target.process, target.member, view.now);
        if !view.has_database {
            // A witness never opened its intakes.
            self.stages.intakes_drained();
        }
        let text = format!("transferring leadership to {}: {reason}", target.process);
        Some(vec![Action::Log(Severity::Info, text)])
    }
}

/// Whether `target` is still connected, and should still lead.
fn is_wanted(target: Target, view: &View) -> bool {
    let follower = view.follower(target.member);
    follower.is_some_and(|it| it.process == target.process && !it.is_shutting_down)
        && (view.reason_to_resign.or(view.reason_to_yield).is_some()
            || view.preferred == Some(target.process))
}
