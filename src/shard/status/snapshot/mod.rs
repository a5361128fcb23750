//! The database state, the snapshots and the stalls of a replica, in each format of the endpoint.
//!
//! [`SnapshotReport`] holds the facts. `text.rs`, `json.rs`, `html.rs` and `metrics.rs` each render
//! one format from it.

pub(super) mod html;
pub(super) mod json;
pub(super) mod metrics;
#[cfg(test)]
mod tests;
pub(in crate::shard) mod text;

use crate::config::Topology;
use crate::ids::ProcessId;
use crate::replica::output::Status;
use crate::types::snapshot::{Activity, DatabaseState, Progress, SnapshotStatus};

/// The snapshot figures of one replica, with process ids resolved to names.
pub(in crate::shard) struct SnapshotReport<'a> {
    status: &'a SnapshotStatus,
    operations: Vec<Operation<'a>>,
    stalls: Vec<NamedStall<'a>>,
}

impl<'a> SnapshotReport<'a> {
    pub fn new(status: &'a Status, topology: &'a Topology) -> Self {
        Self::with_names(status, |process| topology.name_of(process))
    }

    fn with_names(status: &'a Status, name: impl Fn(ProcessId) -> &'a str) -> Self {
        let operations = status.snapshot.progress.iter();
        let operations =
            operations.map(|&progress| Operation { progress, process: name(progress.process) });
        let stalls = status.stalls.iter();
        let stalls =
            stalls.map(|stall| NamedStall { process: name(stall.process), reason: stall.reason });
        Self {
            status: &status.snapshot,
            operations: operations.collect(),
            stalls: stalls.collect(),
        }
    }

    /// The conditions that need the operator's attention, one sentence each.
    pub(super) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for stall in &self.stalls {
            problems.push(format!("Commits have stalled: {} {}.", stall.process, stall.reason));
        }
        if self.status.database == DatabaseState::Diverged {
            problems.push("This replica's database has diverged from the log.".to_owned());
        }
        problems.extend(self.status.advice.map(|advice| format!("Action needed: {advice}.")));
        problems
    }
}

struct NamedStall<'a> {
    process: &'a str,
    reason: &'static str,
}

struct Operation<'a> {
    progress: Progress,
    process: &'a str,
}

impl Operation<'_> {
    /// For example, "fetching a snapshot from p1: 250.0 MB of 1.0 GB at 50.0 MB/s".
    fn description(&self) -> String {
        let Self { progress, process } = self;
        let peer = match progress.activity {
            Activity::Saving => String::new(),
            Activity::Fetching | Activity::Loading => format!(" from {process}"),
            Activity::Sending => format!(" to {process}"),
        };
        let total = progress.total_bytes.map(|total| format!(" of {}", human_size(total)));
        format!(
            "{} a snapshot{peer}: {}{} at {}/s",
            progress.activity,
            human_size(progress.bytes),
            total.unwrap_or_default(),
            human_size(progress.bytes_per_s())
        )
    }
}

/// A size in decimal units, such as "1.5 MB".
pub fn human_size(bytes: u64) -> String {
    // The limits are the sizes that would be rounded to 1000.0 of the smaller unit.
    match bytes {
        0..1_000 => format!("{bytes} B"),
        1_000..999_950 => format!("{:.1} kB", bytes as f64 / 1e3),
        999_950..999_950_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

/// An age in whole seconds, minutes, hours or days, such as "5 min".
pub fn human_age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

fn seconds(milliseconds: u64) -> f64 {
    milliseconds as f64 / 1e3
}
