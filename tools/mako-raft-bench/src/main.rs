//! `mako-raft-bench`: measures the library through its public functions, beside floors without Raft.
//!
//! Three replicas are three processes on loopback, each a copy of this program (`node`) or any other that
//! speaks its lines. Open `run.rs` for how one figure comes about, `suite/plan.rs` for which ones are taken, and
//! `report/` for what is made of them. `wan/` measures replicas on an emulated wide-area network instead.

#[macro_use]
mod stdout;

mod arguments;
mod cell;
mod clock;
mod cluster;
mod compare;
mod copies;
mod endure;
mod faults;
mod figures;
mod floor;
mod node;
mod pairs;
mod payload;
mod progress;
mod report;
mod run;
mod run_options;
mod scratch;
mod service;
mod suite;
#[cfg(feature = "tls")]
mod tls;
mod usage;
mod wan;
mod words;

use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use serde::Serialize;

use arguments::{Command, Line, Wrong};
use faults::{comeback, failover, soak};
use figures::{json, text, Figures};
use run_options::RunOptions;

fn main() -> ExitCode {
    let command = match Line::try_parse() {
        Ok(line) => line.command,
        // Help that was asked for: its reader may be gone, which clap would not notice.
        Err(help) if !help.use_stderr() => {
            stdout::write(format_args!("{}", help.render()));
            return ExitCode::SUCCESS;
        }
        Err(wrong) => wrong.exit(),
    };
    match obey(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Wrong::Line(what)) => {
            eprintln!("error: {what}\n\nFor more information, try '--help'.");
            ExitCode::from(2)
        }
        Err(Wrong::Unavailable(what)) => {
            eprintln!("error: {what}");
            ExitCode::from(77)
        }
        Err(Wrong::Run(what)) => {
            eprintln!("mako-raft-bench {}: {what}", std::env::args().nth(1).unwrap_or_default());
            ExitCode::FAILURE
        }
    }
}

fn obey(command: Command) -> Result<(), Wrong> {
    match command {
        Command::Run(options) => print_cell(&options)?,
        Command::Floor(kind) => floor::print(&kind)?,
        Command::Suite(options) => suite::run(&options.checked().map_err(Wrong::Line)?)?,
        Command::Endure(options) => {
            options.check().map_err(Wrong::Line)?;
            endure::run(&options)?;
        }
        Command::Wan(options) => wan::run(&options)?,
        #[cfg(feature = "tls")]
        Command::Tls { count } => tls::run(count)?,
        Command::Report { folder } => {
            report::write(&folder)?;
            report::print_goals(&folder)?;
            report::print_endurance(&folder)?;
            wan::regenerate_report(&folder)?;
        }
        Command::Compare(options) => compare::run(&options)?,
        Command::Stale { folder } => print_stale(&folder)?,
        Command::Failover { count } => print_failovers(count)?,
        Command::Service(options) => service::run(&options)?,
        Command::Comeback { count } => print_comebacks(count)?,
        Command::Soak { minutes } => print_soak(minutes)?,
        // Started by the above, one process each.
        Command::Node(options) => {
            let level = env_logger::Env::default().default_filter_or("info");
            // A fail-over takes milliseconds.
            env_logger::Builder::from_env(level).format_timestamp_micros().init();
            node::run(&options)?;
        }
        Command::ServiceReplica(options) => service::run_replica(&options)?,
        Command::Watcher(options) => cluster::run_watcher(&options)?,
        Command::FloorReceiver(options) => floor::run_receiver(&options)?,
    }
    Ok(())
}

/// What `run` says to other programs.
#[derive(Serialize)]
struct Measured<'a> {
    cell: String,
    bound_mib: f64,
    figures: &'a Figures,
}

fn print_cell(options: &RunOptions) -> Result<(), Wrong> {
    let cell = options.cell().map_err(Wrong::Line)?;
    if let Some(warning) = options.warning() {
        eprintln!("warning: {warning}");
    }
    let figures = run::measure(options.node.as_ref(), &cell)?;
    say!("{}", text::line(&cell, &figures));
    let bound_mib = cell.memory_bound_bytes() as f64 / f64::from(1 << 20);
    say!("{}", json::line(&Measured { cell: cell.describe(), bound_mib, figures: &figures }));
    Ok(())
}

fn print_stale(folder: &Path) -> Result<(), String> {
    let mut results = [wan::measured_commits(folder)?, report::measured_commits(folder)?].concat();
    let total = results.len();
    if total == 0 {
        return Err(format!("{} has no saved results", folder.display()));
    }
    results.retain(|(_, commit)| !report::machine::has_library_of(folder, commit));
    for (title, commit) in &results {
        say!("{title}: measured on {commit}");
    }
    match results.len() {
        0 => Ok(()),
        stale => Err(format!("{stale} of {total} results were not measured on this library")),
    }
}

fn print_failovers(count: usize) -> Result<(), String> {
    for number in 1..=count {
        let failover::FailOver { accepted_ms, delivered_ms, .. } = failover::measure()?;
        say!("failover {number}: accepted after {accepted_ms:.0} ms, delivered after {delivered_ms:.0} ms");
    }
    Ok(())
}

fn print_soak(minutes: usize) -> Result<(), String> {
    let soak::Soaked { gigabytes, kills, pauses, longest_gap_ms, memory_mib: (first, last) } =
        soak::measure(minutes as f64)?;
    say!(
        "{gigabytes:.0} GB in {minutes} minutes; {kills} kills and {pauses} freezes of followers; longest gap in delivery \
         {longest_gap_ms:.0} ms; total memory {first:.0} MiB in the first third, {last:.0} MiB in the last"
    );
    Ok(())
}

fn print_comebacks(count: usize) -> Result<(), String> {
    for number in 1..=count {
        let comeback::ComeBack { gaps_ms: [killed, returned, alone], slowest_ms } =
            comeback::measure()?;
        say!(
            "return {number}: nothing delivered for {killed:.0} ms after the kill, {returned:.0} ms after the restart, \
             {alone:.0} ms after the kill of the other follower; the slowest log took {slowest_ms:.0} ms"
        );
    }
    Ok(())
}
