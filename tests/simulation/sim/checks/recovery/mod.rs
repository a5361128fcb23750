//! The end of every run. Once the faults stop, every shard must heal, reach equal databases, and
//! serve.
//!
//! - `ledger.rs`, `bank.rs`: what that means for each host
//! - `compaction.rs`: the ledgers then compact their Raft logs
//! - `alarms.rs`: the status then returns to 0
//! - `shutdown.rs`: the ledgers are then shut down under load
//! - `last_fault.rs`: the same after a fault that follows the audit
//! - `cleanup.rs`: the end of a run that has lost more than it tolerates

pub mod alarms;
pub mod bank;
pub mod cleanup;
mod compaction;
pub mod last_fault;
pub mod ledger;
mod shutdown;

use super::{sole_executor, Checked};
use crate::sim::checks::exemptions::Exemption;
use crate::sim::plan::Feature;
use crate::sim::world::World;
use crate::sim::{faults, operator};

pub fn finish(world: &mut World) -> Checked {
    faults::stop(world);
    if world.cx.shards.iter().any(|it| !it.is_tolerated) {
        if world.cx.exempt_if(world.cx.plan.has(Feature::SoleExecutor), Exemption::ExecutorEnded) {
            return Ok(());
        }
        world.cx.exempt(Exemption::BeyondTolerance);
        return cleanup::run(world);
    }
    if !sole_executor::may_continue(world)? || !operator::complete(world)? {
        return Ok(());
    }
    if world.cx.plan.has(Feature::Watermark) {
        return bank::finish(world);
    }
    ledger::finish(world)?;
    if !world.cx.is_audited {
        return Ok(());
    }
    shutdown::check(world)
}

/// Names a process that does not follow the shard's only leader in its proper seat.
fn has_all_members(world: &World, shard: usize) -> Result<(), String> {
    let leader = world.leader(shard).ok_or("nobody leads")?;
    for id in world.members(shard) {
        let life = world.awake(id).ok_or_else(|| format!("p{id} is not running"))?;
        let status = &life.status;
        if world.machines[id].twin.is_some() || life.is_leaving() {
            return Err(format!("p{id} runs twice, or is leaving"));
        }
        if (status.lineage, status.leader) != (leader.status.lineage, Some(leader.me))
            || !life.has_seat()
        {
            return Err(format!(
                "p{id} is {} under {:?}, and {:?} vote",
                status.role, status.leader, status.voters
            ));
        }
    }
    Ok(())
}
