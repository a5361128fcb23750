//! The operator chooses one of two contradicting histories, as the status and the manual advise.

use std::collections::BTreeSet;

use mako_raft::replica::Replica;
use mako_raft::types::snapshot::DatabaseState;

use super::status;
use crate::sim::checks::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::faults::old_members::has_leader;
use crate::sim::process::Process;
use crate::sim::world::files::machines_in;
use crate::sim::world::{MachineId, World};

pub const ADVICE_KEEPS_LOGS: &str =
    "the advice never destroys the last copy of an acknowledged log";

/// The entries that any history has committed since the fork and no backup has, by index and digest.
pub struct Acknowledged {
    last_common: u64,
    entries: BTreeSet<(u64, u64)>,
}

impl Acknowledged {
    pub fn after(last_common: u64) -> Self {
        Self { last_common, entries: BTreeSet::new() }
    }

    pub fn note(&mut self, world: &World, machines: &[MachineId]) {
        let entries = machines.iter().flat_map(|&it| world.machines[it].disk().committed_entries());
        self.entries.extend(entries.filter(|it| it.0 > self.last_common));
    }

    /// Discounts what the data directories of these machines hold.
    fn discount(&mut self, world: &World, machines: &[MachineId]) {
        for entry in machines.iter().flat_map(|&it| world.machines[it].disk().entries()) {
            self.entries.remove(&entry);
        }
    }

    /// Each entry must still be on a member's disk.
    pub fn check(mut self, world: &World, shard: usize) -> Checked {
        self.discount(world, &world.members(shard));
        ensure(self.entries.is_empty(), ADVICE_KEEPS_LOGS, || {
            format!("{} entries are gone, from {:?}", self.entries.len(), self.entries.first())
        })
    }
}

pub fn is_excluded(world: &World, id: MachineId) -> bool {
    let known = world.process(id).and_then(|it| it.replica.status().contradiction);
    known.is_some_and(|it| it.is_excluded)
}

/// `mako-raft resume`.
pub fn resume(world: &mut World, id: MachineId) -> bool {
    let is_resumed = super::command(world, id, "LiftHalt", Replica::lift_halt);
    world.cx.count_if(is_resumed, Count::HistoryResumed);
    is_resumed
}

/// Keeps the history of `kept`. Only the replicas that the status names are backed up.
pub fn choose(world: &mut World, kept: &[MachineId], mut acknowledged: Acknowledged) -> Checked {
    let shard = world.machines[kept[0]].shard;
    let members = world.members(shard);
    world.cx.note(|| format!("the operator keeps the history of {kept:?}"));
    acknowledged.note(world, &members);
    acknowledged.discount(world, &status::to_back_up(world, shard));
    let before: Vec<_> = kept.iter().map(|&it| world.machines[it].disk().copy()).collect();
    members.iter().filter(|it| !kept.contains(it)).for_each(|&it| drop(world.wipe(it)));

    world.expect("an excluded replica can be resumed", |world| {
        kept.iter().all(|&it| !is_excluded(world, it) || resume(world, it))
    })?;
    // The command is refused unless the majority is lost.
    let mut survivor = None;
    world.expect("the chosen history gets a leader", |world| {
        survivor = survivor.or_else(|| kept.iter().copied().find(|&it| super::force(world, it)));
        has_leader(world, kept)
    })?;
    for &id in kept.iter().filter(|&&id| survivor.is_some_and(|it| it != id)) {
        world.wipe(id);
    }
    acknowledged.check(world, shard)?;

    let table = world.leader(shard).expect("it was awaited").table.clone();
    let record = &mut world.cx.shards[shard];
    (record.members, record.table) = (machines_in(&table).collect(), table);
    for id in world.members(shard) {
        super::reinstall(world, id);
        world.expect("the chosen history admits the others", |world| {
            world.running(shard).all(Process::has_seat)
        })?;
    }
    world.expect("the contradiction ends", |it| status::to_back_up(it, shard).is_empty())?;
    let disks = || world.members(shard).into_iter().map(|it| world.machines[it].disk());
    let lost = before.iter().find_map(|chosen| disks().find_map(|it| chosen.contradicts(it)));
    ensure(lost.is_none(), "the chosen history is kept", || format!("entry {lost:?} differs"))?;
    // A cluster halts instead if the other shards have relied on the other history.
    let began_us = world.now();
    world.expect("the chosen history serves", |it| {
        restart_sole_voter_if_advised(it, shard);
        it.cx.plan.shards > 1 || it.has_served_since(began_us)
    })
}

/// The exclusion ended its leadership without a pause. If that has cost its host executed logs, it
/// has no successor, and its status asks for a restart.
fn restart_sole_voter_if_advised(world: &mut World, shard: usize) {
    let is_advised = |it: &&Process| {
        let snapshot = &it.status.snapshot;
        it.status.voters.len() == 1
            && snapshot.database == DatabaseState::Diverged
            && snapshot.advice.as_ref().is_some_and(|it| it.contains("restart this process"))
    };
    if let Some(machine) = world.leader(shard).filter(is_advised).map(|it| it.machine) {
        world.close(machine);
        world.start(machine);
    }
}
