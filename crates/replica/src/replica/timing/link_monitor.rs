//! Detects a leader whose heartbeats arrive and whose entries do not, as on a path that drops large
//! packets, or that must hand over and has no link to its successor. Raft alone would keep such a
//! leader for ever.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, ProcessId, Time};

/// The transport replaces a link whose bulk connections have stalled for three seconds, and that
/// deserves a chance first.
pub const PATIENCE_MS: u64 = 6_000;
const PATIENCE_TIMEOUTS: u64 = 8;

/// No entries flow under a leader with a faulty link, so its successor's link is untested and may
/// have the same fault. The further members of a minority share this much patience between them.
const PROBATION_MS: u64 = 2_000;
const PROBATION_TIMEOUTS: u64 = 3;

/// The patience doubles with each step-down that no commit has followed, up to this often.
const DOUBLINGS_MAX: u32 = 4;

/// This much of an entry that is still arriving counts as progress. Less may be small packets only.
pub const PROGRESS_BYTES: u64 = 64 << 10;

/// If no other replica leads within this many election timeouts, this one campaigns again.
const ABSTENTION_TIMEOUTS: u64 = 10;
/// The same once it has followed another leader. If all have failed in turn, the last must not be
/// the first to campaign again.
const LATER_ABSTENTION_TIMEOUTS: u64 = 5;

/// One tick of a leader that has uncommitted entries or stalled links, or needs a successor.
pub struct Observation {
    pub commit: LogIndex,
    /// A majority is connected, grants credit and does not wait for a disk.
    pub is_majority_ready: bool,
    /// What has arrived on the link to each voter that lacks the next entry to commit.
    pub arrived_bytes: Vec<(ProcessId, u64)>,
    /// The leader cannot serve, and only its followers hear this voter, with which the shard might.
    pub hidden_successor: Option<ProcessId>,
}

/// Outlives a term, because a leader that loses its links is usually elected again.
#[derive(Debug, Default)]
pub struct LinkMonitor {
    commit: LogIndex,
    stalled_ms: u64,
    /// While the links to a majority keep stalling: the sum of the earlier stalls. Each new link
    /// lets small entries pass, until the next large frame blocks it.
    earlier_stalls_ms: Option<u64>,
    arrived_bytes: BTreeMap<ProcessId, u64>,
    step_downs: u32,
    /// While the link is suspected: when that ends, unless a leader is known by then.
    suspected: Option<Time>,
    /// When this replica last lacked entries that a peer has or their commit, or had no leader.
    behind_at: Time,
    /// Logs have arrived since the link was suspected.
    has_received_logs: bool,
    /// When this replica last followed no leader, and when it last did not lead.
    leaderless_at: Time,
    followed_at: Time,
    /// The most voters that have reported a faulty link at once during this leadership.
    faulty_voters: usize,
    /// The number of voters that may fail.
    minority: usize,
}

impl LinkMonitor {
    /// Of this leader's `voters`, `faulty` have stepped down because of their links.
    pub fn observe_voters(&mut self, faulty: usize, voters: usize) {
        self.faulty_voters = self.faulty_voters.max(faulty);
        self.minority = voters.saturating_sub(1) / 2;
    }

    /// `have_stalled`: the links to a majority were replaced, and the new ones have carried little.
    pub fn observe_links(&mut self, have_stalled: bool) {
        self.earlier_stalls_ms = have_stalled.then(|| self.earlier_stalls_ms.unwrap_or(0));
    }

    /// A wait of less than an election timeout is ordinary latency.
    fn end_stall(&mut self, election_ms: u64) {
        let ms = std::mem::take(&mut self.stalled_ms);
        if let (Some(earlier_ms), true) = (&mut self.earlier_stalls_ms, ms >= election_ms) {
            *earlier_ms += ms;
        }
    }

    fn patience_ms(&self, election_ms: u64, now: Time) -> u64 {
        let usual_ms = PATIENCE_MS.max(PATIENCE_TIMEOUTS * election_ms);
        let is_new = now.millis_since(self.followed_at) < usual_ms;
        // If more than a minority is affected, haste would only make more databases diverge.
        if is_new && self.step_downs == 0 && (1..self.minority).contains(&self.faulty_voters) {
            (PROBATION_MS / (self.minority as u64 - 1)).max(PROBATION_TIMEOUTS * election_ms)
        } else {
            usual_ms << self.step_downs.min(DOUBLINGS_MAX)
        }
    }

