//! The stages and deadlines of one transfer, and the backoff after a failure.

use std::collections::BTreeMap;

use super::context::Target;
use crate::ids::{LogIndex, MemberId, ProcessId, Term, Time};
use crate::replica::timing::DRAIN_MS_MAX;

/// A drain that makes no progress for this time is given up, and submitters resume.
const DRAIN_MS: u64 = 2_000;
/// On a slow link a drain gets this many round trips instead, if that is longer.
const DRAIN_ROUND_TRIPS: u64 = 6;
/// The first wait after a failed transfer. It doubles with each failure.
const RETRY_MS: u64 = 500;
const RETRY_MS_MAX: u64 = 30_000;
/// A failure is forgotten this long after the end of its backoff.
const REMEMBERED_MS: u64 = 3 * RETRY_MS_MAX;
/// The election timeouts that the target has to win. It and the other voters must write their votes.
const CALL_TIMEOUTS: u64 = 2;
/// The same in round trips. The request, the votes and the first heartbeat take two.
const CALL_ROUND_TRIPS: u64 = 4;
/// While no leader is known after the call, submitters are held for this many election timeouts.
/// Both the target and this member may be campaigning, on slow disks.
const HELD_TIMEOUTS: u64 = 10;
const HELD_ROUND_TRIPS: u64 = 2 * CALL_ROUND_TRIPS;

/// The stage of a transfer.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    /// Submitters are held; what was accepted commits.
    Draining { to: ProcessId, member: MemberId, since: Time, intakes_empty: bool },
    /// The member was called to campaign, by the leader of this term.
    Called { to: ProcessId, member: MemberId, since: Time, term: Term },
}

/// What the leader must do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Nothing,
    /// Everything is committed: transfer to this member.
    Transfer(MemberId),
    /// The drain took too long. The target was never called, so submitters can resume.
    GiveUp(ProcessId),
    /// The target has not won in time but may still campaign, so a new term is needed.
    TakeBack(ProcessId),
}

/// The backoff for a member to which a transfer failed.
#[derive(Debug, Clone, Copy)]
struct Failed {
    not_before: Time,
    /// The wait after the next failure.
    retry_ms: u64,
}

/// The state machine of a transfer.
#[derive(Debug, Default)]
pub struct Stages {
    stage: Stage,
    /// Keyed by member, so that a process that rejoins under a new id starts without a backoff.
    failed: BTreeMap<MemberId, Failed>,
    /// The targets that were called to campaign and have not led since, and until when that counts.
    unelected: BTreeMap<MemberId, Time>,
    round_trip_ms: u64,
    /// How far the drain has come, and since when.
    progress: (LogIndex, Time),
}

impl Stages {
    pub fn set_round_trip_ms(&mut self, ms: u64) {
        self.round_trip_ms = ms;
    }

    pub fn is_active(&self) -> bool {
        self.stage != Stage::Idle
    }

    pub fn has_called(&self) -> bool {
        matches!(self.stage, Stage::Called { .. })
    }

    /// Whether the backoff for `member` is still running.
    pub fn must_wait(&self, member: MemberId, now: Time) -> bool {
        self.failed.get(&member).is_some_and(|failed| now < failed.not_before)
    }

    pub fn unelected(&self) -> &BTreeMap<MemberId, Time> {
        &self.unelected
    }

    /// Starts, unless one runs or the last one to this member failed a short while ago.
    pub fn start(&mut self, to: ProcessId, member: MemberId, now: Time) -> bool {
        if self.is_active() || self.must_wait(member, now) {
            return false;
        }
        self.stage = Stage::Draining { to, member, since: now, intakes_empty: false };
        self.progress = (LogIndex(0), now);
        true
    }

    /// The log is committed through `index`, and the target has that much.
    pub fn drained_through(&mut self, index: LogIndex, now: Time) {
        if index > self.progress.0 {
            self.progress = (index, now);
        }
    }

    /// The target, until it has been called.
    pub fn target(&self) -> Option<Target> {
        match self.stage {
            Stage::Draining { to, member, .. } => Some(Target { process: to, member }),
            Stage::Idle | Stage::Called { .. } => None,
        }
    }

    /// Everything that submitters had handed over is in the outbox.
    pub fn intakes_drained(&mut self) {
        if let Stage::Draining { intakes_empty, .. } = &mut self.stage {
            *intakes_empty = true;
        }
    }

