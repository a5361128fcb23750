//! An operator who changes members, restores backups, forces new clusters and starts machines with
//! stale files or a shared template, and who does not wait for one action to finish.

use std::sync::Arc;

use mako_raft::replica::output::Role;
use mako_raft::replica::Replica;
use mako_raft::types::members::{MemberChange, MemberRequest, MemberTable, Verdict};

use super::backup::Backup;
use super::members;
use crate::sim::coverage::Count;
use crate::sim::faults::links::{around, fail};
use crate::sim::faults::Struck;
use crate::sim::world::files::{
    address_of, lists, machine_at, machines_in, render, voters_in, Name,
};
use crate::sim::world::network::Loss;
use crate::sim::world::{MachineId, Software, World, POLL_US};

/// A cluster is never careless.
const SHARD: usize = 0;
/// A command is repeated for this long.
const COMMAND_US: u64 = 5_000_000;
const MEMBERS_MAX: usize = 6;

/// Repeats `task` from a moment within `ms` on, until it is over or the faults end.
fn attempt(world: &mut World, ms: u64, mut task: impl FnMut(&mut World) -> bool + 'static) {
    let delay_us = world.cx.random.within(0, 1_000 * ms);
    let end_us = world.now() + delay_us + COMMAND_US;
    world.after(delay_us, move |world| {
        if !world.is_calm && !task(world) {
            world.every(POLL_US / 2, move |world| {
                !world.is_calm && world.now() < end_us && !task(world)
            });
        }
    });
}

fn later(world: &mut World, ms: u64, task: impl Fn(&mut World) + 'static) {
    attempt(world, ms, move |world| {
        task(world);
        true
    });
}

fn start_within(world: &mut World, ms: u64, machine: MachineId) {
    world.set_wall_clock(machine);
    later(world, ms, move |world| world.start(machine));
}

/// A running member of some lineage, and its table.
fn any_member(world: &mut World) -> Option<(MachineId, Arc<MemberTable>)> {
    let members = world
        .all_running()
        .filter(|it| it.lineage.is_some())
        .map(|it| (it.machine, it.table.clone()));
    let members: Vec<_> = members.collect();
    world.cx.random.choose(members)
}

/// The original file, the newest one, or any other.
fn any_file(world: &mut World) -> Arc<MemberTable> {
    let tables = world.cx.shards[SHARD].history.tables();
    let any = world.cx.random.below(tables.len());
    tables[world.cx.random.pick(&[0, tables.len() - 1, any])].clone()
}

fn any_name(world: &mut World, table: &MemberTable) -> String {
    table.members[world.cx.random.below(table.members.len())].name.clone()
}

pub fn initialize(world: &mut World, machine: MachineId) -> Struck {
    attempt(world, 0, move |world| super::initialize(world, machine));
    Ok(true)
}

/// Returns whether the replica has agreed.
pub fn lift_halt(world: &mut World, machine: MachineId) -> bool {
    let is_lifted = super::command(world, machine, "LiftHalt", Replica::lift_halt);
    if let Some(id) = world.machines[machine].process
        && is_lifted
    {
        world.cx.shards[SHARD].history.resumed(&world.lives[id]);
        world.cx.count(Count::LiftedHalt);
    }
    is_lifted
}

/// Tries to resume a halted lineage, and may stop the other lineages first.
pub fn lift_any_halt(world: &mut World, _: MachineId) -> Struck {
    let halted = world.all_running().find(|it| it.status.role_kind == Role::Halted);
    let Some((machine, lineage)) = halted.map(|it| (it.machine, it.lineage)) else {
        return Ok(false);
    };
    for other in 0..world.machines.len() {
        if world.process(other).is_some_and(|it| it.lineage != lineage)
            && world.cx.random.chance(800)
        {
            stop(world, other)?;
        }
    }
    attempt(world, 0, move |world| lift_halt(world, machine));
    Ok(true)
}

// Members.

