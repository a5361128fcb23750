//! Messages of Raft with values that no replica of ours sends. Each is refused where messages are
//! judged (`crates/replica/src/replica/node/validation.rs`), because raft-rs, or our own arithmetic, would panic on it.
//! The fuzz target `room` looks for more of them.

use mako_raft::replica::message::{PeerMessage, Standing};
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, EntryType, Message,
    MessageType,
};

use super::bench::{entry, lineage, member, Bench, FORMATION, LIAR, ME, OTHER};

#[test]
fn an_append_at_the_end_of_the_numbers_is_refused() {
    for (index, entries) in [
        (u64::MAX, vec![entry(0, 1)]),
        (u64::MAX - 1, vec![entry(u64::MAX, 1)]),
        (u64::MAX, vec![]),
    ] {
        let mut bench = Bench::follower(false, 3);
        bench.append(Message { term: 1, index, log_term: 1, ..Message::default() }, entries);
        bench.assert_refused("beyond the highest possible index");
    }
}

#[test]
fn an_append_behind_an_entry_of_no_term_is_refused() {
    for entries in [vec![], vec![entry(51, 1)]] {
        let mut bench = Bench::follower(false, 3);
        bench.append(Message { term: 1, index: 50, commit: 50, ..Message::default() }, entries);
        bench.assert_refused("after an entry without a term");
    }
}

#[test]
fn an_entry_of_no_term_is_refused() {
    let mut bench = Bench::follower(false, 0);
    bench.append(Message { term: 1, commit: 1, ..Message::default() }, vec![entry(1, 0)]);
    bench.assert_refused("out of order");
}

#[test]
fn a_rejection_beyond_the_log_is_refused_by_a_leader() {
    for (index, reject_hint) in [(3, u64::MAX), (u64::MAX, 0), (4, 1 << 40)] {
        for log_term in [0, 1, u64::MAX] {
            let mut bench = Bench::leader(false, 3);
            let term = bench.term();
            let lie =
                Message { term, index, reject_hint, log_term, reject: true, ..Message::default() };
            bench.raft(LIAR, MessageType::MsgAppendResponse, lie);
            bench.assert_refused("rejects entries that do not exist");
            assert_eq!(bench.role(), "leader");
        }
    }
}

#[test]
fn a_message_in_this_members_own_name_is_refused() {
    let mut bench = Bench::leader(false, 3);
    let standing = Standing { member: Some((lineage(), member(ME).id)), ..Standing::default() };
    bench.receive(LIAR, PeerMessage::Standing(standing));
    bench.assert_refused("belongs to another process");
    // An id that the lineage does not name can be claimed by anyone; this member's own is refused
    // still.
    let mut bench = Bench::leader(false, 3);
    let mut later = lineage();
    later.members.remove(0);
    bench.receive(
        LIAR,
        PeerMessage::Standing(Standing {
            member: Some((later, member(ME).id)),
            ..Standing::default()
        }),
    );
    let mut lie = Message { from: 1, to: 1, term: bench.term(), index: 4, ..Message::default() };
    lie.set_msg_type(MessageType::MsgAppendResponse);
    bench.receive(LIAR, PeerMessage::Raft(FORMATION, Box::new(lie)));
    bench.assert_refused("with this member's own id");
}

#[test]
fn a_call_to_campaign_waits_until_the_log_is_on_disk() {
    let mut bench = Bench::follower(true, 3);
    bench.append(
        Message { term: 1, index: 3, log_term: 1, ..Message::default() },
        vec![entry(4, 1)],
    );
    bench.raft(LIAR, MessageType::MsgTimeoutNow, Message { term: 1, ..Message::default() });
    // Votes that nobody asked for, before the entry is written.
    for voter in [LIAR, OTHER] {
        bench.raft(
            voter,
            MessageType::MsgRequestVoteResponse,
            Message { term: 2, ..Message::default() },
        );
    }
    bench.assert_refused("before its log is on disk");
}

#[test]
fn a_leader_that_the_log_removes_steps_down() {
    let mut bench = Bench::follower(true, 3);
    let mut removal =
        ConfChangeSingle { node_id: member(ME).id.get(), ..ConfChangeSingle::default() };
    removal.set_change_type(ConfChangeType::RemoveNode);
    let mut change = ConfChangeV2::default();
    change.set_transition(ConfChangeTransition::Auto);
    change.set_changes(vec![removal].into());
    let mut lie = entry(4, 1);
    lie.set_entry_type(EntryType::EntryConfChangeV2);
    lie.data = protobuf::Message::write_to_bytes(&change).unwrap().into();
    bench.append(Message { term: 1, index: 3, log_term: 1, ..Message::default() }, vec![lie]);
    bench.persist();
    bench.raft(LIAR, MessageType::MsgTimeoutNow, Message { term: 1, ..Message::default() });
    bench.persist();
    let term = bench.term();
    bench.raft(OTHER, MessageType::MsgRequestVoteResponse, Message { term, ..Message::default() });
    assert_eq!(bench.role(), "leader");
    // Its first entry is written, and then one behind its own removal.
    for index in [4, 5] {
        for voter in [LIAR, OTHER] {
            bench.raft(
                voter,
                MessageType::MsgAppendResponse,
                Message { term, index, ..Message::default() },
            );
        }
        bench.persist();
    }
    assert_ne!(bench.role(), "leader");
    (0..100).for_each(|_| bench.tick());
    bench.persist();
}

#[test]
fn terms_that_cannot_be_are_refused_in_every_message() {
    use MessageType::*;
    for kind in [
        MsgAppend,
        MsgAppendResponse,
        MsgRequestVote,
        MsgRequestVoteResponse,
        MsgHeartbeat,
        MsgHeartbeatResponse,
        MsgTimeoutNow,
        MsgRequestPreVote,
        MsgRequestPreVoteResponse,
    ] {
        for (term, why) in [(u64::MAX, "an invalid term"), (0, "without a term")] {
            let mut bench = Bench::follower(false, 3);
            bench.raft(LIAR, kind, Message { term, ..Message::default() });
            bench.assert_refused(why);
        }
    }
}

#[test]
fn a_data_directory_put_back_from_a_copy_is_told_from_a_heartbeat_that_commits_what_it_lacks() {
    let mut bench = Bench::follower(true, 3);
    bench.raft(
        LIAR,
        MessageType::MsgHeartbeat,
        Message { term: 1, commit: 9, ..Message::default() },
    );
    bench.assert_refused(
        "acknowledged and does not have; if raft.data_dir is an older copy, move it away and \
         restart",
    );
}
