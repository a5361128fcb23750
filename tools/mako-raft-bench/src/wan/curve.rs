//! The latency of a run over time, and its plot.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::commits::{Commits, STEP_SECONDS};
use super::plot::{Line, Plot};

/// Times are in seconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Curve {
    start: f64,
    /// The p50 and the p99 of each step in ms, or `None` if it had no commit.
    steps: Vec<Option<[f64; 2]>>,
    events: Vec<(f64, String)>,
}

impl Curve {
    /// All times are on the clock of `commits`, and are plotted relative to `origin`.
    pub fn new(
        commits: &Commits,
        period: &Range<f64>,
        origin: f64,
        events: &[(f64, &str)],
    ) -> Self {
        let count = ((period.end - period.start) / STEP_SECONDS).round() as u32;
        let step = |number: u32| {
            let start = period.start + f64::from(number) * STEP_SECONDS;
            let latency = |percent| commits.latency_ms(&(start..start + STEP_SECONDS), percent);
            Some([latency(50)?.round(), latency(99)?.round()])
        };
        Self {
            start: period.start - origin,
            steps: (0..count).map(step).collect(),
            events: events.iter().map(|&(at, name)| (at - origin, name.to_owned())).collect(),
        }
    }

    pub fn plot<'a>(&self, title: &'a str) -> Plot<'a> {
        let line = |name, column: usize| {
            let points = self.steps.iter().zip(0..).map(|(step, number)| {
                let middle = self.start + (f64::from(number) + 0.5) * STEP_SECONDS;
                (middle, step.map_or(f64::NAN, |ms| ms[column]))
            });
            Line { name, points: points.collect() }
        };
        Plot {
            title,
            x: "time, s",
            y: "commit latency in each quarter second, ms",
            events: self.events.clone(),
            lines: vec![line("p99", 1), line("p50", 0)],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::commits::Commit;
    use super::*;

    #[test]
    fn time_counts_from_the_origin_and_a_step_without_commits_has_no_value() {
        let mut commits = Commits::default();
        for (at, latency_ms) in [(9.0, 1.0), (9.8, 50.0), (9.8, 52.2), (9.9, 70.0), (10.3, 300.0)] {
            commits.add(Commit { at, latency_ms });
        }
        let plot = Curve::new(&commits, &(9.75..10.5), 10.0, &[(10.0, "kill")]).plot("");
        let text = |line: &Line| format!("{} {:?}", line.name, line.points);
        assert_eq!(text(&plot.lines[0]), "p99 [(-0.125, 70.0), (0.125, NaN), (0.375, 300.0)]");
        assert_eq!(text(&plot.lines[1]), "p50 [(-0.125, 52.0), (0.125, NaN), (0.375, 300.0)]");
        assert_eq!(plot.events, [(0.0, "kill".to_owned())]);
    }
}
