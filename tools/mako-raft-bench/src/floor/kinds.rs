//! `floor`: one floor by itself.

use std::path::PathBuf;

use clap::{value_parser, Subcommand};

use crate::figures::text;

use super::{bandwidth, fsync, hops, latency, threads, Memory, FRESH_SECONDS};

const SECONDS: f64 = 2.0;

/// A floor, with what it takes.
#[derive(Clone, Debug, Subcommand)]
pub enum FloorKind {
    /// Quorum round trips without Raft
    Latency {
        /// Of a message
        #[arg(value_parser = value_parser!(u32).range(1..))]
        bytes: u32,
    },
    /// The same through the library's threads: submitter, event loop, receivers, apply thread
    Hops {
        /// Of a message
        #[arg(value_parser = value_parser!(u32).range(1..))]
        bytes: u32,
    },
    /// Blocks of 1 MiB to two receivers
    Bandwidth,
    /// The same out of and into 256 MiB in turn, as a log has it
    Kept,
    /// The same out of and into memory that was never used, as a growing log has it
    Fresh,
    /// pwrite and fdatasync
    Fsync {
        /// Where the file goes
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Of a write
        #[arg(value_parser = value_parser!(u32).range(1..))]
        bytes: u32,
    },
    /// The wake-ups of a round of N partitions' threads
    Threads {
        /// Four threads each
        #[arg(value_name = "N", value_parser = value_parser!(u32).range(1..))]
        partitions: u32,
    },
}

/// Measures one for two seconds at most.
///
/// # Errors
/// The system refuses what it needs.
pub fn print(kind: &FloorKind) -> Result<(), String> {
    let (name, floor) = match kind {
        FloorKind::Latency { bytes } => ("latency", latency(*bytes as usize, None, SECONDS)?),
        FloorKind::Hops { bytes } => ("hops", hops(*bytes as usize, SECONDS)?),
        FloorKind::Bandwidth => ("bandwidth", bandwidth(Memory::Cached, SECONDS)?),
        FloorKind::Kept => ("bandwidth", bandwidth(Memory::Reused, SECONDS)?),
        FloorKind::Fresh => ("bandwidth", bandwidth(Memory::Fresh, FRESH_SECONDS)?),
        FloorKind::Fsync { directory, bytes } => {
            ("fsync", fsync(directory, *bytes as usize, 1, SECONDS)?)
        }
        FloorKind::Threads { partitions } => ("threads", threads(*partitions as usize, SECONDS)?),
    };
    let ns = |ns: u64| text::time(ns as f64);
    let (p50, p99) = (ns(floor.latency.p50), ns(floor.latency.p99));
    let per_s = floor.latency.count as f64 / SECONDS;
    say!("floor {name}: p50 {p50}, p99 {p99}; {per_s:.0}/s, {:.1} MB/s", floor.mb_per_s);
    Ok(())
}
