//! The history checker must accept valid records, and name the rule that a wrong one breaks.

use crate::node::checker::{
    check_agreement, check_complete, check_history, check_no_hole, check_survival, lost_logs,
};
use crate::node::history::{Call, Callback, History, Rule, Violation};

cases! {
    the_checker_refuses_wrong_records,
}

fn the_checker_refuses_wrong_records() {
    rules_for_one_replica();
    rules_between_replicas();
    lost_logs_are_the_accepted_ones_that_are_missing();
    order_of_announcements();
}

fn rules_for_one_replica() {
    refuses(Rule::ConsecutiveSlots, check_history(&altered(follower(), |it| it.slot += 1)));
    refuses(Rule::SubmissionOrder, check_history(&follower_with(&[1, 2, 3, 4, 5, 5])));
    let check = |change| check_history(&altered(follower(), change));
    refuses(Rule::RightCallback, check(|it| it.callback = Callback::Leader));
    refuses(Rule::IntactBytes, check(|it| it.is_intact = false));
    refuses(Rule::NulTerminator, check(|it| it.ends_with_nul = false));
    refuses(Rule::NoOverlap, check(|it| it.has_overlapped = true));
    refuses(Rule::OneThreadPerPartition, check(|it| it.thread += 1));

    let own_log_replayed = altered(leader(""), |it| it.callback = Callback::Follower);
    refuses(Rule::RightCallback, check_history(&own_log_replayed));
    let mut shared_thread = follower();
    shared_thread.calls.insert(1, follower().partition(0).to_vec());
    refuses(Rule::OneThreadPerPartition, check_history(&shared_thread));
    refuses(Rule::Syntax, History::parse("truncated", "C 0 F 1 300\n"));
}

fn rules_between_replicas() {
    let (deposed, leader) = (leader("E 0 2000\n"), leader(""));
    check_complete(&[leader.clone(), follower()]).unwrap();
    check_survival(&leader, &follower()).unwrap();
    check_no_hole(&leader, &follower()).unwrap();

    refuses(Rule::Agreement, check_agreement(&leader, &altered(follower(), |it| it.hash ^= 1)));
    let (short, with_hole) = (follower_with(&[1, 2, 3, 4]), follower_with(&[1, 2, 4, 5]));
    refuses(Rule::Survival, check_complete(&[leader.clone(), short.clone()]));
    refuses(Rule::Survival, check_complete(&[short.clone(), leader.clone()]));
    refuses(Rule::Survival, check_survival(&leader, &short));
    refuses(Rule::Agreement, check_survival(&leader, &with_hole));
    refuses(Rule::Survival, check_survival(&leader, &History::default()));
    refuses(Rule::NoHole, check_no_hole(&leader, &with_hole));
    check_no_hole(&deposed, &with_hole).unwrap();
}

fn lost_logs_are_the_accepted_ones_that_are_missing() {
    let line = |sequence| format!("S 7 0 {sequence} {} 0\n", u8::from(sequence <= 6));
    let leader = leader(&(1..=7).map(line).collect::<String>());
    let lost = lost_logs(&leader, &follower_with(&[1, 2, 4, 5]));
    assert_eq!(lost.iter().map(|it| it.sequence).collect::<Vec<_>>(), [3, 6]);
}

fn order_of_announcements() {
    let parse = |lines: &[&str]| History::parse("replica", &format!("R 7\n{}", lines.concat()));
    let (elected, deposed) = ("E 1 1000\n", "E 0 2000\n");
    let (earlier, own, later) = (&call('F', 1, 9, 1), &call('L', 2, 7, 2), &call('F', 3, 9, 3));
    parse(&[earlier, elected, own, deposed, later]).unwrap();
    parse(&[earlier, elected, own, later, deposed]).unwrap();
    refuses(Rule::AnnouncementOrder, parse(&[elected, earlier, own]));
}

#[track_caller]
fn refuses<T>(rule: Rule, result: Result<T, Violation>) {
    assert_eq!(result.err().map(|it| it.rule), Some(rule));
}

/// The line for one delivery in partition 0.
fn call(callback: char, slot: u64, run: u64, sequence: u64) -> String {
    format!("C 0 {callback} {slot} 300 abc{sequence} 1 0 1 1 {run} 0 {sequence}\n")
}

/// Run 7, which is elected and delivers five logs of its own.
fn leader(more_lines: &str) -> History {
    let calls: String = (1..=5).map(|slot| call('L', slot, 7, slot)).collect();
    History::parse("leader", &format!("R 7\nE 1 1000\n{calls}{more_lines}")).unwrap()
}

fn follower() -> History {
    follower_with(&[1, 2, 3, 4, 5])
}

/// Delivers these logs of the leader in consecutive slots.
fn follower_with(sequences: &[u64]) -> History {
    let calls: String = (1..).zip(sequences).map(|(slot, &it)| call('F', slot, 7, it)).collect();
    History::parse("follower", &format!("R 9\n{calls}")).unwrap()
}

fn altered(mut history: History, change: fn(&mut Call)) -> History {
    change(&mut history.calls.get_mut(&0).unwrap()[3]);
    history
}
