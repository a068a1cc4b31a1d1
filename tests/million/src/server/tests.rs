use serde_json::Value;

use super::*;
use crate::objects::{FIRST_REVISION, Format};
use crate::probe::ask;

const QUIET: Limits = Limits::QUIET;

fn get(server: &Server, path: &str) -> (u16, Value) {
    let (code, body) = ask(server.address().port(), path).expect("a response");
    (code, serde_json::from_str(&body).expect("JSON"))
}

fn token(response: &Value) -> &str {
    response["metadata"]["continue"].as_str().expect("a token")
}

#[test]
fn an_expired_token_is_answered_with_one_that_continues() {
    let server = Server::start(
        200,
        0,
        Limits {
            token_life: 0.0,
            ..QUIET
        },
    )
    .expect("a server");
    let page = |token: &str| get(&server, &format!("/api/v1/pods?limit=150&continue={token}"));
    let (_, first) = page("");
    assert_eq!(first["metadata"]["remainingItemCount"], 50);
    let (code, refusal) = page(token(&first));
    assert_eq!(code, 410);
    let (_, rest) = page(token(&refusal));
    let (_, whole) = get(&server, "/api/v1/pods");
    let items = |list: &Value| list["items"].as_array().expect("items").clone();
    assert_eq!([items(&first), items(&rest)].concat(), items(&whole));
}

#[test]
fn selectors_select() {
    let server = Server::start(400, 0, QUIET).expect("a server");
    for (query, expected) in [
        (
            "fieldSelector=spec.nodeName%3Dip-172-16-100-101.eu-central-1.compute.internal",
            200,
        ),
        ("fieldSelector=status.phase!%3DRunning", 0),
        (
            "labelSelector=app.kubernetes.io/name+in+(service-000001,service-000002),team",
            40,
        ),
    ] {
        let (_, list) = get(&server, &format!("/api/v1/pods?{query}"));
        assert_eq!(
            list["items"].as_array().map(Vec::len),
            Some(expected),
            "{query}"
        );
    }
}

#[test]
fn given_objects_are_selected_and_requests_are_counted() {
    let pod = |name: &str, node: &str| {
        json!({ "kind": "Pod", "metadata": { "namespace": "ns", "name": name },
            "spec": { "nodeName": node } })
    };
    let objects = GivenObjects::new(vec![pod("p", "a"), pod("q", "b")]);
    let tally = tempfile::NamedTempFile::new().expect("a file");
    let server = Server::with_objects(objects, tally.reopen().expect("a file")).expect("a server");
    let (_, list) = get(&server, "/api/v1/pods?fieldSelector=spec.nodeName%3Db");
    let (_, on_b) = get(&server, "/api/v1/namespaces/ns/pods/q");
    assert_eq!(on_b["spec"]["nodeName"], "b");
    assert_eq!(list["items"], json!([on_b]));
    assert_eq!(std::fs::read(&tally).expect("readable").len(), 2);
}

#[test]
fn a_watch_ends_with_a_bookmark_unless_its_revision_is_older_than_the_history() {
    let server = Server::start(
        200,
        0,
        Limits {
            history: 0.0,
            ..QUIET
        },
    )
    .expect("a server");
    let watch = |revision: u32| {
        let query = "watch=1&timeoutSeconds=0&allowWatchBookmarks=true";
        get(
            &server,
            &format!("/api/v1/pods?{query}&resourceVersion={revision}"),
        )
        .1
    };
    assert_eq!(watch(FIRST_REVISION)["type"], "BOOKMARK");
    let mut cluster = server.state.cluster();
    cluster.change_a_pod(&mut fastrand::Rng::with_seed(1), 0.0);
    cluster.history(PODS).drop_before(Duration::MAX);
    let latest = cluster.revision;
    drop(cluster);
    assert_eq!(watch(latest - 1)["object"]["code"], 410);
    assert_eq!(watch(latest)["type"], "BOOKMARK");
}

#[test]
fn a_pod_has_about_the_size_of_those_on_the_real_server() {
    let protobuf = Format {
        is_protobuf: true,
        is_metadata: false,
    };
    let size = Cluster::new(200, 0).list(PODS)[0].bytes(protobuf).len();
    assert!((2800..3000).contains(&size), "{size}");
}
