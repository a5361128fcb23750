//! What a replica tells its notifier, and what it hears back. `host/` produces and consumes both.

/// Numbers the pauses of one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PauseId(pub(super) u64);

/// The number of gains and losses of leadership so far. It is odd while the host should lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Changes(pub(super) u64);

impl Changes {
    /// The last change was a gain.
    pub fn leads(self) -> bool {
        self.0 % 2 == 1
    }
}

/// The host must remove the transactions of one leadership that a takeover has dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UndoRequest {
    /// The gain with which that leadership began.
    pub leadership: Changes,
    /// The transactions up to this timestamp stay.
    pub cut: u64,
}

/// What the host should be doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Directive {
    /// Whether it should lead, and how often that has changed.
    pub changes: Changes,
    /// Its first leadership was also the first of the shard.
    pub is_first_leader: bool,
    /// It must not execute. A pause is never withdrawn before its report has reached the replica,
    /// which by then knows the fate of the last batches.
    pub pause: Option<PauseId>,
    /// It is set only after the step-down has been reported, and until its own report has arrived.
    pub undo: Option<UndoRequest>,
    /// The cluster epoch that it executes. It is 0 for a single shard.
    pub epoch: u64,
    /// It leads, but must not execute until the other shards do.
    pub awaits_cluster: bool,
    /// The highest timestamp that the replica knew when the other fields last changed.
    pub after: u64,
}

impl Directive {
    /// For unit tests, including those of the runtime.
    pub fn after_changes(changes: u64, pause: Option<u64>) -> Self {
        Self { changes: Changes(changes), pause: pause.map(PauseId), ..Self::default() }
    }
}

/// A result for the replica. Logs that were accepted or refused before it must be reported first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostReport {
    /// The first start callback of this leadership has returned.
    Started(Changes),
    /// The host has stopped executing, and has submitted everything that it executed.
    Paused(PauseId),
    /// The host cannot be paused, because it has stepped down, is being shut down or has removed
    /// its callback.
    NotPaused(PauseId),
    /// The host has handled a loss of leadership. Reported once for each.
    SteppedDown,
    /// The database has no transaction above the cut any more.
    Undone,
    /// The undo callback has failed, so the database may have some of them.
    NotUndone,
}
