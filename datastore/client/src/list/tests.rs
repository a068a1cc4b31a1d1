//! The requests with which lists are read, against an in-memory API server.

use ipam::model::NodeKind;
use ipam::store::{Freshness, Table};
use serde_json::json;

use super::*;
use crate::fake::{ReceivedRequest, Server, page, refusal, send};
use crate::protobuf::tests::list;
use crate::reader::ObjectReader;

const PODS: &str = "/api/v1/pods";
const FIRST: &str = "GET /api/v1/pods?limit=500";
const SECOND: &str = "GET /api/v1/pods?limit=500&continue=t";
const WHOLE: &str = "GET /api/v1/pods?";
const VERSION: &str = "GET /version";

fn pods(names: &str) -> Vec<Value> {
    let pod = |name| json!({"metadata": {"name": name}});
    names.chars().map(pod).collect()
}

fn first(remaining: u64) -> (u16, String) {
    let metadata =
        json!({"resourceVersion": "8", "continue": "t", "remainingItemCount": remaining});
    let list = json!({"metadata": metadata, "items": pods("a")});
    (200, list.to_string())
}

fn last(names: &str) -> (u16, String) {
    (200, page("9", "", &pods(names)))
}

fn version(minor: &str) -> (u16, String) {
    (200, json!({"major": "1", "minor": minor}).to_string())
}

/// Returns the names of the listed pods, and the requests.
async fn listed(answers: &[(u16, String)]) -> (String, Vec<String>) {
    let mut server = Server::new();
    let mut names = String::new();
    let store = server.store();
    let take = &mut |pod: Value| names.extend(pod["metadata"]["name"].as_str());
    let list = ObjectReader::new(&store).each("Pod", PODS, "", Freshness::Latest, take);
    let (done, requests) = server.answering(answers.into(), list).await;
    assert_eq!(done, Ok("9".into()));
    (names, requests.into_iter().map(|(what, _)| what).collect())
}

fn reader(server: &Server) -> ListReader {
    let request = ListRequest {
        kind: "Pod",
        path: PODS,
        selector: "",
        limit: Some(500),
        shape: Shape::Core,
    };
    ListReader::new(&server.connection, request)
}

#[tokio::test(start_paused = true)]
async fn long_list_is_one_response_only_if_that_suits_the_server() {
    let emulating = json!({"major": "1", "minor": "33", "emulationMajor": "1",
        "emulationMinor": "32"});
    let huge = 2_000_000;
    for (version, remaining, rest, request) in [
        (version("33"), huge, "ab", WHOLE),
        (version("37+"), 1000, "ab", WHOLE),
        (version("32"), huge, "b", SECOND),
        (version("31"), 100_000, "ab", WHOLE),
        (version("30"), 1000, "b", SECOND),
        (version(""), 1000, "b", SECOND),
        ((200, emulating.to_string()), huge, "b", SECOND),
        (refusal(403), 1000, "b", SECOND),
    ] {
        let (names, requests) = listed(&[first(remaining), version, last(rest)]).await;
        assert_eq!(requests, [FIRST, VERSION, request]);
        assert_eq!(names, "ab");
    }
    assert_eq!(listed(&[first(999), last("b")]).await.1, [FIRST, SECOND]);
}

#[tokio::test(start_paused = true)]
async fn size_of_a_list_is_estimated_from_the_size_of_an_item() {
    // An item takes about 35 bytes, and the server builds at most 100 MiB.
    for (remaining, request) in [(2_000_000, WHOLE), (4_000_000, SECOND)] {
        let metadata =
            json!({"resourceVersion": "8", "continue": "t", "remainingItemCount": remaining});
        let first = json!({"metadata": metadata, "items": pods("abcdefghij")});
        let (_, requests) = listed(&[(200, first.to_string()), version("32"), last("k")]).await;
        assert_eq!(requests, [FIRST, VERSION, request]);
    }
}

#[tokio::test(start_paused = true)]
async fn few_items_are_one_response_if_they_exceed_a_megabyte() {
    let first_of_10_kb = |remaining| {
        let (code, body) = first(remaining);
        (code, format!("{body:10000}"))
    };
    let (_, requests) = listed(&[first_of_10_kb(100), last("b")]).await;
    assert_eq!(requests, [FIRST, SECOND]);
    for (minor, rest, request) in [("31", "ab", WHOLE), ("30", "b", SECOND)] {
        let (names, requests) = listed(&[first_of_10_kb(101), version(minor), last(rest)]).await;
        assert_eq!(requests, [FIRST, VERSION, request]);
        assert_eq!(names, "ab");
    }
}

