//! Splits a CMake file into its commands.

use std::ops::Range;

use super::text;
use super::tokens::quoted_length;

pub const OPTION: &str = "MAKO_USE_RAFT";

pub struct Command<'a> {
    /// In lower case.
    pub name: String,
    /// Each without its quotes, and with its bytes in the file.
    pub arguments: Vec<(&'a str, Range<usize>)>,
    pub span: Range<usize>,
    /// Whether it runs only if [`OPTION`] is on.
    pub is_guarded: bool,
    /// The targets that an enclosing `if(TARGET name)` tests.
    pub tested_targets: Vec<&'a str>,
}

impl Command<'_> {
    pub fn first(&self) -> &str {
        self.arguments.first().map_or("", |(word, _)| word)
    }

    pub fn is(&self, name: &str, first: &str) -> bool {
        self.name == name && self.first() == first
    }

    pub fn find(&self, argument: &str) -> Option<Range<usize>> {
        self.arguments.iter().find(|(word, _)| *word == argument).map(|(_, span)| span.clone())
    }

    pub fn has(&self, argument: &str) -> bool {
        self.find(argument).is_some()
    }
}

pub fn parse(file: &str) -> Result<Vec<Command<'_>>, String> {
    let mut commands = Vec::new();
    // For each open `if`, whether its current branch needs the option, and which target it needs.
    let mut branches: Vec<(bool, Option<&str>)> = Vec::new();
    let mut words = words(file).into_iter();
    while let Some((name, name_span)) = words.next() {
        let invalid = || {
            format!(
                "line {}: expected a complete command",
                text::line_number(file, name_span.start)
            )
        };
        words.next().filter(|(word, _)| *word == "(").ok_or_else(invalid)?;
        let (mut arguments, mut depth) = (Vec::new(), 0);
        let end = loop {
            match words.next().ok_or_else(invalid)? {
                (")", span) if depth == 0 => break span.end,
                (")", _) => depth -= 1,
                ("(", _) => depth += 1,
                (word, span) => arguments.push((word.trim_matches('"'), span)),
            }
        };
        let command = Command {
            name: name.to_ascii_lowercase(),
            arguments,
            span: name_span.start..end,
            is_guarded: branches.iter().any(|(needs_option, _)| *needs_option),
            tested_targets: branches.iter().filter_map(|(_, target)| *target).collect(),
        };
        if matches!(&*command.name, "elseif" | "else" | "endif") {
            branches.pop();
        }
        if matches!(&*command.name, "if" | "elseif" | "else") {
            let requires = |word: &str| {
                command.first() == word && !command.has("OR") && command.name != "else"
            };
            let target = command.arguments.get(1).filter(|_| requires("TARGET"));
            branches.push((requires(OPTION), target.map(|(word, _)| *word)));
        }
        commands.push(command);
    }
    Ok(commands)
}

fn words(file: &str) -> Vec<(&str, Range<usize>)> {
    let mut words = Vec::new();
    let byte_order_mark = text::decode("\u{feff}".as_bytes());
    let mut offset = if file.starts_with(&byte_order_mark) { byte_order_mark.len() } else { 0 };
    while let Some(&first) = file.as_bytes().get(offset) {
        let rest = &file[offset..];
        let length = match first {
            b'#' => bracket_length(&rest[1..]).map(|length| length + 1).or(rest.find('\n')),
            b'"' => quoted_length(rest),
            ..=b' ' | b'(' | b')' => Some(1),
            _ => bracket_length(rest).or_else(|| unquoted_length(rest)),
        };
        let length = length.unwrap_or(rest.len());
        if first > b' ' && first != b'#' {
            words.push((&rest[..length], offset..offset + length));
        }
        offset += length;
    }
    words
}

fn unquoted_length(text: &str) -> Option<usize> {
    let mut length = 0;
    loop {
        length += match text.as_bytes().get(length)? {
            ..=b' ' | b'(' | b')' | b'#' => return Some(length),
            b'"' => quoted_length(&text[length..])?,
            b'\\' => 2,
            _ => 1,
        };
    }
}

/// The length of a leading `[[...]]` or `[=[...]=]`.
fn bracket_length(text: &str) -> Option<usize> {
    let inner = text.strip_prefix('[')?.trim_start_matches('=').strip_prefix('[')?;
    let closing = text[..text.len() - inner.len()].replace('[', "]");
    Some(text.find(&closing)? + closing.len())
}
