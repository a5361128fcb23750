//! Replicas far from each other: each connection leads through a proxy that holds bytes back.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use harness::cluster::{assert_same_streams, end_all, numbered, Node, Shard};
use mako_raft::runtime::Waited;

const HELD_BYTES: usize = 64 << 10;

/// Passes on what comes on `from`, `way` later.
fn pass_on(mut from: TcpStream, mut to: TcpStream, way: Duration) {
    let (held, due) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        for (at, bytes) in due {
            thread::sleep(at.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
    thread::spawn(move || {
        let mut bytes = vec![0; HELD_BYTES];
        while let Ok(count @ 1..) = from.read(&mut bytes) {
            if held.send((Instant::now() + way, bytes[..count].to_vec())).is_err() {
                break;
            }
        }
    });
}

/// A port of `host` that leads to `port`, in both directions with this delay, until the tests end.
fn far_port(host: &str, port: u16, way: Duration) -> u16 {
    let listener = TcpListener::bind((host, 0)).unwrap();
    let (far, host) = (listener.local_addr().unwrap().port(), host.to_owned());
    thread::spawn(move || {
        for dialler in listener.incoming().flatten() {
            let Ok(target) = TcpStream::connect((host.as_str(), port)) else { continue };
            let ends = [(&dialler, &target), (&target, &dialler)];
            for (from, to) in ends {
                // Held back is what the test says, and nothing else.
                to.set_nodelay(true).unwrap();
                pass_on(from.try_clone().unwrap(), to.try_clone().unwrap(), way);
            }
        }
    });
    far
}

#[test]
fn three_regions_with_a_quarter_of_a_second_between_them_form_a_shard_and_replicate() {
    let way = Duration::from_millis(250);
    let mut shard = Shard::new(3, 1);
    shard.adjust = |config| config.timing.election_ms = 3_000;
    let far: Vec<u16> =
        shard.peers.iter().map(|peer| far_port(&peer.host, peer.port, way)).collect();
    let start = |me| {
        let mut config = shard.config(me);
        config.peers.iter_mut().for_each(|peer| peer.port = far[usize::from(peer.id.0)]);
        Node::start(config)
    };
    let nodes: Vec<Node> = (0..3).map(start).collect();
    nodes[0].wait_gained();
    (0..100).for_each(|n| assert!(nodes[0].submit(0, &numbered(0, n)) > 0));
    assert_same_streams(&nodes, 1, 100);
    assert_eq!(nodes[0].port(0).wait_idle(), Waited::Settled);
    assert_eq!(nodes[0].witness.codes(), [1]);
    end_all(nodes);
}
