//! The record layer against that of rustls, which earlier releases use.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::os::unix::net::UnixStream;

use bytes::BytesMut;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};
use rustls::crypto::cipher::OutboundPlainMessage;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::ContentType::{self, Alert, ApplicationData, ChangeCipherSpec, Handshake};
use rustls::{
    AlertDescription, ClientConfig, ClientConnection, Connection, ConnectionTrafficSecrets, Error,
    ProtocolVersion, RootCertStore, ServerConfig, ServerConnection, Side, SupportedCipherSuite,
};

use super::*;
use crate::tls::Session;

/// Buffers that are filled through the staging buffer, and in place.
const BUFFER_BYTES: [usize; 2] = [100, 100_000];

/// Our session, and both ends of its connection.
struct Ours {
    session: Session,
    socket: UnixStream,
    wire: UnixStream,
}

impl Ours {
    /// Lets `bytes` arrive, and returns all the data that can then be read.
    fn receive(&mut self, bytes: &[u8], buffer_bytes: usize) -> io::Result<Vec<u8>> {
        self.wire.write_all(bytes).unwrap();
        let mut data = Vec::new();
        loop {
            let mut buffer = BytesMut::with_capacity(buffer_bytes);
            match self.session.receive(&self.socket, &mut buffer, &mut []) {
                Ok(count) => assert_eq!(count, buffer.len()),
                Err(error) => {
                    assert!(buffer.is_empty(), "unauthenticated bytes were left in the buffer");
                    if error.kind() != ErrorKind::WouldBlock {
                        return Err(error);
                    }
                }
            }
            data.extend_from_slice(&buffer);
            if buffer.len() < buffer_bytes {
                return Ok(data);
            }
        }
    }

    fn send(&mut self, data: &[u8]) -> Vec<u8> {
        let (first, second) = data.split_at(data.len() / 3);
        let slices = [first, &[], second].map(IoSlice::new);
        assert_eq!(self.session.send(&self.socket, &slices).unwrap(), data.len());
        self.output()
    }

    fn output(&mut self) -> Vec<u8> {
        self.session.flush(&self.socket).unwrap();
        let mut bytes = Vec::new();
        assert_eq!(self.wire.read_to_end(&mut bytes).unwrap_err().kind(), ErrorKind::WouldBlock);
        bytes
    }
}

struct Rustls(Connection);

impl Rustls {
    fn receive(&mut self, mut bytes: &[u8]) -> Result<Vec<u8>, Error> {
        let mut data = Vec::new();
        while !bytes.is_empty() {
            assert_ne!(self.0.read_tls(&mut bytes).unwrap(), 0, "bytes after close_notify");
            let start = data.len();
            data.resize(start + self.0.process_new_packets()?.plaintext_bytes_to_read(), 0);
            self.0.reader().read_exact(&mut data[start..]).unwrap();
        }
        Ok(data)
    }

    fn send(&mut self, data: &[u8]) -> Vec<u8> {
        self.0.writer().write_all(data).unwrap();
        let mut bytes = Vec::new();
        while self.0.wants_write() {
            self.0.write_tls(&mut bytes).unwrap();
        }
        bytes
    }

    /// Encrypts records that rustls would not send by itself.
    fn forge(self, records: &[Record<'_>]) -> Vec<u8> {
        let (first, secrets) = self.0.dangerous_extract_secrets().unwrap().tx;
        let ConnectionTrafficSecrets::Aes128Gcm { key, iv } = secrets else { unreachable!() };
        let mut encrypter = aes_128().tls13().unwrap().aead_alg.encrypter(key, iv);
        let mut bytes = Vec::new();
        for (&(typ, content), sequence) in records.iter().zip(first..) {
            let version = ProtocolVersion::TLSv1_3;
            let message = OutboundPlainMessage { typ, version, payload: content.into() };
            bytes.extend(encrypter.encrypt(message, sequence).unwrap().encode());
        }
        bytes
    }
}

type Record<'a> = (ContentType, &'a [u8]);