pub fn add_member(world: &mut World, _: MachineId) -> Struck {
    let Some((via, table)) = any_member(world).filter(|(_, it)| it.members.len() < MEMBERS_MAX)
    else {
        return Ok(false);
    };
    let (count, random) = (world.machines.len(), &mut world.cx.random);
    let reused =
        random.choose((0..count).filter(|&it| !lists(&table, it))).filter(|_| random.chance(300));
    let name = format!("{}{count}", if random.chance(150) { "learner" } else { "n" });
    let machine = reused.unwrap_or_else(|| world.add_machine(SHARD, &name));
    request(
        world,
        via,
        MemberChange::Add(world.machines[machine].name.clone(), address_of(machine)),
    )
}

/// The target may be an earlier machine of the member, which cancels an unfinished move.
pub fn move_member(world: &mut World, _: MachineId) -> Struck {
    let Some((via, table)) = any_member(world) else { return Ok(false) };
    let name = any_name(world, &table);
    let earlier = (0..world.machines.len())
        .filter(|&it| world.machines[it].name == name && !lists(&table, it));
    let reused = world.cx.random.choose(earlier).filter(|_| world.cx.random.chance(400));
    let machine = reused.unwrap_or_else(|| world.add_machine(SHARD, &name));
    request(world, via, MemberChange::Update(name, address_of(machine)))
}

pub fn remove_member(world: &mut World, _: MachineId) -> Struck {
    let Some((via, table)) = any_member(world) else { return Ok(false) };
    let name = any_name(world, &table);
    request(world, via, MemberChange::Remove(name))
}

/// Removes all members but the first, and later reinstalls them without adding them.
pub fn scale_down_and_up(world: &mut World, _: MachineId) -> Struck {
    let Some((via, table)) = any_member(world) else { return Ok(false) };
    let delay_us = world.cx.random.within(1_000_000, 8_000_000);
    for member in table.members.iter().skip(1).rev() {
        request(world, via, MemberChange::Remove(member.name.clone()))?;
        let machine = machine_at(member.address.port);
        world.after(delay_us, move |world| later(world, 0, move |world| reinstall(world, machine)));
    }
    Ok(true)
}

fn request(world: &mut World, via: MachineId, change: MemberChange) -> Struck {
    world.cx.note(|| format!("the operator is {change}, through p{via}"));
    let lineage = world.process(via).and_then(|it| world.shard_of(it).history.of(it));
    let is_concurrent = lineage.is_some_and(|it| it.unfinished().next().is_some());
    world.cx.count_if(is_concurrent, Count::ConcurrentChange);
    let request = MemberRequest { id: world.cx.random.number(), change };
    attempt(world, 0, move |world| {
        let verdict = members::repeat(world, via, &request);
        let table = world
            .process(via)
            .filter(|_| verdict == Some(Verdict::Done))
            .map(|it| it.table.clone());
        if let Some(member) = table.as_ref().and_then(|it| it.named(request.change.name())) {
            install(world, machine_at(member.address.port), table.clone());
        }
        verdict.is_some()
    });
    Ok(true)
}

fn install(world: &mut World, id: MachineId, table: Option<Arc<MemberTable>>) {
    // A new process of a named shard may start with any file that lists it.
    let machine = &mut world.machines[id];
    if machine.shard_name.is_none() || !machine.file.as_ref().is_some_and(|it| lists(it, id)) {
        machine.file = table;
    }
    let [take_ms, start_ms] = [(); 2].map(|()| world.cx.random.pick(&[0, 500, 500, 4_000, 60_000]));
    later(world, take_ms, move |world| take_over(world, id));
    start_within(world, start_ms, id);
}

