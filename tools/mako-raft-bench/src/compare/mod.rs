//! Compares two builds: screens every cell, and then decides on those that look slower.

mod loopback;
mod run;

use std::path::PathBuf;

use clap::Args;

use crate::arguments::{self, Wrong};
use crate::pairs::{self, Comparison};
use crate::wan;

/// What `compare` is asked for.
#[derive(Clone, Debug, Args)]
pub struct CompareOptions {
    /// The benchmark program of the reference build
    #[arg(long, value_name = "PROGRAM", value_parser = arguments::program)]
    before: PathBuf,
    /// The benchmark program of the build to compare with it
    #[arg(long, value_name = "PROGRAM", value_parser = arguments::program)]
    after: PathBuf,
    /// Also compares the cells between regions, with the programs of ctest/wan in these directories
    #[arg(long, num_args = 2, value_names = ["BEFORE", "AFTER"], value_parser = wan::programs)]
    wan: Vec<PathBuf>,
    /// Screens one short cell of each kind between regions, instead of all of them
    #[arg(long)]
    short: bool,
    /// Skips the cells between regions, which need network namespaces
    #[arg(long)]
    loopback: bool,
    /// The most pairs of runs with which a cell is screened [default: 7, or 3 with --short]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = arguments::repeats)]
    repeats: Option<usize>,
    /// How long each cell on loopback is measured
    #[arg(long, value_name = "S", default_value = "2", allow_negative_numbers = true, value_parser = arguments::seconds)]
    seconds: f64,
    /// Measures only the cells whose name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// The directory for the temporary data of durable cells
    #[arg(long, value_name = "DIR", default_value_os_t = std::env::temp_dir())]
    data: PathBuf,
    /// A library to preload into each replica, such as the host's allocator
    #[arg(long, value_name = "LIBRARY", value_parser = arguments::file)]
    preload: Option<PathBuf>,
}

/// Prints each cell as soon as it is measured.
///
/// # Errors
/// A cell has failed or has regressed.
pub fn run(options: &CompareOptions) -> Result<(), Wrong> {
    let CompareOptions { before, after, seconds, data, preload, only, short, .. } = options;
    let is_wanted = |name: &str| only.as_ref().is_none_or(|only| name.contains(only));
    let mut cases = loopback::cases([before, after], *seconds, data, preload.as_deref());
    let has_distant = !options.wan.is_empty() && !options.loopback;
    let distant = wan::compare::names(*short).filter(|_| has_distant);
    let names = cases.iter().map(|it| it.name).chain(distant.clone());
    arguments::check_only(only.as_deref(), names).map_err(Wrong::Line)?;
    cases.retain(|it| is_wanted(it.name));
    for name in distant.filter(|name| is_wanted(name)) {
        cases.push(wan::compare::case(name, &options.wan, data, *short)?);
    }

    say!("Before and after are medians. The change is the median over the pairs of runs.");
    say!("{}", pairs::heading());
    let (mut suspects, mut failures) = (Vec::new(), Vec::new());
    for case in cases {
        let name = case.name;
        match Comparison::screen(case, options.repeats.unwrap_or(if *short { 3 } else { 7 })) {
            Ok(comparison) => {
                say!("{}", comparison.rows("looks slower"));
                suspects.extend(comparison.is_slower().then_some((name, comparison)));
            }
            Err(error) => failures.push(error),
        }
    }
    if !suspects.is_empty() {
        say!("Repeating the cells that look slower, with up to two series of nine pairs:");
    }
    for (name, mut comparison) in suspects {
        match comparison.decide() {
            Ok(()) => {
                say!("{}", comparison.rows("WORSE"));
                failures.extend(comparison.is_slower().then(|| format!("{name} has regressed")));
            }
            Err(error) => failures.push(error),
        }
    }
    if !failures.is_empty() {
        return Err(failures.join("\n").into());
    }
    say!("No regression.");
    Ok(())
}
