//! A survivor that its operator lets go on alone: the answer says what was done, and nothing else
//! was.

use std::assert_matches;
use std::sync::{mpsc, Arc};
use std::time::{Duration, Instant};

use harness::child::in_a_process;
use harness::cluster::{Node, Shard};
use harness::lines::LINES;
use harness::replicas::Cluster;
use harness::wait::eventually;
use harness::SOON;
use mako_raft::ids::ProcessId;
use mako_raft::replica::message::PeerMessage;
use mako_raft::runtime::{NoAnswer, NotRestored, NotSought, Runtime};

/// A process whose leader and only companion is gone without a goodbye.
fn survivor() -> Node {
    let mut nodes = Shard::new(2, 1).start_all();
    nodes[0].wait_gained();
    nodes.remove(0).kill();
    nodes.remove(0)
}

/// The same, which runs `act` on the thread of its event loop when that says what it waits for.
/// Needs a process to itself.
fn survivor_that(act: impl FnOnce(&Runtime) + Send + 'static) -> Arc<Node> {
    LINES.begin();
    let mut nodes = Shard::new(2, 1).start_all();
    nodes[0].wait_gained();
    let survivor = Arc::new(nodes.remove(1));
    let node = survivor.clone();
    LINES.at_line("no leader: waiting for a majority of the members", move || {
        assert_eq!(std::thread::current().name(), Some("mako-raft-loop"));
        act(&node.runtime);
    });
    nodes.remove(0).kill();
    survivor
}

/// Once the survivor has noticed that it is one, and its replicas have nothing else to do.
fn restore_alone(survivor: &Node) {
    eventually(|| {
        let restored = survivor.runtime.restore_alone();
        restored.inspect_err(|why| assert_matches!(why, NotRestored::Refused(_)))
    });
}

/// The generation, and whether this run let it go on alone.
fn standing(survivor: &Node) -> (u64, bool) {
    let status = &survivor.runtime.status().expect("an answer")[0].1;
    (status.lineage.map_or(0, |(number, _)| number.into()), status.restored)
}

#[test]
fn an_act_that_was_not_answered_is_not_carried_out_later() {
    in_a_process(|_| {
        let (held, holds) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let survivor = survivor_that(move |_| {
            held.send(()).expect("the test listens");
            // Ends when the test lets go of the sender.
            let _ = released.recv_timeout(2 * SOON);
        });
        holds.recv_timeout(SOON).expect("the survivor says what it waits for");
        let late = survivor.runtime.restore_alone();
        assert_eq!(late, Err(NotRestored::NoAnswer(NoAnswer::Late)));
        let late = survivor.runtime.seek_leadership();
        assert_eq!(late, Err(NotSought::NoAnswer(NoAnswer::Late)));
        drop(release);
        // It is answered after what was asked before it.
        assert_eq!(standing(&survivor), (1, false), "it was to be as if nobody had asked");
        restore_alone(&survivor);
        assert_eq!(standing(&survivor), (2, true));
        survivor.wait_gained();
        survivor.kill();
    });
}

#[test]
fn a_survivor_goes_on_once_and_to_ask_again_changes_nothing() {
    let survivor = survivor();
    restore_alone(&survivor);
    assert_eq!(standing(&survivor), (2, true));
    assert_eq!(survivor.runtime.restore_alone(), Ok(()), "done already");
    survivor.wait_gained();
    assert_eq!(survivor.runtime.restore_alone(), Ok(()), "and led by now");
    assert_eq!(standing(&survivor), (2, true));
    survivor.kill();
}

#[test]
fn a_question_on_the_loops_own_thread_is_refused_at_once() {
    in_a_process(|_| {
        let (tell, told) = mpsc::channel();
        let survivor = survivor_that(move |runtime| {
            let began = Instant::now();
            let restored = runtime.restore_alone();
            let answers = (restored, runtime.status().err(), runtime.seek_leadership());
            tell.send((answers, began.elapsed())).expect("the test listens");
        });
        let ((restored, status, sought), took) =
            told.recv_timeout(SOON).expect("the survivor says what it waits for");
        assert_eq!(restored, Err(NotRestored::NoAnswer(NoAnswer::Itself)));
        assert_eq!(status, Some(NoAnswer::Itself));
        assert_eq!(sought, Ok(()), "that needs no answer");
        assert!(took < Duration::from_secs(4), "the loop stood still for {took:?}");
        assert_eq!(standing(&survivor), (1, false));
        survivor.kill();
    });
}

#[test]
fn a_replica_that_has_just_formed_does_not_go_on_alone_while_the_others_are_about_to_join() {
    let mut cluster = Cluster::new();
    (0..3).for_each(|process| cluster.start(process));
    // What would make the others members is on its way for as long as this takes.
    let makes_a_member = |message: &PeerMessage| match message {
        PeerMessage::Welcome(..) => true,
        PeerMessage::Standing(standing) => standing.member.is_some(),
        _ => false,
    };
    let is_member =
        |cluster: &Cluster, process: u16| cluster.hosts[&process].replica.status().member.is_some();
    for _ in 0..1_000 {
        if is_member(&cluster, 0) {
            break;
        }
        cluster.tick_all();
        while let Some((from, to, message)) = cluster.next_message() {
            if !makes_a_member(&message) {
                cluster.host(to).replica.receive(ProcessId(from), message);
            }
        }
    }
    assert_eq!([0, 1, 2].map(|process| is_member(&cluster, process)), [true, false, false]);
    let refused = cluster.host(0).replica.restore_alone().unwrap_err();
    assert!(refused.contains("wait for the first election"), "{refused}");
    cluster.kill(1);
    cluster.kill(2);
    cluster.run_ms(1_500);
    assert_eq!(cluster.host(0).replica.restore_alone(), Ok(()), "they are gone");
}
