//! The top of the stack: what the watcher of kube-runtime sends and expects.
//!
//! That watcher decides when to list and from which revision to watch, but it accepts only JSON
//! from an HTTP client. So it gets a placeholder with the revision of each object, while the decoded
//! object waits in a queue until the watcher yields that placeholder.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use kube::client::Body;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use kube_runtime::watcher::{self, Config, watcher};
use serde_json::json;
use tower::{ServiceExt as _, service_fn};

use super::layers::{Call, Cause, Failure, Reply, Stack};
use crate::item::Item;
use crate::list::Part;
use crate::object::{ListedObject, Shape};
use crate::watch::Event;

/// A step of a list or a watch.
#[derive(Debug)]
pub(super) enum Step {
    /// A list begins.
    Listing,
    /// An object of the list.
    Listed(ListedObject),
    /// An object was added or modified since the list began.
    ChangedDuringList(ListedObject),
    /// An object was deleted since the list began.
    DeletedDuringList(ListedObject),
    /// The list is complete.
    Complete,
    /// An object was added or modified.
    Changed(ListedObject),
    /// An object was deleted.
    Deleted(ListedObject),
}

/// The steps whose placeholders the watcher has received and not yet yielded, oldest first.
#[derive(Clone)]
struct Queue {
    shape: Shape,
    steps: Arc<Mutex<VecDeque<Result<Step, Failure>>>>,
}

/// Lists and watches through the layers of `stack`, with watches of as many seconds.
pub(super) fn steps(
    stack: Stack,
    shape: Shape,
    seconds: u32,
) -> BoxStream<'static, Result<Step, Failure>> {
    let queue = Queue {
        shape,
        steps: Arc::default(),
    };
    // The names are not used, because the layers know the path of their kind.
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", "Placeholder"));
    let api = Api::<DynamicObject>::all_with(client(stack, queue.clone(), seconds), &resource);
    // The default is a consistent list, and then a watch. The streaming mode would accept outdated
    // objects. The timeout 0 turns off the watcher's own deadlines, which report no failure.
    let config = Config::default().timeout(0);
    let steps = watcher(api, config).map(move |event| match event {
        Ok(watcher::Event::Init) => Ok(Step::Listing),
        Ok(watcher::Event::InitDone) => Ok(Step::Complete),
        Ok(_placeholder) => queue.pop(),
        Err(error) => Err(failure(&error)),
    });
    steps.boxed()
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

/// Returns a client whose requests are answered by the layers.
fn client(stack: Stack, queue: Queue, seconds: u32) -> Client {
    let service = service_fn(move |request: Request<Body>| {
        let call = parse_call(request.uri().query().unwrap_or_default(), seconds);
        answer(stack.clone(), queue.clone(), call)
    });
    Client::new(service, "default")
}

fn parse_call(query: &str, seconds: u32) -> Call {
    let parameter = |name: &str| {
        let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(key, _)| *key == name)?;
        Some(percent_encoding::percent_decode_str(value).decode_utf8_lossy())
    };
    match parameter("watch").and(parameter("resourceVersion")) {
        Some(revision) => Call::Watch {
            revision: revision.into(),
            seconds,
        },
        None => Call::List {
            first: parameter("continue").is_none(),
        },
    }
}

type Answer = Response<StreamBody<BoxStream<'static, Result<Frame<Bytes>, Failure>>>>;

async fn answer(stack: Stack, queue: Queue, call: Call) -> Result<Answer, Failure> {
    let texts = match stack.oneshot(call).await? {
        Reply::Part(part) => stream::iter([Ok(queue.push_part(part))]).boxed(),
        Reply::Changes(steps) => {
            let page = queue.push_page(steps.into_iter().map(Ok).collect(), None);
            stream::iter([Ok(page)]).boxed()
        }
        Reply::Events(events) => events.map(move |e| Ok(queue.push_event(e?))).boxed(),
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

impl Queue {
    fn steps(&self) -> MutexGuard<'_, VecDeque<Result<Step, Failure>>> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pop(&self) -> Result<Step, Failure> {
        let step = self.steps().pop_front();
        step.unwrap_or_else(|| Err(Cause::Invalid.because("a placeholder has no object")))
    }

    /// Queues the objects of a part of a list, and returns a page of their placeholders. Each part
    /// is a page of its own, because the watcher reads a response to its end.
    fn push_part(&self, part: Part) -> String {
        let listed = |item: Item| {
            let object = item.into_object(self.shape).map(Step::Listed);
            object.map_err(|why| Cause::Invalid.because(why.to_string()))
        };
        self.push_page(part.items.into_iter().map(listed).collect(), part.revision)
    }

    /// Queues steps, and returns a page of their placeholders: the last one if it has a revision.
    fn push_page(&self, steps: Vec<Result<Step, Failure>>, revision: Option<String>) -> String {
        let metadata = match revision {
            Some(revision) => json!({ "resourceVersion": revision }),
            None => json!({ "continue": "next" }),
        };
        let placeholders = vec![r#"{"metadata":{}}"#; steps.len()].join(",");
        self.steps().extend(steps);
        format!(r#"{{"metadata":{metadata},"items":[{placeholders}]}}"#)
    }

    /// Queues the object of an event, and returns the line of its placeholder.
    fn push_event(&self, event: Event) -> String {
        let (item, step): (_, fn(ListedObject) -> Step) = match event {
            Event::Put(item) => (item, Step::Changed),
            Event::Gone(item) => (item, Step::Deleted),
            Event::Bookmark(revision) => return placeholder_line("BOOKMARK", &revision),
        };
        let object = item.into_object(self.shape);
        // Without a revision, the watcher would report that in place of the error.
        let revision = object.as_ref().map_or("invalid", |object| &object.revision);
        let line = placeholder_line("MODIFIED", revision);
        let object = object.map_err(|why| Cause::Invalid.because(why.to_string()));
        self.steps().push_back(object.map(step));
        line
    }
}

fn placeholder_line(event_type: &str, revision: &str) -> String {
    let metadata = json!({ "resourceVersion": revision });
    let object = format!(r#"{{"apiVersion":"v1","kind":"Placeholder","metadata":{metadata}}}"#);
    format!("{{\"type\":\"{event_type}\",\"object\":{object}}}\n")
}
