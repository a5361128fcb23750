//! A replica is rebuilt although it gets no snapshot from the only follower that can save one.

use mako_raft::types::snapshot::DatabaseState;

use crate::script::{bank, compacted_with_spill, process, status};
use crate::sim::checks::{Checked, Violation};
use crate::sim::faults::links::{both_ways, fail};
use crate::sim::operator;
use crate::sim::plan::Feature::{
    Discovery, Disks, HostFiles, Reload, SavesAsLeader, SmallLog, Snapshots,
};
use crate::sim::plan::{Feature, Plan};
use crate::sim::world::network::Loss;
use crate::sim::world::World;

/// As by default, the backlog then lasts longer than it takes to give up on a silent source.
const SPILL_BYTES: u64 = 4 << 20;

/// The leaders of these shards fetch no snapshot for their own compaction.
fn plans() -> [Plan; 3] {
    let ledger = |features: &[Feature]| {
        let mut plan = Plan::fixed(0, &[&[Snapshots, Discovery, SmallLog], features].concat());
        (plan.part_bytes, plan.timing.tick_ms) = (4_000, 20);
        (plan.load.gap_us, plan.load.log_bytes) = (100_000, 800);
        plan
    };
    [ledger(&[SavesAsLeader, Disks, HostFiles]), ledger(&[Reload]), bank(0, &[SmallLog])]
}

/// Replaces p2, with that loss on its links to p1. Returns once it has a database again.
fn rebuilt(plan: Plan, loss: Option<Loss>, spill_bytes: u64) -> Result<World, Violation> {
    // A source whose save takes seconds needs the space too.
    let mut world = compacted_with_spill(plan, if loss.is_none() { spill_bytes } else { 0 })?;
    if let Some(loss) = loss {
        world.for_good(|it| fail(it, both_ways(&[1], &[2]), loss, (1, 1), None))?;
    }
    world.cx.plan.spill_bytes = spill_bytes;
    world.wipe(2);
    operator::reinstall(&mut world, 2);
    world.await_within("it is rebuilt", 60_000, |it| {
        let is_rebuilt = it.process(2).is_some_and(|it| {
            it.status.snapshot.counters.loads > 0
                && it.replica.database_state() == DatabaseState::Clean
        });
        is_rebuilt.then_some(()).ok_or_else(|| it.summary())
    })?;
    assert!(process(&world, 0).is_executing());
    Ok(world)
}

#[test]
fn the_leader_relays_a_snapshot_if_the_link_to_its_source_is_cut() -> Checked {
    plans().into_iter().try_for_each(|plan| rebuilt(plan, Some(Loss::AllFrames), 0).map(drop))
}

#[test]
fn the_leader_relays_a_snapshot_that_its_source_offers_and_does_not_send() -> Checked {
    let rebuild = |plan| rebuilt(plan, Some(Loss::LargeFrames), SPILL_BYTES).map(drop);
    plans().into_iter().try_for_each(rebuild)
}

#[test]
fn a_silent_source_is_given_up_although_the_backlog_ends_each_attempt() -> Checked {
    plans().into_iter().try_for_each(|plan| rebuilt(plan, Some(Loss::LargeFrames), 0).map(drop))
}

#[test]
fn the_leader_fetches_nothing_for_a_long_rebuild_over_a_working_link() -> Checked {
    for plan in plans() {
        let plan = Plan { table_us: 4_000_000, ..plan };
        let fetches = |world: World| status(&world, 0).snapshot.counters.fetches;
        // It fetches one at its start if its first checkpoint precedes the host's first report.
        let before = fetches(compacted_with_spill(plan.clone(), SPILL_BYTES)?);
        assert_eq!(fetches(rebuilt(plan, None, SPILL_BYTES)?), before);
    }
    Ok(())
}
