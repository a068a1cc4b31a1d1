//! Gives any bytes to the layers of `ipam_dump::input`, and checks that
//!
//! * the result does not depend on the parts in which the bytes arrive,
//! * the place of each object has its text, because rows are read again from there, and
//! * the items of a list are those that a parser finds in the whole text.

#![no_main]

#[allow(dead_code, unused_imports, reason = "files and reports are not fuzzed")]
#[path = "../../../datastore/dump/src/input/mod.rs"]
mod input;

use std::io::Read;
use std::ops::ControlFlow::Continue;

use serde_json::Value;

use crate::input::packing::{Origin, unpack};
use crate::input::parse::{documents, value};
use crate::input::piece::Piece;
use crate::input::split::cut;
use crate::input::stream::Stream;

/// Delivers bytes in parts of this size.
struct Parts<'a>(&'a [u8], usize);

impl Read for Parts<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let most = buffer.len().min(self.1);
        self.0.read(&mut buffer[..most])
    }
}

/// What a text without errors contains.
#[derive(Debug, Default, PartialEq)]
struct Found {
    objects: Vec<Value>,
    lists: usize,
    /// Whether there is anything but the items of lists.
    has_more: bool,
}

fn split(text: &[u8], size: usize) -> Option<Found> {
    let mut found = Found::default();
    let done = cut(&mut Stream::new(Parts(text, size)), &mut |piece| {
        match piece {
            Piece::Object(object) => {
                let (start, end) = (object.bytes.start as usize, object.bytes.end as usize);
                assert!(object.is_resolved || text[start..end] == *object.text.as_bytes());
                let breaks = text[..start].iter().filter(|byte| **byte == b'\n');
                assert_eq!(object.start.line, 1 + breaks.count());
                found.has_more |= object.list.is_none();
                let parsed = value(object.text, object.form);
                found
                    .objects
                    .push(parsed.map_err(|error| error.offset_by(object.start))?);
            }
            Piece::End(..) => found.lists += 1,
            Piece::Noise(..) => found.has_more = true,
            Piece::Frame(_) => {}
        }
        Ok::<(), input::error::InputError>(())
    });
    done.ok().map(|()| found)
}

fn check(text: &[u8]) {
    let found = split(text, usize::MAX);
    assert_eq!(found, split(text, 1 + text.len() % 7));
    let whole = str::from_utf8(text)
        .ok()
        .and_then(|text| documents(text).ok());
    if let (Some(found), Some([whole])) = (found, whole.as_deref())
        && let (Some(items), 1, false) = (whole["items"].as_array(), found.lists, found.has_more)
    {
        // Only mappings can be objects.
        let shapes = |all: &[Value]| {
            all.iter()
                .filter(|v| v.is_object())
                .map(shape)
                .collect::<Vec<_>>()
        };
        assert_eq!(shapes(&found.objects), shapes(items));
    }
}

/// Returns a value without its scalars.
fn shape(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields.iter().map(|(k, v)| (k.clone(), shape(v))).collect(),
        Value::Array(items) => items.iter().map(shape).collect(),
        // An item that is JSON on its own is parsed as JSON, which has other rules for scalars.
        _ => Value::Null,
    }
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let file = Stream::new(bytes);
    let length = bytes.len() as u64;
    unpack("f", Origin::Named, file, length, &mut |member| {
        let mut text = Vec::new();
        if member
            .text
            .and_then(|t| t.take(1 << 16).read_to_end(&mut text))
            .is_ok()
        {
            check(&text);
        }
        Continue(())
    });
});
