//! A careless operator in situations that random seeds rarely reach.
//!
//! A test that depends on timing tries a range of moments, and asserts that one of them reaches its
//! situation.

use std::assert_matches;

use mako_raft::ids::ProcessId;
use mako_raft::replica::output::Gate;
use mako_raft::types::members::{MemberChange, MemberRequest, Verdict};

use crate::script::{self, process, step_until};
use crate::sim::checks::recovery::finish;
use crate::sim::faults::links::{block, both_ways, unblock};
use crate::sim::operator::backup::Backup;
use crate::sim::operator::members;
use crate::sim::plan::Feature::{
    self, AutoBootstrap, Careless, Discovery, Disks, Formats, Name, Reckless,
};
use crate::sim::plan::Plan;
use crate::sim::situations::Situation;
use crate::sim::table::Set;
use crate::sim::world::files::{address_of, render};
use crate::sim::world::{MachineId, World};

const TIMEOUT_MS: u64 = 20_000;
const TICK_MS: u64 = 10;
/// The first machine is the preferred leader, and receives the commands.
const LEADER: MachineId = 0;

#[track_caller]
fn run_until(world: &mut World, is_done: impl Fn(&World) -> bool) {
    step_until(world, 1_000 * TICK_MS, is_done);
}

fn started(voters: u16, features: &[Feature]) -> World {
    let plan = Plan::fixed(1, &[&[Careless, Reckless, Discovery, Disks], features].concat());
    let mut plan =
        Plan { voters, preferred: Some(ProcessId(0)), latency_us: (30_000, 30_000), ..plan };
    plan.load.gap_us = 800_000;
    script::started(plan)
}

fn all_serve(world: &World) -> bool {
    world.all_running().all(|it| it.seen.serving_since.is_some())
}

fn serving(voters: u16) -> World {
    let mut world = started(voters, &[]);
    run_until(&mut world, |it| it.executing(0) == Some(LEADER) && all_serve(it));
    world.run_ms(2_000).unwrap();
    world
}

fn set_frozen(world: &mut World, machine: MachineId, is_frozen: bool) {
    let id = process(world, machine).id;
    if is_frozen {
        world.freeze(id);
    } else {
        world.thaw(id);
    }
}

/// Repeats the command until it has a result.
fn command(world: &mut World, change: MemberChange) -> Verdict {
    let request = MemberRequest { id: world.cx.random.number(), change };
    for _ in 0..TIMEOUT_MS / TICK_MS {
        if let Some(verdict) = members::repeat(world, LEADER, &request) {
            return verdict;
        }
        world.run_ms(TICK_MS).unwrap();
    }
    panic!("{} has no result after {TIMEOUT_MS} ms", request.change);
}

/// Gives `name` the address of a new machine, and returns that machine without starting it.
fn move_member(world: &mut World, name: &str) -> MachineId {
    let machine = world.add_machine(0, name);
    let change = MemberChange::Update(name.to_owned(), address_of(machine));
    assert_eq!(command(world, change), Verdict::Done);
    machine
}

fn start_with_current_file(world: &mut World, machine: MachineId) {
    world.machines[machine].file = Some(process(world, LEADER).table.clone());
    world.start(machine);
}

#[test]
fn a_shard_is_not_reduced_to_a_voter_that_is_listed_at_another_machine() {
    let mut world = serving(3);
    move_member(&mut world, "p1");
    world.run_ms(1_000).unwrap();
    let leader = process(&world, LEADER);
    assert!(leader.table.unfinished_move(ProcessId(1)));
    assert!(
        process(&world, 1).seen.serving_since.is_some(),
        "p1 has stopped at its former address"
    );

    let verdict = command(&mut world, MemberChange::Remove("p2".to_owned()));
    assert_matches!(verdict, Verdict::Refused(_));
    world.run_ms(1_000).unwrap();
    assert_eq!(process(&world, LEADER).status.voters.len(), 3);
    finish(&mut world).unwrap();
}

