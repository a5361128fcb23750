//! The tables of the report.

use std::fmt::Write;

use crate::figures::{text, Figures};
use crate::suite::plan::{CXX, PRELOADED};

use super::goals::Goal;
use super::results::{bandwidth, p50, p99, rate, Failure, Results, Series, Spread};

/// Defines the baselines and other terms that the rows of the goals table refer to.
const GOAL_TERMS: &str = "\
- **Round-trip baseline:** one process sends a message to two others over TCP and waits for the first acknowledgement. The \
*threaded* variant also passes each message through the same threads as the library does. The latency rows at 191 logs/s show \
this baseline with the same size and schedule.
- **Streaming baseline:** one process sends the same 1 MiB block repeatedly to two others. The throughput rows at 100 B and \
1 KiB show its bytes per second divided by the log size.
- **Send-and-retain baseline:** like the streaming baseline, but the sender and the receivers cycle through 256 MiB of memory, \
as replicas with a full Raft log do. The long-term goal at 286,208 B is 85 %.
- **Fresh-memory baseline:** the same with memory whose pages do not exist yet, as in a growing Raft log. It and its cell run \
for 0.6 s after 0.2 s of warm-up, with a pause of 10 s before and after each. On a virtual machine that reclaims freed memory, \
the hypervisor would otherwise disturb the next measurement.
- **Wake-up estimate:** the throughput to expect if a log costs as much as with one partition, plus its share of the time \
needed to wake the threads of 64 partitions. A baseline measures that time.
- **Disk baseline:** three concurrent writers each call `pwrite` and `fdatasync` on blocks of 1 MiB. The figure is per writer.
- **Failover time:** the time from `kill -9` of the leader until another replica accepts a log, under a load of 1 KiB logs with \
64 outstanding. Both rows show the range of all trials.
- **Memory bound:** the Raft log limit, plus a submission queue of 64 MiB for each partition, plus 64 MB.
";

/// The table of goals, followed by the definitions of its terms.
pub fn goals(goals: &[Goal]) -> String {
    let mut text = String::from(
        "## Goals\n\nA goal is judged through the C++ API that Mako calls if the cell was measured that way, and the result \
         through the Rust API follows in parentheses. Otherwise it is judged through the Rust API. The baselines are defined \
         below the table.\n\n\
         | metric and load | goal | measured | API | baseline result | goal met |\n|---|---|---|---|---|---|\n",
    );
    for Goal { what, comparison, goal, measured, surface, floor, reached } in goals {
        let _ = writeln!(
            text,
            "| {what} | {comparison} {goal} | {measured} | {surface} | {floor} | {reached} |"
        );
    }
    format!("{text}\n{GOAL_TERMS}\n")
}

fn with_spread(spread: Option<Spread>, show: impl Fn(f64) -> String) -> String {
    match spread {
        Some(s) if s.median > 0.0 => {
            format!("{} ({} to {})", show(s.median), show(s.min), show(s.max))
        }
        _ => "-".into(),
    }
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

/// The cells, as called from Rust with the C library's own allocator.
pub fn figures(results: &Results) -> String {
    let mut text = String::from(
        "## All cells\n\nThese are the medians through the Rust API. `performance.json` also has every repeat, more latency \
         percentiles, CPU time, memory, context switches, the baselines, and the cells that were repeated through the C++ API or \
         with Mako's allocator (jemalloc).\n\n\
         The load begins with the size of a log. \"Mixed sizes\" are 70 % 1 KiB, 20 % 16 KiB and 10 % 286,208 B, and one log in \
         4,000 has 25 MB. If one partition carries large logs, the figures cover only the other partitions.\n\n\
         | cell | load | logs/s | MB/s | p50 latency | p99 latency |\n|---|---|---|---|---|---|\n",
    );
    let is_shown = |series: &&Series| {
        !["floor ", CXX, PRELOADED].iter().any(|kind| series.name.starts_with(kind))
    };
    for series in results.series.iter().filter(is_shown) {
        let _ = writeln!(text, "{}", figure_row(series));
    }
    text + "\n"
}

fn figure_row(series: &Series) -> String {
    let of = |number: fn(&Figures) -> f64, show: fn(f64) -> String| {
        or_none(median(series, number), show)
    };
    format!(
        "| {} | {} | {} | {} | {} | {} |",
        series.name,
        series.what,
        of(rate, text::rate),
        of(bandwidth, text::short),
        of(p50, text::time),
        of(p99, text::time),
    )
}

/// The cells with a stopped or slow follower, with the effects that percentiles hide. Empty if there are none.
pub fn troubles(results: &Results) -> String {
    let mut rows = String::new();
    for series in &results.series {
        let figures: Vec<&Figures> = series.repeats.iter().flatten().collect();
        let gap = Spread::of(figures.iter().filter_map(|f| f.longest_gap_ms).collect());
        // `apart_per_s` cannot identify a slow follower, because the cell with 50 MB logs has it too.
        let is_behind =
            figures.iter().any(|f| f.verified.windows(2).any(|pair| pair[0] != pair[1]));
        if gap.is_none() && !is_behind {
            continue;
        }
        let apart = series.spread(|f| f.apart_per_s);
        let _ = writeln!(
            rows,
            "| {} | {} | {} | {} | {} | {} |",
            series.name,
            series.what,
            with_spread(series.spread(rate), text::rate),
            with_spread(series.spread(p99), text::time),
            with_spread(apart, text::rate),
            with_spread(gap.map(|gap| gap.scaled(1e6)), text::time),
        );
    }
    if rows.is_empty() {
        return rows;
    }
    format!(
        "## With a stopped or slow follower\n\nIn the `stopped` cells, one follower is suspended with SIGSTOP for the whole \
         measurement. In `stopped, log full`, the entries that it misses also fill the Raft log, and submitters have to wait. \
         A closed loop submits nothing while it waits, so its percentiles hide such a stall; the last column shows it. \
         In the `slow` cell, one follower's callback is slow for partition 0. Throughput and latency are then those of the other \
         partition, and partition 0 has its own column. All figures are measured on the leader.\n\n\
         | cell | load | throughput | p99 latency | throughput of the slow partition | longest gap between deliveries |\n\
         |---|---|---|---|---|---|\n{rows}\n"
    )
}

/// The measurements that failed, with their reasons.
pub fn failures(results: &Results) -> String {
    if results.failures.is_empty() {
        return String::new();
    }
    let mut text = String::from("## Failed measurements\n\n");
    for Failure { name, what } in &results.failures {
        let _ = writeln!(text, "- {name}: {}", what.lines().next().unwrap_or_default());
    }
    text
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
