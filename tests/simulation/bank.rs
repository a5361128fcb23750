//! The bank in situations that random faults rarely reach, and proof that its checks can fail.

use mako_raft::ids::{ProcessId, Term};
use mako_raft::types::digest::{CheckVerdict, Comparison};
use mako_raft::types::snapshot::RefusalKind;

use crate::script::{bank, process, refuse_next_log, serving, status};
use crate::sim::checks::audit::MONEY_IS_CONSERVED;
use crate::sim::checks::recovery::finish;
use crate::sim::checks::{Checked, Violation};
use crate::sim::coverage::Count::*;
use crate::sim::faults::hosts::replay_wrongly;
use crate::sim::host::bank::Activity;
use crate::sim::host::Mistake;
use crate::sim::operator;
use crate::sim::operator::status::is_zero;
use crate::sim::plan::Feature::{Cluster, Disks, Undo};
use crate::sim::plan::{Plan, Profile, Request};
use crate::sim::run::run_world;
use crate::sim::trace::Detail;
use crate::sim::world::{MachineId, World};

#[test]
fn replaying_every_committed_log_creates_or_destroys_money() {
    let loses_money = |&seed: &u64| {
        let request = Request::new(seed, Profile::Bank).tuned("", "old-hosts,digests,snapshots");
        let plan = Plan { mistake: Some(Mistake::IgnoresCut), ..Plan::new(request) };
        run_world(World::new(plan, Detail::Nothing))
            .violation
            .is_some_and(|it| it.check == MONEY_IS_CONSERVED)
    };
    assert_eq!((0..100).filter(loses_money).take(3).count(), 3);
}

fn report_refusal(world: &mut World, machine: MachineId) {
    world.ask(machine, |replica| replica.log_refused(RefusalKind::Error));
}

/// Holds the watermark back for 15 s under long logs, while the memory of held logs is checked.
fn stall(mut plan: Plan, activity: Activity) -> Result<World, Violation> {
    (plan.load.long_permille, plan.limits.log_memory_bytes, plan.limits.log_disk_bytes) =
        (1_000, 80 << 10, 1 << 30);
    let mut world = serving(plan)?;
    world.cx.shards[0].activities[0] = activity;
    world.run_ms(15_000)?;
    world.cx.shards[0].activities[0] = Activity::Busy;
    Ok(world)
}

#[test]
fn a_leader_stops_cleanly_if_logs_without_a_timestamp_fill_the_memory() -> Checked {
    for features in [&[][..], &[Disks]] {
        let mut world = stall(Plan { spill_bytes: 0, ..bank(0, features) }, Activity::Untimed)?;
        assert!(world.count(Pause) > 0, "{}", world.cx.coverage);
        assert_eq!(world.count(Load) + world.count(DroppedLog), 0);
        finish(&mut world)?;
    }
    Ok(())
}

#[test]
fn a_follower_that_cannot_spill_like_its_leader_is_rebuilt() -> Checked {
    for features in [&[][..], &[Disks]] {
        let mut world =
            stall(Plan { without_spill: Some(2), ..bank(0, features) }, Activity::Stalled)?;
        assert!(world.count(Overflow) > 0, "{}", world.cx.coverage);
        finish(&mut world)?;
    }
    Ok(())
}

#[test]
fn a_slow_spill_does_not_fill_the_memory_of_a_leader_in_a_cluster() -> Checked {
    let plan = Plan { shards: 2, spill_busy_permille: Some(990), ..bank(0, &[Cluster, Undo]) };
    let world = stall(plan, Activity::Stalled)?;
    assert!(world.count(HeldFull) > 0 && world.count(LateStop) == 0, "{}", world.cx.coverage);
    Ok(())
}

