//! Disks fail, are lost or damaged, and return with old contents.

use super::processes::{available, crash, restart_later};
use super::{Fault, Scope, Struck};
use crate::sim::checks::ensure;
use crate::sim::checks::tolerance::{may_crash, may_lose, others_have_all_of};
use crate::sim::coverage::Count;
use crate::sim::operator;
use crate::sim::world::disk::{Damage, Disk};
use crate::sim::world::machine::Defects;
use crate::sim::world::{MachineId, World, POLL_US};

/// A member that is to forget something waits this long for a moment when the shard can do without it.
const FORGET_US: u64 = 6_000_000;

fn may_lose_disk(world: &World, machine: MachineId) -> bool {
    world.machines[machine].has_disk
        && available(world, machine).is_some_and(|it| may_lose(world, it))
}

pub fn lose(world: &mut World, machine: MachineId) -> Struck {
    let is_possible = may_lose_disk(world, machine);
    if is_possible {
        world.wipe(machine);
        restart_later(world, machine);
    }
    Ok(is_possible)
}

pub fn fail_write(world: &mut World, machine: MachineId) -> Struck {
    let is_possible = world.machines[machine].has_disk
        && available(world, machine).is_some_and(|it| may_crash(world, it));
    world.machines[machine].defects.fails_next_write |= is_possible;
    Ok(is_possible)
}

/// The machine has a defect for a time within `ms`. `set` turns it on and off.
pub fn with_defect(
    world: &mut World,
    machine: MachineId,
    ms: (u64, u64),
    set: impl Fn(&mut Defects, bool) + 'static,
) -> Struck {
    set(&mut world.machines[machine].defects, true);
    world.until_repaired(ms, Scope::Inside(machine), move |world| {
        set(&mut world.machines[machine].defects, false);
        world.with(machine, |_, _| ());
    });
    Ok(true)
}

pub fn slow_down(world: &mut World, machine: MachineId) -> Struck {
    // A vote needs a sync, so one that outlasts the election timeout is a case of its own.
    let election_us = 1_000 * world.cx.plan.timing.election_ms;
    let delay_us = match world.cx.random.chance(333) {
        true => world.cx.random.within(election_us, election_us.max(1_500_000)),
        false => world.cx.random.scale(1_000, 800_000),
    };
    with_defect(world, machine, (10, 3_000), move |it, is_on| {
        it.disk_delay_us = delay_us * u64::from(is_on)
    })
}

pub fn hang(world: &mut World, machine: MachineId) -> Struck {
    let has_disk = world.machines[machine].has_disk;
    with_defect(world, machine, (500, 8_000), move |it, is_on| it.is_disk_hung = is_on && has_disk)
}

pub fn report_damage(world: &mut World, machine: MachineId) -> Struck {
    with_defect(world, machine, (500, 8_000), |it, is_on| it.is_disk_damaged = is_on)
}

/// Another program fills the disk, or the disk turns out to be small. The replica measures that
/// before it takes further entries. Otherwise their write might fail, which is another fault.
pub fn limit_space(world: &mut World, machine: MachineId) -> Struck {
    let free_segments = world.cx.random.scale(3, 32);
    world.machines[machine].limit_space(Some(free_segments));
    let is_frozen = world.machines[machine].has_disk && world.awake(machine).is_none();
    if let Some(id) = world.machines[machine].process
        && is_frozen
    {
        world.lives[id].learn_free_space(world.machines[machine].disk().readings());
    }
    world.ask(machine, |_| ());
    world.until_repaired((500, 20_000), Scope::Inside(machine), move |world| {
        world.machines[machine].limit_space(None);
    });
    Ok(world.machines[machine].disk().capacity_bytes().is_some())
}

/// The same for all replicas of the shard, whose disks are usually alike.
pub fn limit_all_space(world: &mut World, machine: MachineId) -> Struck {
    let members = world.members(world.machines[machine].shard);
    members.into_iter().try_fold(false, |has_struck, it| Ok(limit_space(world, it)? || has_struck))
}

/// Copies all directories, or puts the last copy of this one back.
pub fn return_from_copy(world: &mut World, machine: MachineId) -> Struck {
    let is_of_member = |it: &Disk| {
        (it.lineage(), it.member())
            == (world.machines[machine].disk().lineage(), world.machines[machine].disk().member())
    };
    if !world.machines[machine].copy.as_ref().is_some_and(is_of_member)
        || world.cx.random.chance(300)
    {
        world
            .machines
            .iter_mut()
            .filter(|it| it.has_disk)
            .for_each(|it| it.copy = Some(it.disk().copy()));
        return Ok(false);
    }
    let copy = world.machines[machine].copy.take().expect("it was checked");
    forget(world, machine, |world, machine| world.machines[machine].storage.disk = copy)
}

pub fn cut_power(world: &mut World, machine: MachineId) -> Struck {
    forget(world, machine, |world, machine| {
        world.machines[machine].storage.disk.cut_power(&mut world.cx.random)
    })
}

