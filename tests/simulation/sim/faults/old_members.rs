//! A majority returns from copies that predate a change of members, and elects a leader of its own.

use std::sync::Arc;

use mako_raft::replica::output::Role;
use mako_raft::types::members::{MemberChange, MemberRequest, MemberTable, Verdict};

use super::links::{block, both_ways, unblock};
use super::{Fault, Struck};
use crate::sim::checks::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::host::bank::Activity;
use crate::sim::operator::histories::{is_excluded, Acknowledged};
use crate::sim::operator::{self, histories, members, status};
use crate::sim::world::files::address_of;
use crate::sim::world::machine::Storage;
use crate::sim::world::{MachineId, Software, World};

const CHANGED_MEMBERS_WIN: &str = "the history that has changed its members wins";
const CHANGE_MS: u64 = 20_000;

/// The volumes and the files of some machines of one shard.
pub struct Copies(Vec<(MachineId, Storage, Option<Arc<MemberTable>>)>);

impl Copies {
    pub fn take(world: &World, machines: &[MachineId]) -> Self {
        let copy = |&id: &MachineId| {
            (id, world.machines[id].storage.copy(), world.machines[id].file.clone())
        };
        Self(machines.iter().map(copy).collect())
    }

    /// Ends their processes. With its old file, a process refuses links from the later members.
    pub fn restore(self, world: &mut World, has_old_files: bool) {
        world.cx.transfers.allows_partial = true;
        world.cx.shards.iter_mut().for_each(|it| it.exceed_tolerance());
        for (id, storage, file) in self.0 {
            world.kill(id, "its volume is restored");
            (world.machines[id].storage, world.machines[id].file) = (storage, file);
            if !has_old_files {
                operator::refresh_file(world, id);
            }
            let shard = &mut world.cx.shards[world.machines[id].shard];
            shard.has_forgotten = true;
            shard.log.let_replicas_differ();
        }
    }
}

/// Returns whether the change has completed, and the shard serves with all its members.
fn change(world: &mut World, shard: usize, change: MemberChange) -> Struck {
    let request = MemberRequest { id: world.cx.random.number(), change };
    let is_done = |world: &mut World| {
        let via = world.any_member(shard);
        members::repeat(world, via, &request) == Some(Verdict::Done)
    };
    Ok(world.poll(CHANGE_MS, is_done)?
        && world.poll(CHANGE_MS, |it| operator::is_idle(it))?
        && operator::await_service(world)?)
}

pub fn add_voter(world: &mut World, shard: usize) -> Struck {
    let name = format!("p{}", world.machines.len());
    let address = address_of(world.add_machine(shard, &name));
    change(world, shard, MemberChange::Add(name, address))
}

pub fn has_leader(world: &World, side: &[MachineId]) -> bool {
    side.iter().filter_map(|&it| world.process(it)).any(|it| it.replica.role() == Role::Leader)
}

/// Restarts what the end of the run has shut down, with the current release, and shrinks the shard.
fn prepare(world: &mut World, shard: usize) -> Struck {
    for id in world.shards().flat_map(|it| world.members(it)).collect::<Vec<_>>() {
        world.close(id);
        world.machines[id].software = Software::CURRENT;
        operator::refresh_file(world, id);
    }
    world.cx.shards.iter_mut().for_each(|it| it.activities.fill(Activity::Busy));
    world.cx.has_load = true;
    super::stop(world);
    let (mut is_ready, voters) = (operator::await_service(world)?, world.cx.random.pick(&[1, 3]));
    while is_ready && world.voters(shard).len() > voters {
        let leaving = world.voters(shard);
        let name = world.machines[world.cx.random.pick(&leaving)].name.clone();
        is_ready = change(world, shard, MemberChange::Remove(name))?;
    }
    Ok(is_ready)
}

