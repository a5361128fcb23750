//! Tests releases against each other: the library must accept and commit whatever an earlier
//! release did. The host is `ctest/bursts/host.c`, with the default settings.
//!
//! - `shape.rs`: describes a burst. Start here
//! - `trial.rs`: brings a new shard into the situation, and submits the burst
//! - `shard.rs`: the three processes, and their commands
//! - `results.rs`: the recorded results

mod results;
mod shape;
mod shard;
mod trial;

use std::path::Path;

use crate::harness::programs;
use results::Outcome;
pub use shape::{Call, Shape, Situation};
pub use shard::BurstShard;

/// A busy machine can cause an election or a standing queue, after which no release keeps every
/// log. A fault of the library recurs in each attempt.
const ATTEMPTS: usize = 3;

/// Requires at least the best recorded result for each shape.
pub fn verify(shapes: &[Shape]) {
    let host = programs::path("burst_host");
    let mut failures = Vec::new();
    for &shape in shapes {
        let goal = results::best(shape);
        let outcome = measure(&host, shape, goal);
        results::print_row(shape, outcome);
        if !outcome.reaches(goal) {
            failures.push(format!("{shape}: {outcome:?}, but an earlier release had {goal:?}"));
        }
    }
    assert!(failures.is_empty(), "logs were refused or lost:\n{}", failures.join("\n"));
}

/// Prints the table of results for a host that was built with an earlier release.
pub fn record(host: &Path, shapes: impl Iterator<Item = Shape>) {
    results::print_headings(&shard::version(host));
    for shape in shapes {
        let everything = Outcome { accepted: shape.logs, applied: shape.logs };
        results::print_row(shape, measure(host, shape, everything));
    }
}

fn measure(host: &Path, shape: Shape, goal: Outcome) -> Outcome {
    let mut trial = trial::run(host, shape);
    for _ in 1..ATTEMPTS {
        match trial.disturbance {
            Some(cause) if !trial.outcome.reaches(goal) => {
                eprintln!("{shape}: {:?}. Repeating it, because {cause}", trial.outcome);
                trial = trial::run(host, shape);
            }
            _ => break,
        }
    }
    trial.outcome
}
