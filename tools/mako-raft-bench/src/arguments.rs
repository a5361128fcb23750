//! The command line: its commands, and the values that several of them take.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::cluster::WatcherOptions;
use crate::compare::CompareOptions;
use crate::node::NodeOptions;
use crate::service::{CallsOptions, ReplicaOptions, ServiceOptions};
use crate::wan::WanOptions;

const AFTER_HELP: &str =
    "`mako-raft-bench COMMAND --help` lists a command's options. scripts/bench.sh builds and runs it.";

/// Benchmarks three replicas on this machine through the library's public API.
#[derive(Debug, Parser)]
#[command(name = "mako-raft-bench", args_override_self = true, after_help = AFTER_HELP)]
pub struct Line {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What can be asked for.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Measures three replicas on an emulated wide-area network, and updates performance.md
    Wan(WanOptions),
    /// Regenerates the report from saved results
    Report {
        /// The directory that contains performance.md and performance/wan.json
        #[arg(value_name = "DIR", default_value = "docs")]
        folder: PathBuf,
    },
    /// Lists the saved results that predate a change to the library; fails if there are any
    Stale {
        /// The directory that contains performance.md and performance/wan.json
        #[arg(value_name = "DIR", default_value = "docs")]
        folder: PathBuf,
    },
    /// Compares two builds in alternating runs; fails on a regression that exceeds the noise
    Compare(CompareOptions),
    /// Compares the CPU time of the library's TLS record layer with that of rustls
    #[cfg(feature = "tls")]
    Tls {
        /// The number of rounds
        #[arg(default_value_t = 9)]
        count: usize,
    },
    /// Measures small logs on a `Shard` host, and its failover under overload
    Service(ServiceOptions),
    /// Kills a follower at 100 MB/s, restarts it after compaction, and kills the other follower a
    /// second later
    Comeback {
        /// The number of runs, each with a new shard
        #[arg(default_value_t = 10)]
        count: usize,
    },
    /// Checks delivery and memory use at 40 MB/s while followers are killed or paused
    Soak {
        /// The duration in minutes
        #[arg(default_value_t = 60)]
        minutes: usize,
    },
    /// A replica process, driven by lines on its standard input
    #[command(hide = true)]
    Node(NodeOptions),
    /// The baseline of the calls in `scripts/bench.sh --waits`
    #[command(hide = true)]
    Calls(CallsOptions),
    /// A replica process of `service`
    #[command(hide = true)]
    ServiceReplica(ReplicaOptions),
    /// Continues a stopped process at the end of the input
    #[command(hide = true)]
    Watcher(WatcherOptions),
}

/// Why the program ends without what it was asked for.
#[derive(Debug)]
pub enum Wrong {
    /// Two options don't fit together, or name nothing. Nothing was begun.
    Line(String),
    /// A privilege or a program is missing.
    Unavailable(String),
    /// A figure or a file.
    Run(String),
}

impl From<String> for Wrong {
    fn from(what: String) -> Self {
        Self::Run(what)
    }
}

/// A file that is there.
///
/// # Errors
/// There is none.
pub fn file(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text);
    if path.is_file() {
        Ok(path)
    } else {
        Err("there is no such file".into())
    }
}

/// A program that may be started.
///
/// # Errors
/// There is no such file, or it is not executable.
pub fn program(text: &str) -> Result<PathBuf, String> {
    let path = file(text)?;
    let is_executable = rustix::fs::access(&path, rustix::fs::Access::EXEC_OK).is_ok();
    if is_executable {
        Ok(path)
    } else {
        Err("it is not executable".into())
    }
}

/// How long something is measured.
///
/// # Errors
/// It is no time, or one that no run takes.
pub fn seconds(text: &str) -> Result<f64, String> {
    let seconds = text.parse().ok().filter(|seconds| *seconds > 0.0 && *seconds <= 86_400.0);
    seconds.ok_or_else(|| "expected seconds, more than 0 and at most 86400".into())
}

/// How often a set is measured.
///
/// # Errors
/// It is no count, or one that no run takes.
pub fn repeats(text: &str) -> Result<usize, String> {
    let repeats = text.parse().ok().filter(|repeats| (1..=1_000).contains(repeats));
    repeats.ok_or_else(|| "expected 1 to 1000".into())
}

/// `--only` selects something: it is a part of one of `names`, or is not given.
///
/// # Errors
/// Lists the names.
pub fn check_only<'a>(
    only: Option<&str>,
    names: impl Iterator<Item = &'a str>,
) -> Result<(), String> {
    let names: Vec<&str> = names.collect();
    match only {
        Some(only) if !names.iter().any(|name| name.contains(only)) => Err(format!(
            "--only \"{only}\" matches no cell; the cells are:\n  {}",
            names.join("\n  ")
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_commands_fit_together() {
        Line::command().debug_assert();
    }

    #[test]
    fn the_last_of_two_equal_options_counts() {
        // scripts/bench.sh gives its own `--data` first.
        let line = "b compare --before /bin/sh --after /bin/sh --data a --data b".split(' ');
        let matches = Line::command().try_get_matches_from(line).unwrap();
        let (_, options) = matches.subcommand().unwrap();
        assert_eq!(options.get_one("data"), Some(&PathBuf::from("b")));
    }

    #[test]
    fn times_and_counts_have_bounds() {
        assert_eq!((seconds("0.2"), repeats("1000")), (Ok(0.2), Ok(1_000)));
        for wrong in ["0", "-1", "NaN", "inf", "86401", "", "5s"] {
            assert!(seconds(wrong).is_err(), "{wrong}");
        }
        assert!(repeats("0").is_err() && repeats("1.5").is_err());
    }
}
