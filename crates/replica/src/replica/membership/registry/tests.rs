use std::assert_matches;

use super::*;
use crate::types::assessment::Shortfall;
use crate::types::samples::{add, at, remove, seed};
use crate::types::snapshot::DatabaseState;

fn healthy(process: u16) -> MemberHealth {
    MemberHealth {
        process: ProcessId(process),
        is_configured: true,
        votes: true,
        seat: MemberId::new(u64::from(process) + 1),
        address: seed(5).address_digest(ProcessId(process)),
        is_reachable: true,
        keeps_up: true,
        is_witness: false,
        shortfall: None,
        is_drained: false,
        is_needed_for_links: false,
    }
}

/// p0 leads a shard of healthy voters.
fn shard(processes: u16) -> (Registry, LeaderView) {
    let mut registry = Registry::default();
    assert!(!registry.learn(&Arc::new(seed(processes))));
    let view = LeaderView {
        me: ProcessId(0),
        term: Term(1),
        applied: LogIndex(10),
        is_settled: true,
        knows_health: true,
        lineage: 7,
        is_successor: false,
        needs_follower: false,
        inherited: LogIndex(0),
        members: (0..processes).map(healthy).collect(),
    };
    (registry, view)
}

fn update(name: &str) -> MemberChange {
    MemberChange::Update(name.into(), at(9))
}

#[track_caller]
fn commit(registry: &mut Registry, change: &MemberChange, view: &LeaderView) {
    match registry.decide(change, view) {
        Decision::Propose(table) => {
            assert!(registry.learn_from_log(&Arc::new(table), view.applied))
        }
        answer => panic!("{answer:?}"),
    }
}

#[track_caller]
fn assert_refused(registry: &Registry, change: &MemberChange, view: &LeaderView, words: &str) {
    let decision = registry.decide(change, view);
    let is_refused =
        matches!(&decision, Decision::Answer(Verdict::Refused(why)) if why.contains(words));
    assert!(is_refused, "{decision:?}");
}

fn is_pending(decision: Decision) -> bool {
    matches!(decision, Decision::Answer(Verdict::Pending(_)))
}

#[test]
fn with_one_voter_down_only_that_one_can_be_moved_or_removed() {
    let (mut registry, mut view) = shard(3);
    view.members[2].is_reachable = false;
    assert_refused(&registry, &remove("p1"), &view, "1 of 2 voters");
    assert_refused(&registry, &update("p1"), &view, "replace or remove p2");
    assert_matches!(registry.decide(&remove("p2"), &view), Decision::Propose(_));
    commit(&mut registry, &update("p2"), &view);
    assert_eq!(registry.decide(&update("p2"), &view), Decision::Answer(Verdict::Done));
}

#[test]
fn each_of_two_dead_voters_in_five_can_be_removed() {
    let (mut registry, mut view) = shard(5);
    view.members[3..].iter_mut().for_each(|member| member.is_reachable = false);
    commit(&mut registry, &remove("p3"), &view);
    assert_eq!(registry.due_removal(&view), Some(ProcessId(3)));
    commit(&mut registry, &remove("p4"), &view);
}

#[test]
fn the_last_usable_database_stays() {
    let (registry, mut view) = shard(3);
    for member in &mut view.members[1..] {
        member.is_witness = true;
        member.shortfall = Some(Shortfall::Database(DatabaseState::Missing));
    }
    assert_refused(&registry, &remove("p0"), &view, "p1, which has no complete database");
    assert_refused(&registry, &update("p0"), &view, "p2, which has no complete database");
    assert_matches!(registry.decide(&remove("p1"), &view), Decision::Propose(_));
    view.members[0].shortfall = Some(Shortfall::Database(DatabaseState::Diverged));
    assert_refused(&registry, &remove("p0"), &view, "last usable database");
}

