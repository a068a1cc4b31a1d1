//! What an excerpt gives to its caller, and when it gives up.

use ipam_client::fake::ReceivedRequest;

use super::*;
use crate::{ClusterRead, Kinds};

impl Cluster {
    /// Answers the requests of `work`, in any order.
    async fn serve<T>(&self, work: impl AsyncFnOnce(KubeStore) -> T) -> T {
        let mut server = Server::new();
        let store = KubeStore::new(server.connection.clone(), V1);
        let answer = |request: &ReceivedRequest| {
            let what = percent_decode_str(&request.what["GET ".len()..]).decode_utf8_lossy();
            let (path, query) = what.split_once('?').unwrap_or((&what, ""));
            self.answer(path, query)
        };
        server.during(work(store), answer).await
    }

    async fn excerpt(&self, subject: Subject) -> Result<Excerpt, StoreError> {
        let read = async |store: KubeStore| {
            let mut excerpt = Excerpt::new(&store);
            let done = excerpt.follow(&subject, &mut Inventory::new()).await;
            done.map(|()| excerpt)
        };
        self.serve(read).await
    }

    /// Reads all blocks, and then what decides the room of a node.
    async fn room(&self, node: &str) -> (Dump, Inventory) {
        let read = async |store: KubeStore| {
            let mut cache = Inventory::new();
            let sink = &mut |update: Update| update.apply(&mut cache);
            let blocks = ClusterRead::of(Kinds::BLOCKS).run(&store, sink).await;
            let mut dump = blocks.expect("read");
            let mut excerpt = Excerpt::new(&store);
            let subject = Subject::Room(node.into());
            excerpt.follow(&subject, &mut cache).await.expect("read");
            excerpt.add_to(&mut dump).expect("added");
            (dump, cache)
        };
        self.serve(read).await
    }
}

#[tokio::test(start_paused = true)]
async fn the_room_of_a_node_needs_pods_of_others_only_if_none_of_its_own_has_an_address() {
    let mut cluster = Cluster::new(1);
    cluster.add("nodes", "new", json!({}));
    cluster.pod("waits", "new", &[]);
    for (node, exists, reads_others) in [
        ("n0", true, false),
        ("new", true, true),
        ("departed", false, false),
    ] {
        let (dump, cache) = cluster.room(node).await;
        let has_node = dump.store.peek::<NodeKind>(&node.into()).is_some();
        assert_eq!(has_node, exists, "{node}");
        assert_eq!(has_served_pod(&cache), exists, "{node}");
        let has_other = cache.reporters(ip("10.0.0.0")).next().is_some();
        assert_eq!(has_other, reads_others, "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_dump_has_the_objects_and_does_not_call_them_complete() {
    let cluster = Cluster::new(0);
    let excerpt = cluster.excerpt(Subject::Address(ip("10.0.0.0"))).await;
    let mut cache = Inventory::new();
    let sink = &mut |update: Update| update.apply(&mut cache);
    let dump = excerpt.expect("read").dump(sink).expect("loaded");
    assert!(is_used(&cache, "10.0.0.0"));
    assert_eq!(*cache.completeness(), Completeness::default());
    let id = HandleId::new("web");
    assert!(dump.rows().find::<HandleKind>(&id).is_some());
}

#[tokio::test(start_paused = true)]
async fn the_times_of_the_pods_and_nodes_that_were_read_are_known() {
    let time = "2026-01-01T00:00:00Z";
    let mut cluster = Cluster::new(0);
    cluster.add("nodes", "c", json!({}))["metadata"]["deletionTimestamp"] = time.into();
    cluster.pod("ends", "c", &[])["metadata"]["deletionTimestamp"] = time.into();
    let excerpt = cluster.excerpt(Subject::Node("c".into())).await;
    let excerpt = excerpt.expect("read");
    let deleted = ObjectTimes {
        deleted: time.parse().ok(),
        not_ready: None,
    };
    assert_eq!(excerpt.times("", "c"), Some(deleted));
    assert_eq!(excerpt.times("ns", "ends"), Some(deleted));
    assert_eq!(excerpt.times("ns", "web"), None);
}

#[tokio::test(start_paused = true)]
async fn a_subject_may_take_200_requests() {
    for (blocks, want) in [(199, Ok(())), (200, Err(StoreError::Cancelled))] {
        let mut cluster = Cluster::new(0);
        let counts = Value::from_iter((0..blocks).map(|n| (format!("10.1.{n}.0/29"), 1)));
        cluster.add(
            "ipamhandles",
            "h",
            json!({"handleID": "h", "block": counts}),
        );
        let read = cluster.excerpt(Subject::Handle(HandleId::new("h"))).await;
        assert_eq!(read.map(drop), want);
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_with_another_object_does_not_mean_that_a_handle_is_absent() {
    let id = HandleId::new("h");
    for (name, want) in [("h", Some(true)), ("other", None)] {
        let mut server = Server::new();
        let store = server.store();
        let object = row(name, &json!({"handleID": name, "block": {}}));
        let answers = vec![(200, object.to_string())];
        let (read, _) = server.answering(answers, handle(&store, &id)).await;
        assert_eq!(read.ok().map(|row| row.is_some()), want, "{name}");
    }
}
