//! One YAML document as a tree in which every value knows its line.
//!
//! The library expands aliases and merges, within limits. Scalars keep their spelling, because names
//! such as `007` enter the shard's fingerprint.

use std::fmt;
use std::rc::Rc;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{Error, Location, NonFiniteFloatPolicy, Spanned};

use super::error::quoted;

/// With aliases expanded. The largest shard that is accepted has about 200,000.
const VALUES_MAX: usize = 500_000;
/// The same for the length of their text.
const EXPANDED_BYTES_MAX: usize = 16 << 20;

/// A value and where it stands.
#[derive(Debug)]
pub(super) struct Node {
    /// Counted from 1. For an empty value, the line of its key.
    pub(super) line: usize,
    pub(super) value: Value,
}

#[derive(Debug)]
pub(super) enum Value {
    /// Nothing, `~` or `null`.
    Null,
    /// A text, a number or anything else, as it was written.
    Scalar(String),
    Sequence(Vec<Rc<Node>>),
    Mapping(Vec<Entry>),
}

/// One key of a mapping.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) line: usize,
    pub(super) value: Rc<Node>,
}

/// Why a text was refused.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) line: usize,
    /// Empty if no single key is wrong.
    pub(super) key: String,
    pub(super) found: String,
    pub(super) expected: String,
}

impl Node {
    /// What a message calls this value.
    pub(super) fn described(&self) -> String {
        match &self.value {
            Value::Null => "nothing".to_owned(),
            Value::Scalar(text) => quoted(text),
            Value::Sequence(_) => "a list".to_owned(),
            Value::Mapping(_) => "a map".to_owned(),
        }
    }
}

/// A value that was given outside any file. An empty text is `Null`.
pub(super) fn text(text: &str) -> Rc<Node> {
    let value = if text.is_empty() { Value::Null } else { Value::Scalar(text.to_owned()) };
    Rc::new(Node { line: 1, value })
}

/// Reads one document. An empty text is `Null`.
pub(super) fn parse(text: &str) -> Result<Rc<Node>, Fault> {
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_nodes: VALUES_MAX,
            max_total_scalar_bytes: EXPANDED_BYTES_MAX,
            enforce_alias_anchor_ratio: false,
        },
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        with_snippet: false,
    };
    let root = serde_saphyr::from_str_with_options(text, options);
    node(root.map_err(|error| refusal(text, &error))?, text, None)
}

fn fault(line: usize, found: impl Into<String>, expected: &str) -> Fault {
    Fault { line, key: String::new(), found: found.into(), expected: expected.to_owned() }
}

fn line_of(location: Location) -> usize {
    (location.line() as usize).max(1)
}

fn node(raw: Spanned<Raw>, text: &str, key: Option<(&str, usize)>) -> Result<Rc<Node>, Fault> {
    let mut line = line_of(raw.defined);
    let value = match raw.value {
        Raw::Null => {
            line = key.map_or(line, |(_, line)| line);
            Value::Null
        }
        Raw::Typed => {
            let span = raw.defined.span();
            let (start, length) = span.byte_offset().zip(span.byte_len()).unwrap_or_default();
            Value::Scalar(text[start as usize..][..length as usize].to_owned())
        }
        // Bytes that could not be decoded are harmless in a comment, but would change a name or a path.
        Raw::Text(text) if text.contains(char::REPLACEMENT_CHARACTER) => {
            let expected = "a file saved as UTF-8; only comments may have another encoding";
            let key = key.map(|(key, _)| key.to_owned()).unwrap_or_default();
            return Err(Fault { key, ..fault(line, "a character that is not UTF-8", expected) });
        }
        Raw::Text(text) => Value::Scalar(text),
        Raw::Sequence(items) => {
            let items = items.into_iter().map(|item| node(item, text, None));
            Value::Sequence(items.collect::<Result<_, _>>()?)
        }
        Raw::Mapping(pairs) => {
            let entries = pairs.into_iter().map(|(key, value)| entry(key, value, text));
            Value::Mapping(entries.collect::<Result<_, _>>()?)
        }
    };
    Ok(Rc::new(Node { line, value }))
}

fn entry(key: Spanned<Raw>, value: Spanned<Raw>, text: &str) -> Result<Entry, Fault> {
    let key = node(key, text, None)?;
    let Value::Scalar(name) = &key.value else {
        return Err(fault(key.line, format!("{} as a key", key.described()), "a name as key"));
    };
    let value = node(value, text, Some((name, key.line)))?;
    Ok(Entry { key: name.clone(), line: key.line, value })
}

fn refusal(text: &str, error: &Error) -> Fault {
    let line = error.location().map_or(1, line_of);
    match error.original_error() {
        Error::DuplicateMappingKey { key, .. } => Fault {
            key: key.clone().unwrap_or_default(),
            ..fault(line, "given a second time", "each key once in a map")
        },
        Error::MultipleDocuments { .. } => {
            fault(line, "a second YAML document", "one document per file")
        }
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => {
            let found = "too many, too long or too deeply nested values, with aliases expanded";
            fault(line, found, "a smaller file")
        }
        error => not_yaml(text, line, error),
    }
}

/// Adds the causes that are easy to overlook. A no-break space looks like a blank, but YAML takes it
/// for a letter, and often fails only on the next line.
fn not_yaml(text: &str, line: usize, error: &Error) -> Fault {
    let mut found = format!("not YAML: {:.200}", error.to_string());
    let mut nearby = text.lines().zip(1..).take(line).skip(line.saturating_sub(2));
    if let Some((_, line)) = nearby.find(|(text, _)| text.contains('\u{a0}')) {
        found += &format!(", with a no-break space on line {line}");
    }
    let value =
        text.lines().nth(line - 1).and_then(|it| it.split_once(": ").or(it.split_once("- ")));
    let is_address =
        |it: &str| it.starts_with(['*', ':']) || it.starts_with('[') && it.contains("]:");
    if value.is_some_and(|(_, it)| is_address(it.trim_start())) {
        fault(line, found, "a YAML file, in which an address that begins with *, [ or : is quoted")
    } else {
        fault(line, found, "a YAML file in UTF-8")
    }
}

/// A value as the library reads it.
enum Raw {
    Null,
    /// A number or a truth value, whose spelling only the document has.
    Typed,
    Text(String),
    Sequence(Vec<Spanned<Raw>>),
    Mapping(Vec<(Spanned<Raw>, Spanned<Raw>)>),
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(RawVisitor)
    }
}

struct RawVisitor;

macro_rules! typed {
    ($($method:ident: $kind:ty),*) => {
        $(fn $method<E>(self, _: $kind) -> Result<Raw, E> {
            Ok(Raw::Typed)
        })*
    };
}

impl<'de> Visitor<'de> for RawVisitor {
    type Value = Raw;

    typed!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_i128: i128, visit_u128: u128, visit_f64: f64);

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a text, a list or a map")
    }

    fn visit_unit<E>(self) -> Result<Raw, E> {
        Ok(Raw::Null)
    }

    fn visit_str<E>(self, text: &str) -> Result<Raw, E> {
        Ok(Raw::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Raw, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Raw::Sequence)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Raw, A::Error> {
        std::iter::from_fn(|| pairs.next_entry().transpose())
            .collect::<Result<_, _>>()
            .map(Raw::Mapping)
    }
}
