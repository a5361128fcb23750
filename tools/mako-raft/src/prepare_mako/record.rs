//! The file in Mako's tree from which the edits are undone.
//!
//! After the header, each entry has three fields: a file's path, its original text and its
//! prepared text. A field is a line with its length, and then that many bytes. A line `end` follows.

use std::collections::BTreeMap;

pub const PATH: &str = ".mako-raft-undo";
const HEADER: &str = "For mako-raft prepare-mako --undo, format 1\n";
const END: &str = "end\n";

#[derive(Clone, PartialEq)]
pub struct Versions {
    pub original: String,
    pub prepared: String,
}

/// A file has several entries if it was prepared again while its earlier edits were absent.
pub type Record = BTreeMap<String, Vec<Versions>>;

/// An empty record has no file.
pub fn format(record: &Record) -> Option<String> {
    let mut text = HEADER.to_owned();
    for (path, entries) in record {
        for field in entries.iter().flat_map(|it| [path, &it.original, &it.prepared]) {
            text += &format!("{}\n{field}", field.chars().count());
        }
    }
    (!record.is_empty()).then(|| text + END)
}

pub fn parse(text: &str) -> Option<Record> {
    // The record's own line endings may have been converted with the rest of the tree.
    let text = text.replace(super::text::line_ending(text), "\n");
    let mut rest = text.strip_prefix(HEADER)?;
    let mut record = Record::new();
    while rest != END {
        let mut field = || {
            let (length, tail) = rest.split_once('\n')?;
            let (end, _) = tail.char_indices().nth(length.parse().ok()?)?;
            rest = &tail[end..];
            Some(tail[..end].to_owned())
        };
        let entries = record.entry(field()?).or_default();
        entries.push(Versions { original: field()?, prepared: field()? });
    }
    Some(record)
}
