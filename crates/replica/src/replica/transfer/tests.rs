use std::assert_matches;

use super::context::Follower;
use super::{Action, Resignation, Target, Transfer, View};
use crate::ids::{LogIndex, MemberId, ProcessId, Term, Time};
use crate::types::message::Report;

const LAST: LogIndex = LogIndex(100);

fn target(process: u16) -> Target {
    Target { process: ProcessId(process), member: MemberId::new(u64::from(process) + 1).unwrap() }
}

/// Process 0 leads, processes 1 and 2 have the whole log, and process 2 is preferred.
fn view() -> View {
    let follower = |Target { process, member }| Follower {
        process,
        member,
        is_voter: true,
        heard: Some(Time(u64::MAX)),
        is_shutting_down: false,
        is_being_removed: false,
        matched: Some(LAST),
        is_outrun: false,
        was_abandoned: false,
        report: Some(Report { delivered: LAST, ..Report::default() }),
        keeps_delivering: false,
        keeps_appending: true,
        has_backlog: false,
        has_watermark: false,
        is_paused_for: false,
        is_drained: false,
        has_stalled_links: false,
        takes_logs: true,
        had_disk_fault: false,
    };
    View {
        now: Time(0),
        election_ms: 300,
        me: ProcessId(0),
        preferred: Some(ProcessId(2)),
        term: Term(3),
        log_start: LogIndex(50),
        delivered: LAST,
        commit: LAST,
        last_index: LAST,
        is_idle: false,
        is_announced: true,
        is_sealed: false,
        reason_to_resign: None,
        cannot_serve: false,
        reason_to_yield: None,
        is_shutting_down: false,
        is_being_removed: false,
        has_database: true,
        has_snapshots: true,
        is_drained: true,
        is_settled: true,
        is_held_up_by_host: false,
        avoided: Vec::new(),
        is_stuck_without_memory: false,
        yields_for_disk: false,
        has_long_queue: false,
        first_index: LogIndex(60),
        has_takeovers: false,
        followers: vec![follower(target(1)), follower(target(2))],
    }
}

fn resigning() -> View {
    View { reason_to_resign: Some("it cannot serve"), ..view() }
}

fn report(follower: &mut Follower) -> &mut Report {
    follower.report.as_mut().unwrap()
}

fn first_plan(view: &View) -> Vec<Action> {
    Transfer::default().plan(view, Some(&mut Resignation::default()))
}

/// A transfer to process 2 whose intakes are drained.
fn draining() -> Transfer {
    let mut transfer = Transfer::default();
    assert_eq!(transfer.plan(&view(), None), [Action::Prepare(Some(target(2)))]);
    assert!(!transfer.is_active(), "submitters continue during the preparation");
    transfer.prepared(target(2), &view());
    transfer.intakes_drained();
    transfer
}

#[test]
fn the_target_is_called_only_when_everything_is_committed_and_it_has_the_whole_log() {
    let (mut transfer, mut behind) = (draining(), view());
    behind.followers[1].matched = Some(LogIndex(99));
    let uncommitted = View { commit: LogIndex(99), ..view() };
    for unsettled in [behind, uncommitted, View { is_drained: false, ..view() }] {
        assert_eq!(transfer.advance(&unsettled), []);
    }
    assert_eq!(transfer.advance(&view()), [Action::Transfer(target(2).member)]);
}

#[test]
fn a_preferred_leader_that_is_not_ready_is_not_chosen() {
    let changes: [fn(&mut Follower); 7] = [
        |it| it.is_voter = false,
        |it| it.heard = None,
        |it| it.is_shutting_down = true,
        |it| it.report = None,
        |it| report(it).is_witness = true,
        |it| report(it).delivered = LogIndex(1),
        |it| it.keeps_appending = false,
    ];
    for change in changes {
        let mut view = view();
        change(&mut view.followers[1]);
        assert_eq!(first_plan(&view), [Action::Prepare(None)]);
    }
    let mut view = view();
    report(&mut view.followers[1]).lost_accepted = true;
    assert_matches!(first_plan(&view)[..], [Action::Warn(..), Action::Prepare(None)]);
}

#[test]
fn an_abandoned_follower_leads_a_busy_shard_only_after_entries_have_reached_it() {
    let is_chosen = |was_abandoned, is_idle, start| {
        let mut view = View { is_idle, ..view() };
        view.followers[1].was_abandoned = was_abandoned;
        report(&mut view.followers[1]).start = start;
        first_plan(&view) == [Action::Prepare(Some(target(2)))]
    };
    assert!(!is_chosen(true, false, LAST));
    assert!(is_chosen(true, false, LogIndex(80)));
    assert!(is_chosen(true, true, LAST));
    assert!(is_chosen(false, false, LAST));
}

#[test]
fn a_report_from_before_the_takeover_does_not_show_that_the_preferred_leader_is_clean() {
    let mut view = View { has_takeovers: true, first_index: LogIndex(95), ..view() };
    for (delivered, expected) in [(95, None), (96, Some(target(2)))] {
        report(&mut view.followers[1]).delivered = LogIndex(delivered);
        assert_eq!(first_plan(&view), [Action::Prepare(expected)]);
    }
}

