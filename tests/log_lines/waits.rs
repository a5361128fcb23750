//! Whatever waits says for what, shows it on the status endpoint, and says when it goes on.

use std::net::TcpStream;
use std::sync::{mpsc, Mutex};

use harness::library::{shut_down_after_a_loss, start_and_lead, Shard, SHOWS_STATUS, STATUS_PORT};
use harness::lines::{assert_shows, with_lines, LINES};
use harness::SOON;
use mako_raft::helper::{self, CallbackRole, HelperError};
use mako_raft::shard::report::Report;

#[test]
fn a_partition_without_a_callback_waits_and_says_so() {
    with_lines(|| {
        let shard = Shard::new(2, "");
        shard.set_up();
        start_and_lead();
        helper::submit(b"log", 1).unwrap();
        let lines = LINES.wait(log::Level::Warn, "no callback is registered", 1);
        assert!(lines[0].contains("partition 1") && lines[0].contains("slot 1"), "{}", lines[0]);
        assert_eq!(helper::outstanding(1), Some(1), "it waits");
        helper::register_log(CallbackRole::Follower, 1, Box::new(|_| 0)).unwrap();
        assert_eq!(helper::wait_for_submit(1), Ok(()));
        assert_eq!(helper::counters(1).unwrap().delivered_own, 1);
        LINES.wait(
            log::Level::Info,
            "partition 1: a callback is registered; delivery resumes at slot 1",
            1,
        );
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

/// Registers a leader callback of partition 0 that reports its first call and stays in it until it
/// is released.
fn block_first_callback() -> (mpsc::Receiver<()>, mpsc::Sender<()>) {
    let (entered, enters) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let block = move |call: helper::LogCall<'_>| {
        if call.slot == 1 {
            entered.send(()).expect("the test listens");
            released.lock().unwrap().recv_timeout(2 * SOON).expect("the test releases it");
        }
        0
    };
    helper::register_log(CallbackRole::Leader, 0, Box::new(block)).unwrap();
    (enters, release)
}

#[test]
fn a_callback_that_does_not_return_holds_its_leader_at_the_bound_and_each_wait_is_logged() {
    with_lines(|| {
        let raft = format!(
            "{SHOWS_STATUS}, log_memory_bytes: 1 MiB, fragment_bytes: 64 KiB, queue_bytes: 64 KiB"
        );
        let shard = Shard::new(2, &raft);
        shard.set_up();
        let (_enters, release) = block_first_callback();
        helper::register_log(CallbackRole::Leader, 1, Box::new(|_| 0)).unwrap();
        start_and_lead();
        std::thread::scope(|scope| {
            // More than the queue and the log in memory take together.
            let submitter = scope
                .spawn(|| (0..40).for_each(|_| assert!(helper::submit(&[7; 60_000], 0).is_ok())));
            let waits = LINES.wait(log::Level::Warn, "partition 0: 1 submitter(s) wait", 1);
            assert!(waits[0].contains("waits for its callbacks"), "{}", waits[0]);
            LINES.wait(
                log::Level::Warn,
                "the callbacks are 1048576 bytes behind the log (raft.log_memory_bytes)",
                1,
            );
            LINES.wait(
                log::Level::Warn,
                "partition 0: the callback of slot 1 has been running for 1",
                1,
            );
            let shown = shard.status();
            assert_eq!(shown.replica.unwrap().waits_for.to_string(), "its callbacks");
            let waits =
                shown.partitions.iter().map(|it| (it.waiting_submitters, it.callback_in_slot));
            assert_eq!(Vec::from_iter(waits), [(1, Some(1)), (0, None)]);
            release.send(()).unwrap();
            submitter.join().unwrap();
        });
        helper::wait_for_submit(0).unwrap();
        LINES.wait(log::Level::Info, "no longer waiting for its callbacks, after", 1);
        LINES.wait(log::Level::Info, "partition 0: a callback has returned after 1", 1);
        LINES.wait(log::Level::Info, "partition 0: submitters resumed after", 1);
        assert_eq!(shard.status().replica.unwrap().waits_for.to_string(), "nothing");
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn a_drain_and_a_shutdown_that_wait_say_and_show_for_what() {
    with_lines(|| {
        // The drain lasts until the test has looked at it.
        let shard = Shard::new(2, &format!("{SHOWS_STATUS}, drain_ms: 3000"));
        shard.set_up();
        let (enters, release) = block_first_callback();
        start_and_lead();
        helper::submit(b"log", 0).unwrap();
        enters.recv_timeout(SOON).expect("the callback");
        let is_leaving = |it: &Report| it.replica.as_ref().unwrap().shutting_down;
        let held_up =
            |it: &Report| (it.partitions[0].outstanding, it.partitions[0].callback_in_slot);
        let shown = shard.status();
        assert_eq!((is_leaving(&shown), held_up(&shown)), (false, (1, Some(1))));
        std::thread::scope(|scope| {
            let ending = scope.spawn(helper::shutdown);
            LINES.wait(log::Level::Info, "drain: waiting for 1 accepted logs, at most 3s", 1);
            // The line is written before the event loop learns of the drain.
            let mut statuses = std::iter::repeat_with(|| shard.status());
            assert_eq!(held_up(&statuses.find(is_leaving).unwrap()), (1, Some(1)));
            LINES.wait(log::Level::Warn, "drain: 1 accepted logs are not delivered after 2.5s", 1);
            let lines = LINES.wait(log::Level::Warn, "shutdown: waiting at most", 1);
            assert!(lines[0].contains("the callback of partition 0, slot 1"), "{}", lines[0]);
            let shown = shard.status();
            assert_eq!(shown.reason.as_deref(), Some("shutting down"));
            assert_eq!(held_up(&shown), (1, Some(1)));
            // Whoever asks now is told that it ends, and whoever looks sees its numbers.
            let calls = [
                helper::set_preferred_leader(0),
                helper::upgrade_to_leader(),
                helper::restore_alone(),
                helper::microbench(),
            ];
            assert_eq!(calls, [const { Err(HelperError::ShutDown) }; 4]);
            helper::worker_info_stats(1);
            LINES.wait(
                log::Level::Info,
                "partition 0: role stopped, term 0, leader unknown, submitted 1",
                1,
            );
            release.send(()).unwrap();
            assert_eq!(ending.join().unwrap(), Ok(()));
        });
        LINES.wait(log::Level::Info, "shut down", 1);
        assert!(
            TcpStream::connect((shard.host.as_str(), STATUS_PORT)).is_err(),
            "the endpoint is closed"
        );
    });
}

#[test]
fn an_election_callback_is_answered_while_setup2_still_opens_the_status_endpoint() {
    with_lines(|| {
        let shard = Shard::new(2, SHOWS_STATUS);
        shard.set_up();
        let (answer, answered) = mpsc::channel();
        let ask = move |_| {
            helper::worker_info_stats(1);
            answer
                .send([helper::set_preferred_leader(1), helper::upgrade_to_leader()])
                .expect("the test listens");
        };
        helper::register_election(Some(Box::new(ask))).unwrap();
        let release = LINES.hold("status: http://");
        std::thread::scope(|scope| {
            let starting = scope.spawn(|| helper::setup2(0, 0));
            assert_eq!(answered.recv_timeout(SOON), Ok([Ok(()), Ok(())]));
            assert_eq!(LINES.now(log::Level::Info, "partition 0: role leader").len(), 1);
            assert!(!starting.is_finished());
            drop(release);
            assert_eq!(starting.join().unwrap(), Ok(()));
        });
        assert_eq!(helper::shutdown(), Ok(()));
    });
}

#[test]
fn a_replica_that_stopped_itself_says_and_shows_why() {
    with_lines(|| {
        let shard = Shard::new(2, SHOWS_STATUS);
        shard.set_up();
        helper::register_log(CallbackRole::Leader, 0, Box::new(|_| panic!("as the test wants it")))
            .unwrap();
        start_and_lead();
        helper::submit(b"log", 0).unwrap();
        let line = LINES
            .wait(
                log::Level::Error,
                "this replica stops and acknowledges nothing until it is restarted",
                1,
            )
            .remove(0);
        let reason = line.split_once("until it is restarted: ").expect("a reason").1.to_owned();
        assert_shows(&reason, &["partition 0", "slot 1", "as the test wants it"]);
        assert_eq!(shard.status().reason, Some(format!("stopped itself: {reason}")));
        shut_down_after_a_loss();
        assert_eq!(helper::counters(0).map(|counters| counters.lost), Ok(1));
    });
}
