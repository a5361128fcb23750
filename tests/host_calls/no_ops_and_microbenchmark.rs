//! What Mako has beside logs: its no-ops and its microbenchmark.

use std::assert_matches;
use std::sync::mpsc;

use harness::library::{
    listen_to_all, shut_down_after_a_loss, start_and_lead, stopped_itself, with_library, Shard,
};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError};

#[test]
fn no_ops_with_an_epoch_of_two_digits_are_refused() {
    with_library(|| {
        for epoch in [-1, 10] {
            assert_matches!(helper::send_no_ops_for_mark(epoch), Err(HelperError::Invalid(_)));
            assert_matches!(
                helper::send_no_ops_to_all_workers(epoch),
                Err(HelperError::Invalid(_))
            );
        }
        assert!(helper::send_no_ops_for_mark(9).is_err(), "nothing runs");
    });
}

#[test]
fn the_microbenchmark_runs_through_the_registered_callbacks() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let calls = listen_to_all(2);
        start_and_lead();
        assert_eq!(helper::microbench(), Ok(()));
        assert_eq!(helper::shutdown(), Ok(()));
        assert_eq!(calls.iter().count(), 2 * 2000, "-T logs in each partition");
    });
}

#[test]
fn a_microbenchmark_that_can_not_go_on_says_why_as_a_submission_does() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let (enters, entered) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let wait = move |_: helper::LogCall<'_>| {
            enters.send(()).expect("the test listens");
            // Each one is let go by the test, or by its end.
            let _ = released.recv();
            0
        };
        helper::register_log(CallbackRole::Leader, 0, Box::new(wait)).unwrap();
        helper::register_log(CallbackRole::Leader, 1, Box::new(|_| 0)).unwrap();
        start_and_lead();
        std::thread::scope(|scope| {
            let running = scope.spawn(helper::microbench);
            entered.recv_timeout(SOON).expect("its first log");
            let drained = scope.spawn(helper::pre_shutdown_step);
            while helper::submit(b"log", 1) != Err(HelperError::ShutDown) {
                std::thread::yield_now();
            }
            drop(release);
            assert_eq!(running.join().unwrap(), Err(HelperError::ShutDown));
            assert_eq!(drained.join().unwrap(), Ok(()));
        });
        assert_eq!(helper::shutdown(), Ok(()));

        shard.lead_and_fail();
        stopped_itself(helper::microbench());
        shut_down_after_a_loss();
    });
}
