//! Which processes are gone after a connection has ended, and what they hear of the question.

use std::io::{ErrorKind, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

use rustix::net::sockopt::set_socket_linger;

use super::hostile::{hello, stranger};
use super::*;
use crate::transport::socket::{dial_unseen, is_connected};

fn gone(node: &Node, peer: u16) -> usize {
    node.count(|event| *event == TransportEvent::Gone { peer: ProcessId(peer) })
}

/// Process 1 as two sockets: its port, and its connection to process 0, which is up.
fn two_sockets(shard: &Shard, zero: &mut Node) -> (TcpListener, TcpStream) {
    let port = TcpListener::bind(shard.address(1)).unwrap();
    let mut connection = stranger(shard, 0);
    connection.write_all(&hello(1, 0).encode()).unwrap();
    let knows_address = |node: &Node| confirmed(node) == 1;
    until("up", &mut [zero], |nodes| nodes[0].is_up(1) && knows_address(nodes[0]));
    (port, connection)
}

fn confirmed(node: &Node) -> usize {
    node.transport.prober().confirmed_addresses()
}

fn has_asked(node: &Node) -> bool {
    node.downs(1) == 1 && node.transport.prober().is_idle()
}

#[test]
fn a_killed_process_is_gone_for_its_peer_whichever_of_them_dials() {
    for victim in [0u16, 1] {
        let shard = Shard::new(2);
        let (zero, one) = pair(&shard);
        let (mut other, killed) = if victim == 0 { (one, zero) } else { (zero, one) };
        until("surveyed", &mut [&mut other], |nodes| confirmed(nodes[0]) == 1);
        drop(killed);
        until("gone", &mut [&mut other], |nodes| gone(nodes[0], victim) > 0);
        let mut again = shard.node(victim);
        connect(&mut other, &mut again, (1 - victim, victim));
        assert_eq!((other.downs(victim), gone(&other, victim)), (1, 1));
    }
}

#[test]
fn a_process_that_only_closed_its_connection_is_not_gone() {
    let shard = Shard::new(2);
    let mut zero = shard.node(0);
    let (_port, connection) = two_sockets(&shard, &mut zero);
    drop(connection);
    until("asked", &mut [&mut zero], |nodes| has_asked(nodes[0]));
    assert_eq!(gone(&zero, 1), 0);
}

/// Versions that log each stranger live beside this one.
#[test]
fn who_is_only_asked_whether_it_listens_gets_no_connection() {
    let shard = Shard::new(1);
    let port = TcpListener::bind(shard.address(0)).unwrap();
    port.set_nonblocking(true).unwrap();
    let asking = dial_unseen(port.local_addr().unwrap()).unwrap();
    while !is_connected(&asking).unwrap() {
        std::thread::yield_now();
    }
    drop(asking);
    let next = stranger(&shard, 0);
    let (_, first) = port.accept().unwrap();
    assert_eq!(first, next.local_addr().unwrap());
    assert_eq!(port.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn a_process_whose_port_closes_after_its_connections_is_gone() {
    let shard = Shard::new(2);
    let mut zero = shard.node(0);
    let (port, connection) = two_sockets(&shard, &mut zero);
    drop(connection);
    until("asked once", &mut [&mut zero], |nodes| nodes[0].transport.due().is_some());
    assert_eq!(gone(&zero, 1), 0);
    drop(port);
    until("gone", &mut [&mut zero], |nodes| gone(nodes[0], 1) == 1);
}

#[test]
fn a_process_is_gone_when_each_address_of_its_name_refuses() {
    let address = |shard: &Shard| -> SocketAddr {
        let (host, port) = shard.address(1);
        SocketAddr::new(host.parse().unwrap(), port)
    };
    for listens in [false, true] {
        let (shard, other) = (Shard::new(2), Shard::new(2));
        let mut zero = shard.node(0);
        let (port, connection) = two_sockets(&shard, &mut zero);
        let _elsewhere = listens.then(|| TcpListener::bind(other.address(1)).unwrap());
        zero.transport.resolve_to(1, &[address(&shard), address(&other)]);
        until("surveyed", &mut [&mut zero], |nodes| nodes[0].transport.prober().is_idle());
        drop((port, connection));
        until("asked", &mut [&mut zero], |nodes| has_asked(nodes[0]));
        assert_eq!(gone(&zero, 1), usize::from(!listens));
    }
}

#[test]
fn a_process_that_does_not_answer_is_not_gone() {
    let shard = Shard::new(2);
    let mut zero = shard.node(0);
    let (port, connection) = two_sockets(&shard, &mut zero);
    // The system drops what comes while the one place in the queue is taken.
    let _first = stranger(&shard, 1);
    rustix::net::listen(&port, 0).unwrap();
    drop(connection);
    until("lost", &mut [&mut zero], |nodes| nodes[0].downs(1) == 1);
    for _ in 0..20 {
        zero.turn(Duration::from_millis(1));
    }
    assert!(!has_asked(&zero), "no answer yet");
    zero.start -= Duration::from_millis(TransportLimits::default().handshake_ms);
    until("given up", &mut [&mut zero], |nodes| has_asked(nodes[0]));
    assert_eq!(gone(&zero, 1), 0);
}

#[test]
fn who_closes_or_resets_a_connection_before_a_word_is_not_talked_about() {
    let shard = Shard::new(2);
    let mut zero = shard.node(0);
    zero.turn(Duration::ZERO);
    let before = zero.notices().len();
    drop(stranger(&shard, 0));
    let resets = stranger(&shard, 0);
    set_socket_linger(&resets, Some(Duration::ZERO)).unwrap();
    drop(resets);
    until("come and gone", &mut [&mut zero], |nodes| {
        let handshakes = nodes[0].transport.handshakes();
        handshakes.started() == 2 && handshakes.unfinished() == 0
    });
    assert_eq!(zero.notices().len(), before, "{:?}", zero.notices());
    assert_eq!(zero.transport.counters().handshakes_refused, 0);
}

/// Process 1 can dial, but the port at which the others look for it refuses.
fn behind_nat(shard: &Shard) -> Node {
    let listen_on = vec![shard.address(7)];
    Node::start(TransportConfig { listen_on, run: RunId(7), ..shard.config(1) })
}

/// Process 1 ends the link and stays alive, as when it stops trusting a CA.
fn end_link(zero: &mut Node, one: &mut Node) {
    one.transport.disconnect(ProcessId(0), String::new());
    until("checked", &mut [zero], |nodes| {
        !nodes[0].is_up(1) && nodes[0].transport.prober().is_idle()
    });
}

#[test]
fn a_refusal_from_a_port_that_never_accepted_is_no_sign_of_death() {
    let shard = Shard::new(2);
    let (mut zero, mut one) = (shard.node(0), behind_nat(&shard));
    connect(&mut zero, &mut one, (0, 1));
    end_link(&mut zero, &mut one);
    assert_eq!(gone(&zero, 1), 0);
}

#[test]
fn a_port_that_accepted_only_for_an_earlier_incarnation_does_not_count() {
    let shard = Shard::new(2);
    let mut zero = shard.node(0);
    drop(two_sockets(&shard, &mut zero));
    until("gone", &mut [&mut zero], |nodes| gone(nodes[0], 1) == 1);
    let mut one = behind_nat(&shard);
    connect(&mut zero, &mut one, (0, 1));
    end_link(&mut zero, &mut one);
    assert_eq!(gone(&zero, 1), 1);
}

#[test]
fn a_port_that_begins_to_accept_after_the_link_is_up_counts_from_then_on() {
    let shard = Shard::new(2);
    let (mut zero, mut one) = (shard.node(0), behind_nat(&shard));
    connect(&mut zero, &mut one, (0, 1));
    let forwarded = TcpListener::bind(shard.address(1)).unwrap();
    until("surveyed", &mut [&mut zero, &mut one], |nodes| confirmed(nodes[0]) == 1);
    drop((forwarded, one));
    until("gone", &mut [&mut zero], |nodes| gone(nodes[0], 1) == 1);
}

/// As with a name that has IPv4 and IPv6 addresses, if a firewall drops one family.
#[test]
fn an_address_that_drops_packets_does_not_hide_a_death() {
    for (silent_port, used_to_accept) in [(0, false), (0, true), (2, false), (2, true)] {
        let shard = Shard::new(2);
        let mut config = TransportConfig { listen: shard.address(7), ..shard.config(0) };
        // No probe times out during the test.
        config.limits.handshake_ms = 3_600_000;
        let mut zero = Node::start(config);
        let [port, silent] =
            [1, silent_port].map(|it| TcpListener::bind(shard.address(it)).unwrap());
        let mut connection = stranger(&shard, 7);
        connection.write_all(&hello(1, 0).encode()).unwrap();
        until("up", &mut [&mut zero], |nodes| confirmed(nodes[0]) == 1);
        zero.transport.resolve_to(1, &[&port, &silent].map(|it| it.local_addr().unwrap()));
        if used_to_accept {
            until("surveyed", &mut [&mut zero], |nodes| confirmed(nodes[0]) == 2);
        }
        // The kernel drops connection requests while the backlog is full.
        let _waiting = stranger(&shard, silent_port);
        rustix::net::listen(&silent, 0).unwrap();
        zero.turn(Duration::ZERO);
        drop((port, connection));
        until("gone", &mut [&mut zero], |nodes| gone(nodes[0], 1) == 1);
    }
}
