//! The bank under failovers, and proof that its checks find the mistakes they are meant for.

use mako_raft::ids::{Level, ProcessId, Term};
use mako_raft::replica::output::Role;
use mako_raft::types::digest::{CheckVerdict, Comparison};
use mako_raft::types::snapshot::RefusalKind;

use crate::all_hold;
use crate::sim::bank::audit::MONEY_IS_CONSERVED;
use crate::sim::bank::cluster::Cluster;
use crate::sim::bank::context::Activity;
use crate::sim::bank::coverage::Situation;
use crate::sim::bank::host::ReplayBug;
use crate::sim::bank::plan::{Plan, Software};
use crate::sim::bank::process::Process;
use crate::sim::bank::{operator, play};
use crate::sim::features::FIRST_SEED_WITH_FORMATS;
use crate::sim::invariants::checks::{Checked, Violation};
use crate::sim::plan::{Profile, Request};
use crate::sim::run::run;
use crate::sim::trace::Detail;

#[test]
fn the_bank_keeps_its_money_and_its_acknowledged_transfers() {
    let coverage = all_hold(Profile::Bank, 0..100).bank;
    assert!(coverage.is_complete(), "{coverage}");
}

#[test]
fn a_large_block_of_the_gap_file_does_not_overfill_the_held_logs() {
    all_hold(Profile::Bank, 19_000_831..19_000_832);
}

#[test]
fn hosts_write_a_format_only_if_every_member_reads_it() {
    let seeds = |count| FIRST_SEED_WITH_FORMATS..FIRST_SEED_WITH_FORMATS + count;
    let (bank, cluster) =
        (all_hold(Profile::Bank, seeds(30)), all_hold(Profile::Cluster, seeds(3)));
    assert!(bank.bank.of(Situation::HostFormatHeldBack) > 0, "{}", bank.bank);
    assert!([bank, cluster].iter().all(|it| it.bank.of(Situation::HostFormat) > 0));
}

#[test]
fn equal_seeds_give_equal_traces() {
    let trace = |seed| run(Request::new(seed, Profile::Bank), Detail::Everything).trace;
    assert!((0..3).all(|seed| trace(seed) == trace(seed)));
}

#[test]
fn replaying_every_committed_log_creates_or_destroys_money() {
    let loses_money = |&seed: &u64| {
        let plan = Plan { bug: Some(ReplayBug::IgnoresCut), ..Plan::plain(seed) };
        play(&mut Cluster::new(plan, Detail::Nothing))
            .is_err_and(|it| it.check == MONEY_IS_CONSERVED)
    };
    // About a third of all seeds do. Which ones they are changes with the timing of the replicas.
    assert_eq!((0..60).filter(loses_money).take(8).count(), 8);
}

/// Three replicas under load, led by process 0.
fn shard(mut plan: Plan) -> Result<Cluster, Violation> {
    (plan.voters, plan.timing.check_interval_ms) = (3, 0);
    let mut cluster = Cluster::new(plan, Detail::Nothing);
    operator::bootstrap(&mut cluster)?;
    cluster.run_us(1_000_000)?;
    assert_eq!(cluster.executing(), Some(0));
    Ok(cluster)
}

/// Holds the watermark back for 15 s under long logs. Every turn checks the memory of held logs.
fn stall(mut plan: Plan, activity: Activity) -> Result<Cluster, Violation> {
    (plan.partitions, plan.batch, plan.long_permille) = (2, 1, 1_000);
    (plan.limits.log_memory_bytes, plan.limits.log_disk_bytes) = (80 << 10, 1 << 30);
    let mut cluster = shard(plan)?;
    cluster.cx.activities[0] = activity;
    cluster.run_us(15_000_000)?;
    cluster.cx.activities[0] = Activity::Busy;
    Ok(cluster)
}

#[test]
fn a_leader_stops_cleanly_if_logs_without_a_timestamp_fill_the_memory() -> Checked {
    for durable in [false, true] {
        let plan = Plan { durable, spill_bytes: 0, ..Plan::plain(0) };
        let mut cluster = stall(plan, Activity::Untimed)?;
        let coverage = cluster.cx.coverage;
        assert!(coverage.of(Situation::Pause) > 0, "{coverage}");
        assert_eq!(coverage.of(Situation::Load) + coverage.of(Situation::DroppedLog), 0);
        operator::finish(&mut cluster)?;
    }
    Ok(())
}

