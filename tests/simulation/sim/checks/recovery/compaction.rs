//! Under load, every Raft log on disk is compacted once more, unless its limit is too large for that.

use super::ledger::{can_save, SHARD};
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::{ensure, Checked};
use crate::sim::plan::Feature;
use crate::sim::world::{World, LIVENESS_MS};

const COMPACTED: &str = "logs on disk are compacted";

/// A snapshot is due within two checkpoints, and may be paced over the distances to three more.
const DISTANCES: u64 = 5;

/// A member that has not compacted since the check began.
struct Late {
    machine: usize,
    compactions: u64,
    /// The size of its log since the last checkpoint.
    log_bytes: u64,
    growth: u64,
}

impl Late {
    fn new(world: &World, machine: usize) -> Self {
        let disk = world.machines[machine].disk();
        Self { machine, compactions: disk.compactions(), log_bytes: disk.log_bytes(), growth: 0 }
    }

    /// Returns whether the member is still late.
    fn observe(&mut self, world: &World) -> bool {
        let now = Self::new(world, self.machine);
        self.growth += now.log_bytes.checked_sub(self.log_bytes).unwrap_or(now.log_bytes);
        self.log_bytes = now.log_bytes;
        now.compactions == self.compactions
    }

    /// Checkpoints are at least a snapshot's size apart, which a light load is slow to write.
    fn is_due(&self, world: &World) -> bool {
        let life = world.running(SHARD).find(|it| it.machine == self.machine);
        let snapshot_bytes = life.and_then(|it| it.status.snapshot.stored).map_or(0, |it| it.bytes);
        self.growth >= DISTANCES * snapshot_bytes.max(world.cx.plan.limits.log_disk_bytes)
    }
}

pub fn check(world: &mut World) -> Checked {
    let plan = &world.cx.plan;
    if !plan.is_durable() || !plan.has(Feature::Snapshots) || plan.limits.log_disk_bytes > 16 << 10
    {
        return Ok(());
    }
    let mut late: Vec<_> =
        world.members(SHARD).into_iter().map(|it| Late::new(world, it)).collect();
    if world.poll(LIVENESS_MS, |world| objection(world, &mut late).is_ok())? {
        return Ok(());
    }
    for member in &late {
        ensure(!member.is_due(world), COMPACTED, || describe(member))?;
    }
    world.await_within(COMPACTED, LIVENESS_MS, |world| objection(world, &mut late))
}

fn objection(world: &mut World, late: &mut Vec<Late>) -> Result<(), String> {
    late.retain_mut(|it| it.observe(world));
    let Some(member) = late.first() else { return Ok(()) };
    let has_source = world.running(SHARD).any(|it| can_save(world, it));
    if world.cx.exempt_if(!has_source, Exemption::NoCompactionSource) {
        return Ok(());
    }
    Err(describe(member))
}

fn describe(member: &Late) -> String {
    let Late { machine, growth, .. } = member;
    format!("p{machine} has not compacted although a source exists and {growth} bytes were added")
}
