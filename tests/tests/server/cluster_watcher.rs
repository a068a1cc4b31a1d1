//! Watching a whole cluster on a real API server: what closes the gate, what is quarantined, and
//! when the cached state is invalidated.

use std::time::Duration;

use backon::{ConstantBuilder, Retryable as _};
use ipam_accounting::facts::Lookup;
use ipam_accounting::inventory::{EmptyKinds, Trust};
use ipam_client::{ClusterWatcher, Connection, Invalidated, KubeStore, lookup};
use ipam_objects::ApiGroup;
use ipam_objects::facts::CoreObject;
use ipam_objects::update::ResourceKind;
use ipam_operator::state::view::{NotReady, View};
use ipam_tests::control_plane::{ControlPlane, create, create_namespace, get, remove, replace};
use ipam_tests::lab::cidr;
use serde_json::{Value, json};
use tokio::time::timeout;

const V1: &str = "/apis/crd.projectcalico.org/v1";

struct Followed {
    follower: ClusterWatcher,
    view: View,
}

impl Followed {
    fn new(store: &KubeStore, discovery: Option<Duration>) -> Self {
        Self {
            follower: ClusterWatcher::new(store, discovery, true),
            view: View::live(),
        }
    }

    /// Applies updates until `holds` returns true, or fails when the cached state is invalidated.
    async fn until(&mut self, mut holds: impl FnMut(&View) -> bool) -> Result<(), Invalidated> {
        loop {
            let view = &mut self.view;
            self.follower.drain(&mut |update| view.apply(&update))?;
            if holds(&self.view) {
                return Ok(());
            }
            if timeout(Duration::from_secs(60), self.follower.ready())
                .await
                .is_err()
            {
                panic!(
                    "not reached within 60 s; gate: {:?}",
                    self.view.gate().err()
                );
            }
        }
    }

    async fn ready(&mut self) {
        self.until(|view| view.gate().is_ok())
            .await
            .expect("in sync");
    }

    /// Applies updates until the gate is closed for a reason that contains `part`.
    async fn closed(&mut self, part: &str) -> NotReady {
        self.until(|view| view.gate().is_err_and(|why| why.to_string().contains(part)))
            .await
            .expect("in sync");
        self.view.gate().expect_err("closed")
    }
}

/// Starts a v1 cluster whose gate can open: it has cluster information and nothing else.
async fn cluster() -> (ControlPlane, KubeStore) {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    information(&plane, json!({"clusterGUID": "g", "datastoreReady": true})).await;
    let store = KubeStore::new(plane.connection().await, ApiGroup::V1);
    (plane, store)
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "crd.projectcalico.org/v1", "kind": kind, "metadata": {"name": name},
        "spec": spec})
}

async fn information(plane: &ControlPlane, spec: Value) {
    create(
        &plane.client().await,
        &format!("{V1}/clusterinformations"),
        &object("ClusterInformation", "default", spec),
    )
    .await;
}

