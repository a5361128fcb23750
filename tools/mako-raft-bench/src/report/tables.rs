//! The tables of the report.

use std::fmt::Write;

use crate::figures::{text, Figures};

use super::goals::Goal;
use super::results::{bandwidth, p50, p99, rate, Failure, Results, Series, Spread};

/// The cells that the page shows. `performance.json` has all of them.
const SHOWN: [&str; 5] = [
    "latency/100",
    "rate/1024/1024",
    "c++ bandwidth/286208",
    "durable/latency",
    "stopped, log full",
];
/// The page states this once, instead of in every row.
const USUAL_LIMIT: &str = ", Raft log limit 256 MiB";

/// The table of goals.
pub fn goals(goals: &[Goal]) -> String {
    let mut text = String::from(
        "| metric and load | goal | median (range) | API | baseline | met |\n|---|---|---|---|---|---|\n",
    );
    for Goal { what, comparison, goal, measured, surface, floor, reached } in goals {
        let _ = writeln!(
            text,
            "| {what} | {comparison} {goal} | {measured} | {surface} | {floor} | {reached} |"
        );
    }
    text + "\n"
}

fn median(series: &Series, number: impl Fn(&Figures) -> f64) -> f64 {
    series.spread(number).map_or(0.0, |spread| spread.median)
}

/// A number that an idle cell does not have.
fn or_none(value: f64, show: impl Fn(f64) -> String) -> String {
    if value > 0.0 {
        show(value)
    } else {
        "-".into()
    }
}

/// The medians of the main cells, and the stalls that their percentiles hide.
pub fn figures(results: &Results) -> String {
    let mut table =
        String::from("| cell | load | logs | MB/s | p50 | p99 |\n|---|---|---|---|---|---|\n");
    let mut stalls = String::new();
    for series in SHOWN.iter().filter_map(|name| results.find(name)) {
        let _ = writeln!(table, "{}", figure_row(series));
        let gaps = series.repeats.iter().flatten().filter_map(|figures| figures.longest_gap_ms);
        if let Some(gap) = Spread::of(gaps.collect()) {
            let (name, time) = (&series.name, text::time(gap.median * 1e6));
            let _ = writeln!(stalls, "In `{name}`, delivery stalls for {time}, which the percentiles of a closed loop hide.\n");
        }
    }
    table + "\n" + &stalls
}

fn figure_row(series: &Series) -> String {
    let of = |number: fn(&Figures) -> f64, show: fn(f64) -> String| {
        or_none(median(series, number), show)
    };
    format!(
        "| {} | {} | {} | {} | {} | {} |",
        series.name,
        series.what.replace(USUAL_LIMIT, ""),
        of(rate, text::rate),
        of(bandwidth, text::short),
        of(p50, text::time),
        of(p99, text::time),
    )
}

/// The measurements that failed, with their reasons.
pub fn failures(results: &Results) -> String {
    if results.failures.is_empty() {
        return String::new();
    }
    let mut text = String::from("**Failed measurements:**\n\n");
    for Failure { name, what } in &results.failures {
        let _ = writeln!(text, "- {name}: {}", what.lines().next().unwrap_or_default());
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::Cell;
    use crate::figures::Summary;

    fn measured(name: &str, cell: &Cell, p50_ns: u64) -> Series {
        let latency =
            Summary { p50: p50_ns, p90: p50_ns, p99: p50_ns, p999: p50_ns, max: p50_ns, count: 1 };
        let figures = Figures {
            logs_per_s: 1e4,
            mb_per_s: 1.0,
            latency,
            verified: vec![1; 3],
            ..Figures::default()
        };
        Series { repeats: vec![Some(figures)], ..Series::of_cell(name, cell) }
    }

    #[test]
    fn a_stall_is_reported_with_its_cell() {
        let mut series = measured("stopped, log full", &Cell::default(), 50_000);
        series.repeats[0].as_mut().unwrap().longest_gap_ms = Some(1_350.0);
        let text = figures(&Results { series: vec![series], ..Results::default() });
        assert!(text.contains("`stopped, log full`, delivery stalls for 1.35 s"), "{text}");
    }

    #[test]
    fn a_cell_is_shown_once_and_a_floor_not_at_all() {
        let mut results = Results::default();
        for name in ["latency/100", "c++ latency/100", "preloaded latency/100", "floor latency/100"]
        {
            results.series.push(measured(name, &Cell::default(), 50_000));
        }
        let text = figures(&results);
        let rows: Vec<&str> = text.lines().filter(|line| line.contains("latency/100")).collect();
        assert_eq!(rows.len(), 1, "{text}");
        assert!(rows[0].ends_with("| 10 k/s | 1.00 | 50 µs | 50 µs |"), "{text}");
    }
}
