//! `mako-raft import`: a new shard continues the files of one host.

use mako_raft::backup::imported_log_start;

use super::backup::{first_disk, install, start_in_turn, wipe};
use crate::sim::coverage::Count;
use crate::sim::faults::Struck;
use crate::sim::world::{MachineId, World};

pub fn run(world: &mut World, machine: MachineId) -> Struck {
    let (shard, disk) = (world.machines[machine].shard, world.machines[machine].disk());
    let (files, partitions) = (disk.host_files.clone(), world.cx.plan.partitions);
    let slots = files.slots();
    // The command refuses slot 0.
    let is_possible = slots.len() == partitions
        && world.machines[machine].is_voter()
        && world.members(shard).contains(&machine)
        && super::is_idle(world);
    let Some(parent) = disk.lineage().filter(|_| is_possible) else { return Ok(false) };
    world.repair_all();
    wipe(world, shard);
    let inherited: Vec<u64> = slots.iter().map(|(_, slot)| slot.0).collect();
    install(world, machine, (parent, &inherited), |me, cx| {
        let start = Some(imported_log_start(&slots, me));
        let mut disk = first_disk(machine, me, start, Vec::new(), &mut cx.random)?;
        disk.close();
        disk.host_files = files;
        Ok(disk)
    })?;
    let mut machines = world.members(shard);
    machines.sort_by_key(|&it| (it != machine, !world.machines[it].is_voter()));
    start_in_turn(world, shard, machines)?;
    world.cx.count(Count::Import);
    Ok(true)
}
