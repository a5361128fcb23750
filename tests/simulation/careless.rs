//! Scripted runs in the world of the profile `careless`, for situations that its seeds rarely reach.
//!
//! A test that depends on timing tries a range of moments, and asserts that one of them reaches its
//! situation. The invariants of the profile are checked throughout.

use mako_raft::ids::ProcessId;
use mako_raft::types::members::{MemberChange, MemberRequest, Verdict};

use crate::sim::careless::cleanup;
use crate::sim::careless::fleet::{Fleet, TICK_MS};
use crate::sim::careless::machine::{address_of, MachineId};
use crate::sim::careless::process::Process;
use crate::sim::careless::templates::{self, ShardName};

const TIMEOUT_MS: u64 = 20_000;
/// The first machine is the preferred leader, and receives the commands.
const LEADER: MachineId = 0;

fn process(fleet: &Fleet, machine: MachineId) -> &Process {
    fleet.scene().process(machine)
}

#[track_caller]
fn run_until(fleet: &mut Fleet, is_done: impl Fn(&Fleet) -> bool) {
    let end = fleet.now() + TIMEOUT_MS;
    while !is_done(fleet) {
        assert!(fleet.now() < end, "the condition does not hold after {TIMEOUT_MS} ms");
        fleet.run_ms(TICK_MS).unwrap();
    }
}

fn started(voters: u16) -> Fleet {
    let mut fleet = Fleet::scripted(voters);
    (0..voters).for_each(|machine| fleet.start(machine.into()).unwrap());
    fleet
}

fn serving(voters: u16) -> Fleet {
    let mut fleet = started(voters);
    run_until(&mut fleet, |fleet| {
        process(fleet, LEADER).accepts_logs()
            && fleet.scene().processes().all(|(_, it)| it.serving_since.is_some())
    });
    fleet.run_ms(2_000).unwrap();
    fleet
}

/// Repeats the command until it has a result.
fn command(fleet: &mut Fleet, change: MemberChange) -> Verdict {
    let request = MemberRequest { id: fleet.random.next(), change };
    for _ in 0..TIMEOUT_MS / TICK_MS {
        let leader = fleet.machines[LEADER].awake_mut().expect("the leader runs");
        match leader.replica.change_members(request.clone()) {
            Verdict::Pending(_) => fleet.run_ms(TICK_MS).unwrap(),
            verdict => return verdict,
        }
    }
    panic!("{} has no result after {TIMEOUT_MS} ms", request.change);
}

/// Gives `name` the address of a new machine, and returns that machine without starting it.
fn move_member(fleet: &mut Fleet, name: &str) -> MachineId {
    let machine = fleet.add_machine(name);
    let change = MemberChange::Update(name.to_owned(), address_of(machine));
    assert_eq!(command(fleet, change), Verdict::Done);
    machine
}

fn start_with_current_file(fleet: &mut Fleet, machine: MachineId) {
    fleet.machines[machine].file = Some(process(fleet, LEADER).table.clone());
    fleet.start(machine).unwrap();
}

#[test]
fn the_founders_record_a_bootstrap_that_a_restarted_proposer_completes() {
    let mut reached = 0;
    for delay_ms in (0..100).step_by(TICK_MS as usize) {
        let mut fleet = started(3);
        run_until(&mut fleet, |fleet| process(fleet, 0).has_proposed_lineage);
        fleet.run_ms(delay_ms).unwrap();
        let proposer = process(&fleet, 0).run;
        if process(&fleet, 0).lineage.is_some() {
            break;
        }
        fleet.stop(0);
        fleet.start(0).unwrap();
        run_until(&mut fleet, |fleet| fleet.scene().processes().any(|(_, it)| it.accepts_logs()));

        let founders = [1, 2].map(|machine| process(&fleet, machine));
        let is_completed_by_outsider = process(&fleet, 0).has_proposed_lineage
            && founders
                .iter()
                .all(|it| !it.has_proposed_lineage && it.founders().contains(&proposer));
        if is_completed_by_outsider {
            reached += 1;
            assert!(founders.iter().all(|it| it.knows_creation()), "after {delay_ms} ms");
        }
        cleanup::run(&mut fleet).unwrap();
    }
    assert!(reached > 0, "no restarted proposer has completed its earlier proposal");
}

