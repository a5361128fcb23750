//! Faults that follow a script. The script only steers, and the usual checks judge the outcome.

use mako_raft::replica::output::Role;

use super::disks::damage_file;
use super::links::{around, block, both_ways, disconnect, unblock, Paths};
use super::processes::restart_later;
use super::Struck;
use crate::sim::checks::completeness::has_complete_database;
use crate::sim::checks::recovery::ledger;
use crate::sim::checks::tolerance::may_lose;
use crate::sim::checks::Violation;
use crate::sim::operator;
use crate::sim::world::disk::Damage;
use crate::sim::world::{MachineId, World};

/// A step that is not reached within this time ends a course.
const STEP_US: u64 = 4_000_000;
/// Ledgers have no cluster.
const SHARD: usize = 0;

/// The leader and the other voters in any order, if all of them run.
fn cast(world: &mut World) -> Option<(MachineId, Vec<MachineId>)> {
    let (leader, mut others) = (world.leader(SHARD)?.machine, world.voters(SHARD));
    others.iter().all(|&it| world.awake(it).is_some()).then_some(())?;
    others.retain(|&it| it != leader);
    world.cx.random.shuffle(&mut others);
    Some((leader, others))
}

/// Separates `machines` from all others, instead of the earlier `paths`.
fn set_apart(world: &mut World, paths: &mut Paths, machines: &[MachineId]) {
    let before = std::mem::replace(paths, around(world, machines));
    block(world, paths);
    unblock(world, &before);
    disconnect(world, paths);
}

/// Returns the next leader other than `except`, with the index of its first entry.
fn await_leader(
    world: &mut World,
    except: Option<MachineId>,
) -> Result<Option<(MachineId, u64)>, Violation> {
    let term = world
        .running(SHARD)
        .filter(|it| it.status.role_kind == Role::Leader)
        .map(|it| it.status.term)
        .max();
    let next = |world: &World| {
        let life = world.process(world.cx.here.machine).filter(|it| Some(it.machine) != except)?;
        (life.status.role_kind == Role::Leader && Some(life.status.term) > term)
            .then_some((life.machine, life.status.last.0))
    };
    Ok(world.run_until(STEP_US, |it| next(it).is_some())?.then(|| next(world)).flatten())
}

/// A leader's entries reach only a minority. A second leader keeps its first entry to itself. The third
/// spreads the old entries, and is cut off before its own. The second then returns and overwrites them.
pub fn figure_8(world: &mut World, _: MachineId) -> Struck {
    let Some((first, others)) = cast(world).filter(|it| it.1.len() >= 2) else { return Ok(false) };
    let (mut minority, mut paths) = (vec![first], Paths::new());
    minority.extend((others.len() >= 4 && world.cx.random.chance(800)).then_some(others[0]));
    set_apart(world, &mut paths, &minority);
    // Such a log fills a message, so that the third leader's first entry travels later.
    let length = world.cx.plan.limits.message_bytes as usize;
    operator::submit(world, first, 0, &[length, length]);
    let has_struck = follow_figure_8(world, &mut paths, &minority[1..]);
    unblock(world, &paths);
    has_struck
}

fn follow_figure_8(world: &mut World, paths: &mut Paths, follower: &[MachineId]) -> Struck {
    let Some((second, clash)) = await_leader(world, None)? else { return Ok(false) };
    set_apart(world, paths, &[second]);
    let Some((third, own)) = await_leader(world, Some(second))? else { return Ok(false) };
    let has_only_old_entries = |world: &World| {
        let life = world
            .process(world.cx.here.machine)
            .filter(|it| it.has_vote() && !follower.contains(&it.machine));
        life.is_some_and(|it| {
            ![second, third].contains(&it.machine)
                && (clash..own).contains(&it.replica.status().last.0)
        })
    };
    if clash >= own || !world.run_until(STEP_US / 4, has_only_old_entries)? {
        return Ok(false);
    }
    // The acknowledgement still reaches the third leader, which is no longer heard.
    let outward: Paths = around(world, &[third]).into_iter().filter(|it| it.0 == third).collect();
    block(world, &outward);
    paths.extend(outward);
    world.run_us(3 * world.cx.plan.latency_us.1 + 2 * world.cx.plan.disk_us)?;
    set_apart(world, paths, &[follower, &[third]].concat());
    Ok(await_leader(world, None)?.is_some())
}

