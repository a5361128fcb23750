//! Chooses between two certificates while a new CA reaches the replicas one at a time.
//!
//! A peer that still has the old files accepts only the old certificate, and one that was started
//! with the new files accepts only the new one. So each side names the CA of its newest certificate
//! in the TLS extension `certificate_authorities`. The hint selects a certificate and grants no trust.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{DistinguishedName, SignatureScheme};
use x509_cert::der::Encode;
use x509_cert::name::Name;

use super::authorities::Authority;
use crate::types::checksum::xxh3;

/// Stands for a CA in a handshake. Its own subject would not do, because a CA with a new key often
/// keeps the subject.
pub fn hint(authority: &Authority) -> DistinguishedName {
    let text = format!("CN={:016x}", xxh3(&authority.identity().concat()));
    text.parse::<Name>().and_then(|name| name.to_der()).expect("the name is well formed").into()
}

/// The certificates that this process can present.
#[derive(Debug)]
pub struct OwnCertificates {
    current: Arc<CertifiedKey>,
    previous: Option<(DistinguishedName, Arc<CertifiedKey>)>,
}

impl OwnCertificates {
    pub fn new(
        current: Arc<CertifiedKey>,
        previous: Option<(&Authority, Arc<CertifiedKey>)>,
    ) -> Arc<Self> {
        Arc::new(Self { current, previous: previous.map(|(issuer, key)| (hint(issuer), key)) })
    }

    fn choose<'a>(&self, mut hints: impl Iterator<Item = &'a [u8]>) -> Arc<CertifiedKey> {
        match &self.previous {
            Some((issuer, key)) if hints.any(|hint| hint == issuer.as_ref()) => key.clone(),
            _ => self.current.clone(),
        }
    }
}

impl ResolvesServerCert for OwnCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.choose(hello.certificate_authorities().into_iter().flatten().map(AsRef::as_ref)))
    }
}

impl ResolvesClientCert for OwnCertificates {
    fn resolve(&self, hints: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.choose(hints.iter().copied()))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
