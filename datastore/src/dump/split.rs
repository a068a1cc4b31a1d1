//! Splitting of a text stream into objects and the text between them.

use std::io::BufRead;

use serde_json::{Value, json};

use super::error::DumpError;
use super::json::cut_json;
use super::objects::parse;
use super::piece::{Head, ObjectText, Piece, TextFormat};

/// Splits input into pieces, in order. The concatenated pieces equal the input, except for the
/// frames of JSON lists.
pub(super) fn cut(
    name: &str,
    input: impl BufRead,
    mut each: impl FnMut(Piece<'_>) -> Result<(), DumpError>,
) -> Result<(), DumpError> {
    let (mut input, mut start) = (input, 0);
    let first = loop {
        let buffer = input
            .fill_buf()
            .map_err(|e| DumpError::new(name, e.to_string()))?;
        let Some(&byte) = buffer.first() else {
            return Err(DumpError::new(name, "the input is empty"));
        };
        if !byte.is_ascii_whitespace() {
            break byte;
        }
        input.consume(1);
        start += 1;
    };
    if first == b'{' || first == b'[' {
        return cut_json(name, input, start, &mut each);
    }
    let (mode, head) = (Mode::Head, Head::default());
    let mut cutter = Cutter {
        name,
        each,
        held: String::new(),
        line: 0,
        end: start,
        held_line: 1,
        held_at: start,
        document: 0,
        mode,
        head,
        listed: false,
    };
    let mut line = String::new();
    while input
        .read_line(&mut line)
        .map_err(|e| DumpError::new(format!("{name}:{}", cutter.line + 1), e.to_string()))?
        > 0
    {
        cutter.line += 1;
        cutter.end += line.len() as u64;
        cutter.take(&line)?;
        line.clear();
    }
    cutter.end_document()
}

/// Returns the kind and `apiVersion` of every document, in order.
pub(super) fn heads(name: &str, input: impl BufRead) -> Result<Vec<Head>, DumpError> {
    let mut heads = Vec::new();
    cut(name, input, |piece| {
        if let Piece::End(head) = piece {
            heads.push(head);
        }
        Ok(())
    })?;
    Ok(heads)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Before `items`, or inside a document that is a single object.
    Head,
    /// Inside a document that is passed to the parser as a whole.
    Whole,
    /// After `items:`, before its first entry.
    Opening,
    /// Inside the entries, whose dashes are at this column.
    Entries(usize),
    /// After the entries.
    Tail,
}

struct Cutter<'a, F> {
    name: &'a str,
    each: F,
    held: String,
    /// Number of the current line, and the position in the input after it.
    line: usize,
    end: u64,
    /// Line and position at which `held` starts.
    held_line: usize,
    held_at: u64,
    document: usize,
    mode: Mode,
    /// Kind and `apiVersion` of the document, as far as read.
    head: Head,
    /// Whether the document is a list.
    listed: bool,
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

fn is_entry(line: &str) -> bool {
    let rest = line.trim_start_matches(' ');
    rest.starts_with("- ") || rest.trim_end() == "-"
}

/// Returns the value of a top-level field if the line contains that field.
fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let value = line
        .strip_prefix(name)?
        .strip_prefix(':')
        .filter(|v| v.is_empty() || v.starts_with(char::is_whitespace))?;
    Some(value.split(" #").next().unwrap_or(value).trim())
}

/// Returns whether a line starts a top-level field.
fn is_field(line: &str) -> bool {
    line.starts_with(|c: char| c.is_alphanumeric() || matches!(c, '"' | '\'' | '_'))
        && line.contains(':')
}

/// Returns the field `metadata` of the frame of a list.
fn metadata(frame: &str) -> Option<Value> {
    let mut lines = frame.split_inclusive('\n');
    let first = lines.find(|line| field(line, "metadata").is_some())?;
    let text = first.to_owned() + &lines.take_while(|l| !is_field(l)).collect::<String>();
    match parse::<Value>(&text, TextFormat::Document) {
        Ok(mut fields) => fields.get_mut("metadata").map(Value::take),
        // The text may be cut off in the token for the next page.
        Err(_) => text.contains("continue").then(|| json!({"continue": "?"})),
    }
}

