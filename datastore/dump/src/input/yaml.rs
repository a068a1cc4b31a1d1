//! A pass over YAML before the parser, which has no limits on depth and size, and shows no anchors.
//! The pass tells tokens from the content of scalars and comments, and leaves the rest to the parser.

use std::borrow::Cow;
use std::ops::Range;

use super::encoding::BOM;
use super::error::InputError;
use super::limits::{NESTING, VALUES, too_deep, too_many};

/// The characters outside ASCII at which the parser starts a new line.
pub(super) const UNICODE_BREAKS: [&str; 3] = ["\u{85}", "\u{2028}", "\u{2029}"];

/// An anchor or an alias.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Name {
    pub is_alias: bool,
    /// Position of the name, without the `&` or `*` before it.
    pub bytes: Range<usize>,
}

/// Returns the anchors and aliases of a text, in order.
///
/// # Errors
/// The text has too many values, or collections that are nested too deeply.
pub(super) fn scan(text: &str) -> Result<Vec<Name>, InputError> {
    let normalized = with_ascii_breaks(text);
    let mut scanner = Scanner {
        text: normalized.as_bytes(),
        ..Scanner::default()
    };
    let mut names = Vec::new();
    while scanner.at < text.len() {
        names.extend(scanner.step());
        let why = if scanner.depth > NESTING || scanner.block_depth > NESTING {
            too_deep()
        } else if scanner.values > VALUES {
            too_many()
        } else {
            continue;
        };
        let line = 1 + memchr::memchr_iter(b'\n', &text.as_bytes()[..scanner.at]).count();
        return Err(InputError::syntax(line, why));
    }
    Ok(names)
}

/// Replaces each byte of a Unicode line break with a line feed, which keeps all positions.
fn with_ascii_breaks(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text);
    if !text.is_ascii() {
        for line_break in UNICODE_BREAKS {
            text = Cow::Owned(text.replace(line_break, &"\n".repeat(line_break.len())));
        }
    }
    text
}

#[derive(Default)]
struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
    /// Position of the start of the line.
    line: usize,
    /// Number of open brackets.
    depth: usize,
    /// Number of block indicators on this line, each of which is inside the previous one.
    block_depth: usize,
    /// Number of scalars, aliases and collections so far. Those that are implied count less.
    values: usize,
    /// Whether no node has followed the last `-`, `?` or `:`.
    awaits_node: bool,
    /// Column of the first token of what may be a key.
    key: Option<usize>,
    /// The least indentation of a line that continues the current value.
    inner: usize,
}