/// The member crashes, and loses something as soon as the others have all that it had.
fn forget(
    world: &mut World,
    machine: MachineId,
    lose: impl FnOnce(&mut World, MachineId) + 'static,
) -> Struck {
    let number = world.machines[machine].shard;
    let shard = &world.cx.shards[number];
    let is_reckless = !shard.is_tolerated;
    let is_steady = shard.request.is_none() && world.machines.iter().all(|it| !it.is_held);
    if !is_steady || !crash(world, machine)? {
        return Ok(false);
    }
    world.machines[machine].is_held = true;
    let (mut lose, end_us) = (Some(lose), world.now() + FORGET_US);
    world.every(POLL_US, move |world| {
        let is_kept = others_have_all_of(world, machine);
        let is_late = world.now() >= end_us || !world.cx.is_noisy;
        if let Some(lose) = lose.take_if(|_| (is_kept || is_reckless) && !is_late) {
            let before = world.machines[machine].disk().synced_last();
            lose(world, machine);
            world.cx.tell(machine, || "returns with less than it had".into());
            world
                .cx
                .count_if(world.machines[machine].disk().synced_last() < before, Count::Forgotten);
            world.cx.shards[number].has_forgotten = true;
            if !is_kept {
                world.cx.shards[number].log.let_replicas_differ();
            }
        }
        world.machines[machine].is_held = lose.is_some() && !is_late;
        world.start(machine);
        world.machines[machine].is_held
    });
    Ok(true)
}

/// The volumes of a shard are restored from copies. In a cluster all return to the same moment.
/// Otherwise a majority does, and the others start later. Returns whether that has happened.
pub fn roll_back(world: &mut World) -> Struck {
    let (plan, number) = (world.cx.plan.clone(), world.cx.random.below(world.cx.shards.len()));
    super::stop(world);
    if !operator::complete(world)? || !operator::leave(world)? || !operator::await_service(world)? {
        return Ok(false);
    }
    let mut machines = world.members(number);
    world.cx.random.shuffle(&mut machines);
    machines.sort_by_key(|&it| !world.machines[it].is_voter());
    let late = machines.split_off(if plan.shards > 1 {
        machines.len()
    } else {
        world.voters(number).len() / 2 + 1
    });
    let is_copied_offline = world.cx.random.chance(500);
    machines.iter().filter(|_| is_copied_offline).for_each(|&it| world.close(it));
    let copies = machines.iter().map(|&it| (it, world.machines[it].disk().copy())).collect();
    machines.iter().for_each(|&it| world.start(it));
    if !operator::await_service(world)? {
        return Ok(false);
    }
    let [run_ms, join_ms] = [(); 2].map(|()| world.cx.random.scale(1_000, 10_000));
    world.run_ms(run_ms)?;
    late.iter().for_each(|&it| world.kill(it, "its volume is restored"));
    restore_copies(world, copies);
    let down_ms = world.cx.random.within(0, 500);
    world.run_ms(down_ms)?;
    machines.iter().for_each(|&it| world.start(it));
    world.run_ms(join_ms)?;
    late.iter().for_each(|&it| world.start(it));
    world.run_ms(if plan.may_compact() { 25_000 } else { 8_000 }).map(|()| true)
}

/// Ends these processes of one shard, and puts their earlier disks back.
pub fn restore_copies(world: &mut World, copies: Vec<(MachineId, Disk)>) {
    let number = world.machines[copies[0].0].shard;
    for (machine, copy) in copies {
        world.kill(machine, "its volume is restored");
        world.machines[machine].storage.disk = copy;
    }
    world.struck.set(Fault::RollBack, true);
    world.cx.transfers.allows_partial = true;
    world.cx.shards.iter_mut().for_each(|it| it.exceed_tolerance());
    let shard = &mut world.cx.shards[number];
    (shard.has_forgotten, shard.has_lost_acknowledged) = (true, world.cx.plan.shards > 1);
    shard.log.let_replicas_differ();
}

/// Damages a file of the stored snapshot, and often restarts the process so that it needs it.
pub fn damage_snapshot(world: &mut World, machine: MachineId) -> Struck {
    use Damage::*;
    let damage = world.cx.random.pick(&[FlippedBit, Truncated, Zeroed, Missing]);
    if !may_lose_disk(world, machine) || !damage_file(world, machine, damage) {
        return Ok(false);
    }
    Ok(world.cx.random.chance(400) || crash(world, machine)?)
}

/// Returns whether the machine had a snapshot.
pub fn damage_file(world: &mut World, machine: MachineId, damage: Damage) -> bool {
    let path = world.machines[machine].storage.disk.damage_snapshot(damage, &mut world.cx.random);
    world.cx.shards[world.machines[machine].shard].has_damaged_snapshot = true;
    world.cx.trace.minor(world.cx.schedule.now, machine as u16, || format!("{path:?}: {damage:?}"));
    path.is_some()
}

/// A replica is shut down, and its newest segment then loses its end. The operator wipes it.
pub fn cut_log_short(world: &mut World, machine: MachineId) -> Struck {
    let disk = world.machines[machine].disk();
    if !may_lose_disk(world, machine)
        || disk.is_armed()
        || disk.is_damaged()
        || disk.member().is_none()
    {
        return Ok(false);
    }
    world.close(machine);
    let is_refused = world.machines[machine].storage.disk.lose_tail(&mut world.cx.random);
    ensure(is_refused != Some(false), "a log that has lost its synced end is refused", || {
        format!("p{machine}")
    })?;
    world.wipe(machine);
    restart_later(world, machine);
    Ok(is_refused.is_some())
}
