//! The errors of rustls in words that say what to fix.

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

use super::authorities::ChainError;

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
            AlertDescription::CertificateUnknown => {
                "it refuses our certificate or its CA, and logs the cause".to_owned()
            }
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
fn certificate_error(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => ChainError::UnknownIssuer.to_string(),
        CertificateError::ExpiredContext { not_after, .. } => {
            ChainError::Expired(*not_after).to_string()
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            ChainError::NotValidYet(*not_before).to_string()
        }
        CertificateError::Other(other) if other.0.is::<ChainError>() => other.0.to_string(),
        // The chain was accepted, so the error is about the signature of the handshake.
        _ => "has an unsupported key, or another key has signed the handshake".to_owned(),
    }
}
