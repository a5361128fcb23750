//! Edits one function, class or file of C++.
//!
//! The result is what gets checked. An edit by hand may be absent, present or misplaced, so each
//! of these readings is tried, and the first whose result passes the place's check is taken.

use std::ops::Range;

use super::text;
use super::tokens::{definitions, find_all, fingerprint, is_boundary, span, tokenize, Token};

#[derive(Clone, Copy)]
pub struct Place {
    /// The function or class, or `None` for the whole file.
    pub scope: Option<&'static str>,
    pub edits: &'static [Edit],
    pub check: Check,
}

/// What must hold for the scope after the edits.
#[derive(Clone, Copy)]
pub enum Check {
    /// It has one of these fingerprints.
    Known(&'static [u64]),
    /// It contains these tokens exactly once.
    Once(&'static str),
    /// The same, for a definition that some versions of Mako lack.
    AtMostOnce(&'static str),
}

pub enum Edit {
    /// Adds `code`. A copy elsewhere is removed, and so is any of the `variants` that people write.
    Insert { at: Anchor, code: &'static str, variants: &'static [&'static str] },
    /// Replaces the first of `old` that occurs, if any does.
    Replace { old: &'static [&'static str], new: &'static str },
    /// Makes the definition that contains these tokens inline, if there is one.
    Inline(&'static str),
}

/// A position beside the first statement, label or directive that contains the given tokens.
pub enum Anchor {
    Before(&'static str),
    After(&'static str),
    /// After all includes at the top of the file, whatever their order.
    AfterIncludes,
}

impl Place {
    /// Returns the edited file, or says what does not fit.
    pub fn prepare(&self, file: &str) -> Result<String, String> {
        let range = self.locate(file)?;
        let scope = &file[range.clone()];
        if let Some(edited) = search(scope, self.edits, self.check) {
            return Ok(text::replace(file, range, &edited));
        }
        let line = text::line_number(file, range.start);
        let subject = self.scope.map_or("it".to_owned(), |name| format!("line {line}: `{name}`"));
        Err(match self.check {
            Check::Known(_) => format!(
                "{subject} differs from the known versions, with or without the edits (its \
                 fingerprint is {:016x})",
                fingerprint(scope)
            ),
            Check::Once(_) | Check::AtMostOnce(_) => {
                let edits: Vec<String> = self.edits.iter().map(Edit::describe).collect();
                format!(
                    "{subject} has no single place for {}, or has it in another form",
                    edits.join(" and ")
                )
            }
        })
    }

    pub fn locate(&self, file: &str) -> Result<Range<usize>, String> {
        let Some(name) = self.scope else { return Ok(0..file.len()) };
        match &definitions(&tokenize(file), name)[..] {
            [only] => Ok(only.clone()),
            all => Err(format!("expected one definition of `{name}`, and found {}", all.len())),
        }
    }
}

fn search(scope: &str, edits: &[Edit], check: Check) -> Option<String> {
    // A known fingerprint proves that the remaining edits are there, in whatever layout.
    if matches!(check, Check::Known(_)) && check.passes(scope) {
        return Some(scope.to_owned());
    }
    let Some((edit, rest)) = edits.split_first() else {
        return check.passes(scope).then(|| scope.to_owned());
    };
    edit.readings(scope).iter().find_map(|reading| search(&edit.apply(reading)?, rest, check))
}

impl Check {
    fn passes(self, scope: &str) -> bool {
        match self {
            Self::Known(fingerprints) => fingerprints.contains(&fingerprint(scope)),
            Self::Once(pattern) => find_all(&tokenize(scope), pattern).len() == 1,
            Self::AtMostOnce(pattern) => find_all(&tokenize(scope), pattern).len() <= 1,
        }
    }
}

impl Edit {
    fn describe(&self) -> String {
        match self {
            Self::Insert { at, code, .. } => {
                let position = match at {
                    Anchor::Before(tokens) => format!("before `{tokens}`"),
                    Anchor::After(tokens) => format!("after `{tokens}`"),
                    Anchor::AfterIncludes => "after the includes".to_owned(),
                };
                format!("`{}` {position}", code.replace('\n', "`, `"))
            }
            Self::Replace { old, new } => format!("`{new}` instead of `{}`", old[0]),
            Self::Inline(name) => format!("`inline` before the definition of `{name}`"),
        }
    }

    /// The scope as it is, and then without each statement that could be this edit, made by hand.
    fn readings(&self, scope: &str) -> Vec<String> {
        let mut readings = vec![scope.to_owned()];
        if let Self::Insert { code, variants, .. } = self {
            let tokens = tokenize(scope);
            for found in [code].into_iter().chain(*variants).flat_map(|it| find_all(&tokens, it)) {
                let has_else = tokens.get(found.end).is_some_and(|next| next.spelling == "else");
                if statement_start(&tokens, found.start) == found.start && !has_else {
                    readings.push(text::remove(scope, span(&tokens, &found)));
                }
            }
        }
        readings
    }

    fn apply(&self, scope: &str) -> Option<String> {
        let tokens = tokenize(scope);
        let edited = match self {
            Self::Insert { at, code, .. } => return at.insert(scope, &tokens, code),
            Self::Replace { old, new } => {
                let found = old.iter().find_map(|pattern| find_all(&tokens, pattern).pop());
                found.map(|found| text::replace(scope, span(&tokens, &found), new))
            }
            Self::Inline(name) => find_all(&tokens, name).pop().and_then(|found| {
                let head = &tokens[statement_start(&tokens, found.start)..found.end];
                let start = head[0].span.start;
                let is_needed = find_all(head, "inline").is_empty();
                is_needed.then(|| text::replace(scope, start..start, "inline "))
            }),
        };
        Some(edited.unwrap_or_else(|| scope.to_owned()))
    }
}

impl Anchor {
    fn insert(&self, scope: &str, tokens: &[Token], code: &str) -> Option<String> {
        let found = match self {
            Self::Before(pattern) | Self::After(pattern) => {
                find_all(tokens, pattern).into_iter().next()?
            }
            Self::AfterIncludes => last_include(tokens).map(|index| index..index + 1)?,
        };
        let copies = find_all(tokens, code);
        let (is_present, offset, neighbour) = if let Self::Before(_) = self {
            let index = statement_start(tokens, found.start);
            let start = tokens[index].span.start;
            let line = text::line_start(scope, start);
            let offset = if scope[line..start].trim_ascii().is_empty() { line } else { start };
            (copies.iter().any(|copy| copy.end == index), offset, start)
        } else {
            let index = found.end + tokens[found.end - 1..].iter().position(is_boundary)?;
            let end = tokens[index - 1].span.end;
            let line = text::next_line(scope, end);
            let rest = scope[end..line].trim_ascii();
            let offset = if rest.is_empty() || rest.starts_with("//") { line } else { end };
            (copies.iter().any(|copy| copy.start == index), offset, tokens.get(index)?.span.start)
        };
        if is_present {
            return Some(scope.to_owned());
        }
        Some(text::insert_lines(scope, offset, text::indentation(scope, neighbour), code))
    }
}

fn statement_start(tokens: &[Token], index: usize) -> usize {
    tokens[..index].iter().rposition(is_boundary).map_or(0, |boundary| boundary + 1)
}

/// The last include before the first brace, or the `#endif` that closes its conditions.
fn last_include(tokens: &[Token]) -> Option<usize> {
    let head = tokens.split(|it| it.spelling == "{").next()?;
    let last = head.iter().rposition(|it| it.spelling.starts_with("#include"))?;
    let mut depth = 0;
    tokens.iter().enumerate().position(|(index, token)| {
        depth += i32::from(token.spelling.starts_with("#if"));
        depth -= i32::from(token.spelling == "#endif");
        index >= last && depth == 0
    })
}