/// It would be half of the majority, and lose its links as soon as the new machine starts.
#[test]
fn a_newcomer_that_is_moved_before_its_promotion_votes_only_from_its_new_machine() {
    let mut world = serving(1);
    let first = world.add_machine(0, "p1");
    let add = MemberChange::Add("p1".to_owned(), address_of(first));
    assert_eq!(command(&mut world, add), Verdict::Done);
    start_with_current_file(&mut world, first);
    run_until(&mut world, |it| process(it, first).member.is_some());
    set_frozen(&mut world, first, true);
    let second = move_member(&mut world, "p1");
    set_frozen(&mut world, first, false);
    world.run_ms(3_000).unwrap();
    assert_eq!(process(&world, LEADER).status.voter_members.len(), 1);
    world.kill(first, "the operator stops it");
    start_with_current_file(&mut world, second);
    run_until(&mut world, |it| process(it, second).votes());
}

/// The leader has heard the two within an election timeout, so it accepts the command.
#[test]
fn a_removal_waits_for_voters_that_fell_silent_just_before_it() {
    let mut world = serving(5);
    (3..5).for_each(|machine| set_frozen(&mut world, machine, true));
    let change = MemberChange::Remove("p1".to_owned());
    let request = MemberRequest { id: 1, change: change.clone() };
    members::repeat(&mut world, LEADER, &request);
    world.run_ms(3_000).unwrap();
    let leader = process(&world, LEADER);
    assert!(leader.table.named("p1").is_some_and(|member| member.is_leaving));
    assert_eq!((leader.status.voter_members.len(), leader.gate()), (5, Gate::Open));

    (3..5).for_each(|machine| set_frozen(&mut world, machine, false));
    assert_eq!(command(&mut world, change), Verdict::Done);
    finish(&mut world).unwrap();
}

#[test]
fn a_leaving_member_with_the_longest_log_is_elected_and_then_removed() {
    let mut world = serving(5);
    (3..5).for_each(|machine| set_frozen(&mut world, machine, true));
    let paths = both_ways(&[LEADER], &[3, 4]);
    block(&mut world, &paths);
    let request = MemberRequest { id: 1, change: MemberChange::Remove("p1".to_owned()) };
    members::repeat(&mut world, LEADER, &request);
    world.run_ms(3_000).unwrap();

    world.awaited = Set::of(&[Situation::LeavingElected]);
    (0..5).for_each(|machine| set_frozen(&mut world, machine, [LEADER, 2].contains(&machine)));
    world.expect("p1 is elected", |it| !it.awaited.has(Situation::LeavingElected)).unwrap();

    (0..5).for_each(|machine| set_frozen(&mut world, machine, false));
    unblock(&mut world, &paths);
    let is_removed = |it: &World| process(it, 2).status.voter_members.len() == 4;
    world.expect("four voters serve", |it| is_removed(it) && it.is_serving()).unwrap();
}

/// `prepare` starts a process that is about to be admitted, and returns its machine. That process is
/// moved while it is a learner, and must become a voter and stay one until its successor starts.
fn keeps_its_seat_when_moved_as_a_learner(prepare: fn(&mut World) -> MachineId) {
    let mut reached = 0;
    for delay_ms in (0..300).step_by(30) {
        let mut world = serving(3);
        let machine = prepare(&mut world);
        let id = process(&world, machine).me;
        let is_learner =
            |world: &World| process(world, LEADER).replica.status().learners.contains(&id);
        run_until(&mut world, is_learner);
        world.run_ms(delay_ms).unwrap();
        if !is_learner(&world) {
            break;
        }
        reached += 1;
        let name = world.machines[machine].name.clone();
        move_member(&mut world, &name);
        world.run_ms(3_000).unwrap();

        let (moved, leader) = (process(&world, machine), process(&world, LEADER));
        let votes = moved.status.member.is_some_and(|it| leader.status.voter_members.contains(&it));
        assert!(votes && !moved.replica.is_fenced(), "after {delay_ms} ms: {:?}", moved.status);
        finish(&mut world).unwrap();
    }
    assert!(reached > 0, "the process was never moved as a learner");
}

#[test]
fn a_new_member_that_is_moved_just_before_its_promotion_keeps_its_seat() {
    keeps_its_seat_when_moved_as_a_learner(|world| {
        let machine = world.add_machine(0, "n3");
        let change = MemberChange::Add("n3".to_owned(), address_of(machine));
        assert_eq!(command(world, change), Verdict::Done);
        start_with_current_file(world, machine);
        machine
    });
}

#[test]
fn a_replacement_that_is_moved_again_while_it_catches_up_keeps_its_seat() {
    keeps_its_seat_when_moved_as_a_learner(|world| {
        world.kill(2, "the operator stops it");
        let machine = move_member(world, "p2");
        start_with_current_file(world, machine);
        machine
    });
}

