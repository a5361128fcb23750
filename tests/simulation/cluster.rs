//! Several shards of the bank, with transfers between them.

use mako_raft::replica::output::WaitsFor;
use mako_raft::replica::Replica;
use mako_raft::shard::report::ClusterState;
use mako_raft::types::cluster::{Exchange, Traffic};

use crate::script::{bank, gathered, process, serving, started, status, step_until};
use crate::sim::checks::recovery::bank::{await_service, have_gathered};
use crate::sim::checks::recovery::finish;
use crate::sim::checks::{ensure, Checked, Violation};
use crate::sim::coverage::Count;
use crate::sim::faults::links::{block, both_ways, set, unblock};
use crate::sim::faults::staging;
use crate::sim::host::Mistake;
use crate::sim::operator;
use crate::sim::plan::{Feature, Plan, Profile, Request};
use crate::sim::run::run_world;
use crate::sim::trace::Detail;
use crate::sim::world::network::Loss;
use crate::sim::world::{MachineId, World};

#[test]
fn a_host_that_breaks_a_rule_is_found() {
    let mistakes = [
        (Mistake::IgnoresHelpers, "", 0..100),
        (Mistake::Ties, "", 0..100),
        (Mistake::NoFence, "late-calls", 0..100),
        (Mistake::GoesOnAfterFailure, "late-calls", 0..100),
        (Mistake::HastyStop, "planned,prefer", 8..100),
        (Mistake::KeepsOwnClock, "", 4..100),
        (Mistake::NoUndo, "", 0..100),
    ];
    for (mistake, with, mut seeds) in mistakes {
        let violation = |seed, mistake| {
            let request =
                Request::new(seed, Profile::Cluster).tuned(with, "lasting-faults,take-away");
            run_world(World::new(Plan { mistake, ..Plan::new(request) }, Detail::Nothing)).violation
        };
        let seed = seeds.find(|&seed| violation(seed, Some(mistake)).is_some());
        println!("{mistake:?}: seed {seed:?}");
        assert_eq!(
            seed.map(|seed| violation(seed, None)),
            Some(None),
            "{mistake:?} at seed {seed:?}"
        );
    }
}

#[test]
fn no_surviving_replica_loads_a_snapshot_after_the_loss_of_a_leader() -> Checked {
    for seed in 0..4 {
        let mut world = gathered(seed, &[])?;
        world.kill(0, "crash");
        assert!(await_service(&mut world, 5_000)?, "seed {seed}");
        world.run_ms(5_000)?;
        assert!(world.count(Count::Load) == 0 && have_gathered(&world), "seed {seed}");
    }
    Ok(())
}

#[test]
fn every_leader_names_the_shard_without_a_majority() -> Checked {
    let mut world = gathered(0, &[])?;
    world.members(1)[..2].iter().for_each(|&it| world.kill(it, "crash"));
    world.run_ms(10_000)?;
    assert_eq!(world.executing(0), None);
    let named: Vec<_> =
        world.running(0).filter_map(|it| it.replica.status().cluster?.waits_for).collect();
    assert_eq!(named, [1]);
    Ok(())
}

#[test]
fn a_restored_shard_halts_the_cluster_only_at_an_address_in_its_files() -> Checked {
    for (host, halts) in [("staging", false), ("production", true)] {
        let mut world = gathered(0, &[])?;
        assert!(staging::start_twin_at(&mut world, 0, host));
        world.members(0).into_iter().for_each(|it| world.kill(it, "crash"));
        world.run_ms(5_000)?;
        let state = status(&world, 3).cluster.unwrap().state;
        assert_eq!(state == ClusterState::Halted, halts, "{host}");
    }
    Ok(())
}

#[test]
fn a_shard_whose_host_has_transactions_does_not_join() -> Checked {
    let mut world = started(Plan { shards: 2, ..bank(0, &[Feature::Cluster, Feature::Undo]) });
    let note_transactions = |world: &mut World| {
        for machine in world.members(0) {
            world.ask(machine, Replica::note_cluster_transactions);
        }
    };
    note_transactions(&mut world);
    world.run_ms(10_000)?;
    for machine in world.members(0) {
        let cluster = status(&world, machine).cluster.unwrap();
        assert!(cluster.problem.unwrap().contains("belongs to a single shard"));
        assert!(!process(&world, machine).is_announced());
    }

    // Once a shard has joined, its transactions are those of the cluster.
    let mut world = gathered(0, &[])?;
    note_transactions(&mut world);
    world.kill(0, "crash");
    assert!(await_service(&mut world, 5_000)?);
    Ok(())
}

