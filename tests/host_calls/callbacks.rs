//! What callbacks may do, and threads that end.

use std::cell::RefCell;
use std::sync::mpsc::{self, Sender};
use std::sync::Mutex;

use harness::library::{listen, listen_to_all, start_and_lead, with_library, Shard};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError};

#[test]
fn calls_that_would_wait_for_themselves_are_errors_inside_callbacks() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let (sender, results) = mpsc::channel();
        let from_election = sender.clone();
        let try_all = |results: &Sender<Vec<bool>>| {
            assert!(helper::in_callback());
            let calls = [
                helper::shutdown(),
                helper::pre_shutdown_step(),
                helper::wait_for_submit(0),
                helper::microbench(),
                helper::setup2(0, 0),
                helper::setup(&[]).map(|_| ()),
            ];
            let refused = calls.map(|call| matches!(call, Err(HelperError::Order(_)))).to_vec();
            // A test that has seen enough may have ended.
            let _ = results.send(refused);
        };
        helper::register_election(Some(Box::new(move |_| try_all(&from_election)))).unwrap();
        helper::register_log(
            CallbackRole::Leader,
            0,
            Box::new(move |_| {
                try_all(&sender);
                0
            }),
        )
        .unwrap();
        helper::setup2(0, 0).unwrap();
        assert_eq!(results.recv_timeout(SOON), Ok(vec![true; 6]), "in the election callback");
        helper::submit(b"log", 0).unwrap();
        assert_eq!(results.recv_timeout(SOON), Ok(vec![true; 6]), "in a log callback");
        assert!(!helper::in_callback());
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn callbacks_may_submit_and_register() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let calls = listen_to_all(2);
        let (again, calls_again) = mpsc::channel();
        helper::register_election(Some(Box::new(move |_| {
            helper::send_no_ops_to_all_workers(3).expect("accepted in the very announcement");
        })))
        .unwrap();
        helper::register_log(
            CallbackRole::Leader,
            1,
            Box::new(move |call| {
                listen(CallbackRole::Leader, call.partition, &again);
                helper::submit(b"from a callback", call.partition).expect("accepted");
                0
            }),
        )
        .unwrap();
        helper::setup2(0, 0).unwrap();
        assert_eq!(
            calls.recv_timeout(SOON),
            Ok((CallbackRole::Leader, 0, 1, b"no-ops:3".to_vec()))
        );
        assert_eq!(
            calls_again.recv_timeout(SOON),
            Ok((CallbackRole::Leader, 1, 2, b"from a callback".to_vec()))
        );
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

/// Submits when its thread ends, as Mako's workers do from C++ `thread_local` destructors.
struct LastWords(u32);

impl Drop for LastWords {
    fn drop(&mut self) {
        SUBMITTED.lock().unwrap().push(helper::submit(b"last words", self.0));
    }
}

static SUBMITTED: Mutex<Vec<Result<u64, HelperError>>> = Mutex::new(Vec::new());

thread_local! {
    static LAST: RefCell<Option<LastWords>> = const { RefCell::new(None) };
}

#[test]
fn a_thread_may_submit_while_it_exits_also_after_shutdown() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let calls = listen_to_all(2);
        start_and_lead();
        let leave = || std::thread::spawn(|| LAST.set(Some(LastWords(0)))).join().unwrap();
        leave();
        assert_eq!(
            calls.recv_timeout(SOON),
            Ok((CallbackRole::Leader, 0, 1, b"last words".to_vec()))
        );
        assert_eq!(helper::shutdown(), Ok(()));
        leave();
        assert_eq!(*SUBMITTED.lock().unwrap(), [Ok(1), Err(HelperError::ShutDown)]);
    });
}
