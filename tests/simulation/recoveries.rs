//! Scripted losses and recoveries, for situations that random faults rarely reach.

use std::assert_matches;

use mako_raft::replica::output::Gate;
use mako_raft::types::snapshot::{DatabaseState, RequestState};

use crate::script::{bank, compacted, process, started, status, step_until};
use crate::sim::checks::completeness::has_complete_database;
use crate::sim::checks::recovery::ledger::SETTLE_MS;
use crate::sim::checks::Checked;
use crate::sim::faults::links::{around, block, unblock};
use crate::sim::faults::processes::end_newer_twin;
use crate::sim::operator;
use crate::sim::plan::{Feature, Plan};
use crate::sim::trace::{Detail, Trace};
use crate::sim::world::{MachineId, World};

/// Three voters in memory, whose hosts have snapshots and reload after they have stepped down.
fn plan() -> Plan {
    let mut plan = Plan::fixed(1, &[Feature::Snapshots, Feature::Reload]);
    plan.load.log_bytes = 800;
    plan
}

fn serving(plan: Plan, seconds: u64) -> World {
    let mut world = started(plan);
    step_until(&mut world, 10_000, |it| it.executing(0) == Some(0));
    world.run_ms(1_000 * seconds).unwrap();
    world
}

fn restart(world: &mut World, machine: MachineId) {
    world.kill(machine, "crash");
    world.run_ms(1_000).unwrap();
    world.start(machine);
}

/// The simulator compares a database that is reported as clean with a replay.
#[test]
fn a_database_is_not_clean_after_the_first_fragments_of_an_early_log_are_lost() {
    let mut plan = plan();
    let fragment_bytes = plan.load.fragment_bytes;
    plan.limits.outbox_bytes = 2 * fragment_bytes;
    let mut world = serving(plan, 1);
    world.cx.has_load = false;
    restart(&mut world, 0);
    let paths = around(&world, &[0]);
    block(&mut world, &paths);
    step_until(&mut world, 1_000, |it| process(it, 0).gate() == Gate::Queue);

    assert!(operator::submit(&mut world, 0, 0, &[20 * fragment_bytes]));
    let fragments = process(&world, 0).intakes.chunks(0);
    world.run_ms(50).unwrap();
    let waiting = process(&world, 0).intakes.chunks(0);
    assert!((1..fragments).contains(&waiting), "{waiting} of {fragments} are in the intake");

    unblock(&mut world, &paths);
    step_until(&mut world, 100, |it| process(it, 0).account().totals.lost == 1);
    assert_eq!(status(&world, 0).snapshot.database, DatabaseState::Diverged);
    step_until(&mut world, 10_000, |it| status(it, 0).snapshot.database == DatabaseState::Clean);
}

#[test]
fn a_replica_whose_backlog_kept_overflowing_recovers_when_the_load_stops() {
    // The delay starts at `slow_member_ms` and doubles, so it then exceeds the time to settle.
    const OVERFLOWS: u64 = 4;
    let mut plan = Plan { part_bytes: 400_000, spill_bytes: 0, ..plan() };
    (plan.timing.slow_member_ms, plan.limits.log_memory_bytes) = (5_000, 16 << 10);
    let mut world = serving(plan, 5);
    // The backlog fills faster than this link can carry a snapshot.
    world.network.lines[2].nanos_per_byte = 20_000;
    world.cx.trace = Trace::new(Detail::Story);
    restart(&mut world, 2);
    assert!(world
        .poll(120_000, |it| status(it, 2).snapshot.counters.failed_loads >= OVERFLOWS)
        .unwrap());
    let failures: Vec<&str> =
        world.cx.trace.text().lines().filter(|it| it.contains("snapshot load failed")).collect();
    assert!(
        !failures.is_empty() && failures.iter().all(|it| it.contains("backlog")),
        "{failures:?}"
    );
    assert!(!has_complete_database(&world, process(&world, 2)));

    world.cx.has_load = false;
    world.run_ms(SETTLE_MS).unwrap();
    assert!(has_complete_database(&world, process(&world, 2)));
    assert_eq!(status(&world, 2).snapshot.database, DatabaseState::Clean);
}