    /// Returns the message to log if the leader must step down.
    pub fn tick_leader(
        &mut self,
        seen: Option<Observation>,
        (elapsed_ms, election_ms): (u64, u64),
        now: Time,
    ) -> Option<String> {
        let Some(seen) = seen else {
            self.end_stall(election_ms);
            self.step_downs = 0;
            return None;
        };
        let mut has_progress = std::mem::replace(&mut self.commit, seen.commit) != seen.commit;
        for (process, bytes) in seen.arrived_bytes {
            let before = self.arrived_bytes.entry(process).or_insert(bytes);
            // A new link counts from zero.
            let has_grown = bytes >= *before + PROGRESS_BYTES;
            if has_grown || bytes < *before {
                *before = bytes;
            }
            has_progress |= has_grown;
        }
        if has_progress {
            self.end_stall(election_ms);
        } else if seen.is_majority_ready || seen.hidden_successor.is_some() {
            self.stalled_ms += elapsed_ms;
        }
        let ms = self.stalled_ms + self.earlier_stalls_ms.unwrap_or(0);
        // The links may have been repaired since the earlier stalls.
        if self.stalled_ms < election_ms || ms < self.patience_ms(election_ms, now) {
            return None;
        }
        (self.step_downs, self.behind_at) = (self.step_downs + 1, now);
        self.suspected = Some(now.plus_millis(ABSTENTION_TIMEOUTS * election_ms));
        (self.has_received_logs, self.leaderless_at) = (false, now);
        (self.stalled_ms, self.earlier_stalls_ms) = (0, None);
        Some(match seen.hidden_successor {
            Some(voter) => format!(
                "stepping down: this process cannot serve, and has no link to {voter}, which other \
                 voters hear; check the network between them"
            ),
            None => format!(
                "stepping down: no entry has reached a majority for {ms} ms, although heartbeats \
                 arrive; check the MTU of the paths from this machine, and firewalls that drop \
                 large packets"
            ),
        })
    }

    /// `is_current`: no connected member has a longer log, and all of it is committed. A leader that
    /// commits nothing may have the same fault, and must not make the shard look idle.
    pub fn tick_follower(
        &mut self,
        has_leader: bool,
        is_current: bool,
        election_ms: u64,
        now: Time,
    ) {
        (self.followed_at, self.faulty_voters, self.earlier_stalls_ms) = (now, 0, None);
        if has_leader {
            self.stalled_ms = 0;
            self.suspected =
                self.suspected.map(|_| now.plus_millis(LATER_ABSTENTION_TIMEOUTS * election_ms));
        } else {
            self.leaderless_at = now;
        }
        // The first logs may all be small enough to pass, so they end no suspicion by themselves.
        if self.has_received_logs && now.millis_since(self.leaderless_at) >= PATIENCE_MS {
            // Another leader commits, so more patience here would only lengthen the next outage.
            (self.suspected, self.step_downs) = (None, 0);
        }
        if !(has_leader && is_current) {
            self.behind_at = now;
        }
        // An idle shard sends no logs that could clear the suspicion.
        let is_idle = now.millis_since(self.behind_at) >= PATIENCE_MS;
        self.suspected.take_if(|until| is_idle || now >= *until);
    }

    /// Logs have arrived from another leader.
    pub fn logs_received(&mut self) {
        self.has_received_logs = true;
    }