#[test]
fn a_transfer_is_cancelled_if_the_target_disconnects_or_is_no_longer_preferred() {
    for changed in [View { followers: Vec::new(), ..view() }, View { preferred: None, ..view() }] {
        let mut transfer = draining();
        transfer.plan(&changed, None);
        assert!(!transfer.is_active());
        assert_eq!(transfer.plan(&view(), None), [Action::Prepare(None)], "it backs off");
        transfer.request_committed();
        assert_eq!(transfer.plan(&view(), None), [Action::Prepare(Some(target(2)))]);
    }
}

#[test]
fn after_an_unanswered_call_a_leader_needs_a_new_term_unless_it_is_shutting_down() {
    for (is_shutting_down, action) in [(false, Action::Reelect), (true, Action::Abort)] {
        let mut transfer = draining();
        transfer.advance(&view());
        let late = View { now: Time(0).plus_millis(600), is_shutting_down, ..view() };
        assert_eq!(transfer.advance(&late)[0], action);
        assert_eq!(transfer.is_active(), !is_shutting_down);
    }
}

#[test]
fn an_unannounced_leader_needs_that_term_even_if_it_is_shutting_down() {
    let mut transfer = draining();
    transfer.advance(&view());
    let now = Time(0).plus_millis(600);
    let late = View { now, is_shutting_down: true, is_announced: false, ..view() };
    assert_eq!(transfer.advance(&late)[0], Action::Reelect);
    assert!(transfer.is_active());
}

#[test]
fn a_target_that_was_called_in_vain_is_remembered_until_it_leads_or_for_30_seconds() {
    let (mut transfer, member) = (draining(), target(2).member);
    transfer.advance(&view());
    assert!(transfer.unelected().is_empty());
    transfer.end(None, Time(0));
    transfer.end(Some(target(1).member), Time(0));
    assert_eq!(transfer.unelected()[&member], Time(0).plus_millis(30_000));
    transfer.end(Some(member), Time(0));
    assert!(transfer.unelected().is_empty());
}

#[test]
fn a_leader_that_needs_a_reload_chooses_a_follower_without_a_backlog() {
    let mut view = View { reason_to_yield: Some("it must reload"), ..view() };
    assert_eq!(first_plan(&view), [Action::Prepare(Some(target(2)))]);
    view.followers[1].has_backlog = true;
    assert_eq!(first_plan(&view), [Action::Prepare(Some(target(1)))]);
}

#[test]
fn a_leader_that_shuts_down_transfers_two_seconds_after_its_last_log() {
    let (mut transfer, mut resignation) = (Transfer::default(), Resignation::default());
    let started = (0..5_000).step_by(100).find(|&ms| {
        let now = Time(0).plus_millis(ms);
        let view = View { now, is_shutting_down: true, is_drained: ms != 900, ..resigning() };
        transfer.plan(&view, Some(&mut resignation));
        transfer.is_active()
    });
    assert_eq!(started, Some(3_000));
}

#[test]
fn a_witness_transfers_to_a_witness_only_if_that_log_starts_earlier() {
    for (start, expected) in [(49, vec![Action::Transfer(target(2).member)]), (50, vec![])] {
        let mut view = View { has_database: false, ..resigning() };
        view.followers[0].is_outrun = true;
        let witness = report(&mut view.followers[1]);
        (witness.is_witness, witness.start) = (true, LogIndex(start));
        let mut transfer = Transfer::default();
        transfer.plan(&view, Some(&mut Resignation::default()));
        assert_eq!(transfer.advance(&view), expected);
    }
}

#[test]
fn a_witness_steps_down_if_every_follower_would_ignore_a_transfer() {
    let mut view = View { has_database: false, ..resigning() };
    view.followers.iter_mut().for_each(|it| report(it).lost_accepted = true);
    assert_eq!(first_plan(&view).last(), Some(&Action::StepDown));
    view.followers.iter_mut().for_each(|it| it.matched = Some(LogIndex(99)));
    assert_eq!(first_plan(&view), [], "no follower could win yet");
}

#[test]
fn a_leader_with_a_backlog_yields_only_to_a_follower_that_is_ahead_of_it() {
    let (delivered, reason_to_yield) = (LogIndex(LAST.0 - 2), Some("its callbacks are slow"));
    let mut view =
        View { delivered, reason_to_yield, is_held_up_by_host: true, preferred: None, ..view() };
    report(&mut view.followers[0]).delivered = delivered;
    assert_eq!(first_plan(&view), [Action::Prepare(Some(target(2)))]);
    report(&mut view.followers[1]).delivered = delivered;
    assert_eq!(first_plan(&view), [Action::Prepare(None)]);
}

#[test]
fn a_long_queue_postpones_every_transfer_but_the_one_that_the_operator_has_asked_for() {
    let (mut transfer, mut view) = (Transfer::default(), View { has_long_queue: true, ..view() });
    assert_eq!(transfer.plan(&view, None), [Action::Prepare(None)]);
    transfer.request_committed();
    assert_eq!(transfer.plan(&view, None), [Action::Prepare(Some(target(2)))]);
    (view.preferred, view.reason_to_yield, view.yields_for_disk) = (None, Some("slow"), true);
    assert_eq!(transfer.plan(&view, None), [Action::Prepare(None)]);
    view.cannot_serve = true;
    assert_eq!(transfer.plan(&view, None).last(), Some(&Action::StepDown));
}
