//! Rolling upgrades. An earlier release is the current code at a lower level.

use mako_raft::ids::Level;

use super::backup::back_up_and_restore;
use crate::sim::checks::tolerance::may_crash;
use crate::sim::coverage::Count;
use crate::sim::faults::processes::available;
use crate::sim::faults::Struck;
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::{MachineId, Software, World, POLL_US};

/// Restarts the process with the current software, if the shard can do without it.
fn upgrade(world: &mut World, machine: MachineId) -> bool {
    // Until the level has risen, a member that misses dropped entries cannot help to admit this one.
    let needs_all =
        world.machines[machine].software == Software::FIRST && !world.cx.plan.is_durable();
    let can_restart = available(world, machine).is_some_and(|it| may_crash(world, it))
        && (!needs_all || world.is_quiet());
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

/// An old host has stopped at a cut, or the shard refuses the process for its level.
pub(super) fn tend(world: &mut World, machine: MachineId) {
    let is_due =
        |it: &Process| it.applier.has_met_cut() || it.software.max_level < world.shard_of(it).level;
    if world.process(machine).is_some_and(is_due) {
        upgrade(world, machine);
    }
}

/// Nobody gets a log start beside the first release, and at level 2 only followers are sources.
fn blocks(world: &World, machine: MachineId) -> bool {
    let (software, shard) =
        (world.machines[machine].software, &world.cx.shards[world.machines[machine].shard]);
    let is_only_source = || {
        let mut others = world.running(world.machines[machine].shard);
        world.cx.plan.has(Feature::Snapshots)
            && world.process(machine).is_some_and(|it| it.is_announced())
            && others.all(|it| it.machine == machine || it.holdings.database.needs_load())
    };
    software == Software::FIRST
        || world.cx.plan.has(Feature::Watermark) && software.blocks_the_bank()
        || shard.is_moving
            && !software.knows_inquiries()
            && (shard.has_damaged_snapshot || is_only_source())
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
/// need an upgrade: it has fewer than three voters, or compacted its log at level 0.
pub(super) fn is_stuck(world: &World, shard: usize) -> bool {
    let is_small = !world.cx.plan.is_durable() && world.voters(shard).len() < 3;
    is_blocking(world) && (is_small || admits_nobody(world, shard))
}

/// Restarts such a shard from a backup, with the current software. Returns whether it could:
/// version 0.1.0 supplies no backup from memory.
pub(super) fn upgrade_by_restore(world: &mut World) -> Struck {
    let Some(shard) = world.shards().find(|&it| is_stuck(world, it)) else { return Ok(false) };
    let sources = world
        .running(shard)
        .filter(|it| it.software.max_level >= Level::MEMBERS && !it.status.is_witness);
    let Some(source) = sources.max_by_key(|it| it.status.commit).map(|it| it.machine) else {
        return Ok(false);
    };
    world.cx.is_planned = false;
    back_up_and_restore(world, source)
}

/// The first release admits no latecomer once it has compacted its log in memory.
pub(super) fn admits_nobody(world: &World, shard: usize) -> bool {
    let is_cut = world.running(shard).any(|it| it.status.first_in_memory.0 > 1);
    let has_first = world.running(shard).any(|it| it.software == Software::FIRST);
    !world.cx.plan.is_durable() && is_cut && has_first
}
