//! The level of light checkpoints: when a shard moves to it, and what holds it back.

use mako_raft::ids::Level;

use crate::script::{started, status};
use crate::sim::checks::Checked;
use crate::sim::plan::Feature::{Discovery, Disks, SmallLog, Snapshots};
use crate::sim::plan::Plan;
use crate::sim::trace::Detail;
use crate::sim::world::{MachineId, Software, World};

fn plan() -> Plan {
    let mut plan = Plan::fixed(0, &[Snapshots, Disks, SmallLog, Discovery]);
    (plan.limits.log_disk_bytes, plan.load.log_bytes) = (24 << 10, 2_000);
    plan
}

fn rewrites(world: &World) -> [u64; 3] {
    [0, 1, 2].map(|id| world.machines[id].disk().rewrites())
}

fn await_compaction(world: &mut World) -> Checked {
    let count = |world: &World, id: MachineId| world.machines[id].disk().compactions();
    let before = [0, 1, 2].map(|id| count(world, id));
    world.expect("every replica compacts", |it| (0..3).all(|id| count(it, id) > before[id] + 1))
}

fn restart(world: &mut World, software: [Software; 3]) -> Checked {
    (0..3).for_each(|id| world.kill(id, "crash"));
    start(world, software)
}

fn start(world: &mut World, software: [Software; 3]) -> Checked {
    for (id, software) in software.into_iter().enumerate() {
        world.machines[id].software = software;
        world.start(id);
    }
    await_compaction(world)
}

#[test]
fn a_new_shard_never_rewrites_entries_for_a_checkpoint() -> Checked {
    let mut world = started(plan());
    await_compaction(&mut world)?;
    restart(&mut world, [Software::CURRENT; 3])?;
    assert_eq!(status(&world, 0).level, Some(Level::LIGHT_CHECKPOINTS));
    assert_eq!(rewrites(&world), [0; 3]);
    Ok(())
}

#[test]
fn a_shard_can_roll_back_until_its_last_member_offers_the_level() -> Checked {
    let (old, new) = (Software::PREVIOUS, Software::CURRENT);
    let mut world = World::new(plan(), Detail::Nothing);
    start(&mut world, [new, new, old])?;
    restart(&mut world, [old; 3])?;
    assert!((0..3).all(|id| world.machines[id].disk().allows_rollback()));
    assert!(!rewrites(&world).contains(&0));

    restart(&mut world, [new; 3])?;
    await_compaction(&mut world)?;
    assert!((0..3).all(|id| !world.machines[id].disk().allows_rollback()));
    let before = rewrites(&world);
    restart(&mut world, [new; 3])?;
    assert_eq!(rewrites(&world), before);
    Ok(())
}

#[test]
fn a_configured_learner_of_the_previous_release_is_not_locked_out_before_it_starts() -> Checked {
    let mut world = World::new(Plan { learners: 1, ..plan() }, Detail::Nothing);
    start(&mut world, [Software::CURRENT; 3])?;
    world.machines[3].software = Software::PREVIOUS;
    world.start_as_it_is(3);
    world.expect("the learner joins", |it| status(it, 3).commit.0 > 0)
}