fn names_calls(world: &World) -> bool {
    let mut replicas = world.shards().flat_map(|it| world.running(it));
    replicas.any(|it| it.replica.status().cluster.is_some_and(|it| it.failing_calls.is_some()))
}

fn move_leaders(
    seed: u64,
    paths: &[(MachineId, MachineId)],
    loss: Loss,
) -> Result<World, Violation> {
    let mut world = gathered(seed, &[])?;
    set(&mut world, paths, loss, true);
    world.run_ms(15_000)?;
    assert!(names_calls(&world) && await_service(&mut world, 1_000)?, "seed {seed}");
    assert_ne!([0, 1].map(|it| world.executing(it)), [Some(0), Some(3)], "seed {seed}");
    Ok(world)
}

#[test]
fn leaders_move_if_a_link_loses_only_their_large_calls() -> Checked {
    move_leaders(0, &[(0, 3)], Loss::LargeCalls)?;
    move_leaders(1, &[(3, 0)], Loss::LargeCalls).map(drop)
}

#[test]
fn leaders_move_if_a_link_loses_only_their_calls() -> Checked {
    for (seed, paths) in (0..).zip([&[(0, 3)][..], &[(3, 0)], &[(0, 3), (3, 0)]]) {
        let mut world = move_leaders(seed, paths, Loss::Calls)?;
        let epoch = |world: &World| status(world, 0).cluster.map(|it| it.epoch);
        let settled = epoch(&world);
        world.run_ms(70_000)?;
        assert!(epoch(&world) == settled && !names_calls(&world), "seed {seed}");
    }
    Ok(())
}

#[test]
fn no_shard_has_status_0_while_lost_calls_end_epoch_after_epoch() -> Checked {
    let (ours, theirs) = ([0, 1, 2], [3, 4, 5]);
    let plan = bank(0, &[Feature::Cluster, Feature::Undo]);
    let mut world = World::new(Plan { shards: 2, cross_permille: 500, ..plan }, Detail::Nothing);
    (0..6).for_each(|it| world.start(it));
    assert!(await_service(&mut world, 10_000)?);
    let zeros = |world: &World| [0, 1].map(|shard| operator::status::is_zero(world, shard));
    world.expect("the status is 0", |world| zeros(world) == [true; 2])?;
    let paths = both_ways(&ours, &theirs);
    set(&mut world, &paths, Loss::Calls, true);
    assert!(world.run_to(Count::FailedCall, 5_000)?.is_some());
    for step in 0..300 {
        world.run_ms(100)?;
        assert_eq!(zeros(&world), [false; 2], "step {step}");
    }
    set(&mut world, &paths, Loss::Calls, false);
    world.run_ms(62_000)?;
    assert_eq!(zeros(&world), [true; 2]);
    Ok(())
}

#[test]
fn the_shard_that_is_only_called_reports_slowly_failing_calls_too() -> Checked {
    let mut world = gathered(0, &[])?;
    for _ in 0..3 {
        world.ask(0, |it| it.cluster_call_failed(it.status().cluster.unwrap().epoch));
        for _ in 0..20 {
            world.run_ms(500)?;
            assert!(world.shards().all(|shard| !operator::status::is_zero(&world, shard)));
        }
        assert!(operator::status::problem(&world, 1).contains("Shard 0 has just interrupted"));
    }
    world.run_ms(5_000)?;
    assert!(world.shards().all(|shard| operator::status::is_zero(&world, shard)));
    Ok(())
}

/// A failure before the first lock, which does not end the epoch.
fn fail_exchange(world: &mut World, traffic: Traffic, bytes: usize) {
    let exchange = Exchange { shard: 1, traffic, bytes };
    world.ask(0, |it| it.cluster_exchange(exchange, Err("it has failed".to_owned())));
}

