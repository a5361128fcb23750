//! The operator adds, moves, removes and replaces members while faults strike.

use mako_raft::types::members::{MemberChange, MemberRequest, Verdict};
use mako_raft::types::snapshot::DatabaseState;

use crate::sim::checks::ensure;
use crate::sim::checks::tolerance::{may_crash, may_lose};
use crate::sim::coverage::Count;
use crate::sim::faults::processes::available;
use crate::sim::faults::Struck;
use crate::sim::process::Process;
use crate::sim::world::files::{address_of, lists};
use crate::sim::world::{MachineId, World, POLL_US};

const MACHINES_MAX: usize = 10;
/// A member that the shard cannot do without for this many polls is not replaced.
const PATIENCE: u32 = 50;

/// Starts a command, unless one is running. It often removes or moves `target` itself.
pub fn change(world: &mut World, target: MachineId) -> Struck {
    let number = world.machines[target].shard;
    let (shard, name) = (&world.cx.shards[number], world.machines[target].name.clone());
    let has_twin = shard.machines.iter().any(|&it| world.machines[it].twin.is_some());
    if shard.request.is_some() || has_twin || !shard.members.contains(&target) {
        return Ok(false);
    }
    let voters = shard.table.staying().filter(|it| it.is_voter()).count();
    let (count, is_shrinking) =
        (shard.machines.len(), shard.table.members.iter().any(|it| it.is_leaving));
    // The library takes a member that does not answer for lost, so the operator must know better.
    let is_dispensable = world.awake(target).is_some()
        || world.machines[target].process.is_none_or(|it| may_lose(world, it));
    let may_remove =
        !is_shrinking && (voters > 3 && is_dispensable || !world.machines[target].is_voter());
    let change = match world.cx.random.below(5) {
        0..=1 if may_remove => MemberChange::Remove(name),
        _ if count >= MACHINES_MAX => return Ok(false),
        0..=3 if voters < 5 => {
            let name =
                format!("{}{count}", if world.cx.random.chance(200) { "learner" } else { "p" });
            MemberChange::Add(name.clone(), address_of(world.add_machine(number, &name)))
        }
        _ if world.cx.is_planned
            || !available(world, target).is_some_and(|it| may_lose(world, it)) =>
        {
            return Ok(false)
        }
        _ => MemberChange::Update(name.clone(), address_of(world.add_machine(number, &name))),
    };
    world.cx.note(|| format!("the operator is {change}"));
    world.cx.shards[number].request = Some(MemberRequest { id: world.cx.random.number(), change });
    Ok(true)
}

/// Returns the verdict, unless the command is pending or the process does not answer.
pub fn repeat(world: &mut World, via: MachineId, request: &MemberRequest) -> Option<Verdict> {
    let verdict = world.ask(via, |replica| replica.change_members(request.clone()));
    let verdict = verdict.filter(|it| !matches!(it, Verdict::Pending(_)))?;
    world.cx.tell(via, || format!("ends {}: {verdict:?}", request.change));
    let count = match request.change {
        MemberChange::Add(..) => Count::Addition,
        MemberChange::Update(..) => Count::Move,
        MemberChange::Remove(_) => Count::Removal,
    };
    world.cx.count_if(verdict == Verdict::Done, count);
    Some(verdict)
}

/// Repeats the command, and starts and stops processes as the member table says.
pub(super) fn tend(world: &mut World, number: usize) {
    if let Some(request) = world.cx.shards[number].request.clone() {
        let via = world.any_member(number);
        if let Some(verdict) = repeat(world, via, &request) {
            let has_leader = world.process(via).is_some_and(|it| it.status.leader.is_some());
            let shard = &mut world.cx.shards[number];
            shard.has_open_change |= verdict != Verdict::Done && !has_leader;
            shard.request = None;
            let is_true = verdict != Verdict::Done || request.change.is_done(&shard.table);
            world.verify(|_| {
                ensure(is_true, "a change that is reported is made", || request.change.to_string())
            });
        }
    }
    if world.cx.shards[number].table.is_seed() {
        return;
    }
    for machine in world.cx.shards[number].machines.clone() {
        // The operator takes a while, in which a removed process may even be restarted.
        if !world.cx.random.chance(200) {
            continue;
        }
        match world.cx.shards[number].members.contains(&machine) {
            true if world.machines[machine].file.is_none() => install(world, machine),
            true => reinstall_if_cut_off(world, machine),
            false if !is_needed(world, machine) => world.kill(machine, "it is no member any more"),
            // Some members already take the new machine for this process, and do not hear the old one.
            false
                if world.is_calm
                    && world.leader(number).is_some_and(|it| it.machine == machine) =>
            {
                super::hand_over(world, machine);
            }
            false => {}
        }
    }
}

