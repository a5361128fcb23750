//! The options of `run`, and the cell that they describe.

use std::path::PathBuf;

use clap::{value_parser, Args};

use crate::arguments;
use crate::cell::{Cell, Pace, Trouble};
use crate::payload::{Sizes, BYTES_MIN};

/// A cell, and with which program its replicas run.
#[derive(Clone, Debug, Args)]
pub struct RunOptions {
    /// The size of a log in bytes, at least 16; "mix" uses sizes from 1 KiB to 25 MB
    #[arg(long, value_name = "BYTES|mix", default_value = "100")]
    size: Sizes,
    /// The number of partitions, each with a submitting thread
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=1_000))]
    partitions: u32,
    #[command(flatten)]
    pace: PaceOptions,
    /// Stores the Raft log under DIR, and calls fdatasync before acknowledging a log
    #[arg(long, value_name = "DIR", overrides_with = "memory")]
    durable: Option<PathBuf>,
    /// Keeps the Raft log in memory only (the default)
    #[arg(long, overrides_with = "durable")]
    memory: bool,
    /// Submits background logs of this size to the last partition; the results exclude them
    #[arg(long, value_name = "BYTES", value_parser = big_bytes)]
    beside: Option<usize>,
    /// The minimum interval between background logs
    #[arg(long, value_name = "MS", requires = "beside")]
    beside_every_ms: Option<u64>,
    /// Sets raft.log_memory_bytes; the Raft log causes page faults until it reaches this size
    #[arg(long, value_name = "BYTES")]
    log_memory: Option<u64>,
    /// One follower is stopped while the cell is measured
    #[arg(long, overrides_with = "slow_callback")]
    stop_follower: bool,
    /// One follower's callback of partition 0 takes 1 ms
    #[arg(long, overrides_with = "stop_follower")]
    slow_callback: bool,
    /// How long the cell is measured
    #[arg(long, value_name = "S", default_value = "5", allow_negative_numbers = true, value_parser = arguments::seconds)]
    seconds: f64,
    /// The warm-up time before the measurement
    #[arg(long, value_name = "S", default_value = "1", allow_negative_numbers = true, value_parser = arguments::warmup)]
    warmup: f64,
    /// Runs the replicas with another program that uses the same line protocol, such as bench_node
    #[arg(long, value_name = "PROGRAM", value_parser = arguments::program)]
    pub node: Option<PathBuf>,
    /// A library to preload into each replica, such as the host's allocator
    #[arg(long, value_name = "LIBRARY", value_parser = arguments::file)]
    preload: Option<PathBuf>,
    /// Accepted for earlier scripts, and without effect: all partitions share one Raft group
    #[arg(long, value_name = "G", value_parser = ["shard", "partition"])]
    grouping: Option<String>,
}

/// How logs are submitted. There is one pace.
#[derive(Clone, Debug, Args)]
#[group(multiple = false)]
struct PaceOptions {
    /// The maximum number of outstanding logs per partition [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    outstanding: Option<u64>,
    /// The maximum number of outstanding logs across all partitions
    #[arg(long, value_name = "N")]
    outstanding_in_all: Option<u64>,
    /// Submits this many logs per second in total, without waiting for earlier ones; latency is
    /// measured from each log's scheduled time
    #[arg(long, value_name = "R", allow_negative_numbers = true, value_parser = rate)]
    rate: Option<f64>,
    /// Submits nothing, to measure the cost of an idle shard
    #[arg(long)]
    idle: bool,
}

fn big_bytes(text: &str) -> Result<usize, String> {
    let bytes = text.parse().ok().filter(|bytes| *bytes >= BYTES_MIN);
    bytes.ok_or_else(|| format!("expected at least {BYTES_MIN} bytes"))
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| *rate > 0.0 && *rate < 1e8);
    rate.ok_or_else(|| "expected logs per second, more than 0".into())
}

