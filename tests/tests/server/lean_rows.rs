//! The consistency check reads rows without their metadata. No write may rest on such a row.

use ipam::adopt::{Adopt, Adoption};
use ipam::audit::{AuditSnapshot, FindingKind, audit};
use ipam::model::{BlockKind, HandleKind};
use ipam::repair::Repaired;
use ipam::store::{Extra, Kind, Row, Scanned, Table};
use ipam::{Clock as _, Ipam, SystemClock};
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, get};
use ipam_tests::lab::cluster::Cluster;
use ipam_tests::lab::ip;
use ipam_tests::lab::objects::with;
use serde_json::{Value, json};

const GROUP: &str = "/apis/crd.projectcalico.org/v1";

fn path_of_kind(object: &Value) -> String {
    match object["kind"].as_str().expect("a kind") {
        "BlockAffinity" => format!("{GROUP}/blockaffinities"),
        kind => format!("{GROUP}/{}s", kind.to_lowercase()),
    }
}

/// Returns what others have added to an object.
fn theirs(object: &Value) -> [&Value; 4] {
    let metadata = &object["metadata"];
    [
        &metadata["labels"]["theirs"],
        &metadata["annotations"]["theirs"],
        &metadata["finalizers"],
        &object["spec"]["futureField"],
    ]
}

/// Starts a server with the IPAM objects of a cluster, to which others have added fields.
async fn server_with(cluster: Cluster) -> (ControlPlane, KubeStore, Vec<Value>) {
    let plane = ControlPlane::bare(ApiGroup::V1).await;
    let add_field = |crd: &mut Value| {
        let schema = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        schema["properties"]["spec"]["properties"]["futureField"] = json!({"type": "string"});
    };
    plane.define("tests/data/crds/v1.yaml", add_field).await;
    let client = plane.client().await;
    let added = json!({"spec": {"futureField": "kept"}, "metadata": {"labels": {"theirs": "a"},
        "annotations": {"theirs": "b"}, "finalizers": ["example.com/theirs"]}});
    let mut objects = Vec::new();
    for object in cluster.0.into_iter().filter(|o| o["apiVersion"] != "v1") {
        let object = with(object, added.clone());
        create(&client, &path_of_kind(&object), &object).await;
        objects.push(object);
    }
    let store = KubeStore::new(plane.connection().await, ApiGroup::V1);
    (plane, store, objects)
}

fn owner(pod: &str) -> Value {
    json!({"namespace": "ns", "pod": pod, "node": "a"})
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn adoption_and_repairs_keep_the_metadata_and_unknown_fields() {
    let affinity =
        |cidr, node, state| json!({"cidr": cidr, "node": node, "state": state, "deleted": "false"});
    let mut cluster = Cluster::new("v3.32.1")
        .pool("p", "10.0.0.0/24")
        .block("10.0.0.0/29", "a", &[owner("x")])
        .block("10.0.0.8/29", "a", &[owner("y")])
        .complete()
        .change("IPAMHandle", json!({"spec": {"block": {"10.0.0.0/29": 3}}}))
        .change("BlockAffinity", json!({"spec": {"state": "pending"}}))
        .calico(
            "BlockAffinity",
            "b-10-0-0-8-29",
            affinity("10.0.0.8/29", "b", "confirmed"),
        )
        .calico(
            "IPAMHandle",
            "orphan",
            json!({"handleID": "orphan", "block": {"10.0.0.8/29": 1}}),
        )
        .block("10.0.0.16/29", "a", &[])
        .spec(json!({"affinity": null}));
    cluster
        .0
        .retain(|object| object["metadata"]["name"] != "a-10-0-0-16-29");
    let (plane, store, objects) = server_with(cluster).await;
    let ipam = Ipam::new(store.clone(), SystemClock);

    let snapshot = AuditSnapshot::read(&store, Vec::new(), Default::default()).await;
    let mut repaired = Vec::new();
    for finding in audit(&snapshot.expect("read"), None, SystemClock.now()) {
        match ipam.repair(&finding).await {
            Ok(Repaired::Done) => repaired.push(finding.kind),
            Ok(_) => {}
            Err(e) => {
                // A deletion is written, but cannot end.
                assert!(format!("{e:?}").contains("a finalizer delays"), "{e:?}");
                repaired.push(finding.kind);
            }
        }
    }
    for kind in [
        FindingKind::HandleCount,
        FindingKind::HandleOrphan,
        FindingKind::AffinityState,
        FindingKind::AffinityStale,
        FindingKind::BlockUnownedEmpty,
    ] {
        assert!(repaired.contains(&kind), "{kind:?} is not in {repaired:?}");
    }
    let mut request = Adopt::default();
    request.add(Adoption::pod(ip("10.0.0.1"), "a", "ns", "z", "of-z"));
    ipam.adopt(&request).await.expect("read");
    let adopted = ipam.ips_by_handle("of-z").await.expect("read");
    assert_eq!(adopted, Some(vec![ip("10.0.0.1")]));

    // The finalizers also keep the objects that a repair has deleted.
    let client = plane.client().await;
    for object in &objects {
        let name = object["metadata"]["name"].as_str().expect("a name");
        let path = format!("{}/{name}", path_of_kind(object));
        let stored: Value = client.request(get(&path)).await.expect("found");
        assert_eq!(theirs(&stored), theirs(object), "{name}");
    }
}

/// Asserts that both scans differ only in the metadata of rows. Returns how many rows lack it, of how
/// many objects.
async fn compare_scans<K: Kind + PartialEq>(store: &impl Table<K>) -> (usize, usize) {
    let mut whole = Vec::new();
    let mut lean = Vec::new();
    store
        .scan(&mut |scanned| whole.push(scanned))
        .await
        .expect("listed");
    store
        .scan_only_to_read(&mut |scanned| lean.push(scanned))
        .await
        .expect("listed");
    assert_eq!(whole.len(), lean.len());
    let mut without_metadata = 0;
    for (whole, lean) in whole
        .into_iter()
        .zip(&lean)
        .filter(|(whole, lean)| whole != *lean)
    {
        let Scanned::Row(row) = whole else {
            panic!("{whole:?} has become {lean:?}");
        };
        let extra = Extra::NONE;
        assert_eq!(Scanned::Row(Row { extra, ..row }), *lean);
        without_metadata += 1;
    }
    (without_metadata, lean.len())
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn only_usual_objects_are_decoded_leanly() {
    let handle = |id: &str, deleted| json!({"handleID": id, "block": {"10.0.0.0/29": 1}, "deleted": deleted});
    let cluster = Cluster::new("v3.32.1")
        .block("10.0.0.0/29", "a", &[owner("x")])
        .block("10.0.0.8/29", "a", &[])
        .spec(json!({"deleted": true}))
        .block("10.0.0.16/29", "a", &[])
        .spec(json!({"cidr": "rubbish"}))
        .calico("IPAMHandle", "usual", handle("usual", false))
        .calico("IPAMHandle", "half-deleted", handle("half-deleted", true))
        .calico("IPAMHandle", "misnamed", handle("another", false));
    let (_plane, store, _) = server_with(cluster).await;
    assert_eq!(compare_scans::<BlockKind>(&store).await, (1, 3));
    assert_eq!(compare_scans::<HandleKind>(&store).await, (1, 3));
}
