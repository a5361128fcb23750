use std::assert_matches;

use super::*;

fn one_log_after(logs: u64) -> Allowance {
    Allowance { limit: Amount { logs: logs + 1, bytes: u64::MAX } }
}

fn try_submit(intake: &Intake, length: usize) -> bool {
    intake.try_submit(&vec![0; length], &mut Attempt::default()).is_ok()
}

#[test]
fn tasks_that_are_not_polled_do_not_hold_the_allowance_and_the_first_keeps_its_turn() {
    let (intake, _, wakers) = full_with_tasks();
    intake.set_allowance(one_log_after(0));
    intake.release(100_000);
    let [mut first, mut second] = [(); 2].map(|()| intake.submission(b"task"));
    assert!(first.poll(&wakers[0]).is_pending() && second.poll(&wakers[1]).is_pending());
    let thread = blocked_submit(&intake, 6);
    intake.set_allowance(one_log_after(3));
    assert_eq!(thread.recv_timeout(SOON / 2), Ok(Ok(2)));
    assert_eq!([(); 3].map(|()| try_submit(&intake, 1)), [true, true, false]);
    assert_eq!(first.poll(&wakers[0]), Poll::Ready(Ok(5)));
    drop(first);
    assert!(second.poll(&wakers[1]).is_pending());
}

#[test]
fn long_logs_that_are_copied_at_the_same_time_stay_within_the_allowance() {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 64 << 20, ..LIMITS }, Gate::Open);
    intake.set_allowance(one_log_after(0));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| try_submit(&intake, LIMITS.max_log_bytes));
        }
    });
    assert_eq!(intake.ledger.accepted(), 1);
}

#[test]
fn the_allowance_delays_a_submitter_that_waits_but_does_not_refuse_it() {
    let submit_wait = Duration::from_millis(5);
    let limits = IntakeLimits { queue_bytes: 1_000, submit_wait, ..LIMITS };
    let (intake, _poll) = intake(limits, Gate::Open);
    intake.set_allowance(Allowance { limit: Amount::default() });
    assert!(!try_submit(&intake, 600));
    assert_eq!(intake.submit(&[0; 600]), Ok(1));
    assert_matches!(intake.submit(&[0; 600]), Err(Refusal::QueueFull { .. }));
}

#[test]
fn receipts_that_the_replica_has_not_seen_keep_no_long_log_out_of_the_queue() {
    let limits = IntakeLimits { queue_bytes: 100 * 20_005, receipt_bytes: 512, ..LIMITS };
    let (intake, _poll) = intake(limits, Gate::Open);
    assert_eq!((0..200).take_while(|_| try_submit(&intake, 20_000)).count(), 100);
}
