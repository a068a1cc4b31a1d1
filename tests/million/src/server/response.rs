//! Responses and their bodies.

use std::io;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use http::header::CONTENT_TYPE;
use http_body_util::StreamBody;
use hyper::body::Frame;
use serde_json::{Value, json};

use super::request::PROTOBUF;
use crate::objects::Format;

pub type Response = http::Response<StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>>;

/// Returns a response whose connection breaks at the first error of `chunks`.
pub fn streamed(
    code: u16,
    format: Format,
    chunks: impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static,
) -> Response {
    let media = if format.is_protobuf {
        PROTOBUF
    } else {
        "application/json"
    };
    let frames = chunks.map_ok(|chunk| Frame::data(Bytes::from(chunk)));
    let head = http::Response::builder()
        .status(code)
        .header(CONTENT_TYPE, media);
    head.body(StreamBody::new(frames.boxed()))
        .expect("a valid head")
}

pub fn whole(code: u16, format: Format, body: Vec<u8>) -> Response {
    streamed(code, format, stream::iter([Ok(body)]))
}

pub fn json(code: u16, body: &Value) -> Response {
    whole(code, Format::default(), body.to_string().into_bytes())
}

/// Returns the object that describes a failure.
pub fn status(code: u16, reason: &str, message: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Status", "status": "Failure",
        "code": code, "reason": reason, "message": message,
    })
}

pub fn failure(code: u16, reason: &str, message: &str) -> Response {
    json(code, &status(code, reason, message))
}