/// Ends the other faults, and waits for a healthy shard.
fn begin_calmly(world: &mut World, voters: usize) -> Struck {
    if world.voters(SHARD).len() != voters {
        return Ok(false);
    }
    world.repair_all();
    world.end_noise();
    world.poll(10_000, |it| {
        operator::is_idle(it) && ledger::is_healthy(it).is_ok() && it.voters(SHARD).len() == voters
    })
}

/// Of five members the leader dies. The one with the longest log reaches only the next best, and
/// cannot win. The others may wait for it, but not for ever.
pub fn bridge(world: &mut World, _: MachineId) -> Struck {
    let Some((leader, others)) = begin_calmly(world, 5)?.then(|| cast(world)).flatten() else {
        return Ok(false);
    };
    let is_fit =
        |&it: &MachineId| world.process(it).is_some_and(|it| has_complete_database(world, it));
    if !others[..2].iter().all(is_fit)
        || !world.process(leader).is_some_and(|it| may_lose(world, it.id))
    {
        return Ok(false);
    }
    let (best, next, rest) = (others[0], others[1], &others[2..]);
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    // The first log is committed by three, and the second reaches only the best.
    let steps = [
        rest.iter().map(|&it| (leader, it)).collect(),
        vec![(leader, next)],
        both_ways(&[best], rest),
    ];
    for paths in &steps {
        block(world, paths);
        operator::submit(world, leader, 0, &[40]);
        world.run_ms(100)?;
    }
    world.kill(leader, "and the best of the others reaches one of them");
    let has_leader =
        |world: &mut World| world.executing(SHARD).map(drop).ok_or_else(|| world.summary());
    world.await_within("a majority elects a leader", 10_000, has_leader)?;
    unblock(world, &steps.concat());
    world.cx.has_load = true;
    restart_later(world, leader);
    Ok(true)
}

/// An adoption while the last clean replica is away, with its snapshot of the same entry. The adopter
/// may crash or lose its disk at any step.
pub fn adopt_alone(world: &mut World, _: MachineId) -> Struck {
    let is_ready = |world: &mut World| {
        let is_compacted =
            world.members(SHARD).iter().all(|&it| world.machines[it].disk().compactions() > 0);
        is_compacted && world.all_running().all(|it| !it.status.is_witness)
    };
    let has_learner = world.members(SHARD).len() > 3;
    if has_learner || !begin_calmly(world, 3)? || !world.poll(20_000, is_ready)? {
        return Ok(false);
    }
    world.cx.has_load = false;
    let has_struck = adopt_when_idle(world);
    world.cx.has_load = true;
    has_struck
}

fn adopt_when_idle(world: &mut World) -> Struck {
    world.run_ms(2_000)?;
    let Some((adopter, others)) = cast(world) else { return Ok(false) };
    let (away, witness) = (others[0], others[1]);
    operator::request_snapshot(world, away)?;
    world.run_ms(3_000)?;
    if world.machines[away].disk().snapshot().is_none()
        || !world.process(witness).is_some_and(|it| may_lose(world, it.id))
    {
        return Ok(false);
    }
    others.iter().for_each(|&it| world.kill(it, "crash"));
    // An intact snapshot on either replica would be a source, and the adoption would be refused.
    damage_file(world, witness, Damage::Zeroed);
    damage_file(world, adopter, Damage::Zeroed);
    world.start(witness);
    world.with(adopter, |threads, _| threads.intakes.refuse_next());
    operator::submit(world, adopter, 0, &[40]);
    world.run_ms(1_000)?;
    operator::adopt(world, adopter);
    let longest_us = 400_000 + 2 * world.cx.plan.table_us * world.cx.plan.partitions as u64;
    let return_us =
        if world.cx.random.chance(700) { 3_000_000 } else { world.cx.random.within(0, longest_us) };
    world.start_after(return_us, away);
    world.run_up_to(longest_us)?;
    match world.cx.random.below(3) {
        0 => {}
        1 => world.kill(adopter, "crash"),
        _ => drop(world.wipe(adopter)),
    }
    restart_later(world, adopter);
    world.run_ms(5_000)?;
    world.repair_all();
    world.poll(ledger::SETTLE_MS, |it| ledger::is_healthy(it).is_ok()).map(|_| true)
}