/// Stops the other machines of its name, and may take the data directory of one.
fn take_over(world: &mut World, new: MachineId) {
    for old in (0..world.machines.len()).filter(|&old| old != new) {
        if world.machines[old].name != world.machines[new].name {
            continue;
        }
        world.kill(old, "the operator stops it");
        let can_move = world.process(new).is_none()
            && world.machines[new].has_disk == world.machines[old].has_disk;
        if can_move && world.cx.random.chance(300) {
            world.cx.tell(new, || format!("gets the storage of p{old}"));
            world.machines[new].storage = world.wipe(old);
        }
        if world.cx.random.chance(400) {
            start_within(world, 8_000, old);
        }
    }
}

// New lineages.

/// Restores a backup on one or several voters, and wipes all, some or none of the others.
pub fn restore(world: &mut World, source: MachineId) -> Struck {
    let backup = Backup::take(world, source, None);
    world.backups.extend(backup);
    let Some(backup) = world.cx.random.choose(&world.backups).cloned() else { return Ok(false) };
    let file = any_file(world);
    let random = &mut world.cx.random;
    let (first, start_us) =
        (random.choose(voters_in(&file)), random.pick(&[0, 1_000_000, 7_000_000]));
    let (restored, wiped) = (random.pick(&[0, 0, 0, 700]), random.pick(&[0, 500, 1_000, 1_000]));
    for id in machines_in(&file) {
        let is_restored =
            first == Some(id) || world.machines[id].is_voter() && world.cx.random.chance(restored);
        if is_restored || world.cx.random.chance(wiped) {
            world.wipe(id);
            world.machines[id].file = Some(file.clone());
            is_restored.then(|| backup.restore(world, id)).transpose()?;
            world.after(if is_restored { 0 } else { start_us }, move |world| {
                start_within(world, 500, id)
            });
        }
    }
    Ok(true)
}

/// The other members may be dead, only unreachable, or even healthy.
pub fn force(world: &mut World, _: MachineId) -> Struck {
    let Some((survivor, table)) = any_member(world) else { return Ok(false) };
    match world.cx.random.below(3) {
        0 => machines_in(&table)
            .filter(|&it| it != survivor)
            .for_each(|it| world.kill(it, "the operator stops it")),
        1 => _ = fail(world, around(world, &[survivor]), Loss::AllFrames, (2_000, 15_000), None)?,
        _ => {}
    }
    attempt(world, 2_000, move |world| super::force(world, survivor));
    Ok(true)
}

// Processes and files.

pub fn stop(world: &mut World, machine: MachineId) -> Struck {
    let was_running = world.process(machine).is_some();
    world.kill(machine, "the operator stops it");
    Ok(was_running)
}

/// Restarts some machines or all, and may upgrade them.
pub fn restart(world: &mut World, _: MachineId) -> Struck {
    let permille = world.cx.random.pick(&[300, 300, 1_000]);
    for machine in 0..world.machines.len() {
        if world.cx.random.chance(permille) {
            stop(world, machine)?;
            if world.cx.random.chance(500) {
                world.machines[machine].software = Software::CURRENT;
            }
            start_within(world, 2_000, machine);
        }
    }
    Ok(true)
}

pub fn start_with_any_file(world: &mut World, machine: MachineId) -> Struck {
    let files = world.cx.shards[SHARD].history.tables().iter().filter(|it| lists(it, machine));
    world.machines[machine].file = world.cx.random.choose(files).cloned();
    stop(world, machine)?;
    if world.cx.random.chance(500) {
        world.wipe(machine);
    }
    world.start(machine);
    Ok(true)
}

pub fn start_missing_members(world: &mut World, _: MachineId) -> Struck {
    let table = any_member(world).map_or_else(|| any_file(world), |(_, it)| it);
    for machine in machines_in(&table) {
        world.machines[machine].file.get_or_insert_with(|| table.clone());
        start_within(world, 300, machine);
    }
    Ok(true)
}

