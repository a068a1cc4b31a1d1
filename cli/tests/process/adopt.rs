//! `adopt`, and what other commands say about addresses that are in use without an allocation.

mod advice;

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::model::{AffinityKind, AffinitySelection, BlockKind, HandleKind};
use ipam::{AutoAssign, Freshness, HandleId, Ipam, SystemClock, Table, Use};
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, remove};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::lab::{Lab, PODS, add_pod, container};
use crate::support::shell::{answered, dump, name, run, session};

/// Returns a cluster after a restore: `web-1` has the address of a pod that is gone, `web-2` a free
/// one, and the block of node `b` is lost.
fn restored() -> Cluster {
    let gone = json!({"namespace": "ns", "pod": "gone", "node": "a"});
    let mut cluster = Cluster::new("v3.32.0")
        .pool("p", "10.0.0.0/24")
        .node("a")
        .node("b")
        .block("10.0.0.0/29", "a", &[gone]);
    for (pod, node, ip) in [
        ("web-1", "a", "10.0.0.0"),
        ("web-2", "a", "10.0.0.1"),
        ("web-3", "b", "10.0.0.8"),
        ("web-4", "a", "10.0.0.9"),
    ] {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web",
            "controller": true});
        let metadata = json!({"uid": format!("uid-{pod}"), "ownerReferences": [owner]});
        cluster = cluster
            .pod(pod, node, ip)
            .with(json!({ "metadata": metadata }));
    }
    cluster
}

#[test]
fn a_dry_run_on_a_dump_says_what_is_adopted_and_what_must_restart() {
    let file = dump(&restored().0);
    let found = session(&["adopt --dry-run"], &["--from", name(&file)], Some("100"));
    let want = "\
$ ipamctl adopt --dry-run
ADDRESS   RESULT       USED BY       NODE  REASON
10.0.0.0  refused      pod ns/web-1  a     it is allocated to pod ns/gone
10.0.0.1  would-adopt  pod ns/web-2  a     not allocated
10.0.0.8  would-adopt  pod ns/web-3  b     its block is lost
10.0.0.9  would-adopt  pod ns/web-4  a     its block is lost

Block 10.0.0.8/29 will be restored with its affinity.
Dry run: 3 would be adopted, and 1 refused. Nothing was changed.

After all other addresses are adopted, fix the refused addresses:
  Find out how to get a new address for pod ns/web-1:
      ipamctl doctor --from=DUMP
";
    assert!(found.starts_with(want), "{found}");
    assert!(found.contains("[exit status 2]"), "{found}");

    let (_, error, code) = run(&["adopt", "--yes", "--from", name(&file)]);
    assert!(
        error.contains("Add --dry-run") && code == Some(1),
        "{error}"
    );
}

#[test]
fn filters_select_addresses_but_never_a_part_of_a_lost_block() {
    let file = dump(&restored().0);
    for (filter, want, left_out) in [
        ("--node=b", &["web-3", "web-4"][..], 1),
        ("--kind=used-unallocated", &["web-2", "web-3", "web-4"], 0),
        ("--namespace=other", &[], 3),
    ] {
        let (json, _, code) = run(&[
            "adopt",
            "--dry-run",
            "-ojson",
            filter,
            "--from",
            name(&file),
        ]);
        let list: Value = serde_json::from_str(&json).expect("JSON");
        crate::support::schema::assert_described(&list);
        let items = list["items"].as_array().expect("a list").iter();
        let handles = Vec::from_iter(items.map(|item| text(&item["handle"])));
        let want = Vec::from_iter(want.iter().map(|pod| format!("adopted.uid-{pod}")));
        assert_eq!(handles, want, "{filter}");
        assert_eq!(
            (&list["summary"]["leftOut"], code),
            (&left_out.into(), Some(0))
        );
    }
}

#[test]
fn room_does_not_call_used_addresses_free() {
    let file = dump(&restored().0);
    let (found, _, _) = run(&["room", "--from", name(&file)]);
    let warning = "3 addresses are in use without an allocation (10.0.0.1, 10.0.0.8, 10.0.0.9)";
    assert!(
        found.contains(warning) && found.contains("`ipamctl adopt`"),
        "{found}"
    );
}

