//! Scripted losses and recoveries, for situations that random faults rarely reach.

use mako_raft::ids::ProcessId;
use mako_raft::replica::output::Gate;
use mako_raft::replica::{Limits, Timing};
use mako_raft::types::snapshot::{DatabaseState, OnStepDown};

use crate::regressions::step_until;
use crate::sim::invariants::settle::SETTLE_TICKS_MAX;
use crate::sim::plan::{Fault, FaultSet, Load, Plan, Profile, Request};
use crate::sim::schedule::LifeId;
use crate::sim::snapshot::plan::HostPlan;
use crate::sim::trace::Detail;
use crate::sim::world::World;

const SECOND_US: u64 = 1_000_000;

/// Three voters in memory, whose hosts have snapshots and reload after they have stepped down.
fn plan() -> Plan {
    let base = Plan::new(Request::new(1, Profile::Calm));
    Plan {
        voters: 3,
        learners: 0,
        partitions: 1,
        durable: false,
        hosts_save: true,
        hosts_persist: false,
        host: HostPlan { on_step_down: OnStepDown::Reload, ..HostPlan::SCRIPTED },
        sleeps: false,
        timing: Timing::default(),
        limits: Limits::default(),
        designated: Some(ProcessId(0)),
        preferred: None,
        leaders_change_in_order: false,
        latency_us: (200, 300),
        load: Load { gap_us: 50_000, burst: 2, log_bytes: 800, long_permille: 0, ..base.load },
        single_input_permille: 0,
        ..base
    }
}

/// Returns when the shard has served for `seconds`.
fn serving(plan: Plan, seconds: u64) -> World {
    let mut world = World::new(plan, Detail::Story);
    (0..3).for_each(|process| world.start(process).unwrap());
    step_until(&mut world, 10_000, |world| world.lives[0].account.announced);
    world.run_until(world.now() + seconds * SECOND_US).unwrap();
    world
}

fn restart(world: &mut World, process: u16) -> LifeId {
    world.kill(world.processes[usize::from(process)].current.unwrap(), "crash");
    world.run_until(world.now() + SECOND_US).unwrap();
    world.start(process).unwrap();
    world.lives.len() - 1
}

/// After every turn, the simulator compares a database that is reported as clean with a replay.
#[test]
fn a_database_is_not_clean_after_the_first_fragments_of_an_early_log_are_lost() {
    const FRAGMENT_BYTES: usize = 1_000;
    let mut plan = plan();
    plan.limits.outbox_bytes = 2 * FRAGMENT_BYTES;
    let mut world = serving(plan, 1);
    world.load_on = false;
    let id = restart(&mut world, 0);
    world.isolate(0, true);
    step_until(&mut world, 1_000, |world| world.lives[id].gate == Gate::Queue);

    assert_eq!(world.lives[id].accept_lengths(0, FRAGMENT_BYTES, &[20 * FRAGMENT_BYTES]), 1);
    let fragments = world.lives[id].intakes[0].chunks.len();
    world.run_until(world.now() + 50_000).unwrap();
    let waiting = world.lives[id].intakes[0].chunks.len();
    assert!((1..fragments).contains(&waiting), "{waiting} of {fragments} are in the intake");

    world.isolate(0, false);
    step_until(&mut world, 100, |world| matches!(world.lives[id].account.totals(), [.., 1]));
    assert_eq!(world.status(id).snapshot.database, DatabaseState::Diverged);
    step_until(&mut world, 10_000, |world| {
        world.status(id).snapshot.database == DatabaseState::Clean
    });
}

#[test]
fn a_replica_whose_backlog_kept_overflowing_recovers_when_the_load_stops() {
    // The delay starts at `slow_member_ms` and doubles, so it then exceeds the time to settle.
    const OVERFLOWS: u64 = 4;
    let mut plan = plan();
    (plan.timing.slow_member_ms, plan.limits.log_memory_bytes) = (5_000, 16 << 10);
    (plan.host.part_bytes, plan.host.spill_bytes) = (400_000, 0);
    let mut world = serving(plan, 5);
    // The backlog fills faster than this link can carry a snapshot.
    world.network.lines[2].nanos_per_byte = 20_000;
    let id = restart(&mut world, 2);
    let end_us = world.now() + 120 * SECOND_US;
    while world.status(id).snapshot.counters.failed_loads < OVERFLOWS {
        assert!(world.now() < end_us, "{:?}", world.status(id).snapshot);
        world.run_until(world.now() + 100_000).unwrap();
    }
    let failures = world.trace.text().lines().filter(|it| it.contains("snapshot load failed"));
    let failures: Vec<&str> = failures.collect();
    assert!(
        !failures.is_empty() && failures.iter().all(|it| it.contains("backlog")),
        "{failures:?}"
    );
    assert!(!world.has_complete_database(&world.lives[id]));

    world.load_on = false;
    world.run_until(world.now() + SETTLE_TICKS_MAX * 10_000).unwrap();
    assert!(world.has_complete_database(&world.lives[id]));
    assert_eq!(world.status(id).snapshot.database, DatabaseState::Clean);
}

#[test]
fn a_rescue_that_begins_just_before_the_faults_stop_is_completed() {
    let has_late_rescue = |seed| {
        let allowed = FaultSet::default().with(Fault::Restore);
        let request = Request { seed, profile: Profile::Rescue, allowed };
        let mut plan = Plan { request, faults: allowed, durable: true, ..plan() };
        (plan.start_ms, plan.faults_ms, plan.fault_gap_ms) = (vec![0; 3], 1_000, 1_500);
        plan.load.gap_us = 500_000;
        let mut world = World::new(plan, Detail::Nothing);
        world.run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        world.has_had_late_rescue
    };
    assert!((0..200).any(has_late_rescue), "no rescue has outlasted the wait for a restart");
}
