//! The wide-area benchmark: three replicas on an emulated network. This crate's README describes the method.
//!
//! Read `cells.rs` first for what is measured, then `scenario.rs` for the steps of a run. The replicas and the
//! emulators are the C++ programs of ctest/wan, so that any build of the shared library can be measured.

mod baseline;
mod cells;
mod commits;
pub mod compare;
mod costs;
mod curve;
mod files;
mod headlines;
mod host_setup;
mod machine;
mod messages;
mod metric;
mod network;
mod options;
mod page;
mod plot;
mod process;
mod production;
mod recorder;
mod replica;
mod report;
mod resources;
mod results;
mod runner;
mod sample;
mod scenario;
mod shard;
mod timeline;
mod work_directory;

use crate::arguments::Wrong;

pub use machine::has_library_of;
use metric::Run;
pub use options::{programs, WanOptions};
pub use report::{measured_commits, regenerate as regenerate_report};
use results::CellResult;
use runner::Runner;
#[cfg(feature = "tls")]
pub use shard::{create_certificates, PROCESSES};
use work_directory::WorkDirectory;

/// Measures the selected cells in rounds, so that each run is close in time to its baseline.
///
/// # Errors
/// A privilege or a program is missing, a run did not finish, or a log was wrong or missing.
pub fn run(options: &WanOptions) -> Result<(), Wrong> {
    let cells = options.selected_cells();
    let tools = cells.iter().flat_map(|cell| cell.tools(options.rate.is_some()));
    process::require(network::TOOLS.into_iter().chain(tools)).map_err(Wrong::Unavailable)?;
    network::acquire_privileges().map_err(Wrong::Unavailable)?;
    // Fails now, and not after a long run, if the results cannot be saved.
    report::update(&options.out, None)?;

    let directory = WorkDirectory::new(options.data.as_deref())?;
    let mut runner = Runner::new(options, directory.path());
    let mut measured: Vec<_> = cells.iter().map(|cell| CellResult::new(cell, options)).collect();
    let mut failures = 0;
    for round in 1..=options.runs {
        runner.start_round();
        for (cell, result) in cells.iter().zip(&mut measured) {
            let run = runner.run(cell).unwrap_or_else(|error| {
                failures += 1;
                Run::failed(error)
            });
            say!("{}, run {round}: {run}", cell.name);
            result.runs.push(run);
            report::update(&options.out, Some(result))?;
        }
    }
    say!("\n{}", report::tables(&measured));
    if failures > 0 {
        return Err(format!("{failures} of {} runs failed", options.runs * cells.len()).into());
    }
    Ok(())
}
