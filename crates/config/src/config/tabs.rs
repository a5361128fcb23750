//! Tabs inside of brackets, taken as yaml-cpp takes them, and so Mako.
//!
//! saphyr-parser refuses a line inside of brackets that begins with tabs. In block indentation a tab remains an error.

use std::str::Chars;

/// Enough to be indented further than what the brackets stand in.
const SPACES_OF_A_TAB: usize = 8;

/// The characters, with spaces for the tabs at the beginning of lines inside of brackets. There indentation means nothing.
pub(super) struct IndentedBrackets<'a> {
    rest: Chars<'a>,
    /// Still to come for a tab.
    spaces: usize,
    /// Brackets that are open.
    depth: usize,
    /// Only blanks since the last line end.
    begins_line: bool,
    within: Within,
}

/// What the last character belongs to.
#[derive(Clone, Copy, PartialEq)]
enum Within {
    /// Blanks and what separates values: a value may begin here.
    Blanks,
    /// A value or key without quotes.
    Plain,
    /// Blanks in or behind such a value.
    PlainBlanks,
    Single,
    Double,
    /// Behind a backslash.
    Escape,
    Comment,
    /// A block of text: no bracket counts from here on.
    Text,
}

impl Iterator for IndentedBrackets<'_> {
    type Item = char;

    fn next(&mut self) -> Option<char> {
        if self.spaces > 0 {
            self.spaces -= 1;
            return Some(' ');
        }
        let c = self.rest.next()?;
        let is_indentation = self.begins_line
            && self.depth > 0
            && matches!(self.within, Within::Blanks | Within::PlainBlanks);
        self.begins_line =
            matches!(c, '\n' | '\r') || (self.begins_line && matches!(c, ' ' | '\t'));
        let next = self.rest.clone().next().unwrap_or('\n');
        self.within = self.behind(c, next.is_whitespace());
        if c == '\t' && is_indentation {
            self.spaces = SPACES_OF_A_TAB - 1;
            return Some(' ');
        }
        Some(c)
    }
}

impl<'a> IndentedBrackets<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text.chars(), spaces: 0, depth: 0, begins_line: true, within: Within::Blanks }
    }

    fn behind(&mut self, c: char, blank_follows: bool) -> Within {
        use Within::*;
        let is_in_brackets = self.depth > 0;
        match (self.within, c) {
            (Text, _) => Text,
            (Escape, _) => Double,
            (Double, '\\') => Escape,
            (Double, '"') | (Single, '\'') => Blanks,
            (Double | Single, _) => self.within,
            // In block style a value may go on in the next line; whether this one does is not known here.
            (_, '\n' | '\r') => {
                if is_in_brackets && matches!(self.within, Plain | PlainBlanks) {
                    PlainBlanks
                } else {
                    Blanks
                }
            }
            (Comment, _) => Comment,
            (Blanks | PlainBlanks, '#') => Comment,
            (Plain | PlainBlanks, ' ' | '\t') => PlainBlanks,
            (Blanks, ' ' | '\t') => Blanks,
            (_, ':') if blank_follows => Blanks,
            (_, ']' | '}') if is_in_brackets => {
                self.depth -= 1;
                Blanks
            }
            (_, ',') if is_in_brackets => Blanks,
            (Blanks, '[' | '{') => {
                self.depth += 1;
                Blanks
            }
            (Blanks, '"') => Double,
            (Blanks, '\'') => Single,
            (Blanks, '-' | '?') if blank_follows => Blanks,
            (Blanks, '|' | '>') if !is_in_brackets => Text,
            _ => Plain,
        }
    }
}
