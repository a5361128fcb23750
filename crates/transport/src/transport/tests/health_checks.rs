//! Load balancers that probe the peer port with another protocol.

use std::io::Write;

use super::hostile::{hello, stranger};
use super::*;

/// Sends `request` on a new connection, while the node's clock stands at `second`.
fn refuse(shard: &Shard, node: &mut Node, request: &[u8], second: u64) {
    let (before, deadline) = (node.transport.counters(), Instant::now() + DEADLINE);
    let mut client = stranger(shard, 0);
    client.write_all(request).unwrap();
    while node.transport.counters().handshakes_refused == before.handshakes_refused {
        assert!(Instant::now() < deadline);
        node.poll.poll(&mut node.ready, Some(Duration::from_millis(1))).unwrap();
        for event in &node.ready {
            node.transport.handle(event);
        }
        let _ = node.transport.poll_io(Time(0).plus_millis(1_000 * second), &mut node.events);
    }
}

pub(super) fn check_intervals(start: impl Fn(TransportConfig) -> Node) {
    let empty_client_hello = [0x16, 3, 1, 0, 4, 1, 0, 0, 0];
    for request in [&b"GET /health HTTP/1.1\r\n\r\n"[..], &empty_client_hello] {
        let shard = Shard::new(2);
        let mut node = start(shard.config(0));
        let mut is_logged = |request: &[u8], second| {
            node.events.clear();
            refuse(&shard, &mut node, request, second);
            node.said(&["refused a connection from"])
        };
        let seconds = Vec::from_iter((0..80).filter(|&second| is_logged(request, second)));
        assert_eq!(seconds, [0, 10, 30, 70]);
        assert!(is_logged(&hello(9, 0).encode(), 80), "a misconfigured process is not hidden");
    }
}

#[test]
fn health_checks_are_logged_at_growing_intervals() {
    check_intervals(Node::start);
}
