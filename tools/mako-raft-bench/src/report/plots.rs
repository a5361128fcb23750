//! The pictures of the report.

use super::plot::{Line, Plot, Scale};
use super::results::{bandwidth, p50, p99, rate, Results, Spread};
use crate::faults::failover;
use crate::figures::Figures;
use crate::suite::plan::{OUTSTANDING, OUTSTANDING_IN_ALL, PARTITIONS, SIZES};

/// A picture: its file's name, what it shows, its text.
pub struct Picture {
    /// Below the report's folder for pictures.
    pub file: &'static str,
    /// The text of the link to it.
    pub caption: &'static str,
    /// SVG.
    pub svg: String,
}

impl Picture {
    /// `None` of an empty plot.
    pub fn of(file: &'static str, caption: &'static str, plot: &Plot<'_>) -> Option<Self> {
        let drawn = plot.lines.iter().any(|line| !line.points.is_empty());
        drawn.then(|| Picture { file, caption, svg: plot.svg() })
    }
}

fn line(
    results: &Results,
    name: &str,
    by: f64,
    cells: &[(f64, String)],
    number: fn(&Figures) -> f64,
) -> Line {
    let point = |(x, cell): &(f64, String)| {
        let spread = results.spread(cell, number)?.scaled(by);
        Some((*x, spread.median, spread.min, spread.max))
    };
    Line { name: name.to_owned(), points: cells.iter().filter_map(point).collect() }
}

/// All pictures for which there are figures.
pub fn draw(results: &Results) -> Vec<Picture> {
    let pictures = [
        latency(results),
        rates(results),
        bandwidths(results),
        partitions(results),
        failovers(results),
    ];
    pictures.into_iter().flatten().collect()
}

fn size_marks(sizes: &[usize]) -> Vec<(f64, String)> {
    let label = |bytes: usize| match bytes {
        b if b % (1 << 20) == 0 => format!("{} MiB", b >> 20),
        b if b % (1 << 10) == 0 => format!("{} KiB", b >> 10),
        b if b >= 1_000 => format!("{} KB", b / 1_000),
        b => format!("{b} B"),
    };
    sizes.iter().map(|&bytes| (bytes as f64, label(bytes))).collect()
}

fn latency(results: &Results) -> Option<Picture> {
    let cells =
        |prefix: &str| SIZES.map(|bytes| (bytes as f64, format!("{prefix}latency/{bytes}")));
    let plot = Plot {
        title: "Latency by log size (1 outstanding) and round-trip baseline",
        x: "log size",
        y: "latency, µs",
        x_scale: Scale::Logarithmic,
        y_scale: Scale::Logarithmic,
        x_marks: size_marks(&SIZES),
        events: Vec::new(),
        lines: vec![
            line(results, "mako-raft p50", 1e-3, &cells(""), p50),
            line(results, "mako-raft p99", 1e-3, &cells(""), p99),
            line(results, "baseline p50", 1e-3, &cells("floor "), p50),
            line(results, "baseline p99", 1e-3, &cells("floor "), p99),
        ],
    };
    Picture::of("latency.svg", "Latency by log size, compared with the round-trip baseline", &plot)
}

fn rates(results: &Results) -> Option<Picture> {
    let cells = |prefix: &str, bytes: usize| {
        OUTSTANDING.map(|n| {
            let name = if n == 1 {
                format!("{prefix}latency/{bytes}")
            } else {
                format!("{prefix}rate/{bytes}/{n}")
            };
            (n as f64, name)
        })
    };
    let plot = Plot {
        title: "Throughput by number of outstanding logs (1 partition)",
        x: "outstanding logs",
        y: "thousand logs per second",
        x_scale: Scale::Logarithmic,
        y_scale: Scale::Logarithmic,
        x_marks: OUTSTANDING.map(|n| (n as f64, n.to_string())).to_vec(),
        events: Vec::new(),
        lines: vec![
            line(results, "100 B, Rust", 1e-3, &cells("", 100), rate),
            line(results, "1 KiB, Rust", 1e-3, &cells("", 1 << 10), rate),
            line(results, "100 B, C++", 1e-3, &cells("c++ ", 100), rate),
            line(results, "1 KiB, C++", 1e-3, &cells("c++ ", 1 << 10), rate),
        ],
    };
    Picture::of("rate.svg", "Throughput by number of outstanding logs", &plot)
}

