//! A twin of the cluster in staging, whose files name a shard of this one.
//!
//! The twin is not simulated as processes. It repeats the report of a shard that was restored from a
//! backup of the present epoch, and the library's directory decides whether a replica gets it.

use mako_raft::types::cluster::{
    Contact, Directory, Incarnations, Listing, Seal, ShardMember, ShardReport,
};

use super::Struck;
use crate::sim::process::{Input, Process};
use crate::sim::world::{MachineId, World};

const REPORT_US: u64 = 50_000;
const REPORTS: u64 = 400;

pub fn start_twin(world: &mut World, machine: MachineId) -> Struck {
    Ok(start_twin_at(world, machine, "staging"))
}

/// Copies the shard of `machine`. The files of this cluster list it on the host `production`.
pub fn start_twin_at(world: &mut World, machine: MachineId, host: &str) -> bool {
    let Some(opening) =
        world.awake(machine).and_then(|it| it.replica.cluster_identity().1).cloned()
    else {
        return false;
    };
    let (shard, floor) = (world.machines[machine].shard, opening.floor);
    let mut report = ShardReport {
        lineage: world.cx.random.number(),
        term: 1,
        opening,
        seal: Some(Seal { watermark: floor, highest: floor, released: floor }),
        watermark: floor,
        leader: ShardMember::new(&world.machines[machine].name, host, 1),
        incarnations: Some(Incarnations { own: 1, ..Incarnations::default() }),
        ..ShardReport::default()
    };
    world.every(REPORT_US, move |world| {
        report.number += 1;
        let others = world.all_running().filter(|it| it.shard != shard);
        let believers = others.filter(|it| believes(world, it, shard as u16, &report));
        for id in believers.map(|it| it.id).collect::<Vec<_>>() {
            world.give(id, Input::Report(shard as u16, Box::new(report.clone())));
        }
        report.number < REPORTS
    });
    true
}

/// The twin has dialled this process, which has in turn dialled the address that the twin names.
fn believes(world: &World, process: &Process, shard: u16, report: &ShardReport) -> bool {
    let listing = Listing { name: None, voters: vec![ShardMember::new("", "production", 1)] };
    let mut directory = Directory::new(vec![listing; world.cx.shards.len()], Vec::new());
    directory.set_opening(process.replica.cluster_identity().1.cloned().unwrap_or_default());
    let contacts = [None, Some(&report.leader)].map(|dialled| Contact {
        shard,
        dialled,
        lineage: Some(report.lineage),
    });
    directory.judge(&contacts).contains(&true)
}