#[test]
fn the_entries_that_a_replica_fetches_do_not_overflow_its_backlog_again_and_again() {
    use Feature::{Disks, MixedDisks, Reload, SmallLog, Snapshots};
    let mut plan = Plan::fixed(1, &[Snapshots, Reload, Disks, MixedDisks, SmallLog]);
    (plan.limits.log_disk_bytes, plan.timing.slow_member_ms) = (32 << 10, 1_000);
    (plan.spill_bytes, plan.limits.log_memory_bytes, plan.load.log_bytes) = (0, 64 << 10, 800);
    (plan.limits.message_bytes, plan.apply_us) = (2 << 10, 2_000);
    let mut world = World::new(plan, Detail::Nothing);
    for machine in 0..3 {
        world.machines[machine].has_disk = machine < 2;
        world.start(machine);
    }
    world.run_ms(10_000).unwrap();
    assert!(process(&world, 0).holdings.start > 0, "the Raft log on disk is compacted");
    world.machines.iter_mut().for_each(|it| it.defects.saves_fail = true);
    world.run_ms(10_000).unwrap();
    world.machines[2].defects.replay_us = Some(200_000);
    restart(&mut world, 2);
    world.run_ms(20_000).unwrap();
    assert!(!has_complete_database(&world, process(&world, 2)), "{:?}", status(&world, 2));

    (world.cx.has_load, world.machines[2].defects.replay_us) = (false, None);
    let failed_loads = |world: &World| status(world, 2).snapshot.counters.failed_loads;
    let before = failed_loads(&world);
    world.run_ms(SETTLE_MS).unwrap();
    assert!(has_complete_database(&world, process(&world, 2)), "{:?}", status(&world, 2));
    assert!(failed_loads(&world) <= before + 1, "{:?}", status(&world, 2));
}

/// An empty replica calls its database clean until it gets a log start. An adoption that was withdrawn
/// for it could still commit, and then superseded the last database.
#[test]
fn an_empty_replica_does_not_end_an_adoption() {
    let mut plan = Plan { latency_us: (24_000, 25_000), spill_bytes: 0, ..plan() };
    (plan.timing.absent_ms, plan.limits.log_memory_bytes) = (1_000, 16 << 10);
    for delay_ms in (0..400).step_by(40) {
        let mut world = serving(plan.clone(), 5);
        world.machines[2].defects.saves_fail = true;
        world.kill(1, "crash");
        world.run_ms(10_000).unwrap();
        world.start(1);
        world.run_ms(5_000).unwrap();
        world.kill(2, "crash");
        world.run_ms(2_000).unwrap();
        assert!(operator::adopt(&mut world, 0), "{}", world.summary());
        world.start_after(1_000 * delay_ms, 2);
        world.run_ms(3_000).unwrap();
        let request = status(&world, 0).snapshot.request;
        assert_matches!(request, RequestState::Done(..), "after {delay_ms} ms: {request:?}");
        assert!(world.all_running().all(|it| has_complete_database(&world, it)));
    }
}

/// The adopter's host does not lead meanwhile, so the shard must not wait for the adoption's timeout.
#[test]
fn an_adoption_fails_at_once_when_the_other_logs_start_after_its_snapshot() {
    let mut plan = Plan { spill_bytes: 0, ..plan() };
    (plan.timing.absent_ms, plan.limits.log_memory_bytes) = (1_000, 16 << 10);
    let mut world = serving(plan, 5);
    let replace_followers = |world: &mut World| {
        for machine in [1, 2] {
            restart(world, machine);
            step_until(world, 5_000, |it| status(it, machine).is_witness);
            world.run_ms(1_000).unwrap();
        }
    };
    world.machines[1..].iter_mut().for_each(|it| it.defects.saves_fail = true);
    replace_followers(&mut world);
    world.machines[0].defects.saves_hang = true;
    assert!(operator::adopt(&mut world, 0), "{}", world.summary());
    replace_followers(&mut world);
    world.machines[0].defects.saves_hang = false;
    world.run_ms(1_000).unwrap();
    let request = status(&world, 0).snapshot.request;
    assert_matches!(&request, RequestState::Failed(it) if it.contains("compacted"));

    assert!(operator::adopt(&mut world, 0), "{}", world.summary());
    step_until(&mut world, 10_000, |it| {
        it.all_running().all(|life| has_complete_database(it, life))
    });
}

/// A log start names only the present members, so this leader has never heard of the one that returns.
#[test]
fn a_replaced_process_is_admitted_again_by_a_leader_that_was_rebuilt_since() -> Checked {
    let mut world = compacted(bank(0, &[Feature::SmallLog]))?;
    let start_anew = |world: &mut World, machine| {
        world.start(machine);
        world.expect("the new process votes", |it| process(it, machine).votes())?;
        world.run_ms(10_000)
    };
    world.freeze(process(&world, 2).id);
    world.machines[2].twin = world.machines[2].process.take();
    start_anew(&mut world, 2)?;
    world.kill(1, "crash");
    start_anew(&mut world, 1)?;
    operator::prefer(&mut world, 0, Some(1));
    world.expect("leadership moves", |it| it.executing(0) == Some(1))?;
    end_newer_twin(&mut world, 2);
    world.thaw(process(&world, 2).id);
    world.expect("the older process votes again", |it| {
        status(it, 2).member.is_some_and(|member| status(it, 1).voter_members.contains(&member))
    })
}
