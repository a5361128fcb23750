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
        /// The message size
        #[arg(value_parser = value_parser!(u32).range(1..))]
        bytes: u32,
    },
    /// Quorum round trips through threads like the library's: submitter, event loop, receivers and
    /// apply thread
    Hops {
        /// The message size
        #[arg(value_parser = value_parser!(u32).range(1..))]
        bytes: u32,
    },
    /// The bandwidth of sending 1 MiB blocks to two receivers
    Bandwidth,
    /// The bandwidth when cycling through 256 MiB of memory, like a full Raft log
    Kept,
    /// The bandwidth with newly allocated memory, like a growing Raft log
    Fresh,
    /// The latency of pwrite and fdatasync
    Fsync {
        /// The directory for the test file
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// The size of each write
        #[arg(value_parser = value_parser!(u32).range(1..))]
        bytes: u32,
    },
    /// The cost of waking the threads of N partitions once
    Threads {
        /// The number of partitions, each with four threads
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