/// Ends a run. Returns whether the shard was able to change its members.
pub fn strike(world: &mut World) -> Struck {
    let shard = world.cx.random.below(world.cx.shards.len());
    if !prepare(world, shard)? {
        return Ok(false);
    }
    let mut old = world.voters(shard);
    world.cx.random.shuffle(&mut old);
    old.truncate(old.len() / 2 + 1);
    let is_copied_offline = world.cx.random.chance(500);
    old.iter().filter(|_| is_copied_offline).for_each(|&it| world.close(it));
    let copies = Copies::take(world, &old);
    let common = old.iter().map(|&it| world.machines[it].disk().synced_last()).max();
    old.iter().for_each(|&it| world.start(it));
    for _ in 0..world.cx.random.pick(&[1, 2, 2, 2, 3]) {
        if !add_voter(world, shard)? {
            return Ok(false);
        }
    }
    world.run_up_to(5_000_000)?;

    world.struck.set(Fault::OldMembers, true);
    let mut current = world.members(shard);
    current.retain(|it| !old.contains(it));
    let has_old_files = world.cx.random.chance(500);
    copies.restore(world, has_old_files);
    let mut acknowledged = Acknowledged::after(common.unwrap_or(0));
    acknowledged.note(world, &current);
    start_in_any_order(world, &old, &current)?;

    let has_forked = |world: &World| {
        let disks = |(a, b): (MachineId, MachineId)| [a, b].map(|it| world.machines[it].disk());
        both_ways(&old, &current).into_iter().map(disks).any(|[a, b]| a.contradicts(b).is_some())
    };
    if status::to_back_up(world, shard).is_empty() {
        // The copies have met the others before they could elect a leader.
        world.expect("the status names a contradiction", |world| {
            !has_forked(world) || !status::to_back_up(world, shard).is_empty()
        })?;
        return acknowledged.check(world, shard).map(|()| true);
    }
    // A copy that has met the current leader first has joined its history.
    let is_old = |&id: &MachineId| {
        let voters = world.voters(shard).len();
        old.contains(&id) && world.process(id).is_some_and(|it| it.status.voters.len() < voters)
    };
    let (old, current): (Vec<_>, Vec<_>) = world.members(shard).into_iter().partition(is_old);
    check_winner(world, &old, &current)?;
    let has_database = |&id: &MachineId| {
        world.machines[id].is_voter() && world.process(id).is_some_and(|it| !it.status.is_witness)
    };
    let sides: Vec<_> =
        [&old, &current].into_iter().filter(|it| it.iter().any(has_database)).collect();
    let kept = world.cx.random.choose(sides).unwrap_or(&current);
    histories::choose(world, kept, acknowledged).map(|()| true)
}

/// The others keep running or restart too, and the two sides may be apart at first.
fn start_in_any_order(world: &mut World, old: &[MachineId], current: &[MachineId]) -> Checked {
    let paths = if world.cx.random.chance(600) { both_ways(old, current) } else { Vec::new() };
    block(world, &paths);
    if world.cx.random.chance(500) {
        current.iter().for_each(|&it| world.kill(it, "crash"));
    }
    for &id in old.iter().chain(current) {
        let delay_us = world.cx.random.scale(10_000, 3_000_000);
        world.start_after(delay_us, id);
    }
    let have_led = world.poll(5_000, |it| has_leader(it, old) && has_leader(it, current))?;
    world.cx.count_if(have_led, Count::ForkBesideLeader);
    world.run_up_to(3_000_000)?;
    unblock(world, &paths);
    world.run_ms(8_000)
}

/// The current members never yield, and the old leader does if they have a quorum.
pub fn check_winner(world: &mut World, old: &[MachineId], current: &[MachineId]) -> Checked {
    let voters = world.voters(world.machines[current[0]].shard);
    let has_quorum = voters.iter().filter(|it| current.contains(it)).count() > voters.len() / 2;
    if has_quorum {
        world.expect(CHANGED_MEMBERS_WIN, |it| has_leader(it, current) && !has_leader(it, old))?;
    }
    world.cx.count(if has_quorum { Count::ForkDecided } else { Count::ForkUndecided });
    let excluded = current.iter().find(|&&it| is_excluded(world, it));
    ensure(excluded.is_none(), CHANGED_MEMBERS_WIN, || format!("{excluded:?} has yielded"))
}
