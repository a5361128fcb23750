//! The name that an operator gives to a shard.

use std::fmt;
use std::str::FromStr;

use crate::types::checksum::xxh3;

/// The longest stem of a file name that leaves space for its directory in the path of a socket.
const STEM_BYTES_MAX: usize = 48;

/// `raft.shard_name`. It needs no quoting in a file name, an HTTP header or a metric label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardName(String);

impl ShardName {
    /// What a name may be, for messages.
    pub const RULE: &str =
        "1 to 128 letters, digits, '.', '_' and '-', beginning with a letter or a digit";

    /// The name as it was written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The stem for a file that belongs to one process of this shard.
    pub fn file_stem(&self, process: &str) -> String {
        let plain = format!("{self}@{process}");
        if plain.len() <= STEM_BYTES_MAX && process.chars().all(is_plain) {
            return plain;
        }
        format!("{:.1$}+{2:016x}", self.0, STEM_BYTES_MAX - 17, xxh3(plain.as_bytes()))
    }
}

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "._-".contains(letter)
}

impl FromStr for ShardName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_valid = text.len() <= 128
            && text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.chars().all(is_plain);
        is_valid.then(|| Self(text.to_owned())).ok_or("a shard name that is not valid")
    }
}

impl fmt::Display for ShardName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_that_was_not_rendered_is_no_name() {
        for text in ["", "$(NAMESPACE).db", "{{ name }}", "a/b", "-a", "a b", &"a".repeat(129)] {
            assert!(text.parse::<ShardName>().is_err(), "{text}");
        }
    }

    #[test]
    fn file_stems_are_short_and_distinct() {
        let stem = |name: &str, process| name.parse::<ShardName>().unwrap().file_stem(process);
        assert_eq!(stem("prod.orders", "db-0"), "prod.orders@db-0");
        let long = "a".repeat(128);
        let stems =
            [stem(&long, "p1"), stem(&long, "p2"), stem(&long[1..], "p1"), stem("a", "../p")];
        assert!(stems.iter().all(|it| it.len() <= STEM_BYTES_MAX && !it.contains('/')));
        assert_eq!(std::collections::BTreeSet::from(stems).len(), 4);
    }
}
