//! The message by which two processes compare the names of their shards.
//!
//! A greeting has no space for a name, and earlier releases accept nothing after it. So if a hello
//! says that its sender has a name, a named receiver sends its tag, gets one back, and only then
//! answers. A tag is as long as a greeting:
//!
//! ```text
//! magic 8 | XXH3 of the name u64 | the first 28 bytes of the name, padded with zeros | CRC32C
//! ```

use std::fmt;

use super::greeting::{GREETING_BYTES, NAME_TAG_MAGIC};
use crate::types::checksum::{crc32c, xxh3};
use crate::types::members::ShardName;

const PREFIX_BYTES: usize = 28;

/// Identifies a shard name. It displays as the name, as far as that fits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NameTag {
    hash: u64,
    prefix: [u8; PREFIX_BYTES],
}

impl NameTag {
    pub fn of(name: &ShardName) -> Self {
        let (name, mut prefix) = (name.as_str().as_bytes(), [0; PREFIX_BYTES]);
        let length = name.len().min(PREFIX_BYTES);
        prefix[..length].copy_from_slice(&name[..length]);
        Self { hash: xxh3(name), prefix }
    }

    pub fn encode(&self) -> [u8; GREETING_BYTES] {
        let mut bytes = [0; GREETING_BYTES];
        bytes[..8].copy_from_slice(&NAME_TAG_MAGIC);
        bytes[8..16].copy_from_slice(&self.hash.to_le_bytes());
        bytes[16..44].copy_from_slice(&self.prefix);
        let crc = crc32c(&bytes[..44]);
        bytes[44..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// `None` unless the bytes are an intact tag.
    pub fn decode(bytes: &[u8; GREETING_BYTES]) -> Option<Self> {
        let hash = u64::from_le_bytes(bytes[8..16].try_into().ok()?);
        let tag = Self { hash, prefix: bytes[16..44].try_into().ok()? };
        (tag.encode() == *bytes).then_some(tag)
    }
}

impl fmt::Display for NameTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = self.prefix.split(|&byte| byte == 0).next().unwrap_or_default();
        match xxh3(prefix) == self.hash {
            true => write!(f, "\"{}\"", prefix.escape_ascii()),
            false => write!(f, "\"{}...\" (hash {:016x})", prefix.escape_ascii(), self.hash),
        }
    }
}
