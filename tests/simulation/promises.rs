//! The right database survives, and exit status 0 is a promise.

use mako_raft::ids::ProcessId;
use mako_raft::replica::output::WaitsFor;
use mako_raft::types::assessment::Shortfall;
use mako_raft::types::digest::CheckVerdict;
use mako_raft::types::snapshot::{DatabaseState, SaveMode};

use crate::all_hold;
use crate::sim::bank::cluster::Cluster;
use crate::sim::bank::context::{Activity, Defect};
use crate::sim::bank::coverage::Situation;
use crate::sim::bank::operator::{self, status_is_zero};
use crate::sim::bank::plan::Plan;
use crate::sim::bank::promise;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::plan::Profile;
use crate::sim::trace::{Detail, Trace};

#[test]
fn a_wrong_database_never_outvotes_the_right_one_or_goes_unreported() {
    let coverage = all_hold(Profile::Doubt, 0..60).bank;
    for situation in [Situation::Outvoting, Situation::UndecidedCheck] {
        assert!(coverage.of(situation) > 0, "{situation:?}: {coverage}");
    }
}

#[test]
fn the_shard_survives_every_loss_at_exit_status_0() {
    let coverage = all_hold(Profile::Promise, 0..40).bank;
    for situation in [Situation::PromiseTested, Situation::RetriedLog, Situation::ShortLog] {
        assert!(coverage.of(situation) > 0, "{situation:?}: {coverage}");
    }
}

/// Three replicas in memory, 50 ms apart, whose log is trimmed at once or not at all.
fn plan(seed: u64, is_trimmed: bool) -> Plan {
    let mut plan = Plan { durable: false, partitions: 2, ..promise::plan(seed) };
    (plan.latency_us, plan.apply_us, plan.table_us) = (25_000, 1_000, 20_000);
    let bytes = if is_trimmed { (48 << 10, 1 << 10) } else { (1 << 20, 1 << 20) };
    (plan.limits.log_memory_bytes, plan.limits.log_tail_bytes) = bytes;
    plan
}

fn shard(plan: Plan, defects: &[(u16, Defect)]) -> Result<Cluster, Violation> {
    let mut cluster = Cluster::new(plan, Detail::Nothing);
    cluster.cx.defects.extend(defects.iter().copied());
    operator::bootstrap(&mut cluster)?;
    cluster.expect("a new shard is healthy", |it| status_is_zero(it))?;
    Ok(cluster)
}

fn shortfall(cluster: &Cluster, id: u16) -> Option<Shortfall> {
    let assessment = cluster.process(cluster.executing()?)?.replica.status().assessment?;
    assessment.voters.iter().find(|it| it.process == ProcessId(id))?.shortfall
}

#[test]
fn a_slow_follower_counts_only_once_it_could_take_over() -> Checked {
    let mut cluster = shard(plan(0, false), &[(1, Defect::SlowReplay(130_000))])?;
    cluster.run_us(10_000_000)?;
    cluster.wipe(1);
    cluster.start(1)?;
    assert!(cluster.poll(200_000, |it| status_is_zero(it))?);
    let status = cluster.process(1).unwrap().replica.status();
    // Each of its two workers needs 65 ms for an entry.
    let behind = status.commit.0 - status.delivered.0;
    assert!(behind * 65 / 2 < 3_000, "it is {behind} entries behind");
    Ok(())
}

#[test]
fn a_lagging_replica_that_wins_the_election_hands_over_at_once() -> Checked {
    let mut elections = 0;
    for seed in 0..8 {
        let mut cluster = shard(plan(seed, false), &[(1, Defect::SlowReplay(200_000))])?;
        cluster.run_us(40_000_000)?;
        cluster.kill(0);
        assert!(cluster.poll(2_000, |it| it.executing() == Some(2))?, "seed {seed}");
        elections += usize::from(cluster.process(2).unwrap().replica.status().leader_changes > 1);
    }
    assert!(elections > 0, "the lagging replica never won");
    Ok(())
}

#[test]
fn followers_that_are_70_percent_busy_and_save_in_turn_always_count() -> Checked {
    let busy = Defect::SlowReplay(112_000);
    let mut plan = Plan { durable: true, save_mode: SaveMode::Blocking, ..plan(0, false) };
    (plan.table_us, plan.limits.log_disk_bytes) = (2_000_000, 256 << 10);
    let mut cluster = shard(plan, &[(1, busy), (2, busy)])?;
    assert!(!cluster.poll(300_000, |it| !status_is_zero(it))?);
    assert!(cluster.cx.coverage.of(Situation::Save) >= 4, "{}", cluster.cx.coverage);
    Ok(())
}

#[test]
fn a_long_rebuild_does_not_hold_back_compaction() -> Checked {
    let mut plan = Plan { durable: true, ..plan(0, true) };
    plan.limits.log_disk_bytes = 160 << 10;
    let mut cluster = shard(plan, &[])?;
    let age_ms = |it: &Cluster| Some(it.process(0)?.replica.status().snapshot.stored?.age_ms);
    assert!(cluster.poll(200_000, |it| age_ms(it) > Some(20_000))?);
    cluster.cx.defects.insert(1, Defect::SlowReplay(200_000));
    cluster.wipe(1);
    cluster.start(1)?;
    cluster.run_us(2_000_000)?;
    assert!(cluster.run_to(Situation::Save, 60_000)?.is_some());
    assert_eq!(cluster.process(1).unwrap().replica.database_state(), DatabaseState::Loading);
    Ok(())
}

