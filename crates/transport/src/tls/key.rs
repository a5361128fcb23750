//! Pairs a private key with its certificate.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::oid::db::rfc5912::{SECP_256_R_1, SECP_384_R_1};
use x509_cert::der::{Decode, Encode, Tag, TagNumber, Tagged};

use super::authorities::INTERMEDIATES_MAX;
use super::certificate::Certificate;
use super::pem::PemFile;
use super::verifier::provider;
use super::TlsError;

const SUPPORTED: &str = "use RSA with 2048, 3072 or 4096 bits and the exponent 65537, ECDSA with \
                         P-256 or P-384, or Ed25519";

/// The key with its chain. The key's own certificate comes first, wherever it is in the file.
pub fn certified_key(cert: &PemFile, key: &PemFile) -> Result<CertifiedKey, TlsError> {
    let mut chain = cert.certificates()?;
    if chain.len() > 1 + INTERMEDIATES_MAX {
        return Err(
            cert.error(format!("has more than {INTERMEDIATES_MAX} intermediate certificates"))
        );
    }
    let parsed: Result<Vec<_>, _> = chain.iter().map(|it| Certificate::parse_issuer(it)).collect();
    let (parsed, private) = (parsed.map_err(|cause| cert.error(cause))?, key.private_key()?);
    let load = |key| provider().key_provider.load_private_key(key).ok();
    let signer = load(private.clone_key())
        .or_else(|| parsed.iter().find_map(|it| load(with_public_key(&private, &it.public_key)?)));
    let position = signer.as_ref().and_then(|signer| {
        let public_key = signer.public_key()?;
        chain.iter().position(|it: &CertificateDer<'_>| contains(it, &public_key))
    });
    if let (Some(signer), Some(position)) = (&signer, position) {
        chain[..=position].rotate_right(1);
        return Ok(CertifiedKey::new(chain, signer.clone()));
    }

    let der = private.secret_der();
    let has_known_curve =
        [SECP_256_R_1, SECP_384_R_1].iter().any(|it| contains(der, it.as_bytes()));
    Err(if fields(der).is_none() {
        key.error("the key is damaged")
    } else if signer.is_none() && !has_known_curve {
        key.error(format!("the key's type, size or parameters are not supported; {SUPPORTED}"))
    } else if let Some(kind) = &parsed[0].unsupported_key {
        cert.error(format!("the certificate's key is not supported: {kind}"))
    } else {
        key.error(format!("the key does not match the certificate in {}", cert.path().display()))
    })
}

/// An EC key may lack its public part, which ring requires. This takes that part from a
/// certificate, and ring then checks that the two belong together.
fn with_public_key(key: &PrivateKeyDer<'_>, point: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(_) => fields(key.secret_der())?.get(2)?.value(),
        _ => key.secret_der(),
    };
    let [version, secret, ..] = fields(sec1)?[..] else { return None };
    if secret.tag() != Tag::OctetString {
        return None;
    }
    // A BIT STRING begins with the number of its unused bits.
    let point = AnyRef::new(Tag::BitString, &[&[0], point].concat()).ok()?.to_der().ok()?;
    let tag = Tag::ContextSpecific { constructed: true, number: TagNumber(1) };
    let complete = vec![version, secret, AnyRef::new(tag, &point).ok()?].to_der().ok()?;
    Some(PrivateKeyDer::Sec1(complete.into()))
}

/// The elements of a SEQUENCE.
fn fields(der: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::from_der(der).ok()
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|it| it == part)
}
