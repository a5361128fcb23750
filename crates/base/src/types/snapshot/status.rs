//! The snapshot figures of the status and the metrics.

use crate::types::ids::{LogIndex, ProcessId, Term};
use crate::types::status::words;

use super::DatabaseState;

/// One replica's database and snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// For a host without snapshots, `Diverged` only if a log was lost or silently dropped.
    pub database: DatabaseState,
    /// What the operator has to do, if the replica cannot recover or compact by itself.
    pub advice: Option<&'static str>,
    /// Why the host did not load the last snapshot, for as long as it needs one.
    pub load_error: Option<String>,
    /// The verified snapshot that this replica holds.
    pub stored: Option<StoredSnapshot>,
    /// The operations in progress.
    pub progress: Vec<Progress>,
    /// The replay, while the host is too far behind to take over.
    pub replay: Option<ReplayProgress>,
    /// Committed entries that wait for a save or a load, or for the replay after it.
    pub backlog_entries: u64,
    /// The size of the entries in the spill file.
    pub spilled_bytes: u64,
    /// The connected replicas, including this one, that can save a snapshot or serve a usable one.
    pub sources: usize,
    /// The last term in which the host executed on this database.
    pub executed_in: Option<Term>,
    /// The committed entry at which the leader's log contradicts this replica's.
    pub conflict: Option<LogIndex>,
    /// The state of the operator's last snapshot command.
    pub request: RequestState,
    /// Totals since the start of the process.
    pub counters: SnapshotCounters,
}

impl SnapshotStatus {
    /// The state of one caller's request, made after the status `before` with this commit index.
    /// Later callers keep [`SnapshotStatus::request`] running, and must not make this one wait.
    pub fn answer(&self, before: &Self, commit: LogIndex) -> RequestState {
        // A snapshot that was already there counts only once the request has verified it.
        let old = before.stored.map(|stored| stored.index);
        match self.stored {
            Some(new) if Some(new.index) > old && new.index >= commit => {
                RequestState::Done(new.index, new.bytes)
            }
            _ => self.request.clone(),
        }
    }
}

/// A summary of the current snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    /// The last entry that it includes.
    pub index: LogIndex,
    /// Its size.
    pub bytes: u64,
    /// The time since this process stored it, or found it at its start.
    pub age_ms: u64,
}

/// A kind of snapshot operation. `Display` gives the word used in the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The host writes a snapshot.
    Saving,
    /// A snapshot arrives from a peer.
    Fetching,
    /// A snapshot is sent to a peer.
    Sending,
    /// The host reads a snapshot.
    Loading,
}

words!(Activity {
    Saving => "saving",
    Fetching => "fetching",
    Sending => "sending",
    Loading => "loading",
});

/// An operation in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The kind of operation.
    pub activity: Activity,
    /// The receiver when sending, and otherwise the source, which may be this process.
    pub process: ProcessId,
    /// The bytes done so far.
    pub bytes: u64,
    /// The size of the snapshot, if known.
    pub total_bytes: Option<u64>,
    /// The time since the operation began.
    pub elapsed_ms: u64,
}

impl Progress {
    /// The average rate so far.
    pub fn bytes_per_s(&self) -> u64 {
        self.bytes.saturating_mul(1_000) / self.elapsed_ms.max(1)
    }

    /// The time for the remaining bytes at that rate, if there are any and both are known.
    pub fn remaining_ms(&self) -> Option<u64> {
        let bytes = self.total_bytes?.checked_sub(self.bytes).filter(|&bytes| bytes > 0)?;
        bytes.saturating_mul(1_000).checked_div(self.bytes_per_s())
    }
}

/// The committed entries that a host has yet to apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplayProgress {
    /// The host has applied the entries up to this one.
    pub index: LogIndex,
    /// The last entry that is known to be committed.
    pub end: LogIndex,
    /// The estimated time for the entries in between.
    pub remaining_ms: u64,
}

impl ReplayProgress {
    /// The entry that the host will be applying after this time.
    pub fn index_after(&self, ms: u64) -> LogIndex {
        let entries = self.end.0.saturating_sub(self.index.0);
        let done = entries.saturating_mul(ms).div_ceil(self.remaining_ms.max(1));
        LogIndex(self.index.0 + done.min(entries))
    }
}

/// The state of an operator's snapshot command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RequestState {
    /// No command was given.
    #[default]
    None,
    /// It is in progress.
    Running,
    /// This replica has stored a snapshot with this index and size.
    Done(LogIndex, u64),
    /// It has failed for this reason.
    Failed(String),
}

/// Totals since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotCounters {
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
    pub last_save_ms: u64,
    /// The duration of the last completed fetch.
    pub last_fetch_ms: u64,
    /// The duration of the last completed load.
    pub last_load_ms: u64,
}

/// A replica that keeps the leader from committing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The replica, which may be the leader itself.
    pub process: ProcessId,
    /// A phrase that follows its name, such as "is not connected".
    pub reason: &'static str,
}