#[tokio::test(start_paused = true)]
async fn time_of_a_page_is_measured_to_judge_the_link() {
    let mut server = Server::new();
    let mut reader = reader(&server);
    let part = server.during(reader.next(), |_| first(1)).await;
    assert!(part.is_ok() && reader.page_transfer > Duration::ZERO);
}

#[test]
fn link_is_slow_if_a_page_is_dear_or_one_response_would_be_cut() {
    for (milliseconds, remaining_pages, is_slow) in [
        (999, 2, false),
        (1000, 2, true),
        (500, 89, false),
        (500, 90, true),
        (200, 2000, true),
        (199, 2000, false),
    ] {
        let time = Duration::from_millis(milliseconds);
        let got = is_link_slow(time, remaining_pages);
        assert_eq!(got, is_slow, "{time:?}, {remaining_pages} pages");
    }
}

#[tokio::test(start_paused = true)]
async fn pages_replace_a_long_response_that_is_refused_or_breaks_off() {
    let start = [first(1000), version("33")];
    let (names, requests) = listed(&[&start[..], &[refusal(429), last("b")]].concat()).await;
    assert_eq!(requests, [FIRST, VERSION, WHOLE, SECOND]);
    assert_eq!(names, "ab");
    let half = (200, last("abc").1[..60].into());
    let (names, requests) = listed(&[&start[..], &[half, first(1000), last("b")]].concat()).await;
    assert_eq!(requests, [FIRST, VERSION, WHOLE, FIRST, SECOND]);
    assert_eq!(names, "ab");
}

#[tokio::test(start_paused = true)]
async fn list_waits_up_to_10_s_for_a_server_that_postpones_its_long_response() {
    for (after, goes_on, waited) in [("10", true, 10), ("11", false, 0)] {
        let mut server = Server::new();
        let mut reader = reader(&server);
        let serve = async {
            for (code, body) in [first(1000), version("33")] {
                server.request().await.answer(code, &[], &body).await;
            }
            let request = server.request().await;
            let at = request.at;
            request.status(429, &[("retry-after", after)]).await;
            at
        };
        let (part, at) = tokio::join!(reader.next(), serve);
        assert_eq!((part.is_ok(), at.elapsed().as_secs()), (goes_on, waited));
    }
}

#[tokio::test(start_paused = true)]
async fn cached_list_follows_a_continue_token_that_it_has_not_asked_for() {
    let mut server = Server::new();
    let store = server.store();
    let take = &mut |_: Value| ();
    let list = ObjectReader::new(&store).each("Pod", PODS, "", Freshness::Cached, take);
    let (done, requests) = server.answering(vec![first(1), last("b")], list).await;
    assert_eq!(done, Ok("9".into()));
    assert_eq!(requests[1].0, "GET /api/v1/pods?&continue=t");
}

#[tokio::test(start_paused = true)]
async fn trimmed_pods_and_the_table_of_nodes_are_requested_as_protobuf() {
    let mut server = Server::new();
    let store = server.store();
    let answer = |request: &ReceivedRequest| {
        assert!(request.accept.contains("protobuf"), "{}", request.what);
        last("a")
    };
    let mut found = Vec::new();
    let take = &mut |pod: Value| found.push(pod);
    let list = ObjectReader::new(&store).each_trimmed("Pod", PODS, take);
    assert_eq!(server.during(list, answer).await, Ok("9".into()));
    assert_eq!(found, pods("a"));
    let list = Table::<NodeKind>::list(&store, &(), Freshness::Latest);
    let nodes = server.during(list, answer).await.expect("listed");
    assert_eq!(nodes.rows[0].key, "a");
}

#[tokio::test(start_paused = true)]
async fn list_restarts_after_an_expired_token_and_delivers_each_object_once() {
    let (names, requests) = listed(&[first(1), refusal(410), last("0ab")]).await;
    assert_eq!(requests, [FIRST, SECOND, FIRST]);
    assert_eq!(names, "a0b");
}

