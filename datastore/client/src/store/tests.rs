//! Rows of an in-memory server: the requests, and the decoding of their responses.

use ipam::HandleId;
use ipam::ids::{BlockCidr, Owner};
use ipam::model::{
    AffinityKind, AffinitySelection, AffinityState, BlockKind, ConfigKind, Handle, HandleKind,
    NodeKind,
};
use ipam_objects::names::affinity_labels;

use super::*;
use crate::fake::{Server, absent, empty_block, page, refusal, row};

const HANDLES: &str = "/apis/projectcalico.org/v3/ipamhandles";

fn handle(id: &str, deleted: bool) -> Value {
    row(
        id,
        &json!({"handleID": id, "block": {"10.0.0.0/30": 1}, "deleted": deleted}),
    )
}

fn good(object: &Value) -> (u16, String) {
    (200, object.to_string())
}

fn cidr() -> BlockCidr {
    "10.0.0.0/30".parse().expect("a block")
}

/// Returns the affinity of a host for the block, with the labels by which it can be selected.
fn affinity(host: &str) -> Value {
    let spec = json!({"state": "confirmed", "node": host, "type": "host", "cidr": "10.0.0.0/30",
        "deleted": false});
    let mut object = row(&format!("{host}-10-0-0-0-30"), &spec);
    object["metadata"]["labels"] = json!(affinity_labels(&Owner::Host(host.into()), cidr().net()));
    object
}

fn names(requests: &[(String, String)]) -> Vec<&str> {
    requests.iter().map(|(what, _)| what.as_str()).collect()
}

#[tokio::test(start_paused = true)]
async fn distinguishes_rows_from_half_deleted_missing_and_undecodable_objects() {
    let mut server = Server::new();
    let id = HandleId::new("H");
    let store = server.store();
    let unreadable = StoreError::Undecodable(Box::new(UndecodableObject {
        kind: "IPAMHandle".into(),
        name: "h".into(),
        message: "spec: is missing".into(),
        block: None,
        handle: Some("h".into()),
    }));
    for (answer, whole, half) in [
        (good(&handle("h", false)), Ok(true), Ok(false)),
        (good(&handle("h", true)), Ok(false), Ok(true)),
        (absent(), Ok(false), Ok(false)),
        (
            refusal(404),
            Err(StoreError::NotServed("IPAMHandle")),
            Err(StoreError::NotServed("IPAMHandle")),
        ),
        (
            refusal(403),
            Err(StoreError::Forbidden("403: no".into())),
            Err(StoreError::Forbidden("403: no".into())),
        ),
        (
            good(&json!({"metadata": {"name": "h"}})),
            Err(unreadable.clone()),
            Err(unreadable),
        ),
    ] {
        let read = async {
            (
                Table::<HandleKind>::get(&store, &id).await,
                Table::<HandleKind>::half_deleted_row(&store, &id).await,
            )
        };
        let (found, requests) = server
            .answering(vec![answer.clone(), answer.clone()], read)
            .await;
        assert_eq!(
            names(&requests),
            [format!("GET {HANDLES}/h"), format!("GET {HANDLES}/h")]
        );
        assert_eq!(
            (
                found.0.map(|row| row.is_some()),
                found.1.map(|row| row.is_some())
            ),
            (whole, half),
            "{answer:?}"
        );
    }
    let (found, _) = server
        .answering(
            vec![good(&handle("h", false))],
            Table::<HandleKind>::get(&store, &id),
        )
        .await;
    let row = found.expect("read").expect("there");
    assert_eq!(
        (
            row.uid.0.as_str(),
            row.revision.0.as_str(),
            row.value.blocks
        ),
        ("u", "5", [(cidr(), 1)].into())
    );
}

#[tokio::test(start_paused = true)]
async fn only_optional_kinds_that_the_server_does_not_serve_have_no_objects() {
    let mut server = Server::new();
    let store = server.store();
    let read = async {
        (
            Table::<ConfigKind>::get(&store, &()).await,
            Table::<ConfigKind>::list(&store, &(), Freshness::Latest).await,
            Table::<BlockKind>::list(&store, &(), Freshness::Latest).await,
        )
    };
    let (found, _) = server.answering(vec![refusal(404); 3], read).await;
    let not_served = StoreError::NotServed("IPAMBlock");
    assert_eq!(found, (Ok(None), Ok(Listing::default()), Err(not_served)));
}

