//! What the host declares about its database, and what the library concludes.

use crate::types::ids::PartitionId;
use crate::types::status::words;

/// What the host does with executed transactions when it steps down (`raft.on_step_down`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnStepDown {
    /// The host promises nothing.
    #[default]
    Unknown,
    /// It takes back every transaction whose log was not accepted.
    Undo,
    /// When the step-down callback returns, its workers have stopped and dropped their batches.
    Reload,
    /// Its save callbacks write committed state only.
    SavesAsLeader,
}

/// Whether logs are delivered while the host writes a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SaveMode {
    /// Delivery stops until the save callbacks have returned.
    #[default]
    Blocking,
    /// Delivery stops only while the host captures a point, which it then writes on another thread.
    Captured,
    /// The host reads its live database on another thread. After a load, the logs since the start
    /// of the scan are delivered again, so applying them must be idempotent.
    LiveScan,
}

/// The host's snapshot callbacks and declarations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostProfile {
    /// The partitions with save and load callbacks, ascending. Empty for a host without snapshots.
    pub partitions: Vec<PartitionId>,
    /// How they save. It does not change while there are such partitions.
    pub save_mode: SaveMode,
    /// The declaration. With a pause callback, `Unknown` counts as `Reload`.
    pub on_step_down: OnStepDown,
    /// The host has a pause/resume callback.
    pub can_pause: bool,
    /// The host has a digest callback.
    pub has_digest: bool,
    /// The host changes its database only when a committed log is delivered.
    pub applies_after_commit: bool,
    /// The host has declared that it executes first, even if `on_step_down` is `Unknown`.
    pub has_declared: bool,
    /// Early logs are refused as soon as another leader is known, instead of being kept for a while.
    pub follows_at_once: bool,
    /// The host gives its logs timestamps, and has start and stop callbacks. This implies
    /// `can_pause` and `OnStepDown::Reload`, and never changes.
    pub uses_watermark: bool,
}

/// How the host learned that a log was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The submit function returned "not leader".
    NotLeader,
    /// It returned another error.
    Error,
    /// The host did not learn of it, because the function has no result.
    Dropped,
}

/// The state of the host's database. `Display` gives the word used in the status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DatabaseState {
    /// It holds exactly the delivered logs.
    #[default]
    Clean,
    /// The host has led or submitted, so it may hold transactions that are not in the log.
    Speculative,
    /// One of its logs was lost or refused, or a check has found it to be wrong.
    Diverged,
    /// It lacks logs: the replica is a witness.
    Missing,
    /// A snapshot is being installed, or the entries after it are being replayed.
    Loading,
}

impl DatabaseState {
    /// Every state, in the order of declaration.
    pub const ALL: [Self; 5] =
        [Self::Clean, Self::Speculative, Self::Diverged, Self::Missing, Self::Loading];
}

words!(DatabaseState {
    Clean => "clean",
    Speculative => "speculative",
    Diverged => "diverged",
    Missing => "missing",
    Loading => "loading",
});
