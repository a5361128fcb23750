//! The figures of a run, their median and worst over several runs, and goals for them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::figures::Spread;

use super::costs::ReplicaCost;
use super::curve::Curve;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// The measured part of a run whose length depends on the library.
    Duration,
    Settling,
    FirstCommit,
    StartP99,
    /// The rate at which the slowest replica delivers logs.
    Throughput,
    /// The rate at which the leader delivers logs.
    Committed,
    Offered,
    OfOffered,
    Baseline,
    OfBaseline,
    OfLinkRate,
    P50,
    P99,
    /// Excludes the time before the first snapshot, which a long-running shard has only once.
    P99FromSave,
    FirstCycleP99,
    SecondCycleP99,
    LongestGap,
    GapRatio,
    FollowerLag,
    BusiestThread,
    MedianBarrier,
    SlowestBarrier,
    SnapshotRate,
    OfSnapshotGoal,
    Elections,
    /// Of all replicas.
    Cpu,
    CpuRatio,
    LeaderCpu,
    FollowerCpu,
    EmulatorCpu,
    Idle,
    Steal,
    PageFaults,
    PeakMemory,
    Connections,
    OtherFlow,
}

#[derive(Clone, Copy, PartialEq)]
enum Better {
    Higher,
    Lower,
}

impl Metric {
    /// The label, the unit, the number of decimals and the direction.
    fn properties(self) -> (&'static str, &'static str, usize, Better) {
        use Better::{Higher, Lower};
        match self {
            Self::Duration => ("measured for", " s", 0, Lower),
            Self::Settling => ("settling time", " s", 2, Lower),
            Self::FirstCommit => ("first commit", " s", 2, Lower),
            Self::StartP99 => ("p99 of the start", " ms", 0, Lower),
            Self::Throughput => ("throughput", " MB/s", 0, Higher),
            Self::Committed => ("committed", " MB/s", 0, Higher),
            Self::Offered => ("offered", " MB/s", 0, Higher),
            Self::OfOffered => ("share of the offered rate", " %", 1, Higher),
            Self::Baseline => ("baseline", " MB/s", 0, Higher),
            Self::OfBaseline => ("share of the baseline", " %", 1, Higher),
            Self::OfLinkRate => ("multiple of the link rate", "", 2, Higher),
            Self::P50 => ("p50", " ms", 1, Lower),
            Self::P99 => ("p99", " ms", 0, Lower),
            Self::P99FromSave => ("p99 from the first save on", " ms", 0, Lower),
            Self::FirstCycleP99 => ("p99 of the first cycle", " ms", 0, Lower),
            Self::SecondCycleP99 => ("p99 of the second cycle", " ms", 0, Lower),
            Self::LongestGap => ("longest gap", " ms", 0, Lower),
            Self::GapRatio => ("gap against no checkpoints", " times", 2, Lower),
            Self::FollowerLag => ("follower lag", " MB", 0, Lower),
            Self::BusiestThread => ("busiest thread at 630 MB/s", " %", 0, Lower),
            Self::MedianBarrier => ("median barrier", " ms", 0, Lower),
            Self::SlowestBarrier => ("slowest barrier", " ms", 0, Lower),
            Self::SnapshotRate => ("snapshot rate", " MB/s", 0, Higher),
            Self::OfSnapshotGoal => ("share of the required rate", " %", 1, Higher),
            Self::Elections => ("elections", "", 0, Lower),
            Self::Cpu => ("CPU", " s/GB", 2, Lower),
            Self::CpuRatio => ("CPU against the baseline", " times", 2, Lower),
            Self::LeaderCpu => ("leader CPU", " s/GB", 2, Lower),
            Self::FollowerCpu => ("followers' CPU", " s/GB", 2, Lower),
            Self::EmulatorCpu => ("emulator CPU", " s/GB", 2, Lower),
            Self::Idle => ("idle", " %", 0, Higher),
            Self::Steal => ("steal", " %", 0, Lower),
            Self::PageFaults => ("page faults", "", 0, Lower),
            Self::PeakMemory => ("peak memory", " MB", 0, Lower),
            Self::Connections => ("connections", "", 0, Lower),
            Self::OtherFlow => ("the other flow's share", " %", 1, Higher),
        }
    }

