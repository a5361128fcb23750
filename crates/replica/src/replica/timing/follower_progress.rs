//! A follower's progress over time, as its leader sees it. Answering heartbeats is not progress.

use super::delivery_lag::{DeliveryLag, Sample};
use crate::ids::{LogIndex, Time};
use crate::types::assessment::Replication;

/// A follower that has kept up stays current for this long, so that a burst changes nothing.
const GRACE_MS: u64 = 1_500;

/// One tick's observation.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    pub matched: LogIndex,
    /// The leader's last entry and its commit index.
    pub last: LogIndex,
    pub commit: LogIndex,
    /// It has acknowledged what was committed a moment ago.
    pub keeps_up: bool,
    /// What its host has been given, once it has reported.
    pub delivered: Option<LogIndex>,
}

/// Lasts for one leadership and one incarnation of the follower, across reconnections.
#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerProgress {
    matched: LogIndex,
    /// Since when entries have been outstanding without any acknowledgement.
    waiting_since: Option<Time>,
    /// The last time that its host held entries back.
    refused_at: Time,
    kept_up_at: Option<Time>,
    /// A log start has ended a stall, so keeping up shows nothing about its link before this time.
    unproven_until: Time,
    /// The commit index at the first observation.
    replay_target: Option<LogIndex>,
    has_replayed: bool,
    /// What it last reported as delivered, if it had no database then.
    skipped: Option<LogIndex>,
    log_start: LogIndex,
    delivery: DeliveryLag,
}

impl FollowerProgress {
    pub fn observe(&mut self, seen: Observation, now: Time) {
        let has_restarted_log = self.matched < self.log_start && self.log_start <= seen.matched;
        if has_restarted_log && self.starved_ms(now) >= GRACE_MS {
            self.unproven_until = now.plus_millis(GRACE_MS);
        }
        let unchanged = self.waiting_since.filter(|_| seen.matched == self.matched);
        self.waiting_since = (seen.matched < seen.last).then(|| unchanged.unwrap_or(now));
        self.matched = seen.matched;
        if seen.keeps_up && now >= self.unproven_until {
            self.kept_up_at = Some(now);
        }
        let target = *self.replay_target.get_or_insert(seen.commit);
        self.has_replayed |= seen.delivered >= Some(target);
    }

    /// It is not observed while it is disconnected, so an acknowledgement since the last tick counts now.
    pub fn observe_disconnection(&mut self, matched: LogIndex, now: Time) {
        if matched > self.matched {
            self.waiting_since = self.waiting_since.and(Some(now));
        }
    }

    /// A witness skips its logs, and so seems to keep up. Its load then sets it back to the snapshot.
    pub fn observe_report(&mut self, delivered: LogIndex, is_witness: bool) {
        let skipped = std::mem::replace(&mut self.skipped, is_witness.then_some(delivered));
        if let Some(index) = skipped.filter(|&index| index > delivered) {
            self.expect_replay(index.max(self.replay_target.unwrap_or_default()));
            self.delivery.forget_rate();
        }
    }

    /// It wants no entries now, because its host is behind.
    pub fn observe_refusal(&mut self, now: Time) {
        self.refused_at = now;
        // It may do so again at any moment of this replay, and a successor could then commit nothing.
        if self.stopped_ms(now) >= GRACE_MS {
            self.delivery.withdraw_excuse();
        }
    }

    /// For how long its link or its disk has kept it from acknowledging anything.
    pub fn starved_ms(&self, now: Time) -> u64 {
        now.millis_since(self.refused_at).min(self.stopped_ms(now))
    }

    pub fn observe_delivery(&mut self, sample: Sample, now: Time) {
        self.delivery.observe(sample, now);
    }

    pub fn delivery(&self) -> &DeliveryLag {
        &self.delivery
    }

    pub fn log_start_sent(&mut self, index: LogIndex) {
        self.log_start = index;
        self.expect_replay(index);
    }

    /// The last log start that it was given. An earlier report says nothing about its database.
    pub fn log_start(&self) -> LogIndex {
        self.log_start
    }

    /// Its host has to reach `index` before it counts again.
    pub fn expect_replay(&mut self, index: LogIndex) {
        (self.replay_target, self.has_replayed) = (Some(index), false);
    }

    /// For how long it has lacked entries and acknowledged none.
    pub fn stopped_ms(&self, now: Time) -> u64 {
        self.waiting_since.map_or(0, |since| now.millis_since(since))
    }

