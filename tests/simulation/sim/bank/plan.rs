//! What a seed decides about the shard and its bank.

use mako_raft::ids::{Level, Levels, PartitionId};
use mako_raft::replica::{Limits, Timing};
use mako_raft::types::cluster::Place;
use mako_raft::types::snapshot::SaveMode;

use super::host::ReplayBug;
use crate::sim::features::Features;
use crate::sim::plan::choose_log_tail;
use crate::sim::random::Random;
use crate::sim::shards::teller::Mistake;
use crate::sim::world::FIRST_PARTITION;

pub const FRAGMENT_BYTES: usize = 512;
/// A submitter waits while its partition has this many undecided bytes.
pub const QUEUE_BYTES: usize = 2 << 10;

/// The library and the host with which a process is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Software {
    pub max_level: Level,
    /// Otherwise the host can pause, writes only logs without a timestamp, and cannot replay a cut.
    pub has_watermark: bool,
}

impl Software {
    pub const CURRENT: Self = Self { max_level: Levels::OURS.max, has_watermark: true };
    pub const OLD_HOST: Self = Self { has_watermark: false, ..Self::CURRENT };

    pub fn levels(self) -> Levels {
        Levels { max: self.max_level, ..Levels::OURS }
    }

    /// The bank cannot serve until this process has been upgraded.
    pub fn needs_upgrade(self) -> bool {
        !self.has_watermark || self.max_level < Level::WATERMARK
    }

    /// Old hosts never meet a process at level 7. Like 0.3.0, it neither reports nor learns the kind
    /// of host, so the manual has the library upgraded everywhere before the first new host.
    fn choose(processes: u16, random: &mut Random) -> Vec<Self> {
        let at = |max_level, has_watermark| Self { max_level, has_watermark };
        let (current, old_host) = (Self::CURRENT, Self::OLD_HOST);
        let earlier =
            [at(Level::WATERMARK, true), at(Level::MEMBERS, true), at(Level::MEMBERS, false)];
        let choices = [&[current, current, current, old_host, old_host][..], &earlier].concat();
        let mut chosen: Vec<Self> = (0..processes).map(|_| random.pick(&choices)).collect();
        if chosen.iter().any(|it| !it.has_watermark && it.max_level >= Level::WATERMARK) {
            chosen
                .iter_mut()
                .filter(|it| it.max_level == Level::WATERMARK)
                .for_each(|it| *it = current);
        }
        chosen
    }
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub voters: u16,
    /// The process after the voters is a learner.
    pub has_learner: bool,
    /// The operator adds and removes members.
    pub changes_members: bool,
    /// By process, until the operator upgrades it. The others have [`Software::CURRENT`].
    pub software: Vec<Software>,
    /// A timer thread of the host makes promises, whether or not the host executes. Its clocks and
    /// its waiting clients then outlast a load.
    pub has_timer: bool,
    /// The hosts with a watermark have an undo callback.
    pub has_undo: bool,
    pub declares_formats: bool,
    pub partitions: usize,
    pub durable: bool,
    pub save_mode: SaveMode,
    /// 0 if nothing is spilled.
    pub spill_bytes: u64,
    /// This process has no spill, whatever the others have.
    pub without_spill: Option<u16>,
    /// The share of logs that may be long enough to be fragmented.
    pub long_permille: u64,
    /// A worker submits when it has executed this many transfers.
    pub batch: usize,
    /// The longest times for a message, a disk write and a log callback.
    pub latency_us: u64,
    pub disk_us: u64,
    pub apply_us: u64,
    /// The longest time to save, load or hash one partition.
    pub table_us: u64,
    pub timing: Timing,
    pub limits: Limits,
    /// Planted in every host.
    pub bug: Option<ReplayBug>,
    /// Present in a cluster, which the remaining fields concern.
    pub place: Option<Place>,
    /// The share of transfers that go to another shard.
    pub cross_permille: u64,
    pub call_timeout_us: u64,
    pub mistake: Option<Mistake>,
}

impl Plan {
    pub fn new(seed: u64) -> Self {
        let (mut random, plain) = (Random::new(seed ^ 0x7661_7279), Self::plain(seed));
        let plan = Self { has_learner: random.chance(250), has_timer: random.chance(350), ..plain };
        match random.below(10) {
            0 => Self { voters: 1, has_learner: true, ..plan },
            1 | 2 => Self { changes_members: true, ..plan },
            3 | 4 => Self { software: Software::choose(plan.processes(), &mut random), ..plan },
            _ => plan,
        }
    }

    /// Voters only, which all run the current software and make promises only from their workers.
    pub fn plain(seed: u64) -> Self {
        use SaveMode::*;
        let mut random = Random::new(seed ^ 0x6261_6e6b);
        Self {
            seed,
            voters: random.pick(&[3, 3, 3, 3, 5]),
            has_learner: false,
            changes_members: false,
            software: Vec::new(),
            has_timer: false,
            has_undo: false,
            declares_formats: Features::of(seed).declares_formats,
            partitions: random.pick(&[1, 2, 2, 3, 3, 4]),
            durable: random.chance(500),
            save_mode: random.pick(&[Blocking, Blocking, Captured, LiveScan, LiveScan, LiveScan]),
            spill_bytes: random.pick(&[0, 16 << 10, 1 << 30, 1 << 30]),
            batch: random.within(1, 6) as usize,
            latency_us: random.pick(&[200, 2_000, 25_000]),
            disk_us: random.scale(100, 10_000),
            apply_us: random.scale(100, 20_000),
            table_us: random.scale(10_000, 400_000),
            timing: Timing {
                tick_ms: 20,
                heartbeat_ms: 100,
                slow_member_ms: 1_000,
                pause_timeout_ms: 1_000,
                check_interval_ms: random.pick(&[0, 0, 2_000]),
                ..Timing::default()
            },
            limits: Limits {
                log_memory_bytes: random.pick(&[16 << 10, 16 << 10, 48 << 10, 1 << 20]),
                log_disk_bytes: random.pick(&[16 << 10, 48 << 10, 1 << 20]),
                committed_bytes: random.pick(&[1, 2 << 10, 8 << 10]),
                message_bytes: random.pick(&[256, 4 << 10, 8 << 10]),
                log_tail_bytes: choose_log_tail(seed),
                window_min_bytes: 8 << 10,
                outbox_bytes: 1 << 10,
                queue_bytes: QUEUE_BYTES,
                ..Limits::default()
            },
            without_spill: random.pick(&[None, None, None, Some(0), Some(2)]),
            long_permille: random.pick(&[100, 100, 100, 100, 900]),
            bug: None,
            place: None,
            cross_permille: 0,
            call_timeout_us: 0,
            mistake: None,
        }
    }

    pub fn processes(&self) -> u16 {
        self.voters + u16::from(self.has_learner)
    }

    pub fn partition_ids(&self) -> Vec<PartitionId> {
        (0..self.partitions).map(partition_id).collect()
    }

    /// The limit in the manual, and the Raft log in memory, which slow callbacks may add to it.
    pub fn held_bytes_max(&self) -> usize {
        2 * self.limits.log_memory_bytes + 3 * self.partitions * (QUEUE_BYTES + 5 * FRAGMENT_BYTES)
    }
}

pub fn partition_id(partition: usize) -> PartitionId {
    PartitionId(FIRST_PARTITION + partition as u32)
}

pub fn position(partition: PartitionId) -> usize {
    (partition.0 - FIRST_PARTITION) as usize
}
