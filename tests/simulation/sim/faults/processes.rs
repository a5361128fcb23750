//! Processes crash, freeze, run twice and shut down.

use super::{links, Scope, Struck};
use crate::sim::checks::tolerance::{may_crash, may_exit, may_lose};
use crate::sim::operator::status;
use crate::sim::world::{LifeId, MachineId, World, POLL_US};

/// The machine's process, unless it is being shut down or a procedure has plans for it.
pub fn available(world: &World, machine: MachineId) -> Option<LifeId> {
    world
        .process(machine)
        .filter(|it| !it.is_leaving() && !world.machines[machine].is_held)
        .map(|it| it.id)
}

pub fn restart_later(world: &mut World, machine: MachineId) {
    world.until_repaired((2, 5_000), Scope::Process(machine), move |world| world.start(machine));
}

pub fn crash(world: &mut World, machine: MachineId) -> Struck {
    let can_crash = available(world, machine).is_some_and(|it| may_crash(world, it));
    if can_crash {
        world.kill(machine, "crash");
        restart_later(world, machine);
    }
    Ok(can_crash)
}

pub fn freeze_for(world: &mut World, machine: MachineId, ms: (u64, u64)) -> Option<LifeId> {
    let id = world.awake(machine)?.id;
    world.freeze(id);
    world.until_repaired(ms, Scope::Process(machine), move |world| world.thaw(id));
    Some(id)
}

pub fn freeze(world: &mut World, machine: MachineId) -> Struck {
    let longest_ms = world.cx.plan.fault_gap_ms * 3 / 2 + 2_000;
    Ok(freeze_for(world, machine, (longest_ms / 64, longest_ms)).is_some())
}

/// Kills, freezes or isolates the process, for long enough that it is missed.
pub fn disable(world: &mut World, machine: MachineId) -> Struck {
    match world.cx.random.below(6) {
        0..=2 if crash(world, machine)? => Ok(true),
        0 | 3 => Ok(freeze_for(world, machine, (300, 2_500)).is_some()),
        1 => links::block_one_way(world, machine),
        _ => links::isolate(world, machine),
    }
}

pub fn skew(world: &mut World, machine: MachineId) -> Struck {
    let Some(id) = world.machines[machine].process else { return Ok(false) };
    let pace_ppm = world.cx.random.within(850_000, super::FAST_CLOCK_PPM);
    world.lives[id].clock.set_pace(world.cx.schedule.now, pace_ppm);
    Ok(true)
}

pub fn start_twin(world: &mut World, machine: MachineId) -> Struck {
    let shard = &world.cx.shards[world.machines[machine].shard];
    let is_alone = world.machines.iter().all(|it| it.twin.is_none())
        && shard.table.is_seed()
        && shard.request.is_none();
    let is_possible = is_alone && !world.machines[machine].has_disk;
    let older = available(world, machine).filter(|&it| is_possible && may_lose(world, it));
    let Some(older) = older.and_then(|_| freeze_for(world, machine, (100, 2_000))) else {
        return Ok(false);
    };
    (world.machines[machine].twin, world.machines[machine].process) = (Some(older), None);
    let [start_us, end_us] = [300_000, 4_000_000].map(|us| world.cx.random.scale(us / 32, us));
    world.start_after(start_us, machine);
    world
        .after(end_us, move |world| world.every(POLL_US, move |world| !end_a_twin(world, machine)));
    Ok(true)
}

/// The operator stops one of the two, once the shard can do without it. Returns whether one is gone.
fn end_a_twin(world: &mut World, machine: MachineId) -> bool {
    // The shard may have raised its format since the upgrade, which forbids a rollback.
    let is_upgrade =
        |[older, newer]: [LifeId; 2]| world.lives[older].software != world.lives[newer].software;
    match (world.machines[machine].twin, world.machines[machine].process) {
        (Some(older), _) if may_lose(world, older) => world.end(older, "the older twin is stopped"),
        (Some(older), Some(newer)) if may_lose(world, newer) && !is_upgrade([older, newer]) => {
            end_newer_twin(world, machine)
        }
        (older, _) => return older.is_none(),
    }
    true
}

pub fn end_newer_twin(world: &mut World, machine: MachineId) {
    world.kill(machine, "the newer twin is stopped");
    let it = &mut world.machines[machine];
    it.process = it.twin.take();
    // Only the newer twin may have been upgraded.
    it.software = it.process.map_or(it.software, |older| world.lives[older].software);
}

/// In a planned run, the operator asks the guard first, and the shutdown has enough time.
pub fn shut_down(world: &mut World, machine: MachineId) -> Struck {
    let is_planned = world.cx.is_planned;
    let is_allowed = !world.all_running().any(|it| it.is_leaving())
        && (!is_planned || status::allows_stop(world, machine));
    let Some(id) = available(world, machine).filter(|&it| is_allowed && may_crash(world, it))
    else {
        return Ok(false);
    };
    if world.with(machine, |threads, _| threads.shut_down()).is_none() {
        return Ok(false);
    }
    let end_us = world.now()
        + if is_planned { 10_000_000 } else { world.cx.random.scale(10_000, 3_000_000) };
    let period_us = world.cx.random.within(5_000, POLL_US);
    world.every(period_us, move |world| {
        let life = &world.lives[id];
        let is_drained = life.is_draining()
            && life.account().undecided() == 0
            && life.replica.has_decided_all()
            && !life.is_announced();
        if !life.is_alive() || !(is_drained || world.now() >= end_us) || !may_exit(world, id) {
            return life.is_alive();
        }
        world.close(machine);
        restart_later(world, machine);
        false
    });
    Ok(true)
}

pub fn restart_all(world: &mut World, _: MachineId) -> Struck {
    (0..world.machines.len()).try_fold(false, |any, machine| Ok(crash(world, machine)? || any))
}

pub fn lose_region(world: &mut World, machine: MachineId) -> Struck {
    let region: Vec<_> = (0..world.machines.len())
        .filter(|&it| world.machines[it].name == world.machines[machine].name)
        .collect();
    region.into_iter().try_fold(false, |any, machine| Ok(crash(world, machine)? || any))
}
