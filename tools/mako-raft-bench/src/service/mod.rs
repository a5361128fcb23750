//! An ordinary service: three processes with a `Shard` host, one partition and logs of 100 bytes.
//!
//! `replica.rs` is one of those processes, and also generates the load while it leads.
//! `archive.rs` measures an archiver beside them, and `calls.rs` single calls.

mod archive;
mod calls;
mod replica;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use clap::{value_parser, Args, ValueEnum};

use crate::clock::now_ns;
use crate::cluster::{own_program, Cluster, LOOK_EVERY};
use crate::scratch::Scratch;
pub use calls::{run as run_calls, CallsOptions};
pub use replica::{run as run_replica, ReplicaOptions};

/// Without back-pressure, a failover takes nine times as long as the overload has lasted.
const TIMEOUT: Duration = Duration::from_mins(2);
const FAILOVER_GOAL_MS: f64 = 2_000.0;

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Cell {
    /// The throughput with 4,096 outstanding logs, with and without raft.apply_backlog_ms
    SmallLogs,
    /// Kills the leader while clients offer ten times what apply can do, at 1 ms for each log
    OverloadFailover,
    /// Writes logs of 64 KB at --rate, with and without an archiver; needs --durable
    Archive,
}

#[derive(Args, Debug)]
pub struct ServiceOptions {
    /// The cells to measure
    #[arg(value_name = "CELL", default_values = ["small-logs", "overload-failover"])]
    cells: Vec<Cell>,
    /// The number of runs of each cell, each with a new shard
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    runs: u16,
    /// The duration of the load in each run
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    seconds: u16,
    /// Gives the replicas data directories under this directory
    #[arg(long, value_name = "DIR")]
    durable: Option<PathBuf>,
    /// The load of the cell archive, which should be a third of the cell bare between regions
    #[arg(long, value_name = "MB_PER_S", default_value_t = 136, value_parser = value_parser!(u16).range(1..))]
    rate: u16,
}

/// Prints each run, and the medians. A missed goal is not an error.
pub fn run(options: &ServiceOptions) -> Result<(), String> {
    options.cells.iter().try_for_each(|cell| match cell {
        Cell::SmallLogs => small_logs(options),
        Cell::OverloadFailover => overload_failover(options),
        Cell::Archive => archive::run(options),
    })
}

fn small_logs(options: &ServiceOptions) -> Result<(), String> {
    let measure = |backlog_ms: &str| {
        let settings = [("apply_backlog_ms", backlog_ms.to_owned())];
        let replicas = Replicas::start(options, &settings, &["--outstanding", "4096"])?;
        replicas.serve(options.seconds).map(|(_, rate)| rate)
    };
    let (mut rates, mut ratios) = (Vec::new(), Vec::new());
    for run in 1..=options.runs {
        let (with, without) = (measure("1000")?, measure("0")?);
        say!("small-logs, run {run}: {with:.0} logs/s; {without:.0} without pacing");
        rates.push(with);
        ratios.push(100.0 * with / without);
    }
    let (rate, percent) = (median(rates), median(ratios));
    say!("small-logs: median {rate:.0} logs/s, {percent:.0} % of the rate without pacing");
    Ok(())
}

fn overload_failover(options: &ServiceOptions) -> Result<(), String> {
    let mut times = Vec::new();
    for run in 1..=options.runs {
        let mut replicas =
            Replicas::start(options, &[], &["--apply-us", "1000", "--rate", "10000"])?;
        let (leader, rate) = replicas.serve(options.seconds)?;
        let killed_ns = now_ns();
        replicas.kill(leader);
        let (_, served) = replicas.first_progress(killed_ns)?;
        let ms = (served.at_ns - killed_ns) as f64 / 1e6;
        say!(
            "overload-failover, run {run}: {rate:.0} logs/s; a new leader served after {ms:.0} ms"
        );
        times.push(ms);
    }
    let (longest, ms) = (times.iter().copied().fold(0.0, f64::max), median(times));
    let verdict = if ms <= FAILOVER_GOAL_MS { "met" } else { "missed" };
    say!(
        "overload-failover: median {ms:.0} ms, longest {longest:.0} ms; the goal of \
         {FAILOVER_GOAL_MS} ms is {verdict}"
    );
    Ok(())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// A leader has applied a log of its own. It prints the first, and then ten in each second.
struct Progress {
    at_ns: u64,
    slot: u64,
}

/// The processes of one run. They also end with their input, if the benchmark is killed.
struct Replicas {
    cluster: Cluster,
    killed: Option<usize>,
}

impl Replicas {
    fn start(
        options: &ServiceOptions,
        settings: &[(&str, String)],
        load: &[&str],
    ) -> Result<Self, String> {
        let (program, scratch) = (own_program()?, Scratch::new(options.durable.as_deref())?);
        let socket = match options.cells.iter().any(|it| matches!(it, Cell::Archive)) {
            true => format!("{:?}", scratch.path().join("{process}.socket")),
            false => "off".into(),
        };
        let common = [("log_memory_bytes", "256MiB".into()), ("control_socket", socket)];
        let command = |file: &Path, name: &str| {
            let mut command = Command::new(&program);
            command.arg("service-replica").arg(file).arg(name).args(load);
            if options.durable.is_some() {
                command.env("MAKO_RAFT_DATA_DIR", file.with_file_name(name));
            } else {
                command.env("MAKO_RAFT_DURABILITY", "memory");
            }
            command
        };
        let cluster = Cluster::launch(scratch, 1, &[settings, &common].concat(), command)?;
        Ok(Self { cluster, killed: None })
    }

    /// Returns the last leader, and the logs per second.
    fn serve(&self, seconds: u16) -> Result<(usize, f64), String> {
        let (_, first) = self.first_progress(0)?;
        let end_ns = first.at_ns + u64::from(seconds) * 1_000_000_000;
        let (leader, last) = self.first_progress(end_ns)?;
        let logs = last.slot.saturating_sub(first.slot);
        Ok((leader, logs as f64 * 1e9 / (last.at_ns - first.at_ns) as f64))
    }

    fn kill(&mut self, process: usize) {
        self.killed = Some(process);
        self.cluster.replicas[process].kill();
    }

    /// The replicas note the times themselves, so polling does not distort them.
    fn first_progress(&self, since_ns: u64) -> Result<(usize, Progress), String> {
        let mut deadline = Instant::now() + TIMEOUT;
        let replicas = self.cluster.replicas.iter().enumerate();
        while Instant::now() < deadline {
            for (process, replica) in replicas.clone().filter(|it| self.killed != Some(it.0)) {
                let next = || {
                    replica
                        .find("progress", Duration::ZERO)
                        .map_err(|what| self.cluster.explain(what))
                };
                while let Some(words) = next()? {
                    let progress =
                        Progress { at_ns: words.get("at_ns")?, slot: words.get("slot")? };
                    if progress.at_ns >= since_ns {
                        return Ok((process, progress));
                    }
                    deadline = Instant::now() + TIMEOUT;
                }
            }
            thread::sleep(LOOK_EVERY);
        }
        Err(self.cluster.explain(format!("no replica has served for {TIMEOUT:?}")))
    }
}
