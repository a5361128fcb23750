//! `setup`, `setup2`, `pre_shutdown_step` and `shutdown`: in order, out of order, and again.

use std::assert_matches;
use std::net::TcpListener;
use std::sync::mpsc::{self, Sender};

use harness::library::{
    listen_to_all, listen_to_elections, start_and_lead, with_library, Shard, PORT,
};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError};

pub fn is_order<T: std::fmt::Debug>(result: Result<T, HelperError>) {
    assert_matches!(result, Err(HelperError::Order(_)));
}

#[test]
fn one_life_after_the_other() {
    with_library(|| {
        let codes = listen_to_elections();
        for _life in 0..3 {
            let shard = Shard::new(2, "");
            let calls = listen_to_all(2);
            assert_eq!(shard.set_up(), ["s201", "s101"]);
            assert_eq!((helper::partitions(), helper::epoch()), (2, 0));
            helper::setup2(0, 0).unwrap();
            assert_eq!(codes.recv_timeout(SOON), Ok(1), "the election callback is kept");
            assert!(helper::is_leader(0) && helper::is_leader(1));
            assert_eq!(helper::leader_site(1), Some(1));
            assert_eq!(helper::submit(b"log", 1), Ok(1));
            assert_eq!(helper::submit(b"", 1), Ok(2));
            assert_eq!(calls.recv_timeout(SOON), Ok((CallbackRole::Leader, 1, 1, b"log".to_vec())));
            assert_eq!(calls.recv_timeout(SOON), Ok((CallbackRole::Leader, 1, 2, Vec::new())));
            assert_eq!(helper::wait_for_submit(1), Ok(()));
            assert_eq!(helper::outstanding(1), Some(0));
            helper::set_epoch(-1);
            assert_eq!(helper::epoch(), 1);
            helper::worker_info_stats(2);
            assert_eq!(helper::pre_shutdown_step(), Ok(()));
            assert_eq!(helper::submit(b"late", 0), Err(HelperError::ShutDown));
            assert_eq!(helper::pre_shutdown_step(), Ok(()));
            assert_eq!(helper::shutdown(), Ok(()));
            assert_eq!(helper::shutdown(), Ok(()));
            assert!(codes.try_recv().is_err(), "nothing is announced from pre_shutdown_step on");
            drop(TcpListener::bind((shard.host.as_str(), PORT)).expect("the port is free"));
            assert!(calls.recv().is_err(), "the partition callbacks are forgotten, and dropped");
        }
    });
}

#[test]
fn calls_out_of_order_are_errors_that_change_nothing() {
    with_library(|| {
        assert_eq!(helper::pre_shutdown_step(), Ok(()));
        assert_matches!(helper::setup2(0, 0), Err(HelperError::Order(_) | HelperError::ShutDown));
        assert!(helper::submit(b"log", 0).is_err());
        let shard = Shard::new(2, "");
        shard.set_up();
        is_order(helper::setup(&shard.arguments()));
        is_order(helper::submit(b"log", 0));
        is_order(helper::set_preferred_leader(0));
        is_order(helper::upgrade_to_leader());
        let _calls = listen_to_all(2);
        let codes = listen_to_elections();
        helper::setup2(0, 0).unwrap();
        is_order(helper::setup2(0, 0));
        is_order(helper::setup(&shard.arguments()));
        assert_eq!(codes.recv_timeout(SOON), Ok(1));
        assert_eq!(helper::submit(b"log", 0), Ok(1), "the life that was there goes on");
        assert_matches!(helper::submit(b"log", 2), Err(HelperError::Invalid(_)));
        assert_eq!(helper::outstanding(2), None);
        assert_matches!(helper::counters(2), Err(HelperError::Invalid(_)));
        assert_eq!(helper::shutdown(), Ok(()));
        assert_eq!(helper::submit(b"log", 0), Err(HelperError::ShutDown));
        let counters = helper::counters(0).expect("the last life's");
        assert_eq!(
            (counters.submitted, counters.accepted, counters.refused, counters.outstanding),
            (3, 1, 2, 0)
        );
    });
}

#[test]
fn a_wrong_configuration_is_an_error_and_a_right_one_works_after_it() {
    with_library(|| {
        assert_matches!(
            helper::setup(&["".into(), "-f".into(), "/nowhere.yml".into()]),
            Err(HelperError::Invalid(_))
        );
        let shard = Shard::new(2, "");
        shard.set_up();
        assert_eq!(helper::shutdown(), Ok(()), "shutdown without setup2");
    });
}

#[test]
fn a_taken_port_is_an_error_and_setup2_may_be_called_again() {
    with_library(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        let taken = TcpListener::bind((shard.host.as_str(), PORT)).unwrap();
        let refused = helper::setup2(0, 0);
        assert_matches!(&refused, Err(HelperError::Io(text)) if text.contains(&PORT.to_string()));
        is_order(helper::submit(b"log", 0));
        drop(taken);
        start_and_lead();
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

/// What a callback owns. When it is destroyed, another thread shuts the library down, and that is
/// waited for.
struct Owned(Sender<Result<(), HelperError>>);

impl Drop for Owned {
    fn drop(&mut self) {
        let (ended, ends) = mpsc::channel();
        let ending = std::thread::spawn(move || ended.send(helper::shutdown()));
        let result = ends
            .recv_timeout(SOON)
            .unwrap_or(Err(HelperError::Internal("it waits for this destructor".into())));
        self.0.send(result).expect("the test listens");
        drop(ending);
    }
}

#[test]
fn a_destructor_may_wait_for_another_threads_shutdown() {
    with_library(|| {
        let shard = Shard::new(2, "");
        let (tell, told) = mpsc::channel();
        let register = |partition| {
            let owned = Owned(tell.clone());
            let callback = move |_: helper::LogCall<'_>| {
                let _owned = &owned;
                0
            };
            helper::register_log(CallbackRole::Leader, partition, Box::new(callback)).unwrap();
        };
        register(7);
        shard.set_up();
        assert_eq!(
            told.recv_timeout(SOON),
            Ok(Ok(())),
            "setup has dropped it: there is no such partition"
        );
        shard.set_up();
        register(0);
        assert_eq!(helper::shutdown(), Ok(()));
        assert_eq!(told.recv_timeout(SOON), Ok(Ok(())));
    });
}
