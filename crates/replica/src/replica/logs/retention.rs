//! How much of the log stays in memory (contract section 8, `log_memory_bytes`).
//!
//! Unless `trimming.rs` applies, the log is kept from its beginning, so that a replica that returns without memory gets all of it. Beyond the bound it is
//! cut, and only complete databases decide where: what each of them has delivered may go. A process whose port refuses
//! connections has probably died, so nobody waits for it; its entries are spilled for a while in case it has not. One that is silent or slow holds submitters up for `slow_member_ms`; then
//! the log is cut behind it and it becomes a witness. That is done only while another complete database is in reach beside the
//! leader's: the last but one is waited for as long as it is heard. Who is silent for `absent_ms` is waited for no longer, whatever
//! it has: a lost machine must not stop the shard. A distant member that takes the log as fast as its network allows is
//! not slow, unless that network is far slower than the best one: overload must slow submitters down, not cost a database.

use std::collections::BTreeMap;

use super::stalls::Stalls;
use crate::ids::{LogIndex, MemberId, Time};

/// A member that was given up gets no second wait for this many times the first. Otherwise one that takes log starts and no
/// entries would stop the shard each time that the log fills.
const RELAPSE_PATIENCES: u64 = 20;

/// How one other member stands, as the leader knows it.
#[derive(Debug, Clone, Copy)]
pub struct Standpoint {
    /// The member.
    pub member: MemberId,
    /// It needs nothing of the log through here.
    pub has: LogIndex,
    /// Its own log reaches through here.
    pub matched: LogIndex,
    /// It may still come for the rest: it was heard a while ago at most, and did not end since.
    pub is_awaited: bool,
    /// It answers heartbeats, but its link or its disk has taken no entries for `raft.absent_ms`.
    pub is_starved: bool,
    /// Its database may soon be given up or reloaded, so it does not make another one dispensable.
    pub is_unreliable: bool,
    /// It has no database that could take over, and is not getting one: it is a learner, a witness that has stopped, or a
    /// replica that hangs and can be rebuilt.
    pub is_dispensable: bool,
    /// It lacks entries, and has acknowledged none for an election timeout.
    pub has_stopped: bool,
    /// It was silent when this leader was elected, and is not expected back soon.
    pub was_gone_before: bool,
    /// It could lead in this one's place: it is connected, votes, and its database is complete.
    pub could_lead: bool,
    /// Its network is the limit, and is not far slower than the fastest follower's.
    pub is_close_behind: bool,
}

/// Where the log may be cut, and who holds it.
#[derive(Debug, Default)]
pub struct Retention {
    droppable: LogIndex,
    holding: Option<Holding>,
    /// When each member was last given up.
    abandoned: BTreeMap<MemberId, Time>,
    stalls: Stalls,
    is_probing: bool,
}

/// The member that keeps the log from being cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holding {
    /// Who has least of it.
    pub member: MemberId,
    /// Without it the leader's database would be the only complete one in reach.
    pub is_needed: bool,
    /// The log has been full since then, and the member had this much at that time.
    full_since: Option<(Time, LogIndex)>,
}

impl Retention {
    /// The log through here may go when memory is short.
    pub fn droppable(&self) -> LogIndex {
        self.droppable
    }

    /// Who keeps more than that from going.
    pub fn holding(&self) -> Option<Holding> {
        self.holding
    }

    /// Whether the log was recently compacted past what this member needed.
    pub fn has_abandoned(&self, member: MemberId) -> bool {
        self.abandoned.contains_key(&member)
    }

    /// The leader said so.
    pub fn heard_from_leader(&mut self, droppable: LogIndex) {
        self.droppable = self.droppable.max(droppable);
    }

    /// How long a former leader was held up does not count.
    pub fn begin_leadership(&mut self) {
        (self.holding, self.stalls, self.is_probing) = (None, Stalls::default(), false);
    }

    /// The leader may propose into its reserve of memory, to find out whether its own links work.
    pub fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// The last database beside the leader's counts as starved only once new entries have reached a majority
    /// without it (`has_proof`). Otherwise the fault may be the leader's, which would then need that successor.
    pub fn probe(&mut self, others: &mut [Standpoint], has_proof: bool) {
        let has_successor = others.iter().any(|other| other.could_lead && !other.is_starved);
        self.is_probing = false;
        for other in others.iter_mut().filter(|other| !has_proof && !has_successor && other.is_starved && !other.is_dispensable) {
            (other.is_starved, self.is_probing) = (false, true);
        }
    }

