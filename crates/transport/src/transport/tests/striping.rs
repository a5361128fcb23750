//! Links with bulk connections, which a local network gets only on request.

use std::sync::Arc;

use super::*;
use crate::types::link::{Compression, LinkStatus};

fn node(shard: &Shard, me: u16, change: impl FnOnce(&mut TransportLimits)) -> Node {
    let mut config = shard.config(me);
    config.limits.always_stripes = true;
    change(&mut config.limits);
    Node::start(config)
}

pub(super) fn link(node: &Node) -> LinkStatus {
    node.transport.links().next().map(|(_, link)| link).unwrap_or_default()
}

/// Connects them, and waits for one bulk connection in each direction.
pub(super) fn connect_bulk(zero: &mut Node, one: &mut Node) {
    until("bulk connections", &mut [zero, one], |nodes| {
        nodes.iter().all(|node| link(node).connections >= 3)
    });
}

/// Sends numbered frames of all lanes and many sizes, and checks their order on arrival.
pub(super) fn send_mixed(sender: &mut Node, receiver: &mut Node, (from, to): (u16, u16)) {
    const LANES: [Lane; 3] = [Lane::Control, Lane::Entries, Lane::Snapshot];
    let body = |number: usize| {
        let length =
            if number.is_multiple_of(3) { 9 } else { [1, 900, 70_000, 600_000][number / 3 % 4] };
        vec![number as u8; length]
    };
    for number in 0..240 {
        let frame = Frame { lane: LANES[number % 3], ..frame(&body(number), false) };
        assert_eq!(sender.transport.send(ProcessId(to), &frame), SendOutcome::Queued);
        if number % 7 == 0 {
            sender.turn(Duration::ZERO);
            receiver.turn(Duration::ZERO);
        }
    }
    until("all frames", &mut [sender, receiver], |nodes| nodes[1].bodies(from).len() == 240);
    let mut next = [0, 1, 2];
    for arrived in receiver.bodies(from) {
        let number = usize::from(arrived[0]);
        assert!(arrived == body(number) && number == next[number % 3], "frame {number}, {next:?}");
        assert!(number <= next[0], "frame {number} has overtaken control frame {}", next[0]);
        next[number % 3] += 3;
    }
}

#[test]
fn lanes_keep_their_order_in_both_directions_and_nothing_overtakes_control() {
    let shard = Shard::new(2);
    let (mut zero, mut one) = (node(&shard, 0, |_| ()), node(&shard, 1, |_| ()));
    connect_bulk(&mut zero, &mut one);
    send_mixed(&mut zero, &mut one, (0, 1));
    send_mixed(&mut one, &mut zero, (1, 0));
    assert_eq!((zero.downs(1), one.downs(0)), (0, 0));
}

#[test]
fn compressed_frames_arrive_whole_at_a_peer_that_does_not_compress() {
    for codec in [Compression::Lz4, Compression::Zstd] {
        let shard = Shard::new(2);
        // Entries are compressed only on a link that cannot keep up.
        let mut zero = node(&shard, 0, |limits| limits.link_bytes_per_s = Some(1 << 20));
        let mut one = node(&shard, 1, |_| ());
        let threads = [(&mut zero, codec), (&mut one, Compression::Off)].map(|(node, codec)| {
            let workers = Arc::new(CompressionWorkers::new(codec));
            node.transport.set_offload(Offload { slabs: None, compression: Some(workers.clone()) });
            let thread = std::thread::spawn({
                let (workers, jobs) = (workers.clone(), std::cell::Cell::new(0));
                move || {
                    workers.run(|| jobs.set(jobs.get() + 1));
                    jobs.get()
                }
            });
            (workers, thread)
        });
        connect_bulk(&mut zero, &mut one);
        send_mixed(&mut zero, &mut one, (0, 1));
        assert!(link(&zero).sent_bytes < 1_000_000, "{codec:?}, 27 MB: {:?}", link(&zero));
        for (workers, thread) in threads {
            workers.stop();
            assert!(thread.join().unwrap() > 0, "the event loop has done the work");
        }
    }
}

#[test]
fn connections_are_added_for_a_backlog_and_retired_without_ending_the_link() {
    let shard = Shard::new(2);
    let mut zero = node(&shard, 0, |limits| (limits.retire_ms, limits.idle_ms) = (100, 60_000));
    let mut one = node(&shard, 1, |limits| limits.idle_ms = 60_000);
    connect_bulk(&mut zero, &mut one);
    let (mut sent, body) = (0, frame(&[7; 500_000], false));
    // The receiver takes turns only now and then, so data waits for the sender's connections.
    let deadline = Instant::now() + DEADLINE;
    while link(&zero).connections < 4 {
        assert!(Instant::now() < deadline, "{:?}", link(&zero));
        while zero.transport.send(ProcessId(1), &body) == SendOutcome::Queued {
            sent += 1;
        }
        (0..50).for_each(|_| zero.turn(Duration::from_millis(1)));
        one.turn(Duration::ZERO);
    }
    until("the spare connections are retired", &mut [&mut zero, &mut one], |nodes| {
        nodes[1].bodies(0).len() == sent && nodes.iter().all(|node| link(node).connections == 3)
    });
    assert_eq!((zero.downs(1), one.downs(0)), (0, 0));
}

#[test]
fn a_connection_with_the_wrong_token_or_incarnation_does_not_join() {
    use std::io::{Read, Write};

    use crate::transport::handshake::{Greeting, Role};

    let shard = Shard::new(2);
    let (mut zero, mut one) = (node(&shard, 0, |_| ()), node(&shard, 1, |_| ()));
    connect_bulk(&mut zero, &mut one);
    let token = zero.transport.link(0).unwrap().token().unwrap();
    for (fingerprint, run, joins) in
        [(token + 1, 1_001, false), (token, 7, false), (token, 1_001, true)]
    {
        let (role, run) = (Role::BulkFromDialler, RunId(run));
        let hello = Greeting { role, fingerprint, run, ..hostile::hello(1, 0) };
        let mut stream = std::net::TcpStream::connect(shard.address(0)).unwrap();
        stream.write_all(&hello.encode()).unwrap();
        stream.set_nonblocking(true).unwrap();
        until("an answer or the end", &mut [&mut zero, &mut one], |_| {
            stream.read(&mut [0; 64]).inspect(|count| assert_eq!(*count > 0, joins)).is_ok()
        });
        assert_eq!(zero.downs(1), 0);
    }
    // The one that joined is closed now, and any socket's end is the link's.
    until("down and up again", &mut [&mut zero, &mut one], |nodes| nodes[1].ups(0) == 2);
}
