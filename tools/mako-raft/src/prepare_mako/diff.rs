//! Compares texts by line, to show changes and to take them back.

use std::ops::Range;

const CONTEXT_LINES: usize = 3;

/// Lines of the old text, and those that replace them.
#[derive(PartialEq)]
struct Hunk<'a> {
    old: Range<usize>,
    new: Vec<&'a str>,
}

fn lines(text: &str) -> Vec<&str> {
    text.split_inclusive('\n').collect()
}

/// Myers's algorithm. `rounds[d][i]` is the furthest old line that `d` changes reach if `i` of
/// them are insertions.
fn hunks<'a>(old: &[&str], new: &[&'a str]) -> Vec<Hunk<'a>> {
    // The old line after one more change, and whether that change is an insertion.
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
    let mut hunks: Vec<Hunk> = Vec::new();
    while let Some(previous) = rounds.pop() {
        let (x, is_insertion) = step(&previous, insertions);
        let adjacent = hunks.pop_if(|hunk| hunk.old.start == x);
        let mut hunk = adjacent.unwrap_or(Hunk { old: x..x, new: Vec::new() });
        if is_insertion {
            insertions -= 1;
            hunk.new.insert(0, new[x + 2 * insertions - rounds.len()]);
        } else {
            hunk.old.start -= 1;
        }
        hunks.push(hunk);
    }
    hunks.reverse();
    hunks
}

/// A unified diff, as `patch -p1` reads it.
pub fn unified(path: &str, old: &str, new: &str) -> String {
    let old = lines(old);
    let hunks = hunks(&old, &lines(new));
    let mut diff = format!("--- a/{path}\n+++ b/{path}\n");
    let (mut added, mut removed) = (0, 0);
    for group in hunks.chunk_by(|a, b| b.old.start - a.old.end <= 2 * CONTEXT_LINES) {
        let start = group[0].old.start.saturating_sub(CONTEXT_LINES);
        let new_start = start + added - removed;
        let (mut body, mut next) = (String::new(), start);
        for hunk in group {
            push_lines(&mut body, " ", &old[next..hunk.old.start]);
            push_lines(&mut body, "-", &old[hunk.old.clone()]);
            push_lines(&mut body, "+", &hunk.new);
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

/// Whether `prepared` added lines to `original`, and `current` has none of them left.
pub fn is_overwritten(original: &str, prepared: &str, current: &str) -> bool {
    let base = lines(prepared);
    let missing_in = |text| -> Vec<usize> {
        hunks(&base, &lines(text)).into_iter().flat_map(|hunk| hunk.old).collect()
    };
    let (added, lost) = (missing_in(original), missing_in(current));
    !added.is_empty() && added.iter().all(|line| lost.contains(line))
}

/// Takes the changes from `original` to `prepared` out of `current`, and keeps all later ones. If
/// the two overlap, the error is the number of a line of `current` at the first such place.
pub fn revert(original: &str, prepared: &str, current: &str) -> Result<String, usize> {
    let base = lines(prepared);
    let later = hunks(&base, &lines(current));
    let reverting = hunks(&base, &lines(original));
    let mut all: Vec<&Hunk> = later.iter().chain(&reverting).collect();
    all.sort_by_key(|hunk| (hunk.old.start, hunk.old.end));
    all.dedup();
    let (mut merged, mut next) = (Vec::<&str>::new(), 0);
    for hunk in all {
        if hunk.old.start < next {
            let above = later.iter().filter(|it| it.old.end < hunk.old.start);
            return Err(
                above.fold(hunk.old.start + 1, |line, it| line + it.new.len() - it.old.len())
            );
        }
        merged.extend(base[next..hunk.old.start].iter().chain(&hunk.new));
        next = hunk.old.end;
    }
    // Lines that the edits had moved must not return to a file that was restored by other means.
    if is_overwritten(original, prepared, current) {
        return Ok(current.to_owned());
    }
    let mut text = String::new();
    for line in merged.iter().chain(&base[next..]) {
        // The original's last line may have no ending, and need one now.
        if !text.is_empty() && !text.ends_with('\n') {
            text += if line.ends_with("\r\n") { "\r\n" } else { "\n" };
        }
        text += line;
    }
    Ok(text)
}
