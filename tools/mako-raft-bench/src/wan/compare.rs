//! The cells between regions, for a comparison of two libraries.

use std::path::{Path, PathBuf};

use super::cells::{Cell, Scenario, CELLS};
use super::metric::{Metric, Run};
use super::options::{WanOptions, SECONDS};
use super::runner::Runner;
use super::work_directory::WorkDirectory;
use super::{network, process};
use crate::arguments::Wrong;
use crate::pairs::{Case, Figure};

/// One cell of each kind. The durable one has TLS too.
const SHORT_SET: [&str; 8] = [
    "failover",
    "saturated-cold",
    "durable-random-off",
    "loss",
    "latency-light",
    "tpcc-lz4",
    "reads",
    "snapshot",
];
const SHORT_SECONDS: u32 = 8;

pub fn names(is_short: bool) -> impl Iterator<Item = &'static str> + Clone {
    CELLS.iter().map(|it| it.name).filter(move |name| !is_short || SHORT_SET.contains(name))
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
    let cell = CELLS.iter().find(|it| it.name == name).expect("the cell exists");
    let unavailable = |cause| {
        Wrong::Unavailable(format!("{cause}; use --loopback to skip the cells between regions"))
    };
    process::require(network::TOOLS.into_iter().chain(cell.tools(false))).map_err(unavailable)?;
    network::acquire_privileges().map_err(unavailable)?;
    let (metric, seconds) = (headline(cell), if is_short { SHORT_SECONDS } else { SECONDS });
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
        Scenario::ColdStart
        | Scenario::Production
        | Scenario::Latency
        | Scenario::FullLogLatency
        | Scenario::GrowingLogLatency => Metric::P50,
        Scenario::Throughput
        | Scenario::FullLogThroughput
        | Scenario::HighestRate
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
        assert!(super::names(true).eq(super::SHORT_SET));
    }
}
