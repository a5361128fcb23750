//! Finds out why webpki has refused a chain. Its errors name neither the certificate nor the field.

use webpki::Error;
use x509_cert::der::oid::db::rfc5912 as oids;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::{Decode, SliceReader};

use super::certificate::{date, Certificate};

/// The extensions that webpki allows to be critical.
const UNDERSTOOD: [ObjectIdentifier; 6] = [
    oids::ID_CE_KEY_USAGE,
    oids::ID_CE_SUBJECT_ALT_NAME,
    oids::ID_CE_BASIC_CONSTRAINTS,
    oids::ID_CE_NAME_CONSTRAINTS,
    oids::ID_CE_CRL_DISTRIBUTION_POINTS,
    oids::ID_CE_EXT_KEY_USAGE,
];
const ECDSA_WITH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.1");

/// Continues a sentence that begins with "the certificate". `None` if the issuer is unknown or the
/// leaf is outside its validity, for which TLS has alerts of its own.
pub fn cause(
    error: &Error,
    leaf: &Certificate,
    intermediates: &[Certificate],
    roots: &[&Certificate],
) -> Option<String> {
    let issuers = || intermediates.iter().chain(roots.iter().copied());
    let unsupported_ca_key = || {
        let key = issuers().find_map(|it| it.unsupported_key.as_ref())?;
        Some(format!("is from a CA whose key is not supported: {key}"))
    };
    Some(match error {
        Error::CertExpired { not_after, .. } if not_after.as_secs() != leaf.validity.not_after => {
            format!("has an intermediate certificate that expired on {}", date(not_after.as_secs()))
        }
        Error::CertNotValidYet { not_before, .. }
            if not_before.as_secs() != leaf.validity.not_before =>
        {
            let date = date(not_before.as_secs());
            format!("has an intermediate certificate that is not valid before {date}")
        }
        Error::UnknownIssuer | Error::CertExpired { .. } | Error::CertNotValidYet { .. } => {
            return None
        }
        // With a supported key, this is another CA of the same name.
        Error::InvalidSignatureForPublicKey
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => unsupported_ca_key()?,
        Error::UnsupportedSignatureAlgorithmContext(context) => unsupported_ca_key()
            .unwrap_or_else(|| unsupported_signature(&context.signature_algorithm_id)),
        Error::UnsupportedCriticalExtension => critical_extension(leaf, intermediates),
        Error::NameConstraintViolation => name_constraint(leaf, issuers()),
        _ => fixed_cause(error).to_owned(),
    })
}

fn fixed_cause(error: &Error) -> &'static str {
    match error {
        Error::RequiredEkuNotFoundContext(_) | Error::EmptyEkuExtension => {
            "has the wrong extended key usage: a replica needs both serverAuth and clientAuth, \
             and an operator needs clientAuth, which intermediate certificates must allow too"
        }
        Error::CaUsedAsEndEntity => {
            "is a CA certificate (basicConstraints CA:TRUE); issue one with CA:FALSE from that CA"
        }
        Error::EndEntityUsedAsCa => {
            "has an intermediate certificate that lacks basicConstraints CA:TRUE"
        }
        Error::PathLenConstraintViolated => {
            "has more intermediate certificates than the pathlen of one of them allows"
        }
        Error::UnsupportedCertVersion => "or an intermediate certificate is not X.509 version 3",
        Error::InvalidCertValidity => "or an intermediate certificate expires before it is valid",
        Error::MalformedDnsIdentifier => "has a malformed DNS name",
        Error::MalformedNameConstraint | Error::InvalidNetworkMaskConstraint => {
            "is from a CA with a malformed name constraint"
        }
        Error::MaximumNameConstraintComparisonsExceeded
        | Error::MaximumPathBuildCallsExceeded
        | Error::MaximumPathDepthExceeded
        | Error::MaximumSignatureChecksExceeded => {
            "has too many possible issuers or name constraints to be checked"
        }
        _ => "or an intermediate certificate is malformed; inspect it with `openssl x509 -text`",
    }
}

fn unsupported_signature(algorithm: &[u8]) -> String {
    let oid = SliceReader::new(algorithm).and_then(|mut it| ObjectIdentifier::decode(&mut it));
    format!(
        "or an intermediate certificate is signed with an unsupported algorithm, {}; have it \
         signed with SHA-256 or SHA-384",
        name(oid.ok())
    )
}

fn critical_extension(leaf: &Certificate, intermediates: &[Certificate]) -> String {
    let unknown = |it: &Certificate| {
        it.critical_extensions.iter().copied().find(|oid| !UNDERSTOOD.contains(oid))
    };
    let (holder, oid) = match unknown(leaf) {
        Some(oid) => ("has", Some(oid)),
        None => ("has an intermediate certificate with", intermediates.iter().find_map(unknown)),
    };
    format!(
        "{holder} an unsupported critical extension, {}; have it issued without the critical flag",
        name(oid)
    )
}

fn name_constraint<'a>(
    leaf: &Certificate,
    issuers: impl Iterator<Item = &'a Certificate>,
) -> String {
    for issuer in issuers {
        if issuer.constrains_subjects {
            return "is from a CA with a dirName name constraint, which is not supported"
                .to_owned();
        }
        if issuer.constrains_uris && !leaf.uris.is_empty() {
            return "has a URI, and its CA has a URI name constraint, which is not supported; have \
                    it issued with only DNS names and IP addresses"
                .to_owned();
        }
    }
    let names = leaf.describe_names().unwrap_or_default();
    format!("has a name that the name constraints of its CA do not allow; its names are {names}")
}

fn name(oid: Option<ObjectIdentifier>) -> String {
    let Some(oid) = oid else { return "whose identifier is malformed".to_owned() };
    let names = [
        (oids::ECDSA_WITH_SHA_512, "ECDSA with SHA-512"),
        (oids::ECDSA_WITH_SHA_224, "ECDSA with SHA-224"),
        (ECDSA_WITH_SHA_1, "ECDSA with SHA-1"),
        (oids::SHA_224_WITH_RSA_ENCRYPTION, "RSA with SHA-224"),
        (oids::SHA_1_WITH_RSA_ENCRYPTION, "RSA with SHA-1"),
        (oids::MD_5_WITH_RSA_ENCRYPTION, "RSA with MD5"),
        (oids::ID_RSASSA_PSS, "RSA-PSS with SHA-1 or with a salt of another length than the hash"),
        (oids::ID_CE_CERTIFICATE_POLICIES, "certificatePolicies"),
        (oids::ID_CE_POLICY_CONSTRAINTS, "policyConstraints"),
        (oids::ID_CE_POLICY_MAPPINGS, "policyMappings"),
        (oids::ID_CE_INHIBIT_ANY_POLICY, "inhibitAnyPolicy"),
    ];
    let known = names.into_iter().find(|(known, _)| *known == oid);
    known.map_or_else(|| format!("OID {oid}"), |(_, name)| name.to_owned())
}
