//! The fields of an X.509 certificate that identity checks and messages need.

use std::net::IpAddr;
use std::time::Duration;

use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner};
use x509_cert::der::asn1::UintRef;
use x509_cert::der::oid::db::{rfc5912 as oids, rfc8410::ID_ED_25519};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::{self, DateTime, Decode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{KeyUsage, NameConstraints, SubjectAltName};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

/// The first byte of an EC point that has both coordinates.
const UNCOMPRESSED: u8 = 4;
/// A message lists at most this many names.
const NAMES_SHOWN: usize = 8;

/// When a certificate is valid, in seconds since 1970.
#[derive(Debug, Clone, Copy, Default)]
pub struct Validity {
    pub not_before: u64,
    pub not_after: u64,
}

/// A parsed certificate. Parsing verifies nothing.
#[derive(Debug, Clone, Default)]
pub struct Certificate {
    pub subject: String,
    pub issuer: String,
    pub validity: Validity,
    pub public_key: Vec<u8>,
    /// What kind of key it has, if signatures of that key cannot be verified.
    pub unsupported_key: Option<String>,
    pub critical_extensions: Vec<ObjectIdentifier>,
    /// It has a name constraint for URIs.
    pub constrains_uris: bool,
    /// It has a name constraint for directory names.
    pub constrains_subjects: bool,
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub uris: Vec<String>,
    /// Its key usage is unrestricted, or includes digital signatures.
    pub may_sign: bool,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Self, String> {
        let parsed = CertificateInner::<Raw>::from_der(der).map_err(malformed)?;
        let fields = parsed.tbs_certificate();
        let usage = fields.get_extension::<KeyUsage>().map_err(malformed)?;
        let mut certificate = Self {
            may_sign: usage.is_none_or(|(_, usage)| usage.digital_signature()),
            ..Self::without_names(fields)
        };
        let names = fields.get_extension::<SubjectAltName>().map_err(malformed)?;
        for name in names.into_iter().flat_map(|(_, names)| names.0) {
            match name {
                GeneralName::DnsName(name) => certificate.dns_names.push(name.to_string()),
                GeneralName::UniformResourceIdentifier(uri) => {
                    certificate.uris.push(uri.to_string());
                }
                GeneralName::IpAddress(ip) => certificate.addresses.extend(address(ip.as_bytes())),
                _ => {}
            }
        }
        Ok(certificate)
    }

    /// Leaves out the names and the key usage, which are malformed in some public CAs.
    pub fn parse_issuer(der: &[u8]) -> Result<Self, String> {
        let parsed = CertificateInner::<Raw>::from_der(der).map_err(malformed)?;
        Ok(Self::without_names(parsed.tbs_certificate()))
    }

    fn without_names(fields: &TbsCertificateInner<Raw>) -> Self {
        let constraints = fields.get_extension::<NameConstraints>().ok().flatten();
        let subtrees = constraints
            .into_iter()
            .flat_map(|(_, it)| [it.permitted_subtrees, it.excluded_subtrees]);
        let bases: Vec<GeneralName> = subtrees.flatten().flatten().map(|it| it.base).collect();
        let critical = fields.extensions().into_iter().flatten().filter(|it| it.critical);
        let key = fields.subject_public_key_info();
        Self {
            subject: fields.subject().to_string(),
            issuer: fields.issuer().to_string(),
            validity: Validity {
                not_before: fields.validity().not_before.to_unix_duration().as_secs(),
                not_after: fields.validity().not_after.to_unix_duration().as_secs(),
            },
            public_key: key.subject_public_key.raw_bytes().to_vec(),
            unsupported_key: unsupported_key(key),
            critical_extensions: critical.map(|it| it.extn_id).collect(),
            constrains_uris: bases
                .iter()
                .any(|it| matches!(it, GeneralName::UniformResourceIdentifier(_))),
            constrains_subjects: bases.iter().any(|it| matches!(it, GeneralName::DirectoryName(_))),
            ..Self::default()
        }
    }

    /// Its subject alternative names as openssl writes them, or `None` if it has none.
    pub fn describe_names(&self) -> Option<String> {
        let dns_names = self.dns_names.iter().map(|name| format!("DNS:{name:.80}"));
        let addresses = self.addresses.iter().map(|address| format!("IP:{address}"));
        let uris = self.uris.iter().map(|uri| format!("URI:{uri:.80}"));
        let names: Vec<String> = dns_names.chain(addresses).chain(uris).take(NAMES_SHOWN).collect();
        (!names.is_empty()).then(|| names.join(", ").escape_debug().to_string())
    }
}

fn malformed(error: der::Error) -> String {
    format!("a certificate is malformed: {error}")
}

fn unsupported_key(key: &SubjectPublicKeyInfoOwned) -> Option<String> {
    let (algorithm, bytes) = (key.algorithm.oid, key.subject_public_key.raw_bytes());
    if algorithm == oids::RSA_ENCRYPTION {
        let bits = 8 * Vec::<UintRef<'_>>::from_der(bytes).ok()?.first()?.as_bytes().len();
        return (!(2048..=8192).contains(&bits)).then(|| format!("RSA with {bits} bits"));
    }
    if algorithm != oids::ID_EC_PUBLIC_KEY {
        return (algorithm != ID_ED_25519)
            .then(|| format!("its type {algorithm} is not plain RSA, ECDSA or Ed25519"));
    }
    let kind = match key.algorithm.parameters.as_ref().and_then(|it| it.decode_as().ok()) {
        None => "ECDSA with explicit parameters instead of a named curve",
        Some(curve) if ![oids::SECP_256_R_1, oids::SECP_384_R_1].contains(&curve) => {
            "ECDSA with a curve other than P-256 or P-384"
        }
        Some(_) if bytes.first() != Some(&UNCOMPRESSED) => "ECDSA with a compressed point",
        Some(_) => return None,
    };
    Some(kind.to_owned())
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// A time in seconds since 1970, in the format of RFC 3339.
pub fn date(seconds: u64) -> String {
    let date = DateTime::from_unix_duration(Duration::from_secs(seconds));
    date.map_or_else(|_| seconds.to_string(), |date| date.to_string())
}