/// Leadership is never transferred to a diverged replica. If all databases have diverged, a leader
/// that is being removed therefore stays until it is restarted, as its status advises.
pub(super) fn restart_diverged_leader(world: &mut World, shard: usize) {
    let Some(leader) = world.leader(shard) else { return };
    let voters = || world.running(shard).filter(|it| leader.status.voters.contains(&it.me));
    let databases = || voters().filter(|it| !it.status.is_witness);
    let is_due = leader.table.get(leader.me).is_some_and(|it| it.is_leaving)
        && databases().all(|it| it.status.snapshot.database == DatabaseState::Diverged)
        && databases().any(|it| it.id != leader.id)
        && voters().filter(|it| it.has_seat()).count() > leader.status.voters.len() / 2 + 1;
    if is_due {
        let machine = leader.machine;
        world.kill(machine, "its database has diverged, and it is being removed");
        world.start(machine);
    }
}

/// It has been moved, and the shard cannot do without it yet.
fn is_needed(world: &World, old: MachineId) -> bool {
    let (name, shard) = (&world.machines[old].name, world.machines[old].shard);
    let lacks_seat = |&it: &MachineId| {
        world.machines[it].name == *name && !world.process(it).is_some_and(Process::has_seat)
    };
    world.cx.shards[shard].members.iter().any(lacks_seat)
        && world.process(old).is_some_and(|it| !may_lose(world, it.id) && !stays_learner(world, it))
}

/// A sole voter does not promote a newcomer that has been moved. That process keeps the seat until
/// it is stopped, as the manual says.
fn stays_learner(world: &World, moved: &Process) -> bool {
    world.leader(moved.shard).is_some_and(|leader| {
        let status = leader.replica.status();
        status.voters == [leader.me]
            && status.learners.contains(&moved.me)
            && !status.changing_members
            && leader.table.get(moved.me).is_some_and(|it| it.address != address_of(moved.machine))
    })
}

/// Starts a new machine. One that replaces another may get its directory, or start beside it.
fn install(world: &mut World, new: MachineId) {
    let (name, shard) = (&world.machines[new].name, world.machines[new].shard);
    let old = world.incarnations(shard).rfind(|it| world.machines[it.machine].name == *name);
    if let Some((id, old)) = old.map(|it| (it.id, it.machine)) {
        if world.machines[old].is_held {
            return;
        }
        if world.cx.random.chance(500) && may_lose(world, id) {
            world.wipe(old);
        } else if world.cx.plan.is_durable() {
            world.machines[new].storage = world.wipe(old);
            world.machines[new].storage.table = None;
        }
    }
    super::reinstall(world, new);
}

/// A process that can reach no present member needs the current file, as the manual says.
fn reinstall_if_cut_off(world: &mut World, machine: MachineId) {
    let shard = &world.cx.shards[world.machines[machine].shard];
    let Some(life) = world.process(machine) else {
        // It may be down because its file or its saved table is of no use.
        if !world.repairs.values().any(|it| it.scope.is_on(machine)) {
            super::reinstall(world, machine);
        }
        return;
    };
    let is_known = |it: &Process| {
        it.id != life.id && it.table == shard.table && lists(&life.table, it.machine)
    };
    let is_cut_off =
        life.table.version < shard.table.version && !world.running(life.shard).any(is_known);
    if is_cut_off && available(world, machine).is_some_and(|it| may_crash(world, it)) {
        world.kill(machine, "it gets the current file");
        super::reinstall(world, machine);
    }
}

/// The command has ended, exactly the members are running, and they have the same table.
pub(super) fn is_settled(world: &World, number: usize) -> bool {
    let shard = &world.cx.shards[number];
    let is_in_place = |&id: &MachineId| match world.process(id) {
        Some(life) => shard.members.contains(&id) && life.table == shard.table,
        None => !shard.members.contains(&id) || world.machines[id].file.is_some(),
    };
    shard.request.is_none()
        && shard.table.members.iter().all(|it| !it.is_leaving)
        && (shard.table.is_seed() || shard.machines.iter().all(is_in_place))
}

/// Each voter in turn is wiped, once all vote and the shard can do without it.
pub fn replace_in_turn(world: &mut World, target: MachineId) -> Struck {
    let shard = world.machines[target].shard;
    if std::mem::replace(&mut world.cx.shards[shard].is_replacing, true) {
        return Ok(false);
    }
    let (mut left, mut waited) = (world.voters(shard), 0);
    world.cx.random.shuffle(&mut left);
    world.every(POLL_US, move |world| {
        let next = left
            .last()
            .copied()
            .filter(|_| !world.is_calm && !world.cx.shards[shard].is_recovering);
        world.cx.shards[shard].is_replacing = next.is_some();
        let Some(machine) = next else { return false };
        let all_vote =
            world.voters(shard).iter().all(|&it| world.process(it).is_some_and(Process::has_seat));
        let is_due = all_vote && available(world, machine).is_some_and(|it| may_lose(world, it));
        if is_due {
            world.wipe(machine);
            let delay_us = world.cx.random.scale(1_000, 1_000_000);
            world.start_after(delay_us, machine);
        }
        waited = if is_due { 0 } else { (waited + 1) % PATIENCE };
        left.truncate(left.len() - usize::from(waited == 0));
        true
    });
    Ok(true)
}
