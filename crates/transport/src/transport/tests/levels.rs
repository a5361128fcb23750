//! Who is refused for its levels or its release.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use super::*;
use crate::ids::Level;
use crate::transport::handshake::{Greeting, Identity, Refusal, GREETING_BYTES};

const HELD_BACK: Levels = Levels::OURS;
/// Those of a later release.
const NEW: Levels = Levels { min: Level(0), max: Level(12) };

fn speaking(shard: &Shard, me: u16, levels: Levels) -> Node {
    Node::start(TransportConfig { levels, ..shard.config(me) })
}

#[test]
fn who_does_not_speak_the_shards_level_is_disconnected_and_stays_out_and_both_sides_say_why() {
    let ranges = ["levels 0 to 11", "levels 0 to 12", "level 12 is required"];
    for old in [0u16, 1] {
        let shard = Shard::new(2);
        let new = 1 - old;
        let (mut held, mut other) = (speaking(&shard, old, HELD_BACK), speaking(&shard, new, NEW));
        connect(&mut held, &mut other, (old, new));
        other.transport.require_level(Level(12));
        until("both told", &mut [&mut held, &mut other], |nodes| {
            nodes[0].said(&ranges) && nodes[1].said(&ranges)
        });
        assert!(held.said(&["upgrade this process"]) && other.said(&["upgrade it"]));
        until("both report a refusal", &mut [&mut held, &mut other], |nodes| {
            let mut errors = nodes.iter().map(|node| node.transport.link_errors());
            errors.all(|all| all.iter().any(|it| it.is_refusal && it.cause.contains("level_max")))
        });
        assert_eq!((held.ups(new), other.ups(old)), (1, 1), "connected once, before");
        let why = |event: &TransportEvent| matches!(event, TransportEvent::Down { reason, .. } if reason.contains(ranges[2]));
        assert_eq!(other.count(why), 1);
    }
}

#[test]
fn a_refused_message_is_reported_for_a_while_although_the_link_returns() {
    let shard = Shard::new(2);
    let (mut zero, mut one) = pair(&shard);
    zero.transport.reject(ProcessId(1), "it sent nonsense".to_owned());
    until("a new link", &mut [&mut zero, &mut one], |nodes| nodes[0].ups(1) == 2);
    let errors = zero.transport.link_errors();
    assert!(errors[0].is_refusal && errors[0].cause == "it sent nonsense", "{errors:?}");
    until("it has expired", &mut [&mut zero, &mut one], |nodes| {
        nodes[0].transport.link_errors().is_empty()
    });
}

#[test]
fn who_speaks_the_shards_level_connects_before_it_has_learned_it() {
    for knows in [0u16, 1] {
        let shard = Shard::new(2);
        let (mut member, mut newcomer) =
            (speaking(&shard, knows, NEW), speaking(&shard, 1 - knows, NEW));
        member.transport.require_level(Level(12));
        connect(&mut member, &mut newcomer, (knows, 1 - knows));
    }
}

#[test]
fn a_release_before_0_7_0_is_refused_whoever_dials() {
    let greeting = |me: u16, receiver: u16| {
        let identity = Identity {
            me: ProcessId(me),
            run: RunId(0x01d),
            fingerprint: FINGERPRINT,
            levels: HELD_BACK,
            required: Level(0),
            claims: Default::default(),
        };
        Greeting::hello(identity, ProcessId(receiver))
    };
    let read = |node: &mut Node, stream: &mut TcpStream| {
        stream.set_nonblocking(true).unwrap();
        let mut bytes = [0; GREETING_BYTES];
        until("a greeting", &mut [node], |_| {
            stream.peek(&mut bytes).is_ok_and(|count| count == GREETING_BYTES)
        });
        stream.read_exact(&mut bytes).unwrap();
        Greeting::decode(&bytes).unwrap()
    };
    let shard = Shard::new(3);
    let earlier = TcpListener::bind(shard.address(0)).unwrap();
    let mut one = shard.node(1);

    let mut dials = TcpStream::connect(shard.address(1)).unwrap();
    dials.write_all(&greeting(2, 1).encode()).unwrap();
    let answer = read(&mut one, &mut dials);
    assert_eq!((answer.version, answer.refusal), (17, Some(Refusal::Version)));
    assert!(one.said(&["process p2 (", "upgrade every replica to 0.7.0"]), "{:?}", one.notices());

    let (mut dialled, _) = earlier.accept().unwrap();
    let hello = read(&mut one, &mut dialled);
    assert_eq!((hello.version, hello.refusal), (17, None));
    let refusal = Greeting { refusal: Some(Refusal::Version), ..greeting(0, 1) };
    dialled.write_all(&refusal.encode()).unwrap();
    until("told", &mut [&mut one], |nodes| {
        nodes[0].said(&["process p0 (", "refused our connection", "upgrade every replica to 0.7.0"])
    });
    assert_eq!(one.ups(0) + one.ups(2), 0);
}
