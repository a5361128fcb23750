//! Hosts are slow, stall, or lose a log.

use super::disks::with_defect;
use super::processes::freeze_for;
use super::{Scope, Struck};
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::recovery::bank;
use crate::sim::checks::Checked;
use crate::sim::host::bank::{Activity, Bank};
use crate::sim::operator;
use crate::sim::plan::Feature;
use crate::sim::process::Threads;
use crate::sim::world::{Context, MachineId, World, LIVENESS_MS};

const BURST_US: u64 = 2_200_000;

pub fn block_callback(world: &mut World, machine: MachineId) -> Struck {
    let partition = world.cx.random.below(world.cx.plan.partitions);
    let Some(id) = world.machines[machine].process else { return Ok(false) };
    world.lives[id].applier.set_blocked(partition, true);
    world.until_repaired((20, 8_000), Scope::Inside(machine), move |world| {
        world.lives[id].applier.set_blocked(partition, false);
        world.wake(id);
    });
    Ok(true)
}

/// A worker submits an entry in half of `gap_us` on average, so this keeps a follower that busy.
fn replay_at(world: &mut World, machine: MachineId, busy_percent: u64) -> Struck {
    let us = world.cx.plan.load.gap_us * busy_percent / 100;
    with_defect(world, machine, (3_000, 12_000), move |it, is_on| {
        it.replay_us = is_on.then_some(us)
    })
}

pub fn slow_replay(world: &mut World, machine: MachineId) -> Struck {
    let busy_percent = world.cx.random.pick(&[50, 70, 80]);
    replay_at(world, machine, busy_percent)
}

pub fn burst(world: &mut World, machine: MachineId) -> Struck {
    for member in world.members(world.machines[machine].shard) {
        replay_at(world, member, 70)?;
    }
    let load = world.cx.plan.load;
    world.cx.plan.load.gap_us = load.gap_us / 6;
    world.run_us(BURST_US)?;
    world.cx.plan.load = load;
    Ok(true)
}

pub fn fail_saves(world: &mut World, machine: MachineId) -> Struck {
    with_defect(world, machine, (1_000, 10_000), |it, is_on| it.saves_fail = is_on)
}

pub fn hang_saves(world: &mut World, machine: MachineId) -> Struck {
    with_defect(world, machine, (1_000, 10_000), |it, is_on| it.saves_hang = is_on)
}

/// Acts on the bank that executes in the shard of `machine`, and returns its machine.
fn with_executing(
    world: &mut World,
    machine: MachineId,
    act: impl FnOnce(&mut Bank),
) -> Option<MachineId> {
    let leader = world.executing(world.machines[machine].shard)?;
    world
        .with(leader, |threads, _| {
            threads.host.bank_mut().filter(|it| it.has_watermark()).map(act)
        })?
        .map(|()| leader)
}

pub fn refuse_log(world: &mut World, machine: MachineId) -> Struck {
    let leader = with_executing(world, machine, |_| ());
    let refuse = |threads: &mut Threads, cx: &mut Context| match cx.plan.has(Feature::Preemption)
        && cx.random.chance(400)
    {
        true => threads.refuses_in_turn = true,
        false => threads.intakes.refuse_next(),
    };
    Ok(leader.and_then(|it| world.with(it, refuse)).is_some())
}

pub fn drop_log(world: &mut World, machine: MachineId) -> Struck {
    let leader = world.leader(world.machines[machine].shard).map(|it| it.machine);
    let drop_next = |threads: &mut Threads, _: &mut Context| {
        threads.host.ledger_mut().filter(|it| it.is_executing()).map(|it| it.drops_next = true)
    };
    Ok(leader.and_then(|it| world.with(it, drop_next)).flatten().is_some())
}

/// The leader's host loses its leadership, and its process survives.
pub fn depose(world: &mut World, leader: MachineId) -> Struck {
    match world.cx.random.chance(500) {
        true => refuse_log(world, leader),
        false => Ok(freeze_for(world, leader, (1_000, 2_500)).is_some()),
    }
}

pub fn fail_undo(world: &mut World, machine: MachineId) -> Struck {
    with_executing(world, machine, |it| it.fails_next_undo = true)
        .map_or(Ok(false), |leader| depose(world, leader))
}