#[test]
fn a_shard_is_not_reduced_to_a_voter_that_is_listed_at_another_machine() {
    let mut fleet = serving(3);
    move_member(&mut fleet, "p1");
    fleet.run_ms(1_000).unwrap();
    let leader = process(&fleet, LEADER);
    assert!(leader.table.unfinished_move(ProcessId(1)));
    assert!(process(&fleet, 1).serving_since.is_some(), "p1 has stopped at its former address");

    let verdict = command(&mut fleet, MemberChange::Remove("p2".to_owned()));
    assert!(matches!(verdict, Verdict::Refused(_)), "{verdict:?}");
    fleet.run_ms(1_000).unwrap();
    assert_eq!(process(&fleet, LEADER).status.voters.len(), 3);
    cleanup::run(&mut fleet).unwrap();
}

/// The leader has heard the two within an election timeout, so it accepts the command.
#[test]
fn a_removal_waits_for_voters_that_fell_silent_just_before_it() {
    let mut fleet = serving(5);
    (3..5).for_each(|machine| fleet.set_frozen(machine, true));
    let change = MemberChange::Remove("p1".to_owned());
    let request = MemberRequest { id: 1, change: change.clone() };
    fleet.machines[LEADER].awake_mut().unwrap().replica.change_members(request);
    fleet.run_ms(3_000).unwrap();
    let leader = process(&fleet, LEADER);
    assert!(leader.table.named("p1").is_some_and(|member| member.is_leaving));
    assert_eq!((leader.status.voter_members.len(), leader.accepts_logs()), (5, true));

    (3..5).for_each(|machine| fleet.set_frozen(machine, false));
    assert_eq!(command(&mut fleet, change), Verdict::Done);
    cleanup::run(&mut fleet).unwrap();
}

/// The shard's only voter accepts connections but does not answer, so the upgraded process must not
/// support a second bootstrap.
#[test]
fn a_majority_of_an_earlier_release_names_an_upgraded_process_as_a_founder_without_its_help() {
    const UPGRADED: MachineId = 4;
    let mut fleet = serving(5);
    for machine in (1..5).rev() {
        assert_eq!(command(&mut fleet, MemberChange::Remove(format!("p{machine}"))), Verdict::Done);
        fleet.run_ms(1_000).unwrap();
        fleet.wipe(machine);
    }
    fleet.set_frozen(LEADER, true);
    for machine in (1..5).rev() {
        fleet.machines[machine].has_earlier_release = machine != UPGRADED;
        fleet.start(machine).unwrap();
    }
    run_until(&mut fleet, |fleet| process(fleet, 1).lineage.is_some());

    let (founder, upgraded) = (process(&fleet, 1), process(&fleet, UPGRADED));
    assert_ne!(founder.lineage, process(&fleet, LEADER).lineage);
    assert!(founder.founders().contains(&upgraded.run));
    assert!(fleet.scene().reachable_voters(UPGRADED).any(|it| it == LEADER));
    assert!(!upgraded.has_backed_bootstrap);
    cleanup::run(&mut fleet).unwrap();
}

