//! Recognises recorded edits in a file that has changed since, and takes them back.

use std::ops::Range;

use super::diff::{hunks, lines, Hunk};
use super::record::Versions;
use super::{build_file, text};

/// An insertion of this many words is recognised without its neighbours.
const DISTINCTIVE_WORDS: usize = 5;

/// The index of the entry whose edits `current` has. Of several, it is the closest, then the last.
pub fn find_applied(entries: &[Versions], current: &str) -> Option<usize> {
    let distance = |&index: &usize| -> usize {
        let changes = hunks(&keys(&entries[index].prepared), &keys(current));
        changes.iter().map(|it| it.old.len() + it.new.len()).sum()
    };
    (0..entries.len()).rev().filter(|&it| has_edits(&entries[it], current)).min_by_key(distance)
}

/// Whether `current` has any of the edits, in any layout.
fn has_edits(Versions { original, prepared }: &Versions, current: &str) -> bool {
    if current == prepared || current == original {
        return current == prepared;
    }
    // Another version of Mako can have a guard of its own just where one was added.
    if build_file::is_prepared(prepared) && !build_file::is_prepared(current) {
        return false;
    }
    let [original, prepared, current] = [original, prepared, current].map(words);
    let mut edits: Vec<_> = hunks(&original, &prepared).into_iter().map(|it| it.new).collect();
    // A restored file also lacks what the edits removed, so insertions are better evidence.
    if !edits.iter().all(Range::is_empty) {
        edits.retain(|it| !it.is_empty());
    }
    let mut traces = edits.into_iter().flat_map(|edit| traces(&prepared, edit));
    traces.any(|it| count(&current, it) > 0 && count(&original, it) == 0)
}

/// The runs of words that identify an edit: all or half of it, with its neighbours on one side.
fn traces<'a>(words: &'a [&'a str], edit: Range<usize>) -> Vec<&'a [&'a str]> {
    let left = (0..edit.start).rev().find(|&it| count(words, &words[it..edit.start]) == 1);
    let right = (edit.end + 1..=words.len()).find(|&it| count(words, &words[edit.end..it]) == 1);
    let mut traces = Vec::new();
    for length in [edit.len().max(1), edit.len() / 2 + 1] {
        traces.extend(left.and_then(|start| words.get(start..edit.start + length)));
        traces.extend(right.map(|end| &words[edit.end.saturating_sub(length)..end]));
    }
    if edit.len() >= DISTINCTIVE_WORDS {
        traces.push(&words[edit]);
    }
    traces
}

fn count(words: &[&str], run: &[&str]) -> usize {
    words.windows(run.len()).filter(|it| *it == run).count()
}

/// Names, numbers and single signs, without the braces and comment signs that a formatter adds.
fn words(text: &str) -> Vec<&str> {
    let is_sign = |it: char| !it.is_alphanumeric() && it != '_';
    let pieces = text.split_inclusive(is_sign).flat_map(|piece| {
        let (name, sign) = piece.split_at(piece.trim_end_matches(is_sign).len());
        [name, sign.trim_ascii()]
    });
    pieces.filter(|it| !matches!(*it, "" | "{" | "}" | "/")).collect()
}

/// The lines without their white space.
fn keys(text: &str) -> Vec<String> {
    text.lines().map(|line| line.split_ascii_whitespace().collect()).collect()
}

/// Takes the edits out of `current`, and keeps all later changes. If the two overlap in more than
/// white space, the error is the number of a line of `current` at the first such place.
pub fn revert(versions: &Versions, current: &str) -> Result<String, usize> {
    let [original, prepared, now] = [&versions.original, &versions.prepared, current].map(lines);
    let (original_keys, current_keys) = (keys(&versions.original), keys(current));
    let later = hunks(&keys(&versions.prepared), &current_keys);
    let ending = text::line_ending(current);
    let is_converted = ending != text::line_ending(&versions.prepared);
    let (mut merged, mut next) = (Vec::<String>::new(), 0);
    let mut first_missing = None;
    for Hunk { old, new } in hunks(&prepared, &original) {
        let is_undone = |it: &&Hunk| {
            it.old == old && current_keys[it.new.clone()] == original_keys[new.clone()]
        };
        if let Some(change) = later.iter().find(is_undone) {
            first_missing.get_or_insert(change.new.start + 1);
            continue;
        }
        if let Some(change) =
            later.iter().find(|it| it.old.start < old.end && old.start < it.old.end)
        {
            let offset = old.start.saturating_sub(change.old.start).min(change.new.len());
            return Err(change.new.start + offset + 1);
        }
        let above = later.iter().rfind(|it| it.old.end <= old.start);
        let start = above.map_or(old.start, |it| it.new.end + old.start - it.old.end);
        merged.extend(now[next..start].iter().map(|&it| it.to_owned()));
        next = start + old.len();
        for line in &original[new] {
            let mut line = reindent(line, &prepared[old.clone()], &now[start..next]);
            if is_converted {
                line = line.replace(text::line_ending(&line), ending);
            }
            merged.push(line);
        }
    }
    let mut text = String::new();
    for line in merged.iter().map(String::as_str).chain(now[next..].iter().copied()) {
        // The original's last line may have no ending, and need one now.
        if !text.is_empty() && !text.ends_with('\n') {
            text += ending;
        }
        text += line;
    }
    // An edit that has left its place may only have moved.
    match first_missing {
        Some(line) if has_edits(versions, &text) => Err(line),
        _ => Ok(text),
    }
}

/// Changes the indentation of `line` as it has changed from the lines `before` to those `after`.
fn reindent(line: &str, before: &[&str], after: &[&str]) -> String {
    let old = text::indentation(line, 0);
    let peer = before.iter().position(|it| text::indentation(it, 0) == old);
    text::replace(line, 0..old.len(), peer.map_or(old, |it| text::indentation(after[it], 0)))
}
