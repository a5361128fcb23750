//! Routes events to the check components.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::types::digest::{
    CheckHistory, CheckMessage, CheckProgress, CheckStatus, DigestResult, Finding, RoundId,
};
use crate::types::snapshot::Job;

use super::context::{Action, View};
use super::findings::Findings;
use super::participant::Participant;
use super::requests::Requests;
use super::round::Round;
use super::scheduler::Scheduler;

/// All state of one replica that concerns checks. Call [`Checks::poll`] after each input.
#[derive(Debug, Default)]
pub struct Checks {
    requests: Requests,
    scheduler: Scheduler,
    participant: Participant,
    findings: Findings,
    out: Vec<Action>,
}

impl Checks {
    /// With an interval of 0, checks run only on request.
    pub fn new(interval_ms: u64) -> Self {
        Self { scheduler: Scheduler::new(interval_ms), ..Self::default() }
    }

    pub fn participant(&self) -> &Participant {
        &self.participant
    }

    /// A round is in progress, which needs a poll in every turn.
    pub fn is_active(&self) -> bool {
        self.scheduler.round().is_some() || self.participant.is_active()
    }

    pub fn needs_ticks(&self) -> bool {
        self.scheduler.needs_ticks() || self.has_difference()
    }

    /// A leading host that executes first should be paused.
    pub fn stops_leader(&self) -> bool {
        self.scheduler.round().is_some_and(Round::stops_leader)
    }

    pub fn has_difference(&self) -> bool {
        self.history().difference().is_some()
    }

    pub fn history(&self) -> CheckHistory {
        self.findings.history()
    }

    /// A transfer back to the preferred leader would cancel the operator's check.
    pub fn delays_transfer(&self) -> bool {
        self.scheduler.delays_transfer()
    }

    /// The operator wants a leadership transfer, even at the cost of a running check.
    pub fn transfer_requested(&mut self) {
        self.scheduler.transfer_requested();
    }

    /// `is_in_doubt` concerns the local database.
    pub fn status(&self, is_in_doubt: bool, now: Time) -> CheckStatus {
        CheckStatus {
            difference: self.history().difference(),
            resolved: self.history().resolved(),
            is_in_doubt: is_in_doubt && !self.has_difference(),
            hashing_ms: self.participant.hashing_ms(now),
            counters: self.scheduler.counters(),
        }
    }

    /// Whether this leader has received the request before.
    pub fn knows_request(&self, from: ProcessId, id: u64) -> bool {
        self.scheduler.knows(from, id)
    }

    pub fn request(&mut self, id: u64, view: &View) -> CheckProgress {
        self.requests.repeat(id, self.participant.is_active(), view, &mut self.out)
    }

    pub fn receive(&mut self, from: ProcessId, message: CheckMessage, view: &View) {
        match message {
            CheckMessage::Request(id) => {
                let progress = self.scheduler.requested(from, id, view);
                self.out.push(Action::Send(from, CheckMessage::Progress(id, progress)));
            }
            CheckMessage::Progress(id, progress) => self.requests.answered(from, id, progress),
            CheckMessage::Invite(invitation) => self.participant.invited(from, invitation, view),
            CheckMessage::Answer(id, answer) => {
                if let Some(round) = self.round(id) {
                    round.answered(from, answer, view);
                }
            }
            CheckMessage::End(id) => self.participant.ended(id),
        }
    }

    fn round(&mut self, id: RoundId) -> Option<&mut Round> {
        self.scheduler.round_mut().filter(|round| round.id() == id)
    }

    /// Raft has applied the entry of a round. Returns whether [`Checks::entry_reached`] must follow.
    pub fn entry_applied(&mut self, id: RoundId, index: LogIndex, view: &View) -> bool {
        if let Some(round) = self.round(id) {
            round.entry_applied(index, view);
        }
        self.participant.entry_applied(id, index, view)
    }

    /// The apply workers have been given exactly the logs up to that entry.
    pub fn entry_reached(&mut self, index: LogIndex, view: &View) {
        self.participant.entry_reached(index, view, &mut self.out);
    }

    /// The last entry that records the open difference.
    pub fn open_record(&self) -> Option<LogIndex> {
        self.findings.open_record()
    }

    pub fn finding_applied(&mut self, finding: Finding, entry: LogIndex) {
        self.findings.apply(finding, entry);
        if let Some(round) = self.scheduler.round_mut() {
            round.finding_applied(finding);
        }
    }

    pub fn adoption_applied(&mut self, index: LogIndex) {
        self.findings.adopted(index);
    }

    pub fn database_replaced(&mut self) {
        self.participant.database_replaced();
        self.findings.database_replaced();
    }

    pub fn log_restarted(&mut self, history: CheckHistory) {
        self.findings.restart(history);
        self.participant.give_up("it has fallen too far behind the leader");
    }

    pub fn backlog_overflowed(&mut self, limit: &str) {
        if self.participant.is_hashing() {
            self.participant.give_up(&format!("its backlog of entries does not fit: {limit}"));
        }
    }

    pub fn proposal_dropped(&mut self, view: &View) {
        self.scheduler.cancel("the leader cannot append entries", view, &mut self.out);
    }

    pub fn digest_finished(&mut self, job: Job, result: DigestResult, view: &View) {
        self.participant.finished(job, result, view);
    }

    /// Returns the actions of all inputs since the last call. Messages to this replica itself are
    /// handled here.
    pub fn poll(&mut self, view: &View) -> Vec<Action> {
        let mut actions = Vec::new();
        loop {
            self.participant.poll(view, &mut self.out);
            self.scheduler.poll(&mut self.findings, view, &mut self.out);
            if self.out.is_empty() {
                return actions;
            }
            for action in std::mem::take(&mut self.out) {
                match action {
                    Action::Send(to, message) if to == view.me => self.receive(to, message, view),
                    action => actions.push(action),
                }
            }
        }
    }
}
