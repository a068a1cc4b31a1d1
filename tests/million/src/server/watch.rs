//! Watches, with a bookmark before their end.

use std::sync::Arc;

use futures::stream;
use serde_json::json;

use super::request::Request;
use super::response::{self, Response};
use super::{State, TICK};
use crate::cluster::history::Change;
use crate::objects::{Format, protobuf};

/// Seconds after which a watch ends that asks for no other time.
const DEFAULT_SECONDS: f64 = 1800.0;
/// Maximum number of changes in a chunk of the response.
const BATCH: usize = 100;

struct Watch {
    state: Arc<State>,
    request: Request,
    /// Revision up to which the changes were sent.
    revision: u32,
    end: f64,
    has_ended: bool,
}

pub fn answer(state: Arc<State>, request: Request) -> Response {
    let revision = request
        .parameter("resourceVersion")
        .filter(|revision: &u32| *revision > 0);
    let Some(revision) = revision.filter(|_| !request.has_flag("sendInitialEvents")) else {
        return response::failure(400, "BadRequest", "this server sends no initial events");
    };
    let format = request.format;
    let end = state.now()
        + request
            .parameter("timeoutSeconds")
            .unwrap_or(DEFAULT_SECONDS);
    let watch = Watch {
        state,
        request,
        revision,
        end,
        has_ended: false,
    };
    let chunks = stream::unfold(watch, |mut watch| async move {
        while !watch.has_ended {
            let chunk = watch.chunk();
            if !chunk.is_empty() {
                return Some((Ok(chunk), watch));
            }
            watch
                .state
                .wait_until(watch.state.now() + TICK.as_secs_f64())
                .await;
        }
        None
    });
    response::streamed(200, format, chunks)
}

impl Watch {
    /// Returns the events that are due.
    fn chunk(&mut self) -> Vec<u8> {
        let Some(changes) = self.take_changes() else {
            self.has_ended = true;
            self.state
                .count(&self.request.resource, |counts| counts.expired += 1);
            return self.expiry();
        };
        let mut out = Vec::new();
        for change in changes {
            if self.request.selector.matches(&change.object) {
                let object = change.object.bytes(self.request.format);
                out.extend(self.event(change.what.as_str(), self.request.kind(), object));
            }
        }
        self.has_ended = self.state.now() >= self.end;
        if self.has_ended && self.request.has_flag("allowWatchBookmarks") {
            out.extend(self.bookmark());
        }
        out
    }

    /// Returns the next changes, and advances the revision; `None` if it has expired.
    fn take_changes(&mut self) -> Option<Vec<Change>> {
        let mut cluster = self.state.cluster();
        let history = cluster.history(&self.request.resource);
        let changes: Vec<Change> = history.after(self.revision)?.take(BATCH).cloned().collect();
        self.revision = match changes.get(BATCH - 1) {
            Some(last) => last.revision,
            None => self.revision.max(cluster.revision),
        };
        Some(changes)
    }

    fn bookmark(&self) -> Vec<u8> {
        let kind = self.request.kind();
        let object = json!({
            "apiVersion": self.request.version(), "kind": kind,
            "metadata": { "resourceVersion": self.revision.to_string() },
        });
        self.event("BOOKMARK", kind, self.request.format.encode(&object))
    }

    fn expiry(&self) -> Vec<u8> {
        let message = format!("too old resource version: {}", self.revision);
        let format = Format {
            is_metadata: false,
            ..self.request.format
        };
        self.event(
            "ERROR",
            "Status",
            format.encode(&response::status(410, "Expired", &message)),
        )
    }

    fn event(&self, what: &str, kind: &str, object: Vec<u8>) -> Vec<u8> {
        let object = self.request.enveloped(kind, object);
        if !self.request.format.is_protobuf {
            let start = format!(r#"{{"type":"{what}","object":"#);
            return [start.into_bytes(), object, b"}\n".to_vec()].concat();
        }
        let what = protobuf::field(1, what.as_bytes());
        let object = protobuf::field(2, &protobuf::field(1, &object));
        let length = u32::try_from(what.len() + object.len()).expect("a short event");
        [length.to_be_bytes().to_vec(), what, object].concat()
    }
}
