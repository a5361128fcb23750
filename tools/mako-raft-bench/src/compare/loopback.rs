//! The cells that are compared on loopback.
//!
//! This program drives the replicas of both builds, with only the options that `node` has always had.

use std::path::{Path, PathBuf};

use crate::cell::{Cell, Pace};
use crate::figures::text;
use crate::pairs::{Case, Figure};

use super::run::{self, Figures};

/// A figure of a cell, and whether more of it is better.
struct Number {
    name: &'static str,
    of: fn(&Figures) -> f64,
    show: fn(f64) -> String,
    more: bool,
}

const RATE: Number = Number { name: "rate", of: |f| f.logs_per_s, show: text::rate, more: true };
const P50: Number = Number { name: "p50", of: |f| f.p50_ns, show: text::time, more: false };
const P99: Number = Number { name: "p99", of: |f| f.p99_ns, show: text::time, more: false };
const CPU: Number = Number {
    name: "CPU per log",
    of: |f| f.cpu_ns_per_log,
    show: |ns| if ns < 10_000.0 { format!("{ns:.0} ns") } else { text::time(ns) },
    more: false,
};

/// The limit on the Raft log in memory is low, so that a fast load reaches it during the warm-up and reuses memory.
fn cells(data: &Path, preload: Option<&Path>) -> Vec<(&'static str, Cell, &'static [Number])> {
    let cell = |log_bytes, outstanding, partitions| Cell {
        log_bytes,
        pace: Pace::Closed { outstanding },
        partitions,
        log_memory_bytes: 256 << 20,
        preload: preload.map(Path::to_path_buf),
        durable: None,
    };
    let durable =
        |outstanding| Cell { durable: Some(data.to_path_buf()), ..cell(100, outstanding, 1) };
    vec![
        ("100 B, 1 outstanding", cell(100, 1, 1), &[P50, P99, CPU]),
        ("100 B, 1024 outstanding", cell(100, 1024, 1), &[RATE, P99, CPU]),
        ("1 KiB, 1024 outstanding", cell(1024, 1024, 1), &[RATE, P99, CPU]),
        ("64 KiB, 256 outstanding", cell(64 << 10, 256, 1), &[RATE, P99, CPU]),
        ("286 KB, 56 outstanding", cell(286_208, 56, 1), &[RATE, P99, CPU]),
        ("100 B, 64 partitions x 16", cell(100, 16, 64), &[RATE, P99, CPU]),
        ("100 B, 1 outstanding, durable", durable(1), &[P50, P99, CPU]),
        ("100 B, 64 outstanding, durable", durable(64), &[RATE, P99, CPU]),
    ]
}

/// `programs` are the benchmark programs of the two builds.
pub fn cases<'a>(
    programs: [&'a PathBuf; 2],
    seconds: f64,
    data: &Path,
    preload: Option<&Path>,
) -> Vec<Case<'a>> {
    let case = |(name, cell, numbers): (_, Cell, &'static [Number])| Case {
        name,
        figures: numbers
            .iter()
            .map(|it| Figure { name: it.name, show: Box::new(it.show), is_higher_better: it.more })
            .collect(),
        measure: Box::new(move |side| {
            let figures = run::measure(programs[side], &cell, seconds)?;
            Ok(numbers.iter().map(|it| (it.of)(&figures)).collect())
        }),
    };
    cells(data, preload).into_iter().map(case).collect()
}
