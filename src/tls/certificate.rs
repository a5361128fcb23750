//! The fields of an X.509 certificate that identity checks and messages need.

use std::net::IpAddr;
use std::time::Duration;

use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::{DateTime, Decode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{KeyUsage, SubjectAltName};

/// A message lists at most this many names.
const NAMES_SHOWN: usize = 8;

/// A parsed certificate. Parsing verifies nothing.
#[derive(Debug, Default)]
pub struct Certificate {
    pub subject: String,
    pub issuer: String,
    /// In seconds since 1970.
    pub not_before: u64,
    pub not_after: u64,
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub uris: Vec<String>,
    /// Its key usage is unrestricted, or includes digital signatures.
    pub may_sign: bool,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Self, String> {
        let malformed = |error| format!("a certificate is malformed: {error}");
        let parsed = CertificateInner::<Raw>::from_der(der).map_err(malformed)?;
        let fields = parsed.tbs_certificate();
        let usage = fields.get_extension::<KeyUsage>().map_err(malformed)?;
        let mut certificate = Self {
            subject: fields.subject().to_string(),
            issuer: fields.issuer().to_string(),
            not_before: fields.validity().not_before.to_unix_duration().as_secs(),
            not_after: fields.validity().not_after.to_unix_duration().as_secs(),
            may_sign: usage.is_none_or(|(_, usage)| usage.digital_signature()),
            ..Self::default()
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

    /// Its subject alternative names as openssl writes them, or `None` if it has none.
    pub fn describe_names(&self) -> Option<String> {
        let dns_names = self.dns_names.iter().map(|name| format!("DNS:{name:.80}"));
        let addresses = self.addresses.iter().map(|address| format!("IP:{address}"));
        let uris = self.uris.iter().map(|uri| format!("URI:{uri:.80}"));
        let names: Vec<String> = dns_names.chain(addresses).chain(uris).take(NAMES_SHOWN).collect();
        (!names.is_empty()).then(|| names.join(", ").escape_debug().to_string())
    }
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