    pub fn replication(&self, election_ms: u64, now: Time) -> Replication {
        if self.stopped_ms(now) >= GRACE_MS.max(2 * election_ms) {
            Replication::Stopped
        } else if self.kept_up_at.is_some_and(|at| now.millis_since(at) < GRACE_MS) {
            Replication::Current
        } else {
            Replication::Behind
        }
    }

    /// It has not reached the end of the log yet, since it started or this leader was elected.
    pub fn is_catching_up(&self) -> bool {
        self.kept_up_at.is_none()
    }

    /// Its host has reached what was committed when it joined this leader.
    pub fn has_replayed(&self) -> bool {
        self.has_replayed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::snapshot::{Advert, SaveProgress};

    fn after(progress: &mut FollowerProgress, ms: u64, matched: u64, last: u64) -> Replication {
        let (keeps_up, now) = (matched + 10 >= last, Time(0).plus_millis(ms));
        let (matched, last) = (LogIndex(matched), LogIndex(last));
        let delivered = Some(LogIndex(matched.0 / 2));
        progress.observe(Observation { matched, last, commit: last, keeps_up, delivered }, now);
        progress.replication(300, now)
    }

    #[test]
    fn a_log_start_does_not_show_that_a_stalled_link_works_again() {
        let mut it = FollowerProgress::default();
        after(&mut it, 0, 50, 100);
        it.log_start_sent(LogIndex(900));
        assert_eq!(after(&mut it, 5_000, 900, 900), Replication::Behind);
        assert_eq!(after(&mut it, 6_499, 990, 990), Replication::Behind);
        assert_eq!(after(&mut it, 6_500, 999, 999), Replication::Current);
    }

    #[test]
    fn an_acknowledgement_just_before_a_disconnection_ends_a_stop() {
        let (mut it, at) = (FollowerProgress::default(), |ms| Time(0).plus_millis(ms));
        after(&mut it, 0, 50, 100);
        it.observe_disconnection(LogIndex(50), at(4_000));
        assert_eq!(it.stopped_ms(at(5_000)), 5_000);
        it.observe_disconnection(LogIndex(90), at(5_000));
        assert_eq!(it.stopped_ms(at(5_300)), 300);
    }

    #[test]
    fn a_save_does_not_excuse_a_follower_that_has_refused_entries_for_long() {
        let saving = Some(SaveProgress { index: None, bytes: 0 });
        let save = Advert { saving, ..Advert::default() };
        for (refused_ms, is_excused) in [(1_000, true), (2_000, false)] {
            let (mut it, mut matched) = (FollowerProgress::default(), 0);
            // It keeps up for a second, saves, and then gains slowly on a backlog of 10,000 entries.
            for ms in (0..10_000).step_by(100) {
                let now = Time(0).plus_millis(ms);
                let last = if ms < 1_000 { ms } else { 10_000 + ms };
                let refuses = (2_000..2_000 + refused_ms).contains(&ms);
                matched = if refuses { matched } else { last };
                after(&mut it, ms, matched, last);
                if refuses {
                    it.observe_refusal(now);
                }
                let (delivered, advert) = (last.min(ms + ms / 10), (ms == 1_000).then_some(&save));
                let sample = Sample::new(LogIndex(last), LogIndex(delivered), ms < 1_000, advert);
                it.observe_delivery(sample, now);
            }
            assert!(it.delivery().is_lagging());
            let end = Time(0).plus_millis(10_000);
            assert_eq!(it.delivery().is_excused(end), is_excused, "{refused_ms} ms");
        }
    }

    #[test]
    fn a_burst_is_tolerated_and_a_lasting_lag_or_a_stop_is_not() {
        let mut it = FollowerProgress::default();
        assert_eq!(after(&mut it, 0, 50, 100), Replication::Behind);
        assert_eq!(after(&mut it, 100, 100, 100), Replication::Current);
        assert!(!it.has_replayed());
        assert_eq!(after(&mut it, 60_000, 100, 100), Replication::Current, "idle is not stopped");
        assert_eq!(after(&mut it, 61_000, 200, 900), Replication::Current);
        assert!(it.has_replayed(), "although it is far behind the log's present end");
        assert_eq!(after(&mut it, 62_000, 300, 900), Replication::Behind);
        assert_eq!(after(&mut it, 64_000, 300, 900), Replication::Stopped);
        assert_eq!(after(&mut it, 64_100, 895, 900), Replication::Current);
    }
}
