//! Requests to an API server.

use kube::Client;
use serde_json::{Value, json};

/// Returns a GET request.
pub fn get(path: &str) -> http::Request<Vec<u8>> {
    http::Request::get(path)
        .body(Vec::new())
        .expect("a request")
}

/// Returns a request with a JSON merge patch.
pub fn merge_patch(path: &str, change: &Value) -> http::Request<Vec<u8>> {
    http::Request::patch(path)
        .header("content-type", "application/merge-patch+json")
        .body(change.to_string().into_bytes())
        .expect("a request")
}

/// Creates an object, and returns it as stored.
pub async fn create(client: &Client, path: &str, object: &Value) -> Value {
    let request = http::Request::post(path)
        .header("content-type", "application/json")
        .body(object.to_string().into_bytes());
    client
        .request(request.expect("a request"))
        .await
        .unwrap_or_else(|e| panic!("creating at {path}: {e}\n{object}"))
}

/// Creates a namespace.
pub async fn create_namespace(client: &Client, name: &str) {
    let metadata = json!({ "name": name });
    let object = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata });
    create(client, "/api/v1/namespaces", &object).await;
}

/// Replaces an object, and returns it as stored.
pub async fn replace(client: &Client, path: &str, object: &Value) -> Value {
    let request = http::Request::put(path)
        .header("content-type", "application/json")
        .body(object.to_string().into_bytes());
    client
        .request(request.expect("a request"))
        .await
        .unwrap_or_else(|e| panic!("replacing {path}: {e}\n{object}"))
}

/// Deletes an object.
pub async fn remove(client: &Client, path: &str) {
    let request = http::Request::delete(path)
        .body(Vec::new())
        .expect("a request");
    client
        .request_text(request)
        .await
        .unwrap_or_else(|e| panic!("deleting {path}: {e}"));
}
