//! Lists: whole or in pages, at a limited speed, and cut after a time.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use futures::stream;
use serde_json::{Value, json};

use super::request::Request;
use super::response::{self, Response};
use super::{State, TICK};
use crate::objects::{Key, Object, protobuf};

/// Number of bytes from which a chunk of a response is sent.
const CHUNK: usize = 128 << 10;
/// Stands for the snapshot in a token that continues with the current objects.
const LATEST: &str = "latest";

/// The objects of a list at one revision.
pub struct Snapshot {
    id: String,
    taken: f64,
    revision: u32,
    objects: Vec<Object>,
}

/// The snapshots to which continue tokens refer, by their ids.
pub type Snapshots = BTreeMap<String, Arc<Snapshot>>;

/// Returns the snapshots that have not expired.
fn snapshots(state: &State) -> MutexGuard<'_, Snapshots> {
    let mut snapshots = state.snapshots.lock().expect("no request has panicked");
    snapshots.retain(|_, snapshot| state.now() - snapshot.taken < state.limits.token_life);
    snapshots
}

fn take_snapshot(state: &State, request: &Request) -> Arc<Snapshot> {
    let cluster = state.cluster();
    let mut objects = cluster.list(&request.resource);
    let revision = cluster.revision;
    drop(cluster);
    objects.retain(|object| request.selector.matches(object));
    let taken = state.now();
    let id = format!("{}-{taken}", request.resource);
    Arc::new(Snapshot {
        id,
        taken,
        revision,
        objects,
    })
}

fn token(snapshot: &str, last: &Key) -> String {
    format!("{snapshot}/{}/{}", last.namespace, last.name)
}

/// Returns the id of the snapshot of a token, and the key of the last object that was sent.
fn parse_token(token: &str) -> (&str, Key) {
    let (snapshot, key) = token.split_once('/').unwrap_or_default();
    let (namespace, name) = key.split_once('/').unwrap_or_default();
    (snapshot, Key::new(namespace, name))
}

fn expired(last: &Key) -> Response {
    let mut status = response::status(410, "Expired", "the continue parameter is too old");
    status["metadata"] = json!({ "continue": token(LATEST, last) });
    response::json(410, &status)
}

pub async fn answer(state: Arc<State>, request: Request) -> Response {
    if request.parameter("resourceVersionMatch") == Some("Exact".to_owned()) {
        return response::failure(400, "BadRequest", "this server keeps no old objects");
    }
    let started = state.now();
    let continued: Option<String> = request.parameter("continue");
    let (id, last) = continued
        .as_deref()
        .map_or((LATEST, Key::default()), parse_token);
    let kept = snapshots(&state).get(id).cloned();
    let snapshot = match kept {
        Some(snapshot) => snapshot,
        None if id == LATEST => take_snapshot(&state, &request),
        None => return expired(&last),
    };
    let limit = request
        .parameter::<usize>("limit")
        .filter(|limit| *limit > 0);
    let all = snapshot.objects.len();
    let first = snapshot
        .objects
        .partition_point(|object| object.key() <= last);
    let end = limit.map_or(all, |limit| all.min(first.saturating_add(limit)));
    if end < all {
        snapshots(&state).insert(snapshot.id.clone(), snapshot.clone());
    }
    // A page of one object only asks for the revision.
    let is_counted = request.selector.is_empty() && limit != Some(1);
    if is_counted && continued.is_none() {
        state.count(&request.resource, |counts| counts.begun += 1);
    }
    let mut rate = state.limits.list_rate;
    if limit.is_some() {
        // The real server reads a page before it responds, and then sends it at once.
        state
            .wait_until(started + (end - first) as f64 / state.limits.page_rate)
            .await;
        rate = f64::INFINITY;
    }
    let list = List {
        state,
        request,
        snapshot,
        items: first..end,
        next: first,
        started,
        rate,
        is_counted,
    };
    list.into_response()
}

/// A response that is being sent.
struct List {
    state: Arc<State>,
    request: Request,
    snapshot: Arc<Snapshot>,
    /// The objects of the snapshot that belong to the response.
    items: Range<usize>,
    /// The first of them that was not sent yet.
    next: usize,
    started: f64,
    /// Objects per second.
    rate: f64,
    is_counted: bool,
}

impl List {
    fn into_response(self) -> Response {
        let format = self.request.format;
        let chunks = stream::try_unfold(Some(self), |list| async move {
            let Some(mut list) = list else {
                return io::Result::Ok(None);
            };
            let chunk = list.chunk().await?;
            let has_more = list.next < list.items.end;
            Ok(Some((chunk, has_more.then_some(list))))
        });
        response::streamed(200, format, chunks)
    }

    async fn chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut out = Vec::with_capacity(2 * CHUNK);
        if self.next == self.items.start {
            out.extend(self.head());
        }
        let per_tick = (self.rate * TICK.as_secs_f64()).ceil() as usize;
        let end = self.items.end.min(self.next.saturating_add(per_tick));
        while self.next < end && out.len() < CHUNK {
            self.write_item(&mut out);
        }
        let sent = (self.next - self.items.start) as f64;
        self.state.wait_until(self.started + sent / self.rate).await;
        if self.state.now() - self.started > self.state.limits.cut {
            self.state
                .count(&self.request.resource, |counts| counts.cut += 1);
            return Err(io::ErrorKind::TimedOut.into());
        }
        if self.next == self.items.end && !self.request.format.is_protobuf {
            out.extend_from_slice(b"]}\n");
        }
        if self.next == self.snapshot.objects.len() && self.is_counted {
            self.state
                .count(&self.request.resource, |counts| counts.completed += 1);
        }
        Ok(out)
    }

    fn write_item(&mut self, out: &mut Vec<u8>) {
        let format = self.request.format;
        let object = &self.snapshot.objects[self.next];
        if format.is_protobuf {
            protobuf::begin_field(2, object.size(format), out);
        } else if self.next > self.items.start {
            out.push(b',');
        }
        object.write(format, out);
        self.next += 1;
    }

    /// Returns what precedes the items.
    fn head(&self) -> Vec<u8> {
        let format = self.request.format;
        let version = self.request.version();
        let kind = format!("{}List", self.request.kind());
        let metadata = self.metadata();
        if !format.is_protobuf {
            let head = format!(
                r#"{{"apiVersion":"{version}","kind":"{kind}","metadata":{metadata},"items":["#
            );
            return head.into_bytes();
        }
        let metadata = protobuf::field(1, &protobuf::message("ListMetadata", &metadata));
        let items = self.snapshot.objects[self.items.clone()].iter();
        let size: usize = items
            .map(|object| protobuf::field_size(object.size(format)))
            .sum();
        [
            protobuf::begin_envelope(version, &kind, metadata.len() + size),
            metadata,
        ]
        .concat()
    }

    fn metadata(&self) -> Value {
        let Snapshot {
            id,
            revision,
            objects,
            ..
        } = &*self.snapshot;
        let mut metadata = json!({ "resourceVersion": revision.to_string() });
        let remaining = objects.len() - self.items.end;
        if remaining > 0 {
            metadata["continue"] = token(id, &objects[self.items.end - 1].key()).into();
            if self.request.selector.is_empty() {
                metadata["remainingItemCount"] = remaining.into();
            }
        }
        metadata
    }
}
