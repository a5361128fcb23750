//! A process that moves, among others with the former and with the new files.

use super::{until, Node, Shard, FINGERPRINT};
use crate::ids::{Files, ProcessId};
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