#[tokio::test(start_paused = true)]
async fn latest_rows_are_listed_in_pages_and_cached_rows_in_one_request() {
    let mut server = Server::new();
    let store = server.store();
    for (fresh, query) in [
        (Freshness::Cached, "resourceVersion=0"),
        (Freshness::Latest, "limit=500"),
    ] {
        let items = [
            handle("b", false),
            handle("gone", true),
            json!({"metadata": {"name": "bad"}}),
            handle("a", false),
        ];
        let (rows, requests) = server
            .answering(
                vec![(200, page("9", "", &items))],
                Table::<HandleKind>::list(&store, &(), fresh),
            )
            .await;
        assert_eq!(names(&requests), [format!("GET {HANDLES}?{query}")]);
        let ids: Vec<String> = rows
            .expect("listed")
            .into_iter()
            .map(|row| row.value.id)
            .collect();
        assert_eq!(
            ids,
            ["a", "b"],
            "sorted, without half-deleted and undecodable rows"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn list_restarts_a_few_times_if_its_continue_token_expires() {
    let mut server = Server::new();
    let store = server.store();
    let first = || (200, page("9", "t/1", &[handle("old", false)]));
    let answers = vec![
        first(),
        refusal(410),
        (200, page("10", "t2", &[handle("b", false)])),
        (200, page("10", "", &[handle("a", false)])),
    ];
    let (rows, requests) = server
        .answering(
            answers,
            Table::<HandleKind>::list(&store, &(), Freshness::Latest),
        )
        .await;
    let ids: Vec<String> = rows
        .expect("listed")
        .into_iter()
        .map(|row| row.value.id)
        .collect();
    assert_eq!(ids, ["a", "b"], "rows from before the expiry are discarded");
    let queries = ["", "&continue=t%2F1", "", "&continue=t2"];
    assert_eq!(
        names(&requests),
        queries.map(|next| format!("GET {HANDLES}?limit=500{next}"))
    );
    let answers = vec![
        first(),
        refusal(410),
        first(),
        refusal(410),
        first(),
        refusal(410),
    ];
    let (rows, requests) = server
        .answering(
            answers,
            Table::<HandleKind>::list(&store, &(), Freshness::Latest),
        )
        .await;
    let why = "the list of IPAMHandle did not reach its end in 3 attempts: the API server or the \
               network is too slow to finish it before its continue token expires";
    let unavailable = StoreError::Unavailable(why.into());
    assert_eq!((rows, requests.len()), (Err(unavailable), 6));
}

#[tokio::test(start_paused = true)]
async fn rows_outside_the_selection_are_filtered_from_the_response() {
    let mut server = Server::new();
    let store = server.store();
    let selector = "projectcalico%2Eorg%2Fhostname%2Dhash%3D";
    for (select, selected, hosts) in [
        (AffinitySelection::All, false, &["a", "b"][..]),
        (AffinitySelection::Of(Owner::Host("a".into())), true, &["a"]),
    ] {
        let answers = vec![(200, page("9", "", &[affinity("b"), affinity("a")]))];
        let (rows, requests) = server
            .answering(
                answers,
                Table::<AffinityKind>::list(&store, &select, Freshness::Latest),
            )
            .await;
        let rows = rows.expect("listed");
        assert_eq!(
            rows.iter().map(|row| row.key.0.name()).collect::<Vec<_>>(),
            hosts
        );
        assert!(
            rows.iter()
                .all(|row| row.value.state == AffinityState::Confirmed)
        );
        let [(what, _)] = &requests[..] else {
            panic!("{requests:?}")
        };
        assert_eq!(
            what.contains(&format!("limit=500&labelSelector={selector}")),
            selected,
            "{what}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn scan_delivers_every_stored_object_in_small_pages() {
    let mut server = Server::new();
    let store = server.store();
    let mut half = empty_block();
    let mut bad = empty_block();
    half["deleted"] = json!(true);
    bad["unallocated"] = json!("none");
    let items = [empty_block(), half, bad].map(|spec| row("10-0-0-0-30", &spec));
    let mut results = Vec::new();
    let each = &mut |scanned: Scanned<BlockKind>| {
        results.push(match scanned {
            Scanned::Row(row) => format!("row {}", row.key),
            Scanned::HalfDeleted(row) => format!("half deleted {}", row.key),
            Scanned::Bad(bad) => format!("{bad} {}", bad.message),
            Scanned::Restart => "restart".into(),
        });
    };
    let answers = vec![
        (200, page("9", "t", &items[..1])),
        refusal(410),
        (200, page("9", "", &items)),
    ];
    let (done, requests) = server
        .answering(answers, Table::<BlockKind>::scan(&store, each))
        .await;
    assert_eq!(
        (done, requests[0].0.as_str()),
        (
            Ok(()),
            "GET /apis/projectcalico.org/v3/ipamblocks?limit=100"
        )
    );
    let bad = "IPAMBlock/10-0-0-0-30 spec.unallocated: is not a list";
    assert_eq!(
        results,
        [
            "row 10.0.0.0/30",
            "restart",
            "row 10.0.0.0/30",
            "half deleted 10.0.0.0/30",
            bad
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn writes_have_preconditions_and_are_sent_once() {
    let mut server = Server::new();
    let store = server.store();
    let id = HandleId::new("h");
    let (rows, value): (&KubeStore, _) = (
        &store,
        Handle {
            id: "h".into(),
            blocks: [(cidr(), 1)].into(),
        },
    );
    let (created, requests) = server
        .answering(
            vec![good(&handle("h", false))],
            Table::<HandleKind>::create(rows, &id, value),
        )
        .await;
    let row = created.expect("created");
    assert_eq!(
        (names(&requests), row.revision.0.as_str()),
        (vec![format!("POST {HANDLES}").as_str()], "5")
    );
    let sent: Value = serde_json::from_str(&requests[0].1).expect("JSON");
    assert_eq!(
        (&sent["kind"], &sent["spec"]),
        (
            &json!("IPAMHandle"),
            &json!({"handleID": "h", "block": {"10.0.0.0/30": 1}, "deleted": false})
        )
    );

    let (updated, requests) = server
        .answering(
            vec![good(&handle("h", false))],
            Table::<HandleKind>::update(rows, row.clone()),
        )
        .await;
    assert_eq!(
        (updated, names(&requests)),
        (Ok(row.clone()), vec![format!("PUT {HANDLES}/h").as_str()])
    );
    let sent: Value = serde_json::from_str(&requests[0].1).expect("JSON");
    assert_eq!(
        (
            &sent["metadata"]["uid"],
            &sent["metadata"]["resourceVersion"]
        ),
        (&json!("u"), &json!("5"))
    );

    let success = || good(&json!({"kind": "Status", "status": "Success"}));
    let held = StoreError::Unavailable(
        "the object is marked for deletion, but a finalizer delays its removal".into(),
    );
    for (answer, done) in [(success(), Ok(())), (good(&handle("h", false)), Err(held))] {
        let both = async {
            (
                Table::<HandleKind>::delete(rows, &row).await,
                Table::<HandleKind>::purge(rows, &row).await,
            )
        };
        let (did, requests) = server.answering(vec![answer.clone(), answer], both).await;
        assert_eq!(did, (done.clone(), done));
        assert_eq!(
            names(&requests),
            [format!("DELETE {HANDLES}/h"), format!("DELETE {HANDLES}/h")]
        );
        for (_, sent) in &requests {
            let sent: Value = serde_json::from_str(sent).expect("JSON");
            assert_eq!(
                sent["preconditions"],
                json!({"uid": "u", "resourceVersion": "5"})
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn conflict_is_distinguished_from_a_deleted_or_replaced_row() {
    let mut server = Server::new();
    let store = server.store();
    let id = HandleId::new("h");
    let read = Table::<HandleKind>::get(&store, &id);
    let (row, _) = server
        .answering(vec![good(&handle("h", false))], read)
        .await;
    let row = row.expect("read").expect("there");
    let mut replaced = handle("h", false);
    replaced["metadata"]["uid"] = json!("another");
    for (stored, error) in [
        (good(&handle("h", false)), StoreError::Conflict),
        (good(&replaced), StoreError::Absent),
        (absent(), StoreError::Absent),
        (refusal(403), StoreError::Conflict),
    ] {
        let both = async {
            (
                Table::<HandleKind>::update(&store, row.clone()).await,
                Table::<HandleKind>::delete(&store, &row).await,
            )
        };
        let answers = vec![refusal(409), stored.clone(), refusal(409), stored.clone()];
        let (done, requests) = server.answering(answers, both).await;
        assert_eq!(done, (Err(error.clone()), Err(error)), "{stored:?}");
        let requests = names(&requests).join(", ");
        let get = format!("GET {HANDLES}/h");
        let expected = format!("PUT {HANDLES}/h, {get}, DELETE {HANDLES}/h, {get}");
        assert_eq!(requests, expected);
    }
}

fn labelled(name: &str) -> Value {
    json!({"metadata": {"name": name, "uid": "u", "resourceVersion": "5",
        "labels": {"rack": name}}})
}

#[tokio::test(start_paused = true)]
async fn nodes_are_read_with_their_labels_and_never_written() {
    let mut server = Server::new();
    let store = server.store();
    let name = "n".to_owned();
    for (answer, rack) in [
        (good(&labelled("n")), Ok(Some("n"))),
        (absent(), Ok(None)),
        (refusal(403), Err(StoreError::Forbidden("403: no".into()))),
    ] {
        let (node, requests) = server
            .answering(vec![answer], Table::<NodeKind>::get(&store, &name))
            .await;
        assert_eq!(names(&requests), ["GET /api/v1/nodes/n"]);
        assert_eq!(
            node.as_ref()
                .map(|node| node.as_ref().map(|row| row.value.labels["rack"].as_str())),
            rack.as_ref().copied()
        );
    }
    let (node, _) = server
        .answering(
            vec![good(&labelled("n"))],
            Table::<NodeKind>::get(&store, &name),
        )
        .await;
    let row = node.expect("read").expect("there");
    assert_eq!((row.uid.0.as_str(), row.revision.0.as_str()), ("u", "5"));
    let writes = async {
        let both = (
            Table::<NodeKind>::delete(&store, &row).await,
            Table::<NodeKind>::purge(&store, &row).await,
        );
        let value = row.value.clone();
        (
            both,
            Table::<NodeKind>::create(&store, &name, value).await,
            Table::<NodeKind>::update(&store, row.clone()).await,
        )
    };
    let refused = StoreError::Invalid("nodes are read-only".into());
    let (did, requests) = server.answering(Vec::new(), writes).await;
    assert_eq!(
        did,
        (
            (Err(refused.clone()), Err(refused.clone())),
            Err(refused.clone()),
            Err(refused)
        )
    );
    assert_eq!(requests, [], "no request is sent");
}

#[tokio::test(start_paused = true)]
async fn node_list_reports_undecodable_nodes() {
    let mut server = Server::new();
    let store = server.store();
    let bad = || json!({"metadata": {"name": "bad", "labels": 7}});
    let answers = vec![
        (200, page("9", "t", &[bad()])),
        refusal(410),
        (200, page("9", "", &[labelled("b"), labelled("a")])),
    ];
    let (nodes, requests) = server
        .answering(
            answers,
            Table::<NodeKind>::list(&store, &(), Freshness::Latest),
        )
        .await;
    assert_eq!(
        nodes
            .expect("listed")
            .iter()
            .map(|row| row.key.as_str())
            .collect::<Vec<_>>(),
        ["a", "b"]
    );
    assert_eq!(requests[0].0, "GET /api/v1/nodes?limit=500");
    let answers = || vec![(200, page("9", "", &[labelled("a"), bad()]))];
    let (nodes, _) = server
        .answering(
            answers(),
            Table::<NodeKind>::list(&store, &(), Freshness::Cached),
        )
        .await;
    let nodes = nodes.expect("listed");
    assert_eq!(
        (nodes.rows.len(), nodes.undecodable[0].to_string().as_str()),
        (1, "Node/bad")
    );
    let mut results = Vec::new();
    let each = &mut |scanned: Scanned<NodeKind>| results.push(matches!(scanned, Scanned::Row(_)));
    assert_eq!(
        server
            .answering(answers(), Table::<NodeKind>::scan(&store, each))
            .await
            .0,
        Ok(())
    );
    assert_eq!(
        results,
        [true, false],
        "a scan delivers undecodable nodes as well"
    );
}
