//! What a seed decides about hosts with snapshots, and the `snapshots` profile.

use mako_raft::replica::{Limits, Timing};
use mako_raft::types::snapshot::OnStepDown;

use crate::sim::plan::{Fault, FaultSet, Load, Plan, Profile, Request};
use crate::sim::random::Random;

/// The behaviour of all hosts in a run.
#[derive(Clone, Copy, Debug)]
pub struct HostPlan {
    /// What they declare. They keep that promise and do nothing more.
    pub on_step_down: OnStepDown,
    /// They have a pause callback.
    pub can_pause: bool,
    /// A worker submits when it has executed this many transactions.
    pub batch: usize,
    /// The longest save or load of one partition.
    pub callback_us: u64,
    /// The largest part of a snapshot.
    pub part_bytes: u64,
    /// The bound of the spill, or 0 for none.
    pub spill_bytes: u64,
}

impl HostPlan {
    /// The default in transcripts.
    pub const SCRIPTED: Self = Self {
        on_step_down: OnStepDown::Unknown,
        can_pause: false,
        batch: 1,
        callback_us: 20_000,
        part_bytes: 1_000,
        spill_bytes: 1 << 30,
    };

    /// The hosts of `seed`.
    pub fn new(seed: u64) -> Self {
        use OnStepDown::*;
        let mut random = Random::new(seed ^ 0x686f_7374);
        let (on_step_down, can_pause) = random.pick(&[
            (Unknown, false),
            (Unknown, false),
            (Reload, false),
            (Reload, false),
            (Unknown, true),
            (Reload, true),
            (Undo, false),
            (SavesAsLeader, false),
        ]);
        Self {
            on_step_down,
            can_pause,
            batch: random.within(2, 6) as usize,
            callback_us: random.scale(10_000, 200_000),
            part_bytes: random.scale(100, 200_000),
            spill_bytes: random.pick(&[0, 16 << 10, 1 << 30, 1 << 30, 1 << 30]),
        }
    }

    /// The declaration in effect: a pause callback implies `Reload`.
    pub fn promise(&self) -> OnStepDown {
        match self.on_step_down {
            OnStepDown::Unknown if self.can_pause => OnStepDown::Reload,
            declared => declared,
        }
    }
}

/// Each fault with its probability, in thousandths.
pub fn choose(random: &mut Random, odds: &[(Fault, u64)]) -> FaultSet {
    let chosen = odds.iter().filter(|(_, permille)| random.chance(*permille));
    chosen.fold(FaultSet::default(), |set, &(fault, _)| set.with(fault))
}

/// The faults that `plan` meets because its hosts have snapshots.
pub fn snapshot_faults(plan: &Plan) -> FaultSet {
    let Request { seed, profile, allowed } = plan.request;
    if !plan.hosts_save || matches!(profile, Profile::Calm | Profile::Sick | Profile::Adoption) {
        return FaultSet::default();
    }
    let odds = [
        (Fault::SnapshotDamage, if plan.durable { 700 } else { 0 }),
        (Fault::SnapshotRequest, 400),
        (Fault::HostFailure, 400),
        (Fault::StrayLog, 200),
        // A rescue may need an adoption, which level 2 rules out.
        (Fault::Level2, if profile == Profile::Rescue { 0 } else { 150 }),
    ];
    choose(&mut Random::new(seed ^ 0x6461_6d61_6765), &odds).and(allowed)
}

/// Turns a plan of the `replaced` profile into a short run whose few logs fill very small bounds.
pub fn snapshots_profile(base: Plan) -> Plan {
    let mut random = Random::new(base.request.seed ^ 0x736e_6170);
    let durable = random.chance(500);
    let odds = [
        (Fault::SmallLog, 1_000),
        (Fault::Crash, 900),
        (Fault::Prefer, 900),
        (Fault::DiskLoss, if durable { 600 } else { 0 }),
        (Fault::Reset, 300),
        (Fault::Pause, 200),
        (Fault::OneWay, 150),
        (Fault::Block, 100),
        (Fault::Lag, 200),
        (Fault::Goodbye, 100),
    ];
    let voters = if random.chance(100) { 5 } else { 3 };
    Plan {
        voters,
        start_ms: vec![0; usize::from(voters)],
        partitions: random.within(2, 3) as u32,
        durable,
        hosts_save: true,
        host: HostPlan { part_bytes: random.scale(100, 4_000), ..base.host },
        sleeps: !random.chance(100),
        preferred: base.designated.filter(|_| random.chance(300)),
        timing: Timing {
            tick_ms: 20,
            heartbeat_ms: 100,
            election_ms: 300,
            slow_member_ms: 500,
            ..base.timing
        },
        limits: Limits {
            log_memory_bytes: random.within(8 << 10, 16 << 10) as usize,
            log_disk_bytes: random.within(6 << 10, 16 << 10),
            ..base.limits
        },
        faults: choose(&mut random, &odds).and(base.request.allowed),
        faults_ms: random.within(2_500, 5_000),
        fault_gap_ms: random.within(400, 1_000),
        load: Load { gap_us: 200_000, burst: 3, log_bytes: 800, long_permille: 10, ..base.load },
        ..base
    }
}