#[test]
fn an_unreachable_voter_is_not_removed_while_all_others_are_witnesses() {
    let (mut registry, mut view) = shard(3);
    view.members[2].is_reachable = false;
    for member in &mut view.members[..2] {
        member.is_witness = true;
        member.shortfall = Some(Shortfall::Database(DatabaseState::Missing));
    }
    assert_refused(&registry, &remove("p2"), &view, "may have the last complete database");
    assert_matches!(registry.decide(&update("p2"), &view), Decision::Propose(_));
    let learner = MemberHealth { votes: false, ..healthy(3) };
    view.members.push(learner);
    assert_refused(&registry, &remove("p2"), &view, "may have the last complete database");
    view.members.pop();

    view.members[1] = healthy(1);
    commit(&mut registry, &remove("p2"), &view);
    assert_eq!(registry.due_removal(&view), Some(ProcessId(2)));
    view.members[1].is_witness = true;
    assert_eq!(registry.due_removal(&view), None);
}

#[test]
fn a_sick_voter_is_not_counted_on_but_can_be_replaced_or_removed() {
    for sickness in [Shortfall::StuckCallbacks, Shortfall::NoProgress, Shortfall::NotRecoverable] {
        let (mut registry, mut view) = shard(3);
        view.members[2].shortfall = Some(sickness);
        for change in [remove("p1"), update("p1")] {
            assert_refused(&registry, &change, &view, &format!("p2, which {sickness}"));
        }
        view.members[1].shortfall = Some(sickness);
        assert_matches!(registry.decide(&update("p2"), &view), Decision::Propose(_));
        commit(&mut registry, &remove("p2"), &view);
        assert_eq!(registry.due_removal(&view), Some(ProcessId(2)));
    }
}

#[test]
fn a_change_waits_for_a_voter_that_is_catching_up_and_a_removal_for_one_that_gets_stuck() {
    let (mut registry, mut view) = shard(3);
    view.members[1].shortfall = Some(Shortfall::Replaying);
    assert!(is_pending(registry.decide(&remove("p2"), &view)));
    view.members[1].shortfall = None;
    commit(&mut registry, &remove("p2"), &view);
    view.members[1].shortfall = Some(Shortfall::StuckCallbacks);
    assert_eq!(registry.due_removal(&view), None);
}

#[test]
fn voters_are_added_one_at_a_time_but_learners_are_not() {
    let (mut registry, mut view) = shard(3);
    commit(&mut registry, &add("p3", 1), &view);
    view.members.push(MemberHealth { votes: false, ..healthy(3) });
    assert_refused(&registry, &add("p4", 2), &view, "p3 does not vote yet");
    commit(&mut registry, &add("learner", 3), &view);
    view.members[3].votes = true;
    view.members.push(MemberHealth { votes: false, ..healthy(4) });
    commit(&mut registry, &add("p4", 2), &view);
}

#[test]
fn a_removal_waits_for_the_others_and_ends_after_the_raft_change() {
    let (mut registry, mut view) = shard(3);
    view.members[1].keeps_up = false;
    commit(&mut registry, &remove("p2"), &view);
    assert!(is_pending(registry.decide(&remove("p2"), &view)));
    assert_eq!((registry.due_removal(&view), registry.due_table(&view)), (None, None));
    view.members[1].keeps_up = true;
    assert_eq!(registry.due_removal(&view), Some(ProcessId(2)));
    view.members[2].is_configured = false;
    let table = Arc::new(registry.due_table(&view).unwrap());
    registry.learn_from_log(&table, view.applied);
    assert!(registry.is_removed(ProcessId(2)) && !registry.has_work(view.inherited));
}

#[test]
fn a_leader_does_not_remove_itself() {
    let (mut registry, view) = shard(3);
    commit(&mut registry, &remove("p0"), &view);
    assert_eq!(registry.due_removal(&view), None);
}

#[test]
fn nothing_is_decided_until_the_last_proposal_is_applied_or_its_term_is_over() {
    let (mut registry, mut view) = shard(3);
    registry.proposed(Term(1), LogIndex(11));
    assert!(is_pending(registry.decide(&add("p3", 1), &view)));
    view.term = Term(2);
    commit(&mut registry, &add("p3", 1), &view);
}

#[test]
fn a_new_lineage_commits_the_table_again_in_a_later_epoch() {
    let (mut registry, mut view) = shard(3);
    commit(&mut registry, &update("p2"), &view);
    assert_eq!(registry.due_table(&view), None);
    view.inherited = view.applied;
    let table = Arc::new(registry.due_table(&view).unwrap());
    assert_eq!(table.version.epoch, 1);
    registry.learn_from_log(&table, LogIndex(11));
    assert_eq!(registry.due_table(&view), None);
}

