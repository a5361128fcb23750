//! The formats that the hosts declare, and the check of what they may write.

use super::{ensure, Checked};
use crate::sim::coverage::Count;
use crate::sim::plan::{Feature, Plan};
use crate::sim::process::Process;
use crate::sim::world::files::machines_in;
use crate::sim::world::{LifeId, World};

pub const ARE_AGREED: &str = "the hosts may write the lowest format among the members";

/// A host with a watermark is the newer one.
pub fn declared(has_watermark: bool, plan: &Plan) -> u32 {
    u32::from(plan.has(Feature::Formats)) * (1 + u32::from(has_watermark))
}

/// The operator only ever upgrades, so no member has had a newer format than it has now.
fn lowest(world: &World, shard: usize) -> u32 {
    machines_in(&world.cx.shards[shard].table)
        .map(|it| declared(!world.machines[it].software.is_old_host, &world.cx.plan))
        .min()
        .unwrap_or(0)
}

fn writable(life: &Process) -> u32 {
    life.status.host_format.map_or(0, |it| it.writable)
}

pub(super) fn check(world: &mut World, id: LifeId) -> Checked {
    let life = &world.lives[id];
    let (writable, lowest) = (writable(life), lowest(world, life.shard));
    world.cx.count_if(writable > 0, Count::HostFormat);
    ensure(
        writable <= lowest || !world.shard_of(life).is_tolerated,
        "no member is left behind by a format",
        || format!("p{} has format {writable}", life.machine),
    )
}

pub fn are_agreed(world: &World) -> bool {
    world.all_running().all(|it| writable(it) == lowest(world, it.shard))
}
