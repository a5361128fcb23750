//! The test plays the other leader, and decides which handshakes succeed.

use std::io::Write as _;
use std::net::{IpAddr, TcpListener};
use std::time::Duration;

use super::*;
use crate::ids::{Levels, ProcessId, RunId};
use crate::transport::handshake::{Greeting, LinkState, LinkStates, Policy};
use crate::transport::peers::Peers;
use crate::transport::poller::Poller;
use crate::transport::{TransportConfig, TransportLimits};
use crate::types::cluster::{Place, ShardMember};

struct NoLinks;

impl LinkStates for NoLinks {
    fn state(&self, _: ProcessId, _: Time) -> Option<LinkState> {
        None
    }

    fn accepted_links(&self) -> usize {
        0
    }

    fn remote_addresses(&self) -> Vec<IpAddr> {
        Vec::new()
    }
}

/// A round has some workers, of whose handshakes some fail. Returns how many get a channel in each.
/// The clock does not advance, so the result cannot depend on a timeout.
fn opened<const N: usize>(rounds: [(usize, usize); N]) -> [usize; N] {
    let config = TransportConfig {
        me: ProcessId(0),
        run: RunId(1),
        fingerprint: 1,
        levels: Levels::OURS,
        listen: (String::new(), 0),
        listen_on: Vec::new(),
        is_local_only: false,
        peers: Vec::new(),
        limits: TransportLimits::default(),
        seed: 1,
    };
    let context = Context {
        policy: &Policy::new(&config),
        name: "a",
        encryption: None,
        poller: &Poller::new(mio::Poll::new().unwrap().registry().try_clone().unwrap(), 0),
        peers: &Peers::new(&config).unwrap(),
        links: &NoLinks,
        now: Time(0),
    };
    let place = Place { name: String::new(), shard: 0, shards: 2 };
    let own = Hello { place, voters: Vec::new(), identity: None };
    let (channels, listener) =
        (Arc::<Channels>::default(), TcpListener::bind("127.0.0.1:0").unwrap());
    listener.set_nonblocking(true).unwrap();
    channels.set_running(Some(1));
    let mut route =
        Route::new(&(1, ShardMember::new("a", "", 0)), (listener.local_addr().unwrap(), false));
    let (began, mut accepted) = (Instant::now(), Vec::new());
    rounds.map(|(workers, mut failing)| {
        let spawn = |_| {
            let (channels, (requested, has_requested)) =
                (channels.clone(), std::sync::mpsc::channel());
            let open = move || channels.open((1, "a"), (1, 0), || requested.send(()).unwrap());
            let worker = std::thread::spawn(open);
            has_requested.recv().unwrap();
            worker
        };
        let workers: Vec<_> = (0..workers).map(spawn).collect();
        route.requests.extend(channels.take_requests());
        while !route.requests.is_empty() {
            assert!(began.elapsed() < Duration::from_secs(30));
            match listener.accept() {
                Ok(_) if failing > 0 => failing -= 1,
                Ok((mut stream, _)) => {
                    stream
                        .write_all(&Greeting::between_shards(context.policy.identity).encode())
                        .unwrap();
                    accepted.push(stream);
                }
                Err(_) => std::thread::yield_now(),
            }
            route.continue_handshakes(&channels, &context);
            route.serve(&own, &channels, &context);
        }
        workers.into_iter().filter_map(|it| it.join().unwrap().ok()).count()
    })
}

#[test]
fn a_failed_handshake_fails_only_its_own_channel() {
    assert_eq!(opened([(8, 1), (8, 3), (1, 0), (1, 1), (8, 0)]), [7, 5, 1, 0, 8]);
}

#[test]
fn no_worker_waits_once_a_later_attempt_has_failed_too() {
    assert_eq!(opened([(4, 4), (1, 1), (4, 0)]), [0; 3]);
}

#[test]
fn only_a_request_that_can_be_fulfilled_announces_a_new_leader() {
    let report = |leader, request: Option<&str>| ShardReport {
        leader: ShardMember::new(leader, "", 0),
        regions: vec!["a".to_owned(), "b".to_owned()],
        requested_region: request.map(Into::into),
        ..ShardReport::default()
    };
    for (leaders, request, expected) in [
        (["a", "b"], Some("b"), true),
        (["b", "a"], Some("b"), true),
        (["b", "b"], Some("b"), false),
        (["a", "b"], Some("c"), false),
        (["a", "b"], None, false),
    ] {
        let reports = [report(leaders[0], request), report(leaders[1], None)];
        assert_eq!(one_hands_over(reports.each_ref()), expected, "{leaders:?} {request:?}");
    }
}
