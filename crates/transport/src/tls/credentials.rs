//! From a process's three files to checked rustls configurations.

use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use webpki::KeyUsage;

use super::authorities::{self, Authorities, Authority, ChainError};
use super::certificate::{date, Certificate, Validity};
use super::key::certified_key;
use super::overlap::{self, OwnCertificates};
use super::pem::PemFile;
use super::trust::PeerAuthorities;
use super::verifier::{client_provider, provider, read_authorities, ChainVerifier};
use super::{identity, TlsError};
use crate::types::tls::{Subject, TlsFiles};

const DAY_S: u64 = 24 * 60 * 60;
/// The warning begins this long before the expiry, or for a short-lived certificate in the last
/// fifth of its life. cert-manager renews earlier, when a third is left.
const WARNING_S: u64 = 30 * DAY_S;
const WARNING_SHARE: u64 = 5;

/// The files, as read at one moment.
#[derive(Clone, PartialEq, Eq)]
pub struct Contents {
    ca: PemFile,
    cert: PemFile,
    key: PemFile,
    cluster_ca: Option<PemFile>,
}

impl Contents {
    pub fn read(files: &TlsFiles, cluster_ca: Option<&Path>) -> Result<Self, TlsError> {
        Ok(Self {
            ca: PemFile::read("ca", &files.ca)?,
            cert: PemFile::read("cert", &files.cert)?,
            key: PemFile::read("key", &files.key)?,
            cluster_ca: cluster_ca.map(|it| PemFile::read("cluster_ca", it)).transpose()?,
        })
    }

    pub fn has_same_cas(&self, other: &Self) -> bool {
        self.ca == other.ca
    }
}

/// When a certificate expires, and the warning for the time before.
pub struct Expiry {
    pub at: u64,
    pub warns_from: u64,
    file: String,
}

