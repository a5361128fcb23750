//! Compares two sequences, and shows the changes to a text.

use std::collections::HashSet;
use std::hash::Hash;
use std::ops::Range;

const CONTEXT_LINES: usize = 3;

/// Items of the old sequence, and those of the new one that replace them.
pub struct Hunk {
    pub old: Range<usize>,
    pub new: Range<usize>,
}

pub fn lines(text: &str) -> Vec<&str> {
    text.split_inclusive('\n').collect()
}

pub fn hunks<T: Eq + Hash>(old: &[T], new: &[T]) -> Vec<Hunk> {
    // The search is quadratic in the number of changes, so it gets only items that can match.
    let (old_indexes, old_items) = shared(old, new);
    let (new_indexes, new_items) = shared(new, old);
    let pairs = matches(&old_items, &new_items);
    let pairs = pairs.into_iter().map(|(x, y)| (old_indexes[x], new_indexes[y]));
    let (mut hunks, mut next) = (Vec::new(), (0, 0));
    for (x, y) in pairs.chain([(old.len(), new.len())]) {
        if (x, y) != next {
            hunks.push(Hunk { old: next.0..x, new: next.1..y });
        }
        next = (x + 1, y + 1);
    }
    hunks
}

/// The indexes and values of the items that also occur in `others`.
fn shared<'a, T: Eq + Hash>(items: &'a [T], others: &[T]) -> (Vec<usize>, Vec<&'a T>) {
    let others: HashSet<&T> = others.iter().collect();
    items.iter().enumerate().filter(|(_, item)| others.contains(item)).unzip()
}

/// The old and new index of each unchanged item, by Myers's algorithm. `rounds[d][i]` is the
/// furthest old index that `d` changes reach if `i` of them are insertions.
fn matches<T: Eq>(old: &[T], new: &[T]) -> Vec<(usize, usize)> {
    // The old index after one more change, and whether that change is an insertion.
    let step = |previous: &[usize], insertions: usize| {
        let by_insertion = insertions.checked_sub(1).map(|fewer| (previous[fewer], true));
        let by_deletion = previous.get(insertions).map(|line| (line + 1, false));
        by_insertion.max(by_deletion).unwrap_or_default()
    };
    let mut rounds: Vec<Vec<usize>> = Vec::new();
    let mut insertions = 'search: loop {
        let mut round = Vec::new();
        for insertions in 0..=rounds.len() {
            let mut x = rounds.last().map_or(0, |previous| step(previous, insertions).0);
            let mut y = x + 2 * insertions - rounds.len();
            while x < old.len() && y < new.len() && old[x] == new[y] {
                (x, y) = (x + 1, y + 1);
            }
            if x == old.len() && y == new.len() {
                break 'search insertions;
            }
            round.push(x);
        }
        rounds.push(round);
    };
    let (mut pairs, mut end) = (Vec::new(), old.len());
    for (index, previous) in rounds.iter().enumerate().rev() {
        let (start, is_insertion) = step(previous, insertions);
        pairs.extend((start..end).rev().map(|x| (x, x + 2 * insertions - (index + 1))));
        insertions -= usize::from(is_insertion);
        end = previous[insertions];
    }
    pairs.extend((0..end).rev().map(|x| (x, x)));
    pairs.reverse();
    pairs
}

/// A unified diff, as `patch -p1` reads it.
pub fn unified(path: &str, old: &str, new: &str) -> String {
    let (old, new) = (lines(old), lines(new));
    let hunks = hunks(&old, &new);
    let mut diff = format!("--- a/{path}\n+++ b/{path}\n");
    let (mut added, mut removed) = (0, 0);
    for group in hunks.chunk_by(|a, b| b.old.start - a.old.end <= 2 * CONTEXT_LINES) {
        let start = group[0].old.start.saturating_sub(CONTEXT_LINES);
        let new_start = start + added - removed;
        let (mut body, mut next) = (String::new(), start);
        for hunk in group {
            push_lines(&mut body, " ", &old[next..hunk.old.start]);
            push_lines(&mut body, "-", &old[hunk.old.clone()]);
            push_lines(&mut body, "+", &new[hunk.new.clone()]);
            added += hunk.new.len();
            removed += hunk.old.len();
            next = hunk.old.end;
        }
        let end = old.len().min(next + CONTEXT_LINES);
        push_lines(&mut body, " ", &old[next..end]);
        let (length, new_length) = (end - start, end + added - removed - new_start);
        diff += &format!("@@ -{},{length} +{},{new_length} @@\n{body}", start + 1, new_start + 1);
    }
    diff
}

fn push_lines(diff: &mut String, sign: &str, lines: &[&str]) {
    for line in lines {
        let note = if line.ends_with('\n') { "" } else { "\n\\ No newline at end of file\n" };
        diff.extend([sign, line, note]);
    }
}
