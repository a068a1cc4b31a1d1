//! The bottom of the stack: requests to the API server. They go through the [`Connection`], which
//! renews credentials and takes the `Date` of every response as a sample of the server's clock.
//!
//! [`Connection`]: crate::Connection

use std::sync::Arc;

use async_lock::Mutex;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use http::StatusCode;
use ipam::StoreError;
use tokio::time::timeout;
use tower::service_fn;

use super::layers::{Call, Cause, Failure, Link, Reply, Stack};
use crate::connection::Target;
use crate::list::{ListReader, ListRequest, Part, current_revision};
use crate::object::{Name, escaped, path_of};
use crate::protobuf::Schema;
use crate::reader::small_page;
use crate::response::{ApiResponse, Purpose};
use crate::watch::{Broken, Event, Events};

const EXPIRED: &str = "the resource version has expired";

pub(super) fn service(link: &Arc<Link>) -> Stack {
    let request = ListRequest {
        kind: link.kind,
        path: &link.path,
        selector: "",
        limit: Some(small_page(link.kind)),
        shape: link.shape,
    };
    // The layer `overlap` makes up for pages of different revisions.
    let reader = ListReader::new(&link.connection, request).outliving_tokens();
    let reader = Arc::new(Mutex::new(reader));
    let link = link.clone();
    Stack::new(service_fn(move |call| {
        handle(link.clone(), reader.clone(), call)
    }))
}

async fn handle(
    link: Arc<Link>,
    reader: Arc<Mutex<ListReader>>,
    call: Call,
) -> Result<Reply, Failure> {
    let part = match call {
        Call::List { first } => {
            let mut reader = reader.lock().await;
            if first {
                reader.restart();
            }
            reader.next().await
        }
        Call::Revision => revision(&link).await,
        Call::Watch { revision, seconds } => {
            let events = watch(&link, None, &revision, seconds).await?;
            return Ok(Reply::Events(events));
        }
    };
    part.map(Reply::Part).map_err(|e| match e {
        StoreError::NotServed(_) => Cause::NotServed.because(e.to_string()),
        StoreError::Conflict => Cause::Expired.because("the list must start again"),
        StoreError::Forbidden(why) | StoreError::Invalid(why) | StoreError::Unavailable(why) => {
            let after = link.connection.busy();
            let cause = Cause::Unavailable;
            Failure { cause, why, after }
        }
        _ => Cause::Unavailable.because(e.to_string()),
    })
}

async fn revision(link: &Link) -> Result<Part, StoreError> {
    let revision = current_revision(&link.connection, link.kind, &link.path).await?;
    Ok(Part::end(revision))
}

/// Reads one object.
pub(super) async fn get(link: &Link, name: &Name) -> Result<Vec<u8>, StoreError> {
    let path = path_of(&link.path, name);
    let answer = link.connection.read(Purpose::Get, link.kind, &path).await;
    answer.into_result(Purpose::Get, link.kind)
}

/// Returns the parameter that selects one object, with a trailing `&`.
fn field_selector((namespace, name): &Name) -> String {
    let by_name = format!("fieldSelector=metadata.name%3D{}", escaped(name));
    if namespace.is_empty() {
        format!("{by_name}&")
    } else {
        format!("{by_name},metadata.namespace%3D{}&", escaped(namespace))
    }
}

/// Watches all objects after a revision, or `only` one.
pub(super) async fn watch(
    link: &Link,
    only: Option<&Name>,
    revision: &str,
    seconds: u32,
) -> Result<BoxStream<'static, Result<Event, Failure>>, Failure> {
    let schema = Schema::at(&link.path, link.shape);
    let selector = only.map(field_selector).unwrap_or_default();
    let path = &format!(
        "{}?{selector}timeoutSeconds={seconds}&watch=1&allowWatchBookmarks=true&resourceVersion={}",
        link.path,
        escaped(revision)
    );
    let accept = Schema::accept(schema);
    let limit = link.timings.start;
    // The deadline is here, so that a request without a response is counted.
    let target = Target {
        path,
        accept,
        transfer: None,
    };
    let answer = timeout(limit, link.connection.open(target)).await;
    let answer = answer.unwrap_or_else(|_| {
        let why = format!("no response to a watch within {} s", limit.as_secs());
        Err(ApiResponse::Nothing(why))
    });
    let code = (answer.as_ref()).map_or_else(ApiResponse::code, |_| Some(StatusCode::OK));
    (link.connection.traffic()).request("watch", link.kind, code, None);
    let events = match answer {
        Ok(body) => Events::new(body, schema),
        Err(refusal) => {
            if refusal.unauthorized() {
                link.connection.renew().await;
            }
            return Err(refused(&refusal));
        }
    };
    let events = stream::unfold(events, |mut events| async {
        Some((events.next().await?.map_err(broken), events))
    });
    Ok(events.boxed())
}

fn refused(answer: &ApiResponse) -> Failure {
    let cause = match answer.code().map(|code| code.as_u16()) {
        Some(410) => return Cause::Expired.because(EXPIRED),
        Some(404) => Cause::NotServed,
        Some(401) => Cause::Unauthorized,
        Some(429) => Cause::Unavailable,
        Some(400..500) => Cause::Refused,
        _ => Cause::Unavailable,
    };
    Failure {
        after: answer.pause().unwrap_or_default(),
        ..cause.because(answer.describe())
    }
}

fn broken(broken: Broken) -> Failure {
    match broken {
        Broken::Connection(why) => Cause::Unavailable.because(why),
        Broken::NotAnEvent(why) => Cause::Invalid.because(why),
        Broken::Error(410, _) => Cause::Expired.because(EXPIRED),
        Broken::Error(code, message) => Cause::Refused.because(format!("{code}: {message}")),
    }
}
