//! Changes to a text that keep its indentation and line endings.

use std::ops::Range;

/// Maps each byte to one character, so that a file in any encoding keeps its bytes.
pub fn decode(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// The inverse of [`decode`].
pub fn encode(text: &str) -> Vec<u8> {
    text.chars().map(|character| character as u8).collect()
}

pub fn line_number(text: &str, offset: usize) -> usize {
    text[..offset].matches('\n').count() + 1
}

pub fn line_start(text: &str, offset: usize) -> usize {
    text[..offset].rfind('\n').map_or(0, |newline| newline + 1)
}

pub fn next_line(text: &str, offset: usize) -> usize {
    text[offset..].find('\n').map_or(text.len(), |newline| offset + newline + 1)
}

/// The ending of the first line.
pub fn line_ending(text: &str) -> &'static str {
    if text[..next_line(text, 0)].ends_with("\r\n") {
        "\r\n"
    } else {
        "\n"
    }
}

pub fn indentation(text: &str, offset: usize) -> &str {
    let line = &text[line_start(text, offset)..];
    &line[..line.len() - line.trim_start_matches([' ', '\t']).len()]
}

pub fn replace(text: &str, range: Range<usize>, new: &str) -> String {
    [&text[..range.start], new, &text[range.end..]].concat()
}

/// Inserts whole lines. Those that begin with `#` are not indented.
pub fn insert_lines(text: &str, offset: usize, indentation: &str, lines: &str) -> String {
    let ending = line_ending(text);
    let mut new = String::from(if line_start(text, offset) == offset { "" } else { ending });
    for line in lines.lines() {
        new.extend([if line.starts_with('#') { "" } else { indentation }, line, ending]);
    }
    replace(text, offset..offset, &new)
}

/// Removes the range with the blanks before it, and its line too if nothing else is on it.
pub fn remove(text: &str, range: Range<usize>) -> String {
    let start = text[..range.start].trim_end_matches([' ', '\t']).len();
    let end = next_line(text, range.end);
    if start != line_start(text, start) {
        return replace(text, start..range.end, "");
    }
    match text[range.end..end].trim_ascii_start().len() {
        0 => replace(text, start..end, ""),
        rest => replace(text, range.start..end - rest, ""),
    }
}
