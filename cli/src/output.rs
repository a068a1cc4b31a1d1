//! Output of all commands: tables for people, and one form of JSON and YAML for programs.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt::Display;
use std::io::{ErrorKind, IsTerminal as _, Write as _};

use clap::{Args, ValueEnum};
use console::{Alignment, Color, Term, measure_text_width, pad_str, style, truncate_str};
use ipam::audit::ObjectName;
use ipam_objects::text::{escape_json, one_line};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::Error;

/// `apiVersion` of all JSON and YAML output.
pub const API_VERSION: &str = "ipamctl/v1";

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Text that fits the terminal. Less important columns are omitted if necessary.
    #[default]
    Table,
    /// Text with all columns, regardless of the terminal width.
    Wide,
    /// JSON, described by docs/ipamctl.schema.json.
    Json,
    /// YAML with the same fields as JSON.
    Yaml,
    /// One name per line, such as ip/10.0.0.1, which other commands accept as arguments.
    Name,
}

/// Output options of all commands that print a result.
#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Output")]
pub struct OutputArgs {
    /// Output format.
    #[arg(short, long, value_enum, value_name = "FORMAT", default_value_t)]
    pub output: OutputFormat,

    /// Print tables without headers.
    #[arg(long)]
    pub no_headers: bool,
}

/// Serialises a value as its text.
pub fn as_text<S: Serializer>(value: &impl Display, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(value)
}

/// Serialises a value that is present as its text.
pub fn as_optional_text<S: Serializer>(
    value: &Option<impl Display>,
    to: S,
) -> Result<S::Ok, S::Error> {
    value.as_ref().map(ToString::to_string).serialize(to)
}

/// Returns whether a count is left out of JSON.
pub fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// Returns the name of an object for the output format `name`.
pub fn name_of(object: &ObjectName) -> String {
    format!("{}/{}", object.kind.to_lowercase(), object.name)
}

/// One entry of a command's result.
pub trait Item: Serialize + JsonSchema {
    /// Kind of the entry. The `kind` of the output is this text followed by `List`.
    const KIND: &'static str;

    /// Returns the name of the entry, such as `ip/10.0.0.1`; empty if the entry is no object.
    fn name(&self) -> String;
}

/// The result of a command as JSON.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct List<'a, T, S> {
    /// Version of this format.
    api_version: &'a str,
    /// Kind of the items, followed by `List`.
    kind: String,
    /// The entries.
    items: &'a [T],
    /// Totals; the fields depend on the kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<&'a S>,
}

impl<'a, T: Item, S> List<'a, T, S> {
    pub(crate) fn new(items: &'a [T], summary: Option<&'a S>) -> Self {
        Self {
            api_version: API_VERSION,
            kind: format!("{}List", T::KIND),
            items,
            summary,
        }
    }
}

/// What a command prints, and whether it found problems.
#[derive(Debug, Default)]
pub struct CommandResult {
    /// Text for standard output.
    pub text: String,
    /// Whether the command found problems, or refused a part of the request.
    pub problems: bool,
}

impl CommandResult {
    /// Returns the result of a command that found no problems.
    pub fn done(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            problems: false,
        }
    }

    /// Ends a result for people with a warning. With other formats or without headers, it goes to standard error.
    pub(crate) fn with_warning(mut self, warning: Option<String>, output: &OutputArgs) -> Self {
        match (warning, output.output) {
            (None, _) => {}
            (Some(text), OutputFormat::Table | OutputFormat::Wide) if !output.no_headers => {
                self.text += &Screen::of(output).fold(&text, 0);
            }
            (Some(text), _) => note(text),
        }
        self
    }
}

impl OutputArgs {
    /// Formats items. `text` is called only for output to people.
    ///
    /// # Errors
    /// The items cannot be written as JSON or YAML.
    pub fn render<T: Item>(
        &self,
        items: &[T],
        text: impl FnOnce(&Screen) -> String,
    ) -> Result<String, Error> {
        self.render_with::<T, Value>(items, None, text)
    }

