//! The files change while the shard runs. It grows or shrinks, and its processes are restarted with
//! the new files and `raft.moved_from`, one after the other.

use std::sync::Arc;

use mako_raft::types::members::MemberTable;

use crate::sim::checks::completeness::{has_complete_database, may_be_witness};
use crate::sim::checks::excuses::may_be_speculative;
use crate::sim::checks::tolerance::{may_crash, may_lose};
use crate::sim::faults::processes::available;
use crate::sim::faults::{links, Struck};
use crate::sim::plan::Feature;
use crate::sim::process::Process;
use crate::sim::world::files::{lists, machines_in, render};
use crate::sim::world::network::Loss;
use crate::sim::world::{MachineId, World, POLL_US};

/// A cluster does not move by files.
const SHARD: usize = 0;
/// After this many polls, the operator no longer waits for every database to be complete.
const PATIENCE: u32 = 50;

struct Move {
    former: Arc<MemberTable>,
    file: Arc<MemberTable>,
    /// The machines that stay and still have the former file.
    left: Vec<MachineId>,
    new: Vec<MachineId>,
    going: Vec<MachineId>,
    /// The last of five is stopped before the leader has removed it.
    is_rash: bool,
    waited: u32,
}

pub fn begin(world: &mut World, _: MachineId) -> Struck {
    let former = world.cx.shards[SHARD].table.clone();
    let has_same_files = world.running(SHARD).all(|it| it.table == former)
        && world.members(SHARD).len() == world.voters(SHARD).len();
    let may_have_table = !former.is_seed() || world.cx.shards[SHARD].has_open_change;
    if !super::is_idle(world) || may_have_table || !has_same_files || world.machines.len() > 10 {
        return Ok(false);
    }
    let (mut listed, size) = (world.members(SHARD), world.cx.random.within(3, 5) as usize);
    let going = listed.split_off(size.min(listed.len()));
    // After a removal and a restore, a process's name may differ from its position.
    let is_free = |name: &String| listed.iter().all(|&it| world.machines[it].name != *name);
    let names = (listed.len()..).map(|at| format!("p{at}")).filter(is_free);
    let names: Vec<String> = names.take(size - listed.len()).collect();
    let new: Vec<MachineId> = names.iter().map(|name| world.add_machine(SHARD, name)).collect();
    let edition = world.next_number() as u64;
    let file = render(&[&listed[..], &new].concat(), world, edition);
    world.cx.random.shuffle(&mut listed);
    world.cx.note(|| format!("the files will list {:?}", machines_in(&file).collect::<Vec<_>>()));
    let shard = &mut world.cx.shards[SHARD];
    shard.history.rendered(&file);
    (shard.is_moving, shard.table) = (true, file.clone());
    let mut it = Move {
        former,
        file,
        left: listed,
        new,
        going,
        is_rash: world.cx.random.chance(300),
        waited: 0,
    };
    if world.cx.random.chance(300) {
        it.start_new(world);
    }
    world.every(POLL_US, move |world| it.step(world));
    Ok(true)
}

impl Move {
    /// Returns whether anything is left to do.
    fn step(&mut self, world: &mut World) -> bool {
        // An empty process with the former file cannot reach a leader that only the new one lists.
        let is_empty = |&it: &MachineId| world.process(it).is_some_and(|it| it.member.is_none());
        let empty = self.left.iter().position(is_empty).filter(|_| self.waited > PATIENCE);
        if let Some(at) = empty {
            let last = self.left.len() - 1;
            self.left.swap(at, last);
        }
        match self.left.last() {
            Some(&machine) => self.restart(world, machine, empty.is_some()),
            None => self.start_new(world),
        }
        self.stop_going(world);
        let is_moving = !self.left.is_empty() || !self.new.is_empty() || !self.going.is_empty();
        world.cx.shards[SHARD].is_moving = is_moving;
        is_moving
    }

    fn give_file(&self, world: &mut World, id: MachineId) {
        let machine = &mut world.machines[id];
        (machine.file, machine.former) = (Some(self.file.clone()), Some(self.former.clone()));
    }

    fn start_soon(world: &mut World, machine: MachineId) {
        let delay_us = world.cx.random.scale(1_000, 1_000_000);
        world.start_after(delay_us, machine);
    }

