//! Discovery, and the requests for single objects.

use std::io::Write as _;
use std::sync::Arc;

use http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::{Value, json};

use super::request::{GROUPS, OF_CALICO, Request};
use super::response::{self, Response};
use super::{State, list, watch};
use crate::cluster::writes::Refusal;
use crate::objects::{CALICO, Key, Object};

pub async fn answer(state: Arc<State>, request: http::Request<Incoming>) -> Response {
    let (head, body) = request.into_parts();
    if let Some(mut tally) = state.tally.as_ref() {
        tally.write_all(b".").expect("written");
    }
    if let Some(document) = discovery(head.uri.path()) {
        return response::json(200, &document);
    }
    let is_generated = state.cluster().is_generated;
    let Some(request) = Request::parse(&head, is_generated) else {
        return response::failure(
            404,
            "NotFound",
            "the server could not find the requested resource",
        );
    };
    if head.method != Method::GET {
        let body = body
            .collect()
            .await
            .map(|body| body.to_bytes())
            .unwrap_or_default();
        return match serde_json::from_slice(&body) {
            Ok(body @ Value::Object(_)) => write(&state, &head.method, &request, body)
                .unwrap_or_else(|why| refused(&request, why)),
            _ => response::failure(400, "BadRequest", "the body is not a JSON object"),
        };
    }
    if request.has_flag("watch") {
        return watch::answer(state, request);
    }
    if request.key.name.is_empty() {
        return list::answer(state, request).await;
    }
    let object = state.cluster().get(&request.resource, &request.key);
    match object {
        Some(object) => single(200, &request, &object),
        None => refused(&request, Refusal::NotFound),
    }
}

fn discovery(path: &str) -> Option<Value> {
    let group = |group_version: &str| {
        let version = json!({ "groupVersion": group_version, "version": "v1" });
        let name = group_version.trim_end_matches("/v1");
        json!({ "name": name, "versions": [version], "preferredVersion": version })
    };
    let resource =
        |(name, kind): (&str, &str)| json!({ "name": name, "kind": kind, "namespaced": false });
    Some(match path.trim_end_matches('/') {
        "/version" => json!({ "major": "1", "minor": "37", "gitVersion": "v1.37.2" }),
        "/api" => json!({ "kind": "APIVersions", "versions": ["v1"] }),
        "/apis" => json!({ "kind": "APIGroupList", "groups": GROUPS.map(group) }),
        path if path.strip_prefix("/apis/") == Some(CALICO) => {
            json!({ "groupVersion": CALICO, "resources": OF_CALICO.map(resource) })
        }
        _ => return None,
    })
}

fn write(
    state: &State,
    method: &Method,
    request: &Request,
    mut body: Value,
) -> Result<Response, Refusal> {
    let Request { resource, key, .. } = request;
    let mut cluster = state.cluster();
    if !key.namespace.is_empty() {
        body["metadata"]["namespace"] = key.namespace.as_str().into();
    }
    match *method {
        Method::POST => {
            let key = Key::new(
                &key.namespace,
                body["metadata"]["name"].as_str().unwrap_or_default(),
            );
            Ok(single(201, request, &cluster.create(resource, &key, body)?))
        }
        Method::PUT => Ok(single(200, request, &cluster.update(resource, key, body)?)),
        Method::DELETE => {
            cluster.delete(resource, key, &body["preconditions"])?;
            let status = json!({ "apiVersion": "v1", "kind": "Status", "status": "Success" });
            Ok(response::json(200, &status))
        }
        _ => Err(Refusal::NotSupported),
    }
}

fn single(code: u16, request: &Request, object: &Object) -> Response {
    let body = request.enveloped(request.kind(), object.bytes(request.format));
    response::whole(code, request.format, body)
}

fn refused(request: &Request, why: Refusal) -> Response {
    let (code, reason) = match why {
        Refusal::NotFound => (404, "NotFound"),
        Refusal::AlreadyExists => (409, "AlreadyExists"),
        Refusal::Conflict => (409, "Conflict"),
        Refusal::NotSupported => (405, "MethodNotAllowed"),
    };
    let name = &request.key.name;
    let message = format!("{} {name:?}: {reason}", request.resource);
    let mut status = response::status(code, reason, &message);
    status["details"] = json!({ "name": name, "kind": request.resource });
    response::json(code, &status)
}
