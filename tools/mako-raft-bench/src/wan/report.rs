//! Saves results, and summarises them in performance.md and in detail for the terminal.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::mem;
use std::path::Path;

use crate::figures::json;

use super::cells::CELLS;
use super::files::{load, save};
use super::metric::Metric;
use super::metric::Statistic::{Median, Worst};
use super::network::HOSTS;
use super::results::{merge, CellResult};
use super::{costs, headlines, page};

const PLOTS: &str = "performance";
const RESULTS: &str = "performance/wan.json";
const ROLES: [&str; HOSTS] = ["leader", "follower 1", "follower 2"];

const COSTS: [Metric; 8] = [
    Metric::LeaderCpu,
    Metric::FollowerCpu,
    Metric::EmulatorCpu,
    Metric::Idle,
    Metric::Steal,
    Metric::PageFaults,
    Metric::PeakMemory,
    Metric::Connections,
];

/// Regenerates the tables in `out`, if it has saved results, and prints all of those.
///
/// # Errors
/// A file cannot be read or written.
pub fn regenerate(out: &Path) -> Result<(), String> {
    if let Some(results) = load::<Vec<CellResult>>(&out.join(RESULTS))? {
        say!("{}", tables(&results));
        update(out, None)?;
    }
    Ok(())
}

/// The title and the commit of each saved row.
pub fn measured_commits(out: &Path) -> Result<Vec<(String, String)>, String> {
    let results: Vec<CellResult> = load(&out.join(RESULTS))?.unwrap_or_default();
    Ok(results.into_iter().map(|it| (it.title(), it.library)).collect())
}

/// Merges `new` into the results in `out`, and regenerates the tables.
pub fn update(out: &Path, new: Option<&CellResult>) -> Result<(), String> {
    let mut results: Vec<CellResult> = load(&out.join(RESULTS))?.unwrap_or_default();
    if let Some(new) = new {
        merge(&mut results, new);
    }
    save(&out.join(RESULTS), &json::file(&results))?;
    // Read back, so that the tables are always made from the same rounded numbers.
    results = load(&out.join(RESULTS))?.unwrap_or_default();
    results.retain(headlines::is_shown);
    for (file, svg) in results.iter().filter_map(headlines::plot) {
        save(&out.join(PLOTS).join(file), &svg)?;
    }
    page::update(out, &(headlines::table(&results) + "\n" + &notes(&results)))
}

/// Every goal and cost of these cells.
pub fn tables(results: &[CellResult]) -> String {
    let mut text = String::from(
        "| cell | figure | median | worst | goal | met |\n|---|---|---|---|---|---|\n",
    );
    text.extend(results.iter().map(figure_rows));
    let _ = writeln!(
        text,
        "\nThe median cost of these runs:\n\n| cell | runs | {} |\n{}|",
        COSTS.map(Metric::label).join(" | "),
        "|---".repeat(COSTS.len() + 2)
    );
    for result in results {
        let (runs, seconds) = (&result.runs, result.measured_seconds());
        let costs = COSTS.map(|metric| metric.format(metric.summarize(runs, Median))).join(" | ");
        let _ =
            writeln!(text, "| {} | {} × {seconds:.0} s | {costs} |", result.title(), runs.len());
    }
    text + &replica_costs(results) + "\n" + &notes(results)
}

/// A table, or nothing if no run has these costs.
fn replica_costs(results: &[CellResult]) -> String {
    let mut rows = String::new();
    for result in results {
        for (host, role) in ROLES.iter().enumerate() {
            let runs: Vec<_> = result.runs.iter().filter_map(|run| run.costs().get(host)).collect();
            if !runs.is_empty() {
                let _ =
                    writeln!(rows, "| {} | {role} | {} |", result.title(), costs::columns(&runs));
            }
        }
    }
    if rows.is_empty() {
        return rows;
    }
    format!("\nThe median cost of a committed GB:\n\n{}{rows}", costs::HEADER)
}

