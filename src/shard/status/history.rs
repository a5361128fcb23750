//! What this process delivered in the last minutes, for the charts.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::runtime::Runtime;
use crate::types::histogram::Durations;

/// Between two looks.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Ten minutes.
const LOOKS_MAX: usize = 300;

/// The counters of all partitions together, at one moment.
#[derive(Clone, Copy)]
struct Look {
    at: Instant,
    logs: u64,
    bytes: u64,
    times: Durations,
}

impl Look {
    fn at(runtime: &Runtime) -> Self {
        let mut look = Self { at: Instant::now(), logs: 0, bytes: 0, times: Durations::default() };
        for partition in runtime.partitions() {
            let counters = partition.counters();
            look.logs += counters.delivered_own + counters.delivered_replayed;
            look.bytes += partition.delivered_bytes();
            look.times = look.times.with(&partition.delivery_times());
        }
        look
    }
}

/// From one look to the next.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Pace {
    /// Until it ended, seen from the last look.
    pub ago: Duration,
    pub logs_per_s: f64,
    pub bytes_per_s: f64,
    /// Of this process's own logs; `None` where none was delivered.
    pub median: Option<Duration>,
    pub percentile_99: Option<Duration>,
}

/// The looks of the last minutes, oldest first.
#[derive(Default)]
pub(super) struct History(VecDeque<Look>);

impl History {
    pub fn look(&mut self, runtime: &Runtime) {
        if self.0.len() > LOOKS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Look::at(runtime));
    }

    /// The pace between each two looks, oldest first.
    pub fn paces(&self) -> Vec<Pace> {
        let Some(last) = self.0.back() else { return Vec::new() };
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        pairs.map(|(before, after)| pace(before, after, last.at)).collect()
    }
}

fn pace(before: &Look, after: &Look, now: Instant) -> Pace {
    let seconds = after.at.duration_since(before.at).as_secs_f64().max(0.001);
    let times = after.times.since(&before.times);
    Pace {
        ago: now.duration_since(after.at),
        logs_per_s: after.logs.saturating_sub(before.logs) as f64 / seconds,
        bytes_per_s: after.bytes.saturating_sub(before.bytes) as f64 / seconds,
        median: times.percentile(50),
        percentile_99: times.percentile(99),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pace_is_what_came_in_since_the_look_before() {
        let begun = Instant::now();
        let look = |seconds, logs, took_ms: &[u64]| {
            let mut times = Durations::default();
            took_ms.iter().for_each(|&ms| times.record(Duration::from_millis(ms)));
            Look { at: begun + Duration::from_secs(seconds), logs, bytes: logs * 100, times }
        };
        let history = History([look(0, 5, &[1]), look(2, 5, &[1]), look(4, 25, &[1, 3])].into());
        let paces = history.paces();
        let told = |pace: &Pace| (pace.ago.as_secs(), pace.logs_per_s, pace.bytes_per_s);
        assert_eq!(paces.iter().map(told).collect::<Vec<_>>(), [(2, 0.0, 0.0), (0, 10.0, 1000.0)]);
        assert_eq!((paces[0].median, paces[1].median), (None, Some(Duration::from_micros(3_200))));
        assert_eq!(History::default().paces(), []);
    }
}