#[test]
fn failures_end_no_epoch_while_exchanges_of_their_length_succeed() -> Checked {
    for (traffic, bytes, is_harmless) in [
        (Traffic::Call, 0, true),
        (Traffic::Call, 9_000, true),
        (Traffic::Reply, 9_000, true),
        (Traffic::Call, 9_001, false),
    ] {
        let mut world = gathered(0, &[])?;
        let epoch = |world: &World| status(world, 0).cluster.map(|it| it.epoch);
        let before = epoch(&world);
        for _ in 0..6 {
            fail_exchange(&mut world, traffic, bytes);
            world.run_ms(2_000)?;
        }
        assert_eq!([epoch(&world) == before, !names_calls(&world)], [is_harmless; 2], "{bytes}");
    }
    Ok(())
}

#[test]
fn a_reset_and_the_later_death_of_that_leader_are_not_failing_calls() -> Checked {
    let mut world = gathered(0, &[])?;
    fail_exchange(&mut world, Traffic::Call, 1 << 20);
    world.run_ms(5_000)?;
    world.kill(3, "crash");
    for _ in 0..10 {
        fail_exchange(&mut world, Traffic::Call, 100);
        world.run_ms(50)?;
    }
    world.start(3);
    world.run_ms(5_000)?;
    assert!(!names_calls(&world) && await_service(&mut world, 1_000)?);
    Ok(())
}

#[test]
fn calls_that_no_move_repairs_are_named_all_the_time() -> Checked {
    let mut world = gathered(0, &[])?;
    let others: Vec<_> = world.shards().skip(1).flat_map(|it| world.members(it)).collect();
    let paths = both_ways(&world.members(0), &others);
    set(&mut world, &paths, Loss::Calls, true);
    world.run_ms(8_000)?;
    for second in 8..120 {
        assert!(names_calls(&world), "after {second} s");
        world.run_ms(1_000)?;
    }
    set(&mut world, &paths, Loss::Calls, false);
    assert!(await_service(&mut world, 5_000)?);
    world.run_ms(62_000)?;
    assert!(!names_calls(&world));
    finish(&mut world)
}

#[test]
fn a_change_of_region_ends_one_epoch() -> Checked {
    (0..4).try_for_each(change_of_region)
}

/// A leader that opened the next epoch before it handed over would make its successor end that too.
pub fn change_of_region(seed: u64) -> Checked {
    let mut world = gathered(seed, &[])?;
    let epoch = |world: &World| status(world, 0).cluster.map(|it| it.epoch);
    let before = epoch(&world);
    operator::prefer(&mut world, 0, Some(1));
    world.run_ms(8_000)?;
    let has_moved = have_gathered(&world) && world.executing(0) == Some(1);
    ensure(
        has_moved && epoch(&world) == before.map(|it| it + 1),
        "a change of region ends one epoch",
        || format!("{before:?}, then {:?}", epoch(&world)),
    )
}

#[test]
fn a_move_waits_for_the_next_pause_if_one_was_late() -> Checked {
    for seed in 0..4 {
        let mut world = gathered(seed, &[])?;
        let epoch = |world: &World| status(world, 0).cluster.map_or(0, |it| it.epoch);
        let before = epoch(&world);
        world.with(0, |threads, _| threads.host.bank_mut().unwrap().stops_late = true);
        operator::prefer(&mut world, 0, Some(1));
        world.run_ms(12_000)?;
        assert!(have_gathered(&world) && world.executing(0) == Some(1), "seed {seed}");
        // The other shard has moved first, and its seal cannot be withdrawn.
        assert!(epoch(&world) <= before + 2, "seed {seed}: {before}, then {}", epoch(&world));
    }
    Ok(())
}

