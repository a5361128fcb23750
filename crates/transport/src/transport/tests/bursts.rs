//! Many bulk connections that are opened at once.

use std::io::Write;
use std::net::TcpListener;

use super::hostile::{hello, read, stranger};
use super::*;
use crate::transport::frame::{Decoder, Header, Purpose};
use crate::transport::handshake::{Greeting, Role, GREETING_BYTES};
use crate::transport::link::feedback::Feedback;

const BURST: usize = 16;

fn config_without_timeouts(shard: &Shard, me: u16) -> TransportConfig {
    let mut config = shard.config(me);
    (config.limits.handshake_ms, config.limits.idle_ms) = (60_000, 60_000);
    config
}

#[test]
fn all_requested_connections_are_dialled_in_the_turn_that_reads_the_request() {
    let shard = Shard::new(2);
    let port = TcpListener::bind(shard.address(0)).unwrap();
    let mut one = Node::start(config_without_timeouts(&shard, 1));
    one.turn(Duration::ZERO);
    let mut control = port.accept().unwrap().0;
    read(&mut one, &mut control, GREETING_BYTES);
    control.write_all(&Greeting { role: Role::Control, ..hello(0, 1) }.encode()).unwrap();
    let mut decoder = Decoder::new(1_024);
    let feedback = loop {
        let byte = read(&mut one, &mut control, 1)[0];
        decoder.feed(&[byte], &mut drop).unwrap();
        if let Some(message) = decoder.take_link_messages().next() {
            break Feedback::decode(&message).unwrap();
        }
    };
    let request = Feedback { token: 1, requested: BURST as u64, ..feedback }.encode();
    let header = Header { purpose: Purpose::Link, ..Header::of_body(request.len(), None) };
    control.write_all(&[&header.encode()[..], &request[..]].concat()).unwrap();
    until("the request", &mut [&mut one], |nodes| {
        nodes[0].transport.link(0).unwrap().token().is_some()
    });
    assert!(one.transport.handshakes().unfinished() >= BURST);
}

#[test]
fn every_peer_may_have_a_full_burst_of_handshakes_at_the_same_time() {
    let defaults = TransportLimits::default();
    assert!(defaults.handshakes_max >= 2 * defaults.bulk_connections_max);
    let shard = Shard::new(4);
    let mut config = config_without_timeouts(&shard, 0);
    config.limits.handshakes_max = BURST;
    let mut zero = Node::start(config);
    let _controls = [1, 2, 3].map(|peer| {
        let mut control = stranger(&shard, 0);
        control.write_all(&Greeting { role: Role::Control, ..hello(peer, 0) }.encode()).unwrap();
        until("up", &mut [&mut zero], |nodes| nodes[0].is_up(peer));
        control
    });
    let mut sockets = Vec::from_iter((0..3 * BURST).map(|_| stranger(&shard, 0)));
    until("accepted", &mut [&mut zero], |nodes| {
        nodes[0].transport.handshakes().started() == 3 + sockets.len() as u64
    });
    assert_eq!(zero.transport.handshakes().unfinished(), sockets.len());
    for (socket, peer) in sockets.iter_mut().zip((1..=3).cycle()) {
        let fingerprint = zero.transport.link(usize::from(peer) - 1).unwrap().token().unwrap();
        let join = Greeting { role: Role::BulkFromDialler, fingerprint, ..hello(peer, 0) };
        socket.write_all(&join.encode()).unwrap();
    }
    until("attached", &mut [&mut zero], |nodes| {
        nodes[0].transport.links().map(|(_, link)| link.connections).eq([1 + BURST; 3])
    });
}