fn bandwidths(results: &Results) -> Option<Picture> {
    let cells = |prefix: &str| -> Vec<(f64, String)> {
        SIZES.iter().map(|bytes| (*bytes as f64, format!("{prefix}bandwidth/{bytes}"))).collect()
    };
    let plot = Plot {
        title: "Throughput by log size (1 partition, up to 16 MiB outstanding)",
        x: "log size",
        y: "payload, MB/s",
        x_scale: Scale::Logarithmic,
        y_scale: Scale::Linear,
        x_marks: size_marks(&SIZES[2..]),
        events: Vec::new(),
        lines: vec![
            line(results, "mako-raft", 1.0, &cells(""), bandwidth),
            line(results, "streaming baseline", 1.0, &cells("floor "), bandwidth),
        ],
    };
    Picture::of(
        "bandwidth.svg",
        "Throughput by log size, compared with the streaming baseline",
        &plot,
    )
}

fn partitions(results: &Results) -> Option<Picture> {
    let in_all = |n: u32| (f64::from(n), format!("partitions/{OUTSTANDING_IN_ALL}/{n}"));
    let each = |n: u32| if n == 1 { in_all(1) } else { (f64::from(n), format!("each/{n}")) };
    let plot = Plot {
        title: "Throughput by number of partitions (100 B, 1024 outstanding)",
        x: "partitions",
        y: "million logs per second",
        x_scale: Scale::Logarithmic,
        y_scale: Scale::Linear,
        x_marks: PARTITIONS.map(|n| (f64::from(n), n.to_string())).to_vec(),
        events: Vec::new(),
        lines: vec![
            line(results, "1024 in total", 1e-6, &PARTITIONS.map(in_all), rate),
            line(results, "1024 per partition", 1e-6, &PARTITIONS.map(each), rate),
        ],
    };
    Picture::of("partitions.svg", "Throughput by number of partitions", &plot)
}

fn failovers(results: &Results) -> Option<Picture> {
    let drawn = failover::typical(&results.failovers);
    let median_ms = Spread::of(results.failovers.iter().map(|f| f.accepted_ms).collect())
        .map_or(0.0, |all| all.median);
    let named = |(name, f): &(&str, &failover::FailOver)| {
        // Of an even number none is the median, which the table has; the one that is drawn is next to it.
        let accepted_ms = if *name == failover::MEDIAN { median_ms } else { f.accepted_ms };
        Line::of(&format!("{name}: {accepted_ms:.0} ms"), f.timeline())
    };
    let plot = Plot {
        title: "Deliveries during a failover",
        x: "time since kill -9 of the leader, ms",
        y: "logs delivered per 10 ms on the new leader",
        x_scale: Scale::Linear,
        y_scale: Scale::Linear,
        // The first sample lies in the middle of a step, so -200 itself is not on the axis.
        x_marks: (-1..=10)
            .filter(|n| n % 2 == 0 || *n < 0)
            .map(|n| (f64::from(n) * 100.0, (n * 100).to_string()))
            .collect(),
        events: vec![(0.0, "kill -9".into())],
        lines: drawn.iter().map(named).collect(),
    };
    Picture::of("failover.svg", "Logs delivered before and after the leader is killed", &plot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_as_people_say_them() {
        let labels: Vec<String> = size_marks(&SIZES).into_iter().map(|(_, label)| label).collect();
        assert_eq!(labels, ["100 B", "1 KiB", "4 KiB", "16 KiB", "64 KiB", "286 KB", "1 MiB"]);
    }

    #[test]
    fn the_median_of_the_fail_overs_is_that_of_the_table() {
        let all = [300.0, 400.0, 500.0, 900.0].map(|accepted_ms| failover::FailOver {
            accepted_ms,
            at_ms: vec![-5.0, 5.0],
            logs_in_10_ms: vec![1.0, 0.0],
            ..failover::FailOver::default()
        });
        let svg =
            failovers(&Results { failovers: all.to_vec(), ..Results::default() }).unwrap().svg;
        for name in ["fastest: 300 ms", "median: 450 ms", "slowest: 900 ms"] {
            assert!(svg.contains(name), "no \"{name}\" in {svg}");
        }
    }
}
