//! `release --empty-blocks`, and what `explain` says about such blocks.

use ipam_tests::control_plane::{create, get, remove};
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{on_dump, text};
use crate::support::fixtures::{config, of_pod, two_pools};
use crate::support::lab::{Lab, lab};
use crate::support::proxy::{hold, while_held};
use crate::support::shell::{name, session, words};

const RELEASE: &str = "release --empty-blocks --yes";
const CALICO: &str = "/apis/crd.projectcalico.org/v1";

/// Returns a cluster in which so many nodes own a block in the pool `new`.
fn with_nodes(count: usize) -> Cluster {
    let mut cluster = two_pools();
    for n in 1..count {
        let node = format!("w{n}");
        let cidr = format!("10.2.0.{}/29", 8 * n);
        cluster = cluster.node(&node).block(&cidr, &node, &[]);
    }
    cluster
}

/// Returns the CIDRs of the blocks or affinities in the pool `legacy`, in ascending order.
async fn in_legacy(lab: &Lab, resource: &str) -> Vec<String> {
    let client = lab.plane.client().await;
    let request = get(&format!("{CALICO}/{resource}"));
    let list: Value = client.request(request).await.expect("listed");
    let items = list["items"].as_array().expect("a list").iter();
    let cidrs = items.map(|item| text(&item["spec"]["cidr"]).to_owned());
    let mut cidrs = Vec::from_iter(cidrs.filter(|cidr| cidr.starts_with("10.1.")));
    cidrs.sort_by_key(|cidr| cidr.parse::<ipnet::IpNet>().expect("a CIDR"));
    cidrs
}

/// Returns the sorted messages of the events of `ipamctl`.
async fn events(lab: &Lab) -> Vec<String> {
    let request = get("/api/v1/events?fieldSelector=reason%3DReleasedByUser");
    let client = lab.plane.client().await;
    let list: Value = client.request(request).await.expect("listed");
    let items = list["items"].as_array().expect("a list").iter();
    let mut messages = Vec::from_iter(items.map(|item| text(&item["message"]).to_owned()));
    messages.sort();
    messages
}

