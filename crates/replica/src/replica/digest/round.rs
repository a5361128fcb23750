//! One attempt at a check, on the leader.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::types::digest::{
    Answer, CheckMessage, Compared, Comparison, Finding, Invitation, RoundId,
};

use super::context::{Action, View, LAPSE_MS, REPEAT_MS};
use super::findings::Findings;
use super::readiness::Member;

/// A replica that saves, loads or catches up for longer than this is left out.
const BUSY_MS_MAX: u64 = 300_000;
/// No operator can end a periodic check, so it has a limit of its own.
const PERIODIC_HASHING_MS_MAX: u64 = 600_000;
/// In the last attempt, a replica that misses the entry is left out.
const ATTEMPTS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// All replicas are compared.
    Requested,
    /// The leader is left out, so that it keeps serving.
    Periodic,
}

#[derive(Debug, PartialEq)]
enum Stage {
    /// Waits until all replicas are ready, so that the leader stops as briefly as possible.
    Gathering,
    Pausing,
    Proposed,
    Hashing(LogIndex),
    /// Waits until this finding, the last one, is committed.
    Recording(Comparison, Finding),
    Done(Comparison),
}

/// How a round has ended.
pub enum Outcome {
    /// A replica has missed the entry.
    Repeat,
    Done(Comparison),
}

#[derive(Debug)]
struct Invitee {
    process: ProcessId,
    is_voter: bool,
    answer: Answer,
    heard_at: Time,
}

impl Invitee {
    fn is_done(&self) -> bool {
        matches!(self.answer, Answer::Done(_) | Answer::Hashed(..))
    }
}

#[derive(Debug)]
pub struct Round {
    id: RoundId,
    kind: Kind,
    attempt: u32,
    leader: ProcessId,
    after: LogIndex,
    invitees: Vec<Invitee>,
    invited_at: Option<Time>,
    stage: Stage,
    since: Time,
}

impl Round {
    pub fn new(id: RoundId, kind: Kind, view: &View) -> Self {
        let invitee = |&Member { process, is_voter, .. }: &Member| {
            let answer = if kind == Kind::Periodic && process == view.me {
                Answer::Done(Err("it leads".to_owned()))
            } else {
                Answer::Busy("it has not answered yet".to_owned())
            };
            Invitee { process, is_voter, answer, heard_at: view.now }
        };
        Self {
            id,
            kind,
            attempt: 1,
            leader: view.me,
            after: view.applied,
            invitees: view.members.iter().map(invitee).collect(),
            invited_at: None,
            stage: Stage::Gathering,
            since: view.now,
        }
    }

    pub fn next_attempt(&self, id: RoundId, view: &View) -> Self {
        Self { attempt: self.attempt + 1, ..Self::new(id, self.kind, view) }
    }

