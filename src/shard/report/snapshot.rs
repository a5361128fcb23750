//! The snapshots of a replica.

use serde::{Deserialize, Serialize};

use crate::types::snapshot::Activity;
use crate::types::status::{words, Word};

/// The stored snapshot of a replica, and its operations on snapshots.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Snapshot {
    /// What the operator has to do, if the replica cannot recover or compact by itself.
    pub advice: Option<String>,
    /// Why the host did not load the last snapshot, for as long as it needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_error: Option<String>,
    /// The verified snapshot that it holds.
    pub stored: Option<Stored>,
    /// The operations in progress.
    pub progress: Vec<Operation>,
    /// The replay, while its host is too far behind to take over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
    /// The committed entries that wait for a save or a load, or for the replay after it.
    pub backlog_entries: u64,
    /// The size of the entries in the spill file.
    pub spilled_bytes: u64,
    /// The connected replicas, including this one, that can save or serve a snapshot.
    pub sources: usize,
    /// The last term in which its host executed as the leader, unless it has loaded a snapshot since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub executed_in_term: Option<u64>,
    /// The committed entry at which the leader's log contradicts this replica's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conflict_index: Option<u64>,
    /// The last request for a snapshot.
    pub request: Request,
    /// The totals since the start of the replica.
    pub counters: SnapshotTotals,
}

/// A stored snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Stored {
    /// The last entry that it includes.
    pub index: u64,
    /// Its size.
    pub bytes: u64,
    /// The time since this process stored it, or found it at its start.
    pub age_seconds: f64,
}

/// A snapshot operation in progress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Operation {
    /// The kind of operation.
    pub activity: Word<Activity>,
    /// The receiver when sending, and otherwise the source.
    pub process: String,
    /// The bytes done so far.
    pub bytes: u64,
    /// The size of the snapshot, if it is known.
    pub total_bytes: Option<u64>,
    /// The average rate so far.
    pub bytes_per_second: u64,
    /// The time since it began.
    pub elapsed_seconds: f64,
    /// The time for the remaining bytes at the average rate, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remaining_seconds: Option<f64>,
    /// A summary for the operator.
    pub description: String,
}

/// The committed entries that a host has yet to apply.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Replay {
    /// The host has applied the entries up to this one.
    pub index: u64,
    /// The last entry that is known to be committed.
    pub end_index: u64,
    /// The estimated time for the entries in between, without those that are committed meanwhile.
    pub remaining_seconds: f64,
    /// A summary for the operator.
    pub description: String,
}

/// A request for a snapshot, from the operator or the host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Request {
    /// How far it has come.
    pub state: Word<RequestPhase>,
    /// If it is done: the last entry in the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// If it is done: the size of the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// If it has failed: why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// How far a request for a snapshot has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestPhase {
    /// There has been no request since the start of the replica.
    None,
    /// It is in progress.
    Running,
    /// The replica has stored the snapshot.
    Done,
    /// It has ended without a snapshot.
    Failed,
}

words!(RequestPhase {
    None => "none",
    Running => "running",
    Done => "done",
    Failed => "failed",
});

/// The snapshot operations since the start of the replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SnapshotTotals {
    /// Completed saves.
    pub saves: u64,
    /// Completed fetches.
    pub fetches: u64,
    /// Completed loads.
    pub loads: u64,
    /// Saves that failed or were invalidated.
    pub failed_saves: u64,
    /// Fetches that were abandoned.
    pub failed_fetches: u64,
    /// Loads that failed or were abandoned.
    pub failed_loads: u64,
    /// Stored snapshots that were found to be damaged.
    pub damaged: u64,
    /// The duration of the last completed save.
    pub last_save_seconds: f64,
    /// The duration of the last completed fetch.
    pub last_fetch_seconds: f64,
    /// The duration of the last completed load.
    pub last_load_seconds: f64,
}