#[test]
fn a_follower_whose_save_hangs_does_not_count() -> Checked {
    let plan = Plan { save_mode: SaveMode::Blocking, ..plan(0, false) };
    let mut cluster = shard(plan, &[(1, Defect::SavesHang), (2, Defect::SavesHang)])?;
    cluster.cx.activities.fill(Activity::Idle);
    cluster.ask(0, |replica| replica.request_snapshot(false));
    let saver = cluster.run_to(Situation::Save, 2_000)?.unwrap();
    assert!(cluster.poll(4_000, |it| shortfall(it, saver) == Some(Shortfall::Replaying))?);
    Ok(())
}

#[test]
fn failed_saves_prevent_trimming_and_status_0_until_a_retry_succeeds() -> Checked {
    let defects = [0, 1, 2].map(|id| (id, Defect::SavesFail));
    let mut cluster = shard(plan(0, true), &defects)?;
    let leader = |it: &Cluster| it.process(0).unwrap().replica.status();
    cluster.expect("the log is compacted", |it| {
        let status = leader(it);
        assert!(status.first_in_memory.0 == 1 || status.log_bytes > 16 << 10, "it was trimmed");
        status.first_in_memory.0 > 1
    })?;
    assert!(!cluster.poll(30_000, |it| status_is_zero(it))?);
    assert_eq!([1, 2].map(|id| shortfall(&cluster, id)), [Some(Shortfall::CannotSave); 2]);
    cluster.cx.defects.clear();
    cluster.expect("the saves are retried", |it| leader(it).snapshot.sources == 3)?;
    cluster.expect("the status returns to 0", |it| status_is_zero(it))
}

#[test]
fn a_log_that_every_leader_refuses_leaves_a_database() -> Checked {
    for seed in 0..4 {
        let plan = Plan { save_mode: SaveMode::LiveScan, ..plan(seed, true) };
        promise::retry_refused_log(&mut Cluster::new(plan, Detail::Nothing))?;
    }
    Ok(())
}

#[test]
fn a_due_save_goes_before_the_next_periodic_check() -> Checked {
    let busy = Defect::SlowReplay(112_000);
    let mut plan = Plan { durable: true, save_mode: SaveMode::Blocking, ..plan(0, false) };
    (plan.table_us, plan.timing.check_interval_ms) = (8_000_000, 2_000);
    plan.limits.log_disk_bytes = 48 << 10;
    let mut cluster = shard(plan, &[(1, busy), (2, busy)])?;
    cluster.run_us(300_000_000)?;
    let counts = [Situation::Save, Situation::Hash].map(|it| cluster.cx.coverage.of(it));
    assert!(counts.iter().all(|&count| count >= 4), "{counts:?}");
    Ok(())
}

#[test]
fn a_check_completes_although_the_preferred_leader_has_just_returned() -> Checked {
    for seed in 0..6 {
        let mut cluster = shard(Plan { table_us: 1_000_000, ..plan(seed, false) }, &[])?;
        cluster.ask(0, |replica| replica.set_preferred(Some(ProcessId(1))));
        cluster.expect("the transfer succeeds", |it| {
            it.executing() == Some(1) && status_is_zero(it)
        })?;
        cluster.wipe(1);
        promise::await_failover(&mut cluster)?;
        cluster.start(1)?;
        cluster.expect("it counts again", |it| status_is_zero(it))?;
        let result = operator::check(&mut cluster, 2, 30_000)?;
        assert_eq!(result.map(|it| it.verdict()), Some(CheckVerdict::Equal), "seed {seed}");
        cluster.expect("leadership returns afterwards", |it| it.executing() == Some(1))?;
    }
    Ok(())
}

#[test]
fn a_save_that_waits_for_the_watermark_names_that_cause() -> Checked {
    let mut cluster = shard(plan(0, false), &[])?;
    cluster.cx.activities[0] = Activity::Stalled;
    cluster.run_us(1_000_000)?;
    cluster.cx.trace = Trace::new(Detail::Everything);
    cluster.ask(1, |replica| replica.request_snapshot(false));
    cluster.run_us(6_000_000)?;
    assert!(cluster.cx.trace.text().contains("save failed: the watermark does not advance"));
    Ok(())
}

#[test]
fn force_new_cluster_is_suggested_only_after_a_delay() -> Checked {
    let mut cluster = shard(plan(0, false), &[])?;
    [0, 1].into_iter().for_each(|id| cluster.kill(id));
    let status = |it: &Cluster| it.process(2).unwrap().replica.status();
    let is_suggested =
        |it: &mut Cluster| status(it).advice.is_some_and(|it| it.contains("force-new-cluster"));
    assert!(!cluster.poll(9_000, is_suggested)?);
    assert_eq!(status(&cluster).waits_for, WaitsFor::Majority);
    assert!(cluster.poll(3_000, is_suggested)?);
    Ok(())
}