impl<F: FnMut(Piece<'_>) -> Result<(), DumpError>> Cutter<'_, F> {
    fn take(&mut self, line: &str) -> Result<(), DumpError> {
        let marker = |mark| {
            line.strip_prefix(mark)
                .filter(|rest: &&str| rest.is_empty() || rest.starts_with(char::is_whitespace))
        };
        if let Some(rest) = marker("---").or_else(|| marker("...")).map(str::trim_start) {
            self.end_document()?;
            if rest.is_empty() || rest.starts_with('#') {
                return (self.each)(Piece::Frame(line));
            }
            // The document starts on the line of its marker.
            (self.each)(Piece::Frame("---\n"))?;
            return self.take(rest);
        }
        let idle = line.trim().is_empty() || line.trim_start().starts_with('#');
        match self.mode {
            Mode::Opening if !idle && is_entry(line) => {
                self.frame()?;
                self.mode = Mode::Entries(indent(line));
            }
            // The list is not in block style.
            Mode::Opening if !idle && indent(line) > 0 => {
                (self.mode, self.listed) = (Mode::Whole, false)
            }
            Mode::Opening if !idle => self.mode = Mode::Tail,
            Mode::Entries(column) if !idle && indent(line) <= column => {
                self.object(TextFormat::Entry(column))?;
                if !(indent(line) == column && is_entry(line)) {
                    self.mode = Mode::Tail;
                    if indent(line) > 0 {
                        return Err(self.refused(
                            "this line is neither an item of the list nor a field of the document",
                        ));
                    }
                }
            }
            _ => {}
        }
        if matches!(self.mode, Mode::Head | Mode::Tail) && !idle && indent(line) == 0 {
            self.top(line)?;
        }
        if self.held.is_empty() {
            (self.held_line, self.held_at) = (self.line, self.end - line.len() as u64);
        }
        self.held.push_str(line);
        Ok(())
    }

    /// Processes a top-level line of a document.
    fn top(&mut self, line: &str) -> Result<(), DumpError> {
        for (name, value) in [
            ("kind", &mut self.head.kind),
            ("apiVersion", &mut self.head.api_version),
        ] {
            if let Some(text) = field(line, name)
                && value
                    .replace(text.trim_matches(['"', '\'']).into())
                    .is_some()
            {
                let place = format!("{}:{}", self.name, self.line);
                return Err(DumpError::new(
                    place,
                    format!("this is a second {name}: separate the documents with a line ---"),
                ));
            }
        }
        if self.mode == Mode::Tail {
            if !is_field(line) {
                return Err(self.refused(
                    "this line is neither an item of the list nor a field of the document",
                ));
            }
            if field(line, "items").is_some() {
                return Err(
                    self.refused("this is a second list: separate the documents with a line ---")
                );
            }
        } else if self.opens_list(line) {
            self.listed = true;
            self.mode = Mode::Opening;
        }
        Ok(())
    }

    fn refused(&self, why: &str) -> DumpError {
        DumpError::new(format!("{}:{}", self.name, self.line), why)
    }

    /// Returns whether a line is `items:` followed by nothing or an empty list. A list in flow
    /// style is passed to the parser as one document.
    fn opens_list(&self, line: &str) -> bool {
        matches!(field(line, "items"), Some("" | "[]"))
    }

    fn frame(&mut self) -> Result<(), DumpError> {
        if let Some(metadata) = metadata(&self.held) {
            (self.each)(Piece::Metadata(&metadata))?;
        }
        let done = if self.held.is_empty() {
            Ok(())
        } else {
            (self.each)(Piece::Frame(&self.held))
        };
        self.held.clear();
        done
    }

    fn object(&mut self, form: TextFormat) -> Result<(), DumpError> {
        let done = (self.each)(Piece::Object(ObjectText {
            text: &self.held,
            form,
            line: self.held_line,
            document: self.document,
            bytes: self.held_at..self.held_at + self.held.len() as u64,
        }));
        self.held.clear();
        done
    }

    fn end_document(&mut self) -> Result<(), DumpError> {
        match self.mode {
            Mode::Entries(column) => self.object(TextFormat::Entry(column))?,
            Mode::Head | Mode::Whole
                if self.held.lines().any(|l| {
                    !l.trim().is_empty() && !l.starts_with('#') && !l.starts_with('%')
                }) =>
            {
                self.object(TextFormat::Document)?
            }
            _ => self.frame()?,
        }
        if self.listed && self.head.kind.is_none() {
            return Err(self.refused(
                "the list has no kind, so the file is probably truncated: kubectl writes the kind \
                 last",
            ));
        }
        (self.mode, self.listed) = (Mode::Head, false);
        self.document += 1;
        (self.each)(Piece::End(std::mem::take(&mut self.head)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(text: &str) -> Result<Vec<(String, Option<TextFormat>)>, String> {
        let mut out = Vec::new();
        let done = cut("f", text.as_bytes(), |p| {
            match p {
                Piece::Frame(t) => out.push((t.to_owned(), None)),
                Piece::Object(object) => {
                    let there = &text[object.bytes.start as usize..object.bytes.end as usize];
                    let is_whole = object.form == TextFormat::Json && there == text;
                    assert!(there == object.text || is_whole, "{there}");
                    out.push((object.text.to_owned(), Some(object.form)));
                }
                Piece::Metadata(_) | Piece::End(_) => {}
            }
            Ok(())
        });
        done.map(|()| out).map_err(|e| e.to_string())
    }

    fn objects(text: &str) -> Vec<(String, TextFormat)> {
        pieces(text)
            .expect("readable")
            .into_iter()
            .filter_map(|(t, f)| Some((t, f?)))
            .collect()
    }

    #[test]
    fn entries_at_either_indent_and_pieces_join_to_the_input() {
        for n in ["", "  "] {
            let text = format!(
                "apiVersion: v1\nitems:\n# note\n{n}- a: 1\n{n}  b: |\n{n}    - x\n\n{n}    \
                 y\n{n}- a: 2\nkind: List\nmetadata: {{}}\n"
            );
            let got = objects(&text);
            assert_eq!(got.len(), 2, "{text}");
            assert_eq!(
                got[0],
                (
                    format!("{n}- a: 1\n{n}  b: |\n{n}    - x\n\n{n}    y\n"),
                    TextFormat::Entry(n.len())
                )
            );
            assert_eq!(
                pieces(&text)
                    .expect("readable")
                    .into_iter()
                    .map(|p| p.0)
                    .collect::<String>(),
                text
            );
        }
    }

    #[test]
    fn documents_and_lists_in_one_stream() {
        let text = "# c\n---\nkind: A\n---\nkind: List\nitems:\n- a: 1\n---\n\n---\nitems: \
                    []\nkind: List\n";
        let got: Vec<_> = objects(text).into_iter().map(|(t, _)| t).collect();
        assert_eq!(got, ["kind: A\n", "- a: 1\n"]);
    }

    #[test]
    fn a_list_without_kind_is_truncated() {
        let whole = "items:\n- a: 1\n- a: 2\nkind: List\n";
        assert!(pieces(whole).is_ok());
        let cut = "items:\n- a: 1\n- a: 2\n";
        assert!(pieces(cut).is_err_and(|e| e.contains("truncated")));
        assert!(pieces("").is_err_and(|e| e.contains("empty")));
    }

    #[test]
    fn json_lists_arrays_and_single_objects() {
        for text in [
            "{\"items\":[{\"a\":1},{\"a\":2}],\"kind\":\"List\"}",
            "[{\"a\":1},{\"a\":2}]",
        ] {
            assert_eq!(objects(text).len(), 2);
        }
        assert_eq!(
            objects("{\"kind\":\"A\"}"),
            [("{\"kind\":\"A\"}".to_owned(), TextFormat::Json)]
        );
        for broken in [
            "{\"items\":[{\"a\":1},",
            "{\"items\":[{\"a\":1}]} x",
            "{\"items\":7}",
        ] {
            assert!(pieces(broken).is_err(), "{broken}");
        }
    }
}
