//! C++ as a list of tokens, so that white space and comments do not matter.

use std::borrow::Cow;
use std::ops::Range;

use super::cmake::OPTION;

const OPERATORS: [&str; 15] =
    ["::", "->", "++", "--", "&&", "||", "==", "!=", "<=", ">=", "+=", "-=", "|=", "&=", "<<"];

/// A preprocessor directive is one token, spelled without its white space.
pub struct Token<'a> {
    pub spelling: Cow<'a, str>,
    pub span: Range<usize>,
}

pub fn tokenize(text: &str) -> Vec<Token<'_>> {
    let mut tokens: Vec<Token> = Vec::new();
    let (mut offset, mut in_directive) = (0, false);
    while offset < text.len() {
        let span = offset..offset + lexeme_length(&text[offset..]);
        let lexeme = &text[span.clone()];
        offset = span.end;
        in_directive &= lexeme != "\n";
        if matches!(lexeme.as_bytes(), [..=b' '] | [b'/', b'/' | b'*', ..] | [b'\\', ..]) {
            continue;
        }
        match tokens.last_mut() {
            Some(directive) if in_directive => {
                directive.spelling += lexeme;
                directive.span.end = span.end;
            }
            _ => {
                in_directive = lexeme == "#";
                let spelling = match lexeme {
                    "nullptr" | "NULL" => "0",
                    "1U" => "1u",
                    other => other,
                };
                tokens.push(Token { spelling: spelling.into(), span });
            }
        }
    }
    for token in tokens.iter_mut().filter(|it| it.spelling.starts_with('#')) {
        if let Some(spelling) = usual_spelling(&token.spelling) {
            token.spelling = spelling.into();
        }
    }
    tokens
}

/// Makes the forms of an include equal, and those of our guard.
fn usual_spelling(directive: &str) -> Option<String> {
    if let Some(path) = directive.strip_prefix("#include\"") {
        return Some(format!("#include<{}>", path.trim_end_matches('"')));
    }
    let condition = directive.strip_prefix("#if")?.trim_start_matches("defined");
    (condition.trim_matches(['(', ')']) == OPTION).then(|| format!("#ifdef{OPTION}"))
}

fn lexeme_length(text: &str) -> usize {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii();
    let length = match text.as_bytes() {
        [b'/', b'/', ..] => {
            let mut newlines = text.match_indices('\n').map(|(offset, _)| offset);
            newlines.find(|&offset| !text[..offset].trim_end_matches('\r').ends_with('\\'))
        }
        [b'/', b'*', ..] => text[2..].find("*/").map(|end| end + 4),
        [b'\\', b'\n', ..] => Some(2),
        [b'\\', b'\r', b'\n', ..] => Some(3),
        // A lone quote, as in a number or in disabled code, must not swallow the next lines.
        [b'"' | b'\'', ..] => {
            quoted_length(text).filter(|&end| !text[..end].contains('\n')).or(Some(1))
        }
        [first, ..] if is_word(*first) => text.bytes().position(|byte| !is_word(byte)),
        [b'!'..=b'~', ..] if OPERATORS.iter().any(|operator| text.starts_with(operator)) => Some(2),
        _ => Some(1),
    };
    length.unwrap_or(text.len())
}

/// The length of the literal that the first character of `text` opens.
pub fn quoted_length(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut offset = 1;
    while *bytes.get(offset)? != bytes[0] {
        offset += if bytes[offset] == b'\\' { 2 } else { 1 };
    }
    Some(offset + 1)
}

/// Every occurrence of `pattern`, as a range of token indexes.
pub fn find_all(tokens: &[Token], pattern: &str) -> Vec<Range<usize>> {
    let pattern = tokenize(pattern);
    let windows = tokens.windows(pattern.len()).enumerate();
    windows
        .filter(|(_, window)| window.iter().zip(&pattern).all(|(a, b)| a.spelling == b.spelling))
        .map(|(start, _)| start..start + pattern.len())
        .collect()
}

pub fn span(tokens: &[Token], range: &Range<usize>) -> Range<usize> {
    tokens[range.start].span.start..tokens[range.end - 1].span.end
}

/// Whether a statement or a declaration can begin after this token, without a condition.
pub fn is_boundary(token: &Token) -> bool {
    matches!(&*token.spelling, ";" | "{" | "}" | ":") || token.spelling.starts_with('#')
}

/// The bytes of each function or class that is defined as `name`, up to its closing brace.
pub fn definitions(tokens: &[Token], name: &str) -> Vec<Range<usize>> {
    let definition = |name: Range<usize>| {
        let length = definition_length(&tokens[name.start..])?;
        Some(span(tokens, &(name.start..name.start + length)))
    };
    find_all(tokens, name).into_iter().filter_map(definition).collect()
}

fn definition_length(tokens: &[Token]) -> Option<usize> {
    let mut depth = 0_usize;
    // Each branch of a conditional may open or close the same brace.
    let mut depths_at_if = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        match &*token.spelling {
            ";" if depth == 0 => return None,
            "}" if depth == 1 => return Some(index + 1),
            "{" | "(" => depth += 1,
            "}" | ")" => depth = depth.checked_sub(1)?,
            "#endif" => _ = depths_at_if.pop(),
            other if other.starts_with("#if") => depths_at_if.push(depth),
            other if other.starts_with("#el") => depth = *depths_at_if.last()?,
            _ => {}
        }
    }
    None
}

/// The FNV-1a hash of the tokens, without the braces around any single simple statement.
pub fn fingerprint(text: &str) -> u64 {
    let tokens = tokenize(text);
    let mut kept: Vec<&str> = Vec::new();
    for token in &tokens {
        match (token.spelling == "}").then(|| optional_brace(&kept)).flatten() {
            Some(opening) => _ = kept.remove(opening),
            None => kept.push(&token.spelling),
        }
    }
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    kept.join(" ").bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

/// The index of the last opening brace, if closing it now would not change the meaning.
fn optional_brace(tokens: &[&str]) -> Option<usize> {
    let statement = tokens.strip_suffix(&[";"])?;
    // The braces around an `if` decide which `if` a later `else` belongs to.
    let opening = statement.iter().rposition(|it| matches!(*it, "{" | "}" | ";" | "if"))?;
    matches!(tokens[..=opening], [.., ")" | "else", "{"]).then_some(opening)
}
