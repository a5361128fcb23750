//! Connections of a peer's name and without a replica behind them.

use std::time::{Duration, Instant};

use harness::cluster::Shard;
use harness::SOON;
use mako_raft::ids::{ProcessId, Time};
use mako_raft::replica::wire::Frame;
use mako_raft::replica::Timing;
use mako_raft::runtime::RuntimeConfig;
use mako_raft::transport::{
    SendOutcome, Transport, TransportConfig, TransportEvent, TransportLimits,
};

/// What a process with this configuration shows to the others, and nothing behind it.
fn transport(config: RuntimeConfig, poll: &mio::Poll) -> Transport {
    let config = TransportConfig {
        me: config.me,
        run: config.run,
        fingerprint: config.fingerprint,
        levels: config.levels,
        listen: config.listen,
        listen_on: Vec::new(),
        is_local_only: true,
        peers: config.peers,
        limits: TransportLimits::default(),
        seed: 1,
    };
    Transport::bind(config, poll.registry().try_clone().unwrap(), 0).unwrap()
}

/// Turns a bare transport until `wanted` arrives.
fn turn_until(
    transport: &mut Transport,
    poll: &mut mio::Poll,
    wanted: impl Fn(&TransportEvent) -> bool,
) {
    assert!(turn_for(transport, poll, SOON, wanted), "not within {SOON:?}");
}

/// Turns a bare transport until `wanted` arrives; false when it has not after `at_most`.
fn turn_for(
    transport: &mut Transport,
    poll: &mut mio::Poll,
    at_most: Duration,
    wanted: impl Fn(&TransportEvent) -> bool,
) -> bool {
    let began = Instant::now();
    let mut events = mio::Events::with_capacity(16);
    let mut arrivals = Vec::new();
    while !arrivals.iter().any(&wanted) {
        if began.elapsed() >= at_most {
            return false;
        }
        poll.poll(&mut events, Some(Duration::from_millis(5))).unwrap();
        events.iter().for_each(|event| transport.handle(event));
        let now = Time(began.elapsed().as_micros() as u64);
        transport.tick(now);
        // The poll never sleeps long: whether something is left makes no difference.
        let _ = transport.poll_io(now, &mut arrivals);
        let _ = transport.flush();
    }
    true
}

#[test]
fn a_peer_that_sends_what_can_not_be_understood_is_disconnected() {
    let shard = Shard::new(2, 1);
    let node = shard.start(0);
    let mut poll = mio::Poll::new().unwrap();
    let mut stranger = transport(shard.config(1), &poll);
    turn_until(&mut stranger, &mut poll, |event| matches!(event, TransportEvent::Up { .. }));
    let garbage =
        Frame { parts: vec![bytes::Bytes::from("no message").into()], len: 10, ..Frame::default() };
    assert_eq!(stranger.send(ProcessId(0), &garbage), SendOutcome::Queued);
    turn_until(&mut stranger, &mut poll, |event| matches!(event, TransportEvent::Down { .. }));
    turn_until(&mut stranger, &mut poll, |event| matches!(event, TransportEvent::Up { .. }));
    node.end();
}

/// The transport's keep-alives don't wait for the replicas' ticks. A machine that stands still for
/// a moment is a reason to let the second run in, so one of some tries is enough.
#[test]
fn a_second_run_of_a_quiet_process_whose_ticks_are_far_apart_is_kept_out() {
    let is_kept_out = || {
        let mut shard = Shard::new(2, 1);
        shard.adjust = |config| {
            config.timing =
                Timing { tick_ms: 500, heartbeat_ms: 500, election_ms: 1_500, ..config.timing };
        };
        let nodes = shard.start_all();
        nodes[0].wait_gained();
        let mut poll = mio::Poll::new().unwrap();
        let mut config = shard.config(1);
        config.listen.1 += 100;
        let mut second = transport(config, &poll);
        let came = turn_for(&mut second, &mut poll, Duration::from_secs(3), |event| {
            matches!(event, TransportEvent::Up { .. })
        });
        drop(second);
        nodes.into_iter().for_each(|node| drop(node.runtime.shutdown()));
        !came
    };
    assert!((0..3).any(|_| is_kept_out()), "it came in each time");
}
