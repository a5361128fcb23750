//! The cells between regions, for a comparison of two libraries.

use std::path::{Path, PathBuf};

use super::cells::{Cell, Load, Scenario, CELLS};
use super::metric::{Metric, Run};
use super::options::{WanOptions, SECONDS};
use super::runner::Runner;
use super::work_directory::WorkDirectory;
use super::{network, process};
use crate::arguments::Wrong;
use crate::pairs::{Case, Figure};

/// One cell of each kind, with the seconds that its figure needs. The durable ones have TLS too.
const SHORT_SET: [(&str, u32); 9] = [
    ("durable", 4),
    ("durable-small", 4),
    ("failover", 3),
    ("saturated-cold", 8),
    ("loss", 8),
    ("latency-light", 4),
    ("tpcc-lz4", 8),
    ("reads", 5),
    ("snapshot", 8),
];

/// `None` if the cell is not compared.
fn seconds(cell: &Cell, is_short: bool) -> Option<u32> {
    if is_short {
        return SHORT_SET.iter().find(|(name, _)| *name == cell.name).map(|&(_, seconds)| seconds);
    }
    (!cell.setup.program.is_bare()).then_some(SECONDS)
}

pub fn names(is_short: bool) -> impl Iterator<Item = &'static str> + Clone {
    CELLS.iter().filter(move |cell| seconds(cell, is_short).is_some()).map(|cell| cell.name)
}

/// `programs` has the directory of each build.
///
/// # Errors
/// A privilege or a program is missing.
pub fn case<'a>(
    name: &str,
    programs: &'a [PathBuf],
    data: &'a Path,
    is_short: bool,
) -> Result<Case<'a>, Wrong> {
    let cell = Cell::named(name);
    let unavailable = |cause| {
        Wrong::Unavailable(format!("{cause}; use --loopback to skip the cells between regions"))
    };
    process::require(network::TOOLS.into_iter().chain(cell.tools(false))).map_err(unavailable)?;
    network::acquire_privileges().map_err(unavailable)?;
    let (metric, seconds) = (headline(cell), seconds(cell, is_short).expect("it is compared"));
    let mut baseline = None;
    let measure = move |side: usize| {
        let options =
            WanOptions { programs: programs[side].clone(), seconds, ..WanOptions::default() };
        let directory = WorkDirectory::new(Some(data))?;
        let run = Runner::new(&options, directory.path()).run_at_same_rate(cell, &mut baseline);
        let run = run.unwrap_or_else(Run::failed);
        match run.problems().first() {
            Some(problem) if side == 1 => return Err(problem.clone()),
            // The change may be the fix for it. A missing figure counts as the worst.
            Some(problem) => say!("{}, before the change: {problem}", cell.name),
            None => {}
        }
        Ok(vec![run.get(metric).max(0.0)])
    };
    let show = Box::new(move |value| metric.format(value));
    let figure = Figure { name: metric.label(), show, is_higher_better: metric.is_higher_better() };
    Ok(Case { name: cell.name, figures: vec![figure], measure: Box::new(measure) })
}

fn headline(cell: &Cell) -> Metric {
    match cell.scenario {
        Scenario::Failover => Metric::FirstCommit,
        Scenario::Production | Scenario::SecondCycle => Metric::P99,
        Scenario::Steady if cell.load != Load::Saturated => Metric::Cpu,
        Scenario::ColdStart
        | Scenario::Latency
        | Scenario::FullLogLatency
        | Scenario::GrowingLogLatency => Metric::P50,
        Scenario::Throughput
        | Scenario::FullLogThroughput
        | Scenario::Steady
        | Scenario::Compacting
        | Scenario::Elections => Metric::Throughput,
        Scenario::SharedPath => Metric::OtherFlow,
        Scenario::Reads => Metric::MedianBarrier,
        Scenario::Snapshot => Metric::SnapshotRate,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_cell_of_the_short_set_exists() {
        assert!(super::names(true).eq(super::SHORT_SET.map(|(name, _)| name)));
    }
}
