//! The top of the stack: what the watcher of kube-runtime sends and expects.
//!
//! That watcher keeps a whole response in memory and parses only JSON. So it gets each part of a
//! list as a page of its own, and each event as a line of JSON.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use kube::client::Body;
use kube::core::{ClusterResourceScope, ObjectMeta};
use kube::{Api, Client, Resource};
use kube_runtime::watcher::{self, Config, watcher};
use serde::{Deserialize, Deserializer};
use serde_json::json;
use serde_json::value::RawValue;
use tower::util::BoxService;
use tower::{ServiceExt as _, service_fn};

use super::layers::{Call, Cause, Failure, Reply, Stack};
use crate::live::list::Part;
use crate::live::object::{ListedObject, Shape};
use crate::live::watch::Event;

/// A step of a list or a watch.
#[derive(Debug)]
pub(super) enum Step {
    /// A list begins.
    Listing,
    /// An object of the list.
    Listed(ListedObject),
    /// The list is complete.
    Complete,
    /// An object was added or modified.
    Changed(ListedObject),
    /// An object was deleted.
    Deleted(ListedObject),
}

/// Lists and watches through the layers of `client`, with watches of as many seconds.
pub(super) fn steps(
    client: Client,
    shape: Shape,
    seconds: u32,
) -> BoxStream<'static, Result<Step, Failure>> {
    // The default is a consistent list, and then a watch. The streaming mode would accept outdated
    // objects.
    let config = Config::default().timeout(seconds);
    match shape {
        Shape::Core => (watcher(Api::<Object<true>>::all(client), config).map(step)).boxed(),
        Shape::Row => (watcher(Api::<Object<false>>::all(client), config).map(step)).boxed(),
    }
}

fn step<const CORE: bool>(
    event: watcher::Result<watcher::Event<Object<CORE>>>,
) -> Result<Step, Failure> {
    Ok(match event.map_err(|e| failure(&e))? {
        watcher::Event::Init => Step::Listing,
        watcher::Event::InitApply(object) => Step::Listed(object.take()?),
        watcher::Event::InitDone => Step::Complete,
        watcher::Event::Apply(object) => Step::Changed(object.take()?),
        watcher::Event::Delete(object) => Step::Deleted(object.take()?),
    })
}

/// Returns the failure of the layers that an error of the watcher contains.
fn failure(error: &watcher::Error) -> Failure {
    use watcher::Error::{InitialListFailed, WatchFailed, WatchStartFailed};
    let inner = match error {
        WatchFailed(kube::Error::ReadEvents(e)) => e.get_ref().and_then(|e| e.downcast_ref()),
        InitialListFailed(e) | WatchStartFailed(e) | WatchFailed(e) => Some(e),
        _ => None,
    };
    let ours = match inner {
        Some(kube::Error::Service(e)) => e.downcast_ref::<Failure>().cloned(),
        _ => None,
    };
    ours.unwrap_or_else(|| Cause::Invalid.because(error.to_string()))
}

/// An object of any kind, decoded as [`Shape::Core`] or [`Shape::Row`].
#[derive(Clone, Debug)]
struct Object<const CORE: bool> {
    /// Only the revision.
    meta: ObjectMeta,
    /// The watcher requires `Clone`, but never clones an object.
    read: Result<Arc<ListedObject>, String>,
}

impl<const CORE: bool> Object<CORE> {
    fn take(self) -> Result<ListedObject, Failure> {
        let object = self.read.map_err(|why| Cause::Invalid.because(why))?;
        Arc::into_inner(object).ok_or_else(|| Cause::Invalid.because("an object was cloned"))
    }
}

impl<'de, const CORE: bool> Deserialize<'de> for Object<CORE> {
    /// Accepts any JSON: after an error, kube would log the whole page.
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let shape = if CORE { Shape::Core } else { Shape::Row };
        let read = ListedObject::read(<&RawValue>::deserialize(from)?, shape).map(Arc::new);
        // Without a revision, the watcher would report that in place of the error.
        let revision = read.as_ref().map_or("invalid", |object| &object.revision);
        let meta = ObjectMeta {
            resource_version: Some(revision.into()),
            ..ObjectMeta::default()
        };
        Ok(Self { meta, read })
    }
}

/// The names are not used, because the layers know the path of their kind.
impl<const CORE: bool> Resource for Object<CORE> {
    type DynamicType = ();
    type Scope = ClusterResourceScope;

    fn kind((): &()) -> Cow<'_, str> {
        "Object".into()
    }

    fn group((): &()) -> Cow<'_, str> {
        "".into()
    }

    fn version((): &()) -> Cow<'_, str> {
        "v1".into()
    }

    fn plural((): &()) -> Cow<'_, str> {
        "objects".into()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.meta
    }
}

type Answer = Response<StreamBody<BoxStream<'static, Result<Frame<Bytes>, Failure>>>>;

pub(super) fn service(inner: Stack) -> BoxService<Request<Body>, Answer, Failure> {
    BoxService::new(service_fn(move |request: Request<Body>| {
        let call = call(request.uri().query().unwrap_or_default());
        answer(inner.clone(), call)
    }))
}

fn call(query: &str) -> Call {
    let parameter = |name: &str| {
        let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(key, _)| *key == name)?;
        Some(percent_encoding::percent_decode_str(value).decode_utf8_lossy())
    };
    let seconds = parameter("timeoutSeconds").and_then(|seconds| seconds.parse().ok());
    match parameter("resourceVersion").zip(seconds) {
        Some((revision, seconds)) => Call::Watch {
            revision: revision.into(),
            seconds,
        },
        None => Call::List {
            first: parameter("continue").is_none(),
        },
    }
}

async fn answer(inner: Stack, call: Call) -> Result<Answer, Failure> {
    let texts = match inner.oneshot(call).await? {
        Reply::Part(part) => stream::iter([Ok(page(&part))]).boxed(),
        Reply::Events(events) => events.map(|event| event.map(line)).boxed(),
    };
    // The response ends with its first failure.
    let frames = stream::unfold(Some(texts), |texts| async {
        let mut texts = texts?;
        let frame = texts.next().await?.map(|text| Frame::data(text.into()));
        let rest = frame.is_ok().then_some(texts);
        Some((frame, rest))
    });
    Ok(Response::new(StreamBody::new(frames.boxed())))
}

fn page(part: &Part) -> String {
    let metadata = match &part.revision {
        Some(revision) => json!({ "resourceVersion": revision }),
        None => json!({ "continue": "next" }),
    };
    let items: Vec<&str> = part.items.iter().map(|item| item.get()).collect();
    format!(r#"{{"metadata":{metadata},"items":[{}]}}"#, items.join(","))
}

/// The type comes first, so that the object is decoded from the text of the line.
fn line(event: Event) -> String {
    let (what, object) = match event {
        Event::Put(object) => ("MODIFIED", object.to_string()),
        Event::Gone(object) => ("DELETED", object.to_string()),
        Event::Bookmark(revision) => {
            let metadata = json!({ "resourceVersion": revision });
            let object = json!({ "apiVersion": "v1", "kind": "Object", "metadata": metadata });
            ("BOOKMARK", object.to_string())
        }
    };
    format!("{{\"type\":\"{what}\",\"object\":{object}}}\n")
}