#[test]
fn a_follower_reports_only_the_answer_to_this_request() {
    let (mut registry, _) = shard(3);
    registry.leader_answered(1, Verdict::Refused("no".into()));
    assert_matches!(registry.relayed_verdict(2, &update("p2")), Verdict::Pending(_));
    registry.leader_answered(2, Verdict::Done);
    assert_matches!(registry.relayed_verdict(2, &update("p2")), Verdict::Pending(_));
    registry.learn(&Arc::new(update("p2").apply(&seed(3)).unwrap()));
    assert_eq!(registry.relayed_verdict(2, &update("p2")), Verdict::Done);
}

#[test]
fn a_leaving_voter_still_counts_towards_the_quorum() {
    let (mut registry, mut view) = shard(3);
    (view.members[1].keeps_up, view.members[2].is_reachable) = (false, false);
    commit(&mut registry, &remove("p2"), &view);
    assert_refused(&registry, &remove("p1"), &view, "1 of 2 voters");
    (view.members[1].is_reachable, view.members[2].is_reachable) = (false, true);
    commit(&mut registry, &update("p1"), &view);
    assert!(registry.has_moved(ProcessId(1)) && !registry.has_moved(ProcessId(0)));
}

#[test]
fn a_table_from_stale_files_yields_to_the_committed_one() {
    let tables = ["p1", "p2"].map(|name| Arc::new(update(name).apply(&seed(3)).unwrap()));
    for [derived, committed] in [[&tables[0], &tables[1]], [&tables[1], &tables[0]]] {
        let mut registry = Registry::default();
        registry.learn(derived);
        assert!(registry.learn_from_log(committed, LogIndex(1)));
        assert_eq!(registry.table(), Some(committed));
        assert!(!registry.is_ancestor_of(derived));
    }
}

#[test]
fn a_move_blocks_other_voters_until_the_process_has_joined_from_its_new_address() {
    let (mut registry, mut view) = shard(5);
    let second = MemberChange::Update("p1".into(), at(8));
    commit(&mut registry, &update("p2"), &view);
    for change in [&second, &add("p5", 7)] {
        assert_refused(&registry, change, &view, "p2 has not joined from");
    }
    let old = view.members[2].address.replace(at(9).digest());
    let table = Arc::new(registry.due_table(&view).unwrap());
    assert!(table.has_replaced(ProcessId(2), old, None));
    registry.learn_from_log(&table, view.applied);
    view.members[2].is_reachable = false;
    commit(&mut registry, &second, &view);
}

#[test]
fn a_replaced_machine_stays_refused_during_a_further_move_and_after_its_cancellation() {
    let (mut registry, mut view) = shard(3);
    commit(&mut registry, &update("p2"), &view);
    let first = view.members[2].address.replace(at(9).digest());
    registry.learn_from_log(&Arc::new(registry.due_table(&view).unwrap()), view.applied);
    let machines = [first, Some(at(9).digest()), Some(at(8).digest())];
    for (port, refused) in [(8, [true, false, false]), (9, [true, false, true])] {
        commit(&mut registry, &MemberChange::Update("p2".into(), at(port)), &view);
        let table = registry.table().unwrap();
        assert_eq!(machines.map(|it| table.has_replaced(ProcessId(2), it, None)), refused);
    }
}

#[test]
fn a_member_that_is_moved_before_it_has_joined_is_refused_at_its_first_address() {
    let (mut registry, view) = shard(3);
    commit(&mut registry, &add("p3", 7), &view);
    commit(&mut registry, &update("p3"), &view);
    let table = registry.table().unwrap();
    let refused =
        [7, 9].map(|port| table.has_replaced(ProcessId(3), Some(at(port).digest()), None));
    assert_eq!(refused, [true, false]);
}

#[test]
fn a_replacement_that_is_catching_up_stands_in_during_a_further_move() {
    for target in [at(8), seed(3).members[2].address.clone()] {
        let (mut registry, mut view) = shard(3);
        (view.members[2].is_reachable, view.members[2].address) = (false, None);
        commit(&mut registry, &update("p2"), &view);
        view.members[2].address = Some(at(9).digest());
        commit(&mut registry, &MemberChange::Update("p2".into(), target), &view);
        let table = registry.table().unwrap();
        assert!(!table.has_replaced(ProcessId(2), Some(at(9).digest()), None));
        assert!(table.unfinished_move(ProcessId(2)));
    }
}