/// The stop callback may be waiting for a call to that leader, which only the end of the epoch cancels.
#[test]
fn an_epoch_ends_if_a_leader_is_lost_after_its_planned_seal() -> Checked {
    let mut plan = bank(0, &[Feature::Cluster, Feature::Undo]);
    (plan.shards, plan.timing.pause_timeout_ms) = (2, 10_000);
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    assert_eq!([0, 1].map(|it| world.executing(it)), [Some(0), Some(3)]);
    world.with(3, |threads, _| threads.host.bank_mut().unwrap().stops_late = true);
    operator::prefer(&mut world, 0, Some(1));
    step_until(&mut world, 1_000, |it| it.leader(0).is_some_and(|it| it.machine == 1));
    world.run_ms(3_000)?;
    assert!(process(&world, 3).is_announced(), "a slow stop alone must drop nothing");
    world.kill(0, "crash");
    let ms = step_until(&mut world, 1_000, |it| !process(it, 3).is_announced());
    assert!(ms < 2_500, "after {ms} ms");
    Ok(())
}

#[test]
fn a_transfer_drops_nothing_in_a_shard_whose_queues_outlast_the_pause_timeout() -> Checked {
    transfer_behind_long_queues(0)
}

pub fn transfer_behind_long_queues(seed: u64) -> Checked {
    let mut plan = bank(seed, &[Feature::Cluster, Feature::Undo, Feature::Disks]);
    (plan.shards, plan.timing.pause_timeout_ms) = (2, 300);
    (plan.load.gap_us, plan.load.log_bytes) = (2_000, 1_000);
    (plan.limits.outbox_bytes, plan.limits.queue_bytes) = (2 << 10, 1 << 20);
    (plan.limits.window_min_bytes, plan.limits.message_bytes) = (4 << 10, 4 << 10);
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    assert_eq!([0, 1].map(|it| world.executing(it)), [Some(0), Some(3)]);
    world.network.lines[3].nanos_per_byte = 3_000;
    world.run_ms(300)?;
    let (lost, began_us) = (world.count(Count::Lost), world.now());
    operator::prefer(&mut world, 0, Some(1));
    world.expect("leadership moves", |it| it.executing(0) == Some(1))?;
    ensure(world.count(Count::Lost) == lost, "a transfer loses nothing", String::new)?;
    assert!(world.now() - began_us > 1_000_000, "the queues were not full");
    Ok(())
}

#[test]
fn a_transfer_loses_nothing_while_the_leader_waits_for_a_slow_member() -> Checked {
    let mut plan = bank(0, &[Feature::Cluster, Feature::Undo, Feature::SmallLog]);
    (plan.shards, plan.timing.pause_timeout_ms, plan.timing.slow_member_ms) = (2, 300, 1_500);
    (plan.load.gap_us, plan.limits.log_memory_bytes) = (20_000, 64 << 10);
    (plan.limits.outbox_bytes, plan.limits.queue_bytes) = (32 << 10, 32 << 10);
    let mut world = serving(plan)?;
    world.run_ms(3_000)?;
    assert_eq!([0, 1].map(|it| world.executing(it)), [Some(0), Some(3)]);
    world.with(5, |threads, _| threads.applier.set_blocked(0, true));
    step_until(&mut world, 10_000, |it| status(it, 3).waits_for == WaitsFor::SlowMember);
    world.run_ms(500)?;
    let lost = world.count(Count::Lost);
    operator::prefer(&mut world, 0, Some(1));
    world.expect("leadership moves", |it| it.executing(0) == Some(1))?;
    ensure(world.count(Count::Lost) == lost, "a transfer loses nothing", String::new)
}

#[test]
fn a_cluster_is_restored_to_any_time_around_the_end_of_an_epoch() -> Checked {
    let (mut restored, mut shortened) = (0, 0);
    for seed in 0..24 {
        let mut world = gathered(seed, &[Feature::Disks, Feature::Archive])?;
        match seed % 3 {
            0 => world.after(seed * 20_000, |world| _ = operator::prefer(world, 0, Some(1))),
            1 => world.after(seed * 20_000, |world| world.kill(0, "crash")),
            _ => {}
        }
        restored += u64::from(operator::backup::back_up_and_restore(&mut world, 1)?);
        shortened += world.count(Count::ClusterCutShortened);
        finish(&mut world)?;
    }
    assert!(restored >= 16 && shortened >= 8, "{restored} restores, {shortened} shortened");
    Ok(())
}

