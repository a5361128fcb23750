//! A database that grows between two snapshots, on small disks.
//!
//! The hosts' tables hardly grow, so each save adds ballast in proportion to the logs.

use mako_raft::types::disk::DiskState;

use super::processes::crash;
use super::Struck;
use crate::sim::checks::{ensure, Checked};
use crate::sim::operator::{self, status};
use crate::sim::plan::Load;
use crate::sim::world::{MachineId, World};

pub const KEEPS_COMPACTING: &str = "a database of a third of the disk keeps being compacted";

/// The product divides a small disk into at least this many.
const SEGMENTS: u64 = 64;
const SAVE_MS: u64 = 5_000;
const MARK: &[u8] = b"ballast!";

pub fn with_ballast(mut part: Vec<u8>, bytes: usize) -> Vec<u8> {
    if bytes > 0 {
        let length = part.len();
        part.resize(length + bytes, 0xb);
        part.extend([&(length as u64).to_le_bytes(), MARK].concat());
    }
    part
}

pub fn without_ballast(part: &[u8]) -> &[u8] {
    let length = part.strip_suffix(MARK).and_then(<[u8]>::last_chunk);
    length.map_or(part, |&length| &part[..u64::from_le_bytes(length) as usize])
}

pub fn outgrow(world: &mut World, machine: MachineId) -> Struck {
    let shard = world.machines[machine].shard;
    let is_ready = |it: &mut World| operator::is_idle(it) && status::is_zero(it, shard);
    world.repair_all();
    world.end_noise();
    if !world.poll(10_000, is_ready)? {
        return Ok(false);
    }
    let (load, factor) = (world.cx.plan.load, world.cx.random.pick(&[1, 1, 3]));
    world.cx.plan.load = Load { gap_us: load.gap_us / 6, long_permille: 300, ..load };
    let disturb = |world: &mut World| match (world.executing(shard), world.cx.random.below(4)) {
        (Some(leader), 0) => Ok(operator::hand_over(world, leader)),
        (Some(leader), 1) => crash(world, leader),
        _ => Ok(false),
    };
    let is_grown = grow(world, shard, factor, disturb)?;
    // The disks differ in size, and the smallest need not keep up with that load.
    world.cx.plan.load = load;
    if is_grown {
        await_compactions(world, shard)?;
    }
    world.cx.shards[shard].ballast_bytes = 0;
    world.members(shard).into_iter().for_each(|it| world.machines[it].limit_space(None));
    Ok(is_grown)
}

/// Makes the disks small, and lets each byte of the logs add `factor` bytes to the database. `disturb`
/// is called at the end of the first slow save. Returns false if the tables alone are too large.
pub fn grow(
    world: &mut World,
    shard: usize,
    factor: u64,
    disturb: impl FnOnce(&mut World) -> Struck,
) -> Struck {
    let members = world.members(shard);
    members.iter().for_each(|&it| world.machines[it].limit_space(Some(SEGMENTS)));
    let capacity = members.iter().map(|&it| world.machines[it].disk().capacity_bytes()).min();
    // The manual promises only a quarter if the database grows faster than its logs.
    let limit = capacity.flatten().unwrap_or(0) / if factor > 1 { 4 } else { 3 };
    let Some(limit) = limit.checked_sub(table_bytes(world, shard)) else { return Ok(false) };
    let appended = |world: &World| {
        members.iter().map(|&it| world.machines[it].disk().appended_bytes()).sum::<u64>()
    };
    let before = appended(world);
    let is_grown = |world: &mut World| {
        let bytes = factor * (appended(world) - before) / members.len() as u64;
        world.cx.shards[shard].ballast_bytes = bytes.min(limit);
        bytes >= limit
    };
    set_saves_hang(world, &members, true);
    world.poll(4 * SAVE_MS, |it| {
        is_grown(it);
        members.iter().any(|&member| is_short(it, member))
    })?;
    disturb(world)?;
    world.poll(SAVE_MS, |it| {
        is_grown(it);
        false
    })?;
    set_saves_hang(world, &members, false);
    world.poll(4 * SAVE_MS, is_grown).map(|_| true)
}

/// A generous estimate, because a bank's journal keeps growing.
fn table_bytes(world: &World, shard: usize) -> u64 {
    let plan = &world.cx.plan;
    let banks = world.running(shard).filter_map(|it| it.host.bank());
    let bytes = banks.map(|it| it.accounts.database().save(0).len() as u64 + 8_000).max();
    plan.partitions as u64 * bytes.unwrap_or(plan.part_bytes)
}

fn set_saves_hang(world: &mut World, members: &[MachineId], is_on: bool) {
    for &member in members {
        world.machines[member].defects.saves_hang = is_on;
        world.with(member, |_, _| ());
    }
}

fn is_short(world: &World, member: MachineId) -> bool {
    let disk = world.process(member).and_then(|it| it.status.disk);
    disk.is_some_and(|it| it.report.state == DiskState::ShortOfSpace)
}

/// With the grown database, each replica must store a further snapshot and have space afterwards.
/// The load may be too low to cause a compaction, so the operator asks for the snapshots.
pub fn await_compactions(world: &mut World, shard: usize) -> Checked {
    let stored = |world: &World, it| Some(world.process(it)?.status.snapshot.stored?.index);
    for member in world.members(shard) {
        let before = stored(world, member);
        let has_saved = |it: &mut World| stored(it, member) > before && !is_short(it, member);
        let mut last = before;
        for _ in 0..12 {
            if has_saved(world) {
                break;
            }
            last = stored(world, member);
            if !is_short(world, member) {
                operator::request_snapshot(world, member)?;
            }
            world.poll(SAVE_MS, has_saved)?;
        }
        // A load that outruns the saves takes the space in the moment in which a compaction frees it.
        if !has_saved(world) && stored(world, member) > last {
            let had_load = std::mem::replace(&mut world.cx.has_load, false);
            world.poll(SAVE_MS, has_saved)?;
            world.cx.has_load = had_load;
        }
        ensure(has_saved(world), KEEPS_COMPACTING, || format!("p{member}: {}", world.summary()))?;
    }
    Ok(())
}