fn figure_rows(result: &CellResult) -> String {
    let mut rows = String::new();
    let Some(cell) = CELLS.iter().find(|cell| cell.name == result.cell) else { return rows };
    let (runs, mut title) = (&result.runs, result.title());
    let judged = cell.goals.iter().map(|goal| {
        let verdict = if goal.is_met(runs) { "yes" } else { "**no**" };
        let good_runs = runs.chunks(1).filter(|run| goal.is_met(run)).count();
        (goal.metric, format!("{goal} | {verdict} ({good_runs} of {} runs)", runs.len()))
    });
    for (metric, goal) in judged.chain(cell.shown.iter().map(|metric| (*metric, "|".into()))) {
        let [median, worst] =
            [Median, Worst].map(|which| metric.format(metric.summarize(runs, which)));
        let (title, label) = (mem::take(&mut title), metric.label());
        let _ = writeln!(rows, "| {title} | {label} | {median} | {worst} | {goal} |");
    }
    rows
}

fn notes(results: &[CellResult]) -> String {
    let mut text = String::new();
    let mut origins: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for one in results {
        origins.entry((&one.date, &one.library, &one.machine)).or_default().push(one.title());
    }
    for ((date, library, machine), cells) in &origins {
        let cells = if origins.len() == 1 { "All cells".into() } else { cells.join(", ") };
        let _ = writeln!(text, "- {cells} ran on {date}, at {library}: {machine}.");
    }
    for result in results {
        if !result.overrides.is_empty() {
            let _ =
                writeln!(text, "- {} ran with `{}`.", result.title(), result.overrides.join(" "));
        }
        for (number, run) in (1..).zip(&result.runs) {
            for problem in run.problems() {
                let _ = writeln!(text, "- {}, run {number}: **{problem}**.", result.title());
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::metric::Run;
    use super::*;
    use crate::wan::page::FILE as PAGE;

    fn result(cell: &str, rate: Option<u32>, settling: &[Option<f64>]) -> CellResult {
        let mut runs = vec![Run::default(); settling.len()];
        for (run, seconds) in runs.iter_mut().zip(settling) {
            run.set(Metric::Settling, *seconds);
        }
        let (cell, library) = (cell.into(), "abc".into());
        CellResult { cell, library, rate, runs, seconds: 12, ..CellResult::default() }
    }

    #[test]
    fn a_measurement_replaces_only_its_own_cell_and_rate() {
        let out = tempfile::tempdir().unwrap();
        let path = out.path().join(PAGE);
        for result in [
            result("tls", None, &[None]),
            result("failover", None, &[Some(9.0)]),
            result("reads", None, &[Some(1.0)]),
            result("failover", Some(120), &[Some(1.0)]),
            result("failover", None, &[Some(1.0), None, Some(2.0)]),
        ] {
            update(out.path(), Some(&result)).unwrap();
        }
        assert_eq!(measured_commits(out.path()).unwrap().len(), 4, "one is saved but not shown");
        let page = fs::read_to_string(&path).unwrap();
        let rows: Vec<_> = page.lines().filter(|line| line.contains(" × ")).collect();
        let expected = [
            "settling time 2.00 s (not settled) | `failover` | 3 × 12 s |",
            "settling time 1.00 s | `failover` at 120 MB/s | 1 × 12 s |",
            "throughput none | `tls` | 1 × 12 s |",
        ];
        assert_eq!(rows.len(), expected.len(), "{page}");
        for (row, end) in rows.iter().zip(expected) {
            assert!(row.ends_with(end), "{row}");
        }
        assert!(page.contains("at abc:"), "{page}");
    }

    #[test]
    fn the_detailed_tables_count_the_runs_that_meet_a_goal() {
        let text = tables(&[
            result("cold-start", None, &[Some(4.0)]),
            result("failover", None, &[Some(1.0), None, Some(2.0)]),
        ]);
        for row in [
            "| 4.00 s | 4.00 s | median ≤ 2 s | **no** (0 of 1 runs) |",
            "| 2.00 s | not settled | median ≤ 3 s | yes (2 of 3 runs) |",
        ] {
            assert!(text.contains(row), "{text}");
        }
    }

    #[test]
    fn a_page_without_the_markers_is_not_overwritten() {
        let out = tempfile::tempdir().unwrap();
        fs::write(out.path().join(PAGE), "Method\n").unwrap();
        assert!(update(out.path(), None).unwrap_err().contains("lacks the line"));
        assert_eq!(fs::read_to_string(out.path().join(PAGE)).unwrap(), "Method\n");
    }
}
