//! Certificates for tests, made in memory. `tools/mako-raft/tests/tls.rs` uses those of openssl.

mod identity;
mod rotation;
mod session;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;

pub use super::verifier::provider;
use super::Tls;
use crate::types::tls::{Subject, TlsFiles};

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its key, as PEM.
pub struct Issued {
    pub cert: String,
    pub key: String,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap())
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
