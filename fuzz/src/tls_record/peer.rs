//! The other end of a session. rustls does its handshake and reads, but the records that it sends
//! are encrypted here, so that they can contain anything.

use std::io::{ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, LazyLock, OnceLock};

use bytes::BytesMut;
use mako_raft::tls::{Session, Tls};
use mako_raft::types::tls::{Subject, TlsFiles};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use ring::{aead, hmac};
use rustls::crypto::ring::cipher_suite;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{
    ClientConfig, ClientConnection, Connection, KeyLog, RootCertStore, ServerConfig,
    ServerConnection,
};

const NAME: &str = "p1";

/// Both ends use the same certificate.
struct Credentials {
    tls: Tls,
    roots: RootCertStore,
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
}

static CREDENTIALS: LazyLock<Credentials> = LazyLock::new(|| {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, "ca");
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(
        parameters,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = CertificateParams::new([NAME.into()]).unwrap().signed_by(&key, &ca).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, pem: String| {
        let path = directory.path().join(name);
        std::fs::write(&path, pem).unwrap();
        path
    };
    let files = TlsFiles {
        ca: write("ca.crt", ca.pem()),
        cert: write("tls.crt", certificate.pem()),
        key: write("tls.key", key.serialize_pem()),
    };
    let subject = Subject { process: NAME.into(), hosts: Vec::new(), others: Vec::new() };
    let mut roots = RootCertStore::empty();
    roots.add(ca.der().clone()).unwrap();
    Credentials {
        tls: Tls::load(files, subject).unwrap(),
        roots,
        certificate: certificate.der().clone(),
        key: PrivateKeyDer::Pkcs8(key.serialize_der().into()),
    }
});

/// Keeps the secret with this label.
#[derive(Debug)]
struct SecretLog(&'static str, OnceLock<Vec<u8>>);

impl KeyLog for SecretLog {
    fn log(&self, label: &str, _: &[u8], secret: &[u8]) {
        if label == self.0 {
            self.1.set(secret.to_vec()).unwrap();
        }
    }
}

pub struct Peer {
    connection: Connection,
    cipher: &'static aead::Algorithm,
    secret: hmac::Key,
    sequence: u64,
}

impl Peer {
    /// Completes a handshake with a new session, whose end of the connection is `socket`.
    pub fn connect(
        is_server: bool,
        suite: u8,
        socket: &UnixStream,
        mut wire: &UnixStream,
    ) -> (Self, Session) {
        use cipher_suite::*;
        let (suite, cipher, hash) = match suite % 3 {
            0 => (TLS13_AES_128_GCM_SHA256, &aead::AES_128_GCM, hmac::HMAC_SHA256),
            1 => (TLS13_AES_256_GCM_SHA384, &aead::AES_256_GCM, hmac::HMAC_SHA384),
            _ => (TLS13_CHACHA20_POLY1305_SHA256, &aead::CHACHA20_POLY1305, hmac::HMAC_SHA256),
        };
        // The library uses ring too; crates/transport/src/tls/verifier.rs says why.
        #[allow(deprecated)]
        let defaults = rustls::crypto::ring::default_provider();
        let provider = CryptoProvider { cipher_suites: vec![suite], ..defaults }.into();
        let label = if is_server { "SERVER_TRAFFIC_SECRET_0" } else { "CLIENT_TRAFFIC_SECRET_0" };
        let log = Arc::new(SecretLog(label, OnceLock::new()));
        let Credentials { tls, roots, certificate, key } = &*CREDENTIALS;
        let (mut session, mut connection): (_, Connection) = if is_server {
            let builder = ServerConfig::builder_with_provider(provider);
            let builder = builder.with_safe_default_protocol_versions().unwrap();
            let (chain, key) = (vec![certificate.clone()], key.clone_key());
            let mut config = builder.with_no_client_auth().with_single_cert(chain, key).unwrap();
            config.key_log = log.clone();
            config.send_tls13_tickets = 0;
            (tls.connect(NAME).unwrap(), ServerConnection::new(config.into()).unwrap().into())
        } else {
            let builder = ClientConfig::builder_with_provider(provider);
            let builder = builder.with_safe_default_protocol_versions().unwrap();
            let mut config = builder.with_root_certificates(roots.clone()).with_no_client_auth();
            config.key_log = log.clone();
            let client = ClientConnection::new(config.into(), NAME.try_into().unwrap());
            (tls.accept(false).unwrap(), client.unwrap().into())
        };
        for _ in 0..2 {
            session.flush(socket).unwrap();
            read(&mut connection, wire).unwrap();
            while connection.wants_write() {
                connection.write_tls(&mut wire).unwrap();
            }
            let received = session.receive(socket, &mut BytesMut::new(), &mut [0]);
            assert_eq!(received.unwrap_err().kind(), ErrorKind::WouldBlock);
        }
        assert!(!session.is_handshaking() && !connection.is_handshaking());
        let secret = hmac::Key::new(hash, log.1.get().unwrap());
        (Self { connection, cipher, secret, sequence: 0 }, session)
    }

    /// The data that the session has sent.
    pub fn receive(&mut self, wire: &UnixStream) -> Result<Vec<u8>, rustls::Error> {
        read(&mut self.connection, wire)
    }

    /// The next record. `body` is its content, its type and its padding.
    pub fn seal(&mut self, mut body: Vec<u8>) -> Vec<u8> {
        let [high, low] = u16::try_from(body.len() + self.cipher.tag_len()).unwrap().to_be_bytes();
        let header = [23, 3, 3, high, low];
        let mut nonce = self.derive("iv", aead::NONCE_LEN);
        for (byte, sequence) in nonce.iter_mut().rev().zip(self.sequence.to_le_bytes()) {
            *byte ^= sequence;
        }
        self.sequence += 1;
        let nonce = aead::Nonce::try_assume_unique_for_key(&nonce).unwrap();
        let key = aead::UnboundKey::new(self.cipher, &self.derive("key", self.cipher.key_len()));
        let key = aead::LessSafeKey::new(key.unwrap());
        key.seal_in_place_append_tag(nonce, aead::Aad::from(header), &mut body).unwrap();
        [&header[..], &body].concat()
    }

    pub fn update_key(&mut self) {
        let hash = self.secret.algorithm();
        let secret = self.derive("traffic upd", hash.digest_algorithm().output_len());
        (self.secret, self.sequence) = (hmac::Key::new(hash, &secret), 0);
    }

    /// The HKDF-Expand-Label function of TLS 1.3, for at most one block of output.
    fn derive(&self, label: &str, length: usize) -> Vec<u8> {
        let label = format!("tls13 {label}");
        let input = [&[0, length as u8, label.len() as u8], label.as_bytes(), &[0, 1]].concat();
        hmac::sign(&self.secret, &input).as_ref()[..length].to_vec()
    }
}

fn read(connection: &mut Connection, mut wire: &UnixStream) -> Result<Vec<u8>, rustls::Error> {
    let mut data = Vec::new();
    while connection.read_tls(&mut wire).is_ok_and(|count| count > 0) {
        let start = data.len();
        data.resize(start + connection.process_new_packets()?.plaintext_bytes_to_read(), 0);
        connection.reader().read_exact(&mut data[start..]).unwrap();
    }
    Ok(data)
}
