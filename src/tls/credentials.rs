//! From a process's three files to checked rustls configurations.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, Error, ServerConfig};

use super::certificate::{date, Certificate};
use super::pem::PemFile;
use super::verifier::{provider, ChainVerifier, INTERMEDIATES_MAX};
use super::{explain, identity, TlsError};
use crate::types::tls::{Subject, TlsFiles};

const DAY_S: u64 = 24 * 60 * 60;
/// The warning begins this long before the expiry, or for a short-lived certificate in the last
/// fifth of its life. cert-manager renews earlier, when a third is left.
const WARNING_S: u64 = 30 * DAY_S;
const WARNING_SHARE: u64 = 5;

/// The three files, as read at one moment.
#[derive(Clone, PartialEq, Eq)]
pub struct Contents {
    ca: PemFile,
    cert: PemFile,
    key: PemFile,
}

impl Contents {
    pub fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        Ok(Self {
            ca: PemFile::read("ca", &files.ca)?,
            cert: PemFile::read("cert", &files.cert)?,
            key: PemFile::read("key", &files.key)?,
        })
    }
}

/// When a certificate expires, and the warning for the time before.
pub struct Expiry {
    pub at: u64,
    warns_from: u64,
    file: String,
}

impl Expiry {
    fn of(certificate: &Certificate, file: &PemFile) -> Self {
        let at = certificate.not_after;
        let margin = WARNING_S.min(at.saturating_sub(certificate.not_before) / WARNING_SHARE);
        Self { at, warns_from: at - margin, file: file.path().display().to_string() }
    }

    pub fn warning(&self, now: u64) -> Option<String> {
        let verb = if now > self.at { "expired" } else { "expires" };
        (now >= self.warns_from).then(|| {
            format!(
                "the certificate in {} {verb} on {}, after which replicas cannot start or \
                 reconnect; replace the file, which needs no restart",
                self.file,
                date(self.at)
            )
        })
    }
}

/// Everything that is made from one version of the files.
pub struct Credentials {
    /// Requires a client certificate.
    pub server: Arc<ServerConfig>,
    /// Asks for none.
    pub public_server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
    pub verifier: Arc<ChainVerifier>,
    pub expiry: Expiry,
    pub ca_expiry: Option<Expiry>,
    pub name_warning: Option<String>,
}

impl Credentials {
    /// Checks the files as a peer would, so that a mistake shows here and names its file.
    pub fn new(contents: &Contents, subject: &Subject, now: UnixTime) -> Result<Self, TlsError> {
        let Contents { ca, cert, key } = contents;
        let verifier = ChainVerifier::new(ca)?;
        let own = certified_key(cert, key)?;
        let (leaf, intermediates) = (&own.cert[0], &own.cert[1..]);
        let chain: Result<Vec<_>, _> = own.cert.iter().map(|it| Certificate::parse(it)).collect();
        let chain = chain.map_err(|cause| cert.error(cause))?;
        identity::check_name(leaf, subject).map_err(|cause| cert.error(cause))?;
        if !chain[0].may_sign {
            return Err(cert.error("the certificate's key usage lacks digitalSignature"));
        }
        let as_client = |()| verifier.verify_client_cert(leaf, intermediates, now);
        let verified = verifier.verify(leaf, intermediates, now).and_then(as_client);
        verified.map_err(|error| invalid(cert, &error))?;

        // A file may contain an expired or unrelated certificate that no peer needs.
        let is_current = |it: &&Certificate| it.not_after >= now.as_secs();
        let first = chain.iter().filter(is_current).min_by_key(|it| it.not_after);
        let expiry = Expiry::of(first.unwrap_or(&chain[0]), cert);
        let ca_expiry = issuer_expiry(ca, &chain)?;
        if let Some(expired) = ca_expiry.as_ref().filter(|it| it.at < now.as_secs()) {
            return Err(ca.error(format!("the CA certificate expired on {}", date(expired.at))));
        }
        let name_warning = identity::localhost_warning(leaf, subject);
        let own = Arc::new(SingleCertAndKey::from(own));
        Ok(Self {
            server: server_config(verifier.clone(), &own),
            public_server: server_config(WebPkiClientVerifier::no_client_auth(), &own),
            client: client_config(verifier.clone(), Some(own)),
            verifier,
            expiry,
            ca_expiry,
            name_warning,
        })
    }
}

fn invalid(cert: &PemFile, error: &Error) -> TlsError {
    match error {
        Error::InvalidCertificate(error) => {
            cert.error(format!("the certificate {}", explain::certificate_error(error)))
        }
        _ => cert.error(error.to_string()),
    }
}

/// The key with its chain. The key's own certificate comes first, wherever it is in the file.
pub fn certified_key(cert: &PemFile, key: &PemFile) -> Result<CertifiedKey, TlsError> {
    let mut chain = cert.certificates()?;
    if chain.len() > 1 + INTERMEDIATES_MAX {
        return Err(
            cert.error(format!("has more than {INTERMEDIATES_MAX} intermediate certificates"))
        );
    }
    let signer = provider().key_provider.load_private_key(key.private_key()?).map_err(|_| {
        key.error(
            "the key is damaged or of an unsupported type; use RSA with 2048 to 4096 bits, ECDSA \
             with P-256 or P-384, or Ed25519",
        )
    })?;
    // The verifier's parser refuses the version 1 certificates that have no SAN, so it is not used.
    let public_key = signer.public_key().unwrap_or_else(|| Vec::new().into());
    let has_key = |certificate: &CertificateDer<'_>| {
        !public_key.is_empty() && certificate.windows(public_key.len()).any(|it| *it == *public_key)
    };
    let Some(position) = chain.iter().position(has_key) else {
        let cause = format!("the key does not match the certificate in {}", cert.path().display());
        return Err(key.error(cause));
    };
    chain[..=position].rotate_right(1);
    Ok(CertifiedKey::new(chain, signer))
}

/// Of the CA that has issued the chain. After a renewal, a bundle may contain it twice.
fn issuer_expiry(ca: &PemFile, chain: &[Certificate]) -> Result<Option<Expiry>, TlsError> {
    let authorities = ca.certificates()?;
    let authorities = authorities.iter().filter_map(|it| Certificate::parse(it).ok());
    let issuers = authorities.filter(|ca| chain.iter().any(|it| it.issuer == ca.subject));
    Ok(issuers.max_by_key(|it| it.not_after).map(|it| Expiry::of(&it, ca)))
}

/// Sessions are never resumed, so every connection is checked against the present CAs.
fn server_config(
    clients: Arc<dyn ClientCertVerifier>,
    own: &Arc<SingleCertAndKey>,
) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    let builder = builder.expect("the provider has TLS 1.3 cipher suites");
    let mut config = builder.with_client_cert_verifier(clients).with_cert_resolver(own.clone());
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

pub fn client_config(
    verifier: Arc<ChainVerifier>,
    own: Option<Arc<SingleCertAndKey>>,
) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    let builder = builder.expect("the provider has TLS 1.3 cipher suites");
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(own),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Arc::new(config)
}
