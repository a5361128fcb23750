//! Certificates and TLS 1.3 sessions, on rustls. This module does not know the peer protocol.
//!
//! | file | job |
//! |---|---|
//! | `store.rs` | the credentials in use, and their rotation. Read this first |
//! | `credentials.rs` | from files to checked rustls configurations |
//! | `pem.rs`, `key.rs`, `certificate.rs` | reading the files, and the fields of a certificate |
//! | `overlap.rs` | which certificate to present while the CA changes |
//! | `identity.rs` | which process a certificate is valid for |
//! | `authorities.rs`, `verifier.rs` | checking a chain, and a handshake |
//! | `trust.rs` | whether a peer may join this shard, or only talk to it |
//! | `cache.rs` | how long the result of such a check is reused |
//! | `diagnosis.rs`, `explain.rs` | the reasons for a failure in plain words |
//! | `session.rs` | one connection |
//! | `handshake.rs`, `record/` | its two phases: the handshake by rustls, and then encryption in place |
//! | `client.rs` | a blocking HTTPS client for the command line |
//! | `disabled.rs` | the same interface for a build without the feature `tls` |
//!
//! # Design
//!
//! - The overlap of two CAs is opt-in, because the files look the same after a routine change of
//!   the CA and after a revocation. With it, each side sends a hash of its CA in the TLS extension
//!   `certificate_authorities`, from which the other chooses its old or its new certificate.
//! - The certificate files are polled. Unlike inotify, polling works on every file system and with
//!   every way of replacing a file.
//! - A chain is verified twice. The TLS handshake accepts the CAs of all shards, and operators. The
//!   second verification decides whether the peer may join this shard, or only talk to it. The
//!   handshake thread performs both. After a reload, the thread that reads the files repeats the
//!   second for existing connections, so the event loop only reads the result.
//! - A verification is reused only for the same chain, CAs and role, and never past a reload or the
//!   expiry of any of those certificates. Every handshake still proves that the peer has the key.
//! - A client does not offer P-384 for the key exchange. rustls would choose it, and it would take
//!   most of the CPU time of a handshake.
//! - Sessions are not resumed. That would save no round trip, and only the two signatures and their
//!   checks, which are cheap with P-256. A new leader would also need a stock of tickets from every
//!   voter of the other shards.

#[cfg(feature = "tls")]
mod authorities;
#[cfg(feature = "tls")]
mod cache;
#[cfg(feature = "tls")]
mod certificate;
#[cfg(feature = "tls")]
mod client;
#[cfg(feature = "tls")]
mod credentials;
#[cfg(feature = "tls")]
mod diagnosis;
#[cfg(not(feature = "tls"))]
mod disabled;
#[cfg(feature = "tls")]
mod explain;
#[cfg(feature = "tls")]
mod handshake;
#[cfg(feature = "tls")]
mod identity;
#[cfg(feature = "tls")]
mod key;
#[cfg(feature = "tls")]
mod overlap;
#[cfg(feature = "tls")]
mod pem;
#[cfg(feature = "tls")]
mod record;
#[cfg(feature = "tls")]
mod session;
#[cfg(feature = "tls")]
mod store;
#[cfg(feature = "tls")]
mod trust;
#[cfg(feature = "tls")]
mod verifier;

#[cfg(all(test, feature = "tls"))]
pub(crate) mod tests;

use std::fmt;
use std::path::{Path, PathBuf};

#[cfg(not(feature = "tls"))]
pub use disabled::{PeerCertificate, Session, StatusClient, Tls};
#[cfg(feature = "tls")]
pub use {
    client::StatusClient, credentials::check_certificate, session::Session, store::Tls,
    trust::PeerCertificate,
};

/// Whether this build has TLS.
pub const IS_BUILT_IN: bool = cfg!(feature = "tls");

/// Whether a connection that begins with this byte speaks TLS: it is a handshake or an alert.
pub fn begins_record(first_byte: u8) -> bool {
    matches!(first_byte, 0x15 | 0x16)
}

/// Why a TLS file cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsError {
    setting: &'static str,
    file: PathBuf,
    cause: String,
}

impl TlsError {
    fn new(setting: &'static str, file: &Path, cause: impl Into<String>) -> Self {
        Self { setting, file: file.to_owned(), cause: cause.into() }
    }
}

impl fmt::Display for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "raft.tls.{}: {}: {}", self.setting, self.file.display(), self.cause)
    }
}

impl std::error::Error for TlsError {}