#[test]
fn a_follower_that_cannot_spill_like_its_leader_is_rebuilt() -> Checked {
    for durable in [false, true] {
        let plan = Plan { durable, spill_bytes: 1 << 30, without_spill: Some(2), ..Plan::plain(0) };
        let mut cluster = stall(plan, Activity::Stalled)?;
        assert!(cluster.cx.coverage.of(Situation::Overflow) > 0, "{}", cluster.cx.coverage);
        operator::finish(&mut cluster)?;
    }
    Ok(())
}

/// The throttle is lifted for a stop, and a late stop callback once let held logs grow without limit.
#[test]
fn a_leader_gives_up_if_its_host_fills_the_memory_instead_of_stopping() {
    let stops_late = |&seed: &u64| {
        let mut plan = Plan { spill_bytes: 0, long_permille: 900, batch: 1, ..Plan::plain(seed) };
        plan.limits.log_memory_bytes = 16 << 10;
        let mut cluster = Cluster::new(plan, Detail::Nothing);
        play(&mut cluster).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        cluster.cx.coverage.of(Situation::LateStop) > 0
    };
    let pinned = [98, 1_287, 2_140];
    let found = pinned.map(|first| (first..first + 1_000).find(stops_late));
    assert_eq!(found, pinned.map(Some), "pin the seeds on the left");
}

/// A shard in memory that has written more than 16 KiB of logs.
fn shard_in_memory(log_memory_bytes: usize, log_tail_bytes: usize) -> Result<Cluster, Violation> {
    let mut plan = Plan { durable: false, partitions: 3, batch: 1, ..Plan::plain(0) };
    (plan.latency_us, plan.limits.log_memory_bytes) = (200, log_memory_bytes);
    plan.limits.log_tail_bytes = log_tail_bytes;
    let mut cluster = shard(plan)?;
    cluster.run_us(2_000_000)?;
    Ok(cluster)
}

#[test]
fn a_diverged_survivor_needs_the_operator_only_if_the_log_cannot_rebuild_the_shard() -> Checked {
    for (limit, tail, adoptions) in [(16 << 10, 1 << 20, 1), (1 << 20, 1 << 20, 0), (1 << 20, 0, 1)]
    {
        let mut cluster = shard_in_memory(limit, tail)?;
        cluster.with(0, |process, _| process.executor.intakes.refuse_next());
        operator::force_new_cluster(&mut cluster, 0)?;
        operator::finish(&mut cluster)?;
        let situations = [Situation::ForcedCluster, Situation::Adoption, Situation::LastSourceLost];
        assert_eq!(situations.map(|it| cluster.cx.coverage.of(it)), [1, adoptions, adoptions]);
    }
    Ok(())
}

#[test]
fn a_clean_survivor_saves_before_it_executes_and_so_outlives_a_refusal() -> Checked {
    let mut cluster = shard_in_memory(16 << 10, 1 << 20)?;
    operator::force_new_cluster(&mut cluster, 1)?;
    cluster.expect("the survivor executes", |it| it.executing() == Some(1))?;
    cluster.ask(1, |replica| replica.log_refused(RefusalKind::Error));
    operator::finish(&mut cluster)?;
    assert_eq!(cluster.cx.coverage.of(Situation::Adoption), 0);
    Ok(())
}

#[test]
fn one_of_two_simultaneous_adoptions_gives_way() -> Checked {
    let mut plan = Plan { voters: 2, durable: false, ..Plan::plain(0) };
    // A shard that trims would have saved a snapshot by now.
    (plan.limits.log_memory_bytes, plan.limits.log_tail_bytes) = (1 << 20, 1 << 20);
    let mut cluster = Cluster::new(plan, Detail::Nothing);
    operator::bootstrap(&mut cluster)?;
    cluster.cx.activities.fill(Activity::Idle);
    cluster.run_us(1_000_000)?;
    for id in [0, 1] {
        cluster.ask(id, |replica| replica.log_refused(RefusalKind::Error));
    }
    cluster.run_us(1_000_000)?;
    for id in [0, 1] {
        assert_eq!(cluster.with(id, Process::adopt), Some(true));
    }
    assert!(cluster.run_to(Situation::Adoption, 5_000)?.is_some(), "both are still waiting");
    assert_eq!(cluster.cx.coverage.of(Situation::Save), 2);
    cluster.cx.activities.fill(Activity::Busy);
    operator::finish(&mut cluster)
}

#[test]
fn a_sole_voter_that_has_lost_a_log_reloads_beside_a_learner() -> Checked {
    let plan = Plan { voters: 1, has_learner: true, ..Plan::plain(0) };
    let mut cluster = Cluster::new(plan, Detail::Nothing);
    operator::bootstrap(&mut cluster)?;
    cluster.run_us(3_000_000)?;
    cluster.with(0, |process, _| process.executor.intakes.refuse_next());
    assert_eq!(cluster.run_to(Situation::SoleVoterReloads, 30_000)?, Some(0));
    operator::finish(&mut cluster)
}

