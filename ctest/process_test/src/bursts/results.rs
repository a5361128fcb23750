//! The recorded results: a table for each release, in `ctest/bursts/results_COMMIT.txt`.

use std::fs;

use super::Shape;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../bursts");

/// What became of the logs of a burst.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outcome {
    pub accepted: u64,
    /// Committed, and applied by every running replica.
    pub applied: u64,
}

impl Outcome {
    pub fn reaches(self, goal: Self) -> bool {
        self.accepted >= goal.accepted && self.applied >= goal.applied
    }
}

pub fn print_headings(version: &str) {
    println!("# Release {version}. Written by record.sh; do not edit.");
    println!("{} accepted applied", Shape::HEADINGS);
}

pub fn print_row(shape: Shape, outcome: Outcome) {
    println!("{shape} {:8} {:7}", outcome.accepted, outcome.applied);
}

/// The most that any release accepted, and the most that any applied.
pub fn best(shape: Shape) -> Outcome {
    let mut best = None;
    for file in fs::read_dir(DIRECTORY).unwrap() {
        let file = file.unwrap();
        if !file.file_name().to_string_lossy().starts_with("results_") {
            continue;
        }
        let Some(outcome) = find(&fs::read_to_string(file.path()).unwrap(), shape) else {
            panic!("{} has no row for \"{shape}\"; run record.sh again", file.path().display())
        };
        let best: &mut Outcome = best.get_or_insert_default();
        best.accepted = best.accepted.max(outcome.accepted);
        best.applied = best.applied.max(outcome.applied);
    }
    best.unwrap_or_else(|| panic!("{DIRECTORY} has no recorded results"))
}

fn find(table: &str, shape: Shape) -> Option<Outcome> {
    let key = format!("{shape} ");
    let mut numbers = table.lines().find_map(|row| row.strip_prefix(&key))?.split_whitespace();
    let accepted = numbers.next()?.parse().ok()?;
    let applied = numbers.next()?.parse().ok()?;
    Some(Outcome { accepted, applied })
}
