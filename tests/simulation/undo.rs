//! The bank with an undo callback, 50 ms from its peers.

use mako_raft::types::snapshot::DatabaseState;

use crate::script::{bank, process, refuse_next_log, serving, status};
use crate::sim::checks::recovery::finish;
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count::*;
use crate::sim::host::bank::Activity;
use crate::sim::operator;
use crate::sim::plan::{Feature, Plan};
use crate::sim::world::World;

/// Process 0 executes, and has only logs with a timestamp, since any other would rule the undo out.
fn shard(seed: u64) -> Result<World, Violation> {
    let mut plan =
        Plan { partitions: 3, latency_us: (12_500, 25_000), ..bank(seed, &[Feature::Undo]) };
    plan.load.batch = 4;
    let mut world = serving(plan)?;
    world.cx.has_notes = false;
    world.run_ms(2_000)?;
    assert_eq!(world.executing(0), Some(0));
    Ok(world)
}

fn is_clean(world: &World) -> bool {
    process(world, 0).replica.database_state() == DatabaseState::Clean
}

/// Returns whether the undo callback was called.
fn refuse(world: &mut World) -> Result<bool, Violation> {
    refuse_next_log(world, 0);
    Ok(world.run_to(Undo, 2_000)? == Some(0))
}

#[test]
fn a_frozen_leader_is_clean_within_a_second_of_waking() -> Checked {
    let mut undone = 0;
    for seed in 0..8 {
        let mut world = shard(seed)?;
        let id = process(&world, 0).id;
        world.freeze(id);
        world.run_ms(5_000)?;
        world.thaw(id);
        assert!(world.poll(1_000, |it| is_clean(it))?, "seed {seed}");
        finish(&mut world)?;
        assert_eq!([Undo, Load].map(|it| world.count(it)), [1, 0], "seed {seed}");
        undone += world.count(UndoneTransfers);
    }
    assert!(undone >= 4, "{undone}");
    Ok(())
}

#[test]
fn a_leader_whose_log_is_refused_takes_over_from_itself() -> Checked {
    for seed in 0..8 {
        let mut world = shard(seed)?;
        world.run_ms(8_000)?;
        let term = status(&world, 0).term;
        for _ in 0..3 {
            assert!(refuse(&mut world)?);
            assert_eq!(world.run_to(Start, 500)?, Some(0), "seed {seed}");
        }
        finish(&mut world)?;
        assert_eq!((status(&world, 0).term, world.count(Load)), (term, 0), "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_failed_undo_and_a_refused_log_without_a_timestamp_both_end_in_a_reload() -> Checked {
    for has_timestamp in [true, false] {
        let mut world = shard(0)?;
        world.with(0, |threads, _| threads.host.bank_mut().unwrap().fails_next_undo = true);
        if !has_timestamp {
            world.cx.shards[0].activities.fill(Activity::Untimed);
        }
        assert_eq!(refuse(&mut world)?, has_timestamp);
        world.cx.shards[0].activities.fill(Activity::Busy);
        world.run_ms(1_000)?;
        finish(&mut world)?;
        assert_eq!(status(&world, 0).snapshot.counters.loads, 1);
    }
    Ok(())
}

#[test]
fn a_transfer_leaves_nothing_to_undo() -> Checked {
    let mut world = shard(0)?;
    operator::prefer(&mut world, 0, Some(1));
    world.expect("the transfer succeeds", |it| it.executing(0) == Some(1) && is_clean(it))?;
    assert_eq!([Undo, Load, DroppedLog].map(|it| world.count(it)), [0; 3]);
    finish(&mut world)
}