fn is_break(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

impl Scanner<'_> {
    fn is_blank(&self, at: usize) -> bool {
        self.text.get(at).is_none_or(u8::is_ascii_whitespace)
    }

    fn is_marker(&self, at: usize) -> bool {
        matches!(self.text.get(at..at + 3), Some(b"---" | b"...")) && self.is_blank(at + 3)
    }

    fn skip_while(&mut self, wanted: impl Fn(u8) -> bool) {
        self.at += self.text[self.at..]
            .iter()
            .take_while(|byte| wanted(**byte))
            .count();
    }

    /// Reads one token, or the space between two.
    fn step(&mut self) -> Option<Name> {
        let byte = self.text[self.at];
        let column = self.at - self.line;
        if column == 0 && self.is_marker(self.at) {
            self.at += 3;
            self.inner = 0;
            self.depth = 0;
            return None;
        }
        self.at += 1;
        match byte {
            b' ' | b'\t' => self.skip_while(|byte| byte == b' '),
            b'\n' | b'\r' => {
                self.line = self.at;
                self.key = None;
                self.block_depth = 0;
            }
            // The parser skips a byte order mark at the start of any line, as one column.
            0xef if column == 0 && self.text[self.line..].starts_with(BOM.as_bytes()) => {
                self.at = self.line + BOM.len();
                self.line = self.at - 1;
            }
            b'#' => self.skip_while(|byte| !is_break(byte)),
            b']' | b'}' => self.depth = self.depth.saturating_sub(1),
            b',' => {}
            b':' | b'?' if self.depth > 0 => self.indicator(),
            b'-' | b'?' | b':' if self.is_blank(self.at) => {
                self.inner = 1 + self.key.take().unwrap_or(column);
                self.block_depth += 1;
                self.indicator();
            }
            _ => {
                self.key.get_or_insert(column);
                self.values += 1;
                self.awaits_node = false;
                return self.node(byte);
            }
        }
        None
    }

    /// Counts the value that two indicators in a row imply, which is null or a collection.
    fn indicator(&mut self) {
        if self.awaits_node {
            self.values += 1;
        }
        self.awaits_node = true;
    }

    /// Reads the token of a node after its first byte.
    fn node(&mut self, first: u8) -> Option<Name> {
        match first {
            b'[' | b'{' => self.depth += 1,
            b'"' | b'\'' => self.quoted(first),
            b'&' | b'*' => {
                let start = self.at;
                self.skip_while(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
                return Some(Name {
                    is_alias: first == b'*',
                    bytes: start..self.at,
                });
            }
            b'!' => {
                self.skip_while(|byte| !byte.is_ascii_whitespace() && !b",[]{}".contains(&byte))
            }
            b'|' | b'>' if self.depth == 0 => loop {
                self.skip_while(|byte| !is_break(byte));
                if !self.continues() {
                    break;
                }
            },
            _ => self.plain(),
        }
        None
    }

    /// Reads up to the closing quote. Two single quotes are read as an end and a start.
    fn quoted(&mut self, quote: u8) {
        let escape = if quote == b'"' { b'\\' } else { quote };
        while let Some(found) = memchr::memchr2(quote, escape, &self.text[self.at..]) {
            self.at += found + 1;
            if self.text[self.at - 1] == quote {
                return;
            }
            self.at = self.text.len().min(self.at + 1);
        }
        self.at = self.text.len();
    }

    fn plain(&mut self) {
        while let Some(&byte) = self.text.get(self.at) {
            match byte {
                b':' if self.is_blank(self.at + 1) => return,
                b'#' if self.is_blank(self.at - 1) => return,
                b',' | b'[' | b']' | b'{' | b'}' if self.depth > 0 => return,
                b'\n' | b'\r' if !self.continues() => return,
                b'\n' | b'\r' => {}
                _ => self.at += 1,
            }
        }
    }

    /// At the end of a line of a scalar, moves to the next text if that continues the scalar.
    fn continues(&mut self) -> bool {
        let blank = self.text[self.at..]
            .iter()
            .take_while(|byte| byte.is_ascii_whitespace());
        let next = self.at + blank.count();
        let breaks = self.text[self.at..next]
            .iter()
            .rposition(|byte| is_break(*byte));
        let Some(line) = breaks.map(|last| self.at + last + 1) else {
            return false;
        };
        let is_inside = self.depth > 0 || next - line >= self.inner;
        let continues = next < self.text.len() && is_inside && !self.is_marker(line);
        if continues {
            self.at = next;
            self.line = line;
        }
        continues
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_of_scalars_and_comments_is_not_a_token() {
        let content = format!("*x &y {}", "[".repeat(2 * NESTING));
        for value in [
            format!("\"\\\" {content}\n  {content}\""),
            format!("'it''s {content}'"),
            format!("|\n    {content}\n\n    '{content}"),
            format!(">-\r\n    {content}\r"),
            format!("|\n    {content}\u{2028}    {content}\u{85}\n    '{content}"),
            format!("it's {content}\n    {content}"),
            format!("it's \u{feff}{content}\u{2029}    {content}"),
            format!("1 # {content}"),
            format!("[a, \"{content}\", it's]"),
        ] {
            let text = format!("- a: &first {value}\n  b: *first\n");
            let names = scan(&text).expect("within the limits");
            let names = names
                .iter()
                .map(|name| (name.is_alias, &text[name.bytes.clone()]));
            assert_eq!(
                Vec::from_iter(names),
                [(false, "first"), (true, "first")],
                "{text}"
            );
        }
    }

    #[test]
    fn brackets_in_strings_do_not_hide_the_depth() {
        let text = format!("a: 1\nb: {}", "[\"]\", ".repeat(NESTING + 1));
        assert_eq!(scan(&text), Err(InputError::syntax(2, too_deep())));
    }

    #[test]
    fn block_indicators_on_one_line_are_nesting() {
        for indicator in ["- ", "? ", ": "] {
            let line = format!("{}a\n", indicator.repeat(NESTING));
            assert_eq!(scan(&line.repeat(2)), Ok(Vec::new()), "{indicator}");
            assert_eq!(
                scan(&format!("{line}{indicator}{line}")),
                Err(InputError::syntax(2, too_deep())),
                "{indicator}"
            );
        }
    }

    #[test]
    fn a_list_entry_may_have_all_levels_in_brackets() {
        let text = format!("- {}{}", "[".repeat(NESTING), "]".repeat(NESTING));
        assert_eq!(scan(&text), Ok(Vec::new()));
    }

    #[test]
    fn each_entry_counts_once_with_or_without_a_scalar() {
        for entry in ["- a\n", "-\n  a\n", "-\n", "- \n", "- #\n", "? \n"] {
            assert_eq!(scan(&entry.repeat(VALUES)), Ok(Vec::new()), "{entry:?}");
            let error = scan(&entry.repeat(VALUES + 2)).expect_err(entry);
            assert_eq!(error.message, too_many(), "{entry:?}");
        }
    }

    #[test]
    fn a_unicode_line_break_ends_any_token_that_a_line_feed_ends() {
        let too_nested = "- ".repeat(NESTING + 1);
        for line_break in ["\u{85}", "\u{2028}", "\u{2029}"] {
            for token in ["", " b", " # b", " !b", " |\n  b"] {
                let text = format!("a:{token}{line_break}{too_nested}");
                // Editors do not start a line there, so the number counts only line feeds.
                let line = text.lines().count();
                let expected = Err(InputError::syntax(line, too_deep()));
                assert_eq!(scan(&text), expected, "{text:?}");
            }
        }
    }

    #[test]
    fn a_byte_order_mark_does_not_hide_its_line() {
        let text = format!("a:\n{BOM}{}", "- ".repeat(NESTING + 1));
        assert_eq!(scan(&text), Err(InputError::syntax(2, too_deep())));
    }
}
