//! The trusted CAs, and the search for a path from a certificate to one of them.

use std::cell::Cell;
use std::cmp::Reverse;
use std::fmt;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use super::certificate::{date, Certificate, Validity};
use super::pem::PemFile;
use super::{diagnosis, TlsError};

/// The time to search a chain grows exponentially with its length, and any stranger can send one.
pub const INTERMEDIATES_MAX: usize = 4;

#[cfg(test)]
thread_local! {
    /// The chains that this thread has verified.
    pub static VERIFICATIONS: Cell<u64> = const { Cell::new(0) };
}

/// One certificate of the CA file.
#[derive(Debug, Clone)]
pub struct Authority {
    anchor: TrustAnchor<'static>,
    certificate: Certificate,
}

impl Authority {
    fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        let anchor = webpki::anchor_from_trusted_cert(der).ok()?.to_owned();
        Some(Self { anchor, certificate: Certificate::parse_issuer(der).ok()? })
    }

    pub fn validity(&self) -> Validity {
        self.certificate.validity
    }

    /// The subject and the key, which stay the same if only the certificate is renewed.
    pub fn identity(&self) -> [&[u8]; 2] {
        [&self.anchor.subject, &self.anchor.subject_public_key_info]
    }
}

/// The result of a successful search.
pub struct Path<'a> {
    pub authority: &'a Authority,
    /// Only those that were needed.
    pub intermediates: Vec<CertificateDer<'static>>,
}

/// Why a chain is refused. The text continues a sentence that begins with "the certificate".
#[derive(Debug)]
pub enum ChainError {
    UnknownIssuer,
    Expired(UnixTime),
    NotValidYet(UnixTime),
    CaExpired(u64),
    CaNotValidYet(u64),
    Unusable(String),
}

impl fmt::Display for ChainError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownIssuer => f.write_str(
                "was not issued by a CA in raft.tls.ca, or lacks an intermediate certificate",
            ),
            Self::Expired(at) => write!(f, "expired on {}", date(at.as_secs())),
            Self::NotValidYet(at) => {
                write!(f, "is not valid before {}; check the clocks", date(at.as_secs()))
            }
            Self::CaExpired(at) => write!(f, "is from a CA that expired on {}", date(*at)),
            Self::CaNotValidYet(at) => {
                write!(f, "is from a CA that is not valid before {}; check the clocks", date(*at))
            }
            Self::Unusable(cause) => f.write_str(cause),
        }
    }
}

impl std::error::Error for ChainError {}

/// The CAs. The one that expires last comes first, so a search prefers a renewed certificate.
#[derive(Debug, Clone)]
pub struct Authorities {
    all: Vec<Authority>,
    /// The same CAs in the same order, as the slice that webpki takes.
    anchors: Vec<TrustAnchor<'static>>,
    algorithms: Algorithms,
}

type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

impl Authorities {
    pub fn read(ca: &PemFile, algorithms: Algorithms) -> Result<Self, TlsError> {
        let mut all = Vec::new();
        for (index, der) in ca.certificates()?.iter().enumerate() {
            let malformed = || ca.error(format!("certificate {} is malformed", index + 1));
            all.push(Authority::parse(der).ok_or_else(malformed)?);
        }
        Ok(Self::new(all, algorithms))
    }

    fn new(mut all: Vec<Authority>, algorithms: Algorithms) -> Self {
        all.sort_by_key(|it| Reverse(it.validity().not_after));
        Self { anchors: all.iter().map(|it| it.anchor.clone()).collect(), all, algorithms }
    }

    pub fn with(&self, other: Option<&Authority>) -> Self {
        Self::new(self.all.iter().chain(other).cloned().collect(), self.algorithms)
    }

    pub fn with_all(&self, others: Option<&Self>) -> Self {
        let others = others.iter().flat_map(|it| &it.all);
        Self::new(self.all.iter().chain(others).cloned().collect(), self.algorithms)
    }

    pub fn contains(&self, authority: &Authority) -> bool {
        self.all.iter().any(|it| it.identity() == authority.identity())
    }

    pub fn validities(&self) -> impl Iterator<Item = Validity> + '_ {
        self.all.iter().map(Authority::validity)
    }

    /// Checks a chain as it was when it was `presented`. Its CA must have been valid at some time
    /// between then and `now`, because the CA's certificate may have been renewed since.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        (presented, now): (UnixTime, UnixTime),
    ) -> Result<Path<'_>, ChainError> {
        #[cfg(test)]
        VERIFICATIONS.set(VERIFICATIONS.get() + 1);
        if intermediates.len() > INTERMEDIATES_MAX {
            let cause = format!("has more than {INTERMEDIATES_MAX} intermediate certificates");
            return Err(ChainError::Unusable(cause));
        }
        // webpki ignores the dates of a trust anchor.
        let invalid_ca = Cell::new(None);
        let check_ca = |path: &VerifiedPath<'_>| {
            let Validity { not_before, not_after } = self.authority_of(path).validity();
            let error = if not_after < presented.as_secs() {
                ChainError::CaExpired(not_after)
            } else if not_before > now.as_secs() {
                ChainError::CaNotValidYet(not_before)
            } else {
                return Ok(());
            };
            invalid_ca.set(invalid_ca.take().or(Some(error)));
            Err(webpki::Error::UnknownIssuer)
        };
        let refused =
            |error| invalid_ca.take().unwrap_or_else(|| self.explain(&error, leaf, intermediates));
        let parsed = EndEntityCert::try_from(leaf).map_err(refused)?;
        let path = parsed
            .verify_for_usage(
                self.algorithms,
                &self.anchors,
                intermediates,
                presented,
                usage,
                None,
                Some(&check_ca),
            )
            .map_err(refused)?;
        let intermediates = path.intermediate_certificates().map(|it| it.der().into_owned());
        Ok(Path { authority: self.authority_of(&path), intermediates: intermediates.collect() })
    }

    /// Compares addresses, because a CA and its renewal have equal anchors.
    fn authority_of(&self, path: &VerifiedPath<'_>) -> &Authority {
        let position = self.anchors.iter().position(|it| std::ptr::eq(it, path.anchor()));
        &self.all[position.expect("the path ends at one of our anchors")]
    }

    fn explain(
        &self,
        error: &webpki::Error,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> ChainError {
        let leaf = Certificate::parse(leaf).unwrap_or_default();
        let intermediates: Vec<_> =
            intermediates.iter().filter_map(|it| Certificate::parse_issuer(it).ok()).collect();
        let is_named = |ca: &&Certificate| {
            intermediates.iter().chain([&leaf]).any(|it| it.issuer == ca.subject)
        };
        let roots: Vec<_> = self.all.iter().map(|it| &it.certificate).filter(is_named).collect();
        match (diagnosis::cause(error, &leaf, &intermediates, &roots), error) {
            (Some(cause), _) => ChainError::Unusable(cause),
            (_, webpki::Error::CertExpired { not_after, .. }) => ChainError::Expired(*not_after),
            (_, webpki::Error::CertNotValidYet { not_before, .. }) => {
                ChainError::NotValidYet(*not_before)
            }
            _ => ChainError::UnknownIssuer,
        }
    }
}
