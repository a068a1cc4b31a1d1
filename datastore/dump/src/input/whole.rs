//! Files that are read as a whole: configuration and reports.

use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom};
use std::ops::ControlFlow::Continue;
use std::path::Path;

use super::encoding::{BOM, checked};
use super::files::InputFile;
use super::limits::{OBJECT, REPORT};
use super::noise::Noise;
use super::stream::Stream;

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

/// Reads the only text of a file, of at most `max_bytes` bytes.
fn read_only_member(path: &Path, max_bytes: u64) -> io::Result<String> {
    let mut first = None;
    let mut texts = 0;
    InputFile::open(path, max_bytes + 1)?.members(&mut |member| {
        // An archive reports its own damage after its members.
        if member.text.is_err() && member.origin.is_chosen() {
            first = None;
            texts = 0;
        }
        texts += 1;
        if first.is_none() {
            first = Some(member.text.and_then(|text| read_to_string(text, max_bytes)));
        }
        Continue(())
    });
    match first {
        Some(text) if texts == 1 => text,
        _ => Err(invalid(format!(
            "contains {texts} files: name a single file"
        ))),
    }
}

fn read_to_string(text: Stream<'_>, max_bytes: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    let length = text.file().map(|mut file| file.seek(SeekFrom::End(0)));
    if length.transpose()? > Some(max_bytes)
        || text.take(max_bytes + 1).read_to_end(&mut bytes)? as u64 > max_bytes
    {
        let why = format!(
            "the text is longer than {} MiB, which is the limit",
            max_bytes >> 20
        );
        return Err(invalid(why));
    }
    if bytes.starts_with(BOM.as_bytes()) {
        bytes.drain(..BOM.len());
    }
    checked(&bytes).map_err(|error| invalid(format!("line {}: {}", error.line, error.message)))?;
    String::from_utf8(bytes).map_err(|e| invalid(e.to_string()))
}

/// Reads a configuration file.
pub(crate) fn read_config(path: &Path) -> io::Result<String> {
    // The operator reads the file again and again, so `-` is not standard input.
    let path = if path == Path::new("-") {
        Path::new("./-")
    } else {
        path
    };
    let text = read_only_member(path, OBJECT as u64)?;
    // A name with a replaced character would match nothing, and so protect nothing.
    match text
        .lines()
        .position(|line| line.contains('\u{fffd}') && !line.contains('#'))
    {
        Some(before) => Err(invalid(format!(
            "line {}: a character was lost in an encoding: save the file as UTF-8",
            before + 1
        ))),
        None => Ok(text),
    }
}

/// The text of a file with one JSON value.
#[derive(Debug)]
#[non_exhaustive]
pub struct JsonText {
    /// The text, in which every line has its number in the file.
    pub text: String,
    /// Numbers of the lines around the value that were made blank: warnings and prompts.
    pub skipped: Vec<usize>,
}

/// Reads a file with one JSON value, such as a report, in any packing and encoding. `-` is
/// standard input.
///
/// # Errors
/// The file cannot be read, is too long, is not text, or is an archive with several files.
pub fn read_json(path: &Path) -> io::Result<JsonText> {
    let mut text = read_only_member(path, REPORT)?;
    let mut noise = Vec::new();
    let mut start = 0;
    for (before, line) in text.split_inclusive('\n').enumerate() {
        // No line of valid JSON starts as noise does.
        if Noise::recognise(line.as_bytes()).is_some_and(|noise| noise != Noise::Error) {
            noise.push((before + 1, start..start + line.trim_end().len()));
        }
        start += line.len();
    }
    for (_, bytes) in &noise {
        text.replace_range(bytes.clone(), &" ".repeat(bytes.len()));
    }
    let skipped = noise.into_iter().map(|(line, _)| line).collect();
    Ok(JsonText { text, skipped })
}