/// Its fragments stay open on the learner, which cannot save until a new term discards them.
#[test]
fn a_sole_voter_that_loses_a_partly_proposed_log_begins_a_new_term() -> Checked {
    let mut reached = 0;
    for seed in 0..8 {
        let mut plan = Plan { voters: 1, has_learner: true, durable: true, ..Plan::plain(seed) };
        (plan.partitions, plan.batch, plan.long_permille) = (3, 1, 1_000);
        // The outbox is rarely empty behind such a disk.
        (plan.disk_us, plan.spill_bytes, plan.without_spill) = (20_000, 1 << 30, None);
        (plan.limits.log_memory_bytes, plan.limits.message_bytes) = (16 << 10, 256);
        let mut cluster = Cluster::new(plan, Detail::Nothing);
        operator::bootstrap(&mut cluster)?;
        cluster.run_us(2_000_000)?;
        cluster.ask(0, |replica| replica.log_refused(RefusalKind::Error));
        cluster.run_us(2_000_000)?;
        reached += cluster.running().filter(|it| it.replica.status().term > Term(1)).count();
        operator::finish(&mut cluster)?;
    }
    assert!(reached > 0, "no log was lost between two of its fragments");
    Ok(())
}

/// The others can be rebuilt, and the last process upgraded, only if that leader saves.
#[test]
fn a_leader_whose_host_cannot_start_still_saves_for_the_others() -> Checked {
    let held_back = Software { max_level: Level::EPOCHS, ..Software::CURRENT };
    let mut plan = Plan { voters: 3, durable: false, ..Plan::plain(0) };
    plan.software = vec![held_back, Software::CURRENT, Software::CURRENT];
    let mut cluster = Cluster::new(plan, Detail::Nothing);
    operator::bootstrap(&mut cluster)?;
    cluster.run_us(1_000_000)?;
    cluster.freeze(2, 60_000);
    cluster.disconnect(2);
    cluster.ask(1, |replica| replica.log_refused(RefusalKind::Error));
    let saver = cluster.run_to(Situation::Save, 10_000)?;
    assert_eq!((saver, cluster.executing()), (Some(0), None));
    assert_eq!(cluster.process(0).map(|it| it.replica.role()), Some(Role::Leader));
    operator::finish(&mut cluster)
}

/// Lets `followers` skip the same transaction, and runs a check.
fn check_with_bug(seed: u64, followers: &[u16]) -> Result<(Cluster, Comparison), Violation> {
    let mut plan = Plan::plain(seed);
    // No replica falls so far behind that it loads a snapshot for that reason.
    plan.limits.log_memory_bytes = 1 << 20;
    let mut cluster = shard(plan)?;
    let next = cluster.cx.audit.executed();
    cluster.cx.has_planted_bug = true;
    for &id in followers {
        cluster.with(id, |process, _| process.host.plant(ReplayBug::Skips(next)));
    }
    cluster.run_us(3_000_000)?;
    let comparison = operator::check(&mut cluster, 0, 30_000)?.expect("the check completes");
    assert_eq!(comparison.verdict(), CheckVerdict::Different, "seed {seed}");
    Ok((cluster, comparison))
}

#[test]
fn a_follower_with_a_replay_bug_is_found_and_rebuilt() -> Checked {
    for seed in 0..8 {
        let (mut cluster, comparison) = check_with_bug(seed, &[2])?;
        assert_eq!(comparison.outvoted(), [ProcessId(2)], "seed {seed}: {comparison:?}");
        operator::finish(&mut cluster)?;
        let loads = cluster.running().map(|it| it.replica.status().snapshot.counters.loads);
        assert_eq!(loads.collect::<Vec<_>>(), [0, 0, 1], "seed {seed}");
    }
    Ok(())
}

#[test]
fn nobody_is_rebuilt_if_both_followers_have_the_replay_bug() -> Checked {
    for seed in 0..4 {
        let (mut cluster, comparison) = check_with_bug(seed, &[1, 2])?;
        assert_eq!(comparison.outvoted(), []);
        cluster.run_us(10_000_000)?;
        assert_eq!(cluster.cx.coverage.of(Situation::Load), 0, "seed {seed}");
        // It may be paused to save its own snapshot.
        assert!(cluster.poll(2_000, |it| it.executing() == Some(0))?, "seed {seed}");
        let status = cluster.process(0).expect("it runs").replica.status();
        assert!(status.check.is_some_and(|it| it.difference.is_some()), "the operator is told");
    }
    Ok(())
}
