//! Links with TLS, and the peers that are refused.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::thread::JoinHandle;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;

use super::striping::{connect_bulk, link, send_mixed};
use super::*;
use crate::tls::tests::{self as pki, Authority, Issued};
use crate::tls::Tls;
use crate::transport::handshake::{Greeting, Refusal, Role, GREETING_BYTES};

/// The certificates and threads of one node. The tests poll often, so nothing needs to wake them.
struct Keys {
    tls: Arc<Tls>,
    directory: TempDir,
    encryption: Arc<Encryption>,
    threads: Vec<JoinHandle<()>>,
}

impl Keys {
    /// `name` is what the certificate is for, whichever process uses it.
    fn new(trusted: &str, issuer: &Authority, name: &str, is_required: bool) -> Self {
        let (tls, directory) = pki::load(trusted, &issuer.issue(&[name]), name);
        let encryption =
            Arc::new(Encryption::new(tls.clone(), is_required, 2, Arc::new(|| ())).unwrap());
        let threads = encryption.threads().map(|(_, thread)| thread.clone());
        let threads =
            threads.map(|thread| std::thread::spawn(move || thread.run().unwrap())).collect();
        Self { tls, directory, encryption, threads }
    }

    fn required(ca: &Authority, name: &str) -> Self {
        Self::new(&ca.pem(), ca, name, true)
    }

    fn start(&self, config: TransportConfig) -> Node {
        let name = format!("p{}", config.me.0);
        let mut node = Node::start(config);
        node.transport.set_encryption(self.encryption.clone(), &name);
        node
    }

    fn replace(&self, trusted: &str, issued: &Issued) {
        pki::write(self.directory.path(), trusted, issued);
        self.tls.refresh();
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        self.encryption.threads().for_each(|(_, thread)| thread.stop());
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
    }
}

fn pair(shard: &Shard, ca: &Authority) -> (Node, Node, [Keys; 2]) {
    let keys = ["p0", "p1"].map(|name| Keys::required(ca, name));
    let (mut zero, mut one) = (keys[0].start(shard.config(0)), keys[1].start(shard.config(1)));
    connect_bulk(&mut zero, &mut one);
    (zero, one, keys)
}

/// Runs a blocking client while the nodes take turns.
fn beside<T: Send>(nodes: &mut [&mut Node], client: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let client = scope.spawn(client);
        until("the client", nodes, |_| client.is_finished());
        client.join().unwrap()
    })
}

