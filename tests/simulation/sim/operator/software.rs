//! Rolling upgrades of the host.

use super::backup::back_up_and_restore;
use crate::sim::checks::tolerance::may_crash;
use crate::sim::coverage::Count;
use crate::sim::faults::processes::available;
use crate::sim::faults::Struck;
use crate::sim::world::{MachineId, Software, World, POLL_US};

/// Restarts the process with the current software, if the shard can do without it.
fn upgrade(world: &mut World, machine: MachineId) -> bool {
    let can_restart = available(world, machine).is_some_and(|it| may_crash(world, it));
    if can_restart {
        world.kill(machine, "it is upgraded");
        world.machines[machine].software = Software::CURRENT;
        world.cx.count(Count::Upgrade);
        world.start_after(POLL_US / 2, machine);
    }
    can_restart
}

pub fn upgrade_any(world: &mut World, machine: MachineId) -> Struck {
    let mut members = world.members(world.machines[machine].shard);
    world.cx.random.shuffle(&mut members);
    Ok(members
        .into_iter()
        .any(|it| world.machines[it].software != Software::CURRENT && upgrade(world, it)))
}

/// An old host has stopped at a cut.
pub(super) fn tend(world: &mut World, machine: MachineId) {
    if world.process(machine).is_some_and(|it| it.applier.has_met_cut()) {
        upgrade(world, machine);
    }
}

/// The bank cannot serve until every host has been upgraded.
fn blocks(world: &World, machine: MachineId) -> bool {
    world.machines[machine].software.is_old_host
}

pub(super) fn is_blocking(world: &World) -> bool {
    world.shards().flat_map(|shard| world.members(shard)).any(|it| blocks(world, it))
}

/// Upgrades one process that keeps its shard from healing. Returns whether there is none.
pub(super) fn upgrade_blocking(world: &mut World) -> bool {
    let all: Vec<MachineId> = world.shards().flat_map(|shard| world.members(shard)).collect();
    let is_done = !is_blocking(world) && all.iter().all(|&it| world.process(it).is_some());
    _ = all.into_iter().any(|it| blocks(world, it) && upgrade(world, it));
    is_done
}

/// The manual has the operator begin again if a shard in memory can spare none of the processes that
/// need an upgrade: it has fewer than three voters.
pub(super) fn is_stuck(world: &World, shard: usize) -> bool {
    let is_small = !world.cx.plan.is_durable() && world.voters(shard).len() < 3;
    is_blocking(world) && is_small
}

/// Restarts such a shard from a backup, with the current software. Returns whether it could.
pub(super) fn upgrade_by_restore(world: &mut World) -> Struck {
    let Some(shard) = world.shards().find(|&it| is_stuck(world, it)) else { return Ok(false) };
    let sources = world.running(shard).filter(|it| !it.status.is_witness);
    let Some(source) = sources.max_by_key(|it| it.status.commit).map(|it| it.machine) else {
        return Ok(false);
    };
    world.cx.is_planned = false;
    back_up_and_restore(world, source)
}