/// Three voters that serve, and two more machines. All five have a file for five.
fn rendered_for_five(features: &[Feature]) -> World {
    let mut world = started(3, features);
    run_until(&mut world, all_serve);
    world.run_ms(4_000).unwrap();
    for name in ["p3", "p4"] {
        world.add_machine(0, name);
    }
    let file = render(&[0, 1, 2, 3, 4], &world, 0);
    world.machines.iter_mut().for_each(|machine| machine.file = Some(file.clone()));
    world
}

#[test]
fn an_empty_majority_of_a_larger_template_does_not_bootstrap() {
    for features in [&[AutoBootstrap][..], &[AutoBootstrap, Name]] {
        let mut world = rendered_for_five(features);
        world.wipe(2);
        (2..5).for_each(|machine| world.start(machine));
        world.run_ms(TIMEOUT_MS).unwrap();
        assert_eq!(world.cx.shards[0].history.lineages().count(), 1);
        assert_eq!(process(&world, 2).seen.serving_since.is_some(), features.contains(&Name));
        let advice = process(&world, 3).status.advice.clone().unwrap();
        assert!(advice.contains("mako-raft member add p3 m3:7003"), "{advice}");
    }
}

#[test]
fn a_waiting_process_takes_the_id_under_which_it_is_added() {
    let mut world = rendered_for_five(&[Name]);
    (3..5).for_each(|machine| world.start(machine));
    world.run_ms(3_000).unwrap();
    for (machine, id) in [(4, 3), (3, 4)] {
        let change = MemberChange::Add(format!("p{machine}"), address_of(machine));
        assert_eq!(command(&mut world, change), Verdict::Done);
        run_until(&mut world, |world| process(world, machine).seen.serving_since.is_some());
        assert_eq!(process(&world, machine).me, ProcessId(id));
        world.run_ms(2_000).unwrap();
    }
    for machine in 0..5 {
        world.kill(machine, "the operator stops it");
        world.start(machine);
    }
    run_until(&mut world, |it| {
        (0..5).all(|machine| process(it, machine).seen.serving_since.is_some())
    });
}

#[test]
fn a_replaced_process_writes_no_newer_format() {
    let mut world = script::started(script::bank(1, &[Careless, Disks, Formats]));
    let writable = |it: &World| process(it, 2).status.host_format.map_or(0, |it| it.writable);
    run_until(&mut world, |it| all_serve(it) && writable(it) == 2);
    world.run_ms(2_000).unwrap();
    let machine = move_member(&mut world, "p2");
    set_frozen(&mut world, 2, true);
    start_with_current_file(&mut world, machine);
    run_until(&mut world, |it| process(it, machine).seen.serving_since.is_some());
    world.run_ms(2_000).unwrap();
    set_frozen(&mut world, 2, false);
    run_until(&mut world, |it| process(it, 2).replica.is_fenced());
    assert_eq!(writable(&world), 0);
}

#[test]
fn a_process_with_the_file_of_another_lineage_joins_only_with_the_table_of_its_leader() {
    let mut other = serving(3);
    move_member(&mut other, "p1");
    for delay_ms in (0..200).step_by(TICK_MS as usize) {
        let mut world = serving(3);
        world.add_machine(0, "p1");
        world.wipe(2);
        world.run_ms(delay_ms).unwrap();
        world.machines[2].file = Some(process(&other, LEADER).table.clone());
        world.network.datagram.loss = 300;
        world.start_as_it_is(2);
        run_until(&mut world, |it| process(it, 2).lineage.is_some());
        assert_eq!(process(&world, 2).table, process(&world, LEADER).table, "{delay_ms} ms");
    }
}

#[test]
fn a_restored_process_waits_until_the_live_shard_has_finished_its_shutdown() {
    let mut world = serving(3);
    let backup = Backup::take(&mut world, LEADER, None).expect("the leader supplies a backup");
    (0..3).for_each(|machine| _ = world.wipe(machine));
    for machine in 0..2 {
        backup.restore(&mut world, machine).unwrap();
        world.start(machine);
    }
    run_until(&mut world, |it| it.executing(0) == Some(0));
    world.with(0, |threads, _| threads.shut_down());
    world.run_ms(5_000).unwrap();
    assert!(!process(&world, 1).is_announced());
    world.close(0);
    run_until(&mut world, |it| process(it, 1).is_announced());
}
