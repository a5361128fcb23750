//! What a seed stands for. Each seed turns every feature and every kind of fault on or off.
//!
//! - `features.rs`: what the shards and their hosts are like
//! - `profiles.rs`: named sets of weights for the features and the faults

mod features;
mod profiles;

use mako_raft::ids::{PartitionId, ProcessId};
use mako_raft::replica::{Limits, Timing};
use mako_raft::types::snapshot::{OnStepDown, SaveMode};

use super::faults::Fault;
use super::host::Mistake;
use super::random::Random;
use super::table::{Listed, Set};
pub use features::Feature;
pub use profiles::Profile;

/// Not 0, so that a position cannot be mistaken for a partition.
const FIRST_PARTITION: u32 = 3;
/// No Raft log or backlog of a run reaches this size.
pub const AMPLE_BYTES: usize = 1 << 30;

pub fn partition_id(position: usize) -> PartitionId {
    PartitionId(FIRST_PARTITION + position as u32)
}

pub fn position(partition: PartitionId) -> usize {
    (partition.0 - FIRST_PARTITION) as usize
}

/// Features and faults, as the command line names them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    pub features: Set<Feature>,
    pub faults: Set<Fault>,
}

impl Choice {
    /// Adds a list of names with commas.
    pub fn and(self, names: &str) -> Result<Self, String> {
        let mut choice = self;
        for name in names.split(',').filter(|name| !name.is_empty()) {
            match (Feature::named(name), Fault::named(name)) {
                (Some(feature), _) => choice.features.set(feature, true),
                (_, Some(fault)) => choice.faults.set(fault, true),
                _ => return Err(format!("no feature or fault is called {name}")),
            }
        }
        Ok(choice)
    }

    pub fn list(self) -> String {
        let names = self.features.names().chain(self.faults.names());
        names.collect::<Vec<_>>().join(",")
    }
}

/// What is to be run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    pub seed: u64,
    pub profile: Profile,
    /// These are on wherever they are possible.
    pub with: Choice,
    pub without: Choice,
}

impl Request {
    pub fn new(seed: u64, profile: Profile) -> Self {
        Self { seed, profile, with: Choice::default(), without: Choice::default() }
    }

    /// For tests, with the names of the command line.
    pub fn tuned(self, with: &str, without: &str) -> Self {
        let [with, without] =
            [with, without].map(|it| Choice::default().and(it).expect("known names"));
        Self { with, without, ..self }
    }

    /// The command that repeats this run.
    pub fn command(&self) -> String {
        let mut line = format!("scripts/simulate.sh --seed {}", self.seed);
        if self.profile != Profile::Default {
            line += &format!(" --profile {}", self.profile.name());
        }
        for (option, names) in [("with", self.with.list()), ("without", self.without.list())] {
            if !names.is_empty() {
                line += &format!(" --{option} {names}");
            }
        }
        line
    }

    /// Whether the fault strikes more often than the others, and at least once if it can.
    pub fn favours(&self, fault: Fault) -> bool {
        self.with.faults.has(fault) || self.profile.row().of_fault(fault) == 1_000
    }

    /// The features and faults of this seed.
    pub fn draw(&self) -> (Set<Feature>, Set<Fault>) {
        let (weights, mut features) = (self.profile.row(), Set::default());
        for &feature in Feature::ALL {
            let is_drawn = feature.random(self.seed).chance(weights.of_feature(feature));
            let is_wanted = (is_drawn || self.with.features.has(feature))
                && !self.without.features.has(feature);
            features.set(feature, (feature.row().rule)(features).unwrap_or(is_wanted));
        }
        let is_on = |&fault: &Fault| {
            let is_drawn = fault.random(self.seed).chance(weights.of_fault(fault));
            (is_drawn || self.with.faults.has(fault))
                && !self.without.faults.has(fault)
                && fault.is_possible(features)
        };
        (features, Fault::ALL.iter().copied().filter(is_on).fold(Set::default(), Set::with))
    }
}