    /// The leader's view. `gone`: through here the log is cut already; how far it may be cut says nothing of that, since a new
    /// leader has it from its predecessor, and of the others an old report. `is_full`: all that was droppable is dropped, and
    /// submitters wait for more. Says behind whom the log is cut from now on, although that member would have needed it.
    pub fn decide(
        &mut self,
        own_delivered: LogIndex,
        others: &[Standpoint],
        gone: LogIndex,
        is_full: bool,
        patience_ms: u64,
        now: Time,
    ) -> Option<MemberId> {
        // Who is behind the cut needs a log start, whatever stays.
        // That is not so for one whose callbacks are merely behind the log start of a leader that was rebuilt.
        let droppable = self.droppable;
        // A member that has not answered this leader yet may be such a one.
        let may_have_log = |other: &Standpoint| other.matched >= gone || other.matched == LogIndex(0);
        // The best other database is awaited as long as it can follow the log, even if its callbacks lag behind the log's start.
        let best = others.iter().filter(|other| other.could_lead).map(|other| other.has).max();
        let is_best = |other: &Standpoint| other.could_lead && Some(other.has) == best;
        let can_follow = |other: &Standpoint| other.has >= gone || (other.has >= droppable || is_best(other)) && may_have_log(other);
        // A starved member is as useless as a silent one. A log start looks like progress, so it is remembered as given up.
        let is_served = |other: &Standpoint| can_follow(other) && !other.is_starved;
        self.abandoned.extend(others.iter().filter(|other| is_full && other.is_starved).map(|other| (other.member, now)));
        let awaited = others.iter().filter(|other| other.is_awaited && is_served(other));
        let slowest =
            awaited.min_by_key(|other| other.has).filter(|other| other.has < own_delivered);
        let holder = slowest.filter(|_| is_full).map(|it| (it.member, it.has));
        let has_stalled = self.stalls.observe(holder, patience_ms, now);
        let Some(slowest) = slowest else {
            self.droppable = self.droppable.max(own_delivered);
            self.holding = None;
            return None;
        };
        self.droppable = self.droppable.max(slowest.has);
        let complete = others
            .iter()
            .filter(|other| other.could_lead && !other.is_unreliable)
            .map(|other| other.has.min(own_delivered));
        let without_it = complete.max().filter(|&has| has > slowest.has);
        let voters_have = others.iter().filter(|other| !other.is_dispensable && other.is_awaited && is_served(other)).map(|other| other.has);
        let without_dispensable = Some(voters_have.fold(own_delivered, Ord::min)).filter(|&has| slowest.is_dispensable && has > slowest.has);
        let without_it = without_dispensable.or(without_it);
        let has_kept_going = |had: LogIndex| slowest.is_close_behind && slowest.has > had;
        let before = self.holding.and_then(|before| before.full_since);
        let before = before.filter(|&(_, had)| !has_kept_going(had));
        let full_since = is_full.then(|| before.unwrap_or((now, slowest.has)));
        self.holding =
            Some(Holding { member: slowest.member, is_needed: without_it.is_none(), full_since });
        let is_overdue =
            has_stalled || full_since.is_some_and(|(since, _)| now.millis_since(since) >= patience_ms);
        self.abandoned.retain(|_, at| now.millis_since(*at) < patience_ms.saturating_mul(RELAPSE_PATIENCES));
        let has_relapsed = is_full && slowest.has_stopped && self.abandoned.contains_key(&slowest.member);
        // Otherwise the wait of the former leader would be repeated, and lengthen the failover.
        let is_gone = is_full && slowest.was_gone_before;
        let cut = without_it.filter(|_| is_overdue || has_relapsed || is_gone)?;
        self.abandoned.insert(slowest.member, now);
        self.droppable = self.droppable.max(cut);
        self.holding = None;
        Some(slowest.member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(member: u64, has: u64) -> Standpoint {
        let member = MemberId::new(member).unwrap();
        Standpoint { member, has: LogIndex(has), matched: LogIndex(has), is_awaited: true, is_starved: false, is_unreliable: false, is_dispensable: false, has_stopped: false, was_gone_before: false, could_lead: true, is_close_behind: false }
    }

    fn ms(ms: u64) -> Time {
        Time(0).plus_millis(ms)
    }

    fn holds(retention: &Retention) -> Option<(u64, bool)> {
        retention.holding().map(|holding| (holding.member.get(), holding.is_needed))
    }

    /// Nothing of the log is gone.
    const WHOLE: LogIndex = LogIndex(0);
    const PATIENCE_MS: u64 = 1_000;

    #[test]
    fn stalls_add_up() {
        let mut r = Retention::default();
        // The log is full for 800 ms of each second.
        assert!((0..100).any(|step| {
            let (has, is_full) = (step / 10, step % 10 < 8);
            r.decide(LogIndex(50), &[at(2, has), at(3, 50)], WHOLE, is_full, PATIENCE_MS, ms(step * 100)).is_some()
        }));
    }

    #[test]
    fn a_starved_member_is_given_up_and_gets_no_second_wait_after_its_log_start() {
        let mut r = Retention::default();
        let starved = Standpoint { is_starved: true, ..at(3, 30) };
        r.decide(LogIndex(100), &[at(2, 100), starved], WHOLE, true, PATIENCE_MS, ms(0));
        assert_eq!(r.droppable(), LogIndex(100));
        let witness = Standpoint { has_stopped: true, could_lead: false, ..at(3, 100) };
        r.decide(LogIndex(200), &[at(2, 200), witness], LogIndex(100), true, PATIENCE_MS, ms(500));
        assert_eq!(r.droppable(), LogIndex(200));
    }

    #[test]
    fn a_rebuilt_leader_waits_for_callbacks_that_are_behind_its_log_start() {
        let (mut r, start) = (Retention::default(), LogIndex(104));
        r.heard_from_leader(LogIndex(100));
        r.decide(LogIndex(130), &[Standpoint { matched: LogIndex(130), ..at(2, 100) }], start, false, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(100), Some((2, true))));
        r.decide(LogIndex(130), &[at(2, 100)], start, false, PATIENCE_MS, ms(0));
        assert_eq!(r.droppable(), LogIndex(130), "this one needs a log start");
    }

    #[test]
    fn what_every_awaited_member_has_may_go_and_who_is_gone_is_not_awaited() {
        let mut r = Retention::default();
        assert_eq!(
            r.decide(LogIndex(50), &[at(2, 40), at(3, 30)], WHOLE, false, PATIENCE_MS, ms(0)),
            None
        );
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(30), Some((3, false))));
        let gone = Standpoint { is_awaited: false, could_lead: false, ..at(3, 30) };
        r.decide(LogIndex(50), &[at(2, 40), gone], WHOLE, true, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(40), Some((2, true))));
        r.decide(LogIndex(50), &[at(2, 60), gone], WHOLE, true, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(50), None));
    }

    #[test]
    fn a_learner_is_given_up_even_by_a_lone_voter() {
        let (mut r, learner) = (Retention::default(), [Standpoint { is_dispensable: true, could_lead: false, ..at(2, 10) }]);
        assert_eq!(r.decide(LogIndex(50), &learner, WHOLE, true, PATIENCE_MS, ms(0)), None);
        assert_eq!(r.decide(LogIndex(50), &learner, WHOLE, true, PATIENCE_MS, ms(1_000)), MemberId::new(2));
        assert_eq!(r.droppable(), LogIndex(50));
    }

    #[test]
    fn a_member_that_stops_again_gets_no_second_wait() {
        let mut r = Retention::default();
        let others = |has| [Standpoint { has_stopped: true, ..at(2, has) }, at(3, has + 40)];
        assert_eq!(r.decide(LogIndex(50), &others(10), WHOLE, true, PATIENCE_MS, ms(0)), None);
        assert!(r.decide(LogIndex(50), &others(10), WHOLE, true, PATIENCE_MS, ms(1_000)).is_some());
        assert!(r.decide(LogIndex(100), &others(60), WHOLE, true, PATIENCE_MS, ms(2_000)).is_some());
        assert_eq!(r.decide(LogIndex(150), &others(110), WHOLE, true, PATIENCE_MS, ms(60_000)), None);
    }

    #[test]
    fn a_new_leader_does_not_wait_for_a_member_that_was_gone_before() {
        let mut r = Retention::default();
        let others = [Standpoint { was_gone_before: true, could_lead: false, ..at(2, 10) }, at(3, 50)];
        assert_eq!(r.decide(LogIndex(50), &others, WHOLE, false, PATIENCE_MS, ms(0)), None);
        assert_eq!(r.decide(LogIndex(50), &others, WHOLE, true, PATIENCE_MS, ms(0)), MemberId::new(2));
    }

    #[test]
    fn who_holds_a_full_log_for_too_long_is_waited_for_no_longer() {
        let mut r = Retention::default();
        let others = [at(2, 10), at(3, 50)];
        assert_eq!(r.decide(LogIndex(50), &others, WHOLE, false, PATIENCE_MS, ms(0)), None);
        assert_eq!(
            r.decide(LogIndex(50), &others, WHOLE, true, PATIENCE_MS, ms(5_000)),
            None,
            "it was not full before"
        );
        assert_eq!(r.decide(LogIndex(50), &others, WHOLE, true, PATIENCE_MS, ms(5_999)), None);
        assert_eq!(
            r.decide(LogIndex(50), &others, WHOLE, true, PATIENCE_MS, ms(6_000)),
            Some(others[0].member)
        );
        assert_eq!(r.droppable(), LogIndex(50));
        r.decide(LogIndex(60), &[at(2, 20), at(3, 60)], LogIndex(50), true, PATIENCE_MS, ms(6_010));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(60), None), "it is behind the cut");
    }

    #[test]
    fn a_distant_member_is_waited_for_while_it_is_close_behind_and_makes_progress() {
        let first_given_up = |entries_per_s: u64, is_close_behind| {
            let mut r = Retention::default();
            (0..100).find(|step| {
                let gone = step * entries_per_s / 10;
                let far = Standpoint { is_close_behind, ..at(2, gone) };
                let (own, others) = (LogIndex(gone + 400), [far, at(3, gone + 400)]);
                r.decide(own, &others, LogIndex(gone), true, PATIENCE_MS, ms(step * 100)).is_some()
            })
        };
        assert_eq!(first_given_up(5, true), None);
        assert_eq!((first_given_up(0, true), first_given_up(500, false)), (Some(10), Some(10)));
    }

    #[test]
    fn the_last_complete_database_beside_the_leaders_is_waited_for_as_long_as_it_takes() {
        let mut r = Retention::default();
        let witness = Standpoint { could_lead: false, ..at(3, 50) };
        for t in [0, 1_000, 90_000] {
            assert_eq!(
                r.decide(LogIndex(50), &[at(2, 10), witness], WHOLE, true, PATIENCE_MS, ms(t)),
                None,
                "at {t} ms"
            );
            assert_eq!((r.droppable(), holds(&r)), (LogIndex(10), Some((2, true))));
        }
    }

    #[test]
    fn a_new_leader_waits_for_the_last_database_of_which_it_has_an_old_report_only() {
        let mut r = Retention::default();
        r.heard_from_leader(LogIndex(40));
        let dead = Standpoint { is_awaited: false, could_lead: false, ..at(3, 50) };
        r.decide(LogIndex(50), &[at(2, 10), dead], LogIndex(5), false, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(40), Some((2, true))));
        r.decide(LogIndex(90), &[at(2, 40), dead], LogIndex(40), true, PATIENCE_MS, ms(90_000));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(40), Some((2, true))));
    }

    #[test]
    fn a_rebuilt_leader_waits_for_a_member_that_has_not_answered_yet() {
        let mut r = Retention::default();
        r.heard_from_leader(LogIndex(40));
        let unknown = Standpoint { matched: LogIndex(0), could_lead: false, ..at(2, 40) };
        r.decide(LogIndex(90), &[unknown], LogIndex(60), false, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(40), Some((2, true))));
    }

    #[test]
    fn the_last_database_is_awaited_again_once_it_has_the_log() {
        let mut r = Retention::default();
        r.heard_from_leader(LogIndex(60));
        let returned = Standpoint { matched: LogIndex(80), ..at(2, 50) };
        r.decide(LogIndex(90), &[returned], LogIndex(60), true, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(60), Some((2, true))));
        r.decide(LogIndex(90), &[returned, at(3, 90)], LogIndex(60), true, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(90), None));
    }

    #[test]
    fn a_database_that_is_far_behind_is_no_reason_to_give_up_a_better_one() {
        let mut r = Retention::default();
        r.heard_from_leader(LogIndex(60));
        let others = [Standpoint { matched: LogIndex(80), ..at(2, 50) }, at(3, 10)];
        r.decide(LogIndex(90), &others, LogIndex(60), true, PATIENCE_MS, ms(0));
        assert_eq!((r.droppable(), holds(&r)), (LogIndex(60), Some((2, true))));
    }

    #[test]
    fn the_cut_goes_no_further_than_the_second_best_database() {
        let mut r = Retention::default();
        let others = [at(2, 10), at(3, 30), at(4, 20)];
        r.decide(LogIndex(50), &others, WHOLE, true, PATIENCE_MS, ms(0));
        assert_eq!(
            r.decide(LogIndex(50), &others, WHOLE, true, PATIENCE_MS, ms(1_000)),
            Some(others[0].member)
        );
        assert_eq!(r.droppable(), LogIndex(30));
    }
}
