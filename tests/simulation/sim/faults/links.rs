//! Faults of the network.

use super::{Scope, Struck};
use crate::sim::world::network::{Line, Loss};
use crate::sim::world::{links, MachineId, World};

pub type Paths = Vec<(MachineId, MachineId)>;

const USUAL_MS: (u64, u64) = (20, 6_000);

pub fn both_ways(one: &[MachineId], other: &[MachineId]) -> Paths {
    one.iter()
        .flat_map(|&a| other.iter().flat_map(move |&b| [(a, b), (b, a)]))
        .filter(|(a, b)| a != b)
        .collect()
}

/// The paths between these machines and all others.
pub fn around(world: &World, machines: &[MachineId]) -> Paths {
    let others: Vec<MachineId> =
        (0..world.machines.len()).filter(|it| !machines.contains(it)).collect();
    both_ways(machines, &others)
}

pub fn set(world: &mut World, paths: &[(MachineId, MachineId)], loss: Loss, is_on: bool) {
    world.cx.disturbed_us = world.now();
    for &path in paths {
        world.network.set_loss(path, loss, is_on, &mut world.cx.schedule);
    }
}

pub fn block(world: &mut World, paths: &[(MachineId, MachineId)]) {
    set(world, paths, Loss::AllFrames, true);
}

pub fn unblock(world: &mut World, paths: &[(MachineId, MachineId)]) {
    set(world, paths, Loss::AllFrames, false);
}

/// Breaks the connections that use these paths.
pub fn disconnect(world: &mut World, paths: &[(MachineId, MachineId)]) {
    links::reset(world, |it| {
        paths.iter().any(|&(a, b)| it.machines == [a, b] || it.machines == [b, a])
    });
}

/// The paths lose frames for a time within `ms`.
pub fn fail(
    world: &mut World,
    paths: Paths,
    loss: Loss,
    ms: (u64, u64),
    scope: Option<Scope>,
) -> Struck {
    if paths.is_empty() {
        return Ok(false);
    }
    set(world, &paths, loss, true);
    if world.cx.random.chance(300) {
        disconnect(world, &paths);
    }
    let scope = scope.unwrap_or_else(|| Scope::Paths(paths.clone()));
    world.until_repaired(ms, scope, move |world| set(world, &paths, loss, false));
    Ok(true)
}

/// No other member, or one.
fn any_peer(world: &mut World, machine: MachineId) -> Vec<MachineId> {
    let others =
        world.members(world.machines[machine].shard).into_iter().filter(|&it| it != machine);
    world.cx.random.choose(others).into_iter().collect()
}

pub fn block_one_way(world: &mut World, machine: MachineId) -> Struck {
    let (is_single, is_inward) = (world.cx.random.chance(500), world.cx.random.chance(500));
    let mut paths = if is_single {
        both_ways(&[machine], &any_peer(world, machine))
    } else {
        around(world, &[machine])
    };
    paths.retain(|&(_, to)| (to == machine) == is_inward);
    fail(world, paths, Loss::AllFrames, USUAL_MS, (!is_single).then_some(Scope::Line(machine)))
}

pub fn cut(world: &mut World, machine: MachineId) -> Struck {
    let paths = both_ways(&[machine], &any_peer(world, machine));
    fail(world, paths, Loss::AllFrames, USUAL_MS, None)
}

pub fn isolate(world: &mut World, machine: MachineId) -> Struck {
    fail(
        world,
        around(world, &[machine]),
        Loss::AllFrames,
        (200, 6_000),
        Some(Scope::Line(machine)),
    )
}

pub fn split(world: &mut World, _: MachineId) -> Struck {
    let side: Vec<MachineId> =
        (0..world.machines.len()).filter(|_| world.cx.random.chance(400)).collect();
    let longest_ms = 2 * world.cx.plan.fault_gap_ms.max(2_500);
    fail(world, around(world, &side), Loss::AllFrames, (longest_ms / 50, longest_ms + 4_000), None)
}

pub fn flap(world: &mut World, machine: MachineId) -> Struck {
    let (paths, mut left) =
        (both_ways(&[machine], &any_peer(world, machine)), world.cx.random.within(2, 10));
    let period_ms = world.cx.random.scale(20, 500);
    world.every(1_000 * period_ms, move |world| {
        left -= 1;
        let is_wanted =
            left > 0 && world.cx.is_noisy && world.cx.shards.iter().all(|it| !it.is_recovering);
        is_wanted && fail(world, paths.clone(), Loss::AllFrames, (2, period_ms), None) == Ok(true)
    });
    Ok(true)
}

pub fn reset(world: &mut World, machine: MachineId) -> Struck {
    let peer =
        any_peer(world, machine).pop().filter(|_| world.cx.random.chance(700)).unwrap_or(machine);
    world.cx.disturbed_us = world.now();
    Ok(links::reset(world, |it| it.machines.contains(&machine) && it.machines.contains(&peer)))
}

pub fn slow_line(world: &mut World, machine: MachineId) -> Struck {
    if world.network.lines[machine].nanos_per_byte > world.network.usual_line.nanos_per_byte {
        return Ok(false);
    }
    let random = &mut world.cx.random;
    let low_us = random.scale(1_000, 100_000);
    world.network.lines[machine] = Line {
        low_us,
        high_us: low_us + random.scale(1_000, 200_000),
        nanos_per_byte: random.scale(100, 10_000),
    };
    world.until_repaired((100, 5_000), Scope::Line(machine), move |world| {
        world.network.restore_line(machine, &mut world.cx.schedule);
    });
    Ok(true)
}

pub fn lose_large_frames(world: &mut World, machine: MachineId) -> Struck {
    let (peers, is_mutual) =
        (world.members(world.machines[machine].shard), world.cx.random.chance(500));
    let mut paths = both_ways(&[machine], &peers);
    paths.retain(|&(from, _)| is_mutual || from == machine);
    fail(world, paths, Loss::LargeFrames, (500, 8_000), None)
}

/// The machine, the followers of its shard or the whole shard lose another shard, or its leader.
pub fn cut_between_shards(world: &mut World, machine: MachineId) -> Struck {
    let shard = world.machines[machine].shard;
    let other =
        (shard + 1 + world.cx.random.below(world.cx.shards.len() - 1)) % world.cx.shards.len();
    let (mut ours, mut theirs) = (world.members(shard), world.members(other));
    let [our_leader, their_leader] = [shard, other].map(|it| world.leader(it).map(|it| it.machine));
    match world.cx.random.below(5) {
        0 | 1 => (ours, theirs) = (vec![machine], their_leader.into_iter().collect()),
        2 => ours = vec![machine],
        3 => ours.retain(|&it| Some(it) != our_leader),
        _ => {}
    }
    fail(world, both_ways(&ours, &theirs), Loss::AllFrames, (100, 5_000), None)
}

/// Only calls reveal this fault, so the promise does not cover it, and it is never kept.
pub fn lose_calls(world: &mut World, machine: MachineId) -> Struck {
    let Some(leader) = world.executing(world.machines[machine].shard) else { return Ok(false) };
    let leaders: Vec<_> = world.shards().filter_map(|it| world.executing(it)).collect();
    let (paths, ms) = (both_ways(&[leader], &leaders), world.cx.random.within(2_000, 12_000));
    let loss = if ms % 2 == 0 { Loss::Calls } else { Loss::LargeCalls };
    set(world, &paths, loss, true);
    world.run_ms(ms)?;
    set(world, &paths, loss, false);
    Ok(true)
}