/// What happens to frames inside a connection, each in thousandths. TCP does none of this.
#[derive(Clone, Copy, Debug, Default)]
pub struct Datagram {
    pub loss: u64,
    pub duplication: u64,
    pub reordering: u64,
}

/// What each worker does. Times and sizes are upper limits.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The time between two bursts.
    pub gap_us: u64,
    /// The transactions in a burst.
    pub burst: u64,
    /// A worker submits when it has executed this many.
    pub batch: usize,
    pub log_bytes: u64,
    /// The share of logs that are fragmented.
    pub long_permille: u64,
    pub fragment_bytes: usize,
}

/// One run, decided. All its shards are alike.
#[derive(Clone, Debug)]
pub struct Plan {
    pub request: Request,
    pub features: Set<Feature>,
    pub faults: Set<Fault>,
    pub shards: u16,
    pub voters: u16,
    pub learners: u16,
    pub partitions: usize,
    pub designated: Option<ProcessId>,
    pub preferred: Option<ProcessId>,
    pub timing: Timing,
    pub limits: Limits,
    /// 0 if nothing is spilled.
    pub spill_bytes: u64,
    /// This machine has no spill, whatever the others have.
    pub without_spill: Option<usize>,
    /// How often a spill refuses a write for the moment.
    pub spill_busy_permille: Option<u64>,
    /// How much of the end of its Raft log a restart reads into memory. `None` varies it.
    pub tail_bytes: Option<u64>,
    pub load: Load,
    /// The largest part of a snapshot, for the hosts without a watermark.
    pub part_bytes: u64,
    /// Every part has exactly that size, and takes exactly `table_us`.
    pub has_equal_parts: bool,
    /// The share of transfers that go to another shard.
    pub cross_permille: u64,
    /// The shortest and the longest way of a message.
    pub latency_us: (u64, u64),
    pub datagram: Datagram,
    /// The longest disk write, log callback, and save, load or digest of one partition.
    pub disk_us: u64,
    pub apply_us: u64,
    pub table_us: u64,
    /// During an overload: the average time to apply one log, and the further logs in a burst.
    pub log_us: u64,
    pub overload_burst: u64,
    /// How long faults strike, and the longest time between two of them.
    pub faults_ms: u64,
    pub fault_gap_ms: u64,
    /// Planted in every host.
    pub mistake: Option<Mistake>,
}

impl Plan {
    pub fn new(request: Request) -> Self {
        let (features, faults) = request.draw();
        Self { faults, ..Self::with_features(request, features) }
    }

    /// Three voters with these features, numbers that the seed draws, and no faults.
    pub fn of(seed: u64, features: &[Feature]) -> Self {
        let plan = Self::with_features(Request::new(seed, Profile::Calm), Set::of(features));
        Self { voters: 3, ..plan }
    }

    /// The same with the library's default settings, on a fast network.
    pub fn fixed(seed: u64, features: &[Feature]) -> Self {
        Self {
            request: Request::new(seed, Profile::Calm),
            features: Set::of(features),
            faults: Set::default(),
            shards: 1,
            voters: 3,
            learners: 0,
            partitions: 1,
            designated: Some(ProcessId(0)),
            preferred: None,
            timing: Timing::default(),
            limits: Limits {
                restart_savings_bytes: None,
                paced_bytes_per_s_min: None,
                long_replay_ms: None,
                ..Limits::default()
            },
            spill_bytes: AMPLE_BYTES as u64,
            without_spill: None,
            spill_busy_permille: None,
            tail_bytes: None,
            load: Load {
                gap_us: 50_000,
                burst: 2,
                batch: 1,
                log_bytes: 100,
                long_permille: 0,
                fragment_bytes: 1_000,
            },
            part_bytes: 1_000,
            has_equal_parts: false,
            cross_permille: 0,
            latency_us: (200, 300),
            datagram: Datagram::default(),
            disk_us: 500,
            apply_us: 100,
            table_us: 20_000,
            log_us: 0,
            overload_burst: 0,
            faults_ms: 0,
            fault_gap_ms: 1_000,
            mistake: None,
        }
    }

