//! Reads certificates and keys from PEM files, however an editor or a tool has saved them.

use std::io::Read;
use std::path::Path;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::TlsError;
use crate::sys::descriptors;

/// Debian's bundle of all public CAs has 0.2 MiB.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// A file in DER format begins with a SEQUENCE.
const DER_SEQUENCE: u8 = 0x30;

/// The contents of the file that a setting names.
#[derive(Clone, PartialEq, Eq)]
pub struct PemFile {
    setting: &'static str,
    path: Box<Path>,
    bytes: Vec<u8>,
}

impl PemFile {
    pub fn read(setting: &'static str, path: &Path) -> Result<Self, TlsError> {
        let mut file = Self { setting, path: path.into(), bytes: Vec::new() };
        let unreadable = |error| TlsError::new(setting, path, format!("cannot be read: {error}"));
        // Opening a named pipe would block.
        if !path.metadata().map_err(unreadable)?.is_file() {
            return Err(file.error("is not a regular file"));
        }
        let source = descriptors::open(|| std::fs::File::open(path)).map_err(unreadable)?;
        source.take(FILE_BYTES_MAX + 1).read_to_end(&mut file.bytes).map_err(unreadable)?;
        if file.bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(file.error(format!("is larger than {} MiB", FILE_BYTES_MAX >> 20)));
        }
        Ok(file)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn error(&self, cause: impl Into<String>) -> TlsError {
        TlsError::new(self.setting, &self.path, cause)
    }

    /// At least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let text = self.text();
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        match found {
            Ok(found) if found.is_empty() => Err(self.lacks("certificate", &text)),
            Ok(found) => Ok(found),
            Err(_) => Err(self.damaged()),
        }
    }

    /// The first key in the file.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        let text = self.text();
        if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("4,ENCRYPTED") {
            return Err(self.error(
                "the key is encrypted; remove the passphrase with `openssl pkey -in FILE -out NEW`",
            ));
        }
        let key = PrivateKeyDer::pem_slice_iter(text.as_bytes()).next();
        key.ok_or_else(|| self.lacks("private key", &text))?.map_err(|_| self.damaged())
    }

    /// PEM is ASCII, so dropping all other bytes also removes byte-order marks and decodes UTF-16.
    fn text(&self) -> String {
        let ascii = self.bytes.iter().filter(|byte| matches!(byte, 1..=0x7e));
        let text: String = ascii.map(|&byte| char::from(byte)).collect();
        // Concatenating files that lack a final newline puts two markers on one line.
        let text = text.replace("-----BEGIN ", "\n-----BEGIN ");
        text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
    }

    fn damaged(&self) -> TlsError {
        self.error("a PEM block is damaged or cut off")
    }

    fn lacks(&self, wanted: &str, text: &str) -> TlsError {
        let label = text.lines().find_map(|line| line.strip_prefix("-----BEGIN "));
        self.error(match label {
            Some(label) => {
                let label = label.trim_end_matches('-');
                format!("contains no {wanted}; its first PEM block is {:?}", format!("{label:.40}"))
            }
            None if self.bytes.is_empty() => "is empty".to_owned(),
            None if self.bytes[0] == DER_SEQUENCE => {
                "looks like DER or PKCS#12; convert it to PEM with openssl".to_owned()
            }
            None => format!("contains no {wanted}: there is no line \"-----BEGIN ...\""),
        })
    }
}
