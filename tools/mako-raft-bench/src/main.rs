//! `mako-raft-bench`: measures the library through its public functions.
//!
//! `wan/` measures replicas on an emulated wide-area network, and `compare/` compares two builds there and on
//! loopback. `service/` measures a `Shard` host, `tls.rs` the record layer, and `soak/` kills and freezes followers
//! under load. The replicas of `compare/` and `soak/` on loopback are copies of this program (`node/`).

#[macro_use]
mod stdout;

mod arguments;
mod cell;
mod clock;
mod cluster;
mod compare;
mod figures;
mod node;
mod pairs;
mod payload;
mod scratch;
mod service;
mod soak;
#[cfg(feature = "tls")]
mod tls;
mod usage;
mod wan;
mod words;

use std::path::Path;
use std::process::ExitCode;

use clap::Parser;

use arguments::{Command, Line, Wrong};
use soak::{comeback, volume};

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
        Command::Wan(options) => wan::run(&options)?,
        #[cfg(feature = "tls")]
        Command::Tls { count } => tls::run(count)?,
        Command::Report { folder } => wan::regenerate_report(&folder)?,
        Command::Compare(options) => compare::run(&options)?,
        Command::Stale { folder } => print_stale(&folder)?,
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
        Command::Calls(options) => {
            service::run_calls(&options).map_err(|error| error.to_string())?;
        }
        Command::ServiceReplica(options) => service::run_replica(&options)?,
        Command::Watcher(options) => cluster::run_watcher(&options)?,
    }
    Ok(())
}

fn print_stale(folder: &Path) -> Result<(), String> {
    let mut results = wan::measured_commits(folder)?;
    let total = results.len();
    if total == 0 {
        return Err(format!("{} has no saved results", folder.display()));
    }
    results.retain(|(_, commit)| !wan::has_library_of(folder, commit));
    for (title, commit) in &results {
        say!("{title}: measured on {commit}");
    }
    match results.len() {
        0 => Ok(()),
        stale => Err(format!("{stale} of {total} results were not measured on this library")),
    }
}

fn print_soak(minutes: usize) -> Result<(), String> {
    let volume::Soaked { gigabytes, kills, pauses, longest_gap_ms, memory_mib: (first, last) } =
        volume::measure(minutes as f64)?;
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