    /// Formats items with totals. `text` is called only for output to people.
    ///
    /// # Errors
    /// The items cannot be written as JSON or YAML.
    pub fn render_with<T: Item, S: Serialize>(
        &self,
        items: &[T],
        summary: Option<&S>,
        text: impl FnOnce(&Screen) -> String,
    ) -> Result<String, Error> {
        let list = || List::new(items, summary);
        Ok(match self.output {
            OutputFormat::Table | OutputFormat::Wide => text(&Screen::of(self)),
            OutputFormat::Json => serde_json::to_string_pretty(&list())? + "\n",
            OutputFormat::Yaml => match yaml_serde::to_string(&list())? {
                // Only a quoted string can have escapes. JSON quotes all of them, and is YAML too.
                yaml if escape_json(&yaml) != yaml => serde_json::to_string_pretty(&list())? + "\n",
                yaml => yaml,
            },
            OutputFormat::Name => {
                let names = items.iter().map(Item::name);
                let names = names.filter(|name| !name.is_empty());
                names.map(|name| format!("{}\n", one_line(&name))).collect()
            }
        })
    }
}

/// Properties of the terminal that determine how text is formatted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Screen {
    /// Width in columns; `None` if lines may have any length.
    pub width: Option<usize>,
    colour: bool,
    headers: bool,
    wide: bool,
}

/// Returns the value of an environment variable that is not empty.
fn non_empty_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl Screen {
    /// Determines the properties of standard output. An exported variable `COLUMNS` sets the width
    /// even if the output is not a terminal.
    pub fn of(args: &OutputArgs) -> Self {
        let wide = args.output == OutputFormat::Wide;
        let terminal = || {
            std::io::stdout()
                .is_terminal()
                .then(|| usize::from(Term::stdout().size().1))
        };
        let width = non_empty_variable("COLUMNS")
            .and_then(|n| n.parse().ok())
            .or_else(terminal);
        Self {
            width: width.filter(|width| !wide && *width > 0),
            colour: console::colors_enabled() && non_empty_variable("NO_COLOR").is_none(),
            headers: !args.no_headers,
            wide,
        }
    }

    /// Returns whether all columns are shown.
    pub fn is_wide(&self) -> bool {
        self.wide
    }

    /// Returns a text in a colour, if the screen has colours.
    pub(crate) fn paint(&self, text: &str, colour: Color) -> String {
        style(text)
            .fg(colour)
            .force_styling(self.colour)
            .to_string()
    }

    /// Returns whether tables have headers.
    pub(crate) fn has_headers(&self) -> bool {
        self.headers
    }

    /// Breaks a text into lines that fit the screen, each with this indentation. The text may
    /// come from a cluster.
    pub fn fold(&self, text: &str, indent: usize) -> String {
        let room = self
            .width
            .map_or(usize::MAX, |w| w.saturating_sub(indent).max(20));
        let lines = break_lines(text, room).into_iter();
        lines
            .map(|line| format!("{}{line}\n", " ".repeat(indent)))
            .collect()
    }
}

/// Breaks a text between words into lines of at most `room` columns. A longer word has a line of
/// its own.
fn break_lines(text: &str, room: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    let mut used = 0;
    for word in text.split_whitespace().map(one_line) {
        let width = measure_text_width(&word);
        if !line.is_empty() {
            if used + 1 + width > room {
                lines.push(std::mem::take(&mut line));
                used = 0;
            } else {
                line.push(' ');
                used += 1;
            }
        }
        line.push_str(&word);
        used += width;
    }
    lines.push(line);
    lines
}

/// Breaks the text of a cell into lines of at most `room` columns. A longer word, such as the name
/// of a pod, continues on the next line, because its end may be all that identifies the object.
fn break_cell(text: &str, room: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for line in break_lines(text, room) {
        if measure_text_width(&line) <= room {
            lines.push(line);
            continue;
        }
        let mut part = String::new();
        let mut used = 0;
        for character in line.chars() {
            let width = measure_text_width(character.encode_utf8(&mut [0; 4]));
            if used > 0 && used + width > room {
                lines.push(std::mem::take(&mut part));
                used = 0;
            }
            part.push(character);
            used += width;
        }
        lines.push(part);
    }
    lines
}

/// A column of a [`TextTable`].
#[derive(Clone, Copy, Debug)]
pub struct TextColumn {
    header: &'static str,
    /// Columns with the highest rank are left out first; those of rank 0 are always shown.
    rank: u8,
    right: bool,
    /// Whether long cells are broken into several lines.
    folds: bool,
}

/// Rank of columns that only the format `wide` shows.
pub const WIDE: u8 = u8::MAX;

/// Creates a column of text.
pub const fn text(header: &'static str, rank: u8) -> TextColumn {
    TextColumn {
        header,
        rank,
        right: false,
        folds: false,
    }
}

/// Creates a column of text that is broken into several lines if the table does not fit otherwise.
pub const fn folded(header: &'static str, rank: u8) -> TextColumn {
    TextColumn {
        folds: true,
        ..text(header, rank)
    }
}

