//! The table and the plots that performance.md shows of the cells between regions.

use super::metric::Metric::{self, *};
use super::metric::Statistic::{Median, Worst};
use super::results::CellResult;

const THROUGH_SNAPSHOT: &[Metric] = &[Offered, P50, P99, LongestGap];
const TWO_CYCLES: &[Metric] = &[Offered, FirstCycleP99, SecondCycleP99, LongestGap];
const AFTER_KILL: &[Metric] = &[Offered, FirstCommit, P50, P99];

/// The name of a cell, its description and its figures.
const ROWS: [(&str, &str, &[Metric]); 13] = [
    ("bare", "On disk, saturated, without the library", &[Throughput]),
    ("bare-new", "On disk, saturated, without the library, into new files", &[Throughput]),
    ("checkpoints", "On disk, saturated, with compaction", &[Throughput]),
    ("production-cpu", "On disk, between snapshots", &[Offered, P50, P99, CpuRatio]),
    ("cold-start", "In memory, a new shard with TLS", &[Offered, P99, Settling]),
    ("production", "On disk, through a snapshot", THROUGH_SNAPSHOT),
    ("production-half", "On disk, through the first snapshot", THROUGH_SNAPSHOT),
    ("production-second", "On disk, through two snapshots", TWO_CYCLES),
    ("production-failover", "On disk, after the leader is killed", AFTER_KILL),
    ("failover", "In memory, after the leader is killed", &[Offered, FirstCommit, P99, Settling]),
    ("saturated-cold", "In memory, saturated", &[Throughput, Baseline]),
    ("tls", "In memory, saturated, with TLS", &[Throughput]),
    ("loss", "In memory, saturated, at 40 ms with 0.2 % loss", &[Throughput, Baseline]),
];

fn describe(result: &CellResult) -> Option<(&'static str, &'static [Metric])> {
    let &(_, description, metrics) = ROWS.iter().find(|(cell, ..)| *cell == result.cell)?;
    Some((description, metrics))
}

pub fn is_shown(result: &CellResult) -> bool {
    describe(result).is_some()
}

pub fn table(results: &[CellResult]) -> String {
    let mut text =
        String::from("| scenario | median (worst run) | cell | runs |\n|---|---|---|---|\n");
    text.extend(results.iter().filter_map(row));
    text
}

fn row(result: &CellResult) -> Option<String> {
    let (description, metrics) = describe(result)?;
    let figure = |metric: &Metric| {
        let [median, worst] =
            [Median, Worst].map(|which| metric.format(metric.summarize(&result.runs, which)));
        let worst = if worst == median { String::new() } else { format!(" ({worst})") };
        format!("{} {median}{worst}", metric.label())
    };
    Some(format!(
        "| {description} | {} | {} | {} × {:.0} s |\n",
        metrics.iter().map(figure).collect::<Vec<_>>().join(", "),
        result.title(),
        result.runs.len(),
        result.measured_seconds()
    ))
}

/// The file name and the SVG for the run with the median p99, or for the worse of two such runs.
pub fn plot(result: &CellResult) -> Option<(String, String)> {
    let (description, _) = describe(result)?;
    let mut runs: Vec<_> = result.runs.iter().filter(|run| run.curve().is_some()).collect();
    runs.sort_by(|a, b| a.get(P99).total_cmp(&b.get(P99)));
    let run = runs.get(runs.len() / 2)?;
    let title = format!("{description}: {}", Offered.format(run.get(Offered)));
    let rate = result.rate.map(|rate| format!("-{rate}")).unwrap_or_default();
    Some((format!("wan-{}{rate}.svg", result.cell), run.curve()?.plot(&title).svg()))
}

#[cfg(test)]
mod tests {
    use super::super::cells::CELLS;
    use super::super::commits::{Commit, Commits};
    use super::super::curve::Curve;
    use super::super::metric::Run;
    use super::*;

    #[test]
    fn every_row_has_a_cell() {
        for (name, ..) in ROWS {
            assert!(CELLS.iter().any(|cell| cell.name == name), "{name}");
        }
    }

    #[test]
    fn the_median_run_is_plotted() {
        let run = |latency_ms: f64| {
            let (mut run, mut commits) = (Run::default(), Commits::default());
            commits.add(Commit { at: 0.1, latency_ms });
            run.set(P99, latency_ms);
            let event = format!("run of {latency_ms}");
            run.set_curve(Curve::new(&commits, &(0.0..1.0), 0.0, &[(0.5, &event)]));
            run
        };
        let runs = [70.0, 900.0, 60.0].map(run).into();
        let result = CellResult { cell: "production".into(), runs, ..CellResult::default() };
        let (file, svg) = plot(&result).unwrap();
        assert_eq!(file, "wan-production.svg");
        assert!(svg.contains("run of 70"), "{svg}");
    }
}
