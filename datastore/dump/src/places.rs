//! Rows that stay in the input files. Plain files are read again at the places of the rows, and
//! all others from their start.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read as _};
use std::mem::take;
use std::ops::ControlFlow::{Break, Continue};
use std::ops::Range;
use std::sync::Arc;

use crate::batch::Batch;
use crate::error::DumpError;
use crate::input::error::Start;
use crate::input::piece::TextFormat;
use crate::input::stream::Stream;
use crate::source::Input;

/// What many texts of objects have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    /// Index of the input.
    pub input: usize,
    /// Index of the member in the input.
    pub member: usize,
    /// Index of the list in the member.
    pub list: Option<usize>,
    pub form: TextFormat,
}

/// Position of an object in the inputs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub source: Source,
    /// Position of the text that contains the object.
    pub bytes: Range<u64>,
    /// That text without aliases, if it cannot be parsed on its own.
    pub resolved: Option<Arc<str>>,
}

/// Where the text of a row is in its source.
#[derive(Debug)]
struct RowText {
    key_hash: u64,
    bytes: Range<u64>,
}

/// Where the rows of a kind are in the inputs, in their order.
#[derive(Debug, Default)]
pub(crate) struct Places {
    rows: Vec<RowText>,
    /// The source of consecutive rows, and their indexes.
    runs: Vec<(Source, Range<usize>)>,
    /// Texts without aliases, by the index of their row.
    resolved: BTreeMap<usize, Arc<str>>,
}

impl Places {
    /// Adds the place of the row whose key has the hash `key`.
    pub fn add(&mut self, key: u64, place: Place) {
        let index = self.rows.len();
        self.rows.push(RowText {
            key_hash: key,
            bytes: place.bytes,
        });
        self.resolved
            .extend(place.resolved.map(|text| (index, text)));
        match self.runs.last_mut() {
            Some((source, rows)) if *source == place.source => rows.end += 1,
            _ => self.runs.push((place.source, index..index + 1)),
        }
    }

    /// Reads the texts of all rows whose key has a hash that `select` accepts, and passes them to
    /// `each`. A text may contain other objects, too.
    pub fn read(
        &self,
        inputs: &[Input],
        select: &dyn Fn(u64) -> bool,
        each: &mut dyn FnMut(Batch) -> Result<(), DumpError>,
    ) -> Result<(), DumpError> {
        let rows = self.runs.iter();
        let rows = rows.flat_map(|(source, rows)| rows.clone().map(move |index| (source, index)));
        // Several rows may be in the same text.
        let mut last = None;
        let mut wanted = rows
            .filter(|(_, index)| select(self.rows[*index].key_hash))
            .filter(|(source, index)| {
                let text = (*source, &self.rows[*index].bytes);
                last.replace(text) != Some(text)
            })
            .peekable();
        let mut batch = Batch::default();
        let mut buffer = Vec::new();
        while let Some(input) = wanted.peek().map(|(source, _)| source.input) {
            let file = &inputs[input].file;
            let failed = |why: &io::Error| DumpError::new(&file.name, why.to_string());
            let mut done = Err(DumpError::new(
                &file.name,
                "the file has changed while it was in use",
            ));
            file.members(&mut |mut member| {
                let is_here = |(source, _): &(&Source, usize)| {
                    (source.input, source.member) == (input, member.index)
                };
                while let Some((source, index)) = wanted.next_if(is_here) {
                    let text = member.text.as_mut().map_err(|e| failed(e));
                    let added = text.and_then(|text| {
                        self.add_to(&mut batch, *source, index, text, &mut buffer)
                            .map_err(|e| failed(&e))?;
                        if batch.is_full() {
                            each(take(&mut batch))
                        } else {
                            Ok(())
                        }
                    });
                    if added.is_err() {
                        done = added;
                        return Break(());
                    }
                }
                if wanted
                    .peek()
                    .is_some_and(|(source, _)| source.input == input)
                {
                    return Continue(());
                }
                done = Ok(());
                Break(())
            });
            done?;
        }
        each(batch)
    }

    /// Adds the text of a row to a batch.
    fn add_to(
        &self,
        batch: &mut Batch,
        source: Source,
        index: usize,
        from: &mut Stream<'_>,
        buffer: &mut Vec<u8>,
    ) -> io::Result<()> {
        let bytes = self.rows[index].bytes.clone();
        let text = match self.resolved.get(&index) {
            Some(text) => text,
            None => {
                buffer.resize((bytes.end - bytes.start) as usize, 0);
                from.skip_to(bytes.start)?;
                from.read_exact(buffer)?;
                str::from_utf8(buffer).map_err(io::Error::other)?
            }
        };
        let start = Start { line: 1, column: 0 };
        let resolved = None;
        batch.add_text(
            text,
            start,
            Place {
                source,
                bytes,
                resolved,
            },
        );
        Ok(())
    }
}

/// Rows that stay in the input files.
#[derive(Debug, Default)]
pub(crate) struct RowsInFiles {
    /// Places of the rows by the name of their kind.
    pub places: BTreeMap<&'static str, Places>,
    /// Hashes of the keys of rows that the inputs contain more than once, each with whether all
    /// copies are identical.
    pub repeated: HashMap<u64, bool>,
}
