//! The events of the response to a watch request, in JSON or protobuf.

use std::io::BufRead as _;

use http_body_util::BodyExt as _;
use kube::client::Body;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::item::Item;
use crate::malformed::{LONGEST, Malformed};
use crate::protobuf::{self, Schema};

/// Events of a watch that the server accepted.
pub(crate) struct Events {
    body: Body,
    schema: Option<Schema>,
    /// Data received and not yet returned.
    buffer: Vec<u8>,
    /// Start of the next event in the buffer.
    start: usize,
    /// Position up to which the buffer was searched for the end of a line.
    searched: usize,
}

/// An event of a watch.
#[derive(Debug)]
pub(crate) enum Event {
    /// An object was added or modified.
    Put(Item),
    /// An object was deleted.
    Gone(Item),
    /// All events up to this revision were delivered.
    Bookmark(String),
}

/// Why a watch yields no further events.
#[derive(Debug)]
pub(crate) enum Broken {
    /// The connection failed.
    Connection(String),
    /// The server sent data that is not a valid event, so the affected object is unknown.
    NotAnEvent(String),
    /// The server ends the watch with this status and message.
    Error(u16, String),
}

/// An event whose type is not interpreted yet.
pub(crate) struct RawEvent {
    pub what: String,
    pub object: Item,
}

#[derive(Deserialize)]
struct Line {
    #[serde(rename = "type")]
    what: String,
    object: Box<RawValue>,
}

#[derive(Deserialize)]
struct Mark {
    metadata: MarkMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MarkMetadata {
    resource_version: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    code: u16,
    message: String,
}

impl Events {
    /// Reads a response, which may be protobuf if there is a schema.
    pub fn new(body: Body, schema: Option<Schema>) -> Self {
        Self {
            body,
            schema,
            buffer: Vec::new(),
            start: 0,
            searched: 0,
        }
    }

    /// Returns the next event, or `None` if the server ended the watch. An end within an event
    /// is a broken connection; the server sends the event again when the watch resumes.
    pub async fn next(&mut self) -> Option<Result<Event, Broken>> {
        loop {
            if let Some(found) = self.take() {
                let invalid = |why| Broken::NotAnEvent(format!("invalid watch event: {why}"));
                return Some(found.map_err(invalid).and_then(event));
            }
            if self.buffer.len() - self.start > LONGEST {
                return Some(Err(Broken::NotAnEvent(format!(
                    "a watch event is longer than {LONGEST} bytes"
                ))));
            }
            let Some(frame) = self.body.frame().await else {
                let is_cut = !self.buffer.get(self.start..)?.trim_ascii().is_empty();
                let why = "the watch ended within an event";
                return is_cut.then(|| Err(Broken::Connection(why.into())));
            };
            match frame {
                Ok(frame) => self.receive(&frame.into_data().unwrap_or_default()),
                Err(e) => return Some(Err(Broken::Connection(ipam::error::chain(&e)))),
            }
        }
    }

    fn receive(&mut self, data: &[u8]) {
        self.buffer.drain(..self.start);
        self.searched -= self.start;
        self.start = 0;
        self.buffer.extend_from_slice(data);
    }

    /// Takes the type and the object of the next complete event.
    fn take(&mut self) -> Option<Result<RawEvent, Malformed>> {
        loop {
            // A frame of protobuf begins with its length, whose first byte is no character of JSON.
            let is_frame = *self.buffer.get(self.start)? < b'\t';
            if is_frame && let Some(schema) = self.schema {
                return Some(protobuf::event(schema, self.frame()?));
            }
            let line = self.line()?;
            if !line.trim_ascii().is_empty() {
                return Some(parse_line(line));
            }
        }
    }

    /// Takes the next complete frame.
    fn frame(&mut self) -> Option<&[u8]> {
        let (length, rest) = self.buffer.get(self.start..)?.split_first_chunk::<4>()?;
        let frame = rest.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
        self.start += length.len() + frame.len();
        self.searched = self.start;
        Some(frame)
    }

