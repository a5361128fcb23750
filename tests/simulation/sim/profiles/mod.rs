//! The profiles that vary a small shard with snapshots: their plans, and their courses of events.
//!
//! - `sick.rs`: a minority stays faulty
//! - `adoption.rs`: an adoption, during which the adopter may fail

mod adoption;
mod sick;

use mako_raft::replica::Limits;
use mako_raft::types::snapshot::OnStepDown;

use super::plan::{Fault, FaultSet, Load, Plan};
use super::random::Random;
use super::snapshot::plan::{choose, HostPlan};

/// One to four voters and up to two learners, each with or without a data directory.
pub fn mixed(base: Plan) -> Plan {
    let mut random = Random::new(base.request.seed ^ 0x6d_6978_6564);
    let (voters, learners) = (random.pick(&[1, 2, 2, 3, 3, 4]), random.pick(&[0, 1, 1, 2]));
    let disk_permille = random.pick(&[0, 500, 500, 1_000]);
    let disks: Vec<bool> = (0..voters + learners).map(|_| random.chance(disk_permille)).collect();
    let durable = disks[..usize::from(voters)].iter().all(|&has_disk| has_disk);
    let more =
        choose(&mut random, &[(Fault::SlowDisk, 300), (Fault::Seek, 300), (Fault::Split, 200)]);
    Plan {
        voters,
        learners,
        start_ms: vec![0; disks.len()],
        durable,
        unlike_the_rest: (0..)
            .zip(disks)
            .filter(|&(_, it)| it != durable)
            .map(|(at, _)| at)
            .collect(),
        hosts_save: random.chance(850),
        faults: base.faults.and_also(more).and(base.request.allowed),
        faults_ms: 2 * base.faults_ms,
        ..base
    }
}

/// A steady load with some large logs, and no faults but those of `sick.rs`.
pub fn sick(base: Plan) -> Plan {
    let mut random = Random::new(base.request.seed ^ 0x7369_636b);
    let (voters, learners) = (random.pick(&[3, 3, 3, 5]), random.pick(&[0, 0, 1]));
    let log_memory_bytes = random.pick(&[64 << 10, 256 << 10, 1 << 30]);
    Plan {
        voters,
        learners,
        start_ms: vec![0; usize::from(voters + learners)],
        partitions: 2,
        durable: random.chance(600),
        hosts_save: random.chance(800),
        host: HostPlan { callback_us: 20_000, spill_bytes: 1 << 30, ..base.host },
        limits: Limits {
            log_memory_bytes,
            log_disk_bytes: 32 << 10,
            window_min_bytes: 32 << 10,
            message_bytes: 16 << 10,
            ..base.limits
        },
        faults: FaultSet::default().with(Fault::SmallLog).and(base.request.allowed),
        faults_ms: 500,
        load: Load { gap_us: 100_000, burst: 2, log_bytes: 1_900, long_permille: 0, ..base.load },
        ..base
    }
}

/// Three voters on disk, whose hosts can diverge, and no faults but those of `adoption.rs`.
pub fn adoption(base: Plan) -> Plan {
    let on_step_down = match base.host.on_step_down {
        OnStepDown::SavesAsLeader | OnStepDown::Undo => OnStepDown::Reload,
        declared => declared,
    };
    Plan {
        voters: 3,
        start_ms: vec![0; 3],
        durable: true,
        preferred: None,
        host: HostPlan { on_step_down, ..base.host },
        faults: FaultSet::default(),
        faults_ms: 500,
        ..base
    }
}
