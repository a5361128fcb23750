//! Checks the other side of a handshake for rustls.

use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, ring, CryptoProvider};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use webpki::KeyUsage;

use super::authorities::{Authorities, ChainError};
use super::cache::ChainCache;
use super::pem::PemFile;
use super::TlsError;

/// AES-128 comes first because it is the fastest cipher on server CPUs.
// ring is deprecated for its lack of a post-quantum key exchange. aws-lc has one, but is a large C
// library that every host would have to compile.
#[allow(deprecated)]
pub fn provider() -> Arc<CryptoProvider> {
    let cipher_suites = vec![
        ring::cipher_suite::TLS13_AES_128_GCM_SHA256,
        ring::cipher_suite::TLS13_AES_256_GCM_SHA384,
        ring::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    Arc::new(CryptoProvider { cipher_suites, ..ring::default_provider() })
}

/// A rustls server chooses P-384 whenever a client offers it, and that key exchange takes several
/// times as long as the rest of a handshake. Our servers still accept it.
pub fn client_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.retain(|it| it.name() != rustls::NamedGroup::secp384r1);
    Arc::new(provider)
}

pub fn read_authorities(ca: &PemFile) -> Result<Authorities, TlsError> {
    Authorities::read(ca, provider().signature_verification_algorithms.all)
}

/// Checks a peer's chain and its signature, but no name. A process is not identified by a host
/// name alone, so the caller checks the name with `identity.rs` before it sends anything.
#[derive(Debug)]
pub struct ChainVerifier {
    authorities: Arc<Authorities>,
    provider: Arc<CryptoProvider>,
    /// See `overlap.rs`. The real names of the CAs are never sent: any stranger would learn them,
    /// and a large bundle would not fit.
    hint: Option<DistinguishedName>,
    is_mandatory: bool,
    /// The chains that have passed in each role. Every handshake still proves that the peer has the key.
    servers: Mutex<ChainCache<()>>,
    clients: Mutex<ChainCache<()>>,
}

impl ChainVerifier {
    pub fn new(authorities: Arc<Authorities>, hint: Option<DistinguishedName>) -> Arc<Self> {
        Self::create(authorities, hint, true)
    }

    /// Also accepts a client without a certificate.
    pub fn optional(authorities: Arc<Authorities>) -> Arc<Self> {
        Self::create(authorities, None, false)
    }

    fn create(
        authorities: Arc<Authorities>,
        hint: Option<DistinguishedName>,
        is_mandatory: bool,
    ) -> Arc<Self> {
        let (servers, clients) = Default::default();
        Arc::new(Self { authorities, provider: provider(), hint, is_mandatory, servers, clients })
    }

    /// The variant of the error decides which alert the other side gets.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        (usage, cache): (KeyUsage, &Mutex<ChainCache<()>>),
        time: UnixTime,
    ) -> Result<(), CertificateError> {
        let verify = || self.authorities.verify(leaf, intermediates, usage, (time, time)).map(drop);
        let verified =
            cache.lock().get_or_check((leaf, intermediates), &self.authorities, time, verify);
        verified.map_err(|error| match error {
            ChainError::UnknownIssuer => CertificateError::UnknownIssuer,
            ChainError::Expired(not_after) => CertificateError::ExpiredContext { time, not_after },
            ChainError::NotValidYet(not_before) => {
                CertificateError::NotValidYetContext { time, not_before }
            }
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}

impl ServerCertVerifier for ChainVerifier {
    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        self.hint.as_ref().map(std::slice::from_ref)
    }

    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, intermediates, (KeyUsage::server_auth(), &self.servers), now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(rustls::PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for ChainVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.hint.as_slice()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, intermediates, (KeyUsage::client_auth(), &self.clients), now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ServerCertVerifier::supported_verify_schemes(self)
    }
}
