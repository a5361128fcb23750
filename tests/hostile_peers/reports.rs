//! What peers say of themselves: what they have, what they wish, and why they leave. Not all that
//! looks like a lie is one.

use harness::replicas::P0;
use mako_raft::ids::{LogIndex, ProcessId, RunId};
use mako_raft::replica::control::Preference;
use mako_raft::replica::message::{PeerMessage, Report, Standing};
use mako_raft::replica::payload::Origin;
use raft::eraftpb::{Message, MessageType};

use super::bench::{id, lineage, member, run_of, Bench, FORMATION, LIAR, ME, OTHER};

/// Only the leader of a later term has delivered more, and may say so before its first heartbeat
/// arrives. So this need be no lie, and if it is one, it does nothing.
#[test]
fn a_report_beyond_its_log_is_nothing_to_a_leader() {
    let mut bench = Bench::leader(false, 3);
    let beyond = Report {
        delivered: LogIndex(u64::MAX),
        droppable: LogIndex(u64::MAX),
        ..Report::default()
    };
    for peer in [LIAR, OTHER] {
        bench.receive(peer, PeerMessage::Report(beyond));
    }
    bench.tick();
    assert!(bench.host.notices.is_empty(), "{:?}", bench.host.notices);
    assert_eq!(bench.host.replica.status().droppable, LogIndex(0));
    let mut follower = Bench::follower(false, 3);
    follower.receive(LIAR, PeerMessage::Report(beyond));
    (0..100).for_each(|_| follower.tick());
}

#[test]
fn a_wish_in_the_name_of_another_run_is_refused() {
    for origin in [Origin { process: ME, run: run_of(ME) }, Origin { process: LIAR, run: RunId(5) }]
    {
        let mut bench = Bench::leader(false, 3);
        let wish = Preference { origin, number: u64::MAX, preferred: Some(ProcessId(9_999)) };
        bench.receive(LIAR, PeerMessage::Prefer(wish));
        bench.assert_refused("in the name of another incarnation");
    }
    let mut bench = Bench::leader(false, 3);
    let origin = Origin { process: LIAR, run: run_of(LIAR) };
    let wish = Preference { origin, number: u64::MAX, preferred: Some(ProcessId(9_999)) };
    bench.receive(LIAR, PeerMessage::Prefer(wish));
    (0..20).for_each(|_| bench.tick());
    assert_eq!(bench.role(), "leader");
}

#[test]
fn a_reason_that_would_flood_the_operators_log_is_refused() {
    let mut bench = Bench::follower(false, 3);
    bench.receive(
        LIAR,
        PeerMessage::State(
            1,
            mako_raft::types::host_state::StateMessage::Refused("x".repeat(1 << 20)),
        ),
    );
    bench.assert_refused("a reason that is too long");
    assert_eq!(bench.role(), "follower");
}

/// Not a lie: the acknowledgement was lost with a connection, and the report came. What the leader
/// dropped on its word alone Raft would still have to send.
#[test]
fn entries_that_a_member_reports_as_delivered_are_kept_until_it_has_acknowledged_them() {
    let mut bench = Bench::leader(false, 5);
    let last = bench.host.replica.status().last.0;
    let term = bench.term();
    let acknowledgement = || Message { term, index: last, ..Message::default() };
    bench.raft(LIAR, MessageType::MsgAppendResponse, acknowledgement());
    for peer in [LIAR, OTHER] {
        let report = Report { delivered: LogIndex(last), ..Report::default() };
        bench.receive(peer, PeerMessage::Report(report));
    }
    bench.tick();
    assert_eq!(bench.host.replica.status().droppable, LogIndex(0));
    bench.raft(OTHER, MessageType::MsgAppendResponse, acknowledgement());
    bench.tick();
    assert_eq!(bench.host.replica.status().droppable, LogIndex(last));
}

