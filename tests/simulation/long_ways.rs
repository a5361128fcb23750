//! Replicas in several regions: a message takes 25 to 250 ms.

use mako_raft::ids::ProcessId;

use crate::regressions::fast_log_and_a_newcomer;
use crate::script::{process, started, status, step_until};
use crate::sim::coverage::Count;
use crate::sim::plan::Plan;
use crate::sim::process::Process;
use crate::sim::trace::{Detail, Trace};
use crate::sim::world::World;

fn plan(way_ms: u64, election_ms: u64) -> Plan {
    let latency_us = (way_ms * 1_000, way_ms * 1_000 + 500);
    let mut plan = Plan { preferred: Some(ProcessId(0)), latency_us, ..Plan::fixed(1, &[]) };
    (plan.timing.election_ms, plan.timing.adapts_election, plan.load.gap_us) =
        (election_ms, false, 100_000);
    plan
}

/// The preferred process leads, and all three vote.
fn is_whole(world: &World) -> bool {
    world.executing(0) == Some(0) && world.all_running().all(Process::has_seat)
}

/// Bootstraps, serves under one leader, fails over, and gives the returning process its leadership back.
fn lives(way_ms: u64, election_ms: u64, serves_s: u64) {
    let mut world = started(plan(way_ms, election_ms));
    let formed_ms = step_until(&mut world, 10_000, is_whole);
    assert!(formed_ms < 2_000 + 20 * way_ms, "{way_ms} ms: formed after {formed_ms} ms");
    let (term, delivered) = (status(&world, 0).term, world.count(Count::Delivered));
    world.run_ms(1_000 * serves_s).unwrap();
    assert_eq!((world.executing(0), status(&world, 0).term), (Some(0), term), "{way_ms} ms");
    assert!(world.count(Count::Delivered) > delivered + serves_s, "{way_ms} ms: it takes logs");

    let election_ms = election_ms.max(3 * 2 * way_ms);
    assert_eq!(status(&world, 1).election_ms, election_ms);
    world.kill(0, "crash");
    let failover_ms = step_until(&mut world, 10_000, |it| it.executing(0).is_some());
    assert!(
        failover_ms < 3 * election_ms + 10 * way_ms,
        "{way_ms} ms: failed over after {failover_ms} ms"
    );
    // Logs that it submitted before its election would be lost, and its database would diverge.
    world.cx.has_load = false;
    world.start(0);
    step_until(&mut world, 10_000, is_whole);
}

#[test]
fn a_shard_in_several_regions_forms_serves_fails_over_and_prefers() {
    for way_ms in [25, 75, 150, 250] {
        lives(way_ms, 3_000, 60);
    }
}

#[test]
fn an_election_timeout_just_above_the_round_trip_does_not_prevent_a_failover() {
    for way_ms in [25, 75, 120] {
        lives(way_ms, 300, 20);
    }
}

#[test]
fn an_election_timeout_below_the_round_trip_does_not_prevent_a_failover() {
    for way_ms in [160, 250] {
        lives(way_ms, 300, 20);
    }
}

/// What it acknowledges is a round trip behind the log's end, which exceeds half an election timeout.
#[test]
fn a_distant_newcomer_that_keeps_up_with_a_fast_log_becomes_a_voter() {
    let mut world = fast_log_and_a_newcomer(1, 250_000);
    let before = status(&world, 0).last.0;
    let took_ms = step_until(&mut world, 10_000, |it| process(it, 2).has_seat());
    assert!(took_ms < 10_000, "{took_ms} ms");
    let entries = status(&world, 0).last.0 - before;
    assert!(2 * entries > took_ms, "the log is not fast: {entries} entries in {took_ms} ms");
}

/// `absent_ms` keeps the timeout from growing.
/// With 160 ms a leader is elected and soon steps down, and with 250 ms none is elected.
#[test]
fn where_an_exchange_takes_longer_than_the_election_timeout_the_log_says_so_with_both_figures() {
    for way_ms in [160, 250] {
        let mut plan = plan(way_ms, 300);
        plan.timing.absent_ms = 600;
        let mut world = started(plan);
        world.cx.trace = Trace::new(Detail::Story);
        world.run_ms(30_000).unwrap();
        let (exchange, text) = (format!(" is {}", 2 * way_ms / 10), world.cx.trace.text());
        assert!(
            text.lines().any(|it| it.contains(&exchange) && it.contains("raft.election_ms is 300")),
            "{text}"
        );
    }
}