#[tokio::test(start_paused = true)]
async fn long_response_is_delivered_as_it_arrives_until_it_stalls() {
    let mut server = Server::new();
    let mut reader = reader(&server);
    let serve = async {
        for (code, body) in [first(1000), version("33")] {
            server.request().await.answer(code, &[], &body).await;
        }
        let mut body = server.request().await.begin(200, &[]);
        send(
            &mut body,
            &(r#"{"items":["#.to_owned() + &"{},".repeat(PART)),
        )
        .await;
        body
    };
    let (part, _body) = tokio::join!(reader.next(), serve);
    let part = part.expect("a part");
    assert_eq!((part.items.len(), part.revision), (PART, None));
    assert_eq!(reader.next().await.err(), Some(StoreError::Conflict));
}

#[tokio::test(start_paused = true)]
async fn json_is_requested_once_after_invalid_protobuf() {
    let mut server = Server::new();
    let mut reader = reader(&server);
    let valid = list("Pod", &pods("ab"));
    for (body, protobuf, items) in [
        (&valid[..20], true, None),
        (last("a").1.as_bytes(), false, Some(1)),
        (&valid, true, Some(2)),
    ] {
        let serve = async {
            let request = server.request().await;
            assert_eq!(request.accept.contains("protobuf"), protobuf);
            let mut sender = request.begin(200, &[]);
            sender.send_data(body.to_vec().into()).await.expect("sent");
        };
        let (part, ()) = tokio::join!(reader.next(), serve);
        assert_eq!(part.ok().map(|part| part.items.len()), items);
    }
}

#[tokio::test(start_paused = true)]
async fn pod_is_passed_once_if_its_list_starts_again_in_another_encoding() {
    let mut server = Server::new();
    let store = server.store();
    let mut names = String::new();
    let take =
        &mut |item: Item| names.push_str(&item.into_object(Shape::Core).expect("a pod").name.1);
    let read = ObjectReader::new(&store).each_item("Pod", PODS, take);
    let serve = async {
        let begun = page("8", "t", &pods("a")).into_bytes();
        let expired = refusal(410).1.into_bytes();
        for (code, body) in [
            (200, begun),
            (410, expired),
            (200, list("Pod", &pods("ab"))),
        ] {
            let mut sender = server.request().await.begin(code, &[]);
            sender.send_data(body.into()).await.expect("sent");
        }
    };
    let (revision, ()) = tokio::join!(read, serve);
    assert_eq!((revision, names), (Ok("9".into()), "ab".into()));
}

#[tokio::test(start_paused = true)]
async fn failed_long_response_is_not_requested_again_for_that_kind() {
    let half = (200, last("abc").1[..60].into());
    for (failure, is_remembered) in [
        (vec![refusal(504), last("b")], true),
        (vec![half, first(1000), last("b")], true),
        (vec![refusal(429), last("b")], false),
    ] {
        let mut server = Server::new();
        let store = server.store();
        let start = [first(1000), version("33")];
        let whole = [&start[..], &[last("ab")]].concat();
        let pages = vec![first(1000), last("b")];
        for (kind, answers) in [
            ("Pod", [&start[..], &failure[..]].concat()),
            ("Pod", if is_remembered { pages } else { whole.clone() }),
            ("Other", whole),
        ] {
            let count = answers.len();
            let take = &mut |_: Value| ();
            let list = ObjectReader::new(&store).each(kind, PODS, "", Freshness::Latest, take);
            let (done, requests) = server.answering(answers, list).await;
            assert_eq!((done, requests.len()), (Ok("9".into()), count));
        }
        server.connection.page_for("Pod", Duration::ZERO);
        assert!(!server.connection.is_paged("Pod"), "the time has passed");
    }
}

#[tokio::test(start_paused = true)]
async fn broken_connection_leads_to_pages_of_protobuf() {
    for has_headers in [false, true] {
        let mut server = Server::new();
        let mut reader = reader(&server);
        let serve = async {
            for (code, body) in [first(1000), version("33")] {
                server.request().await.answer(code, &[], &body).await;
            }
            let request = server.request().await;
            if has_headers {
                request.begin(200, &[]).abort(std::io::Error::other("cut"));
            }
        };
        let (part, ()) = tokio::join!(reader.next(), serve);
        assert_eq!(part.is_err(), has_headers);
        reader.restart();
        let answer = |request: &ReceivedRequest| {
            assert_eq!(request.what, FIRST);
            assert!(request.accept.contains("protobuf"));
            first(1000)
        };
        assert!(server.during(reader.next(), answer).await.is_ok());
    }
}
