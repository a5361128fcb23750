//! The errors of rustls in words that say what to fix.

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

use super::certificate::date;

/// Why a connection has failed. "It" is the other side.
pub fn connection_error(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => format!("its certificate {}", certificate_error(error)),
        Error::NoCertificatesPresented => "it presented no certificate".to_owned(),
        Error::AlertReceived(alert) => match alert {
            AlertDescription::UnknownCA | AlertDescription::DecryptError => {
                "it does not trust the CA of our certificate; check raft.tls.ca there".to_owned()
            }
            AlertDescription::CertificateExpired => {
                "by its clock, our certificate has expired or is not valid yet".to_owned()
            }
            AlertDescription::CertificateRequired => "it requires a client certificate".to_owned(),
            _ => format!("it ended TLS with the alert {alert:?}"),
        },
        Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => "it does not support TLS 1.3".to_owned(),
        _ => format!("TLS failed: {error}"),
    }
}

/// Continues a sentence that begins with "the certificate".
pub fn certificate_error(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired on {}", date(not_after.as_secs()))
        }
        CertificateError::Expired => "has expired".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; check the clocks", date(not_before.as_secs()))
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "was not issued by a CA in raft.tls.ca, or lacks an intermediate certificate".to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "has the wrong extended key usage: a replica needs both serverAuth and clientAuth"
                .to_owned()
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed with an unsupported algorithm, such as SHA-1 or ECDSA P-521".to_owned()
        }
        // rustls passes these on from its verifier without a variant of its own.
        _ if format!("{error:?}").contains("CaUsedAsEndEntity") => {
            "is a CA certificate (basicConstraints CA:TRUE); issue one with CA:FALSE from that CA"
                .to_owned()
        }
        _ => format!("is invalid: {error}"),
    }
}
