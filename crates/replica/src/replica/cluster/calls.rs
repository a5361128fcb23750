//! Notices that the host's calls to other shards keep failing, although their reports arrive.
//!
//! Only calls can show that the fault is over, and a replica that has passed leadership on makes
//! none. A finding therefore expires.

use std::collections::BTreeMap;

use crate::ids::Time;
use crate::types::cluster::ShardReport;

/// A series needs this many failures to be a finding.
const FAILURES_MIN: u32 = 3;
/// The failures of channels must also span this time, for which no dead leader seems to report.
const SPAN_MS_MIN: u64 = 2_000;
/// The same for failed epochs, of which one short fault can cause several.
const EPOCHS_SPAN_MS_MIN: u64 = 10_000;
/// A longer pause ends a series. A host may wait 10 s for an answer.
const GAP_MS_MAX: u64 = 15_000;
/// Long enough for the leaders to try every other pair of voters first.
const EXPIRY_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug, Default)]
struct Series {
    failures: u32,
    first_at: Time,
    last_at: Time,
}

impl Series {
    fn add(&mut self, now: Time) {
        if self.failures == 0 || now.millis_since(self.last_at) >= GAP_MS_MAX {
            (self.failures, self.first_at) = (0, now);
        }
        (self.failures, self.last_at) = (self.failures.saturating_add(1), now);
    }

    /// It has lasted this long, and the next failure is not overdue.
    fn is_finding(&self, span_ms_min: u64, now: Time) -> bool {
        let (span_ms, quiet_ms) =
            (self.last_at.millis_since(self.first_at), now.millis_since(self.last_at));
        self.failures >= FAILURES_MIN
            && span_ms >= span_ms_min
            && quiet_ms < (span_ms / u64::from(self.failures - 1) + SPAN_MS_MIN).min(GAP_MS_MAX)
    }
}

#[derive(Debug, Default)]
pub struct Calls {
    /// By shard: the incarnation of its leader, and the failed channels to it.
    channels: BTreeMap<u16, (u32, Series)>,
    /// By shard and voter: the last failure of a finding, and its cause.
    broken: BTreeMap<(u16, String), (Time, String)>,
    /// The epochs that this host has ended under the same leaders, and the last of them.
    epochs: Series,
    last_epoch: (u64, Vec<u32>),
}

impl Calls {
    /// A channel to the sender of `report` has failed. Returns whether that is a new finding.
    pub fn channel_failed(
        &mut self,
        shard: u16,
        report: &ShardReport,
        cause: String,
        now: Time,
    ) -> bool {
        let (incarnation, series) = self.channels.entry(shard).or_default();
        if std::mem::replace(incarnation, report.incarnation()) != report.incarnation() {
            *series = Series::default();
        }
        series.add(now);
        series.is_finding(SPAN_MS_MIN, now)
            && self.broken.insert((shard, report.leader.name.clone()), (now, cause)).is_none()
    }

    /// The host has reported a failed call. That is expected if one of the `leaders` has died.
    pub fn epoch_failed(&mut self, epoch: u64, leaders: Vec<u32>, now: Time) {
        if leaders != self.last_epoch.1 {
            self.epochs = Series::default();
        }
        if std::mem::replace(&mut self.last_epoch, (epoch, leaders)).0 != epoch {
            self.epochs.add(now);
        }
    }

    /// Returns whether a finding has expired.
    pub fn expire(&mut self, now: Time) -> bool {
        let before = self.broken.len();
        self.broken.retain(|_, (at, _)| now.millis_since(*at) < EXPIRY_MS);
        self.broken.len() < before
    }

    /// Whether channels to this voter of `shard` keep failing.
    pub fn is_broken(&self, shard: u16, name: &str) -> bool {
        self.broken.keys().any(|it| it.0 == shard && it.1 == name)
    }

    /// For the operator.
    pub fn problem(&self, now: Time) -> Option<String> {
        if let Some(((shard, name), (_, cause))) = self.broken.iter().max_by_key(|(_, it)| it.0) {
            return Some(format!(
                "The host's calls to {name} of shard {shard} have kept failing in the last minute \
                 ({cause}), although reports arrived. Check the firewalls between them, and \
                 ulimit -n on both"
            ));
        }
        self.epochs.is_finding(EPOCHS_SPAN_MS_MIN, now).then(|| {
            format!(
                "The host's calls to other shards have failed in {} cluster epochs, although no \
                 leader has changed. See the host's log, and check the network for those calls",
                self.epochs.failures
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::cluster::Incarnations;

    fn at(ms: u64) -> Time {
        Time(0).plus_millis(ms)
    }

    /// Each failure is a time and the incarnation of the other leader.
    fn after(failures: &[(u64, u32)]) -> Calls {
        let mut calls = Calls::default();
        for &(ms, own) in failures {
            let incarnations = Some(Incarnations { own, ..Incarnations::default() });
            let report = ShardReport { incarnations, ..ShardReport::default() };
            calls.channel_failed(1, &report, "reset".to_owned(), at(ms));
        }
        calls
    }

    #[test]
    fn only_lasting_failures_of_channels_to_one_leader_are_a_finding() {
        assert!(!after(&[(0, 1), (50, 1), (900, 1)]).is_broken(1, ""));
        assert!(!after(&[(0, 1), (1_000, 1), (2_000, 2)]).is_broken(1, ""));
        assert!(!after(&[(0, 1), (1_000, 1), (20_000, 1)]).is_broken(1, ""));
        let mut calls = after(&[(0, 1), (1_000, 1), (2_000, 1)]);
        assert!(calls.is_broken(1, "") && !calls.expire(at(61_000)));
        assert!(calls.expire(at(62_000)) && calls.problem(at(62_000)).is_none());
    }

    #[test]
    fn failed_epochs_are_a_finding_unless_leaders_have_died() {
        for (leaders, is_finding) in [([1, 1, 1], true), ([1, 2, 3], false)] {
            let mut calls = Calls::default();
            for (epoch, leader) in (1..).zip(leaders) {
                calls.epoch_failed(epoch, vec![leader], at(10_500 * epoch));
            }
            assert_eq!(calls.problem(at(42_000)).is_some(), is_finding);
            assert_eq!(calls.problem(at(50_000)), None);
        }
    }
}
