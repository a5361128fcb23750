//! Certificates for tests, made in memory. `tools/mako-raft/tests/tls.rs` uses those of openssl.

mod authorities;
mod identity;
mod overlap;
mod records;
mod rotation;
mod session;

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::UnixTime;
use tempfile::TempDir;

pub use super::verifier::provider;
use super::{PeerCertificate, Tls};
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
        Self::with_key(name, KeyPair::generate().unwrap(), (1975, 4096))
    }

    /// Valid from the beginning of the first year to the beginning of the second.
    fn with_key(name: &str, key: KeyPair, (from, to): (i32, i32)) -> Self {
        let mut parameters = CertificateParams::default();
        [parameters.not_before, parameters.not_after] =
            [from, to].map(|year| rcgen::date_time_ymd(year, 1, 1));
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(parameters, key).unwrap())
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
        let (mut parameters, key) =
            (CertificateParams::new(names).unwrap(), KeyPair::generate().unwrap());
        change(&mut parameters);
        Issued {
            cert: parameters.signed_by(&key, &self.0).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }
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
    let sockets: [UnixStream; 2] = UnixStream::pair().unwrap().into();
    let mut sessions = [client.connect("host").unwrap(), server.accept(true).unwrap()];
    for (from, to) in [(0, 1), (1, 0), (0, 1)] {
        sessions[from].flush(&sockets[from]).unwrap();
        sockets[to].set_nonblocking(true).unwrap();
        while sessions[to].is_handshaking() && sessions[to].read_handshake(&sockets[to]).is_ok() {
            sessions[to].process().map_err(|error| error.to_string())?;
        }
    }
    Ok(sessions.map(|session| session.peer_certificate().unwrap()))
}