#[test]
fn a_leader_saves_only_what_every_shard_keeps() -> Checked {
    (0..4).try_for_each(save_ahead_of_another_shard)
}

/// Only the leader can save, and the other shard loses its leader at the moment of the pause.
pub fn save_ahead_of_another_shard(seed: u64) -> Checked {
    let mut world = gathered(seed, &[])?;
    world.kill(2, "crash");
    world.machines[1].defects.saves_fail = true;
    world.ask(0, |it| it.request_snapshot(false));
    assert!(world.run_to(Count::Pause, 20_000)?.is_some());
    world.kill(3, "crash");
    world.expect("the leader saves", |it| status(it, 0).snapshot.counters.saves > 0)?;
    world.machines[1].defects.saves_fail = false;
    finish(&mut world)
}

#[test]
fn a_seal_that_never_commits_is_not_used() -> Checked {
    (0..4).try_for_each(seal_without_a_majority)
}

/// A leader ends the epoch when it hears the other shards, but none of its followers. They have more
/// promises than it knows, so the seal of its successor differs from its own.
pub fn seal_without_a_majority(seed: u64) -> Checked {
    let (mut world, paths) = (gathered(seed, &[])?, [(1, 0), (2, 0)]);
    block(&mut world, &paths);
    world.run_ms(150)?;
    world.ask(0, |it| it.cluster_call_failed(it.status().cluster.unwrap().epoch));
    world.run_ms(5_000)?;
    unblock(&mut world, &paths);
    world.run_ms(1_000)?;
    finish(&mut world)
}

#[test]
fn the_shutdown_of_an_idle_leader_waits_until_its_seal_is_committed() -> Checked {
    let mut world = gathered(0, &[])?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    world.with(0, |threads, _| threads.shut_down());
    step_until(&mut world, 1_000, |it| {
        process(it, 0).is_draining() && !process(it, 0).is_announced()
    });
    let seal = status(&world, 0).last;
    assert!(status(&world, 0).commit < seal);
    step_until(&mut world, 1_000, |it| process(it, 0).replica.has_decided_all());
    assert!(status(&world, 0).commit >= seal);
    Ok(())
}

#[test]
fn the_shutdown_of_a_leader_waits_until_no_other_shard_calls_it() -> Checked {
    let mut world = gathered(0, &[])?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    let caller = process(&world, 3).id;
    world.freeze(caller);
    world.with(0, |threads, _| threads.shut_down());
    world.run_ms(200)?;
    assert!(process(&world, 0).is_draining() && !process(&world, 0).is_announced());
    assert_eq!(status(&world, 0).commit, status(&world, 0).last);
    assert!(!process(&world, 0).replica.has_decided_all());
    world.thaw(caller);
    let waited_ms = step_until(&mut world, 1_000, |it| process(it, 0).replica.has_decided_all());
    assert!(waited_ms < 200 && !process(&world, 3).is_announced(), "{waited_ms} ms");
    Ok(())
}

#[test]
fn the_shutdown_of_a_leader_does_not_wait_for_a_shard_that_has_failed() -> Checked {
    let mut world = gathered(0, &[])?;
    world.cx.has_load = false;
    world.run_ms(1_000)?;
    world.with(0, |threads, _| threads.shut_down());
    (3..6).for_each(|machine| world.kill(machine, "crash"));
    let waited_ms = step_until(&mut world, 1_000, |it| {
        let leader = process(it, 0);
        leader.is_draining() && !leader.is_announced() && leader.replica.has_decided_all()
    });
    assert!(waited_ms < 1_500, "{waited_ms} ms");
    Ok(())
}

#[test]
fn a_shutdown_that_overtakes_the_pause_for_a_seal_drops_nothing() -> Checked {
    for seed in 0..4 {
        let mut world = gathered(seed, &[])?;
        let undone = world.count(Count::UndoneTransfers);
        world.with(0, |threads, _| threads.shut_down());
        step_until(&mut world, 50, |it| !status(it, 3).stalls.is_empty());
        world.with(3, |threads, _| threads.shut_down());
        world.run_ms(1_000)?;
        assert_eq!(world.count(Count::UndoneTransfers), undone, "seed {seed}");
    }
    Ok(())
}
