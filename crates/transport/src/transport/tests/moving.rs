//! A process that moves, among others with the former and with the new files.

use std::io::{Read, Write};
use std::net::TcpListener;

use super::{until, Node, Shard, FINGERPRINT};
use crate::ids::{Files, Levels, ProcessId, RunId};
use crate::transport::handshake::{Greeting, Identity, Refusal, GREETING_BYTES};
use crate::transport::{FormerFiles, TransportConfig, TransportEvent};

/// Where process 0 is by the new files.
const NEW_PORT: u16 = 25_500;

/// As `me` is started with the new files.
fn with_new_files(shard: &Shard, me: u16) -> TransportConfig {
    let mut config = shard.config(me);
    let peers = config.peers.iter().map(|peer| (peer.id, peer.host.clone(), peer.port));
    let (fingerprint, listen) = (FINGERPRINT, Some(config.listen.clone()));
    config.former = Some(FormerFiles { fingerprint, listen, peers: peers.collect() });
    config.fingerprint = FINGERPRINT + 1;
    match me {
        0 => config.listen.1 = NEW_PORT,
        _ => config.peers[0].port = NEW_PORT,
    }
    config
}

fn has_seen(node: &Node, peer: u16, files: Files) -> bool {
    let expected = TransportEvent::OtherFiles { peer: ProcessId(peer), files };
    node.events.contains(&expected)
}

#[test]
fn a_process_that_moves_is_found_at_both_addresses_whatever_files_the_others_have() {
    let shard = Shard::new(3);
    let mut moves = shard.node(0);
    let (mut new, mut old) = (Node::start(with_new_files(&shard, 1)), shard.node(2));
    until("it has the former files", &mut [&mut moves, &mut new, &mut old], |nodes| {
        nodes[0].is_up(1) && nodes[0].is_up(2) && nodes[2].is_up(1)
    });
    assert!(has_seen(&moves, 1, Files::Later) && has_seen(&new, 0, Files::Former));
    drop(moves);
    let mut moves = Node::start(with_new_files(&shard, 0));
    assert_eq!(moves.transport.addresses().len(), 2, "{:?}", moves.notices());
    until("it has the new ones", &mut [&mut moves, &mut new, &mut old], |nodes| {
        nodes[0].is_up(1) && nodes[0].is_up(2)
    });
    assert!(!has_seen(&moves, 1, Files::Later) && has_seen(&moves, 2, Files::Former));
}

/// It knows nothing of former files, and compares one fingerprint.
#[test]
fn an_earlier_version_with_the_present_files_is_greeted_by_them_after_it_has_refused_the_former() {
    let shard = Shard::new(2);
    let earlier = Identity {
        me: ProcessId(0),
        run: RunId(1),
        fingerprint: FINGERPRINT + 1,
        former: None,
        levels: Levels::default(),
        required: None,
        claims: Default::default(),
    };
    let refusal = Greeting::refusal(earlier, ProcessId(1), Refusal::Fingerprint.into()).encode();
    let listener = TcpListener::bind((shard.host.as_str(), NEW_PORT)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut node = Node::start(with_new_files(&shard, 1));
    let (mut stream, mut greeted) = (None, Vec::new());
    until("two greetings", &mut [&mut node], |_| {
        stream = stream.take().or_else(|| listener.accept().ok()).inspect(|(stream, _)| {
            stream.set_nonblocking(true).unwrap();
        });
        let mut bytes = [0; GREETING_BYTES];
        let Some((open, _)) = &mut stream else { return false };
        if !open.read(&mut bytes).is_ok_and(|count| count == GREETING_BYTES) {
            return false;
        }
        greeted.push(Greeting::decode(&bytes).unwrap().fingerprint);
        open.write_all(&refusal).unwrap();
        stream = None;
        greeted.len() == 2
    });
    assert_eq!(greeted, [FINGERPRINT, FINGERPRINT + 1]);
}
