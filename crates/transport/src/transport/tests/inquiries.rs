//! Inquiries: who answers them, and what counts as absent or silent.

use std::io::Write as _;
use std::net::TcpListener;

use super::*;
use crate::transport::handshake::{judge, Greeting, ANYONE};
use crate::types::introduction::Presence;

/// Larger than one read, and than one TLS record.
fn introduction(of: ProcessId) -> Bytes {
    vec![of.0 as u8; 70_000].into()
}

/// Runs until an inquiry of the first node ends. Also returns whether it got an introduction.
fn outcome(nodes: &mut [&mut Node]) -> (Presence, bool) {
    let (mut presence, mut introduced) = (None, [0; 2]);
    until("the inquiry ends", nodes, |nodes| {
        for (node, count) in nodes.iter_mut().zip(&mut introduced) {
            let me = node.transport.identity().me;
            for event in node.transport.poll_inquiries(&|| introduction(me)) {
                match event {
                    InquiryEvent::Ended(_, found) => presence = Some(found),
                    InquiryEvent::Introduced(ANYONE, _) => {}
                    InquiryEvent::Introduced(from, body) => {
                        assert!(from != me && body == introduction(from));
                        *count += 1;
                    }
                    InquiryEvent::Stranger(_) => {}
                }
            }
        }
        presence.is_some_and(|it| it != Presence::Introduced || introduced == [1, 1])
    });
    // The side that is asked takes a process with other files for none of its peers.
    assert_eq!(introduced[1], usize::from(presence == Some(Presence::Introduced)));
    (presence.unwrap(), introduced[0] == 1)
}

fn result(nodes: &mut [&mut Node]) -> Presence {
    let (presence, is_introduced) = outcome(nodes);
    assert_eq!(is_introduced, presence == Presence::Introduced);
    presence
}

/// The first node inquires at process 1.
pub(super) fn ask(nodes: &mut [&mut Node]) -> Presence {
    nodes[0].transport.inquire(ProcessId(1));
    result(nodes)
}

#[test]
fn a_process_of_the_same_shard_answers_even_if_it_does_not_list_the_asker() {
    for (fingerprint, expected) in [(FINGERPRINT, Presence::Introduced), (7, Presence::OtherFiles)]
    {
        let shard = Shard::new(2);
        let mut one =
            Node::start(TransportConfig { peers: Vec::new(), fingerprint, ..shard.config(1) });
        assert_eq!(ask(&mut [&mut shard.node(0), &mut one]), expected);
        assert_eq!(one.ups(0), 0);
    }
}

fn claiming(
    shard: &Shard,
    me: u16,
    (name, fingerprint, has_lineage): (&str, u64, Option<bool>),
) -> Node {
    let mut node = Node::start(TransportConfig { fingerprint, ..shard.config(me) });
    if let Ok(name) = name.parse() {
        node.transport.set_shard_name(&name);
    }
    if let Some(has_lineage) = has_lineage {
        node.transport.set_has_lineage(has_lineage);
    }
    node
}

#[test]
fn the_names_and_the_files_decide_what_an_empty_process_learns() {
    let (long, empty, member) = ("a".repeat(100), Some(false), Some(true));
    for (own_name, theirs, expected) in [
        ("", ("", 7, empty), Presence::Absent),
        ("", ("", 7, member), Presence::OtherShard),
        ("", ("a", FINGERPRINT, member), Presence::OtherShard),
        ("a", ("a", FINGERPRINT, member), Presence::Introduced),
        ("a", ("a", 7, member), Presence::OtherFiles),
        ("a", ("b", FINGERPRINT, empty), Presence::Absent),
        ("a", ("b", FINGERPRINT, member), Presence::OtherShard),
        (&long, (&long[1..], FINGERPRINT, member), Presence::OtherShard),
        ("a", ("", FINGERPRINT, empty), Presence::Absent),
        ("a", ("", FINGERPRINT, member), Presence::Introduced),
        ("a", ("", FINGERPRINT, None), Presence::Introduced),
    ] {
        let shard = Shard::new(2);
        let (mut zero, mut one) =
            (claiming(&shard, 0, (own_name, FINGERPRINT, empty)), claiming(&shard, 1, theirs));
        let has_link = expected == Presence::Introduced;
        let learns = has_link || !own_name.is_empty() && own_name == theirs.0;
        until("a link or a refusal", &mut [&mut zero, &mut one], |nodes| match has_link {
            true => nodes[0].is_up(1) && nodes[1].is_up(0),
            false => nodes[0].transport.counters().handshakes_refused > 0,
        });
        // Only now, because a new link would cancel the inquiry.
        zero.transport.inquire(ProcessId(1));
        let found = outcome(&mut [&mut zero, &mut one]);
        assert_eq!(found, (expected, learns), "{own_name:?} asks {theirs:?}");
        assert_eq!(zero.ups(1) > 0, has_link, "{own_name:?} and {theirs:?}");
    }
}

#[test]
fn an_inquiry_leaves_the_link_alone() {
    let (mut zero, mut one) = pair(&Shard::new(2));
    assert_eq!(ask(&mut [&mut zero, &mut one]), Presence::Introduced);
    exchange(&mut zero, &mut one, (0, 1), "still there");
    assert_eq!(zero.downs(1) + one.downs(0), 0);
}

#[test]
fn a_closed_port_and_another_protocol_are_absent_and_an_earlier_release_is_not() {
    let shard = Shard::new(2);
    let (mut zero, theirs) = (shard.node(0), shard.node(1).transport.identity());
    assert_eq!(ask(&mut [&mut zero]), Presence::Absent);
    let refused = judge(&Greeting::hello(zero.transport.identity(), ANYONE), theirs, None, true);
    let refusal = Greeting::refusal(theirs, ProcessId(0), refused.unwrap_err()).encode();
    let listener = TcpListener::bind(shard.address(1)).unwrap();
    for (answer, expected) in
        [(&b"SSH-2.0\r\n"[..], Presence::Absent), (&refusal, Presence::EarlierRelease)]
    {
        zero.transport.inquire(ProcessId(1));
        zero.turn(Duration::ZERO);
        let mut socket = listener.accept().unwrap().0;
        socket.write_all(answer).unwrap();
        assert_eq!(result(&mut [&mut zero]), expected);
    }
}

#[test]
fn an_open_connection_is_silent_until_it_is_closed_as_a_slow_proxy_does() {
    let shard = Shard::new(2);
    let (listener, mut config) = (TcpListener::bind(shard.address(1)).unwrap(), shard.config(0));
    config.limits.handshake_ms = 50;
    let mut zero = Node::start(config);
    assert_eq!([(); 3].map(|()| ask(&mut [&mut zero])), [Presence::Silent; 3]);
    listener.set_nonblocking(true).unwrap();
    zero.start -= DEADLINE;
    zero.turn(Duration::ZERO);
    assert_eq!(listener.incoming().map_while(Result::ok).count(), 1);
    assert_eq!(result(&mut [&mut zero]), Presence::Absent);
    assert_eq!(ask(&mut [&mut zero]), Presence::Absent, "the same delay again");
    zero.start -= 2 * DEADLINE;
    assert_eq!(ask(&mut [&mut zero]), Presence::Silent, "a longer one");
}
