//! Notices that the host's calls to other shards keep failing, although their reports arrive.
//!
//! A failure counts until an exchange of the same kind and at least the same length succeeds, so a
//! path that drops only large packets is found too. A replica that has passed leadership on makes
//! no calls, so failures also expire.
//!
//! # Other failures
//!
//! - A call that the host gives up, because the other host is slow to read or to answer, counts
//!   until any call is answered.
//! - A channel that cannot be opened counts until one is opened.
//! - Epochs that a host ends with `call_failed` count however many other calls succeed. The alert
//!   needs three over ten seconds, but the exit status does not wait for them.

use std::collections::BTreeMap;

use crate::ids::Time;
use crate::types::cluster::{Exchange, ShardReport, Traffic};

/// A series needs this many failures to be a finding.
const FAILURES_MIN: u32 = 3;
/// The failures of channels must also span this time.
const SPAN_MS_MIN: u64 = 2_000;
/// The same for failed epochs, of which one short fault can cause several.
const EPOCHS_SPAN_MS_MIN: u64 = 10_000;
/// A longer pause ends a series. A host may wait 10 s for an answer.
const GAP_MS_MAX: u64 = 15_000;
/// Events that are closer than this may have one cause. In particular, the last report of a dead
/// leader may arrive after its channels have failed.
const COINCIDENCE_MS: u64 = 250;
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

#[derive(Debug)]
struct Failure {
    exchange: Exchange,
    /// The other leader.
    name: String,
    incarnation: u32,
    at: Time,
    cause: String,
    is_in_finding: bool,
}

#[derive(Debug, Default)]
pub struct Calls {
    /// By shard: the failures of channels that still count, oldest first.
    failures: BTreeMap<u16, Vec<Failure>>,
    /// The epochs that this host has ended under the same leaders, and the last of them. Successes
    /// do not clear them, because each has paused the whole cluster.
    epochs: Series,
    last_epoch: (u64, Vec<u32>),
}

impl Calls {
    /// An exchange with the sender of `report` has failed.
    pub fn failed(&mut self, exchange: Exchange, report: &ShardReport, cause: String, now: Time) {
        let failures = self.failures.entry(exchange.shard).or_default();
        let mut recent =
            failures.iter().rev().take_while(|it| now.millis_since(it.at) < COINCIDENCE_MS);
        if !recent.any(|it| it.exchange.covers(exchange)) {
            let (name, incarnation) = (report.leader.name.clone(), report.incarnation());
            failures.push(Failure {
                exchange,
                name,
                incarnation,
                at: now,
                cause,
                is_in_finding: false,
            });
        }
    }

    /// An exchange with the voter `name` has succeeded. Returns whether that has ended a finding.
    pub fn succeeded(&mut self, exchange: Exchange, name: &str) -> bool {
        let was_broken = self.is_broken(exchange.shard, name);
        if let Some(failures) = self.failures.get_mut(&exchange.shard) {
            failures.retain(|it| it.name != name || !exchange.covers(it.exchange));
        }
        was_broken && !self.is_broken(exchange.shard, name)
    }