/// `prepare` starts a process that is about to be admitted, and returns its machine. That process is
/// moved while it is a learner, and must become a voter and stay one until its successor starts.
fn keeps_its_seat_when_moved_as_a_learner(prepare: fn(&mut Fleet) -> MachineId) {
    let mut reached = 0;
    for delay_ms in (0..300).step_by(30) {
        let mut fleet = serving(3);
        let machine = prepare(&mut fleet);
        let id = process(&fleet, machine).id;
        let is_learner =
            |fleet: &Fleet| process(fleet, LEADER).replica.status().learners.contains(&id);
        run_until(&mut fleet, is_learner);
        fleet.run_ms(delay_ms).unwrap();
        if !is_learner(&fleet) {
            break;
        }
        reached += 1;
        let name = fleet.machines[machine].name.clone();
        move_member(&mut fleet, &name);
        fleet.run_ms(3_000).unwrap();

        let (moved, leader) = (process(&fleet, machine), process(&fleet, LEADER));
        let votes = moved.status.member.is_some_and(|it| leader.status.voter_members.contains(&it));
        assert!(votes && !moved.replica.is_fenced(), "after {delay_ms} ms: {:?}", moved.status);
        cleanup::run(&mut fleet).unwrap();
    }
    assert!(reached > 0, "the process was never moved as a learner");
}

#[test]
fn a_new_member_that_is_moved_just_before_its_promotion_keeps_its_seat() {
    keeps_its_seat_when_moved_as_a_learner(|fleet| {
        let machine = fleet.add_machine("n3");
        let change = MemberChange::Add("n3".to_owned(), address_of(machine));
        assert_eq!(command(fleet, change), Verdict::Done);
        start_with_current_file(fleet, machine);
        machine
    });
}

#[test]
fn a_replacement_that_is_moved_again_while_it_catches_up_keeps_its_seat() {
    keeps_its_seat_when_moved_as_a_learner(|fleet| {
        fleet.stop(2);
        let machine = move_member(fleet, "p2");
        start_with_current_file(fleet, machine);
        machine
    });
}

/// Three voters that serve, and two more machines. All five have a file for five.
fn rendered_for_five(shard_name: Option<ShardName>) -> Fleet {
    let mut fleet = Fleet::scripted(3);
    fleet.shard_name = shard_name;
    for machine in 0..3 {
        fleet.machines[machine].shard_name = shard_name;
        fleet.start(machine).unwrap();
    }
    run_until(&mut fleet, |it| it.scene().processes().all(|(_, it)| it.serving_since.is_some()));
    fleet.run_ms(4_000).unwrap();
    for name in ["p3", "p4"] {
        fleet.add_machine(name);
    }
    let file = templates::render(&[0, 1, 2, 3, 4], &fleet.machines);
    fleet.machines.iter_mut().for_each(|machine| machine.file = Some(file.clone()));
    fleet
}

#[test]
fn an_empty_majority_of_a_larger_template_does_not_bootstrap() {
    for shard_name in [None, Some(ShardName::Production)] {
        let mut fleet = rendered_for_five(shard_name);
        fleet.wipe(2);
        (2..5).for_each(|machine| fleet.start(machine).unwrap());
        fleet.run_ms(TIMEOUT_MS).unwrap();
        assert_eq!(fleet.history.lineages().count(), 1);
        assert_eq!(process(&fleet, 2).serving_since.is_some(), shard_name.is_some());
        let advice = process(&fleet, 3).status.advice.clone().unwrap();
        assert!(advice.contains("mako-raft member add p3 m3:7003"), "{advice}");
    }
}

#[test]
fn a_waiting_process_takes_the_id_under_which_it_is_added() {
    let mut fleet = rendered_for_five(Some(ShardName::Production));
    (3..5).for_each(|machine| fleet.start(machine).unwrap());
    fleet.run_ms(3_000).unwrap();
    for (machine, id) in [(4, 3), (3, 4)] {
        let change = MemberChange::Add(format!("p{machine}"), address_of(machine));
        assert_eq!(command(&mut fleet, change), Verdict::Done);
        run_until(&mut fleet, |fleet| process(fleet, machine).serving_since.is_some());
        assert_eq!(process(&fleet, machine).id, ProcessId(id));
        fleet.run_ms(2_000).unwrap();
    }
    for machine in 0..5 {
        fleet.stop(machine);
        fleet.start(machine).unwrap();
    }
    run_until(&mut fleet, |it| (0..5).all(|machine| process(it, machine).serving_since.is_some()));
}