#[test]
fn doctor_says_first_to_adopt_and_then_what_to_restart() {
    let twin = restored().pod("twin", "a", "10.0.0.1");
    let locked = twin.clone().change(
        "ClusterInformation",
        json!({"spec": {"datastoreReady": false}}),
    );
    for (cluster, third) in [
        (twin, "kubectl delete pod -n ns web-2"),
        (locked, "kubectl get datastoremigrations"),
    ] {
        let (clusters, _, code) = cluster.run(&["doctor"]);
        let first = &clusters[0]["problems"][0];
        let steps = first["steps"].as_array().expect("a list").iter();
        let commands = Vec::from_iter(steps.map(|step| text(&step["command"])));
        let want = [
            "ipamctl adopt",
            r#"["10.0.0.1/32"]"#,
            third,
            "ipamctl doctor",
        ];
        assert_eq!((text(&first["kind"]), code), ("used-unallocated", 2));
        assert_eq!(commands.len(), want.len(), "{commands:?}");
        assert!(
            commands
                .iter()
                .zip(want)
                .all(|(got, want)| got.contains(want)),
            "{commands:?}"
        );
    }
}

/// A server on which pods get an address of each family, as from Calico's plugin.
struct Live {
    lab: Lab,
    ipam: Ipam<ipam_client::KubeStore, SystemClock>,
}

fn handle(pod: &str) -> String {
    format!("pods.{}", container(pod))
}

impl Live {
    async fn new(group: ApiGroup) -> Self {
        let lab = Lab::over(ControlPlane::start(group).await).await;
        let client = lab.plane.client().await;
        let version = group.api_version();
        let information = json!({"calicoVersion": "v3.32.0", "datastoreReady": true});
        for (kind, name, spec) in [
            ("ClusterInformation", "default", information),
            (
                "IPPool",
                "v4",
                json!({"cidr": "10.9.0.0/27", "blockSize": 29}),
            ),
            (
                "IPPool",
                "v6",
                json!({"cidr": "fd09::/123", "blockSize": 125}),
            ),
        ] {
            let path = format!("/apis/{version}/{}s", kind.to_lowercase());
            let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name},
                "spec": spec});
            create(&client, &path, &object).await;
        }
        for node in ["a", "b"] {
            create(
                &client,
                "/api/v1/nodes",
                &json!({"metadata": {"name": node}}),
            )
            .await;
        }
        let ipam = Ipam::new(lab.store.clone(), SystemClock);
        Self { lab, ipam }
    }

    async fn assign(&self, request: AutoAssign, owner: &[(&str, &str)]) -> Vec<IpAddr> {
        let owner = owner
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()));
        let request = request.attrs(owner.collect());
        let got = self.ipam.auto_assign(&request).await.expect("assigned");
        let families = [got.v4, got.v6].into_iter().flatten();
        families.flat_map(|f| f.ips).map(|net| net.addr()).collect()
    }

    async fn start_pod(&self, pod: &str, node: &str) -> Vec<IpAddr> {
        let request = AutoAssign::new(node, Use::Workload).v4(1).v6(1);
        let owner = [("namespace", "default"), ("pod", pod), ("node", node)];
        let ips = self.assign(request.handle(&handle(pod)), &owner).await;
        add_pod(&self.lab.plane, pod, node, &ips).await;
        ips
    }

    async fn start_tunnel(&self, node: &str) {
        let request = AutoAssign::new(node, Use::Tunnel).v4(1);
        let request = request.handle(&format!("vxlan-tunnel-addr-{node}"));
        let owner = [("node", node), ("type", "vxlanTunnelAddress")];
        let ips = self.assign(request, &owner).await;
        let annotations = json!({"projectcalico.org/IPv4VXLANTunnelAddr": ips[0]});
        let patch = json!({"metadata": {"annotations": annotations}});
        self.lab
            .patch(&format!("/api/v1/nodes/{node}"), patch)
            .await;
    }

    /// Describes all owners, handles and affinities.
    async fn state(&self) -> BTreeSet<String> {
        let store = &self.lab.store;
        let mut lines = BTreeSet::new();
        let blocks = Table::<BlockKind>::list(store, &(), Freshness::Latest).await;
        for row in blocks.expect("listed") {
            lines.insert(format!("block {} {:?}", row.key, row.value.affinity));
            for (ordinal, entry) in row.value.allocated() {
                let owner = ["node", "namespace", "pod", "type"].map(|key| entry.active.get(key));
                lines.insert(format!(
                    "{:?} {:?} {owner:?}",
                    row.key.ip(ordinal),
                    entry.handle
                ));
            }
        }
        let handles = Table::<HandleKind>::list(store, &(), Freshness::Latest).await;
        let handles = handles.expect("listed").into_iter();
        lines.extend(handles.map(|row| format!("{:?}", row.value)));
        let all = &AffinitySelection::All;
        let affinities = Table::<AffinityKind>::list(store, all, Freshness::Latest).await;
        let affinities = affinities.expect("listed").into_iter();
        lines.extend(affinities.map(|row| format!("{:?} {:?}", row.key, row.value)));
        lines
    }

    async fn delete_all(&self, plural: &str) {
        let path = format!("/apis/{}/{plural}", self.lab.plane.group.api_version());
        remove(&self.lab.plane.client().await, &path).await;
    }

    /// Runs a command, and requires a text in its output, and an exit status.
    #[track_caller]
    fn expect(&self, command: &str, part: &str, status: u8) -> String {
        let found = self.lab.session(&[command]);
        let fits = found.contains(part) && found.contains(&format!("[exit status {status}]"));
        assert!(fits, "{part}: {found}");
        found
    }
}

