//! From a file's bytes to its text, however an editor saved it.
//!
//! Text in another encoding is common in comments and harmless there. Only the YAML parser knows what a comment is, so
//! what can't be decoded stays in the text as a [`stray`] character, which `yaml.rs` refuses in keys and values.

use std::char::DecodeUtf16Error;

use super::yaml::Fault;

/// The first of 256 private-use characters, one for each byte that can't be decoded.
const STRAYS: u32 = 0x10_ff00;

/// Stands in the text for a byte that can't be decoded.
fn stray(byte: u8) -> char {
    char::from_u32(STRAYS + u32::from(byte)).expect("plane 16 ends at 0x10ffff")
}

/// The first byte of `text` that could not be decoded.
pub(super) fn stray_byte(text: &str) -> Option<u8> {
    text.chars().find_map(|c| u8::try_from(u32::from(c).checked_sub(STRAYS)?).ok())
}

/// The start of a private-use plane, in which [`escape`] places the characters that are not printable.
const ESCAPES: u32 = 0xf_0000;

/// Whether YAML 1.2 forbids `c` inside a document.
fn is_unprintable(c: char) -> bool {
    (c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{85}'))
        || matches!(c, '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Hides an unprintable character from the parser, which would refuse it even in a comment. Earlier releases accept it.
pub(super) fn escape(c: char) -> char {
    char::from_u32(ESCAPES + u32::from(c)).filter(|_| is_unprintable(c)).unwrap_or(c)
}

/// Reverses [`escape`].
pub(super) fn unescape(c: char) -> char {
    let original = u32::from(c).checked_sub(ESCAPES).and_then(char::from_u32);
    original.filter(|&original| is_unprintable(original)).unwrap_or(c)
}

/// The text of a file in UTF-8 or UTF-16, with or without a byte-order mark.
///
/// # Errors
/// The text has a NUL character. The YAML parser would take it for the end of the file.
pub(super) fn decode(bytes: &[u8]) -> Result<String, Fault> {
    let text = match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => utf_8(text),
        [0xff, 0xfe, text @ ..] => utf_16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf_16(text, u16::from_be_bytes),
        // Without a mark: a configuration begins with ASCII characters, also in a comment.
        [1..=0xff, 0, 1..=0xff, 0, ..] => utf_16(bytes, u16::from_le_bytes),
        [0, 1..=0xff, 0, 1..=0xff, ..] => utf_16(bytes, u16::from_be_bytes),
        _ => utf_8(bytes),
    };
    match text.find('\0') {
        Some(at) => Err(Fault {
            line: line_at(&text, at),
            key: String::new(),
            found: "a NUL character".to_owned(),
            expected: "a text file, saved as UTF-8: it may be damaged here".to_owned(),
        }),
        None => Ok(text),
    }
}

fn utf_8(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(stray));
    }
    text
}

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let (pairs, rest) = bytes.as_chunks();
    let cut = rest.iter().copied().map(stray);
    let units = pairs.iter().copied().map(unit);
    let half = |error: DecodeUtf16Error| stray((error.unpaired_surrogate() >> 8) as u8);
    char::decode_utf16(units).map(|c| c.unwrap_or_else(half)).chain(cut).collect()
}

/// The line of the character at `at`, counted from 1 as the YAML parser does: `\n`, `\r\n` and `\r` end a line.
fn line_at(text: &str, at: usize) -> usize {
    let before = text[..at].replace("\r\n", "\n");
    1 + before.matches(['\n', '\r']).count()
}