/// Returns a block with one address, of handle `h` and node `n`.
fn block() -> Value {
    let attributes =
        json!([{"handle_id": "h", "secondary": {"node": "n", "namespace": "ns", "pod": "p"}}]);
    json!({
        "cidr": "10.0.0.0/30", "affinity": "host:n", "allocations": [0, null, null, null],
            "unallocated": [1, 2, 3],
        "attributes": attributes, "sequenceNumber": 1, "strictAffinity": false, "deleted": false,
    })
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn an_undecodable_block_causes_a_quarantine_until_it_is_repaired() {
    let (plane, store) = cluster().await;
    let client = plane.client().await;
    let blocks = format!("{V1}/ipamblocks");
    // In the initial list: an allocation refers to a missing attribute entry, so only the handle
    // objects show which handles the block has.
    let mut bad = block();
    bad["attributes"] = json!([]);
    let stored = create(&client, &blocks, &object("IPAMBlock", "10-0-0-0-30", bad)).await;
    let handle = |id: &str, block: &str| {
        object(
            "IPAMHandle",
            id,
            json!({"handleID": id, "block": {block: 1}, "deleted": false}),
        )
    };
    create(
        &client,
        &format!("{V1}/ipamhandles"),
        &handle("elsewhere", "10.0.1.0/30"),
    )
    .await;
    create(
        &client,
        &format!("{V1}/ipamhandles"),
        &handle("inside", "10.0.0.0/30"),
    )
    .await;
    let mut followed = Followed::new(&store, None);
    followed.ready().await;
    let quarantined = |view: &View| {
        view.cache.holds.block(cidr("10.0.0.0/30").net()) && !view.cache.holds.all_handles
    };
    followed.until(quarantined).await.expect("in sync");
    let holds = followed.view.cache.holds.clone();
    assert!(
        holds.handle("inside") && !holds.handle("elsewhere") && holds.node("n") && !holds.node("m")
    );
    assert!(
        followed
            .view
            .cache
            .block_of(cidr("10.0.0.0/30").net())
            .is_none()
    );

    // The block is repaired.
    let mut good = stored;
    good["spec"] = block();
    let stored = replace(&client, &format!("{blocks}/10-0-0-0-30"), &good).await;
    let known = |view: &View| view.cache.block_of(cidr("10.0.0.0/30").net()).is_some();
    followed
        .until(|view| known(view) && !view.cache.holds.block(cidr("10.0.0.0/30").net()))
        .await
        .expect("in sync");
    let holds = &followed.view.cache.holds;
    assert!(
        !holds.handle("inside") && !holds.handle("h") && !holds.node("n") && !holds.all_handles
    );

    // Later, through the watch.
    let mut bad = stored;
    bad["spec"]["allocations"] = json!([7, null, null, null]);
    replace(&client, &format!("{blocks}/10-0-0-0-30"), &bad).await;
    followed.until(quarantined).await.expect("in sync");
    let holds = followed.view.cache.holds.clone();
    assert!(
        holds.handle("h")
            && holds.handle("inside")
            && !holds.handle("elsewhere")
            && holds.node("n")
    );
    assert!(!known(&followed.view));

    // The block is deleted.
    remove(&client, &format!("{blocks}/10-0-0-0-30")).await;
    followed
        .until(|view| !view.cache.holds.block(cidr("10.0.0.0/30").net()))
        .await
        .expect("in sync");
    assert!(followed.view.gate().is_ok());
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn an_undecodable_vm_may_exist() {
    let (plane, store) = cluster().await;
    let client = plane.client().await;
    // The API server validates pods, but stores VMs unchecked.
    create_namespace(&client, "ns").await;
    let vm = |spec: Value| {
        json!({"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
        "metadata": {"name": "v", "namespace": "ns"}, "spec": spec})
    };
    let path = "/apis/kubevirt.io/v1/namespaces/ns/virtualmachines";
    let mut spec = block();
    spec["attributes"] = json!([{"handle_id": "k8s-pod-network.vmi.ns.v",
        "secondary": {"node": "n", "namespace": "ns", "vmi-name": "v"}}]);
    create(
        &client,
        &format!("{V1}/ipamblocks"),
        &object("IPAMBlock", "10-0-0-0-30", spec),
    )
    .await;
    let stored = create(&client, path, &vm(json!({"nodeName": 7}))).await;
    let mut followed = Followed::new(&store, None);
    followed.ready().await;
    let verdict = |view: &View| {
        let (_, block) = view
            .cache
            .block_of(cidr("10.0.0.0/30").net())
            .expect("known");
        ipam_accounting::judge(&view.cache.allocation(block, &block.slots[0]), &view.cache)
            .kind()
            .as_str()
    };
    assert_eq!(verdict(&followed.view), "unknown");
    let mut good = stored;
    good["spec"] = json!({});
    replace(&client, &format!("{path}/v"), &good).await;
    followed
        .until(|view| verdict(view) == "in-use")
        .await
        .expect("in sync");
    remove(&client, &format!("{path}/v")).await;
    // Neither a VM nor a VM instance exists then, which is normal.
    followed
        .until(|view| verdict(view) == "leaked")
        .await
        .expect("in sync");
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn reports_empty_lists_of_pods_and_nodes_that_allocations_name() {
    let (plane, store) = cluster().await;
    let client = plane.client().await;
    create(
        &client,
        &format!("{V1}/ipamblocks"),
        &object("IPAMBlock", "10-0-0-0-30", block()),
    )
    .await;
    let mut followed = Followed::new(&store, None);
    followed.ready().await;
    let empty =
        |pods, nodes| move |view: &View| view.cache.empty_kinds() == EmptyKinds { pods, nodes };
    followed.until(empty(true, true)).await.expect("in sync");
    create(
        &client,
        "/api/v1/nodes",
        &json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "other"}}),
    )
    .await;
    followed.until(empty(true, false)).await.expect("in sync");
    remove(&client, "/api/v1/nodes/other").await;
    followed.until(empty(true, true)).await.expect("in sync");
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn an_object_marked_as_deleted_counts_as_absent() {
    let (plane, store) = cluster().await;
    let client = plane.client().await;
    let blocks = format!("{V1}/ipamblocks");
    let mut stored = create(
        &client,
        &blocks,
        &object("IPAMBlock", "10-0-0-0-30", block()),
    )
    .await;
    let mut followed = Followed::new(&store, None);
    followed.ready().await;
    let known = |view: &View| view.cache.block_of(cidr("10.0.0.0/30").net()).is_some();
    assert!(known(&followed.view));
    stored["spec"]["deleted"] = true.into();
    stored = replace(&client, &format!("{blocks}/10-0-0-0-30"), &stored).await;
    followed.until(|view| !known(view)).await.expect("in sync");
    stored["spec"]["deleted"] = false.into();
    replace(&client, &format!("{blocks}/10-0-0-0-30"), &stored).await;
    followed.until(known).await.expect("in sync");
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn the_gate_is_closed_while_the_datastore_is_not_ready() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let store = KubeStore::new(plane.connection().await, ApiGroup::V1);
    let mut followed = Followed::new(&store, None);
    assert_eq!(
        followed.closed("ClusterInformation does not exist").await,
        NotReady::NoClusterInformation
    );
    information(&plane, json!({"datastoreReady": false})).await;
    assert_eq!(
        followed.closed("the datastore is locked").await,
        NotReady::DatastoreLocked
    );
    let (client, path) = (
        plane.client().await,
        format!("{V1}/clusterinformations/default"),
    );
    let mut stored: Value = client.request(get(&path)).await.expect("found");
    stored["spec"] = json!({"clusterGUID": "g"});
    replace(&client, &path, &stored).await;
    followed.ready().await;
    remove(&client, &path).await;
    assert_eq!(
        followed.closed("ClusterInformation does not exist").await,
        NotReady::NoClusterInformation
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn the_gate_closes_when_blocks_are_no_longer_served() {
    let (plane, store) = cluster().await;
    let mut followed = Followed::new(&store, None);
    followed.ready().await;
    assert!(
        followed.view.cache.completeness().vmis
            && followed.view.cache.completeness().pods == Trust::Full
    );
    // The VM instance kind may be missing, but then VM instances are no evidence.
    plane.undefine("virtualmachineinstances.kubevirt.io").await;
    followed
        .until(|view| !view.cache.completeness().vmis && view.gate().is_ok())
        .await
        .expect("in sync");
    assert!(followed.view.cache.completeness().vms);
    plane.undefine("ipamblocks.crd.projectcalico.org").await;
    followed.closed("blocks (not served)").await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn names_a_kind_that_rbac_forbids() {
    let (plane, _) = cluster().await;
    let client = plane.client().await;
    let meta = |kind: &str| {
        json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind,
        "metadata": {"name": "all-but-pods"}})
    };
    let mut role = meta("ClusterRole");
    role["rules"] = json!([
        {"apiGroups": ["crd.projectcalico.org", "kubevirt.io"], "resources": ["*"],
            "verbs": ["get", "list", "watch"]},
        {"apiGroups": [""], "resources": ["nodes", "namespaces"], "verbs": ["get", "list",
            "watch"]},
    ]);
    let role = create(
        &client,
        "/apis/rbac.authorization.k8s.io/v1/clusterroles",
        &role,
    )
    .await;
    let mut binding = meta("ClusterRoleBinding");
    binding["roleRef"] = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole",
        "name": "all-but-pods"});
    binding["subjects"] =
        json!([{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "nobody"}]);
    create(
        &client,
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
        &binding,
    )
    .await;
    let connection = Connection::new(plane.access_as("nobody"))
        .await
        .expect("a client");
    let mut followed = Followed::new(&KubeStore::new(connection, ApiGroup::V1), None);
    followed
        .until(|v| v.gate().is_err_and(|e| e.to_string().contains("pods (403")))
        .await
        .expect("in sync");
    let why = followed.view.gate().expect_err("closed").to_string();
    assert!(
        why.contains("cannot list resource \"pods\"")
            || why.contains("cannot watch resource \"pods\""),
        "{why}"
    );
    assert_eq!(followed.view.cache.completeness().pods, Trust::Nothing);
    let mut allowed = role;
    allowed["rules"][1]["resources"] = json!(["nodes", "namespaces", "pods"]);
    replace(
        &client,
        "/apis/rbac.authorization.k8s.io/v1/clusterroles/all-but-pods",
        &allowed,
    )
    .await;
    followed.ready().await;
    assert_eq!(followed.view.cache.completeness().pods, Trust::Full);
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_replaced_datastore_invalidates_the_cached_state() {
    let (mut plane, store) = cluster().await;
    // Raises the revision above that of a newly created store.
    let client = plane.client().await;
    for n in 0..400 {
        let name = format!("h{n}");
        create(
            &client,
            &format!("{V1}/ipamhandles"),
            &object("IPAMHandle", &name, json!({"handleID": name, "block": {}})),
        )
        .await;
    }
    create(
        &client,
        &format!("{V1}/ipamblocks"),
        &object("IPAMBlock", "10-0-0-0-30", block()),
    )
    .await;
    let mut followed = Followed::new(&store, None);
    followed.ready().await;
    plane.replace_etcd().await;
    let error = followed.until(|_| false).await.expect_err("invalidated");
    assert!(error.0.contains("has decreased"), "{error}");
    assert_eq!(
        followed.follower.drain(&mut |_| {}),
        Err(error),
        "later calls fail, too"
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn a_changed_api_group_invalidates_the_cached_state() {
    let (plane, store) = cluster().await;
    let mut followed = Followed::new(&store, Some(Duration::from_millis(500)));
    followed.ready().await;
    // While both API groups are served, the old one still stores the objects.
    plane.define("tests/data/crds/v3.yaml", |_| {}).await;
    let client = plane.client().await;
    let crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let list: Value = client.request(get(crds)).await.expect("listed");
    for crd in list["items"].as_array().expect("a list") {
        if crd["spec"]["group"] == "crd.projectcalico.org" {
            plane
                .undefine(crd["metadata"]["name"].as_str().expect("a name"))
                .await;
        }
    }
    // The gate closes first, and no update follows the invalidation. One drain may deliver both.
    let error = followed.until(|_| false).await.expect_err("invalidated");
    assert!(error.0.contains("projectcalico.org/v3"), "{error}");
    let closed = Err(NotReady::OtherGroup(ApiGroup::V3));
    assert_eq!(followed.view.gate(), closed);
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn only_a_not_found_response_proves_absence() {
    let (plane, store) = cluster().await;
    let client = plane.client().await;
    create_namespace(&client, "ns").await;
    let container = json!({"name": "c", "image": "i"});
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "ns"},
        "spec": {"nodeName": "n", "containers": [container]},
    });
    create(&client, "/api/v1/namespaces/ns/pods", &pod).await;
    create(
        &client,
        "/api/v1/nodes",
        &json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}}),
    )
    .await;
    let connection = store.connection();
    let result = |lookup: Lookup<CoreObject>| match lookup {
        Lookup::Seen(_) => "seen",
        Lookup::Absent => "absent",
        Lookup::Unsure => "unsure",
    };
    plane.undefine("virtualmachines.kubevirt.io").await;
    for (watched, namespace, name, want) in [
        (ResourceKind::Pod, "ns", "p", "seen"),
        (ResourceKind::Pod, "ns", "q", "absent"),
        (ResourceKind::Pod, "nowhere", "p", "absent"),
        (ResourceKind::Node, "", "n", "seen"),
        (ResourceKind::Node, "", "m", "absent"),
        (ResourceKind::Vmi, "ns", "v", "absent"),
        // Attributes of allocations may contain any text: an invalid name must never lead to a
        // request for another object.
        (ResourceKind::Pod, "ns", "../../nodes/n", "unsure"),
        (ResourceKind::Pod, "", "p", "unsure"),
        (ResourceKind::Pod, "ns", "", "unsure"),
        (ResourceKind::Node, "", "", "unsure"),
        (ResourceKind::Node, "ns", "n", "unsure"),
    ] {
        assert_eq!(
            result(lookup(connection, watched, namespace, name).await),
            want,
            "{watched} {namespace}/{name}"
        );
    }
    let gone = || async {
        if result(lookup(connection, ResourceKind::Vm, "ns", "v").await) == "unsure" {
            Ok(())
        } else {
            Err("still served")
        }
    };
    let done = gone
        .retry(
            ConstantBuilder::default()
                .with_delay(Duration::from_millis(200))
                .with_max_times(100),
        )
        .await;
    assert_eq!(done, Ok(()), "a kind that is not served is no evidence");
    let nobody = Connection::new(plane.access_as("nobody"))
        .await
        .expect("a client");
    assert_eq!(
        result(lookup(&nobody, ResourceKind::Pod, "ns", "q").await),
        "unsure",
        "a refused request is no evidence"
    );
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn watches_the_kube_controllers_configuration() {
    let (plane, store) = cluster().await;
    let client = plane.client().await;
    let mut followed = Followed::new(&store, None);
    followed.ready().await;
    assert_eq!(followed.view.settings(), None);
    let path = format!("{V1}/kubecontrollersconfigurations");
    let spec = json!({"controllers": {"node": {"leakGracePeriod": "7m0s"}}});
    create(
        &client,
        &path,
        &object("KubeControllersConfiguration", "default", spec),
    )
    .await;
    let grace = |view: &View| {
        view.settings()
            .and_then(|s| s.leak_grace)
            .map(|g| g.num_minutes())
    };
    followed
        .until(|view| grace(view) == Some(7))
        .await
        .expect("in sync");
    remove(&client, &format!("{path}/default")).await;
    followed
        .until(|view| view.settings().is_none())
        .await
        .expect("in sync");
}
