//! Replicas in several regions: a message takes 25 to 250 ms.

use mako_raft::ids::ProcessId;
use mako_raft::replica::{Limits, Timing};

use crate::regressions::{fast_log_and_a_newcomer, step_until};
use crate::sim::plan::{Plan, Profile, Request};
use crate::sim::trace::Detail;
use crate::sim::world::World;

const SECOND_US: u64 = 1_000_000;

/// Three voters, all started, whose messages take `way_ms`.
fn shard(way_ms: u64, election_ms: u64, detail: Detail) -> World {
    let mut plan = Plan::new(Request::new(1, Profile::Calm));
    (plan.voters, plan.learners, plan.partitions, plan.durable) = (3, 0, 1, false);
    (plan.designated, plan.preferred) = (Some(ProcessId(0)), Some(ProcessId(0)));
    (plan.timing, plan.limits) =
        (Timing { election_ms, adapts_election: false, ..Timing::default() }, Limits::default());
    plan.latency_us = (way_ms * 1_000, way_ms * 1_000 + 500);
    plan.load.gap_us = 100_000;
    (plan.load.burst, plan.load.log_bytes, plan.load.long_permille) = (2, 100, 0);
    let mut world = World::new(plan, detail);
    (0..3).for_each(|process| world.start(process).unwrap());
    world
}

/// `process` leads, its host knows it, and all three vote.
fn is_whole_under(world: &World, process: u16) -> bool {
    let leads = world.leader().is_some_and(|life| {
        world.lives[life].process == process && world.lives[life].account.announced
    });
    leads
        && world
            .processes
            .iter()
            .all(|process| process.current.is_some_and(|life| world.has_seat(life)))
}

/// Milliseconds until `done`.
fn takes_ms(world: &mut World, done: impl Fn(&World) -> bool) -> u64 {
    let began_us = world.now();
    step_until(world, 10_000, done);
    (world.now() - began_us) / 1_000
}

/// Forms, serves for so long under one leader, fails over, and gives the returning process its leadership back.
fn lives(way_ms: u64, election_ms: u64, serves_s: u64) {
    let mut world = shard(way_ms, election_ms, Detail::Nothing);
    let formed_ms = takes_ms(&mut world, |world| is_whole_under(world, 0));
    assert!(formed_ms < 2_000 + 20 * way_ms, "{way_ms} ms: formed after {formed_ms} ms");
    let first = world.leader().unwrap();
    let (term, delivered) = (world.status(first).term, world.checks.delivered());
    world.run_until(world.now() + serves_s * SECOND_US).unwrap();
    assert_eq!((world.leader(), world.status(first).term), (Some(first), term), "{way_ms} ms");
    assert!(world.checks.delivered() > delivered + serves_s, "{way_ms} ms: it takes logs");

    world.kill(first, "crash");
    let failed_over_ms = takes_ms(&mut world, |world| {
        world.leader().is_some_and(|life| world.lives[life].account.announced)
    });
    assert!(
        failed_over_ms < 3 * election_ms + 10 * way_ms,
        "{way_ms} ms: failed over after {failed_over_ms} ms"
    );
    world.start(0).unwrap();
    let returned_ms = takes_ms(&mut world, |world| is_whole_under(world, 0));
    println!("{way_ms} ms, election_ms {election_ms}: {formed_ms} ms to form, {failed_over_ms} to fail over, {returned_ms} to return");
}

#[test]
fn a_shard_in_several_regions_forms_serves_fails_over_and_prefers() {
    for way_ms in [25, 75, 150, 250] {
        lives(way_ms, 3_000, 60);
    }
}

#[test]
fn the_default_election_timeout_is_enough_while_it_is_longer_than_an_exchange() {
    for way_ms in [25, 75, 120] {
        lives(way_ms, 300, 20);
    }
}

/// What it acknowledges is an exchange behind the log's end, and that is more than half an election timeout.
#[test]
fn a_distant_newcomer_that_keeps_up_with_a_fast_log_becomes_a_voter() {
    let mut world = fast_log_and_a_newcomer(1, 250_000);
    let leader = world.leader().unwrap();
    let before = world.status(leader).last.0;
    let took_ms = takes_ms(&mut world, |world| {
        world.processes[2].current.is_some_and(|life| world.has_seat(life))
    });
    assert!(took_ms < 10_000, "{took_ms} ms");
    let entries = world.status(leader).last.0 - before;
    assert!(2 * entries > took_ms, "the log is not fast: {entries} entries in {took_ms} ms");
}

/// With 160 ms somebody is elected and can't hold, with 250 ms nobody is.
#[test]
fn where_an_exchange_takes_longer_than_the_election_timeout_the_log_says_so_with_both_figures() {
    for way_ms in [160, 250] {
        let mut world = shard(way_ms, 300, Detail::Story);
        world.run_until(30 * SECOND_US).unwrap();
        let exchange = format!(" is {}", 2 * way_ms / 10);
        let told =
            |line: &&str| line.contains(&exchange) && line.contains("raft.election_ms is 300");
        let lines: Vec<&str> = world.trace.text().lines().filter(told).collect();
        assert!(!lines.is_empty(), "{way_ms} ms: {}", world.trace.text());
        println!("{}", lines.join("\n"));
    }
}
