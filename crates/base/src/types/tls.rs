//! The TLS settings, and what is reported about the certificates in use.

use std::path::{Path, PathBuf};

use crate::types::status::words;

/// Stands for the process name in the path of a TLS file or of the control socket.
pub const PROCESS_PLACEHOLDER: &str = "{process}";

/// `path` with [`PROCESS_PLACEHOLDER`] replaced by `name`.
pub fn path_for_process(path: &Path, name: &str) -> PathBuf {
    match path.to_str() {
        Some(text) => text.replace(PROCESS_PLACEHOLDER, name).into(),
        None => path.to_owned(),
    }
}

/// Whether the links between replicas use TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// Plaintext only.
    Off,
    /// TLS with peers that offer it, and plaintext with the others. This is for migrations.
    Optional,
    /// TLS only.
    #[default]
    Required,
}

words!(TlsMode {
    Off => "off",
    Optional => "optional",
    Required => "required",
});

/// Whether the status port uses TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StatusTls {
    /// HTTP, and plain text for `nc`.
    #[default]
    Off,
    /// HTTPS for any client.
    On,
    /// HTTPS for clients with a certificate from the shard's CA.
    Mutual,
}

/// The PEM files of one process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificates of the trusted CAs.
    pub ca: PathBuf,
    /// Its certificate, followed by any intermediate certificates.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

impl TlsFiles {
    /// The same paths with [`PROCESS_PLACEHOLDER`] replaced.
    pub fn for_process(&self, name: &str) -> Self {
        let expand = |path| path_for_process(path, name);
        Self { ca: expand(&self.ca), cert: expand(&self.cert), key: expand(&self.key) }
    }
}

/// A process for which a certificate must be valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// Its name.
    pub process: String,
    /// Its host, and while it moves its former host too.
    pub hosts: Vec<String>,
    /// The names of the shard's other processes.
    pub others: Vec<String>,
}

impl Subject {
    /// The beginning of a URI that names a process.
    pub const URI_PREFIX: &str = "urn:mako-raft:process:";

    /// The URI that names this process in a certificate. Unlike a DNS name, it suits any process.
    pub fn uri(process: &str) -> String {
        let escape = |byte: u8| match byte {
            b'-' | b'.' | b'_' => char::from(byte).to_string(),
            _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
            _ => format!("%{byte:02X}"),
        };
        Self::URI_PREFIX.to_owned() + &process.bytes().map(escape).collect::<String>()
    }
}

/// The beginning of a URI that names an operator in a certificate.
pub const OPERATOR_URI_PREFIX: &str = "urn:mako-raft:operator:";
/// What [`is_operator_name`] accepts.
pub const OPERATOR_RULE: &str = "1 to 64 letters, digits, dots, hyphens, underscores and @";

/// Such a name needs no escaping in a URI, a file name or a log message.
pub fn is_operator_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_@".contains(&byte);
    (1..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// The state of a process's certificates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CertificateStatus {
    /// When its certificate or one of the intermediates expires, in seconds since 1970.
    pub expires_at: u64,
    /// The same for the CA that has issued them.
    pub ca_expires_at: Option<u64>,
    /// When the warnings about `expires_at` begin.
    pub warns_from: u64,
    /// When the warnings about `ca_expires_at` begin.
    pub ca_warns_from: u64,
    /// How often changed files have been loaded.
    pub reloads: u64,
    /// Why the present files are not in use.
    pub reload_error: Option<String>,
    /// What is about to expire, or is unsafe.
    pub warnings: Vec<String>,
}