    fn with_features(request: Request, features: Set<Feature>) -> Self {
        let mut random = Random::new(request.seed);
        let fixed = Self::fixed(request.seed, &[]);
        let latency_us = random.within(20, 400);
        let mut plan = Self {
            request,
            features,
            voters: random.pick(&[3, 3, 3, 3, 3, 3, 4, 5, 5]),
            partitions: random.pick(&[1, 2, 2, 3, 3, 4]),
            timing: Timing {
                tick_ms: random.pick(&[10, 20, 20]),
                heartbeat_ms: random.pick(&[50, 100, 100]),
                election_ms: random.pick(&[300, 300, 500]),
                adapts_election: random.chance(600),
                fast_failover: random.chance(850),
                form_wait_ms: random.pick(&[500, 2_000, 5_000]),
                absent_ms: random.pick(&[1_000, 3_000, 10_000, 30_000]),
                slow_member_ms: random.pick(&[500, 1_000, 1_000, 5_000]),
                commit_wait_us: random.pick(&[0, 1_000, 10_000, 50_000]),
                pause_timeout_ms: random.pick(&[500, 1_000]),
                check_interval_ms: 0,
                apply_backlog_ms: fixed.timing.apply_backlog_ms,
            },
            limits: Limits {
                log_tail_bytes: usize::MAX,
                log_disk_bytes: random.scale(32 << 10, 4 << 20),
                window_min_bytes: random.scale(8 << 10, 256 << 10) as usize,
                outbox_bytes: random.scale(256, 64 << 10) as usize,
                queue_bytes: random.scale(4 << 10, 64 << 10) as usize,
                ..fixed.limits
            },
            load: Load {
                gap_us: random.pick(&[100_000, 160_000, 200_000]),
                burst: 4,
                batch: random.within(1, 6) as usize,
                log_bytes: random.scale(200, 800),
                long_permille: random.pick(&[0, 20, 100]),
                fragment_bytes: random.scale(512, 2_000) as usize,
            },
            part_bytes: random.pick(&[100, 4_000, 4_000, 100_000]),
            latency_us: (latency_us, latency_us + random.scale(100, 5_000)),
            disk_us: random.scale(50, 10_000),
            table_us: random.scale(10_000, 300_000),
            faults_ms: random.within(4_000, 12_000),
            fault_gap_ms: random.scale(400, 2_500),
            ..fixed
        };
        for feature in features.iter() {
            (feature.row().apply)(&mut plan, &mut feature.random(!request.seed));
        }
        plan
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.has(feature)
    }

    /// Every process has a data directory.
    pub fn is_durable(&self) -> bool {
        self.has(Feature::Disks) && !self.has(Feature::MixedDisks)
    }

    /// Raft logs may lose their beginning.
    pub fn may_compact(&self) -> bool {
        match self.is_durable() {
            true => self.features.has_any(&[Feature::Snapshots, Feature::HostFiles]),
            false => self.limits.log_memory_bytes < AMPLE_BYTES || self.has(Feature::Snapshots),
        }
    }

    pub fn partition_ids(&self) -> Vec<PartitionId> {
        (0..self.partitions).map(partition_id).collect()
    }

    /// What a host without a watermark has declared. A pause callback implies `Reload`.
    pub fn on_step_down(&self) -> OnStepDown {
        match () {
            _ if self.features.has_any(&[Feature::Reload, Feature::Pause]) => OnStepDown::Reload,
            _ if self.has(Feature::UndoOnRefusal) => OnStepDown::Undo,
            _ if self.has(Feature::SavesAsLeader) => OnStepDown::SavesAsLeader,
            _ => OnStepDown::Unknown,
        }
    }

    pub fn save_mode(&self) -> SaveMode {
        match () {
            _ if self.has(Feature::LiveScan) => SaveMode::LiveScan,
            _ if self.has(Feature::Capture) => SaveMode::Captured,
            _ => SaveMode::Blocking,
        }
    }
}