    /// Judges the failures that the sender of `report` has outlived. Returns whether a finding has
    /// begun or grown.
    pub fn leader_reported(&mut self, shard: u16, report: &ShardReport, now: Time) -> bool {
        let Some(failures) = self.failures.get_mut(&shard) else { return false };
        let mut has_changed = false;
        for traffic in [Traffic::Opening, Traffic::Call, Traffic::Reply] {
            let counts = |it: &Failure| {
                (it.exchange.traffic, it.incarnation) == (traffic, report.incarnation())
                    && now.millis_since(it.at) >= COINCIDENCE_MS
            };
            let mut series = Series::default();
            for failure in failures.iter().filter(|it| counts(it)) {
                series.add(failure.at);
            }
            if series.is_finding(SPAN_MS_MIN, now) {
                for failure in
                    failures.iter_mut().filter(|it| counts(it) && it.at >= series.first_at)
                {
                    has_changed |= !std::mem::replace(&mut failure.is_in_finding, true);
                }
            }
        }
        has_changed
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

    /// Returns whether a finding may have ended.
    pub fn expire(&mut self, now: Time) -> bool {
        let mut has_changed = false;
        self.failures.retain(|_, failures| {
            let expired = failures.partition_point(|it| now.millis_since(it.at) >= EXPIRY_MS);
            has_changed |= failures.drain(..expired).any(|it| it.is_in_finding);
            !failures.is_empty()
        });
        has_changed
    }

    /// Whether channels to this voter of `shard` keep failing.
    pub fn is_broken(&self, shard: u16, name: &str) -> bool {
        let mut failures = self.failures.get(&shard).into_iter().flatten();
        failures.any(|it| it.is_in_finding && it.name == name)
    }

    /// For the operator.
    pub fn problem(&self, now: Time) -> Option<String> {
        let found = self.failures.values().flatten().filter(|it| it.is_in_finding);
        if let Some(Failure { exchange, name, cause, .. }) = found.max_by_key(|it| it.at) {
            let Exchange { shard, traffic, bytes } = *exchange;
            let what = if traffic == Traffic::Reply { "replies" } else { "calls" };
            let advice = match (traffic, bytes) {
                (Traffic::Opening, _) => "the firewalls between them, and ulimit -n on both".into(),
                (_, 0) => format!("the host's log on {name}, and the network between them"),
                _ => format!("the firewalls and the MTU between them; the last had {bytes} bytes"),
            };
            return Some(format!(
                "The host's {what} to {name} of shard {shard} have kept failing in the last minute \
                 ({cause}), although reports arrived. Check {advice}"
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

    const LARGE: Exchange = Exchange { shard: 1, traffic: Traffic::Call, bytes: 9_000 };

    fn report(own: u32) -> ShardReport {
        let incarnations = Some(Incarnations { own, ..Incarnations::default() });
        ShardReport { incarnations, ..ShardReport::default() }
    }

    /// Each failure is a time and the incarnation of the other leader, which outlives it.
    fn after(failures: &[(u64, u32)]) -> Calls {
        let mut calls = Calls::default();
        for &(ms, own) in failures {
            calls.failed(LARGE, &report(own), "reset".to_owned(), at(ms));
            calls.leader_reported(1, &report(own), at(ms + COINCIDENCE_MS));
        }
        calls
    }

    #[test]
    fn only_a_success_of_the_same_kind_and_length_ends_a_finding() {
        let mut calls = after(&[(0, 1), (1_000, 1), (2_000, 1)]);
        for (success, name) in [
            (Exchange { bytes: 8_999, ..LARGE }, ""),
            (Exchange { traffic: Traffic::Reply, ..LARGE }, ""),
            (Exchange { shard: 2, ..LARGE }, ""),
            (LARGE, "another"),
        ] {
            assert!(!calls.succeeded(success, name) && calls.is_broken(1, ""), "{success:?}");
        }
        assert!(calls.succeeded(LARGE, "") && calls.problem(at(3_000)).is_none());
    }

    #[test]
    fn the_death_of_a_leader_does_not_complete_a_series() {
        let mut calls = after(&[(0, 1), (1_000, 1)]);
        calls.failed(LARGE, &report(1), "reset".to_owned(), at(5_000));
        calls.leader_reported(1, &report(1), at(5_010));
        calls.leader_reported(1, &report(2), at(6_000));
        assert!(!calls.is_broken(1, ""));
    }

    #[test]
    fn only_lasting_failures_of_channels_to_one_leader_are_a_finding() {
        assert!(!after(&[(0, 1), (300, 1), (900, 1)]).is_broken(1, ""));
        assert!(!after(&[(0, 1), (1_000, 1), (2_000, 2)]).is_broken(1, ""));
        assert!(!after(&[(0, 1), (1_000, 1), (20_000, 1)]).is_broken(1, ""));
        let mut calls = after(&[(0, 1), (1_000, 1), (2_000, 1)]);
        calls.expire(at(61_000));
        assert!(calls.is_broken(1, ""));
        assert!(calls.expire(at(62_000)) && calls.problem(at(62_000)).is_none());
    }

    #[test]
    fn failed_epochs_are_a_finding_unless_leaders_have_died() {
        for (leaders, is_finding) in [([1, 1, 1], true), ([1, 2, 3], false)] {
            let mut calls = Calls::default();
            for (epoch, leader) in (1..).zip(leaders) {
                calls.epoch_failed(epoch, vec![leader], at(10_500 * epoch));
                calls.succeeded(LARGE, "");
            }
            assert_eq!(calls.problem(at(42_000)).is_some(), is_finding);
            assert_eq!(calls.problem(at(50_000)), None);
        }
    }
}
