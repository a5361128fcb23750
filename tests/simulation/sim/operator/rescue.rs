//! The procedure of `docs/recovery.md`: all members but one are lost, the survivor continues alone,
//! and the others start empty.
//!
//! One of the lost members may return with what it had, perhaps only after further rescues. It must
//! then step aside for the later generation.

use mako_raft::ids::LogIndex;

use crate::sim::checks::completeness::{has_complete_database, may_be_witness};
use crate::sim::checks::exemptions::Exemption;
use crate::sim::checks::tolerance::{blank_voters, may_crash};
use crate::sim::checks::{ensure, Checked};
use crate::sim::faults::links::{around, block, disconnect, unblock};
use crate::sim::faults::Struck;
use crate::sim::process::Process;
use crate::sim::world::{MachineId, Software, World};

/// A cluster is not forced.
const SHARD: usize = 0;
const RESCUES_MAX: u32 = 4;
/// A survivor waits for its connections and its disk.
const ACTING_MS: u64 = 30_000;

#[derive(Debug)]
struct Rescue {
    survivor: MachineId,
    parent: u64,
    /// Where the survivor's log ended at first.
    last: LogIndex,
    returning: Option<MachineId>,
    /// The survivor is killed as soon as it has begun the next generation.
    dies_in_between: bool,
    /// The survivor has begun a load while a peer with the later entries was still there.
    has_begun_load: bool,
}

pub fn run(world: &mut World, target: MachineId) -> Struck {
    // No design in memory survives a partition that hides the survivor from the empty processes.
    world.repair_all();
    world.end_noise();
    let (mut survivor, mut away, mut has_struck) = (target, None, false);
    for round in 1..=RESCUES_MAX {
        if !world.poll(3_000, |world| can_survive(world, survivor, away))? {
            break;
        }
        let mut rescue = plan(world, survivor, away);
        world.cx.note(|| format!("{rescue:?}"));
        let shard = &mut world.cx.shards[SHARD];
        (shard.is_recovering, shard.has_lost_majority, has_struck) = (true, true, true);
        rescue.perform(world)?;
        away = rescue.returning.filter(|&it| world.machines[it].is_held);
        world.cx.shards[SHARD].is_recovering = false;
        if world.cx.plan.is_durable() && world.cx.random.chance(700) {
            restart_survivor(world, &rescue)?;
        }
        if away.is_none() || round == RESCUES_MAX || world.cx.random.chance(500) {
            break;
        }
        survivor = world
            .cx
            .random
            .choose(world.voters(SHARD).into_iter().filter(|&it| Some(it) != away))
            .unwrap_or(survivor);
    }
    if let Some(machine) = away {
        world.machines[machine].is_held = false;
        world.start(machine);
    }
    Ok(has_struck)
}

fn can_survive(world: &mut World, survivor: MachineId, away: Option<MachineId>) -> bool {
    away.into_iter().for_each(|it| world.machines[it].is_held = false);
    let is_idle = super::is_idle(world);
    away.into_iter().for_each(|it| world.machines[it].is_held = true);
    let (shard, disk) = (&world.cx.shards[SHARD], world.machines[survivor].disk());
    let is_fit = |it: &Process| {
        let can_execute = !it.software.is_old_host;
        let is_seated = !world.machines[survivor].has_disk || disk.member().is_some();
        it.votes()
            && it.lineage.is_some()
            && it.lineage == shard.log.newest()
            && has_complete_database(world, it)
            && can_execute
            && is_seated
    };
    is_idle
        && shard.is_tolerated
        && world.voters(SHARD).len() > 1
        && !disk.is_damaged()
        && shard.members.iter().all(|&it| world.awake(it).is_some() || Some(it) == away)
        && world.awake(survivor).is_some_and(is_fit)
}

fn plan(world: &mut World, survivor: MachineId, away: Option<MachineId>) -> Rescue {
    let life = world.process(survivor).expect("it runs");
    let (parent, last) = (life.lineage.expect("it votes"), life.replica.status().last);
    let (others, is_durable) =
        (world.members(SHARD).into_iter().filter(|&it| it != survivor), world.cx.plan.is_durable());
    let random = &mut world.cx.random;
    let returning = away.or(random.choose(others).filter(|_| random.chance(400)));
    Rescue {
        survivor,
        parent,
        last,
        returning,
        dies_in_between: is_durable && random.chance(300),
        has_begun_load: false,
    }
}