/// Returns a cluster whose deleted nodes are named after the state of their blocks.
fn with_every_case() -> Cluster {
    let cooling = json!({"spec": {"attributes": [{"releasedAt": "2999-01-01T00:00:00Z"}]}});
    let claimed = |time: &str| json!({"spec": {"affinityClaimTime": time}});
    with_nodes(10)
        .block("10.1.0.0/29", "free", &[])
        .with(claimed("2020-01-01T00:00:00Z"))
        .block("10.1.0.8/29", "leaky", &[])
        .block("10.1.0.16/29", "leaky", &[of_pod("gone", "leaky")])
        .block("10.1.0.24/29", "busy", &[])
        .block("10.1.0.32/29", "busy", &[of_pod("web", "busy")])
        .pod("web", "busy", "10.1.0.32")
        .block("10.1.0.40/29", "reported", &[])
        .pod("bare", "a", "10.1.0.47")
        .block("10.1.0.48/29", "excluded", &[])
        .block("10.1.0.56/29", "young", &[])
        .with(claimed("2999-01-01T00:00:00Z"))
        .block("10.1.0.64/29", "alias", &[])
        .block("10.1.0.72/29", "alias", &[of_pod("starting", "alias")])
        .waiting("starting", "a")
        .block("10.1.0.80/29", "cooling", &[json!({})])
        .with(cooling)
        .block("10.1.0.88/29", "damaged", &[])
        .calico(
            "BlockAffinity",
            "damaged-10-9-0-0-29",
            json!({"cidr": "10.9.0.0/29", "node": "damaged", "state": "confirmed", "deleted": "?"}),
        )
        .block("10.1.0.96/29", "a", &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn only_blocks_that_nothing_keeps_are_released() {
    let lab = lab(with_every_case()).await;
    let file = config("optOut: {nodes: [excluded]}");
    let command = |options: &str| {
        let command = format!("release --empty-blocks --config {} {options}", name(&file));
        words(&lab.session(&[command.trim_end()]))
    };
    let before = in_legacy(&lab, "ipamblocks").await;
    for (options, want) in [
        ("", "Add --yes to confirm"),
        ("--dry-run", "Dry run: 2 would be released"),
        (
            "--dry-run -o json",
            r#""object": "ipamblock/10-1-0-0-29", "result": "would-release""#,
        ),
    ] {
        let text = command(options);
        assert!(text.contains(want), "{text}");
    }
    assert_eq!(in_legacy(&lab, "ipamblocks").await, before);

    let text = command("--yes");
    assert_eq!(before[..2], ["10.1.0.0/29", "10.1.0.8/29"]);
    assert_eq!(in_legacy(&lab, "ipamblocks").await, before[2..], "{text}");
    assert_eq!(in_legacy(&lab, "blockaffinities").await, before[2..]);
    for want in [
        "10-1-0-24-29 refused busy an address of the node is or may be in use",
        "10-1-0-40-29 refused reported a pod or node uses an address",
        "10-1-0-48-29 refused excluded the node, or one of its blocks or addresses, is excluded",
        "10-1-0-56-29 refused young the block was just claimed",
        "10-1-0-64-29 refused alias the plugin may know an existing node",
        "10-1-0-80-29 refused cooling a released address",
        "10-1-0-88-29 refused damaged an object that cannot be decoded",
        "Released: 2. Kept: 7.",
        "[exit status 2]",
    ] {
        assert!(text.contains(want), "{want}: {text}");
    }
    let released = "alice released 1 empty block with ipamctl";
    assert_eq!(
        events(&lab).await,
        [
            format!("{released}: 10-1-0-0-29 (free)"),
            format!("{released}: 10-1-0-8-29 (leaky)"),
        ]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn nothing_is_released_in_a_mass_departure_or_without_pods() {
    let cluster = with_nodes(2)
        .block("10.1.0.0/29", "x", &[of_pod("gone", "x")])
        .block("10.1.0.8/29", "y", &[]);
    let lab = lab(cluster).await;
    let client = lab.plane.client().await;
    let refuses = async |why: &str| {
        let text = words(&lab.session(&[RELEASE]));
        assert!(text.contains(why), "{text}");
        assert!(text.contains("[exit status 2]"), "{text}");
        let blocks = in_legacy(&lab, "ipamblocks").await;
        assert_eq!(blocks, ["10.1.0.0/29", "10.1.0.8/29"]);
    };
    remove(&client, "/api/v1/nodes/w1").await;
    refuses("one of 3 that are missing").await;
    let node = json!({"metadata": {"name": "w1"}});
    create(&client, "/api/v1/nodes", &node).await;

    let pods = "/api/v1/namespaces/ns/pods";
    remove(&client, &format!("{pods}/p-10.2.0.0?gracePeriodSeconds=0")).await;
    refuses("not all pods are known").await;
    let pod = json!({"metadata": {"name": "p"},
        "spec": {"containers": [{"name": "c", "image": "i"}]}});
    create(&client, pods, &pod).await;

    let text = lab.session(&["release --yes 10.1.0.0", RELEASE, RELEASE]);
    assert_eq!(in_legacy(&lab, "ipamblocks").await, [""; 0], "{text}");
    assert!(text.contains("Found no empty block"), "{text}");
    assert_eq!(text.matches("[exit status 0]").count(), 3, "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn a_node_that_returns_and_a_block_that_changes_are_kept() {
    let cluster = with_nodes(3)
        .block("10.1.0.0/29", "returns", &[])
        .block("10.1.0.8/29", "changes", &[])
        .block("10.1.0.16/29", "gone", &[]);
    let lab = lab(cluster).await;
    let change = async {
        let node = json!({"metadata": {"name": "returns"}});
        create(&lab.plane.client().await, "/api/v1/nodes", &node).await;
        let written = json!({"spec": {"sequenceNumber": 77}});
        lab.patch(&format!("{CALICO}/ipamblocks/10-1-0-8-29"), written)
            .await;
    };
    let release = |kubeconfig: &str| session(&[RELEASE], &["--kubeconfig", kubeconfig], None);
    let second_read = hold("/api/v1/nodes/returns", 0);
    let text = words(&while_held(&lab, second_read, release, change).await);
    for resource in ["ipamblocks", "blockaffinities"] {
        let left = in_legacy(&lab, resource).await;
        assert_eq!(left, ["10.1.0.0/29", "10.1.0.8/29"], "{text}");
    }
    assert!(text.contains("returns the node has returned"), "{text}");
    assert!(text.contains("has changed in the meantime"), "{text}");
}

#[test]
fn explain_says_what_keeps_an_empty_block_or_how_to_release_it() {
    let cluster = with_every_case();
    for (node, want) in [
        (
            "free",
            "1 block is empty; if no operator releases empty blocks, release them manually: \
             `ipamctl release --empty-blocks`",
        ),
        ("reported", "10.1.0.40/29, because a pod or node uses"),
        ("cooling", "10.1.0.80/29, because a released address"),
    ] {
        let (out, err) = on_dump(&cluster, &["explain", node]);
        assert!(words(&out).contains(want), "{out}{err}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn marked_affinities_of_deleted_nodes_are_deleted_unless_their_range_is_in_use() {
    let mut cluster = with_nodes(10).pod("old", "a", "10.1.0.17");
    for (node, start, state) in [
        ("marked", 0, "pendingDeletion"),
        ("claims", 8, "pending"),
        ("lost", 16, "pendingDeletion"),
        ("a", 24, "pendingDeletion"),
    ] {
        let cidr = format!("10.1.0.{start}/29");
        let spec = json!({"cidr": cidr, "node": node, "state": state, "deleted": "false"});
        cluster = cluster.calico("BlockAffinity", &format!("{node}-10-1-0-{start}-29"), spec);
    }
    let lab = lab(cluster).await;
    let text = words(&lab.session(&[RELEASE]));
    assert_eq!(
        in_legacy(&lab, "blockaffinities").await,
        ["10.1.0.8/29", "10.1.0.16/29", "10.1.0.24/29"],
        "{text}"
    );
    for want in [
        "blockaffinity/marked-10-1-0-0-29 released",
        "blockaffinity/lost-10-1-0-16-29 refused",
        "[exit status 2]",
    ] {
        assert!(text.contains(want), "{want}: {text}");
    }
}
