//! Joins the lines that a container runtime has split.
//!
//! On a node, a log consists of records of the form `TIME STREAM TAG TEXT`. The tag `P` means that
//! the line goes on in the next record of the stream, and `F` ends it. CRI-O writes such a partial
//! record wherever one of its reads ends, however short the line is.

use memchr::memmem;

use super::line::TAG;

/// Length from which the start of a line is forgotten.
const LONGEST_START: usize = 1 << 20;

/// Names of the streams, with the spaces around them.
const STREAMS: [&[u8]; 2] = [b" stdout ", b" stderr "];

struct Record<'a> {
    /// Index into [`STREAMS`].
    stream: usize,
    is_partial: bool,
    text: &'a [u8],
}

impl<'a> Record<'a> {
    /// Reads a record, whatever stands before its stream.
    fn parse(line: &'a [u8]) -> Option<Self> {
        let from_stream = &line[memmem::find(line, b" std")?..];
        let stream = STREAMS.iter().position(|s| from_stream.starts_with(s))?;
        let (tag, text) = from_stream[STREAMS[stream].len()..].split_at_checked(2)?;
        let is_partial = match tag {
            b"P " => true,
            b"F " => false,
            _ => return None,
        };
        Some(Self {
            stream,
            is_partial,
            text: text.strip_suffix(b"\r").unwrap_or(text),
        })
    }
}

/// The lines of one log that have begun in a partial record.
#[derive(Default)]
pub(super) struct SplitLines {
    /// The start of the current line of each stream.
    starts: [Option<Vec<u8>>; STREAMS.len()],
    /// Whether a partial record was followed by another line than its own, as in a log that was
    /// filtered, sorted or merged. Nothing is joined from then on, because the start of one line and
    /// the end of another would look like a line.
    is_mixed: bool,
}

impl SplitLines {
    /// Reads the next records, and returns the split lines that end in them.
    pub fn join(&mut self, records: &[u8]) -> Vec<Vec<u8>> {
        let is_within_line = self.starts.iter().any(Option::is_some);
        if !is_within_line && memmem::find(records, b" P ").is_none() {
            return Vec::new();
        }
        let lines = records.split(|byte| *byte == b'\n');
        let records = lines.filter_map(Record::parse);
        records.filter_map(|record| self.add(&record)).collect()
    }

    /// Returns the split line that a record ends, if any.
    fn add(&mut self, record: &Record<'_>) -> Option<Vec<u8>> {
        let start = &mut self.starts[record.stream];
        if self.is_mixed || (start.is_none() && !record.is_partial) {
            return None;
        }
        let mut line = start.take().unwrap_or_default();
        if line.len() > LONGEST_START {
            line.clear();
        }
        line.extend_from_slice(record.text);
        if record.is_partial {
            *start = Some(line);
            return None;
        }
        self.is_mixed = memmem::find_iter(&line, TAG).count() > 1;
        (!self.is_mixed).then_some(line)
    }
}