impl RunOptions {
    /// A warning if the options ask for something that will not be measured.
    pub fn warning(&self) -> Option<&'static str> {
        (self.grouping.as_deref() == Some("partition"))
            .then_some("--grouping partition has no effect: all partitions share one Raft group")
    }

    /// The cell.
    ///
    /// # Errors
    /// Names two options that don't fit together.
    pub fn cell(&self) -> Result<Cell, String> {
        if self.partitions < 2 && self.beside.is_some() {
            return Err("--beside needs a second partition".into());
        }
        if self.partitions < 2 && self.slow_callback {
            return Err(
                "--slow-callback needs a second partition: the slow one is not in the figures"
                    .into(),
            );
        }
        Ok(Cell {
            sizes: self.size,
            partitions: self.partitions,
            pace: self.pace.of_each(self.partitions)?,
            durable: self.durable.clone(),
            big_bytes: self.beside,
            big_every_ms: self.beside_every_ms,
            log_memory_bytes: self.log_memory,
            preload: self.preload.clone(),
            trouble: match (self.stop_follower, self.slow_callback) {
                (true, _) => Trouble::StoppedFollower,
                (_, true) => Trouble::SlowCallback,
                _ => Trouble::None,
            },
            seconds: self.seconds,
            warmup: self.warmup,
        })
    }
}

impl PaceOptions {
    fn of_each(&self, partitions: u32) -> Result<Pace, String> {
        if self.idle {
            return Ok(Pace::Idle);
        }
        if let Some(rate) = self.rate {
            return Ok(Pace::Open { rate });
        }
        let shared = self.outstanding_in_all.map(|in_all| in_all / u64::from(partitions));
        match shared.or(self.outstanding).unwrap_or(1) {
            0 => Err("--outstanding-in-all takes at least one for each partition".into()),
            outstanding => Ok(Pace::Closed { outstanding }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::{Command, Line};
    use clap::Parser;

    fn options(line: &str) -> Result<RunOptions, String> {
        let words = ["mako-raft-bench", "run"].into_iter().chain(line.split_whitespace());
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        let Command::Run(options) = line.command else { panic!("{line:?}") };
        Ok(options)
    }

    fn cell(line: &str) -> Result<Cell, String> {
        options(line)?.cell()
    }

    #[test]
    fn grouping_is_accepted_and_warns_if_it_asks_for_several_groups() {
        for (line, warns) in [("--grouping shard", false), ("--grouping partition", true)] {
            assert_eq!(cell(line), Ok(Cell::default()), "{line}");
            assert_eq!(options(line).unwrap().warning().is_some(), warns, "{line}");
        }
    }

    #[test]
    fn without_options_it_is_the_default_cell() {
        assert_eq!(cell(""), Ok(Cell::default()));
    }

    #[test]
    fn outstanding_in_all_is_shared_by_the_partitions() {
        let cell = cell("--partitions 64 --outstanding-in-all 1024 --size 100").unwrap();
        assert_eq!(cell.pace, Pace::Closed { outstanding: 16 });
    }

    #[test]
    fn the_last_word_on_the_disk_and_on_the_trouble_counts() {
        assert_eq!(cell("--durable d --memory").unwrap().durable, None);
        assert_eq!(cell("--memory --durable d").unwrap().durable, Some("d".into()));
        let trouble = cell("--partitions 2 --stop-follower --slow-callback").unwrap().trouble;
        assert_eq!(trouble, Trouble::SlowCallback);
    }

    #[test]
    fn a_cell_has_one_pace_that_submits_something() {
        for two in ["--rate 5 --outstanding-in-all 64", "--outstanding 1 --idle"] {
            assert!(cell(two).unwrap_err().contains("cannot be used with"), "{two}");
        }
        assert!(cell("--outstanding 0").unwrap_err().contains("--outstanding <N>"));
        assert!(cell("--partitions 64 --outstanding-in-all 63")
            .unwrap_err()
            .contains("at least one"));
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (line, named) in [
            ("--grouping both", "shard, partition"),
            ("--siez 3", "'--siez'"),
            ("--size 3", "at least 16 bytes, not \"3\""),
            ("--rate fast", "'fast'"),
            ("--rate -1", "more than 0"),
            ("--beside 50000000", "second partition"),
            ("--partitions 2 --beside 3", "at least 16 bytes"),
            ("--slow-callback", "second partition"),
            ("--beside-every-ms 10", "--beside <BYTES>"),
            ("--partitions", "a value is required"),
            ("--partitions 1001", "1..=1000"),
            ("--preload /no/such.so", "/no/such.so"),
            ("--node /no/such", "no such file"),
            ("--node Cargo.toml", "is not executable"),
        ] {
            let error = cell(line).unwrap_err();
            assert!(error.contains(named), "{line}: {error}");
        }
    }
}
