use std::assert_matches;

use crate::ids::{LogIndex, ProcessId, Term, Time};
use crate::replica::host::gate::{Conditions, RaftView, SubmissionGate};
use crate::replica::output::{Event, Gate, Leadership};

const ME: ProcessId = ProcessId(0);
const OTHER: RaftView = RaftView::Following { leader: Some(ProcessId(1)) };
const LEADING: RaftView = RaftView::Leading { since: LogIndex(5) };

fn step(gate: &mut SubmissionGate, ms: u64, view: RaftView, delivered: u64) -> Vec<Event> {
    let now = Time(0).plus_millis(ms);
    gate.observe(view, now);
    let mut events = Vec::new();
    gate.update(now, Term(1), ME, through(delivered), &mut events);
    events.retain(|e| !matches!(e, Event::Leader { .. }));
    events
}

const CLOSED: Event = Event::Gate(Gate::Closed { leader: Some(ProcessId(1)) });
const OPEN: Event = Event::Gate(Gate::Open);
const QUEUE: Event = Event::Gate(Gate::Queue);
const GAINED: Event = Event::Leadership(Leadership::Gained { first: false });
const LOST: Event = Event::Leadership(Leadership::Lost);

#[test]
fn leadership_is_announced_only_when_the_host_is_ready() {
    let mut gate = SubmissionGate::new(false);
    assert_eq!(step(&mut gate, 0, LEADING, 3), [Event::Gate(Gate::Closed { leader: None })]);
    assert_eq!(step(&mut gate, 10, LEADING, 5), [GAINED, OPEN]);
}

#[test]
fn a_suspended_leader_keeps_logs_and_goes_on_without_an_announcement() {
    let mut gate = SubmissionGate::new(false);
    step(&mut gate, 0, LEADING, 5);
    assert_eq!(step(&mut gate, 10, RaftView::Leaderless, 5), [Event::Gate(Gate::Suspended)]);
    assert_eq!(step(&mut gate, 20, RaftView::Leading { since: LogIndex(9) }, 5), [OPEN]);
}

#[test]
fn submitters_stay_held_while_the_target_of_a_transfer_campaigns() {
    let mut gate = SubmissionGate::new(false);
    step(&mut gate, 0, LEADING, 5);
    let hold = |gate: &mut SubmissionGate, ms, view| {
        let mut events = Vec::new();
        gate.observe(view, Time(0).plus_millis(ms));
        gate.update(
            Time(0).plus_millis(ms),
            Term(1),
            ME,
            Conditions { holds_submitters: true, ..through(5) },
            &mut events,
        );
        events.retain(|e| !matches!(e, Event::Leader { .. }));
        events
    };
    assert_eq!(hold(&mut gate, 10, LEADING), [Event::Gate(Gate::Hold { is_announced: true })]);
    assert_eq!(hold(&mut gate, 20, RaftView::Leaderless), []);
    assert_eq!(hold(&mut gate, 30, OTHER), [LOST, CLOSED]);
}

#[test]
fn another_leader_ends_leadership_even_when_it_came_and_went_between_two_updates() {
    let mut gate = SubmissionGate::new(false);
    step(&mut gate, 0, LEADING, 5);
    gate.observe(OTHER, Time(1));
    let events = step(&mut gate, 10, RaftView::Leaderless, 5);
    assert_eq!(events[0], LOST);
    assert!(gate.is_closed());
}

#[test]
fn the_designated_process_keeps_early_logs_until_another_leader_was_known_for_ten_seconds() {
    let mut gate = SubmissionGate::new(true);
    assert_eq!(step(&mut gate, 0, RaftView::Leaderless, 0), [QUEUE]);
    assert_eq!(step(&mut gate, 1_000, OTHER, 0), []);
    assert_eq!(step(&mut gate, 10_999, OTHER, 0), []);
    assert_eq!(step(&mut gate, 11_000, OTHER, 0), [CLOSED]);
}

#[test]
fn a_host_that_asked_for_leadership_while_leading_keeps_nothing_of_it_once_another_leads() {
    let mut gate = SubmissionGate::new(false);
    step(&mut gate, 0, LEADING, 5);
    gate.seek(Time(0));
    step(&mut gate, 100, OTHER, 5);
    assert!(gate.is_closed(), "logs of the former leadership would go into the next one");
    gate.seek(Time(0).plus_millis(200));
    assert_eq!(step(&mut gate, 200, OTHER, 5), [QUEUE]);
}

#[test]
fn a_loss_takes_what_was_accepted_before_it_whatever_gate_comes_next() {
    for next in [OTHER, LEADING] {
        let mut gate = SubmissionGate::new(false);
        step(&mut gate, 0, LEADING, 5);
        gate.observe(OTHER, Time(1));
        gate.seek(Time(1));
        gate.observe(next, Time(1));
        let mut events = Vec::new();
        assert!(gate.update(Time(1), Term(2), ME, through(5), &mut events), "{next:?}");
        let gates: Vec<Event> =
            events.into_iter().filter(|e| matches!(e, Event::Gate(_))).collect();
        assert_matches!(
            gates[..],
            [Event::Gate(Gate::Closed { .. }), Event::Gate(Gate::Queue | Gate::Open)],
            "{gates:?}"
        );
        assert!(
            !gate.update(Time(2), Term(2), ME, through(5), &mut Vec::new()),
            "what came since is not lost"
        );
    }
}

#[test]
fn a_host_that_asks_for_leadership_keeps_logs_for_five_seconds() {
    let mut gate = SubmissionGate::new(false);
    assert_eq!(step(&mut gate, 0, OTHER, 0), [CLOSED]);
    gate.seek(Time(0));
    assert_eq!(step(&mut gate, 100, OTHER, 0), [QUEUE]);
    assert_eq!(step(&mut gate, 5_000, OTHER, 0), [CLOSED]);
}

fn through(delivered: u64) -> Conditions {
    Conditions { is_ready: delivered >= 5, ..Conditions::default() }
}

/// The gates that one update sets, and whether it loses the queued logs.
fn gates(gate: &mut SubmissionGate, view: RaftView, conditions: Conditions) -> (Vec<Gate>, bool) {
    let mut events = Vec::new();
    gate.observe(view, Time(0));
    let loses = gate.update(Time(0), Term(1), ME, conditions, &mut events);
    let pick = |event| if let Event::Gate(it) = event { Some(it) } else { None };
    (events.into_iter().filter_map(pick).collect(), loses)
}

#[test]
fn early_logs_end_when_the_database_changes_under_them_even_if_the_host_leads_at_once() {
    let mut gate = SubmissionGate::new(true);
    assert_eq!(gates(&mut gate, RaftView::Leaderless, through(0)), (vec![Gate::Queue], false));
    let (leading, stale) =
        (RaftView::Leading { since: LogIndex(5) }, Conditions { may_be_stale: true, ..through(5) });
    assert_eq!(
        gates(&mut gate, leading, stale),
        (vec![Gate::Closed { leader: None }, Gate::Open], true)
    );
    assert_eq!(gates(&mut gate, leading, stale), (vec![], false));
}

#[test]
fn a_stale_host_that_seeks_leadership_may_queue_no_ops_only() {
    let (mut gate, leader) = (SubmissionGate::new(false), Some(ProcessId(7)));
    gate.seek(Time(0));
    let stale = Conditions { may_be_stale: true, ..through(0) };
    assert_eq!(
        gates(&mut gate, RaftView::Following { leader }, stale),
        (vec![Gate::NoOps { leader }], false)
    );
}