fn aes_128() -> SupportedCipherSuite {
    provider().cipher_suites[0]
}

/// rustls sends records of up to `record_bytes`, and as a server it sends session tickets.
fn pair(
    our_side: Side,
    suite: SupportedCipherSuite,
    record_bytes: Option<usize>,
) -> (Ours, Rustls) {
    let ca = Authority::new("ca");
    let issued = ca.issue(&["p1"]);
    let (tls, _directory) = load(&ca.pem(), &issued, "p1");
    let chain = vec![CertificateDer::from_pem_slice(issued.cert.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
    let provider = Arc::new(CryptoProvider { cipher_suites: vec![suite], ..(*provider()).clone() });
    let (session, mut peer): (_, Connection) = if our_side == Side::Client {
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let mut config = builder.with_no_client_auth().with_single_cert(chain, key).unwrap();
        (config.enable_secret_extraction, config.max_fragment_size) = (true, record_bytes);
        (tls.connect("p1"), ServerConnection::new(config.into()).unwrap().into())
    } else {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(ca.pem().as_bytes()).unwrap()).unwrap();
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let builder = builder.with_root_certificates(roots);
        let mut config = builder.with_client_auth_cert(chain, key).unwrap();
        (config.enable_secret_extraction, config.max_fragment_size) = (true, record_bytes);
        let client = ClientConnection::new(config.into(), "p1".try_into().unwrap());
        (tls.accept(true), client.unwrap().into())
    };
    peer.set_buffer_limit(None);
    let (socket, wire) = UnixStream::pair().unwrap();
    socket.set_nonblocking(true).unwrap();
    wire.set_nonblocking(true).unwrap();
    (Ours { session: session.unwrap(), socket, wire }, Rustls(peer))
}

fn complete_handshake((mut ours, mut peer): (Ours, Rustls)) -> (Ours, Rustls) {
    for _ in 0..2 {
        peer.receive(&ours.output()).unwrap();
        for piece in peer.send(b"").chunks(101) {
            assert_eq!(ours.receive(piece, 1).unwrap(), b"");
        }
    }
    assert!(ours.session.peer_certificate().is_some() && !peer.0.is_handshaking());
    (ours, peer)
}

fn connected() -> (Ours, Rustls) {
    complete_handshake(pair(Side::Server, aes_128(), None))
}

/// The length of each record's content. That of a key update is 5.
fn content_lengths(mut bytes: &[u8]) -> Vec<usize> {
    let mut lengths = Vec::new();
    while let Some(length) = crate::tls::record::length(bytes) {
        lengths.push(length - 22);
        bytes = &bytes[length..];
    }
    lengths
}

#[test]
fn our_client_avoids_the_slow_key_exchange_and_neither_side_needs_a_retry() {
    for side in [Side::Client, Side::Server] {
        let (_, Rustls(peer)) = complete_handshake(pair(side, aes_128(), None));
        assert_eq!(peer.handshake_kind(), Some(rustls::HandshakeKind::Full));
        if side == Side::Client {
            let group = peer.negotiated_key_exchange_group().unwrap();
            assert_eq!(group.name(), rustls::NamedGroup::X25519);
        }
    }
}

#[test]
fn data_and_key_updates_cross_with_every_cipher_however_the_stream_is_cut() {
    let (mut random, mut noise) = (SmallRng::seed_from_u64(1), vec![0; 90_000]);
    random.fill_bytes(&mut noise[..70_000]);
    let mut size =
        |max: usize| 1 + (random.gen_range(0..max) >> [0, 0, 2, 9][random.gen_range(0..4)]);
    for suite in provider().cipher_suites.clone() {
        for side in [Side::Client, Side::Server] {
            for record_bytes in [None, Some(64)] {
                let (mut ours, mut peer) = complete_handshake(pair(side, suite, record_bytes));
                ours.session.writer().replace_limit(4);
                for _ in 0..20 {
                    let data = &noise[..size(noise.len())];
                    let (first, second) = data.split_at(size(data.len()));
                    let (mut wire, mut arrived) = (peer.send(first), Vec::new());
                    peer.0.refresh_traffic_keys().unwrap();
                    wire.extend(peer.send(second));
                    for piece in wire.chunks(size(100_000)) {
                        arrived.extend(ours.receive(piece, size(80_000)).unwrap());
                    }
                    assert!(arrived == data, "{suite:?}, {side:?}");
                    assert!(peer.receive(&ours.send(data)).unwrap() == data, "{suite:?}, {side:?}");
                }
            }
        }
    }
}

#[test]
fn a_key_encrypts_no_more_records_than_its_limit() {
    let (mut ours, mut peer) = connected();
    assert_eq!(ours.session.writer().replace_limit(3), 1 << 24);
    let wire: Vec<u8> = (0..5).flat_map(|_| ours.send(b"x")).collect();
    assert_eq!(content_lengths(&wire), [1, 1, 5, 1, 1, 5, 1]);
    assert_eq!(peer.receive(&wire).unwrap(), b"xxxxx");
}

#[test]
fn a_key_update_that_arrives_with_the_handshake_is_answered_before_the_next_data() {
    let (mut ours, mut peer) = pair(Side::Server, aes_128(), None);
    ours.receive(&peer.send(b""), 1).unwrap();
    peer.receive(&ours.output()).unwrap();
    peer.0.refresh_traffic_keys().unwrap();
    assert_eq!(ours.receive(&peer.send(b"hello"), 100).unwrap(), b"hello");
    assert_eq!(ours.output(), b"");
    let wire = [ours.send(b"a"), ours.send(b"b")].concat();
    assert_eq!(content_lengths(&wire), [5, 1, 1]);
    assert_eq!(peer.receive(&wire).unwrap(), b"ab");
}

#[test]
fn close_notify_ends_one_direction() {
    for buffer_bytes in BUFFER_BYTES {
        let (mut ours, mut peer) = connected();
        let last = peer.send(b"last");
        peer.0.send_close_notify();
        let wire = [last, peer.send(b""), vec![7; 40_000]].concat();
        assert_eq!(ours.receive(&wire, buffer_bytes).unwrap(), b"last");
        assert_eq!(ours.session.receive(&ours.socket, &mut BytesMut::new(), &mut [0]).unwrap(), 0);
        assert_eq!(peer.receive(&ours.send(b"answer")).unwrap(), b"answer");
        ours.session.close();
        ours.session.close();
        assert!(ours.session.send(&ours.socket, &[IoSlice::new(b"late")]).is_err());
        let wire = ours.output();
        assert_eq!((content_lengths(&wire), peer.receive(&wire)), (vec![2], Ok(Vec::new())));
        assert!(peer.0.process_new_packets().unwrap().peer_has_closed());
    }
}

#[test]
fn a_changed_record_ends_the_session_with_an_alert() {
    use AlertDescription::{BadRecordMac, RecordOverflow, UnexpectedMessage};
    // The type, the version, a length that is too long and one of zero, the content, and the tag.
    let changes = [
        (0, 2, UnexpectedMessage),
        (2, 1, BadRecordMac),
        (3, 0x40, RecordOverflow),
        (4, 21, BadRecordMac),
        (5, 1, BadRecordMac),
        (25, 1, BadRecordMac),
    ];
    for (index, bits, alert) in changes {
        for buffer_bytes in BUFFER_BYTES {
            let (mut ours, mut peer) = connected();
            let mut wire = peer.send(b"data");
            wire[index] ^= bits;
            assert!(ours.receive(&wire, buffer_bytes).is_err(), "byte {index}");
            assert!(ours.receive(&peer.send(b"more"), buffer_bytes).is_err());
            assert_eq!(peer.receive(&ours.output()), Err(Error::AlertReceived(alert)));
        }
    }
}

#[test]
fn a_repeated_record_is_refused() {
    let (mut ours, mut peer) = connected();
    let wire = peer.send(b"once");
    assert_eq!(ours.receive(&wire, 100).unwrap(), b"once");
    assert!(ours.receive(&wire, 100).is_err());
}

#[test]
fn authentic_records_must_follow_the_protocol() {
    let receive = |records: &[Record<'_>]| {
        let (mut ours, peer) = connected();
        ours.receive(&peer.forge(records), 100_000).map_err(|error| error.to_string())
    };
    let padded: Record<'_> = (0.into(), b"data\0\x17\0\0");
    assert_eq!(receive(&[(ApplicationData, b""), (Alert, &[1, 90]), padded]).unwrap(), b"data\0");
    let refused: [(&[Record<'_>], &str); 11] = [
        (&[(Alert, &[2, 80])], "InternalError"),
        (&[(Alert, &[1, 0, 0])], "got Alert"),
        (&[(0.into(), &[0; 9])], "IllegalTlsInnerPlaintext"),
        (&[(ChangeCipherSpec, &[1])], "got ChangeCipherSpec"),
        (&[(ApplicationData, &[1; 16_385])], "excess record size"),
        (&[(ApplicationData, &[][..]); 33], "TooManyEmptyFragments"),
        (&[(Handshake, &[4, 0, 0, 0])], "got NewSessionTicket"),
        (&[(Handshake, &[24, 0, 0, 1, 2])], "InvalidKeyUpdate"),
        (&[(Handshake, &[24, 0, 0, 1, 0, 24])], "KeyEpochWithPendingFragment"),
        (&[(Handshake, &[24, 0]), padded], "Interleaved"),
        // The update is valid in two records, so the old key no longer is.
        (&[(Handshake, &[24, 0, 0, 1]), (Handshake, &[0]), padded], "cannot decrypt"),
    ];
    for (records, cause) in refused {
        let error = receive(records).expect_err(cause);
        assert!(error.contains(cause), "{cause}: {error}");
    }
}

#[test]
fn a_handshake_in_tiny_records_cannot_fill_the_memory() {
    let (mut ours, _) = pair(Side::Server, aes_128(), None);
    ours.receive(&[22, 3, 3, 0, 4, 1, 0, 0xff, 0], 1).unwrap();
    let records = [22, 3, 3, 0, 5, 0, 0, 0, 0, 0].repeat(4_000);
    ours.receive(&records, 1).unwrap();
    assert!(ours.receive(&records, 1).unwrap_err().to_string().contains("TooLarge"));
}

/// The handshake tracks offsets into a buffer that it shares with rustls.
#[test]
fn a_damaged_handshake_in_any_pieces_causes_no_panic() {
    let ca = Authority::new("ca");
    let (tls, _directory) = load(&ca.pem(), &ca.issue(&["p1"]), "p1");
    let (mut ours, mut peer) = pair(Side::Server, aes_128(), Some(64));
    let (hello, mut random) = (peer.send(b""), SmallRng::seed_from_u64(1));
    let extras: [&[u8]; 4] =
        [&[20, 3, 3, 0, 1, 1], &[21, 3, 3, 0, 2, 1, 90], &[22, 3, 3, 0, 2, 1, 0], &hello];
    for _ in 0..500 {
        ours.session = tls.accept(true).unwrap();
        let mut records: Vec<&[u8]> = hello.chunks(64).collect();
        for _ in 0..random.gen_range(0..3) {
            records.insert(random.gen_range(0..=records.len()), extras[random.gen_range(0..4)]);
        }
        let mut wire = records.concat();
        wire[random.gen_range(0..hello.len())] ^= 1 << random.gen_range(0..8);
        for piece in wire.chunks(random.gen_range(1..300)) {
            if ours.receive(piece, 1).is_err() {
                break;
            }
        }
        assert!(ours.session.is_handshaking());
    }
}
