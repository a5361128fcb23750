//! A disk that holds the event loop itself, or fails: what the library says, and shows, then. The
//! disk is in memory, and the test says when a sync returns.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{mpsc, Arc, Mutex};
use std::time::Instant;

use harness::cluster::{Node, Shard};
use harness::library;
use harness::lines::{with_lines, LINES};
use harness::wait::eventually;
use harness::SOON;
use mako_raft::runtime::{NoAnswer, NotRestored};
use mako_raft::shard::report::{Report, Role};
use mako_raft::storage::disk::simulated::SimulatedFiles;
use mako_raft::{config, helper};

/// The disk is in memory.
const SEGMENT_BYTES: u64 = 1 << 20;

/// A shard of one process, which leads.
fn lead(files: &SimulatedFiles) -> Node {
    let shard = Shard { disk: Some("/data".into()), ..Shard::new(1, 1) };
    let node = Node::start_on(files.clone(), SEGMENT_BYTES, shard.config(0));
    node.wait_gained();
    node
}

/// What the status endpoint would say, with the names of a file.
fn report(node: &Node) -> Report {
    let shard = library::Shard::new(1, "");
    let configuration = config::load(&shard.arguments(), &|_| None).unwrap();
    helper::status::report_of_runtime(&node.runtime, &configuration)
}

#[test]
fn a_write_that_holds_the_event_loop_is_shown_while_it_lasts_and_said_when_it_is_over() {
    with_lines(|| {
        let files = SimulatedFiles::new();
        let node = lead(&files);
        let (release, released) = mpsc::channel::<()>();
        let (holding, released) = (Arc::new(AtomicBool::new(false)), Mutex::new(released));
        let is_held = holding.clone();
        files.before_sync(move || {
            let by_the_loop = std::thread::current().name() == Some("mako-raft-loop");
            if by_the_loop && !holding.swap(true, Ordering::SeqCst) {
                released.lock().unwrap().recv_timeout(2 * SOON).expect("the test lets it go");
            }
        });
        // One log at a time, until the disk has shown that it is quick and the loop writes by
        // itself.
        let port = node.port(0);
        let deadline = Instant::now() + SOON;
        while !is_held.load(Ordering::SeqCst) {
            assert!(Instant::now() < deadline, "the loop has not written by itself");
            if port.outstanding() == 0 {
                port.submit(b"log").unwrap();
            }
            std::thread::yield_now();
        }
        let shown = report(&node);
        let reason = shown.reason.unwrap();
        assert!(reason.starts_with("the event loop does not answer; check for a blocked disk"));
        assert_eq!(shown.partitions[0].outstanding, 1, "what needs no answer is shown");
        assert_eq!(node.runtime.restore_alone(), Err(NotRestored::NoAnswer(NoAnswer::Late)));
        release.send(()).unwrap();
        let line = LINES.wait(log::Level::Warn, "a write took ", 1).remove(0);
        let took_ms: u64 =
            line.split_whitespace().find_map(|word| word.parse().ok()).expect("a figure");
        assert!(took_ms >= 5_000 && line.contains("check the disk of raft.data_dir"), "{line}");
        port.wait_idle();
        let shown = report(&node);
        assert!(shown.live && shown.replica.is_some_and(|it| it.role == Role::Leader));
        node.kill();
    });
}

#[test]
fn a_sync_that_fails_is_shown_as_what_stopped_the_replica() {
    with_lines(|| {
        let files = SimulatedFiles::new();
        let node = lead(&files);
        let first = files.paths().into_iter().find(|it| it.ends_with("segment-0000000001.log"));
        files.fail_sync_of(&first.unwrap());
        let port = node.port(0);
        let ticket = port.submit(b"log").unwrap();
        port.wait_settled(ticket, Instant::now() + SOON);
        let reason = node.runtime.failure().expect("the log was not delivered");
        assert!(reason.contains("durable log: sync"), "{reason}");
        assert_eq!(report(&node).reason, Some(format!("stopped itself: {reason}")));
        node.kill();
    });
}

#[test]
fn a_forced_cluster_is_reported_as_done_only_once_it_is_on_disk() {
    let shard = Shard { disk: Some("/data".into()), ..Shard::new(2, 1) };
    let files = [SimulatedFiles::new(), SimulatedFiles::new()];
    let [leader, survivor] =
        [0, 1].map(|at| Node::start_on(files[at].clone(), SEGMENT_BYTES, shard.config(at as _)));
    leader.wait_gained();
    leader.kill();
    let has_lost_majority = || survivor.runtime.ask(|replica| replica.could_restore_alone());
    eventually(|| has_lost_majority().expect("it answers"));
    let first = files[1].paths().into_iter().find(|it| it.ends_with("segment-0000000001.log"));
    files[1].fail_sync_of(&first.unwrap());
    let answer = survivor.runtime.restore_alone();
    assert_matches!(answer, Err(NotRestored::NoAnswer(_)));
    survivor.kill();
}