    pub fn label(self) -> &'static str {
        self.properties().0
    }

    pub fn is_higher_better(self) -> bool {
        self.properties().3 == Better::Higher
    }

    pub fn format(self, value: f64) -> String {
        let (_, unit, decimals, _) = self.properties();
        match self {
            _ if value.is_finite() => format!("{value:.decimals$}{unit}"),
            Self::Settling => "not settled".into(),
            _ => "none".into(),
        }
    }

    pub fn summarize(self, runs: &[Run], statistic: Statistic) -> f64 {
        let spread = Spread::of(runs.iter().map(|run| run.get(self)).collect());
        spread.map_or(f64::NAN, |spread| match statistic {
            Statistic::Median => spread.median,
            Statistic::Worst if self.is_higher_better() => spread.min,
            Statistic::Worst => spread.max,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Statistic {
    Median,
    Worst,
}

/// The result of one run of a cell.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    figures: BTreeMap<Metric, f64>,
    /// Of each host, in the cells with data directories.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    costs: Vec<ReplicaCost>,
    /// In the cells with a snapshot or a failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    curve: Option<Curve>,
    /// Any of these fails all goals of the cell.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    problems: Vec<String>,
}

impl Run {
    pub fn failed(error: String) -> Self {
        Self { problems: vec![error], ..Self::default() }
    }

    /// Ignores a value that could not be computed, such as a cost per GB if nothing was committed.
    pub fn set(&mut self, metric: Metric, value: impl Into<Option<f64>>) {
        if let Some(value) = value.into().filter(|value| value.is_finite()) {
            self.figures.insert(metric, value);
        }
    }

    /// A missing figure is infinitely bad, so that a failed run cannot improve a median.
    pub fn get(&self, metric: Metric) -> f64 {
        let worst = if metric.is_higher_better() { f64::NEG_INFINITY } else { f64::INFINITY };
        self.figures.get(&metric).copied().unwrap_or(worst)
    }

    /// This run's figure as a multiple of the other's, if both have it.
    pub fn ratio(&self, metric: Metric, other: &Self) -> Option<f64> {
        Some(self.figures.get(&metric)? / other.figures.get(&metric)?)
    }

    pub fn set_costs(&mut self, costs: Vec<ReplicaCost>) {
        self.costs = costs;
    }

    pub fn costs(&self) -> &[ReplicaCost] {
        &self.costs
    }

    pub fn set_curve(&mut self, curve: Curve) {
        self.curve = Some(curve);
    }

    pub fn curve(&self) -> Option<&Curve> {
        self.curve.as_ref()
    }

    pub fn add_problem(&mut self, problem: impl Into<String>) {
        self.problems.push(problem.into());
    }

    pub fn problems(&self) -> &[String] {
        &self.problems
    }
}

impl fmt::Display for Run {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = self.problems.clone();
        for (metric, value) in &self.figures {
            parts.push(format!("{} {}", metric.label(), metric.format(*value)));
        }
        formatter.write_str(&parts.join(", "))
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Goal {
    pub metric: Metric,
    pub statistic: Statistic,
    pub limit: f64,
}

impl Goal {
    pub fn is_met(&self, runs: &[Run]) -> bool {
        let value = self.metric.summarize(runs, self.statistic);
        let is_within =
            if self.metric.is_higher_better() { value >= self.limit } else { value <= self.limit };
        is_within && runs.iter().all(|run| run.problems.is_empty())
    }
}

impl fmt::Display for Goal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let statistic = if self.statistic == Statistic::Median { "median" } else { "worst" };
        let relation = if self.metric.is_higher_better() { '≥' } else { '≤' };
        write!(formatter, "{statistic} {relation} {}{}", self.limit, self.metric.properties().1)
    }
}

#[cfg(test)]
mod tests {
    use super::Statistic::{Median, Worst};
    use super::*;

    fn runs(metric: Metric, values: &[f64]) -> Vec<Run> {
        let mut runs = vec![Run::default(); values.len()];
        for (run, value) in runs.iter_mut().zip(values) {
            run.set(metric, *value);
        }
        runs
    }

    fn summary(metric: Metric, values: &[f64]) -> [f64; 2] {
        [Median, Worst].map(|statistic| metric.summarize(&runs(metric, values), statistic))
    }

    #[test]
    fn a_baseline_without_the_figure_gives_no_ratio() {
        let runs = runs(Metric::Cpu, &[6.0, 4.0, f64::NAN]);
        assert_eq!([1, 2].map(|i| runs[0].ratio(Metric::Cpu, &runs[i])), [Some(1.5), None]);
    }

    #[test]
    fn the_worst_run_depends_on_the_metric() {
        assert_eq!(summary(Metric::Throughput, &[5.0, 1.0, 9.0]), [5.0, 1.0]);
        assert_eq!(summary(Metric::P50, &[5.0, 1.0, 9.0]), [5.0, 9.0]);
    }

    #[test]
    fn a_run_without_the_figure_counts_as_the_worst() {
        assert_eq!(summary(Metric::Settling, &[1.0, f64::NAN, 4.0]), [4.0, f64::INFINITY]);
        assert_eq!(summary(Metric::OfBaseline, &[1.0, f64::INFINITY, 4.0]), [1.0, -f64::INFINITY]);
    }

    #[test]
    fn a_goal_needs_its_statistic_and_runs_without_problems() {
        let goal = |metric, statistic| Goal { metric, statistic, limit: 90.0 };
        for metric in [Metric::OfBaseline, Metric::P50] {
            let mut runs = runs(metric, &[70.0, 90.0, 95.0]);
            assert!(goal(metric, Median).is_met(&runs) && !goal(metric, Worst).is_met(&runs));
            runs[0].add_problem("an election");
            assert!(!goal(metric, Median).is_met(&runs) && !goal(metric, Median).is_met(&[]));
        }
    }
}
