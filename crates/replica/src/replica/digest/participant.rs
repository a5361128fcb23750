//! One replica's part in a round.
//!
//! It hashes only at the entry of a round to which this incarnation was invited beforehand. An entry
//! that is replayed after a restart or a load therefore has no effect.

use crate::ids::{LogIndex, ProcessId, Time};
use crate::types::digest::{
    Answer, CheckMessage, DatabaseDigest, DatabaseOrigin, DigestResult, DigestTask, Invitation,
    RoundId,
};
use crate::types::snapshot::Job;

use super::context::{Action, View, LAPSE_MS};

/// The time for the watermark to pass the entry. No save can start meanwhile.
const HELD_MS_MAX: u64 = 30_000;
/// A callback that ignores its cancellation counts as stuck after this time.
const CANCELLED_MS_MAX: u64 = 120_000;

#[derive(Debug, PartialEq)]
enum Stage {
    Invited,
    /// The entry is applied, and some logs before it are still held.
    Marked(LogIndex, Time),
    Hashing,
    Missed,
    Done(Result<(DatabaseDigest, DatabaseOrigin), String>),
}

#[derive(Debug)]
struct Part {
    leader: ProcessId,
    invitation: Invitation,
    invited_at: Time,
    stage: Stage,
    /// The last answer since the last invitation.
    answered: Option<Answer>,
}

/// The digest callbacks, which can outlast their round.
#[derive(Debug)]
struct Callbacks {
    job: Job,
    since: Time,
    cancelled_at: Option<Time>,
    needs_pause: bool,
}

#[derive(Debug, Default)]
pub struct Participant {
    part: Option<Part>,
    callbacks: Option<Callbacks>,
    last_job: u64,
    last_hashed: Option<LogIndex>,
}

impl Participant {
    pub fn is_active(&self) -> bool {
        self.part.is_some() || self.is_in_callbacks()
    }

    pub fn is_in_callbacks(&self) -> bool {
        self.callbacks.is_some()
    }