/// A client that does not check its own certificate, as a replica would at startup.
fn client(
    socket: TcpStream,
    ca: &Authority,
    own: Option<&Issued>,
) -> impl Read + Write + Send + use<> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.pem().as_bytes()).unwrap()).unwrap();
    let builder = ClientConfig::builder_with_provider(pki::provider());
    let builder =
        builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let config = match own {
        Some(Issued { cert, key }) => {
            let chain = CertificateDer::pem_slice_iter(cert.as_bytes()).flatten().collect();
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    StreamOwned::new(
        ClientConnection::new(config.into(), "p0".try_into().unwrap()).unwrap(),
        socket,
    )
}

fn dial(shard: &Shard) -> TcpStream {
    let socket = TcpStream::connect(shard.address(0)).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    socket
}

fn greet(stream: &mut (impl Read + Write), hello: &Greeting) -> std::io::Result<Greeting> {
    let mut answer = [0; GREETING_BYTES];
    stream.write_all(&hello.encode())?;
    stream.read_exact(&mut answer)?;
    Ok(Greeting::decode(&answer).unwrap())
}

#[test]
fn frames_keep_their_order_and_the_bulk_of_them_is_not_read_by_the_event_loop() {
    let (shard, ca) = (Shard::new(2), Authority::new("ca"));
    let (mut zero, mut one, keys) = pair(&shard, &ca);
    assert!(link(&zero).is_encrypted && link(&one).is_encrypted);
    send_mixed(&mut zero, &mut one, (0, 1));
    send_mixed(&mut one, &mut zero, (1, 0));

    keys[1].encryption.threads().for_each(|(_, thread)| thread.stop());
    until("the threads end", &mut [], |_| keys[1].threads.iter().all(JoinHandle::is_finished));
    zero.send(1, &[1; 100_000]);
    for word in ["first", "second", "third"] {
        zero.transport.send(ProcessId(1), &frame(word.as_bytes(), true));
        until(word, &mut [&mut zero, &mut one], |nodes| nodes[1].bodies(0).last().unwrap() == word);
    }
    assert_eq!((one.bodies(0).len(), zero.downs(1), one.downs(0)), (243, 0, 0));
}

#[test]
fn the_event_loop_verifies_no_chain_in_a_handshake_or_after_a_reload() {
    let (shard, [ca, next]) = (Shard::new(2), ["ca", "next"].map(Authority::new));
    let keys = ["p0", "p1"].map(|name| Keys::required(&ca, name));
    let before = pki::verifications();
    let (mut zero, mut one) = (keys[0].start(shard.config(0)), keys[1].start(shard.config(1)));
    connect_bulk(&mut zero, &mut one);
    beside(&mut [&mut zero, &mut one], || keys[0].replace(&next.pem(), &next.issue(&["p0"])));
    until("the link ends", &mut [&mut zero, &mut one], |nodes| nodes[0].downs(1) > 0);
    assert_eq!(pki::verifications(), before);
}

#[test]
fn encrypted_connections_are_retired_without_ending_the_link() {
    let (shard, ca) = (Shard::new(2), Authority::new("ca"));
    let keys = ["p0", "p1"].map(|name| Keys::required(&ca, name));
    let [mut zero, mut one] = [0, 1].map(|me| {
        let mut config = shard.config(me);
        (config.limits.retire_ms, config.limits.idle_ms) = (100, 60_000);
        config.limits.stall_ms = 60_000;
        keys[usize::from(me)].start(config)
    });
    connect_bulk(&mut zero, &mut one);
    // While the receiver's thread waits for this lock, data waits for the sender's connections.
    let reassembly = one.transport.link(0).unwrap().reassembly();
    let (mut sent, body, deadline) = (0, frame(&[7; 500_000], false), Instant::now() + DEADLINE);
    while link(&zero).connections < 4 {
        assert!(Instant::now() < deadline, "{:?}", link(&zero));
        let held = reassembly.lock();
        while zero.transport.send(ProcessId(1), &body) == SendOutcome::Queued {
            sent += 1;
        }
        (0..50).for_each(|_| zero.turn(Duration::from_millis(1)));
        drop(held);
        one.turn(Duration::ZERO);
    }
    until("the spare connections are retired", &mut [&mut zero, &mut one], |nodes| {
        nodes[1].bodies(0).len() == sent && nodes.iter().all(|node| link(node).connections == 3)
    });
    assert_eq!((zero.downs(1), one.downs(0)), (0, 0));
}

#[test]
fn a_client_is_refused_unless_it_proves_that_it_is_the_process() {
    let (ca, other_ca) = (Authority::new("ca"), Authority::new("other"));
    let expired = ca.issue_with(&["p1"], |it| it.not_after = rcgen::date_time_ymd(2020, 1, 1));
    let mut padded = ca.issue(&["p1"]);
    padded.cert += &other_ca.pem().repeat(5);
    let cases = [
        (Some(padded), "more than 4 intermediate certificates"),
        (Some(other_ca.issue(&["p1"])), "was not issued by a CA in raft.tls.ca"),
        (Some(expired), "its certificate expired on 2020-01-01"),
        (Some(ca.issue(&["p2"])), "for a process other than p1: it names DNS:p2"),
        (Some(ca.issue(&["elsewhere"])), "names neither process p1 nor its host"),
        (None, "it presented no certificate"),
        (Some(ca.issue(&["p1"])), ""),
    ];
    for (own, cause) in cases {
        let (shard, keys) = (Shard::new(3), Keys::required(&ca, "p0"));
        let mut zero = keys.start(shard.config(0));
        let mut stream = client(dial(&shard), &ca, own.as_ref());
        let answer = beside(&mut [&mut zero], || greet(&mut stream, &hostile::hello(1, 0)));
        let is_accepted = answer.is_ok_and(|answer| answer.refusal.is_none());
        assert_eq!((is_accepted, zero.ups(1) > 0), (cause.is_empty(), cause.is_empty()), "{cause}");
        assert!(is_accepted || zero.said(&[cause]), "{cause}: {:?}", zero.notices());
    }
}

#[test]
fn a_server_is_refused_unless_it_proves_that_it_is_the_process() {
    let (ca, other_ca) = (Authority::new("ca"), Authority::new("other"));
    let both = ca.pem() + &other_ca.pem();
    for (issuer, name, cause) in
        [(&other_ca, "p0", "not issued by a CA"), (&ca, "p1", "a process other than")]
    {
        let keys = [Keys::new(&both, issuer, name, true), Keys::required(&ca, "p1")];
        let shard = Shard::new(2);
        let (mut zero, mut one) = (keys[0].start(shard.config(0)), keys[1].start(shard.config(1)));
        until(cause, &mut [&mut zero, &mut one], |nodes| nodes[1].said(&["process p0", cause]));
        assert_eq!((zero.ups(1), one.ups(0)), (0, 0));
    }
}

#[test]
fn plaintext_is_refused_without_revealing_anything_about_the_shard() {
    let (shard, keys) = (Shard::new(2), Keys::required(&Authority::new("ca"), "p0"));
    let mut zero = keys.start(shard.config(0));
    let answer =
        beside(&mut [&mut zero], || greet(&mut dial(&shard), &hostile::hello(1, 0))).unwrap();
    assert_eq!(
        (answer.refusal, answer.fingerprint, answer.run),
        (Some(Refusal::Plaintext), 0, RunId(0))
    );
    assert!(zero.ups(1) == 0 && zero.said(&["does not use TLS"]), "{:?}", zero.notices());
}

#[test]
fn only_the_optional_mode_connects_to_a_process_without_tls() {
    let ca = Authority::new("ca");
    // `None` has no TLS, and otherwise the value says whether TLS is required.
    let modes = [None, Some(false), Some(true)];
    for pair in modes.into_iter().flat_map(|first| modes.map(|second| [first, second])) {
        let shard = Shard::new(2);
        let keys =
            [0, 1].map(|me| pair[me].map(|it| Keys::new(&ca.pem(), &ca, &format!("p{me}"), it)));
        let [mut zero, mut one] = [0, 1].map(|me| match &keys[usize::from(me)] {
            Some(keys) => keys.start(shard.config(me)),
            None => shard.node(me),
        });
        if pair.contains(&None) && pair.contains(&Some(true)) {
            until("a second refusal", &mut [&mut zero, &mut one], |nodes| {
                nodes.iter().all(|node| {
                    node.said(&["TLS"]) && node.transport.counters().handshakes_refused >= 2
                })
            });
            assert_eq!((zero.ups(1), one.ups(0)), (0, 0), "{pair:?}");
        } else {
            connect(&mut zero, &mut one, (0, 1));
            exchange(&mut zero, &mut one, (0, 1), "hello");
            assert_eq!(link(&zero).is_encrypted, !pair.contains(&None), "{pair:?}");
        }
    }
}

/// The handshake with which process 1 would add a bulk connection to its link to `zero`.
fn bulk_greeting(zero: &Node) -> Greeting {
    let fingerprint = zero.transport.link(0).unwrap().token().unwrap();
    Greeting { role: Role::BulkFromDialler, fingerprint, run: RunId(1_001), ..hostile::hello(1, 0) }
}

#[test]
fn a_bulk_connection_joins_only_a_link_of_the_same_authenticated_peer() {
    let (shard, ca) = (Shard::new(3), Authority::new("ca"));
    // Even a process that accepts plaintext links lets none into an encrypted one.
    let keys = ["p0", "p1"].map(|name| Keys::new(&ca.pem(), &ca, name, false));
    let (mut zero, mut one) = (keys[0].start(shard.config(0)), keys[1].start(shard.config(1)));
    connect_bulk(&mut zero, &mut one);
    let join = bulk_greeting(&zero);
    let joins = |answer: std::io::Result<Greeting>| answer.is_ok_and(|it| it.refusal.is_none());
    let nodes = &mut [&mut zero, &mut one];
    assert!(!joins(beside(nodes, || greet(&mut dial(&shard), &join))));
    for (name, expected) in [("p2", false), ("p1", true)] {
        let mut stream = client(dial(&shard), &ca, Some(&ca.issue(&[name])));
        assert_eq!(joins(beside(nodes, || greet(&mut stream, &join))), expected, "{name}");
        assert_eq!(nodes[0].downs(1), 0);
    }
}

#[test]
fn a_flood_of_unfinished_handshakes_displaces_neither_a_link_nor_a_slow_peer() {
    let (shard, ca) = (Shard::new(3), Authority::new("ca"));
    let keys = ["p0", "p1"].map(|name| Keys::required(&ca, name));
    let mut config = shard.config(0);
    (config.limits.handshakes_max, config.limits.handshake_ms) = (24, 60_000);
    let (mut zero, mut one) = (keys[0].start(config), keys[1].start(shard.config(1)));
    connect_bulk(&mut zero, &mut one);

    // The slow peer connects first, and from an address of its own.
    let address = |text: String| text.parse::<std::net::SocketAddr>().unwrap();
    let slow = rustix::net::socket(
        rustix::net::AddressFamily::INET,
        rustix::net::SocketType::STREAM,
        None,
    )
    .unwrap();
    rustix::net::bind(&slow, &address("127.0.0.2:0".into())).unwrap();
    rustix::net::connect(&slow, &address(format!("{}:{}", shard.host, shard.port(0)))).unwrap();
    let mut flood: Vec<TcpStream> = (0..60).map(|_| dial(&shard)).collect();
    for socket in &mut flood {
        keys[1].tls.connect("p0").unwrap().flush(&*socket).unwrap();
        socket.set_nonblocking(true).unwrap();
    }
    until("the surplus is dropped", &mut [&mut zero, &mut one], |_| {
        flood.retain_mut(|socket| match socket.read(&mut [0; 4096]) {
            Ok(count) => count > 0,
            Err(error) => error.kind() == std::io::ErrorKind::WouldBlock,
        });
        flood.len() < 24
    });
    let mut stream = client(slow.into(), &ca, Some(&ca.issue(&["p2"])));
    let answer = beside(&mut [&mut zero, &mut one], || greet(&mut stream, &hostile::hello(2, 0)));
    assert_eq!((answer.unwrap().refusal, zero.downs(1)), (None, 0));
}

#[test]
fn health_checks_are_logged_at_growing_intervals() {
    let keys = Keys::required(&Authority::new("ca"), "p0");
    health_checks::check_intervals(|config| keys.start(config));
}

#[test]
fn a_handshake_that_stops_is_closed_after_its_time() {
    let (shard, keys) = (Shard::new(2), Keys::required(&Authority::new("ca"), "p0"));
    let mut config = shard.config(0);
    config.limits.handshake_ms = 50;
    let (mut zero, mut socket) = (keys.start(config), dial(&shard));
    keys.tls.connect("p0").unwrap().flush(&socket).unwrap();
    beside(&mut [&mut zero], || drop(socket.read_to_end(&mut Vec::new())));
    assert!(zero.said(&["within 50 ms"]), "{:?}", zero.notices());
}

#[test]
fn a_peer_that_dies_without_close_notify_is_reported_as_gone() {
    let (shard, ca) = (Shard::new(2), Authority::new("ca"));
    let (mut zero, one, _keys) = pair(&shard, &ca);
    drop(one);
    until("gone", &mut [&mut zero], |nodes| {
        nodes[0].count(|event| matches!(event, TransportEvent::Gone { .. })) == 1
    });
}

#[test]
fn a_link_survives_new_certificates_and_ends_when_its_ca_is_removed() {
    let (shard, old, new) = (Shard::new(2), Authority::new("old"), Authority::new("new"));
    let (mut zero, mut one, keys) = pair(&shard, &old);
    let both = old.pem() + &new.pem();
    keys[0].replace(&both, &new.issue(&["p0"]));
    keys[1].replace(&both, &old.issue(&["p1"]));
    exchange(&mut zero, &mut one, (0, 1), "still up");
    assert_eq!(zero.downs(1), 0);

    keys[0].replace(&new.pem(), &new.issue(&["p0"]));
    until("the refusal", &mut [&mut zero, &mut one], |nodes| {
        nodes[1].said(&["does not trust the CA"])
    });
    assert!(!zero.is_up(1));
    keys[1].replace(&new.pem(), &new.issue(&["p1"]));
    connect(&mut zero, &mut one, (0, 1));
}

#[test]
fn removing_a_ca_also_ends_a_link_on_which_only_a_bulk_connection_rests_on_it() {
    let (shard, old, new) = (Shard::new(2), Authority::new("old"), Authority::new("new"));
    let (mut zero, mut one, keys) = pair(&shard, &new);
    keys[0].replace(&(old.pem() + &new.pem()), &new.issue(&["p0"]));
    let join = bulk_greeting(&zero);
    let mut stream = client(dial(&shard), &new, Some(&old.issue(&["p1"])));
    beside(&mut [&mut zero, &mut one], || greet(&mut stream, &join)).unwrap();
    keys[0].replace(&new.pem(), &new.issue(&["p0"]));
    until("a new link", &mut [&mut zero, &mut one], |nodes| nodes[0].ups(1) == 2);
}

#[test]
fn a_ca_that_is_removed_during_a_handshake_admits_no_link() {
    let (shard, old, new) = (Shard::new(2), Authority::new("old"), Authority::new("new"));
    let keys = ["p0", "p1"].map(|name| Keys::required(&old, name));
    let (mut zero, mut one) = (keys[0].start(shard.config(0)), keys[1].start(shard.config(1)));
    let deadline = Instant::now() + DEADLINE;
    // It ends with the answer on its way to the side that dials.
    while !zero.is_up(1) {
        assert!(Instant::now() < deadline);
        one.turn(Duration::from_millis(1));
        zero.turn(Duration::from_millis(1));
    }
    keys[1].replace(&new.pem(), &new.issue(&["p1"]));
    until("the refusal", &mut [&mut one], |nodes| nodes[0].said(&["not issued by a CA"]));
    assert_eq!(one.ups(0), 0);
}

#[test]
fn an_inquiry_needs_accepted_certificates_unless_tls_is_optional() {
    use crate::types::introduction::Presence::{Absent, Introduced};
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let (good, both) = (|name| Some(Keys::required(&ca, name)), ca.pem() + &other.pem());
    let cases = [
        (good("p0"), good("p1"), Introduced),
        (good("p0"), good("p7"), Absent),
        (Some(Keys::new(&both, &other, "p0", true)), good("p1"), Absent),
        (None, good("p1"), Absent),
        (good("p0"), None, Absent),
        (Some(Keys::new(&ca.pem(), &ca, "p0", false)), None, Introduced),
    ];
    for (case, (asker, answerer, expected)) in cases.iter().enumerate() {
        let shard = Shard::new(2);
        let start = |keys: &Option<Keys>, config| match keys {
            Some(keys) => keys.start(config),
            None => Node::start(config),
        };
        let mut one = start(answerer, TransportConfig { peers: Vec::new(), ..shard.config(1) });
        let mut zero = start(asker, shard.config(0));
        assert_eq!(inquiries::ask(&mut [&mut zero, &mut one]), *expected, "case {case}");
    }
}