/// Starts the machines of one file together and empty, as an orchestrator would. It spares some or
/// all of those that vote.
pub fn redeploy(world: &mut World, _: MachineId) -> Struck {
    let file = any_file(world);
    let (spared, delay_us) =
        (world.cx.random.pick(&[400, 1_000]), world.cx.random.pick(&[0, 0, 4_000_000]));
    for machine in machines_in(&file) {
        if world.process(machine).is_none_or(|it| it.seen.voter_since.is_none())
            || !world.cx.random.chance(spared)
        {
            world.wipe(machine);
            world.machines[machine].file = Some(file.clone());
            world.after(delay_us, move |world| start_within(world, 0, machine));
        }
    }
    Ok(true)
}

/// Starts the machine empty, with the first file that it ever had.
fn reinstall(world: &mut World, machine: MachineId) {
    world.wipe(machine);
    world.machines[machine].file =
        world.cx.shards[SHARD].history.tables().iter().find(|it| lists(it, machine)).cloned();
    world.start(machine);
}

/// Reinstalls the first machine, once the shard can do without it.
pub fn reinstall_founder(world: &mut World, target: MachineId) -> Struck {
    if world.all_running().all(|it| it.status.voters.len() < 3) {
        return add_member(world, target);
    }
    reinstall(world, 0);
    Ok(true)
}

/// Lists more or fewer machines, perhaps in another order, restarts some of them with that file, and
/// adds some of the new ones afterwards.
pub fn render_for_another_size(world: &mut World, _: MachineId) -> Struck {
    let member = any_member(world);
    let table = member.as_ref().map_or_else(|| any_file(world), |(_, it)| it.clone());
    let size = world.cx.random.pick(&[1, 3, 5, 5]);
    let mut listed: Vec<MachineId> = machines_in(&table).take(size).collect();
    while listed.len() < size {
        listed.push(world.add_machine(SHARD, &format!("n{}", world.machines.len())));
    }
    listed.rotate_left(world.cx.random.chance(200).into());
    let file = render(&listed, world, 0);
    if voters_in(&file).next().is_none() {
        return Ok(false);
    }
    world.cx.shards[SHARD].history.rendered(&file);
    let (restarted, wipes) = (world.cx.random.pick(&[0, 400]), world.cx.random.chance(500));
    for machine in listed.into_iter().rev() {
        world.machines[machine].file = Some(file.clone());
        match world.cx.random.chance(restarted) {
            true if wipes => drop(world.wipe(machine)),
            true => world.kill(machine, "the operator stops it"),
            false => {}
        }
        start_within(world, 2_000, machine);
        if let Some((via, _)) = member.as_ref()
            && !lists(&table, machine)
            && world.cx.random.chance(600)
        {
            request(
                world,
                *via,
                MemberChange::Add(world.machines[machine].name.clone(), address_of(machine)),
            )?;
        }
    }
    Ok(true)
}

/// Empty processes of another name take the addresses of some machines for a while.
pub fn start_staging(world: &mut World, _: MachineId) -> Struck {
    if world.cx.shards[SHARD].name.is_none() || world.all_running().any(|it| it.name.is_none()) {
        return Ok(false);
    }
    for machine in 0..world.machines.len() {
        if world.cx.random.chance(400) {
            world.wipe(machine);
            world.machines[machine].shard_name = Some(Name::Staging);
            world.start(machine);
            later(world, 8_000, move |world| end_staging(world, machine));
        }
    }
    Ok(true)
}

pub fn end_staging(world: &mut World, machine: MachineId) {
    if world.machines[machine].shard_name == Some(Name::Staging) {
        world.wipe(machine);
        world.machines[machine].shard_name = world.cx.shards[SHARD].name;
    }
}

/// Adds a name to all files, which takes effect at each machine's next start.
pub fn name_the_shard(world: &mut World, target: MachineId) -> Struck {
    if world.cx.shards[SHARD].name.is_some() || world.cx.random.chance(600) {
        return Ok(false);
    }
    world.cx.shards[SHARD].name = Some(Name::Production);
    for machine in &mut world.machines {
        (machine.shard_name, machine.software) = (Some(Name::Production), Software::CURRENT);
    }
    restart(world, target)
}