/// No lie either: the leader was admitted in an entry that this member has not applied. The
/// leader's own word counts.
#[test]
fn a_leader_whose_admission_was_not_applied_yet_is_believed() {
    let mut bench = Bench::follower(false, 5);
    let later = id(9);
    let standing = Standing { member: Some((lineage(), later)), ..Standing::default() };
    bench.receive(OTHER, PeerMessage::Standing(standing));
    let mut heartbeat = Message { from: later.get(), to: 1, term: 2, ..Message::default() };
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    bench.receive(OTHER, PeerMessage::Raft(FORMATION, Box::new(heartbeat)));
    bench.receive(
        OTHER,
        PeerMessage::Report(Report { droppable: LogIndex(3), ..Report::default() }),
    );
    let status = bench.host.replica.status();
    assert_eq!((status.leader, status.droppable), (Some(OTHER), LogIndex(3)));
}

/// A leader whose follower has acknowledged an entry, the fifth, that is not on the leader's own
/// disk yet, when another run of the follower connects.
fn leader_whose_follower_restarted() -> Bench {
    let mut bench = Bench::leader(true, 2);
    let term = bench.term();
    let answer = |index| Message { term, index, ..Message::default() };
    bench.raft(LIAR, MessageType::MsgAppendResponse, answer(4));
    bench.host.submit(P0, &[b"log"]);
    bench.pass();
    bench.raft(LIAR, MessageType::MsgAppendResponse, answer(5));
    assert_eq!(
        (bench.host.replica.status().last, bench.host.replica.status().commit),
        (LogIndex(5), LogIndex(4))
    );
    bench.host.replica.peer_down(LIAR);
    bench.host.replica.peer_up(LIAR, RunId(999));
    let standing = Standing { member: Some((lineage(), member(LIAR).id)), ..Standing::default() };
    bench.receive(LIAR, PeerMessage::Standing(standing));
    bench.persist();
    bench
}

#[test]
fn acknowledgements_of_a_followers_former_run_do_not_count_before_it_repeats_them() {
    let mut bench = leader_whose_follower_restarted();
    assert_eq!(
        bench.host.replica.status().commit,
        LogIndex(4),
        "only this leader is known to have the fifth"
    );
    let answer = Message { term: bench.term(), index: 5, ..Message::default() };
    bench.raft(LIAR, MessageType::MsgAppendResponse, answer);
    assert_eq!(bench.host.replica.status().commit, LogIndex(5));
    assert!(bench.host.notices.is_empty(), "{:?}", bench.host.notices);
}

#[test]
fn a_follower_on_an_older_copy_of_its_directory_is_told_and_sent_what_it_lacks() {
    let mut bench = leader_whose_follower_restarted();
    bench.sent.clear();
    let term = bench.term();
    bench.raft(LIAR, MessageType::MsgHeartbeatResponse, Message { term, ..Message::default() });
    assert_eq!(
        bench.sent_to_liar(MessageType::MsgAppend).unwrap().index,
        5,
        "from behind what it had acknowledged"
    );
    bench.sent.clear();
    let rejection =
        Message { term, index: 5, reject: true, reject_hint: 2, log_term: 1, ..Message::default() };
    bench.raft(LIAR, MessageType::MsgAppendResponse, rejection);
    assert!(
        bench.host.notices[0]
            .1
            .contains("acknowledged entries up to 5 but restarted with entries up to 2"),
        "{:?}",
        bench.host.notices
    );
    assert_eq!(bench.sent_to_liar(MessageType::MsgAppend).unwrap().index, 2);
    let heartbeat = bench.sent_to_liar(MessageType::MsgHeartbeat).unwrap();
    assert_eq!(
        heartbeat.commit,
        u64::MAX,
        "more than any log has: its own operator is told, and nothing is committed there"
    );
    assert_eq!(bench.host.replica.status().commit, LogIndex(4));
    bench.raft(
        LIAR,
        MessageType::MsgAppendResponse,
        Message { term, index: 5, ..Message::default() },
    );
    assert_eq!(bench.host.replica.status().commit, LogIndex(5));
}
