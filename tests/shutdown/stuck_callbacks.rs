//! Callbacks that never return: shutdown ends all the same, says so, and nothing can be set up
//! after it. The process is of no use afterwards, so each test has one.

use std::assert_matches;
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use harness::child::in_a_process;
use harness::cluster;
use harness::library::{Shard, PORT};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError, Outcome};
use mako_raft::runtime::Refusal;

/// While it lives, the leader callback of partition 0 is in its first log.
struct Stuck {
    shard: Shard,
    _release: mpsc::Sender<()>,
}

/// `raft` is the content of that section.
fn in_a_callback(raft: &str) -> Stuck {
    let shard = Shard::new(2, raft);
    shard.set_up();
    let (entered, enters) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let stuck = move |_: helper::LogCall<'_>| {
        entered.send(()).expect("the test listens");
        // Nothing is ever sent: it ends with the test.
        let _ = released.recv();
        0
    };
    helper::register_log(CallbackRole::Leader, 0, Box::new(stuck)).unwrap();
    helper::setup2(0, 0).unwrap();
    helper::submit(b"log", 0).unwrap();
    enters.recv_timeout(SOON).expect("the callback is called");
    Stuck { shard, _release: release }
}

#[test]
fn the_ten_seconds_of_shutdown_begin_with_it_and_contain_the_drain() {
    in_a_process(|_| {
        let stuck = in_a_callback("");

        let began = Instant::now();
        assert_matches!(helper::shutdown(), Err(HelperError::Unfinished(_)));
        let took = began.elapsed();
        assert!((Duration::from_secs(10)..Duration::from_secs(13)).contains(&took), "{took:?}");
        assert_matches!(
            helper::setup(&stuck.shard.arguments()),
            Err(HelperError::Order(_)),
            "a later setup is refused"
        );
        assert_matches!(helper::shutdown(), Err(HelperError::Unfinished(_)), "and again, at once");
        assert_eq!(helper::submit(b"late", 0), Err(HelperError::ShutDown));
        drop(TcpListener::bind((stuck.shard.host.as_str(), PORT)).expect("the port is free"));
    });
}

#[test]
fn a_callback_that_does_not_return_makes_shutdown_fail_after_ten_seconds() {
    in_a_process(|_| {
        let (tell, outcomes) = mpsc::channel();
        helper::register_outcome(Some(Box::new(move |partition, first, count, outcome| {
            tell.send((partition, first, count, outcome)).expect("the test listens");
        })))
        .unwrap();
        // What a callback of the same partition owns: the apply worker has it too.
        let (owned, destroyed) = mpsc::channel::<()>();
        let owner = move |_: helper::LogCall<'_>| {
            let _owned = &owned;
            0
        };
        helper::register_log(CallbackRole::Follower, 0, Box::new(owner)).unwrap();
        let stuck = in_a_callback("drain_ms: 100");
        // The other partition's apply worker ends. It has called one of these, and not looked at the other.
        let owner = || {
            let (owned, destroyed) = mpsc::channel::<()>();
            let callback = move |_: helper::LogCall<'_>| {
                let _owned = &owned;
                0
            };
            (Box::new(callback), destroyed)
        };
        let ((called, called_destroyed), (waiting, waiting_destroyed)) = (owner(), owner());
        helper::register_log(CallbackRole::Leader, 1, called).unwrap();
        helper::submit(b"log", 1).unwrap();
        helper::wait_for_submit(1).unwrap();
        assert_eq!(outcomes.recv_timeout(SOON), Ok((1, 1, 1, Outcome::Delivered)));
        helper::register_log(CallbackRole::Follower, 1, waiting).unwrap();

        let began = Instant::now();
        let left = match helper::shutdown() {
            Err(HelperError::Unfinished(left)) => left,
            other => panic!("{other:?}"),
        };
        assert!((10..15).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        assert!(left.contains("partition 0") && left.contains("slot 1"), "{left}");
        assert_matches!(helper::setup(&stuck.shard.arguments()), Err(HelperError::Order(_)));
        assert_eq!(helper::shutdown(), Err(HelperError::Unfinished(left)), "again, and at once");
        assert_eq!(helper::submit(b"late", 0), Err(HelperError::ShutDown));
        drop(TcpListener::bind((stuck.shard.host.as_str(), PORT)).expect("the port is free"));

        assert_eq!(
            called_destroyed.try_recv(),
            Err(mpsc::TryRecvError::Disconnected),
            "as in any shutdown"
        );
        assert_eq!(
            waiting_destroyed.try_recv(),
            Err(mpsc::TryRecvError::Empty),
            "no thread had taken it up"
        );
        assert!(
            outcomes.try_recv().is_err() && destroyed.try_recv() == Err(mpsc::TryRecvError::Empty)
        );
        drop(stuck);
        assert_eq!(
            outcomes.recv_timeout(SOON),
            Ok((0, 1, 1, Outcome::Delivered)),
            "it has returned, late"
        );
        assert_eq!(
            destroyed.recv_timeout(SOON),
            Err(mpsc::RecvTimeoutError::Disconnected),
            "and its thread has ended"
        );
        assert_eq!(waiting_destroyed.try_recv(), Err(mpsc::TryRecvError::Empty));
    });
}

#[test]
fn shutdown_reports_a_callback_that_does_not_return_and_ends_the_others() {
    let shard = cluster::Shard::new(1, 2);
    let node = shard.start(0);
    node.wait_gained();
    let (enters, release) = node.block(1);
    node.submit(1, b"stuck");
    enters.recv_timeout(SOON).unwrap();
    let unfinished = node
        .runtime
        .shutdown_within(Duration::from_millis(300))
        .expect_err("a callback is still running");
    assert_eq!(unfinished.threads, ["mako-raft-p1: the callback of partition 1, slot 1"]);
    assert_eq!(node.port(0).submit(b"late"), Err(Refusal::Stopped));
    drop(release);
    node.witness.wait_delivered(1, 1);
}