/// Creates a column of numbers, aligned to the right.
pub const fn number(header: &'static str, rank: u8) -> TextColumn {
    TextColumn {
        right: true,
        ..text(header, rank)
    }
}

/// A table.
#[derive(Clone, Debug)]
pub struct TextTable<const N: usize> {
    columns: [TextColumn; N],
    rows: Vec<[String; N]>,
}

/// Space between two columns.
const GAP: usize = 2;

/// Width to which a column of type [`folded`] may shrink before it is left out.
const FOLDED: usize = 20;

/// Returns the colour of a cell with this text.
fn colour(text: &str) -> Option<Color> {
    match text {
        "leaked" | "error" | "Failed" | "PROBLEM" | "unhealthy" | "unreadable" => Some(Color::Red),
        "unknown" | "warning" | "disabled" | "masked" | "deleting" => Some(Color::Yellow),
        "in-use" | "released" | "healthy" => Some(Color::Green),
        _ => None,
    }
}

impl<const N: usize> TextTable<N> {
    /// Creates an empty table.
    pub fn new(columns: [TextColumn; N]) -> Self {
        Self {
            columns,
            rows: Vec::new(),
        }
    }

    /// Returns whether the table has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Adds a row. The cells may come from a cluster: unprintable characters are replaced.
    pub fn row(&mut self, cells: [String; N]) {
        self.rows.push(cells.map(|cell| match one_line(&cell) {
            Cow::Borrowed(_) => cell,
            Cow::Owned(replaced) => replaced,
        }));
    }

    /// Formats the table.
    pub fn render(&self, screen: &Screen) -> String {
        let mut widths = self.widths(screen);
        if let Some(room) = screen.width {
            self.fit(&mut widths, room);
        }
        let mut out = String::new();
        if screen.headers {
            let headers = self.columns.map(|column| column.header.to_owned());
            out += &self.line(&headers, &widths, false);
        }
        for cells in &self.rows {
            let Some(lines) = self.fold_row(cells, &widths) else {
                out += &self.line(cells, &widths, screen.colour);
                continue;
            };
            for line in &lines {
                out += &self.line(line, &widths, screen.colour);
            }
        }
        out
    }

    fn line(&self, cells: &[String; N], widths: &[Option<usize>; N], coloured: bool) -> String {
        let mut line = String::new();
        for ((cell, column), width) in cells.iter().zip(&self.columns).zip(widths) {
            let Some(width) = *width else { continue };
            let side = if column.right {
                Alignment::Right
            } else {
                Alignment::Left
            };
            let padded = pad_str(cell, width, side, Some("…"));
            match colour(cell) {
                Some(colour) if coloured => {
                    line += &style(padded).fg(colour).force_styling(true).to_string()
                }
                _ => line += &padded,
            }
            line += &" ".repeat(GAP);
        }
        line.truncate(line.trim_end().len());
        line + "\n"
    }

    /// Breaks a row into several lines, if a cell that may be broken is too long.
    fn fold_row(
        &self,
        cells: &[String; N],
        widths: &[Option<usize>; N],
    ) -> Option<Vec<[String; N]>> {
        let too_long = |i: &usize| {
            self.columns[*i].folds
                && widths[*i].is_some_and(|width| measure_text_width(&cells[*i]) > width)
        };
        (0..N).find(too_long)?;
        let mut lines = vec![cells.clone()];
        for i in (0..N).filter(too_long) {
            for (n, part) in break_cell(&cells[i], widths[i]?).into_iter().enumerate() {
                if n == lines.len() {
                    lines.push(std::array::from_fn(|_| String::new()));
                }
                lines[n][i] = part;
            }
        }
        Some(lines)
    }

    /// Returns the width of each column; `None` if only the format `wide` shows the column.
    fn widths(&self, screen: &Screen) -> [Option<usize>; N] {
        std::array::from_fn(|i| {
            let column = self.columns[i];
            let header = if screen.headers {
                measure_text_width(column.header)
            } else {
                0
            };
            let cells = self.rows.iter().map(|row| measure_text_width(&row[i]));
            (screen.wide || column.rank < WIDE).then(|| cells.max().unwrap_or(0).max(header))
        })
    }

