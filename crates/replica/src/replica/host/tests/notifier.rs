use crate::replica::host::notifier::HostReport::*;
use crate::replica::host::notifier::{
    Call, Changes, Directive, ExecutionStart, Notifier, Outcome, PauseId, UndoRequest,
};
use crate::replica::output::Leadership;

const GAINED: Call = Call::Announce(Leadership::Gained { first: false });
const LOST: Call = Call::Announce(Leadership::Lost);

fn start(is_takeover: bool) -> Call {
    Call::Start(ExecutionStart { after: 0, is_takeover, epoch: 0 })
}

/// Every call that follows from the directive.
fn calls(notifier: &mut Notifier, changes: u64, pause: Option<u64>) -> Vec<Call> {
    notifier.direct(Directive::after_changes(changes, pause));
    std::iter::from_fn(|| {
        notifier.end_call(Outcome::Returned);
        notifier.begin_call(|| 0)
    })
    .collect()
}

#[test]
fn a_pause_stops_a_host_with_a_watermark_and_its_end_is_no_takeover() {
    let mut notifier = Notifier::new(true);
    assert_eq!(calls(&mut notifier, 1, None), [GAINED, start(true)]);
    assert_eq!(calls(&mut notifier, 1, Some(1)), [Call::Stop]);
    assert_eq!(calls(&mut notifier, 1, None), [start(false)]);
    assert_eq!(notifier.take_reports(), [Started(Changes(1)), Paused(PauseId(1))]);
}

#[test]
fn a_host_that_is_deposed_during_its_stop_callback_stays_stopped() {
    let mut notifier = Notifier::new(true);
    calls(&mut notifier, 1, None);
    notifier.direct(Directive::after_changes(1, Some(1)));
    assert_eq!(notifier.begin_call(|| 0), Some(Call::Stop));
    notifier.direct(Directive::after_changes(1, None));
    assert_eq!(calls(&mut notifier, 2, None), [LOST]);
}

#[test]
fn a_leadership_that_has_already_ended_is_announced_but_starts_nothing() {
    let mut notifier = Notifier::new(true);
    assert_eq!(calls(&mut notifier, 3, None), [GAINED, LOST, GAINED, start(true)]);
    assert_eq!(notifier.take_reports(), [SteppedDown, Started(Changes(3))]);
}

#[test]
fn a_start_lies_above_the_promises_that_were_accepted_since_the_directive() {
    let mut notifier = Notifier::new(true);
    notifier.direct(Directive { after: 5, ..Directive::after_changes(1, None) });
    notifier.begin_call(|| 0);
    notifier.end_call(Outcome::Returned);
    let start = ExecutionStart { after: 9, is_takeover: true, epoch: 0 };
    assert_eq!(notifier.begin_call(|| 9), Some(Call::Start(start)));
}

#[test]
fn the_step_down_of_a_paused_host_is_reported_after_its_resume_callback() {
    let mut notifier = Notifier::new(false);
    calls(&mut notifier, 1, Some(1));
    notifier.take_reports();
    notifier.direct(Directive::after_changes(2, None));
    assert_eq!(notifier.begin_call(|| 0), Some(LOST));
    notifier.end_call(Outcome::Returned);
    assert_eq!((notifier.begin_call(|| 0), notifier.take_reports()), (Some(Call::Resume), vec![]));
    notifier.end_call(Outcome::Returned);
    assert_eq!(notifier.take_reports(), [SteppedDown]);
}

#[test]
fn a_paused_host_steps_down_before_it_is_resumed_and_a_follower_is_never_paused() {
    let mut notifier = Notifier::new(false);
    assert_eq!(calls(&mut notifier, 1, Some(1)), [GAINED, Call::Pause]);
    assert_eq!(calls(&mut notifier, 2, None), [LOST, Call::Resume]);
    assert_eq!(calls(&mut notifier, 4, Some(2)), [GAINED, LOST]);
    let expected = [Paused(PauseId(1)), SteppedDown, SteppedDown, NotPaused(PauseId(2))];
    assert_eq!(notifier.take_reports(), expected);
}

#[test]
fn a_host_that_is_far_behind_skips_pairs_but_every_step_down_is_reported() {
    let mut notifier = Notifier::new(false);
    assert_eq!(calls(&mut notifier, 400, None), [GAINED, LOST].repeat(32));
    assert_eq!(notifier.take_reports(), [SteppedDown; 200]);
}

fn undo(changes: u64) -> Directive {
    let request = UndoRequest { leadership: Changes(changes - 1), cut: 7 };
    Directive { undo: Some(request), ..Directive::after_changes(changes, None) }
}

#[test]
fn an_undo_is_called_once_and_its_result_is_reported() {
    for (outcome, report) in [(Outcome::Returned, Undone), (Outcome::Failed, NotUndone)] {
        let mut notifier = Notifier::new(true);
        calls(&mut notifier, 1, None);
        calls(&mut notifier, 2, None);
        notifier.take_reports();
        notifier.direct(undo(2));
        assert_eq!(notifier.begin_call(|| 0), Some(Call::Undo(7)));
        notifier.end_call(outcome);
        assert_eq!((notifier.begin_call(|| 0), notifier.take_reports()), (None, vec![report]));
    }
}

/// The host's records are those of its first leadership, whose database may have been replaced.
#[test]
fn a_host_that_was_never_started_in_that_leadership_is_not_asked_to_undo() {
    let mut notifier = Notifier::new(true);
    calls(&mut notifier, 1, None);
    assert_eq!(calls(&mut notifier, 4, None), [Call::Stop, LOST, GAINED, LOST]);
    notifier.take_reports();
    notifier.direct(undo(4));
    assert_eq!((notifier.begin_call(|| 0), notifier.take_reports()), (None, vec![Undone]));
}