    /// The callbacks are running for the current round, and not for a cancelled one.
    pub fn is_hashing(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.stage == Stage::Hashing)
    }

    /// The database must be neither saved nor replaced.
    pub fn occupies_host(&self) -> bool {
        self.is_in_callbacks() || matches!(self.part, Some(Part { stage: Stage::Marked(..), .. }))
    }

    /// The host must not execute under a running callback, even a cancelled one.
    pub fn wants_pause(&self) -> bool {
        self.callbacks.as_ref().is_some_and(|it| it.needs_pause)
    }

    pub fn hashing_ms(&self, now: Time) -> Option<u64> {
        self.callbacks.as_ref().map(|it| now.millis_since(it.since))
    }

    pub fn is_hung(&self, now: Time) -> bool {
        let cancelled_at = self.callbacks.as_ref().and_then(|it| it.cancelled_at);
        cancelled_at.is_some_and(|at| now.millis_since(at) >= CANCELLED_MS_MAX)
    }

    pub fn has_hashed(&self, index: LogIndex) -> bool {
        self.last_hashed == Some(index)
    }

    pub fn database_replaced(&mut self) {
        self.last_hashed = None;
    }

    pub fn invited(&mut self, leader: ProcessId, invitation: Invitation, view: &View) {
        if view.leader != Some(leader) || view.term != invitation.round.term {
            return;
        }
        let stage = match self.part.take() {
            Some(part) if part.invitation.round == invitation.round => part.stage,
            _ if invitation.is_closed => Stage::Missed,
            _ => Stage::Invited,
        };
        self.part = Some(Part { leader, invitation, invited_at: view.now, stage, answered: None });
    }

    pub fn ended(&mut self, round: RoundId) {
        self.part.take_if(|part| part.invitation.round == round);
    }

    /// Raft has applied the entry of `round`. Returns whether delivery should stop there.
    pub fn entry_applied(&mut self, round: RoundId, index: LogIndex, view: &View) -> bool {
        let can_start = self.can_start(view);
        let is_awaited =
            |it: &&mut Part| it.invitation.round == round && it.stage == Stage::Invited;
        let Some(part) = self.part.as_mut().filter(is_awaited) else { return false };
        part.stage = if can_start { Stage::Marked(index, view.now) } else { Stage::Missed };
        can_start
    }

    /// The apply workers have been given exactly the logs up to `index`.
    pub fn entry_reached(&mut self, index: LogIndex, view: &View, out: &mut Vec<Action>) {
        let can_start = self.can_start(view);
        let is_awaited = |it: &&mut Part| matches!(it.stage, Stage::Marked(at, _) if at == index);
        let Some(part) = self.part.as_mut().filter(is_awaited) else { return };
        if !can_start || part.invitation.round.term != view.term {
            part.stage = Stage::Missed;
            return;
        }
        self.last_job += 1;
        let (job, needs_pause) = (Job(self.last_job), view.local.needs_pause);
        self.callbacks = Some(Callbacks { job, since: view.now, cancelled_at: None, needs_pause });
        (part.stage, self.last_hashed) = (Stage::Hashing, Some(index));
        out.push(Action::Task(DigestTask::Start(job)));
    }

    fn can_start(&self, view: &View) -> bool {
        let local = view.local;
        local.is_still && local.obstacle.or(local.delay).is_none() && !self.is_in_callbacks()
    }

    pub fn finished(&mut self, job: Job, result: DigestResult, view: &View) {
        self.check_database(view);
        if self.callbacks.take_if(|it| it.job == job).is_none() {
            return;
        }
        if let Some(part) = self.part.as_mut().filter(|part| part.stage == Stage::Hashing) {
            part.stage = Stage::Done(result.and_then(|parts| {
                let digest =
                    DatabaseDigest::combine(parts).ok_or("its host has no digest callback")?;
                Ok((digest, view.local.origin))
            }));
        }
    }

    /// Leaves the round without a digest, unless it already has one.
    pub fn give_up(&mut self, reason: &str) {
        if let Some(part) = self.part.as_mut().filter(|it| !matches!(it.stage, Stage::Done(_))) {
            part.stage = Stage::Done(Err(reason.to_owned()));
        }
    }

    fn check_database(&mut self, view: &View) {
        let Some(part) = &self.part else { return };
        match (&part.stage, view.local.obstacle) {
            (_, Some(obstacle)) => self.give_up(obstacle),
            (Stage::Hashing, _) if !view.local.is_still => {
                self.give_up(
                    "its host submitted a log, or lost its database, while it was hashing",
                );
            }
            (&Stage::Marked(_, since), _) if view.ms_since(since) >= HELD_MS_MAX => {
                self.give_up("the watermark does not advance");
            }
            _ => {}
        }
    }

    pub fn poll(&mut self, view: &View, out: &mut Vec<Action>) {
        self.part.take_if(|part| {
            view.leader != Some(part.leader)
                || view.term != part.invitation.round.term
                || view.ms_since(part.invited_at) >= LAPSE_MS
        });
        self.check_database(view);
        let is_wanted = self.is_hashing();
        if let Some(callbacks) = &mut self.callbacks
            && !is_wanted
            && callbacks.cancelled_at.is_none()
        {
            callbacks.cancelled_at = Some(view.now);
            out.push(Action::Task(DigestTask::Cancel(callbacks.job)));
        }
        self.answer(view, out);
    }

    fn answer(&mut self, view: &View, out: &mut Vec<Action>) {
        let Some(part) = &mut self.part else { return };
        let busy = |reason: &str| Answer::Busy(reason.to_owned());
        let answer = match &part.stage {
            Stage::Invited => match view.local.delay {
                _ if self.callbacks.is_some() => {
                    busy("an earlier digest callback is still running")
                }
                Some(delay) => busy(delay),
                None if view.delivered < part.invitation.after => busy("it is catching up"),
                None => Answer::Ready,
            },
            Stage::Marked(..) | Stage::Hashing => Answer::Hashing,
            Stage::Missed => Answer::Missed,
            &Stage::Done(Ok((digest, origin))) => Answer::Hashed(digest, origin),
            Stage::Done(Err(reason)) => Answer::Done(Err(reason.clone())),
        };
        if part.answered.as_ref() != Some(&answer) {
            part.answered = Some(answer.clone());
            out.push(Action::Send(
                part.leader,
                CheckMessage::Answer(part.invitation.round, answer),
            ));
        }
    }
}