    /// Leaves out columns until the table fits, the least important first. If the most important
    /// columns alone are too wide, shortens the widest column of text.
    fn fit(&self, widths: &mut [Option<usize>; N], room: usize) {
        while self.needed_width(widths) > room {
            let shown = (0..N).filter(|i| widths[*i].is_some());
            match shown.max_by_key(|i| self.columns[*i].rank) {
                Some(least_important) if self.columns[least_important].rank > 0 => {
                    widths[least_important] = None;
                }
                _ => break,
            }
        }
        let needed = self.needed_width(widths);
        self.narrow_folded_columns(widths, room.saturating_sub(needed));
        self.narrow_widest_text(widths, needed.saturating_sub(room));
    }

    /// Returns the width of the table if the columns that fold are as narrow as they may be.
    fn needed_width(&self, widths: &[Option<usize>; N]) -> usize {
        let mut total = 0;
        for (column, width) in self.columns.iter().zip(widths) {
            match *width {
                Some(width) if column.folds => total += width.min(FOLDED) + GAP,
                Some(width) => total += width + GAP,
                None => {}
            }
        }
        total.saturating_sub(GAP)
    }

    /// Narrows the columns that fold to their minimum, and gives them the `spare` room from left to
    /// right.
    fn narrow_folded_columns(&self, widths: &mut [Option<usize>; N], mut spare: usize) {
        for (column, width) in self.columns.iter().zip(widths) {
            if column.folds
                && let Some(width) = width
            {
                let minimum = (*width).min(FOLDED);
                let more = (*width - minimum).min(spare);
                *width = minimum + more;
                spare -= more;
            }
        }
    }

    fn narrow_widest_text(&self, widths: &mut [Option<usize>; N], excess: usize) {
        let texts = (0..N).filter(|i| !self.columns[*i].right);
        if let Some(widest) = texts.max_by_key(|i| widths[*i])
            && let Some(width) = &mut widths[widest]
        {
            *width = width.saturating_sub(excess).max(1);
        }
    }
}

/// Shortens a text to a number of columns.
pub fn shortened(text: &str, width: usize) -> String {
    truncate_str(text, width, "…").into_owned()
}

/// Writes a result to standard output. Returns whether more can be written: a closed pipe ends the
/// output without an error.
///
/// # Errors
/// The output cannot be written, for example because the disk is full.
pub fn print(text: &str) -> Result<bool, Error> {
    let mut out = std::io::stdout().lock();
    match out
        .write_all(printable(text).as_bytes())
        .and_then(|()| out.flush())
    {
        Err(e) if e.kind() != ErrorKind::BrokenPipe => Err(Error::Output(e)),
        done => Ok(done.is_ok()),
    }
}

/// Codes of the colours in tables, and the code that ends a colour.
const COLOURS: [&str; 4] = ["\u{1b}[31m", "\u{1b}[32m", "\u{1b}[33m", "\u{1b}[0m"];

/// Removes the control characters, other than those of layout and colours, from finished output.
/// JSON keeps its value. This cannot tell a forged newline or colour from a true one, so text from a
/// cluster must come through a [`TextTable`], [`Screen::fold`] or [`one_line`].
fn printable(text: &str) -> String {
    // Without an early exit, this tests many bytes at once.
    let is_plain = |byte: u8| (b' '..=b'~').contains(&byte) | (byte == b'\n');
    if text.bytes().fold(true, |all, byte| all & is_plain(byte)) {
        return text.into();
    }
    let text = &*escape_json(text);
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(|c: char| c.is_control() && c != '\n' && c != '\t') {
        let (before, from) = rest.split_at(at);
        let colour = COLOURS.into_iter().find(|code| from.starts_with(code));
        let length = colour.map_or_else(|| from.chars().next().map_or(0, char::len_utf8), str::len);
        out.push_str(before);
        out.push_str(colour.unwrap_or("�"));
        rest = &from[length..];
    }
    out.push_str(rest);
    out
}

/// Writes one line to standard error. The text may come from a cluster.
pub fn note(text: impl Display) {
    let text = match cluster_of_thread() {
        Some(cluster) => format!("{cluster}: {text}"),
        None => text.to_string(),
    };
    note_lines(&one_line(&text));
}

thread_local! {
    static CLUSTER: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Says that this thread reads one of several clusters: its notes begin with the name, and it shows
/// no progress.
pub(crate) fn name_notes_of_thread(cluster: &str) {
    CLUSTER.set(Some(cluster.into()));
}

pub(crate) fn cluster_of_thread() -> Option<String> {
    CLUSTER.with_borrow(Clone::clone)
}

/// Writes a table or another finished text to standard error. Nothing can be done if that fails.
pub(crate) fn note_lines(text: &str) {
    drop(writeln!(std::io::stderr().lock(), "{}", printable(text)));
}

#[cfg(test)]
mod tests;
