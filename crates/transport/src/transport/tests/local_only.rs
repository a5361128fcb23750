//! A process that may talk only over loopback. `ctest/kv_server/test_strangers.py` has other users.

use super::*;

fn config(shard: &Shard, me: u16) -> TransportConfig {
    TransportConfig { is_local_only: true, ..shard.config(me) }
}

#[test]
fn it_links_over_loopback_and_does_not_dial_a_peer_that_has_moved_elsewhere() {
    let shard = Shard::new(3);
    let (mut one, mut two) = (Node::start(config(&shard, 1)), Node::start(config(&shard, 2)));
    let mut peers = shard.config(2).peers;
    // This address is reserved for documentation.
    peers[0].host = "192.0.2.1".into();
    two.transport.set_peers(peers);
    until("linked and refused", &mut [&mut one, &mut two], |nodes| {
        nodes[0].is_up(2) && nodes[1].said(&["its address is 192.0.2.1", "raft.tls.mode: off"])
    });
}

#[test]
fn it_never_listens_on_another_address() {
    let shard = Shard::new(2);
    let bind =
        |config| Transport::bind(config, Poll::new().unwrap().registry().try_clone().unwrap(), 0);
    for host in ["192.0.2.1", "0.0.0.0", "::"] {
        let config = TransportConfig { listen: (host.into(), 0), ..config(&shard, 0) };
        assert!(matches!(bind(config), Err(TransportError::NotLoopback(_))), "{host}");
    }
    let everywhere = TransportConfig { listen_on: vec![("*".into(), 0)], ..config(&shard, 0) };
    assert!(matches!(bind(everywhere), Err(TransportError::NotLoopback(_))));
}
