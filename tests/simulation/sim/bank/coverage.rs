//! Counts that show which situations the runs have reached.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Situation {
    Election,
    Takeover,
    TakeoverInARow,
    Start,
    Pause,
    Retirement,
    DroppedLog,
    SplitLog,
    CutFragments,
    Promise,
    Note,
    Refusal,
    Spilled,
    HeldFull,
    Save,
    ReplayDuringScan,
    CancelledScan,
    DependentSnapshot,
    Load,
    Hash,
    EqualCheck,
    Read,
    CrashInTakeover,
    CrashInStop,
    CrashInSave,
    ShardRestart,
    ForcedCluster,
    RestoredTakeover,
    RestoredSnapshot,
    MemberChange,
    Upgrade,
    OldHostLeads,
    EarlyPromise,
    RefusalInLateStop,
    // The rest are rare, and have their own tests.
    Overflow,
    SoleVoterReloads,
    LateStop,
    Adoption,
    LastSourceLost,
    Outvoting,
    UndecidedCheck,
    UnprovenAgreement,
    PromiseTested,
    LaggingLeader,
    RetriedLog,
    ShortLog,
    // These need a host that can undo.
    Undo,
    UndoneTransfers,
    FailedUndo,
    CleanAfterUndo,
    StartAfterUndo,
    CrashInUndo,
    TakeoverInUndo,
    // These need a cluster.
    CrossShardTransfer,
    FailedCall,
    FencedCall,
    WorkerWoken,
    StopAwaitsHelper,
    EpochEnded,
    Seal,
    PlannedSeal,
    FaultInEpochChange,
    RegionLost,
    ClusterRestored,
    LossAccepted,
    HostFormat,
    HostFormatHeldBack,
}

const NAMES: [&str; 67] = [
    "elections",
    "takeovers",
    "takeovers directly after another",
    "starts of execution",
    "stops for a pause",
    "stops for a shutdown",
    "logs dropped at a cut",
    "logs split by a cut",
    "fragmented logs above a cut",
    "promises",
    "logs without a timestamp",
    "refusals",
    "ticks with spilled held logs",
    "ticks with full held logs",
    "saves begun",
    "replays during a scan",
    "cancelled scans",
    "stored snapshots that need later entries",
    "loads begun",
    "digests begun",
    "checks that agreed",
    "read barriers",
    "crashes during a takeover",
    "crashes during a clean stop",
    "crashes during a save",
    "restarts of the shard",
    "forced clusters",
    "restores with a takeover after logs",
    "restores with a snapshot",
    "changes of members",
    "upgrades",
    "leaderships of a host without a watermark",
    "promises before a start callback",
    "refusals in a late stop callback",
    "databases given up for held logs",
    "reloads of a sole voter",
    "leaderships given up for held logs",
    "adoptions",
    "losses of the last snapshot source",
    "checks that outvoted a replica",
    "checks that outvoted nobody",
    "checks in which only wrong databases agreed",
    "losses at exit status 0",
    "elections of a lagging replica",
    "retries of a refused log",
    "logs that were cut short",
    "undos begun",
    "undos that removed transfers",
    "undos that failed",
    "ticks of a database that an undo has made clean",
    "starts after an undo",
    "crashes during an undo",
    "further takeovers before an undo has ended",
    "transfers across shards",
    "failed calls",
    "calls refused for their epoch",
    "stops that woke a worker",
    "steps of a stop that waited for a helper",
    "hosts that left an epoch",
    "seals reported",
    "planned seals reported",
    "faults during a change of epoch",
    "losses of a region",
    "restores of a cluster",
    "accepted losses",
    "ticks with a host format above 0",
    "ticks with a host format that a level holds back",
];

/// How often each [`Situation`] has occurred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Coverage([u64; NAMES.len()]);

impl Default for Coverage {
    fn default() -> Self {
        Self([0; NAMES.len()])
    }
}

impl Coverage {
    pub fn count(&mut self, situation: Situation) {
        self.0[situation as usize] += 1;
    }

    pub fn count_if(&mut self, has_occurred: bool, situation: Situation) {
        self.0[situation as usize] += u64::from(has_occurred);
    }

    pub fn of(&self, situation: Situation) -> u64 {
        self.0[situation as usize]
    }

    pub fn add(&mut self, other: &Self) {
        for (total, count) in self.0.iter_mut().zip(other.0) {
            *total += count;
        }
    }

    /// All but the rare situations have occurred.
    pub fn is_complete(&self) -> bool {
        !self.0[..Situation::Overflow as usize].contains(&0)
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.0.iter().zip(NAMES).map(|(count, name)| format!("{count} {name}"));
        f.write_str(&counts.collect::<Vec<_>>().join(", "))
    }
}
