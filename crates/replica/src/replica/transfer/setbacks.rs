//! Keeps leadership from returning again and again to a voter on which it fails.
//!
//! A *failure* is the involuntary loss of leadership soon after a voluntary move, such as that to the
//! preferred leader. Every voter observes both, so the record outlasts the leader.

use std::collections::BTreeMap;

use crate::ids::{ProcessId, Time};

/// A change of leader this soon after the sign of a voluntary move is that move.
const MOVE_MS: u64 = 5_000;
/// A voter that has led for this long has not failed.
const TRIAL_MS: u64 = 60_000;
/// The pause after the second failure. One crash must not delay the return of a preferred leader.
const FIRST_PAUSE_MS: u64 = 10_000;
const PAUSE_MS_MAX: u64 = 600_000;
/// Further failures would not lengthen the pause.
const FAILURES_MAX: u64 = 8;
/// One failure is forgotten for each such time after the end of the pause.
const DECAY_MS: u64 = 300_000;

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    failures: u64,
    avoided_until: Time,
}

#[derive(Debug, Default)]
pub struct Setbacks {
    leader: Option<ProcessId>,
    move_seen_at: Option<Time>,
    /// The last campaign for the next leader that this voter has seen was not a transfer.
    has_seen_election: bool,
    /// When the leader was given leadership, if that was a voluntary move.
    trial_began_at: Option<Time>,
    records: BTreeMap<ProcessId, Record>,
}

impl Setbacks {
    /// A planned stop of a cluster, or this leader's own transfer, announces that leadership may move.
    pub fn move_seen(&mut self, now: Time) {
        self.move_seen_at = Some(now);
    }

    /// A candidate says that it was handed leadership. The voters do not see why, and a leader that is
    /// on trial may be giving way because it fails.
    pub fn transfer_seen(&mut self, now: Time) {
        self.has_seen_election = false;
        if !self.has_running_trial(now) {
            self.move_seen(now);
        }
    }

    /// This voter or another one campaigns without having been told to.
    pub fn election_seen(&mut self) {
        self.has_seen_election = true;
    }

    /// The leader has told this voter to campaign.
    pub fn called(&mut self) {
        self.has_seen_election = false;
    }

    fn has_running_trial(&self, now: Time) -> bool {
        self.trial_began_at.is_some_and(|at| now.millis_since(at) < TRIAL_MS)
    }

    /// The last leader, while the end of its leadership would be a failure.
    pub fn on_trial(&self) -> Option<ProcessId> {
        self.trial_began_at.and(self.leader)
    }

    /// That leader is being drained, stopped or removed.
    pub fn end_trial(&mut self) {
        self.trial_began_at = None;
    }

    /// Returns the former leader and its pause in milliseconds, if it is avoided from now on.
    ///
    /// A voter may miss a transfer, so a win of the preferred leader counts as a move unless this
    /// voter has seen an election.
    pub fn observe_leader(
        &mut self,
        leader: ProcessId,
        is_preferred: bool,
        now: Time,
    ) -> Option<(ProcessId, u64)> {
        let former = self.leader.replace(leader);
        if former == Some(leader) {
            return None;
        }
        let was_announced =
            self.move_seen_at.take().is_some_and(|at| now.millis_since(at) < MOVE_MS);
        let was_elected = std::mem::take(&mut self.has_seen_election);
        let is_voluntary = (was_announced || is_preferred && !was_elected) && former.is_some();
        let has_failed = !is_voluntary && self.has_running_trial(now);
        self.trial_began_at = is_voluntary.then_some(now);
        let failed = former.filter(|_| has_failed)?;
        let record = self.records.entry(failed).or_default();
        let forgotten = now.millis_since(record.avoided_until) / DECAY_MS;
        record.failures = (record.failures.saturating_sub(forgotten) + 1).min(FAILURES_MAX);
        let doublings = record.failures.checked_sub(2);
        let pause_ms = doublings.map(|it| (FIRST_PAUSE_MS << it).min(PAUSE_MS_MAX));
        record.avoided_until = now.plus_millis(pause_ms.unwrap_or(0));
        pause_ms.map(|ms| (failed, ms))
    }

    /// The operator wants this voter to lead.
    pub fn forgive(&mut self, process: ProcessId) {
        self.records.remove(&process);
    }

    /// Voluntary moves keep away from it.
    pub fn avoids(&self, process: ProcessId, now: Time) -> bool {
        self.records.get(&process).is_some_and(|it| now < it.avoided_until)
    }

    /// Each voter that is avoided, with the milliseconds that are left.
    pub fn avoided(&self, now: Time) -> Vec<(ProcessId, u64)> {
        let left = |(&process, record): (&ProcessId, &Record)| {
            (now < record.avoided_until).then(|| (process, record.avoided_until.millis_since(now)))
        };
        self.records.iter().filter_map(left).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PREFERRED: ProcessId = ProcessId(0);

    /// Leadership moves to the preferred leader at that second, and is lost after `led_s`.
    fn pause_s(setbacks: &mut Setbacks, at_s: u64, led_s: u64, is_drained: bool) -> u64 {
        let [moved, lost] = [at_s, at_s + led_s].map(|s| Time(0).plus_millis(1_000 * s));
        setbacks.observe_leader(ProcessId(1), false, moved);
        setbacks.observe_leader(PREFERRED, true, moved);
        if is_drained {
            setbacks.end_trial();
        }
        let pause_ms = setbacks.observe_leader(ProcessId(1), false, lost).map_or(0, |(_, ms)| ms);
        assert_eq!(setbacks.avoids(PREFERRED, lost), pause_ms > 0);
        pause_ms / 1_000
    }

    #[test]
    fn the_first_failure_is_free_and_the_pause_then_doubles_and_decays() {
        let (mut setbacks, mut now_s) = (Setbacks::default(), 0);
        for expected in [0, 10, 20, 40, 80, 160, 320, 600, 600] {
            assert_eq!(pause_s(&mut setbacks, now_s, 5, false), expected);
            now_s += 5 + expected;
        }
        assert_eq!(pause_s(&mut setbacks, now_s + 1_800, 5, false), 20);
        setbacks.forgive(PREFERRED);
        assert_eq!(pause_s(&mut setbacks, now_s + 1_810, 5, false), 0);
    }

    #[test]
    fn a_drain_and_a_long_leadership_are_no_failures() {
        for (led_s, is_drained) in [(5, true), (60, false)] {
            let mut setbacks = Setbacks::default();
            assert!((0..5).all(|it| pause_s(&mut setbacks, 70 * it, led_s, is_drained) == 0));
        }
    }
}