#[test]
fn a_difference_outlasts_compaction_and_a_restart_of_all_replicas() -> Checked {
    let mut plan = bank(0, &[Disks]);
    (plan.limits.log_disk_bytes, plan.load.gap_us) = (8 << 10, 40_000);
    let mut world = World::new(plan, Detail::Nothing);
    operator::deploy(&mut world)?;
    world.expect("the shard serves", |it| it.is_serving() && is_zero(it, 0))?;
    assert!(replay_wrongly(&mut world, 1)?);
    assert_eq!(operator::check(&mut world, 0, 10_000)?, Some(CheckVerdict::Different));
    let compactions = world.machines[1].disk().compactions();
    world.run_ms(19_000)?;
    assert!(world.machines[1].disk().compactions() > compactions);
    (0..3).for_each(|machine| world.kill(machine, "crash"));
    (0..3).for_each(|machine| world.start(machine));
    world.run_ms(3_000)?;
    assert!(world.is_serving() && !is_zero(&world, 0));
    Ok(())
}

/// The throttle is lifted for a stop, so a host that does not stop could fill the memory.
#[test]
fn a_leader_gives_up_if_its_host_fills_the_memory_instead_of_stopping() -> Checked {
    let mut plan = Plan { spill_bytes: 0, ..bank(0, &[]) };
    (plan.load.long_permille, plan.limits.log_memory_bytes, plan.timing.pause_timeout_ms) =
        (1_000, 16 << 10, 5_000);
    let mut world = serving(plan)?;
    world.with(0, |threads, _| threads.host.bank_mut().unwrap().stops_late = true);
    world.cx.shards[0].activities[0] = Activity::Untimed;
    assert_eq!(world.run_to(LateStop, 20_000)?, Some(0));
    world.cx.shards[0].activities[0] = Activity::Busy;
    finish(&mut world)
}

/// A shard in memory that has written more than 16 KiB of logs. Only `survivor` is left, and forced.
fn forced(
    log_memory_bytes: usize,
    log_tail_bytes: usize,
    survivor: MachineId,
) -> Result<World, Violation> {
    let mut plan = Plan { partitions: 3, ..bank(0, &[]) };
    (plan.limits.log_memory_bytes, plan.limits.log_tail_bytes) = (log_memory_bytes, log_tail_bytes);
    let mut world = serving(plan)?;
    world.run_ms(2_000)?;
    refuse_next_log(&mut world, 0);
    world.cx.shards[0].has_lost_majority = true;
    let others = (0..3).filter(|&it| it != survivor);
    others.clone().for_each(|it| drop(world.wipe(it)));
    world.expect("the survivor can be forced", |it| operator::force(it, survivor))?;
    for machine in others {
        operator::reinstall(&mut world, machine);
        world.expect("the others are admitted", |it| process(it, machine).has_seat())?;
    }
    Ok(world)
}

#[test]
fn a_diverged_survivor_needs_the_operator_only_if_the_log_cannot_rebuild_the_shard() -> Checked {
    for (limit, tail, adoptions) in [(16 << 10, 1 << 20, 1), (1 << 20, 1 << 20, 0), (1 << 20, 0, 1)]
    {
        let mut world = forced(limit, tail, 0)?;
        finish(&mut world)?;
        assert_eq!(
            [ForcedCluster, Adoption, LastSourceLost].map(|it| world.count(it)),
            [1, adoptions, adoptions]
        );
    }
    Ok(())
}

#[test]
fn a_clean_survivor_saves_before_it_executes_and_so_outlives_a_refusal() -> Checked {
    // The other follower has made the trial save, and would rely on that snapshot.
    let mut world = forced(16 << 10, 1 << 20, 2)?;
    world.expect("the survivor executes", |it| it.executing(0) == Some(2))?;
    assert_eq!(status(&world, 2).snapshot.counters.saves, 1);
    report_refusal(&mut world, 2);
    finish(&mut world)?;
    assert_eq!(world.count(Adoption), 0);
    Ok(())
}

