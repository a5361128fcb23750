//! The saved results. Measuring a cell replaces only that cell's entry.

use serde::{Deserialize, Serialize};

use super::cells::{Cell, Load, CELLS};
use super::machine;
use super::metric::{Metric, Run, Statistic};
use super::options::WanOptions;

/// The runs of one cell, and how they were made.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CellResult {
    pub cell: String,
    /// The value of `--rate`. Each rate has its own entry.
    pub rate: Option<u32>,
    pub seconds: u32,
    /// Other options and settings that differ from the defaults.
    pub overrides: Vec<String>,
    pub library: String,
    pub machine: String,
    pub date: String,
    pub runs: Vec<Run>,
}

impl CellResult {
    pub fn new(cell: &Cell, options: &WanOptions) -> Self {
        let variables = std::env::vars_os()
            .map(|(name, value)| format!("{}={}", name.to_string_lossy(), value.to_string_lossy()));
        let mut overrides: Vec<_> =
            variables.filter(|text| text.starts_with("MAKO_RAFT_")).collect();
        let snapshot_mb = options.snapshot_mb.filter(|_| cell.setup.snapshot_mb > 0);
        overrides.extend(snapshot_mb.map(|size| format!("--snapshot-mb {size}")));
        overrides.extend(options.outstanding_mb.map(|size| format!("--outstanding-mb {size}")));
        Self {
            cell: cell.name.into(),
            rate: options.rate.filter(|_| cell.load != Load::Saturated),
            seconds: options.seconds,
            overrides,
            library: options.label.clone().unwrap_or_else(machine::commit),
            machine: machine::describe(),
            date: machine::date(),
            runs: Vec::new(),
        }
    }

    pub fn title(&self) -> String {
        let rate = self.rate.map(|rate| format!(" at {rate} MB/s")).unwrap_or_default();
        format!("`{}`{rate}", self.cell)
    }

    pub fn measured_seconds(&self) -> f64 {
        let median = Metric::Duration.summarize(&self.runs, Statistic::Median);
        if median.is_finite() {
            median
        } else {
            self.seconds.into()
        }
    }
}

/// Replaces the entry for the same cell and rate, and keeps the order of the report.
pub fn merge(results: &mut Vec<CellResult>, new: &CellResult) {
    results.retain(|old| (&old.cell, old.rate) != (&new.cell, new.rate));
    results.push(new.clone());
    results.sort_by_key(|result| {
        (CELLS.iter().position(|cell| cell.name == result.cell), result.rate)
    });
}
