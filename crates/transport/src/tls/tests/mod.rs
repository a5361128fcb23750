//! Certificates for tests, made in memory. `tools/mako-raft/tests/tls.rs` uses those of openssl.

mod authorities;
mod identity;
mod overlap;
mod records;
mod reuse;
mod rotation;
mod session;

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use tempfile::TempDir;

use super::authorities::{Authorities, VERIFICATIONS};
use super::pem::PemFile;
use super::trust::{PeerAuthorities, Trust};
pub use super::verifier::provider;
use super::verifier::read_authorities;
use super::{PeerCertificate, Session, Tls};
use crate::types::tls::{Subject, TlsFiles};

const YEAR_2100: u64 = 4_102_444_800;
const DAY_S: u64 = 24 * 60 * 60;

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its key, as PEM.
pub struct Issued {
    pub cert: String,
    pub key: String,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        Self::with_key(name, key(), (1975, 4096))
    }

    fn with_key(name: &str, key: KeyPair, years: (i32, i32)) -> Self {
        Self(CertifiedIssuer::self_signed(Self::parameters(name, years), key).unwrap())
    }

    fn parameters(name: &str, years: (i32, i32)) -> CertificateParams {
        let mut parameters = CertificateParams::default();
        set_validity(&mut parameters, years);
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters
    }

    fn authorities(&self) -> Arc<Authorities> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, self.pem()).unwrap();
        Arc::new(read_authorities(&PemFile::read("ca", file.path()).unwrap()).unwrap())
    }

    fn trust(&self) -> Trust {
        Trust::new(PeerAuthorities { shard: self.authorities(), cluster: self.authorities() })
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    pub fn issue(&self, names: &[&str]) -> Issued {
        self.issue_with(names, |_| ())
    }

    pub fn issue_with(
        &self,
        names: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Issued {
        let names: Vec<String> = names.iter().map(|name| name.to_string()).collect();
        let (mut parameters, key) = (CertificateParams::new(names).unwrap(), key());
        change(&mut parameters);
        Issued {
            cert: parameters.signed_by(&key, &self.0).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }
}

impl Issued {
    fn der(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(self.cert.as_bytes()).unwrap()
    }
}

/// Of the kind that `mako-raft certs` makes.
fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

/// From the beginning of the first year to the beginning of the second.
fn set_validity(parameters: &mut CertificateParams, (from, to): (i32, i32)) {
    [parameters.not_before, parameters.not_after] =
        [from, to].map(|year| rcgen::date_time_ymd(year, 1, 1));
}

/// The number of chains that this thread has verified.
pub fn verifications() -> u64 {
    VERIFICATIONS.get()
}

pub fn files(directory: &Path) -> TlsFiles {
    let [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| directory.join(name));
    TlsFiles { ca, cert, key }
}

pub fn write(directory: &Path, ca: &str, issued: &Issued) {
    let files = files(directory);
    fs::create_dir_all(directory).unwrap();
    for (path, text) in [(files.ca, ca), (files.cert, &issued.cert), (files.key, &issued.key)] {
        fs::write(path, text).unwrap();
    }
}

pub fn subject(process: &str) -> Subject {
    Subject { process: process.to_owned(), hosts: Vec::new(), others: Vec::new() }
}

/// The files of a process that trusts `ca`, loaded.
pub fn load(ca: &str, issued: &Issued, process: &str) -> (Arc<Tls>, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), ca, issued);
    (Arc::new(Tls::load(files(directory.path()), subject(process)).unwrap()), directory)
}

fn time(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

/// The certificate that each side has accepted from the other, or the first error.
fn handshake(client: &Tls, server: &Tls) -> Result<[PeerCertificate; 2], String> {
    complete([client.connect("host").unwrap(), server.accept(true).unwrap()])
}

fn complete(mut sessions: [Session; 2]) -> Result<[PeerCertificate; 2], String> {
    let sockets: [UnixStream; 2] = UnixStream::pair().unwrap().into();
    for (from, to) in [(0, 1), (1, 0), (0, 1)] {
        sessions[from].flush(&sockets[from]).unwrap();
        sockets[to].set_nonblocking(true).unwrap();
        while sessions[to].is_handshaking() && sessions[to].read_handshake(&sockets[to]).is_ok() {
            sessions[to].process().map_err(|error| error.to_string())?;
        }
    }
    Ok(sessions.map(|session| session.peer_certificate().unwrap()))
}