impl Expiry {
    fn of(validity: Validity, file: &PemFile) -> Self {
        let at = validity.not_after;
        let margin = WARNING_S.min(at.saturating_sub(validity.not_before) / WARNING_SHARE);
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

/// One version of the files, after all checks.
pub struct CheckedFiles {
    authorities: Authorities,
    /// Trusted only for the reports of other shards.
    cluster_authorities: Option<Authorities>,
    own: Arc<CertifiedKey>,
    /// The CA at which the chain of `own` ends.
    issuer: Authority,
    pub expiry: Expiry,
    pub ca_expiry: Expiry,
    pub name_warning: Option<String>,
}

impl CheckedFiles {
    /// Checks the files as a peer would, so that a mistake shows here and names its file.
    pub fn new(contents: &Contents, subject: &Subject, now: UnixTime) -> Result<Self, TlsError> {
        let Contents { ca, cert, key, cluster_ca } = contents;
        let authorities = read_authorities(ca)?;
        let own = Arc::new(certified_key(cert, key)?);
        let (parsed, path) = check_chain(&own.cert, &authorities, (cert, ca), Some(subject), now)?;
        let needed = path.intermediates.iter().filter_map(|it| Certificate::parse_issuer(it).ok());
        let first_to_expire = needed.fold(parsed.validity, |first, it| {
            std::cmp::min_by_key(first, it.validity, |validity| validity.not_after)
        });
        Ok(Self {
            expiry: Expiry::of(first_to_expire, cert),
            ca_expiry: Expiry::of(path.authority.validity(), ca),
            name_warning: identity::localhost_warning(&own.cert[0], subject),
            issuer: path.authority.clone(),
            cluster_authorities: cluster_ca.as_ref().map(read_authorities).transpose()?,
            authorities,
            own,
        })
    }

    /// Whether these files contain the CA of the certificate in `other`.
    pub fn trusts(&self, other: &Self) -> bool {
        self.authorities.contains(&other.issuer)
    }
}

/// Checks `cert` as a peer would, without its private key. A status client has no `subject`.
pub fn check_certificate(
    cert: &Path,
    ca: &Path,
    subject: Option<&Subject>,
) -> Result<(), TlsError> {
    let ca = PemFile::read("ca", ca)?;
    let authorities = read_authorities(&ca)?;
    let cert = PemFile::read("cert", cert)?;
    check_chain(&cert.certificates()?, &authorities, (&cert, &ca), subject, UnixTime::now())
        .map(drop)
}

/// Returns the leaf of a chain that is not empty, and its path to a CA. An error names the file at
/// fault.
fn check_chain<'a>(
    chain: &[CertificateDer<'_>],
    authorities: &'a Authorities,
    (cert, ca): (&PemFile, &PemFile),
    subject: Option<&Subject>,
    now: UnixTime,
) -> Result<(Certificate, authorities::Path<'a>), TlsError> {
    let (leaf, intermediates) = (&chain[0], &chain[1..]);
    let parsed = Certificate::parse(leaf).map_err(|cause| cert.error(cause))?;
    let verify = |usage| {
        authorities.verify(leaf, intermediates, usage, (now, now)).map_err(|error| {
            let is_ca = matches!(error, ChainError::CaExpired(_) | ChainError::CaNotValidYet(_));
            let file = if is_ca { ca } else { cert };
            file.error(format!("the certificate {error}"))
        })
    };
    let mut verified = verify(KeyUsage::client_auth());
    if let Some(subject) = subject {
        verified = verified.and(verify(KeyUsage::server_auth()));
        // A host name never matches a certificate that webpki refuses, so that refusal comes first.
        if verified.is_ok() || parsed.describe_names().is_none() {
            identity::check_name(leaf, subject).map_err(|cause| cert.error(cause))?;
        }
    }
    let path = verified?;
    if !parsed.may_sign {
        return Err(cert.error("the certificate's key usage lacks digitalSignature"));
    }
    Ok((parsed, path))
}

/// Files that have been replaced, and whose certificate and CA stay in use for a time.
#[derive(Clone)]
pub struct Overlap {
    pub previous: Arc<CheckedFiles>,
    /// In seconds since 1970.
    pub ends_at: u64,
}

/// What new connections use.
pub struct Credentials {
    /// For peers.
    pub server: Arc<ServerConfig>,
    /// Sends no hint, because an HTTPS client would withhold a certificate that does not match it.
    pub status_server: Arc<ServerConfig>,
    /// Asks for no client certificate.
    pub public_server: Arc<ServerConfig>,
    /// Asks for one, and also accepts a client without.
    pub optional_server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
    /// A TLS handshake with a peer accepts all of them.
    pub authorities: PeerAuthorities,
    pub files: Arc<CheckedFiles>,
    pub overlap: Option<Overlap>,
}

impl Credentials {
    pub fn new(files: Arc<CheckedFiles>, overlap: Option<Overlap>, sends_hint: bool) -> Self {
        let previous = overlap.as_ref().map(|it| &it.previous);
        let authorities = Arc::new(files.authorities.with(previous.map(|it| &it.issuer)));
        let own = OwnCertificates::new(
            files.own.clone(),
            previous.map(|it| (&it.issuer, it.own.clone())),
        );
        let hint = sends_hint.then(|| overlap::hint(&files.issuer));
        let all_authorities = Arc::new(authorities.with_all(files.cluster_authorities.as_ref()));
        let verifier = ChainVerifier::new(all_authorities.clone(), hint);
        Self {
            server: server_config(verifier.clone(), &own),
            status_server: server_config(ChainVerifier::new(authorities.clone(), None), &own),
            public_server: server_config(WebPkiClientVerifier::no_client_auth(), &own),
            optional_server: server_config(ChainVerifier::optional(authorities.clone()), &own),
            client: client_config(verifier, Some(own)),
            authorities: PeerAuthorities { shard: authorities, cluster: all_authorities },
            files,
            overlap,
        }
    }
}

/// Sessions are never resumed, so every connection is checked against the present CAs.
fn server_config(
    clients: Arc<dyn ClientCertVerifier>,
    own: &Arc<OwnCertificates>,
) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    let builder = builder.expect("the provider has TLS 1.3 cipher suites");
    let mut config = builder.with_client_cert_verifier(clients).with_cert_resolver(own.clone());
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.enable_secret_extraction = true;
    Arc::new(config)
}

pub fn client_config(
    verifier: Arc<ChainVerifier>,
    own: Option<Arc<OwnCertificates>>,
) -> Arc<ClientConfig> {
    let builder =
        ClientConfig::builder_with_provider(client_provider()).with_protocol_versions(&[&TLS13]);
    let builder = builder.expect("the provider has TLS 1.3 cipher suites");
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(own),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    config.enable_secret_extraction = true;
    Arc::new(config)
}