    /// This replica should neither campaign nor be preferred.
    pub fn is_suspected(&self) -> bool {
        self.suspected.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of seconds after which the leader steps down, if it does within a minute.
    fn seconds(monitor: &mut LinkMonitor, is_ready: bool, bytes_per_s: u64) -> Option<u64> {
        (1..60).find(|second| {
            let arrived_bytes = vec![(ProcessId(1), second * bytes_per_s)];
            let seen = Observation {
                hidden_successor: None,
                commit: LogIndex(0),
                is_majority_ready: is_ready,
                arrived_bytes,
            };
            let message = monitor.tick_leader(Some(seen), (1_000, 300), Time(0));
            message.inspect(|it| assert!(it.contains("MTU"), "{it}")).is_some()
        })
    }

    #[test]
    fn only_a_stall_without_another_explanation_ends_a_leadership() {
        assert_eq!(seconds(&mut LinkMonitor::default(), false, 0), None);
        assert_eq!(seconds(&mut LinkMonitor::default(), true, 20_000), None);
        let mut monitor = LinkMonitor::default();
        assert_eq!(seconds(&mut monitor, true, 100), Some(6));
        assert_eq!(seconds(&mut monitor, true, 100), Some(12));
    }

    #[test]
    fn small_entries_that_pass_on_each_new_link_do_not_hide_the_stalls_between_them() {
        let steps_down = |have_stalled, commit_every: u64| {
            let mut monitor = LinkMonitor::default();
            (0..600).any(|tick| {
                let seen = Observation {
                    hidden_successor: None,
                    commit: LogIndex(tick / commit_every),
                    is_majority_ready: true,
                    arrived_bytes: Vec::new(),
                };
                monitor.observe_links(have_stalled);
                monitor.tick_leader(Some(seen), (100, 300), Time(0)).is_some()
            })
        };
        assert!(steps_down(true, 25));
        assert!(!steps_down(false, 25), "the links have not stalled");
        assert!(!steps_down(true, 3), "the links work again");
    }

    #[test]
    fn earlier_stalls_end_no_leadership_without_a_new_one() {
        let mut monitor = LinkMonitor::default();
        let mut waits = |ms| {
            monitor.observe_links(true);
            let seen = (ms > 0).then(|| Observation {
                hidden_successor: None,
                commit: LogIndex(0),
                is_majority_ready: true,
                arrived_bytes: Vec::new(),
            });
            monitor.tick_leader(seen, (ms, 300), Time(0)).is_some()
        };
        // The first step-down doubles the patience, and the commit of all entries restores it.
        let steps_down = [6_000, 7_000, 0, 10, 290].map(&mut waits);
        assert_eq!(steps_down, [true, false, false, false, true]);
    }

    #[test]
    fn a_new_leader_steps_down_sooner_while_a_faulty_minority_can_explain_its_stall() {
        let cases = [(0, 5, 6), (1, 3, 6), (1, 5, 2), (2, 5, 6), (1, 7, 1), (2, 7, 1), (3, 7, 6)];
        for (faulty, voters, expected) in cases {
            let mut monitor = LinkMonitor::default();
            monitor.observe_voters(faulty, voters);
            monitor.observe_voters(0, voters);
            assert_eq!(monitor.patience_ms(300, Time(0).plus_millis(6_000)), 6_000);
            assert_eq!(seconds(&mut monitor, true, 0), Some(expected), "{faulty} of {voters}");
        }
    }

    #[test]
    fn the_patience_does_not_double_once_another_leader_has_worked() {
        let mut monitor = LinkMonitor::default();
        assert_eq!(seconds(&mut monitor, true, 0), Some(6));
        monitor.logs_received();
        monitor.tick_follower(true, false, 300, Time(0).plus_millis(6_000));
        assert_eq!(seconds(&mut monitor, true, 0), Some(6));
    }

    #[test]
    fn the_suspicion_ends_on_an_idle_shard() {
        let mut monitor = LinkMonitor::default();
        seconds(&mut monitor, true, 0).unwrap();
        let mut is_suspected = |has_log_end, ms| {
            monitor.tick_follower(true, has_log_end, 300, Time(0).plus_millis(ms));
            monitor.is_suspected()
        };
        assert!(is_suspected(false, 60_000) && is_suspected(true, 65_999));
        assert!(!is_suspected(true, 66_000));
    }

    #[test]
    fn the_suspicion_lasts_until_logs_arrive_or_no_other_replica_leads() {
        let mut monitor = LinkMonitor::default();
        seconds(&mut monitor, true, 0).unwrap();
        monitor.tick_follower(true, false, 300, Time(0).plus_millis(60_000));
        monitor.tick_follower(false, false, 300, Time(0).plus_millis(61_499));
        assert!(monitor.is_suspected());
        monitor.tick_follower(false, false, 300, Time(0).plus_millis(61_500));
        assert!(!monitor.is_suspected());
        seconds(&mut monitor, true, 0).unwrap();
        monitor.logs_received();
        monitor.tick_follower(true, false, 300, Time(0).plus_millis(5_999));
        assert!(monitor.is_suspected(), "until larger logs have had time to fail");
        monitor.tick_follower(true, false, 300, Time(0).plus_millis(6_000));
        assert!(!monitor.is_suspected());
    }
}
