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

/// When a host executes its transactions, and how it can be stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostKind {
    /// It changes its database only when a committed log is delivered.
    AfterCommit,
    /// It executes a transaction before it submits the log.
    ExecutesFirst {
        /// What it does when it steps down.
        on_step_down: OnStepDown,
        /// It has a pause and a resume callback.
        can_pause: bool,
    },
    /// It executes first, gives its logs timestamps, and has start and stop callbacks. A host of
    /// this kind never changes to another.
    WithWatermark,
}

/// A host that declares nothing is assumed to execute first.
impl Default for HostKind {
    fn default() -> Self {
        Self::declared(OnStepDown::Unknown, false)
    }
}

impl HostKind {
    /// The kind of a host without a watermark. A pause callback alone implies `Reload`.
    pub fn declared(on_step_down: OnStepDown, can_pause: bool) -> Self {
        match (on_step_down, can_pause) {
            (OnStepDown::Unknown, true) => Self::declared(OnStepDown::Reload, true),
            _ => Self::ExecutesFirst { on_step_down, can_pause },
        }
    }

    /// What it does with executed transactions when it steps down.
    pub fn on_step_down(self) -> OnStepDown {
        match self {
            Self::AfterCommit => OnStepDown::SavesAsLeader,
            Self::ExecutesFirst { on_step_down, .. } => on_step_down,
            Self::WithWatermark => OnStepDown::Reload,
        }
    }

    /// The library can stop its workers while it leads.
    pub fn can_pause(self) -> bool {
        matches!(self, Self::ExecutesFirst { can_pause: true, .. } | Self::WithWatermark)
    }

    /// It executes a transaction before it submits the log.
    pub fn executes_first(self) -> bool {
        matches!(self, Self::ExecutesFirst { .. } | Self::WithWatermark)
    }
}

/// The highest timestamps that the hosts of a shard can handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampLimits {
    /// That of this host, which it reports to the other members.
    pub own: u64,
    /// That of a member which has reported none, such as one with an earlier version of the host.
    pub unreported: u64,
}

/// The host's callbacks and declarations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostProfile {
    /// The partitions with save and load callbacks, ascending. Empty for a host without snapshots.
    pub partitions: Vec<PartitionId>,
    /// How they save. It does not change while there are such partitions.
    pub save_mode: SaveMode,
    /// When it executes.
    pub kind: HostKind,
    /// The host has a digest callback.
    pub has_digest: bool,
    /// The host has a watermark and an undo callback.
    pub has_undo: bool,
    /// `None` if its timestamps do not run out.
    pub timestamp_limits: Option<TimestampLimits>,
    /// The newest format of its own logs and snapshots that it can read, or 0.
    pub format: u32,
    /// Early logs are refused as soon as another leader is known, instead of being kept for a while.
    pub follows_at_once: bool,
    /// Only the designated process executes, and only on a database that began empty.
    pub has_sole_executor: bool,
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
