//! The short text that a process publishes, such as its address for clients.
//!
//! A received text belongs to its link and ends with it, so none outlives its process.
//!
//! # Design
//!
//! A published text is a property of a link, and `Replica` never sees it. It is sent on each new link
//! and after a change, and is forgotten when the link ends, so it needs no version or expiry. The
//! replicas of Mako's `dbtest` agree on the end of a run in this way, because a restart would replay
//! a marker in the log.

use std::sync::Arc;

/// One line of at most [`Self::BYTES_MAX`] bytes. The empty text means that there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishedText(Arc<str>);

impl PublishedText {
    /// Enough for a URL with the longest host name.
    pub const BYTES_MAX: usize = 512;

    /// # Errors
    /// Why `text` cannot be published.
    pub fn new(text: &str) -> Result<Self, String> {
        let (length, limit) = (text.len(), Self::BYTES_MAX);
        if length > limit {
            return Err(format!("the published text has {length} bytes; the limit is {limit}"));
        }
        match text.char_indices().find(|&(_, it)| changes_layout(it)) {
            None => Ok(Self(text.into())),
            Some((at, found)) => Err(format!(
                "the published text has the control character {found:?} at byte {at}; it must be \
                 one line of plain text"
            )),
        }
    }

    /// An invalid text counts as none, because a hint is no reason to end a link.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        std::str::from_utf8(bytes).ok().and_then(|text| Self::new(text).ok()).unwrap_or_default()
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Nothing is published.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Hosts copy the text into logs and line-based protocols. Unicode also has separators of lines, and
/// characters that reverse the direction of what follows.
fn changes_layout(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_short_line_is_accepted_from_a_peer() {
        let longest = "é".repeat(PublishedText::BYTES_MAX / 2);
        assert_eq!(PublishedText::decode(longest.as_bytes()).as_str(), longest);
        for text in [&(longest + "x"), "a\r\nb", "a\0", "\x1b[2J", "\u{9b}", "\u{202e}"] {
            assert!(PublishedText::decode(text.as_bytes()).is_empty(), "{text:?}");
        }
        assert!(PublishedText::decode(b"a\xff").is_empty());
    }
}