    pub fn id(&self) -> RoundId {
        self.id
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Its entry will follow everything that is committed now.
    pub fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Gathering | Stage::Pausing)
    }

    /// The leader continues as soon as it has its own digest.
    pub fn stops_leader(&self) -> bool {
        self.stage != Stage::Gathering && self.awaited().any(|it| it.process == self.leader)
    }

    fn awaited(&self) -> impl Iterator<Item = &Invitee> {
        self.invitees.iter().filter(|it| !it.is_done())
    }

    pub fn waits_for(&self) -> String {
        let describe = |it: &Invitee| match &it.answer {
            Answer::Busy(reason) => Some(format!("{} ({reason})", it.process.name())),
            _ if self.is_open() => None,
            _ => Some(format!("the digest of {}", it.process.name())),
        };
        let awaited: Vec<String> = self.awaited().filter_map(describe).collect();
        match self.stage {
            Stage::Pausing => "the leader's host to pause".to_owned(),
            Stage::Gathering | Stage::Hashing(_) if !awaited.is_empty() => awaited.join(", "),
            _ => "a commit".to_owned(),
        }
    }

    pub fn answered(&mut self, from: ProcessId, answer: Answer, view: &View) {
        if let Some(it) = self.invitees.iter_mut().find(|it| it.process == from && !it.is_done()) {
            (it.answer, it.heard_at) = (answer, view.now);
        }
    }

    pub fn entry_applied(&mut self, index: LogIndex, view: &View) {
        if self.stage == Stage::Proposed {
            (self.stage, self.since) = (Stage::Hashing(index), view.now);
        }
    }

    pub fn finding_applied(&mut self, finding: Finding) {
        match &self.stage {
            Stage::Recording(comparison, last) if *last == finding => {
                self.stage = Stage::Done(comparison.clone());
            }
            _ => {}
        }
    }

    pub fn poll(
        &mut self,
        findings: &mut Findings,
        view: &View,
        out: &mut Vec<Action>,
    ) -> Option<Outcome> {
        self.drop_absentees(view, out);
        if self.awaited().any(|it| it.answer == Answer::Missed) {
            return Some(Outcome::Repeat);
        }
        if self.is_open() {
            self.prepare(view, out);
        }
        if let (&Stage::Hashing(index), 0) = (&self.stage, self.awaited().count()) {
            self.record(self.comparison(index), findings, view, out);
        }
        if let Stage::Done(comparison) = &self.stage {
            return Some(Outcome::Done(comparison.clone()));
        }
        if self.invited_at.is_none_or(|at| view.ms_since(at) >= REPEAT_MS) {
            self.invited_at = Some(view.now);
            let (round, after, is_closed) = (self.id, self.after, !self.is_open());
            let message = CheckMessage::Invite(Invitation { round, after, is_closed });
            out.extend(self.awaited().map(|it| Action::Send(it.process, message.clone())));
        }
        None
    }

    fn drop_absentees(&mut self, view: &View, out: &mut Vec<Action>) {
        let elapsed_ms = view.ms_since(self.since);
        let is_overdue = self.kind == Kind::Periodic && elapsed_ms >= PERIODIC_HASHING_MS_MAX;
        for invitee in self.invitees.iter_mut().filter(|it| !it.is_done()) {
            let member = view.members.iter().find(|it| it.process == invitee.process);
            let absence = member.map_or(Some("it is being removed"), |it| it.absence);
            let reason = match (absence, &invitee.answer) {
                (Some(absence), _) => absence,
                _ if view.ms_since(invitee.heard_at) >= LAPSE_MS => "it does not answer",
                (_, Answer::Busy(reason)) if elapsed_ms >= BUSY_MS_MAX => reason,
                (_, Answer::Missed) if self.attempt >= ATTEMPTS => "it was busy at every attempt",
                _ if is_overdue => "its digest took too long",
                _ => continue,
            };
            invitee.answer = Answer::Done(Err(reason.to_owned()));
            out.push(Action::Send(invitee.process, CheckMessage::End(self.id)));
        }
    }

    fn prepare(&mut self, view: &View, out: &mut Vec<Action>) {
        let has_other_voters = self.invitees.iter().any(|it| it.is_voter && it.process != view.me);
        let needed = if has_other_voters || self.kind == Kind::Periodic { 2 } else { 1 };
        let includes_leader = self.awaited().any(|it| it.process == view.me);
        self.stage = if self.awaited().count() < needed {
            Stage::Done(self.comparison(LogIndex(0)))
        } else if self.awaited().any(|it| it.answer != Answer::Ready) {
            Stage::Gathering
        } else if includes_leader && !view.local.is_still {
            Stage::Pausing
        } else {
            out.push(Action::ProposeCheck(self.id.number));
            Stage::Proposed
        };
    }

    fn comparison(&self, index: LogIndex) -> Comparison {
        let compared = |it: &Invitee| Compared {
            process: it.process,
            is_voter: it.is_voter,
            digest: match &it.answer {
                Answer::Done(digest) => digest.clone(),
                Answer::Hashed(digest, _) => Ok(*digest),
                _ => Err("no other replica can be compared with it".to_owned()),
            },
        };
        let replicas = self.invitees.iter().map(compared).collect();
        Comparison { index, leader: self.leader, replicas, is_in_doubt: false }
    }

    fn record(
        &mut self,
        mut comparison: Comparison,
        findings: &mut Findings,
        view: &View,
        out: &mut Vec<Action>,
    ) {
        let origin = |process| match self.invitees.iter().find(|it| it.process == process)?.answer {
            Answer::Hashed(_, origin) => Some(origin),
            _ => None,
        };
        let findings = findings.judge(&mut comparison, &origin, view);
        let Some(&last) = findings.last() else { return self.stage = Stage::Done(comparison) };
        self.stage = Stage::Recording(comparison, last);
        out.push(Action::ProposeFindings(findings));
    }

    /// Releases the replicas at once. Otherwise their invitations would have to lapse.
    pub fn end(&self, out: &mut Vec<Action>) {
        let end = |it: &Invitee| Action::Send(it.process, CheckMessage::End(self.id));
        out.extend(self.invitees.iter().map(end));
    }
}
