//! The example cluster as Calico stored it, read and changed by this library on a real API server,
//! in both API groups.

use std::path::PathBuf;
use std::pin::pin;

use ipam::model::{AffinityKind, BlockKind, ConfigKind, HandleKind};
use ipam::store::{Freshness, Kind, Row, Table};
use ipam::{
    AssignIp, AutoAssign, Block, HandleId, Ipam, Outcome, Owner, Release, SystemClock, Use,
};
use ipam_accounting::schedule::GracePeriods;
use ipam_client::KubeStore;
use ipam_objects::ApiGroup;
use ipam_objects::text::time;
use ipam_objects::wire::Wire;
use ipam_tests::control_plane::{ControlPlane, get, replace};
use ipam_tests::lab::{all_in, ip};
use ipam_tests::repo;
use ipamctl::args::{ClusterArgs, InputArgs};
use ipamctl::check::check;
use ipamctl::snapshot::loaded;
use serde_json::{Value, json};

const EXAMPLES: [(ApiGroup, &str); 2] = [
    (ApiGroup::V1, "examples/leaky-cluster.yaml"),
    (ApiGroup::V3, "examples/leaky-cluster.v3.yaml"),
];

fn source(from: Vec<PathBuf>, kubeconfig: Option<PathBuf>) -> InputArgs {
    InputArgs {
        from,
        cluster: ClusterArgs {
            kubeconfig,
            ..ClusterArgs::default()
        },
    }
}

/// Returns the report of `ipamctl check`, which needs its own thread because it starts its own
/// runtime.
#[expect(clippy::disallowed_methods, reason = "a thread outside the runtime")]
fn report(source: InputArgs) -> Value {
    std::thread::scope(|scope| {
        let run = || {
            let now = time("2026-11-29T20:35:20Z").expect("a time");
            let mut loaded = loaded(&source, &[]).expect("loads");
            let report = check(&mut loaded, &GracePeriods::default(), now).expect("readable");
            serde_json::to_value(report).expect("JSON")
        };
        scope.spawn(run).join().expect("runs")
    })
}

/// Returns an object without the fields that change with every write.
fn stable_fields(object: &Value) -> Value {
    let mut object = object.clone();
    for field in ["resourceVersion", "generation", "managedFields"] {
        object["metadata"]
            .as_object_mut()
            .expect("metadata")
            .remove(field);
    }
    object
}

async fn raw<K: Wire>(plane: &ControlPlane, key: &K::Key) -> Value {
    let path = format!(
        "/apis/{}/{}/{}",
        plane.group.api_version(),
        K::plural(plane.group),
        K::object_name(key)
    );
    plane
        .client()
        .await
        .request(get(&path))
        .await
        .expect("found")
}

/// Updates every object of a kind with `change`, which changes the decoded value and the expected
/// object alike, and asserts that nothing else differs.
async fn rewrite<K: Wire>(
    plane: &ControlPlane,
    store: &KubeStore,
    change: impl Fn(&mut K::Value, &mut Value),
) -> usize
where
    KubeStore: Table<K>,
    K::Select: Default,
{
    let rows: Vec<Row<K>> = Table::<K>::list(store, &K::Select::default(), Freshness::Latest)
        .await
        .expect("listed")
        .rows;
    for mut row in rows.clone() {
        let mut want = raw::<K>(plane, &row.key).await;
        change(&mut row.value, &mut want);
        Table::<K>::update(store, row.clone())
            .await
            .expect("updated");
        assert_eq!(
            stable_fields(&raw::<K>(plane, &row.key).await),
            stable_fields(&want),
            "{} {:?}",
            <K as Kind>::NAME,
            row.key
        );
    }
    rows.len()
}

