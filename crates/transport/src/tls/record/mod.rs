//! The TLS 1.3 record layer after the handshake (RFC 8446, section 5).
//!
//! rustls allocates a buffer for every record and copies it several times, in its unbuffered API
//! too. Here a byte is copied once to be sent, and most are not copied when they are received.
//! rustls still derives every key, and the ciphers are ring's.
//!
//! - `reader.rs`, `writer.rs`: the two directions. Read these first
//! - `control.rs`: received alerts, key updates and session tickets
//! - `key.rs`: the protection of one record

mod control;
mod key;
mod reader;
mod writer;

pub use key::{Key, KeySchedule};
pub use reader::Reader;
pub use writer::{Unsent, Writer};

/// The content type (u8), a fixed version and the length of the rest (u16, big-endian).
const HEADER_BYTES: usize = 5;
const CONTENT_BYTES_MAX: usize = 1 << 14;
const TAG_BYTES: usize = 16;
/// The real content type is one more byte, which is encrypted after the content.
const RECORD_BYTES_MAX: usize = HEADER_BYTES + CONTENT_BYTES_MAX + 1 + TAG_BYTES;

/// The length of the record that `bytes` begin with, or `None` if its header is incomplete.
pub fn length(bytes: &[u8]) -> Option<usize> {
    let &[.., high, low] = bytes.first_chunk::<HEADER_BYTES>()?;
    Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])))
}
