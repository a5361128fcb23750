//! Compares two sequences, and shows the changes to a text.

use std::hash::Hash;
use std::ops::Range;

use similar::{capture_diff_slices, Algorithm, DiffTag, TextDiff};

/// Items of the old sequence, and those of the new one that replace them.
pub struct Hunk {
    pub old: Range<usize>,
    pub new: Range<usize>,
}

/// Like `patch`, and unlike `similar`, this does not end a line at a lone carriage return.
pub fn lines(text: &str) -> Vec<&str> {
    text.split_inclusive('\n').collect()
}

pub fn hunks<T: Eq + Hash>(old: &[T], new: &[T]) -> Vec<Hunk> {
    let operations = capture_diff_slices(Algorithm::Myers, old, new).into_iter();
    let changes = operations.filter(|operation| operation.tag() != DiffTag::Equal);
    changes.map(|change| Hunk { old: change.old_range(), new: change.new_range() }).collect()
}

/// A unified diff, as `patch -p1` reads it.
pub fn unified(path: &str, old: &str, new: &str) -> String {
    let (old, new) = (lines(old), lines(new));
    let diff = TextDiff::configure().newline_terminated(true).diff_slices(&old, &new);
    diff.unified_diff().header(&format!("a/{path}"), &format!("b/{path}")).to_string()
}