    fn restart(&mut self, world: &mut World, machine: MachineId, is_stuck: bool) {
        self.waited += 1;
        let mut staying = machines_in(&self.former).filter(|&it| lists(&self.file, it));
        let all_vote = staying.all(|it| world.process(it).is_some_and(Process::has_seat));
        drop(staying);
        let are_complete = world.cx.plan.is_durable()
            || world.running(SHARD).all(|it| has_complete_database(world, it));
        let Some(id) = available(world, machine)
            .filter(|_| (all_vote || is_stuck) && (are_complete || self.waited > PATIENCE))
        else {
            return;
        };
        // It returns with the new file, and so cannot bootstrap with those that have the former one.
        let it = &world.machines[machine];
        let before = (it.file.clone(), it.former.clone());
        self.give_file(world, machine);
        if may_crash(world, id) {
            world.kill(machine, "it gets the new file");
            Self::start_soon(world, machine);
            (self.waited, _) = (0, self.left.pop());
            if !self.new.is_empty() && world.cx.is_noisy && world.cx.random.chance(250) {
                // The empty processes reach only each other.
                let paths = links::around(world, &[&self.new[..], &[machine]].concat());
                _ = links::fail(world, paths, Loss::AllFrames, (3_000, 8_000), None);
                self.start_new(world);
            }
        } else {
            let it = &mut world.machines[machine];
            (it.file, it.former) = before;
        }
    }

    fn start_new(&mut self, world: &mut World) {
        for machine in std::mem::take(&mut self.new) {
            self.give_file(world, machine);
            world.cx.shards[SHARD].members.push(machine);
            Self::start_soon(world, machine);
        }
    }

    fn stop_going(&mut self, world: &mut World) {
        let Some(leader) = world.leader(SHARD).filter(|_| !self.going.is_empty()) else { return };
        let (at, status, has_new_file) =
            (leader.machine, leader.status.clone(), leader.table == self.file);
        if self.left.is_empty() && self.going.contains(&at) {
            if !world.cx.random.chance(100) {
                return;
            }
            // The manual's step for this case.
            let successor = world.cx.random.choose(machines_in(&self.file));
            super::prefer(world, at, successor);
            return;
        }
        self.going.retain(|&machine| {
            let id = self.former.named(&world.machines[machine].name).expect("it is listed").id;
            let is_out = has_new_file
                && !status.changing_members
                && !status.voters.contains(&id)
                && !status.learners.contains(&id);
            let is_early = self.is_rash
                && id.0 == 4
                && available(world, machine).is_some_and(|it| may_lose(world, it));
            // The operator takes a while.
            if is_early || is_out && world.cx.random.chance(200) {
                world.cx.shards[SHARD].members.retain(|&it| it != machine);
                world.kill(machine, "the files no longer list it");
            }
            !is_out
                || world.process(machine).is_some()
                || world.cx.shards[SHARD].members.contains(&machine)
        });
    }
}

pub(super) fn is_stuck(world: &World, shard: usize) -> bool {
    world.cx.shards[shard].is_moving && (lacks_database(world, shard) || never_began(world, shard))
}

/// The files changed twice before the first election, and the replicas advise starting afresh.
fn never_began(world: &World, shard: usize) -> bool {
    let has_earlier_move = |it: &Process| {
        it.table != world.cx.shards[shard].table && world.machines[it.machine].former.is_some()
    };
    world.running(shard).all(|it| it.status.term.0 == 0)
        && world.running(shard).any(has_earlier_move)
}

/// Only the leader's database is sound, and it cannot save, so it can never be restarted.
fn lacks_database(world: &World, shard: usize) -> bool {
    let is_spare = |it: &Process| {
        it.has_seat()
            && !it.is_announced()
            && !may_be_witness(world, it)
            && !may_be_speculative(world, it)
    };
    let survives = world.leader(shard).and_then(|it| it.status.survives);
    let has_last_database =
        survives.is_some_and(|it| it.databases == 0) && !world.running(shard).any(is_spare);
    // Without snapshots, the last follower's database cannot move to a process that stays.
    let mut staying = machines_in(&world.cx.shards[shard].table).filter_map(|it| world.process(it));
    let keeps_none = !world.cx.plan.has(Feature::Snapshots)
        && staying.all(|it| it.is_announced() || may_be_witness(world, it));
    has_last_database && !world.cx.plan.is_durable() || keeps_none
}
