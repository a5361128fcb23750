//! Drains: which of the accepted logs are decided before the end, and how long that may take.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use harness::cluster::{numbered, run, Node, Shard};
use harness::SOON;
use mako_raft::helper::host::Callbacks;
use mako_raft::replica::Timing;
use mako_raft::runtime::{Refusal, Waited};

#[test]
fn a_drain_waits_until_everything_accepted_is_delivered() {
    let shard = Shard::new(3, 2);
    let nodes = shard.start_all();
    nodes[0].wait_gained();
    (0..2000).for_each(|n| assert!(nodes[0].submit(n % 2, &numbered(n % 2, n)) > 0));
    nodes[0].runtime.drain();
    assert_eq!((nodes[0].port(0).outstanding(), nodes[0].port(1).outstanding()), (0, 0));
    nodes[0].runtime.shutdown().unwrap();
    assert_eq!(nodes[0].port(0).counters().lost, 0);
    assert_eq!(nodes[0].witness.codes(), [1], "no announcement from the drain's start on");
    nodes.into_iter().skip(1).for_each(Node::end);
}

#[test]
fn without_a_quorum_the_queue_fills_to_its_bound_and_a_drain_reports_the_rest_as_lost() {
    let mut shard = Shard::new(3, 1);
    shard.adjust = |config| {
        config.queue_bytes = 100_000;
        config.submit_wait = Duration::from_millis(50);
        config.drain_wait = Duration::from_millis(300);
    };
    let node = shard.start(0);
    let mut accepted = 0;
    let refusal = loop {
        match node.port(0).submit(&[1; 995]) {
            Ok(_) => accepted += 1,
            Err(refusal) => break refusal,
        }
        assert!(accepted <= 100, "beyond the bound");
    };
    assert_eq!(accepted, 100);
    assert_eq!(
        refusal,
        Refusal::QueueFull { waited_ms: 50, queued_bytes: 100_000, queue_bytes: 100_000 }
    );
    node.runtime.drain();
    assert_eq!(node.port(0).submit(b"late"), Err(Refusal::Stopped));
    node.runtime.shutdown().unwrap();
    let counters = node.port(0).counters();
    assert_eq!(
        (counters.accepted, counters.lost, counters.outstanding, counters.refused),
        (100, 100, 0, 2)
    );
    let lost: u64 = node.witness.outcomes(0).iter().map(|&(_, count, _)| count).sum();
    assert_eq!(lost, 100);
}

/// As at exit(), where the host shuts down in a destructor, or only ends later.
#[test]
fn accepted_logs_reach_the_others_after_callbacks_have_ended() {
    let nodes = Shard::new(3, 1).start_all();
    nodes[0].wait_gained();
    (0..5000).for_each(|n| assert!(nodes[0].submit(0, &numbered(0, n)) > 0));
    nodes[0].runtime.end_callbacks(SOON);
    assert_eq!(nodes[0].port(0).submit(b"late"), Err(Refusal::Stopped));
    let calls = || nodes[0].witness.delivered(0);
    let before = calls();
    nodes[0].runtime.drain();
    nodes[0].runtime.shutdown().unwrap();
    nodes[1].witness.wait_delivered(0, 5000);
    assert_eq!(calls(), before, "no callback began");
    nodes.into_iter().skip(1).for_each(Node::end);
}

/// The host's other destructors wait for it.
#[test]
fn when_callbacks_have_ended_and_the_others_are_gone_a_drain_ends_at_once() {
    let mut shard = Shard::new(3, 1);
    shard.adjust = |config| config.drain_wait = SOON;
    let mut nodes = shard.start_all();
    nodes[0].wait_gained();
    nodes.drain(1..).for_each(|node| node.kill());
    assert!(nodes[0].submit(0, b"reaches nobody") > 0);
    nodes[0].runtime.end_callbacks(SOON);
    let began = Instant::now();
    nodes[0].runtime.drain();
    assert!(began.elapsed() < SOON / 2, "{:?}", began.elapsed());
    nodes.remove(0).runtime.shutdown().unwrap();
}

#[test]
fn a_drain_waits_for_an_election_callback_that_is_running() {
    let mut shard = Shard::new(1, 1);
    shard.adjust = |config| config.drain_wait = SOON;
    let callbacks = Callbacks::default();
    let (begin, begun) = mpsc::channel();
    let (release, released) = mpsc::channel();
    callbacks.election.register(Some(Box::new(move |code| {
        begin.send(code).expect("the test listens");
        released.recv().expect("the test lets go of it");
    })));
    let runtime = run(shard.config(0), &callbacks);
    assert_eq!(begun.recv_timeout(SOON), Ok(1));
    let (over, drained) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            runtime.drain();
            over.send(()).expect("the test listens");
        });
        // A drain that does not wait for it is over at once.
        assert!(
            drained.recv_timeout(Duration::from_millis(500)).is_err(),
            "a callback was running that had begun before"
        );
        release.send(()).unwrap();
        assert_eq!(drained.recv_timeout(SOON), Ok(()));
    });
    runtime.shutdown().unwrap();
}

/// The host is told of the last log's fate after its delivery is known, and that takes a while
/// here.
#[test]
fn a_drain_ends_when_the_last_callback_has_returned_and_not_at_the_next_tick() {
    let mut shard = Shard::new(1, 1);
    shard.adjust = |config| {
        config.busy_poll = Duration::from_secs(60);
        config.timing =
            Timing { tick_ms: 4_000, heartbeat_ms: 4_000, election_ms: 12_000, ..config.timing };
    };
    let node = shard.start(0);
    node.wait_gained();
    for n in 0..20 {
        node.submit(0, &numbered(0, n));
        assert_eq!(node.port(0).wait_idle(), Waited::Settled);
    }
    node.callbacks
        .outcome
        .register(Some(Box::new(|_, _, _, _| std::thread::sleep(Duration::from_millis(100)))));
    node.submit(0, b"the last one");
    let begun = Instant::now();
    node.runtime.drain();
    assert!(begun.elapsed() < Duration::from_secs(2), "{:?}", begun.elapsed());
    node.runtime.shutdown().unwrap();
}
