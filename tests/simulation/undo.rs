//! The bank with an undo callback, 50 ms from its peers.

use mako_raft::ids::ProcessId;
use mako_raft::types::snapshot::DatabaseState;

use crate::all_hold;
use crate::sim::bank::cluster::Cluster;
use crate::sim::bank::context::Activity;
use crate::sim::bank::coverage::Situation::{self, *};
use crate::sim::bank::plan::Plan;
use crate::sim::bank::{operator, promise};
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::plan::Profile;
use crate::sim::trace::Detail;

#[test]
fn a_bank_that_undoes_keeps_its_money_and_its_acknowledged_transfers() {
    let coverage = all_hold(Profile::Undo, 0..60).bank;
    let situations =
        [UndoneTransfers, FailedUndo, CleanAfterUndo, StartAfterUndo, CrashInUndo, TakeoverInUndo];
    for situation in situations {
        assert!(coverage.of(situation) > 0, "{situation:?}: {coverage}");
    }
}

/// Process 0 executes, and no replica needs a snapshot to catch up.
fn shard(seed: u64) -> Result<Cluster, Violation> {
    let mut plan = Plan { has_undo: true, batch: 4, partitions: 3, ..promise::plan(seed) };
    (plan.latency_us, plan.apply_us) = (25_000, 1_000);
    let limits = &mut plan.limits;
    (limits.log_memory_bytes, limits.log_tail_bytes, limits.log_disk_bytes) =
        (1 << 20, 1 << 20, 1 << 20);
    let mut cluster = Cluster::new(plan, Detail::Nothing);
    operator::bootstrap(&mut cluster)?;
    cluster.run_us(2_000_000)?;
    assert_eq!(cluster.executing(), Some(0));
    Ok(cluster)
}

fn count(cluster: &Cluster, situation: Situation) -> u64 {
    cluster.cx.coverage.of(situation)
}

fn is_clean(cluster: &Cluster, id: u16) -> bool {
    cluster.process(id).is_some_and(|it| it.replica.database_state() == DatabaseState::Clean)
}

/// Returns whether the undo callback was called. The refused log may have had no timestamp.
fn refuse(cluster: &mut Cluster, id: u16) -> Result<bool, Violation> {
    cluster.with(id, |process, _| process.executor.intakes.refuse_next());
    Ok(cluster.run_to(Undo, 2_000)? == Some(id))
}

#[test]
fn a_frozen_leader_is_clean_within_a_second_of_waking() -> Checked {
    let mut undone = 0;
    for seed in 0..8 {
        let mut cluster = shard(seed)?;
        // A log without a timestamp would rule the undo out.
        cluster.cx.has_notes = false;
        cluster.run_us(1_000_000)?;
        cluster.freeze(0, 5_000);
        cluster.run_us(5_000_000)?;
        assert!(cluster.poll(1_000, |it| is_clean(it, 0))?, "seed {seed}");
        operator::finish(&mut cluster)?;
        assert_eq!([Undo, Load].map(|it| count(&cluster, it)), [1, 0], "seed {seed}");
        undone += count(&cluster, UndoneTransfers);
    }
    assert!(undone >= 4, "{undone}");
    Ok(())
}

#[test]
fn a_leader_whose_log_is_refused_takes_over_from_itself() -> Checked {
    for seed in 0..8 {
        let mut cluster = shard(seed)?;
        cluster.cx.has_notes = false;
        cluster.run_us(10_000_000)?;
        let term = |it: &Cluster| it.process(0).unwrap().replica.status().term;
        let before = term(&cluster);
        for _ in 0..3 {
            assert!(refuse(&mut cluster, 0)?);
            assert_eq!(cluster.run_to(Start, 500)?, Some(0), "seed {seed}");
        }
        operator::finish(&mut cluster)?;
        assert_eq!((term(&cluster), count(&cluster, Load)), (before, 0), "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_failed_undo_and_a_refused_log_without_a_timestamp_both_end_in_a_reload() -> Checked {
    for has_timestamp in [true, false] {
        let mut cluster = shard(0)?;
        cluster.cx.has_notes = false;
        cluster.run_us(1_000_000)?;
        cluster.with(0, |process, _| process.executor.fail_next_undo());
        if !has_timestamp {
            cluster.cx.activities.fill(Activity::Untimed);
        }
        assert_eq!(refuse(&mut cluster, 0)?, has_timestamp);
        cluster.cx.activities.fill(Activity::Busy);
        operator::finish(&mut cluster)?;
        assert_eq!(cluster.process(0).unwrap().replica.status().snapshot.counters.loads, 1);
    }
    Ok(())
}

#[test]
fn a_transfer_leaves_nothing_to_undo() -> Checked {
    let mut cluster = shard(0)?;
    cluster.ask(0, |replica| replica.set_preferred(Some(ProcessId(1))));
    cluster.expect("the transfer succeeds", |it| it.executing() == Some(1) && is_clean(it, 0))?;
    assert_eq!([Undo, Load, DroppedLog].map(|it| count(&cluster, it)), [0; 3]);
    operator::finish(&mut cluster)
}