async fn on_the_example(group: ApiGroup, file: &str) {
    let plane = ControlPlane::start(group).await;
    plane.fill(file).await;
    // The live cluster gives the same report as its dump.
    let live = report(source(Vec::new(), plane.access().kubeconfig));
    // The example has no Services. Those of two namespaces show that no other exists.
    let services = tempfile::NamedTempFile::new().expect("a file");
    let service = |namespace| {
        format!(
            "---\napiVersion: v1\nkind: Service\nmetadata:\n  name: other\n  namespace: {namespace}\n"
        )
    };
    std::fs::write(&services, service("default") + &service("kube-system")).expect("written");
    assert_eq!(
        live,
        report(source(vec![repo(file), services.path().into()], None)),
        "ipamctl check reports the same for the cluster and its dump"
    );

    // Unchanged parts survive: unknown fields, labels and annotations of others, spellings.
    let store = KubeStore::new(plane.connection().await, group);
    let touched = rewrite::<BlockKind>(&plane, &store, |block: &mut Block, object| {
        block.seq += 1;
        object["spec"]["sequenceNumber"] = block.seq.into();
    });
    assert_eq!(touched.await, 17);
    let counted = rewrite::<HandleKind>(&plane, &store, |handle, object| {
        // Calico always writes this field; one object was written by hand without it.
        object["spec"]["deleted"] = false.into();
        for (cidr, n) in &mut handle.blocks {
            *n += 1;
            object["spec"]["block"][cidr.to_string()] = (*n).into();
        }
    });
    assert!(counted.await >= 74, "one is half deleted");
    let configured = rewrite::<ConfigKind>(&plane, &store, |config, object| {
        config.cooldown_seconds = 121;
        object["spec"]["ipCooldownSeconds"] = 121.into();
    });
    assert_eq!(configured.await, 1);
    assert_eq!(rewrite::<AffinityKind>(&plane, &store, |_, _| {}).await, 19);
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn reads_and_updates_the_example_cluster_with_v1() {
    let (group, file) = EXAMPLES[0];
    on_the_example(group, file).await;
}

#[tokio::test]
#[ignore = "run by tests/long/variants"]
async fn reads_and_updates_the_example_cluster_with_v3() {
    let (group, file) = EXAMPLES[1];
    on_the_example(group, file).await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn assigns_and_releases_addresses_on_a_live_cluster() {
    for (group, file) in EXAMPLES {
        let plane = ControlPlane::start(group).await;
        plane.fill(file).await;
        let store = KubeStore::new(plane.connection().await, group);
        let ipam = Ipam::new(store.clone(), SystemClock);
        let request = AutoAssign::new("node-a", Use::Workload)
            .v4(2)
            .v6(1)
            .handle("k8s-pod-network.live");
        let got = ipam.auto_assign(&request).await.expect("assigned");
        let (v4, v6) = (
            got.v4.expect("requested").ips,
            got.v6.expect("requested").ips,
        );
        assert_eq!((v4.len(), v6.len()), (2, 1), "{group}");
        all_in(
            &v4.iter().map(|n| n.addr()).collect::<Vec<_>>(),
            "10.48.0.0/16",
        );
        let mut has = ipam
            .ips_by_handle("k8s-pod-network.live")
            .await
            .expect("read")
            .expect("found");
        has.sort();
        let mut want: Vec<_> = v4.iter().chain(&v6).map(|n| n.addr()).collect();
        want.sort();
        assert_eq!(has, want);
        // One exact allocation is released, a stale release is refused, the rest is released by
        // handle.
        let held = ipam
            .assignment_attributes(v4[0].addr())
            .await
            .expect("assigned");
        let exact = |seq| {
            [Release::exact(
                v4[0].addr(),
                Some("k8s-pod-network.live"),
                seq,
                None,
            )]
        };
        let stale = ipam.release_ips(&exact(held.seq + 1)).await.expect("ran");
        assert!(matches!(stale.outcomes[&v4[0].addr()], Outcome::Stale(_)));
        let done = ipam.release_ips(&exact(held.seq)).await.expect("ran");
        assert_eq!(
            (&done.outcomes[&v4[0].addr()], done.handles_behind.len()),
            (&Outcome::Released, 0)
        );
        assert_eq!(
            ipam.release_by_handle(&HandleId::new("k8s-pod-network.live"))
                .await
                .expect("released")
                .ips
                .len(),
            2
        );
        assert_eq!(
            Table::<HandleKind>::get(&store, &HandleId::new("k8s-pod-network.live")).await,
            Ok(None)
        );
        // An explicit address, in a block of its own that is released with the other blocks of the
        // host.
        let mut config = ipam.get_config().await.expect("read");
        config.cooldown_seconds = 0;
        ipam.set_config(&config).await.expect("set");
        let single = ip("10.48.20.9");
        ipam.assign_ip(&AssignIp::new(single, "node-new").handle("one"))
            .await
            .expect("assigned");
        assert_eq!(
            ipam.release_by_handle(&HandleId::new("one"))
                .await
                .map(|done| done.ips),
            Ok(vec![single])
        );
        let owner = Owner::Host("node-new".into());
        let rows = Table::<AffinityKind>::list(
            &store,
            &ipam::model::AffinitySelection::Of(owner),
            Freshness::Latest,
        )
        .await
        .expect("listed");
        assert_eq!(rows.len(), 1);
        assert!(
            pin!(ipam.release_host("node-new", true))
                .await
                .expect("listed")
                .complete()
        );
        assert_eq!(
            Table::<BlockKind>::get(&store, &rows[0].key.1).await,
            Ok(None)
        );
    }
}

/// The API server prunes fields that the CRDs do not define, so these CRDs define more than the
/// library knows.
#[tokio::test]
#[ignore = "needs tests/tools"]
async fn preserves_unknown_fields() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let future = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    plane
        .define("tests/data/crds/v3.yaml", |crd| {
            let spec = &mut
                crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
            spec["properties"]["futureField"] = future.clone();
            if crd["spec"]["names"]["kind"] == "IPAMBlock" {
                let spec = &mut
                    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
                spec["properties"]["attributes"]["items"]["properties"]["futureField"] =
                    future.clone();
            }
        })
        .await;
    plane.define("tests/data/crds/kubevirt.yaml", |_| {}).await;
    plane.fill(EXAMPLES[1].1).await;
    let store = KubeStore::new(plane.connection().await, ApiGroup::V3);
    let client = plane.client().await;
    let path = "/apis/projectcalico.org/v3/ipamblocks/10-48-46-128-26";
    let mut block: Value = client.request(get(path)).await.expect("found");
    block["spec"]["futureField"] = json!({"a": [1, "two"]});
    block["spec"]["attributes"][0]["futureField"] = json!({"b": true});
    block["metadata"]["labels"] = json!({"theirs": "yes"});
    block["metadata"]["annotations"] = json!({"theirs": "too"});
    replace(&client, path, &block).await;
    // One more address, then one fewer.
    let ipam = Ipam::new(store, SystemClock);
    let got = ipam
        .auto_assign(&AutoAssign::new("node-a", Use::Workload).v4(1).handle("h"))
        .await
        .expect("assigned");
    all_in(
        &[got.v4.expect("requested").ips[0].addr()],
        "10.48.46.128/26",
    );
    assert_eq!(
        ipam.release_by_handle(&HandleId::new("h"))
            .await
            .map(|done| done.ips.len()),
        Ok(1)
    );
    let after: Value = client.request(get(path)).await.expect("found");
    assert_eq!(after["spec"]["futureField"], block["spec"]["futureField"]);
    let kept = |v: &Value| v["futureField"] == json!({"b": true});
    assert!(
        after["spec"]["attributes"]
            .as_array()
            .expect("a list")
            .iter()
            .any(kept)
    );
    assert_eq!(
        (
            &after["metadata"]["labels"],
            &after["metadata"]["annotations"]["theirs"]
        ),
        (&json!({"theirs": "yes"}), &json!("too"))
    );
}