#[test]
fn one_of_two_simultaneous_adoptions_gives_way() -> Checked {
    let mut world = serving(Plan { voters: 2, ..bank(0, &[]) })?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    (0..2).for_each(|machine| report_refusal(&mut world, machine));
    world.run_ms(1_000)?;
    assert!((0..2).all(|machine| operator::adopt(&mut world, machine)));
    assert!(world.run_to(Adoption, 5_000)?.is_some(), "both are still waiting");
    assert_eq!(world.count(Save), 2);
    world.cx.has_load = true;
    finish(&mut world)
}

#[test]
fn a_sole_voter_that_has_lost_a_log_reloads_beside_a_learner() -> Checked {
    let mut world = serving(Plan { voters: 1, learners: 1, ..bank(0, &[]) })?;
    refuse_next_log(&mut world, 0);
    assert_eq!(world.run_to(SoleVoterReloads, 30_000)?, Some(0));
    finish(&mut world)
}

/// Its fragments stay open on the learner, which cannot save until a new term discards them.
#[test]
fn a_sole_voter_that_loses_a_partly_proposed_log_begins_a_new_term() -> Checked {
    let mut reached = 0;
    for seed in 0..8 {
        // The outbox is rarely empty behind such a disk.
        let mut plan =
            Plan { voters: 1, learners: 1, partitions: 3, disk_us: 20_000, ..bank(seed, &[Disks]) };
        (plan.load.long_permille, plan.limits.log_memory_bytes, plan.limits.message_bytes) =
            (1_000, 16 << 10, 256);
        (plan.load.fragment_bytes, plan.load.gap_us) = (512, 10_000 + 20_000 * seed);
        (plan.limits.queue_bytes, plan.limits.outbox_bytes) = (32 << 10, 16 << 10);
        let mut world = serving(plan)?;
        report_refusal(&mut world, 0);
        world.run_ms(2_000)?;
        reached += usize::from(status(&world, 0).term > Term(1));
        finish(&mut world)?;
    }
    assert!(reached > 0, "no log was lost between two of its fragments");
    Ok(())
}

/// Lets `followers` skip the same transaction, and runs a check.
fn check_with_bug(seed: u64, followers: &[MachineId]) -> Result<(World, Comparison), Violation> {
    let mut world = serving(bank(seed, &[]))?;
    let mistake = Mistake::Skips(world.cx.shards[0].audit.executed());
    world.cx.shards[0].has_wrong_replay = true;
    for &machine in followers {
        world.with(machine, |threads, _| threads.host.bank_mut().unwrap().accounts.plant(mistake));
    }
    world.run_ms(3_000)?;
    let comparison = operator::compare(&mut world, 0, 30_000)?.expect("the check completes");
    assert_eq!(comparison.verdict(), CheckVerdict::Different, "seed {seed}");
    Ok((world, comparison))
}

#[test]
fn a_follower_with_a_replay_bug_is_found_and_rebuilt() -> Checked {
    for seed in 0..8 {
        let (mut world, comparison) = check_with_bug(seed, &[2])?;
        assert_eq!(comparison.outvoted(), [ProcessId(2)], "seed {seed}: {comparison:?}");
        finish(&mut world)?;
        assert_eq!(
            [0, 1, 2].map(|it| status(&world, it).snapshot.counters.loads),
            [0, 0, 1],
            "seed {seed}"
        );
    }
    Ok(())
}

#[test]
fn nobody_is_rebuilt_if_both_followers_have_the_replay_bug() -> Checked {
    for seed in 0..4 {
        let (mut world, comparison) = check_with_bug(seed, &[1, 2])?;
        assert_eq!(comparison.outvoted(), []);
        world.run_ms(10_000)?;
        assert_eq!(world.count(Load), 0, "seed {seed}");
        // It may be paused to save its own snapshot.
        assert!(world.poll(2_000, |it| it.executing(0) == Some(0))?, "seed {seed}");
        assert!(
            status(&world, 0).check.is_some_and(|it| it.difference.is_some()),
            "the operator is told"
        );
    }
    Ok(())
}