    pub fn reset_backoff(&mut self) {
        self.failed.clear();
    }

    /// Cancels a transfer whose target has not been called yet. This counts as a failure, so that
    /// a flapping connection cannot hold up submitters again and again.
    pub fn cancel(&mut self, now: Time) {
        if let Some(Target { member, .. }) = self.target() {
            self.stage = Stage::Idle;
            self.note_failure(member, now);
        }
    }

    /// No leader is known. Submitters stay held for a limited time, since the target may yet win.
    pub fn await_leader(&mut self, now: Time, election_ms: u64) {
        match self.stage {
            Stage::Called { since, .. }
                if now.millis_since(since)
                    < (HELD_TIMEOUTS * election_ms).max(HELD_ROUND_TRIPS * self.round_trip_ms) => {}
            _ => self.end(None, now),
        }
    }

    /// This process no longer leads. `leader` is the new leader, if it is known.
    pub fn end(&mut self, leader: Option<MemberId>, now: Time) {
        if let Stage::Called { member, .. } = self.stage {
            if leader == Some(member) {
                self.failed.remove(&member);
            } else {
                self.note_failure(member, now);
                self.unelected.insert(member, now.plus_millis(RETRY_MS_MAX));
            }
        }
        self.unelected.retain(|&it, until| Some(it) != leader && now < *until);
        self.stage = Stage::Idle;
    }

    /// `term` is the leader's term. `settled` means that every accepted log is committed and that
    /// the target has the whole log.
    pub fn advance(&mut self, now: Time, term: Term, settled: bool, election_ms: u64) -> Step {
        match self.stage {
            Stage::Draining { to, member, intakes_empty: true, .. } if settled => {
                self.stage = Stage::Called { to, member, since: now, term };
                Step::Transfer(member)
            }
            Stage::Draining { to, member, since, .. }
                if now.millis_since(self.progress.1)
                    >= DRAIN_MS.max(DRAIN_ROUND_TRIPS * self.round_trip_ms)
                    || now.millis_since(since) >= DRAIN_MS_MAX =>
            {
                self.stage = Stage::Idle;
                self.note_failure(member, now);
                Step::GiveUp(to)
            }
            // It was taken back, or the target campaigned in vain.
            Stage::Called { term: called_in, .. } if term > called_in => {
                self.end(None, now);
                Step::Nothing
            }
            Stage::Called { to, since, .. }
                if now.millis_since(since)
                    >= (CALL_TIMEOUTS * election_ms).max(CALL_ROUND_TRIPS * self.round_trip_ms) =>
            {
                Step::TakeBack(to)
            }
            Stage::Idle | Stage::Draining { .. } | Stage::Called { .. } => Step::Nothing,
        }
    }