#[test]
fn the_move_of_a_dead_voter_can_be_cancelled() {
    let (mut registry, mut view) = shard(5);
    (view.members[2].is_reachable, view.members[2].address) = (false, None);
    commit(&mut registry, &update("p2"), &view);
    let back = MemberChange::Update("p2".into(), seed(5).members[2].address.clone());
    commit(&mut registry, &back, &view);
    commit(&mut registry, &update("p1"), &view);
}

#[test]
fn a_removal_does_not_rely_on_a_voter_that_is_about_to_move() {
    let (mut registry, mut view) = shard(3);
    commit(&mut registry, &update("p1"), &view);
    assert_refused(&registry, &remove("p2"), &view, "cancel the move of p1");
    assert_matches!(registry.decide(&remove("p1"), &view), Decision::Propose(_));
    view.members[1].address = Some(at(9).digest());
    commit(&mut registry, &remove("p2"), &view);
}

#[test]
fn a_removal_in_progress_waits_for_a_move_that_began_later() {
    let (mut registry, mut view) = shard(3);
    commit(&mut registry, &remove("p2"), &view);
    commit(&mut registry, &update("p1"), &view);
    assert_eq!(registry.due_removal(&view), None);
    view.members[1].address = Some(at(9).digest());
    assert_eq!(registry.due_removal(&view), Some(ProcessId(2)));
}

#[test]
fn the_move_of_a_running_voter_can_be_cancelled_while_another_is_down() {
    let (mut registry, mut view) = shard(3);
    commit(&mut registry, &update("p1"), &view);
    view.members[2].is_reachable = false;
    assert_refused(&registry, &MemberChange::Update("p1".into(), at(8)), &view, "no quorum");
    let back = MemberChange::Update("p1".into(), seed(3).members[1].address.clone());
    commit(&mut registry, &back, &view);
    commit(&mut registry, &remove("p2"), &view);
}

#[test]
fn all_voters_that_a_forced_lineage_lacks_can_be_moved_at_once() {
    let (mut registry, mut view) = shard(3);
    view.is_successor = true;
    for member in &mut view.members[1..] {
        *member = MemberHealth { is_configured: false, ..silent_learner(*member) };
    }
    commit(&mut registry, &update("p2"), &view);
    commit(&mut registry, &MemberChange::Update("p1".into(), at(8)), &view);
}

fn silent_learner(member: MemberHealth) -> MemberHealth {
    MemberHealth { votes: false, seat: None, is_reachable: false, ..member }
}

#[test]
fn voters_that_have_joined_a_forced_lineage_move_one_at_a_time() {
    for had_vote in [true, false] {
        let (mut registry, mut view) = shard(5);
        view.is_successor = true;
        if !had_vote {
            view.members[4] = silent_learner(healthy(4));
        }
        commit(&mut registry, &update("p4"), &view);
        let second = MemberChange::Update("p1".into(), at(8));
        for is_configured in [false, true] {
            view.members[4] = MemberHealth { is_configured, ..silent_learner(healthy(4)) };
            assert_refused(&registry, &second, &view, "p4 has not joined");
        }
        view.members[4] = MemberHealth { address: Some(at(9).digest()), ..healthy(4) };
        commit(&mut registry, &second, &view);
    }
}

#[test]
fn the_last_follower_stays_if_only_a_follower_can_save() {
    let (mut registry, mut view) = shard(2);
    view.needs_follower = true;
    for name in ["p0", "p1"] {
        assert_refused(&registry, &remove(name), &view, "no snapshot source");
    }
    view.needs_follower = false;
    commit(&mut registry, &remove("p1"), &view);
}

#[test]
fn a_follower_keeps_the_answers_to_concurrent_requests() {
    let (mut registry, _) = shard(3);
    let answer = |id: u64| Verdict::Refused(id.to_string());
    (1..=3).for_each(|id| registry.leader_answered(id, answer(id)));
    assert!((1..=3).all(|id| registry.relayed_verdict(id, &update("p2")) == answer(id)));
}
