use super::*;

fn one_log_after(settled: u64) -> Allowance {
    Allowance { limit: Amount::default(), settled, guaranteed: 1, excess_bytes: 0 }
}

fn try_submit(intake: &Intake, length: usize) -> bool {
    intake.try_submit(&vec![0; length], &mut Attempt::default()).is_ok()
}

#[test]
fn tasks_that_are_not_polled_do_not_hold_the_window_and_the_first_keeps_its_turn() {
    let (intake, _, wakers) = full_with_tasks();
    intake.set_allowance(one_log_after(0));
    intake.release(100_000);
    let [mut first, mut second] = [(); 2].map(|()| intake.submission(b"task"));
    assert!(first.poll(&wakers[0]).is_pending() && second.poll(&wakers[1]).is_pending());
    let thread = blocked_submit(&intake, 6);
    intake.set_allowance(one_log_after(1));
    assert_eq!(thread.recv_timeout(SOON / 2), Ok(Ok(2)));
    intake.set_allowance(one_log_after(2));
    assert_eq!([(); 2].map(|()| try_submit(&intake, 1)), [true, false]);
    assert_eq!(first.poll(&wakers[0]), Poll::Ready(Ok(4)));
    drop(first);
    assert!(second.poll(&wakers[1]).is_pending() && intake.is_window_full());
}

#[test]
fn long_logs_that_are_copied_at_the_same_time_stay_within_the_window() {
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
fn excess_receipts_take_space_in_the_queue() {
    let (intake, _poll) = intake(IntakeLimits { queue_bytes: 1_000, ..LIMITS }, Gate::Open);
    intake.set_allowance(Allowance { excess_bytes: 900, ..Allowance::default() });
    assert!(!try_submit(&intake, 200) && try_submit(&intake, 50));
}