    fn note_failure(&mut self, member: MemberId, now: Time) {
        // Old failures expire, which also forgets members that have left.
        self.failed.retain(|_, failed| now.millis_since(failed.not_before) < REMEMBERED_MS);
        let failed =
            self.failed.entry(member).or_insert(Failed { not_before: now, retry_ms: RETRY_MS });
        failed.not_before = now.plus_millis(failed.retry_ms);
        failed.retry_ms = (failed.retry_ms * 2).min(RETRY_MS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T_MS: u64 = 300;
    const TERM: Term = Term(3);

    fn ms(ms: u64) -> Time {
        Time(0).plus_millis(ms)
    }

    fn member(id: u64) -> MemberId {
        MemberId::new(id).unwrap()
    }

    /// Member 2, process 1, was called to campaign at the beginning of time.
    fn called() -> Stages {
        let mut h = Stages::default();
        assert!(h.start(ProcessId(1), member(2), ms(0)));
        h.intakes_drained();
        assert_eq!(h.advance(ms(0), TERM, true, T_MS), Step::Transfer(member(2)));
        h
    }

    #[test]
    fn a_transfer_waits_for_the_intakes_and_for_everything_to_commit() {
        let mut h = Stages::default();
        assert!(h.start(ProcessId(1), member(2), ms(0)));
        assert_eq!(h.advance(ms(1), TERM, true, T_MS), Step::Nothing);
        h.intakes_drained();
        assert_eq!(h.advance(ms(2), TERM, false, T_MS), Step::Nothing);
        assert_eq!(h.advance(ms(3), TERM, true, T_MS), Step::Transfer(member(2)));
        assert!(h.has_called());
    }

    #[test]
    fn submitters_stay_held_while_nobody_leads_after_a_call_and_not_for_ever() {
        let mut draining = Stages::default();
        draining.start(ProcessId(1), member(2), ms(0));
        draining.await_leader(ms(1), T_MS);
        assert!(!draining.is_active(), "nobody was called to campaign");
        let mut h = called();
        h.await_leader(ms(2_999), T_MS);
        assert!(h.is_active());
        h.await_leader(ms(3_000), T_MS);
        assert!(!h.is_active());
    }

    #[test]
    fn after_a_call_submitters_go_on_only_in_a_later_term() {
        let mut h = called();
        assert_eq!(h.advance(ms(599), TERM, true, T_MS), Step::Nothing);
        assert_eq!(h.advance(ms(600), TERM, true, T_MS), Step::TakeBack(ProcessId(1)));
        assert!(h.is_active(), "this process leads in the term of the call still");
        assert_eq!(h.advance(ms(700), Term(4), true, T_MS), Step::Nothing);
        assert!(!h.is_active());
        assert!(!h.start(ProcessId(1), member(2), ms(700)), "that transfer failed");
    }

    #[test]
    fn a_transfer_that_fails_is_given_up_and_tried_later_each_time() {
        let mut h = Stages::default();
        let mut now = ms(0);
        for wait_ms in [RETRY_MS, 2 * RETRY_MS, 4 * RETRY_MS] {
            assert!(h.start(ProcessId(1), member(2), now));
            now = now.plus_millis(DRAIN_MS);
            assert_eq!(h.advance(now, TERM, false, T_MS), Step::GiveUp(ProcessId(1)));
            assert!(!h.start(ProcessId(1), member(2), now.plus_millis(wait_ms - 1)));
            now = now.plus_millis(wait_ms);
        }
    }

    #[test]
    fn another_leader_than_the_target_is_a_failure_of_the_target() {
        let mut h = called();
        h.end(Some(member(3)), ms(10));
        assert!(h.must_wait(member(2), ms(10)));
        let mut h = called();
        h.end(Some(member(2)), ms(10));
        assert!(!h.must_wait(member(2), ms(10)));
    }

    #[test]
    fn a_success_and_time_end_the_backoff() {
        let fail_thrice = |h: &mut Stages| (0..3).for_each(|_| h.note_failure(member(2), ms(0)));
        let mut h = called();
        fail_thrice(&mut h);
        h.end(Some(member(2)), ms(10));
        h.note_failure(member(2), ms(20));
        assert!(!h.must_wait(member(2), ms(20 + RETRY_MS)), "it had led");
        fail_thrice(&mut h);
        h.note_failure(member(2), ms(3_600_000));
        assert!(!h.must_wait(member(2), ms(3_600_000 + RETRY_MS)), "that was an hour ago");
    }

    #[test]
    fn a_wait_after_a_failure_is_for_that_member_and_ends_with_a_new_request() {
        let mut h = called();
        h.end(None, ms(0));
        assert!(!h.start(ProcessId(1), member(2), ms(1)));
        assert!(h.start(ProcessId(2), member(3), ms(1)), "another one has not failed");
        h.cancel(ms(1));
        assert!(!h.start(ProcessId(1), member(2), ms(1)));
        h.reset_backoff();
        assert!(h.start(ProcessId(1), member(2), ms(1)));
    }

    #[test]
    fn a_transfer_can_be_cancelled_until_the_target_was_called() {
        let mut h = Stages::default();
        h.start(ProcessId(1), member(2), ms(0));
        h.cancel(ms(1));
        assert!(!h.is_active());
        assert!(h.must_wait(member(2), ms(1)) && !h.must_wait(member(2), ms(1 + RETRY_MS)));
        let mut h = called();
        h.cancel(ms(1));
        assert!(h.is_active());
    }

    #[test]
    fn a_drain_goes_on_while_it_makes_progress_but_not_for_ever() {
        let given_up_after = |progress_ends_ms: u64| {
            let mut h = Stages::default();
            assert!(h.start(ProcessId(1), member(2), ms(0)));
            (0..60_000).step_by(100).find(|&now| {
                h.drained_through(LogIndex(now.min(progress_ends_ms)), ms(now));
                h.advance(ms(now), TERM, false, T_MS) == Step::GiveUp(ProcessId(1))
            })
        };
        assert_eq!([0, 9_000, 60_000].map(given_up_after), [2_000, 11_000, 20_000].map(Some));
    }
}