impl Rescue {
    fn perform(&mut self, world: &mut World) -> Checked {
        let mut others = world.members(SHARD);
        others.retain(|&it| it != self.survivor);
        world.cx.random.shuffle(&mut others);
        // In memory, a member can return with its data only from a partition.
        let isolated = self.returning.filter(|_| !world.cx.plan.is_durable());
        let paths = isolated.map_or(Vec::new(), |it| around(world, &[it]));
        for &machine in &others {
            let survivor = world.process(self.survivor);
            self.has_begun_load |= survivor.is_some_and(|it| !has_complete_database(world, it));
            world.machines[machine].is_held = Some(machine) != isolated;
            if Some(machine) == isolated {
                block(world, &paths);
                disconnect(world, &paths);
            } else if Some(machine) == self.returning {
                world.kill(machine, "crash");
            } else {
                world.wipe(machine);
            }
            let pause_us = world.cx.random.scale(1_000, 500_000);
            world.run_us(pause_us)?;
        }
        others.retain(|&it| Some(it) != self.returning);
        Self::start_empty(world, &others);
        self.await_new_lineage(world)?;
        unblock(world, &paths);
        Ok(())
    }

    fn start_empty(world: &mut World, machines: &[MachineId]) {
        for &id in machines {
            world.machines[id].software = Software::CURRENT;
            let delay_us = world.cx.random.within(300_000, 2_000_000);
            world.after(delay_us, move |world| {
                world.machines[id].is_held = false;
                super::reinstall(world, id);
            });
        }
    }

    fn await_new_lineage(&mut self, world: &mut World) -> Checked {
        let began_us = world.now();
        while world.now() - began_us < 1_000 * ACTING_MS {
            let pause_us =
                if self.dies_in_between { world.cx.random.scale(1_000, 500_000) } else { 500_000 };
            world.run_us(pause_us)?;
            // A leader learns within two election timeouts that its majority is gone.
            let is_majority_known =
                blank_voters(world, SHARD, None).len() <= world.voters(SHARD).len() / 2;
            if world.now() - began_us > 2_000_000 && is_majority_known && self.has_leader(world) {
                return Ok(());
            }
            let Some(life) = world.process(self.survivor) else { continue };
            if self.dies_in_between && life.lineage.is_some_and(|it| it != self.parent) {
                self.dies_in_between = false;
                world.kill(self.survivor, "as soon as it has continued");
                world.start_after(100_000, self.survivor);
            } else {
                super::force(world, self.survivor);
            }
        }
        let survivor = world.process(self.survivor);
        let is_excused = survivor.is_some_and(|it| {
            world.cx.exempt_if(self.was_outrun(world, it), Exemption::OutrunSurvivor)
        });
        world.cx.shards[SHARD].exceed_tolerance();
        ensure(is_excused, "the operator's command takes effect", || {
            format!("{self:?}: {}", world.summary())
        })
    }

    /// The survivor has begun the next generation, or needs none because a majority is left.
    fn has_leader(&self, world: &World) -> bool {
        let Some(survivor) = world.process(self.survivor) else { return false };
        let family = || {
            world
                .running(SHARD)
                .filter(|it| it.lineage == survivor.lineage && Some(it.machine) != self.returning)
        };
        let leads = |it: &Process| {
            let voters = &it.status.voter_members;
            let running =
                family().filter(|it| it.member.is_some_and(|it| voters.contains(&it))).count();
            it.status.leader == Some(it.me)
                && survivor.status.leader == Some(it.me)
                && running > voters.len() / 2
        };
        family().any(leads)
    }

    /// The survivor was sent a log start, or loaded a snapshot that its log does not continue, before the others were
    /// lost. It is right to refuse the command, because it lacks committed logs.
    fn was_outrun(&self, world: &World, survivor: &Process) -> bool {
        let status = &survivor.status;
        let starts_later =
            status.is_recoverable != Some(true) && status.first_in_memory.0 > self.last.0 + 1;
        let has_loaded_beyond = survivor.snapshots.has_loaded
            && status.snapshot.stored.is_some_and(|it| it.index > status.last);
        let lacks_entries = starts_later || self.has_begun_load && !world.cx.plan.is_durable();
        status.is_witness && (may_be_witness(world, survivor) && lacks_entries || has_loaded_beyond)
    }
}

/// Restarts the survivor once the others vote, with about the entries since its rescue in memory.
fn restart_survivor(world: &mut World, &Rescue { survivor, last, .. }: &Rescue) -> Checked {
    let is_due = |world: &mut World| {
        let voters =
            world.voters(SHARD).into_iter().filter(|&it| !world.machines[it].is_held).count();
        world
            .awake(survivor)
            .is_some_and(|it| it.status.voter_members.len() >= voters && may_crash(world, it.id))
    };
    if !world.poll(5_000, is_due)? {
        return Ok(());
    }
    let status = world.process(survivor).expect("it runs").replica.status();
    world.kill(survivor, "it is restarted after its rescue");
    let entry_bytes =
        status.log_bytes as u64 / (status.last.0 + 1 - status.first_in_memory.0).max(1);
    let tail_bytes =
        status.last.0.saturating_sub(last.0) * entry_bytes * world.cx.random.within(70, 150) / 100;
    world.machines[survivor].tail_bytes = Some(tail_bytes + 1);
    let down_ms = world.cx.plan.timing.election_ms * world.cx.random.within(1, 6);
    world.run_ms(down_ms)?;
    world.start(survivor);
    Ok(())
}
