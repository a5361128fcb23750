//! The formats that the hosts declare, and the check of what they may write.

use mako_raft::ids::Level;

use super::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::plan::{Feature, Plan};
use crate::sim::process::Process;
use crate::sim::world::files::machines_in;
use crate::sim::world::{LifeId, Software, World};

pub const ARE_AGREED: &str = "the hosts may write the lowest format among the members";

/// A host with a watermark is the newer one.
pub fn declared(has_watermark: bool, plan: &Plan) -> u32 {
    u32::from(plan.has(Feature::Formats)) * (1 + u32::from(has_watermark))
}

/// The operator only ever upgrades, so no member has had a newer format than it has now.
fn lowest(world: &World, shard: usize) -> u32 {
    let reported = |it: Software| match it.max_level >= Level::HOST_FORMATS {
        true => declared(!it.is_old_host, &world.cx.plan),
        false => 0,
    };
    machines_in(&world.cx.shards[shard].table)
        .map(|it| reported(world.machines[it].software))
        .min()
        .unwrap_or(0)
}

fn writable(life: &Process) -> u32 {
    life.status.host_format.map_or(0, |it| it.writable)
}

pub(super) fn check(world: &mut World, id: LifeId) -> Checked {
    let life = &world.lives[id];
    let (writable, lowest, level) = (writable(life), lowest(world, life.shard), life.status.level);
    let is_left_behind = if level >= Some(Level::HOST_FORMATS) {
        // A later level is raised for other reasons, even if no host declares a format.
        let is_for_formats = level == Some(Level::HOST_FORMATS);
        writable > lowest || lowest == 0 && (is_for_formats || world.cx.plan.has(Feature::Formats))
    } else {
        writable > 0
    };
    world.cx.count_if(writable > 0, Count::HostFormat);
    world.cx.count_if(
        writable == 0 && life.status.host_format.is_some() && lowest == 0,
        Count::HostFormatHeldBack,
    );
    ensure(
        !is_left_behind || !world.shard_of(life).is_tolerated,
        "no member is left behind by a format or its level",
        || format!("p{} has format {writable} at {level:?}", life.machine),
    )
}

pub fn are_agreed(world: &World) -> bool {
    world.all_running().all(|it| writable(it) == lowest(world, it.shard))
}
