//! Faults that bring a situation about, wait for it, and strike the process that is in it.

use super::hosts::{depose, refuse_log};
use super::processes::{disable, freeze_for, restart_all};
use super::Struck;
use crate::sim::checks::Checked;
use crate::sim::coverage::Count;
use crate::sim::operator;
use crate::sim::plan::Feature;
use crate::sim::world::{MachineId, World};

fn leader_near(world: &World, machine: MachineId) -> MachineId {
    world.leader(world.machines[machine].shard).map_or(machine, |it| it.machine)
}

/// Strikes while the entry that is proposed at `moment` is being committed.
fn disable_at(world: &mut World, moment: Count) -> Struck {
    let Some(machine) = world.run_to(moment, 1_500)? else { return Ok(false) };
    world.run_up_to(2 * world.cx.plan.latency_us.1)?;
    disable(world, machine)
}

pub fn during_takeover(world: &mut World, machine: MachineId) -> Struck {
    let later =
        if world.cx.plan.has(Feature::Watermark) { Count::Takeover } else { Count::Announcement };
    let moment = world.cx.random.pick(&[Count::Election, later]);
    Ok(disable(world, leader_near(world, machine))? && disable_at(world, moment)?)
}

pub fn during_stop(world: &mut World, machine: MachineId) -> Struck {
    let pauses = world.cx.plan.features.has_any(&[Feature::Watermark, Feature::Pause]);
    let moment = if pauses { Count::Pause } else { Count::Election };
    Ok(operator::hand_over(world, leader_near(world, machine)) && disable_at(world, moment)?)
}

/// Something else happens to `machine` or its leader.
fn disturb(world: &mut World, machine: MachineId) -> Struck {
    let leader = leader_near(world, machine);
    match world.cx.random.below(10) {
        0..=3 => disable(world, machine),
        4..=6 => disable(world, leader),
        7 => Ok(operator::prefer(world, leader, Some(machine))),
        8 if world.cx.plan.is_durable() => restart_all(world, machine),
        _ => operator::request_snapshot(world, machine),
    }
}

pub fn during_job(world: &mut World, machine: MachineId) -> Struck {
    let (leader, request) = (leader_near(world, machine), world.cx.random.number());
    let job = match world.cx.random.below(6) {
        0 => disable(world, leader).map(|_| Count::Load)?,
        1 if world.cx.plan.has(Feature::Digests) => {
            world.ask(leader, |replica| replica.check(request));
            Count::Hash
        }
        _ => operator::request_snapshot(world, machine).map(|_| Count::Save)?,
    };
    let Some(machine) = world.run_to(job, 2_500)? else { return Ok(false) };
    world.run_up_to(world.cx.plan.table_us * world.cx.plan.partitions as u64 * 2 / 3)?;
    disturb(world, machine)
}

pub fn during_undo(world: &mut World, machine: MachineId) -> Struck {
    if !depose(world, leader_near(world, machine))? {
        return Ok(false);
    }
    world.run_to(Count::Undo, 4_000)?.map_or(Ok(false), |machine| disturb(world, machine))
}

pub fn take_over_twice(world: &mut World, machine: MachineId) -> Struck {
    freeze_for(world, leader_near(world, machine), (2_000, 4_000));
    let Some(successor) = world.run_to(Count::Start, 2_000)? else { return Ok(false) };
    world.run_up_to(200_000)?;
    refuse_log(world, successor)
}

/// Strikes the process that reaches a step of the change, or the leader of any shard.
pub fn during_epoch_change(world: &mut World, machine: MachineId) -> Struck {
    use Count::*;
    let leader = leader_near(world, machine);
    if world.cx.random.chance(300) {
        operator::hand_over(world, leader);
    } else {
        disable(world, leader)?;
    }
    for _ in 0..world.cx.random.within(1, 2) {
        let step = world.cx.random.pick(&[Election, EpochEnded, Seal, Takeover, Undo, Start]);
        let Some(mut target) = world.run_to(step, 2_500)? else { break };
        if world.cx.random.chance(700) {
            world.run_up_to(2 * world.cx.plan.latency_us.1)?;
        }
        if world.cx.random.chance(400) {
            let any = world.cx.random.below(world.machines.len());
            target = leader_near(world, any);
        }
        world.cx.count_if(!world.is_serving(), FaultInEpochChange);
        disable(world, target)?;
    }
    Ok(true)
}

/// Some processes crash just after the first has become a member.
pub fn during_bootstrap(world: &mut World) -> Checked {
    world.run_until(5_000_000, |it| it.all_running().any(|it| it.member.is_some()))?;
    let us = world.cx.random.scale(10, 20_000);
    world.run_us(us)?;
    for machine in world.members(0) {
        if world.cx.random.chance(600) {
            super::strike(world, super::Fault::Crash, machine)?;
        }
    }
    Ok(())
}
