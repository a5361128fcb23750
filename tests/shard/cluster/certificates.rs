//! Which certificates the replication port accepts. The test itself plays the peer.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use harness::shard::{shut_down, start_shard, Layout};
use harness::SOON;
use mako_raft::config::Builder;
use mako_raft::ids::{Level, Levels, ProcessId, RunId};
use mako_raft::transport::handshake::{Claims, Greeting, Identity, GREETING_BYTES};
use mako_raft::types::cluster::{ChannelRequest, ClusterMessage, Place};
use mako_raft::Execution;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::{await_epoch, builder, Numbers};
use crate::shard::fixture::Replica;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Peer {
    Anonymous,
    Operator,
    Replica,
}

const PEERS: [Peer; 3] = [Peer::Anonymous, Peer::Operator, Peer::Replica];

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.distinguished_name.push(rcgen::DnType::CommonName, "ca");
        Self(
            CertifiedIssuer::self_signed(
                parameters,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            )
            .unwrap(),
        )
    }

    /// An operator's certificate differs from a replica's only by its URI.
    fn issue(&self, name: &str, peer: Peer) -> (Certificate, KeyPair) {
        let mut parameters = CertificateParams::new([name.to_owned()]).unwrap();
        let uri = SanType::URI("urn:mako-raft:operator:ops".try_into().unwrap());
        parameters.subject_alt_names.extend((peer == Peer::Operator).then_some(uri));
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        (parameters.signed_by(&key, &self.0).unwrap(), key)
    }

    /// Gives each builder the certificate of the process `a`.
    fn secure<const N: usize>(&self, layout: &Layout, builders: [Builder; N]) -> [Builder; N] {
        let (certificate, key) = self.issue("a", Peer::Replica);
        let files = [
            ("ca.pem", self.0.pem()),
            ("a.pem", certificate.pem()),
            ("a.key", key.serialize_pem()),
        ];
        let [ca, certificate, key] = files.map(|(name, text)| {
            let path = layout.path(name);
            std::fs::write(&path, text).unwrap();
            path
        });
        builders.map(|it| it.tls(&ca, &certificate, &key))
    }

    #[allow(deprecated, reason = "the library uses ring too")]
    fn connect(&self, address: &str, name: &str, peer: Peer) -> impl Read + Write + use<> {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        let config =
            ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let config =
            config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let config = if peer == Peer::Anonymous {
            config.with_no_client_auth()
        } else {
            let (certificate, key) = self.issue(name, peer);
            let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
            config.with_client_auth_cert(vec![certificate.der().clone()], key).unwrap()
        };
        let socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        StreamOwned::new(
            ClientConnection::new(config.into(), "a".try_into().unwrap()).unwrap(),
            socket,
        )
    }
}

fn identity(fingerprint: u64) -> Identity {
    let (levels, claims) = (Levels::OURS, Claims { is_current: true, ..Claims::default() });
    Identity {
        me: ProcessId(1),
        run: RunId(7),
        fingerprint,
        levels,
        required: Level::CURRENT,
        claims,
    }
}

fn greet(stream: &mut (impl Read + Write), hello: Greeting) -> io::Result<Greeting> {
    let mut answer = [0; GREETING_BYTES];
    stream.write_all(&hello.encode())?;
    stream.read_exact(&mut answer)?;
    Ok(Greeting::decode(&answer).unwrap())
}

#[test]
fn only_the_certificate_of_a_replica_joins_a_shard() {
    let (layout, authority) = (Layout::new(), Authority::new());
    let [builder] = authority.secure(&layout, [layout.in_memory("a")]);
    let _replica = Replica::start(&builder, Execution::AfterCommit);
    let join = |peer, fingerprint| {
        let hello = Greeting::hello(identity(fingerprint), ProcessId(0));
        greet(&mut authority.connect(&layout.address(0), "b", peer), hello)
    };
    // The refusal of a replica names the right fingerprint.
    let fingerprint = join(Peer::Replica, 0).unwrap().fingerprint;
    for peer in PEERS {
        let has_joined = join(peer, fingerprint).is_ok_and(|it| it.refusal.is_none());
        assert_eq!(has_joined, peer == Peer::Replica, "{peer:?}");
    }
}

#[test]
fn only_the_certificate_of_a_replica_opens_a_channel() {
    let (layout, authority) = (Layout::new(), Authority::new());
    let builders = authority.secure(&layout, [0, 1].map(|it| builder(&layout, it)));
    let hosts = [(); 2].map(|()| Arc::<Numbers>::default());
    let shards = [0, 1].map(|it| start_shard(&builders[it], hosts[it].clone()));
    await_epoch(&hosts[1], 1);
    let lineage = u64::from_str_radix(&shards[0].report().lineage().unwrap().id, 16).unwrap();
    let open = |peer: Peer| -> io::Result<[u8; 8]> {
        let from = Place { name: "numbers".into(), shard: 0, shards: 2 };
        let request = ChannelRequest { from, lineage, to_shard: 1, epoch: 1, tag: peer as u32 };
        let body = ClusterMessage::OpenChannel(request).encode();
        let header = [body.len() as u32, crc32c::crc32c(&body)].map(u32::to_le_bytes).concat();
        let (mut stream, mut answer) = (authority.connect(&layout.address(1), "a", peer), [0; 8]);
        greet(&mut stream, Greeting::between_shards(identity(0)))?;
        stream.write_all(&[&header[..], &body].concat())?;
        stream.read_exact(&mut answer).map(|()| answer)
    };
    for peer in PEERS {
        // An empty frame admits the channel.
        assert_eq!(open(peer).ok(), (peer == Peer::Replica).then_some([0; 8]), "{peer:?}");
    }
    assert_eq!(shards[1].cluster().unwrap().accept_channel().unwrap().tag(), Peer::Replica as u32);
    shut_down(&shards);
}
