//! What the runs have reached: counts of events, and pairs of features and faults.

use std::collections::BTreeMap;
use std::fmt;

use super::faults::Fault;
use super::plan::{Feature, Profile, Request};
use super::table::{Listed, Set};

table! {
    /// An event that is counted. A fault can wait for the next one, and strike at that moment.
    pub enum Count {
        Tick "ticks",
        Turn "turns",
        Incarnation "incarnations",
        Strike "faults",
        Accepted "logs accepted",
        Delivered "logs delivered",
        Lost "logs lost",
        LostEarly "logs lost that were submitted before an election",
        Compressed "entries compressed",
        Election "elections",
        Announcement "announcements",
        Takeover "takeovers",
        TakeoverInARow "takeovers directly after another",
        Start "starts of execution",
        Pause "pauses",
        Retirement "stops for a shutdown",
        DroppedLog "logs dropped at a cut",
        SplitLog "logs split by a cut",
        CutFragments "fragmented logs above a cut",
        Promise "promises",
        EarlyPromise "promises before a start callback",
        Note "logs without a timestamp",
        Refusal "refusals",
        StandingQueue "standing queues",
        RefusalInLateStop "refusals in a late stop callback",
        Spilled "turns with spilled held logs",
        HeldFull "turns with full held logs",
        Overflow "databases given up for held logs",
        LateStop "leaderships given up for held logs",
        Save "saves",
        PacedWrite "paced writes of saves",
        Load "loads",
        Reload "loads over a host's own logs",
        Hash "digests",
        FailedCallback "failed saves and loads",
        DamageFound "damaged snapshots found",
        LastResort "last-resort saves",
        Candidate "snapshots stored for an adoption",
        Adoption "adoptions",
        LastSourceLost "losses of the last snapshot source",
        Compaction "compactions on disk",
        ReplaySkipped "restarts that skipped the replay",
        ReplaySave "saves that shorten a replay",
        Shortcut "loads instead of a replay",
        ReplayDuringScan "replays during a scan",
        CancelledScan "cancelled scans",
        DependentSnapshot "snapshots that need later entries",
        SoleVoterReloads "reloads of a sole voter",
        Read "read barriers",
        ConfirmedCommit "commit indexes confirmed for a backup",
        EqualCheck "checks that agreed",
        Outvoting "checks that outvoted a replica",
        UndecidedCheck "checks that outvoted nobody",
        CrashInSave "crashes during a save",
        CrashInUndo "crashes during an undo",
        Forgotten "restarts without acknowledged entries",
        Undo "undos",
        UndoneTransfers "undos that removed transfers",
        FailedUndo "failed undos",
        CleanAfterUndo "turns of a database that an undo has made clean",
        StartAfterUndo "starts after an undo",
        TakeoverInUndo "further takeovers before an undo has ended",
        OldHostLeads "leaderships of a host without a watermark",
        HostFormat "turns with a host format above 0",
        Upgrade "upgrades",
        Addition "added members",
        Move "moved members",
        Removal "removed members",
        ConcurrentChange "requests during an unfinished change",
        ForcedCluster "forced clusters",
        RestoredLeader "restored lineages with a leader",
        RestoredTakeover "restores with a takeover after logs",
        RestoredSnapshot "restores with a snapshot",
        Init "lineages created by init",
        TwoLeaders "first leaders beside another lineage's",
        Halt "halted lineages",
        LiftedHalt "lifted halts",
        Renumbering "ids taken from a member table",
        ReplacedMachineStarted "starts of replaced machines",
        EmptyBesideVoter "empty starts within reach of a voter",
        EmptyBesideOtherFiles "empty starts beside a voter with other files",
        EmptyBesideOtherName "empty starts beside a voter with another name",
        NameGained "named starts beside a voter without a name",
        CrossShardTransfer "transfers across shards",
        FailedCall "failed calls",
        FencedCall "calls refused for their epoch",
        WorkerWoken "stops that woke a worker",
        StopAwaitsHelper "steps of a stop that waited for a helper",
        EpochEnded "hosts that left an epoch",
        Seal "seals",
        PlannedSeal "planned seals",
        FaultInEpochChange "faults during a change of epoch",
        Import "imports of a host's files",
        BatchEnded "ends of a host's batch",
        ClusterRestored "restores of a cluster",
        ClusterCutShortened "shards that a restore to a time has cut short",
        PositionCompared "positions of a restore compared with a snapshot",
        LossAccepted "accepted losses",
        PromiseTested "replicas taken away with permission",
        CoreTested "working cores that served",
        LossWatched "losses that were not hidden",
        ForkBesideLeader "old copies that led beside a running leader",
        ForkDecided "forks that the changed members won",
        ForkUndecided "forks that were left to the operator",
        HistoryResumed "excluded replicas that were resumed",
    }
}

/// What one run or many have done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    counts: [u64; Count::ALL.len()],
    /// Summed over the shards.
    pub simulated_ms: u64,
}

impl Default for Coverage {
    fn default() -> Self {
        Self { counts: [0; Count::ALL.len()], simulated_ms: 0 }
    }
}

impl Coverage {
    pub fn count(&mut self, event: Count) {
        self.count_many(event, 1);
    }

    pub fn count_if(&mut self, has_occurred: bool, event: Count) {
        self.count_many(event, has_occurred.into());
    }

    pub fn count_many(&mut self, event: Count, count: u64) {
        self.counts[event.index()] += count;
    }

    pub fn of(&self, event: Count) -> u64 {
        self.counts[event.index()]
    }

    pub fn add(&mut self, other: &Self) {
        self.simulated_ms += other.simulated_ms;
        for (total, count) in self.counts.iter_mut().zip(other.counts) {
            *total += count;
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} simulated seconds", self.simulated_ms / 1_000)?;
        let mut reached = Count::ALL.iter().filter(|&&it| self.of(it) > 0);
        reached.try_for_each(|&it| write!(f, ", {} {}", self.of(it), it.name()))
    }
}

/// For each feature and fault, those that it has met in one run. A fault counts only if it has struck.
#[derive(Default)]
pub struct Pairs(BTreeMap<&'static str, (Set<Feature>, Set<Fault>)>);

impl Pairs {
    pub fn add(&mut self, features: Set<Feature>, faults: Set<Fault>) {
        for name in features.names().chain(faults.names()) {
            let met = self.0.entry(name).or_default();
            *met = (met.0.union(features), met.1.union(faults));
        }
    }

    /// All pairs that the rules of the features and faults allow.
    pub fn possible() -> Self {
        let mut pairs = Self::default();
        for seed in 0..3_000 {
            let mut request = Request::new(seed, Profile::Default);
            request.with.faults = Set::of(Fault::ALL);
            for &feature in Feature::ALL {
                request.with.features.set(feature, feature.random(!seed).chance(300));
            }
            let (features, faults) = request.draw();
            pairs.add(features, faults);
        }
        pairs
    }

    pub fn all(&self) -> impl Iterator<Item = (&'static str, &'static str)> + '_ {
        let pairs = self.0.iter().flat_map(|(&one, met)| {
            met.0.names().chain(met.1.names()).map(move |other| (one, other))
        });
        pairs.filter(|(one, other)| one < other)
    }

    pub fn has(&self, (one, other): (&str, &str)) -> bool {
        self.0.get(one).is_some_and(|met| met.0.names().chain(met.1.names()).any(|it| it == other))
    }
}
