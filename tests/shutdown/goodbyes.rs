//! What the goodbye of some processes means for those that stay: nobody waits for what can't come
//! any more.

use std::time::{Duration, Instant};

use harness::cluster::{Node, Shard};
use harness::wait::wait_for;
use harness::SOON;
use mako_raft::runtime::{Refusal, RuntimeConfig};

/// Long, so that a drain that waits for it shows.
const DRAIN_WAIT: Duration = Duration::from_secs(20);

/// A shard of three with one log delivered everywhere: all of them are members.
fn three(adjust: fn(&mut RuntimeConfig)) -> Vec<Node> {
    let shard = Shard { adjust, ..Shard::new(3, 1) };
    let nodes = shard.start_all();
    nodes[0].wait_gained();
    nodes[0].submit(0, b"first");
    nodes.iter().for_each(|node| drop(node.witness.wait_delivered(0, 1)));
    nodes
}

#[test]
fn a_process_that_said_goodbye_acknowledges_and_delivers_until_shutdown_and_accepts_nothing() {
    let nodes = three(|config| config.drain_wait = DRAIN_WAIT);
    nodes[1..].iter().for_each(|node| node.runtime.drain());
    assert_eq!(nodes[1].port(0).submit(b"no"), Err(Refusal::Stopped));
    // Both others said goodbye: without their acknowledgements none of these would be committed.
    (0..100u8).for_each(|n| assert!(nodes[0].port(0).submit(&[n]).is_ok()));
    for node in &nodes {
        let seen = node.witness.wait_delivered(0, 101);
        assert!(seen[1..].iter().map(|seen| seen.log[0]).eq(0..100));
    }
    nodes.iter().rev().for_each(|node| node.kill());
}

#[test]
fn a_quorum_lost_through_goodbyes_is_not_announced_and_the_drain_ends_at_once() {
    let nodes = three(|config| config.drain_wait = DRAIN_WAIT);
    for node in &nodes[1..] {
        node.runtime.drain();
        node.kill();
    }
    // Neither an election timeout later, nor when logs can't be committed any more.
    (0..10u8).for_each(|n| {
        assert!(nodes[0].port(0).submit(&[n]).is_ok(), "kept, since nobody else leads")
    });
    wait_for("it has no quorum", || nodes[0].runtime.status().unwrap()[0].1.role == "suspended");
    assert!(nodes[0].port(0).submit(b"suspended").is_ok());
    let began = Instant::now();
    nodes[0].runtime.drain();
    assert!(began.elapsed() < Duration::from_secs(3), "the drain took {:?}", began.elapsed());
    nodes[0].kill();
    let counters = nodes[0].port(0).counters();
    assert_eq!(
        (counters.accepted, counters.delivered_own, counters.lost, counters.outstanding),
        (12, 1, 11, 0)
    );
    assert_eq!(nodes[0].witness.codes(), [1], "no leadership was lost to anybody");
}

#[test]
fn a_process_that_said_goodbye_does_not_campaign_when_the_leader_is_gone() {
    let nodes = three(|config| config.drain_wait = DRAIN_WAIT);
    nodes[1..].iter().for_each(|node| node.runtime.drain());
    let terms = || {
        nodes[1..].iter().map(|node| node.runtime.status().unwrap()[0].1.term).collect::<Vec<_>>()
    };
    let before = terms();
    nodes[0].kill();
    // Four times the longest election timeout.
    std::thread::sleep(Duration::from_millis(2_400));
    assert_eq!(terms(), before);
    for node in &nodes[1..] {
        assert_eq!(node.runtime.status().unwrap()[0].1.role, "follower");
        assert!(node.witness.codes().is_empty());
        node.kill();
    }
}

#[test]
fn waiting_for_submissions_ends_with_a_drain_that_could_not_decide_them() {
    let nodes = three(|config| config.drain_wait = Duration::from_millis(300));
    nodes[1..].iter().for_each(|node| node.kill());
    nodes[0].port(0).submit(b"can't be committed").unwrap();
    std::thread::scope(|scope| {
        let before = scope.spawn(|| nodes[0].port(0).wait_idle());
        nodes[0].runtime.drain();
        let deadline = Instant::now() + SOON;
        while !before.is_finished() && Instant::now() < deadline {
            std::thread::yield_now();
        }
        let ended = before.is_finished();
        // Lets the waiting thread go before this one fails.
        nodes[0].kill();
        assert!(ended, "who waited before the drain waits for ever");
    });
    assert_eq!(nodes[0].port(0).counters().lost, 1);
}