    /// Takes the next complete line.
    fn line(&mut self) -> Option<&[u8]> {
        let mut rest = self.buffer.get(self.searched..)?;
        // Reading from a slice never fails.
        self.searched += rest.skip_until(b'\n').ok()?;
        let line = self.buffer.get(self.start..self.searched)?;
        line.ends_with(b"\n").then(|| {
            self.start = self.searched;
            line
        })
    }
}

fn parse_line(line: &[u8]) -> Result<RawEvent, Malformed> {
    let line: Line = serde_json::from_slice(line)?;
    Ok(RawEvent {
        what: line.what,
        object: Item::Json(line.object),
    })
}

fn parse<T: DeserializeOwned>(item: Item) -> serde_json::Result<T> {
    serde_json::from_str(item.json()?.get())
}

fn event(RawEvent { what, object }: RawEvent) -> Result<Event, Broken> {
    let unreadable = |e: serde_json::Error| {
        Broken::NotAnEvent(format!(
            "a watch event of type {what} cannot be decoded: {e}"
        ))
    };
    match what.as_str() {
        "ADDED" | "MODIFIED" => Ok(Event::Put(object)),
        "DELETED" => Ok(Event::Gone(object)),
        "BOOKMARK" => {
            let mark: Mark = parse(object).map_err(unreadable)?;
            match mark.metadata.resource_version {
                // A watch without a revision would skip everything since the last event.
                revision if revision.is_empty() => {
                    Err(Broken::NotAnEvent("a bookmark has no revision".into()))
                }
                revision => Ok(Event::Bookmark(revision)),
            }
        }
        "ERROR" => {
            let status: Status = parse(object).map_err(unreadable)?;
            Err(Broken::Error(status.code, status.message))
        }
        other => Err(Broken::NotAnEvent(format!(
            "unknown watch event type {other}"
        ))),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Describes the events of a response that arrives in pieces of `size` bytes.
    pub fn described(body: &[u8], schema: Option<Schema>, size: usize) -> Vec<String> {
        let mut events = Events::new(Body::empty(), schema);
        let mut all = Vec::new();
        let invalid = |why: Malformed| Broken::NotAnEvent(why.to_string());
        let text = |item: Item| item.json().expect("JSON").into_owned();
        for piece in body.chunks(size) {
            events.receive(piece);
            while let Some(found) = events.take() {
                all.push(match found.map_err(invalid).and_then(event) {
                    Ok(Event::Put(object)) => format!("put {}", text(object)),
                    Ok(Event::Gone(object)) => format!("gone {}", text(object)),
                    Ok(Event::Bookmark(revision)) => format!("bookmark {revision}"),
                    Err(Broken::Error(code, message)) => format!("error {code} {message}"),
                    Err(_) => "invalid".into(),
                });
            }
        }
        all
    }

    #[test]
    fn only_complete_and_valid_lines_are_events_regardless_of_chunk_boundaries() {
        let lines = r#"{"type":"ADDED","object":{"a":1}}

            {"object":{"b":2},"type":"DELETED"}
            {"type":"BOOKMARK","object":{"kind":"Pod","metadata":{"resourceVersion":"9"}}}
            {"type":"ERROR","object":{"code":410,"message":"old"}}
            {"type":"BOOKMARK","object":{"metadata":{"resourceVersion":""}}}
            {"type":"ADDED","obj
            {"type":"NEW","object":{}}
            {"type":"MODIFIED","object":{}}"#;
        let valid = [
            r#"put {"a":1}"#,
            r#"gone {"b":2}"#,
            "bookmark 9",
            "error 410 old",
        ];
        for size in 1..lines.len() {
            assert_eq!(
                described(lines.as_bytes(), Some(Schema::Pod), size),
                [&valid[..], &["invalid"; 3]].concat(),
                "in pieces of {size}"
            );
        }
    }

    #[test]
    fn line_that_begins_with_a_tab_is_no_frame() {
        let line = b"\t{\"type\":\"ADDED\",\"object\":{}}\n";
        assert_eq!(described(line, Some(Schema::Pod), 9), ["put {}"]);
    }

    #[tokio::test]
    async fn end_within_an_event_is_a_broken_connection() {
        for (rest, is_broken) in [("", false), ("\n ", false), ("{\"ty", true), ("\0\0", true)] {
            let mut events = Events::new(Body::from(rest.as_bytes().to_vec()), Some(Schema::Pod));
            match events.next().await {
                Some(Err(Broken::Connection(_))) if is_broken => {}
                None if !is_broken => {}
                other => panic!("{other:?} after {rest:?}"),
            }
        }
    }

    #[tokio::test]
    async fn oversized_event_ends_the_watch() {
        let mut endless = Events::new(Body::empty(), None);
        // What precedes the event does not count.
        endless.receive(b"\n");
        endless.receive(&vec![b'x'; 64 << 20]);
        assert!(
            matches!(endless.next().await, Some(Err(Broken::Connection(_)))),
            "an event of the maximum length is accepted: the watch ends with its response"
        );
        endless.receive(b"x");
        assert!(matches!(endless.next().await,
                Some(Err(Broken::NotAnEvent(why))) if why ==
                "a watch event is longer than 67108864 bytes"));
    }
}