pub fn stop_late(world: &mut World, machine: MachineId) -> Struck {
    let leader = with_executing(world, machine, |it| it.stops_late = true);
    Ok(leader.is_some_and(|it| operator::hand_over(world, it)))
}

pub fn submit_stray_log(world: &mut World, machine: MachineId) -> Struck {
    let has_struck = world.with(machine, |threads, cx| {
        let partition = cx.random.below(cx.plan.partitions);
        let is_refused = threads.intakes.is_closed() && !threads.is_leaving();
        let ledger = threads
            .host
            .ledger_mut()
            .filter(|it| is_refused && it.has_snapshots() && it.is_idle())?;
        ledger.execute(partition, 40);
        Some(ledger.submit(partition, &mut threads.intakes, cx))
    });
    Ok(has_struck.flatten().is_some())
}

/// A client sends a log that is too long to each new leader, while saves take three seconds.
pub fn retry_refused_log(world: &mut World, machine: MachineId) -> Struck {
    world.repair_all();
    world.end_noise();
    if !world.poll(10_000, |it| bank::is_healthy(it).is_ok() && operator::is_idle(it))? {
        return Ok(false);
    }
    let (shard, slow_us) =
        (world.machines[machine].shard, 3_000_000 / world.cx.plan.partitions as u64);
    let usual_us = std::mem::replace(&mut world.cx.plan.table_us, slow_us);
    for _ in 0..5 {
        await_with_help(world, |it| it.is_serving())?;
        let leader = world.executing(shard);
        refuse_log(world, machine)?;
        world.run_until(2_000_000, |it| it.executing(shard) != leader)?;
    }
    world.cx.plan.table_us = usual_us;
    await_with_help(world, |it| bank::is_healthy(it).is_ok())?;
    Ok(true)
}

/// With little space to spill, a rebuild may need a pause of the load. If the entries after every
/// snapshot have been dropped, it needs an adoption. The replicas say so in both cases.
fn await_with_help(world: &mut World, holds: fn(&mut World) -> bool) -> Checked {
    let had_load = world.cx.has_load;
    if world.cx.plan.has(Feature::SmallSpill) && !world.poll(LIVENESS_MS, holds)? {
        world.cx.exempt(Exemption::PausedLoad);
        world.cx.has_load = false;
        bank::adopt_last_databases(world);
    }
    world.expect("the shard recovers from a log that every leader refuses", holds)?;
    world.cx.has_load = had_load;
    Ok(())
}

fn set_activity(
    world: &mut World,
    shard: usize,
    partitions: Vec<usize>,
    activity: Activity,
) -> Struck {
    let set = move |world: &mut World, activity| {
        partitions.iter().for_each(|&it| world.cx.shards[shard].activities[it] = activity)
    };
    set(world, activity);
    world.until_repaired((500, 8_000), Scope::Shard, move |world| set(world, Activity::Busy));
    Ok(true)
}

pub fn idle_workers(world: &mut World, machine: MachineId) -> Struck {
    let partitions =
        (0..world.cx.plan.partitions).filter(|_| world.cx.random.chance(600)).collect();
    set_activity(world, world.machines[machine].shard, partitions, Activity::Idle)
}

pub fn stall_worker(world: &mut World, machine: MachineId) -> Struck {
    let partition = world.cx.random.below(world.cx.plan.partitions);
    let is_untimed = world.cx.random.chance(300) && world.cx.plan.shards == 1;
    let activity = if is_untimed { Activity::Untimed } else { Activity::Stalled };
    set_activity(world, world.machines[machine].shard, vec![partition], activity)?;
    world.run_up_to(3_000_000).map(|()| true)
}

pub fn replay_wrongly(world: &mut World, machine: MachineId) -> Struck {
    let corrupt = |bank: &mut Bank| bank.accounts.corrupt();
    let has_struck =
        world.with(machine, |threads, _| threads.host.bank_mut().map(corrupt)).is_some();
    world.cx.shards[world.machines[machine].shard].has_wrong_replay |= has_struck;
    Ok(has_struck)
}
