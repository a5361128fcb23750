//! Slows the log down for a learner that the majority needs and that does not catch up.
//!
//! A lone voter commits without the network, so its host can submit more than any link carries. A
//! learner would then never reach the end of the log, and the shard would stay without a second voter.

use crate::ids::{LogIndex, MemberId, Time};

/// A learner gets this many election timeouts, and at least this long, to gain on the log unaided.
const PATIENCE_TIMEOUTS: u64 = 4;
const PATIENCE_MS: u64 = 2_000;

/// A learner whose promotion waits only for it to catch up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    pub learner: MemberId,
    /// The last entry that the learner has acknowledged.
    pub matched: LogIndex,
    /// The end of the leader's log.
    pub last: LogIndex,
}

impl Lag {
    fn entries(&self) -> u64 {
        self.last.0.saturating_sub(self.matched.0)
    }
}

/// Limits the log to half the learner's rate, from when it fails to gain until it is promoted.
#[derive(Debug, Default)]
pub struct Pacing {
    watch: Option<Watch>,
}

#[derive(Debug)]
struct Watch {
    /// The lag at the start of the observation or of the pacing, and that time.
    start: Lag,
    started_at: Time,
    /// The learner's last progress.
    matched: LogIndex,
    matched_at: Time,
    is_pacing: bool,
}

impl Pacing {
    /// Call this on each tick. Returns true if pacing begins.
    pub fn tick(&mut self, lag: Option<Lag>, election_ms: u64, now: Time) -> bool {
        let Some(lag) = lag else {
            self.watch = None;
            return false;
        };
        let restart = |is_pacing| Watch {
            start: lag,
            started_at: now,
            matched: lag.matched,
            matched_at: now,
            is_pacing,
        };
        let watch = self.watch.get_or_insert_with(|| restart(false));
        // Two learners may overtake each other. The one that is ahead counts.
        watch.start.learner = lag.learner;
        if lag.matched > watch.matched {
            (watch.matched, watch.matched_at) = (lag.matched, now);
        }
        let patience_ms = PATIENCE_MS.max(PATIENCE_TIMEOUTS * election_ms);
        if now.millis_since(watch.matched_at) >= patience_ms / 2 {
            // Submitters must not wait for a learner that has stopped.
            *watch = restart(false);
        } else if !watch.is_pacing && now.millis_since(watch.started_at) >= patience_ms {
            *watch = restart(lag.entries() >= watch.start.entries());
            return watch.is_pacing;
        }
        false
    }

    /// Whether a log that ends at `last` may grow.
    pub fn allows(&self, last: LogIndex, matched: impl FnOnce(MemberId) -> LogIndex) -> bool {
        let Some(Watch { start, is_pacing: true, .. }) = self.watch else { return true };
        let gained = matched(start.learner).0.saturating_sub(start.matched.0);
        last.0 <= start.last.0 + gained / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION_MS: u64 = 300;

    /// A learner that starts 1,000 entries behind.
    struct Race {
        pacing: Pacing,
        lag: Lag,
        now: Time,
    }

    impl Race {
        fn new() -> Self {
            let learner = MemberId::new(2).unwrap();
            let lag = Lag { learner, matched: LogIndex(1), last: LogIndex(1_001) };
            Self { pacing: Pacing::default(), lag, now: Time(0) }
        }

        fn allows(&self) -> bool {
            self.pacing.allows(self.lag.last, |_| self.lag.matched)
        }

        /// Returns the entries that were proposed. The rates are per tick of 10 ms.
        fn run(&mut self, ticks: u64, offered: u64, acknowledged: u64) -> u64 {
            let before = self.lag.last.0;
            for _ in 0..ticks {
                self.now = self.now.plus_millis(10);
                self.lag.matched.0 += acknowledged;
                self.pacing.tick(Some(self.lag), ELECTION_MS, self.now);
                for _ in 0..offered {
                    self.lag.last.0 += u64::from(self.allows());
                }
            }
            self.lag.last.0 - before
        }

        fn paced() -> Self {
            let mut race = Self::new();
            assert_eq!(race.run(200, 10, 4), 2_000, "the learner first gets time");
            assert_eq!(race.run(100, 10, 4), 199);
            race
        }
    }

    #[test]
    fn a_learner_that_gains_slows_nothing() {
        assert_eq!(Race::new().run(900, 3, 4), 2_700);
    }

    #[test]
    fn pacing_ends_when_no_learner_is_awaited() {
        let mut race = Race::paced();
        assert!(!race.allows());
        race.pacing.tick(None, ELECTION_MS, race.now);
        assert!(race.allows());
    }

    #[test]
    fn a_learner_that_stops_holds_the_log_for_one_second_only() {
        let mut race = Race::paced();
        assert_eq!(race.run(99, 10, 0), 0);
        assert_eq!(race.run(1_000, 10, 0), 10_000);
    }
}
