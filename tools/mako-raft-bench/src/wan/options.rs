//! The command line of `wan`.

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{value_parser, Args};

use crate::arguments;

use super::cells::{Cell, CELLS};

pub const SECONDS: u32 = 12;

/// The options of `wan`.
#[derive(Clone, Debug, Default, Args)]
pub struct WanOptions {
    /// The cells to measure [default: all]
    #[arg(value_name = "CELL", value_parser = PossibleValuesParser::new(CELLS.iter().map(|cell| cell.name)))]
    pub cells: Vec<String>,
    /// Selects the cells of the production setup and their baselines
    #[arg(long)]
    pub production: bool,
    /// The directory with the programs of ctest/wan, which scripts/bench.sh --wan builds
    #[arg(long, value_name = "DIR", value_parser = programs)]
    pub programs: PathBuf,
    /// The number of runs of each cell
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = arguments::repeats)]
    pub runs: usize,
    /// The duration of a run
    #[arg(long, value_name = "N", default_value_t = SECONDS, value_parser = value_parser!(u32).range(1..=86_400))]
    pub seconds: u32,
    /// Replaces the offered rate of the cells that have one
    #[arg(long, value_name = "MB_PER_S", value_parser = value_parser!(u32).range(5..=100_000))]
    pub rate: Option<u32>,
    /// The limit on submitted and uncommitted logs [default: 96 in most cells]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub outstanding_mb: Option<u32>,
    /// The size of a snapshot [default: 1000 in `production`, 800 in `snapshot`]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub snapshot_mb: Option<u32>,
    /// Prints the timeline of each run, and adds the leader's links to it
    #[arg(long)]
    pub timeline: bool,
    /// Keeps the timeline and the replicas' log files of each run in this directory
    #[arg(long, value_name = "DIR")]
    pub keep: Option<PathBuf>,
    /// A directory on the disk to measure [default: the directory for temporary files]
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The directory of performance.md and performance/wan.json
    #[arg(long, value_name = "DIR", default_value = "docs")]
    pub out: PathBuf,
    /// Names the measured library in the saved results [default: the commit of the work tree]
    #[arg(long, value_name = "TEXT")]
    pub label: Option<String>,
}

impl WanOptions {
    /// In the order of the report.
    pub fn selected_cells(&self) -> Vec<&'static Cell> {
        let is_named = |cell: &Cell| self.cells.iter().any(|name| name == cell.name);
        let is_all = self.cells.is_empty() && !self.production;
        CELLS
            .iter()
            .filter(|cell| is_all || is_named(cell) || self.production && cell.is_production())
            .collect()
    }
}

/// Checks that the directory has the programs of ctest/wan.
pub fn programs(directory: &str) -> Result<PathBuf, String> {
    for name in ["link_emulator", "delay_emulator", "wan_replica", "bare_replica"] {
        arguments::program(&format!("{directory}/{name}"))
            .map_err(|error| format!("{name}: {error}; scripts/bench.sh --wan builds it"))?;
    }
    Ok(directory.into())
}