async fn restores_lost_blocks(group: ApiGroup) {
    let live = Live::new(group).await;
    live.start_tunnel("a").await;
    let first = live.start_pod("p1", "a").await;
    let second = live.start_pod("p2", "a").await;
    live.start_pod("p3", "b").await;
    live.expect("adopt", "Nothing to adopt.", 0);
    let before = live.state().await;

    live.delete_all("ipamblocks").await;
    let lost = live.state().await;
    let warning = "7 addresses are in use without an allocation";
    live.expect("repair --yes --force --wait 0s", warning, 0);
    live.expect("adopt --dry-run", "7 would be adopted", 0);
    live.expect("adopt", "unallocated  pod default/p1", 1);
    let screen = answered(&live.lab, "n");
    assert!(screen.contains("Adopt 7 addresses?"), "{screen}");
    assert_eq!(live.state().await, lost);
    let screen = answered(&live.lab, "y");
    assert!(screen.contains("Adopted: 7. Refused: 0."), "{screen}");
    assert_eq!(live.state().await, before);
    live.expect("adopt --yes", "Nothing to adopt.", 0);
    live.expect("check", "found 0 problems", 0);

    // The deletion of a sandbox frees its addresses, and no other pod gets those of a running one.
    let freed = live
        .ipam
        .release_by_handle(&HandleId::new(&handle("p1")))
        .await;
    assert_eq!(freed.expect("released").ips, first);
    let client = live.lab.plane.client().await;
    remove(&client, &format!("{PODS}/p1?gracePeriodSeconds=0")).await;
    let request = AutoAssign::new("a", Use::Workload).v4(32).v6(32);
    let all = live.assign(request, &[]).await;
    assert!(first.iter().all(|ip| all.contains(ip)), "{all:?}");
    assert!(second.iter().all(|ip| !all.contains(ip)), "{all:?}");

    // Nothing is left, and the datastore is locked.
    for plural in ["ipamblocks", "ipamhandles", "blockaffinities"] {
        live.delete_all(plural).await;
    }
    live.lab.session(&["lock"]);
    let found = live.expect("adopt --yes -o wide", "Adopted: 5. Refused: 0.", 0);
    assert_eq!(found.matches(" adopted.").count(), 4, "{found}");
    live.lab.session(&["unlock"]);
    live.expect("check", "found 0 problems", 0);
    remove(&client, &format!("{PODS}/p2?gracePeriodSeconds=0")).await;
    let all = Vec::from_iter(live.lab.allocated().await.iter().map(ToString::to_string));
    let (found, gone) = live
        .lab
        .released(&[&format!("release --yes {}", all.join(" "))])
        .await;
    assert_eq!(
        gone,
        Vec::from_iter(second.iter().map(ToString::to_string)),
        "{found}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn lost_blocks_are_restored_in_v1() {
    restores_lost_blocks(ApiGroup::V1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "run by tests/long/variants"]
async fn lost_blocks_are_restored_in_v3() {
    restores_lost_blocks(ApiGroup::V3).await;
}
