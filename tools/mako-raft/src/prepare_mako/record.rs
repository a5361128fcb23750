//! The file in Mako's tree from which the edits are undone.
//!
//! After the header, each edited file has three fields: its path, its original text and its
//! prepared text. A field is a line with its length, and then that many bytes. A line `end` follows.

use std::collections::BTreeMap;

pub const PATH: &str = ".mako-raft-undo";
const HEADER: &str = "For mako-raft prepare-mako --undo, format 1\n";
const END: &str = "end\n";

#[derive(Clone)]
pub struct Versions {
    pub original: String,
    pub prepared: String,
}

pub type Record = BTreeMap<String, Versions>;

/// An empty record has no file.
pub fn format(record: &Record) -> Option<String> {
    let mut text = HEADER.to_owned();
    for (path, Versions { original, prepared }) in record {
        for field in [path, original, prepared] {
            text += &format!("{}\n{field}", field.chars().count());
        }
    }
    (!record.is_empty()).then(|| text + END)
}

pub fn parse(text: &str) -> Option<Record> {
    let mut rest = text.strip_prefix(HEADER)?;
    let mut record = Record::new();
    while rest != END {
        let mut field = || {
            let (length, tail) = rest.split_once('\n')?;
            let (end, _) = tail.char_indices().nth(length.parse().ok()?)?;
            rest = &tail[end..];
            Some(tail[..end].to_owned())
        };
        record.insert(field()?, Versions { original: field()?, prepared: field()? });
    }
    Some(record)
}
