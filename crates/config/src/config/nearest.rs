//! The known name that a mistyped one most likely meant.

use strsim::levenshtein;

/// The candidate with the smallest edit distance to `typed`, the first of several; `None` only when
/// there are no candidates.
pub(super) fn nearest<'a>(typed: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // No known name is longer; the rest of a hostile key can't bring it nearer to one.
    const COMPARED_CHARACTERS_MAX: usize = 64;
    let typed: String = typed.to_lowercase().chars().take(COMPARED_CHARACTERS_MAX).collect();
    candidates.into_iter().min_by_key(|candidate| levenshtein(&typed, &candidate.to_lowercase()))
}

/// Whether `typed` is so near to `known` that it was most likely meant.
pub(super) fn is_slip(typed: &str, known: &str) -> bool {
    const SLIPS_MAX: usize = 3;
    is_within(SLIPS_MAX, typed, known)
}

/// Whether at most `limit` edits turn `typed` into `known`.
pub(super) fn is_within(limit: usize, typed: &str, known: &str) -> bool {
    typed.len().abs_diff(known.len()) <= limit && levenshtein(typed, known) <= limit
}

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn a_mistyped_name_finds_the_one_that_was_meant() {
        let known = ["tick_ms", "heartbeat_ms", "election_ms", "data_dir"];
        for (typed, meant) in [
            ("tick", "tick_ms"),
            ("hartbeat_ms", "heartbeat_ms"),
            ("ELECTION_MS", "election_ms"),
            ("datadir", "data_dir"),
        ] {
            assert_eq!(nearest(typed, known), Some(meant), "{typed}");
        }
        assert_eq!(nearest("localhost", ["learner", "LOCALHOST"]), Some("LOCALHOST"));
        assert_eq!(nearest("tick", []), None);
        assert!(nearest(&"x".repeat(1 << 20), known).is_some(), "a huge key is cut, not compared whole");
    }
}
