//! The one block of a Windows node, in every command that counts addresses.

use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::simulated::listed;
use crate::support::wording::wording;

/// Returns a pool of 32 blocks, and a Windows node without a block.
fn empty() -> Cluster {
    let windows = json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}});
    let cluster = Cluster::new("v3.32.0").strict().pool("p", "10.0.0.0/24");
    cluster.node("w").with(windows)
}

fn full() -> Cluster {
    empty().used("10.0.0.0/29", "w", 8)
}

/// Returns the row of the node, and the exit status.
fn room(cluster: &Cluster) -> (Value, i32) {
    let (mut rows, _, status) = cluster.run(&["room"]);
    (rows.remove(0), status)
}

#[test]
fn the_room_ends_with_the_first_block() {
    let wording = wording!();
    let (row, status) = room(&full());
    assert_eq!(
        json!([row["room"], row["blockLimit"], status]),
        json!([0, 1, 2])
    );
    wording.add(text(&row["reason"]));
    // The node keeps four addresses of its block.
    let beside = empty().node("linux").used("10.0.0.0/29", "linux", 1);
    assert_eq!(room(&beside).0["room"], 4);
    let (shown, ..) = full().run(&["show", "--node", "w"]);
    assert_eq!(shown[0]["limit"], 1);
    let found = full().run(&["check", "--kind", "node-without-room"]).0;
    assert!(
        text(&found[0]["advice"]).contains("#ipamnodeslowonroom"),
        "{found:?}"
    );
}

#[test]
fn a_second_block_shows_that_the_node_is_not_limited() {
    let (row, _) = room(&full().used("10.0.0.8/29", "w", 8));
    assert_eq!(json!([row["room"], row["blockLimit"]]), json!([18 * 4, 20]));
}

#[test]
fn the_remedy_is_a_larger_block_and_neither_a_limit_nor_a_further_pool() {
    let wording = wording!();
    let small = full().change("IPPool", json!({"spec": {"cidr": "10.0.0.0/29"}}));
    for cluster in [full(), small] {
        let cluster = cluster.waiting("next", "w");
        let (stuck, _, status) = cluster.run(&["stuck"]);
        assert_eq!(status, 2);
        for advised in [&stuck[0], &room(&cluster).0] {
            let remedy = text(&advised["remedy"]);
            assert!(
                remedy.contains("runbooks.md#ipamnodeslowonroom"),
                "{remedy}"
            );
            assert!(!remedy.contains("--max-blocks-per-host"), "{remedy}");
        }
        let raised = json!({"spec": {"maxBlocksPerHost": 50}});
        let large = json!({"cidr": "10.1.0.0/24", "blockSize": 25});
        let added = cluster
            .change("IPAMConfig", raised)
            .calico("IPPool", "large", large);
        assert_eq!(room(&added).0["room"], 0);
        let excluded = json!({"spec": {"nodeSelector": "kubernetes.io/os != 'windows'"}});
        let followed = added.change("IPPool", excluded);
        assert_eq!(room(&followed).0["room"], 124);
        followed.waits(0, "waits-unexplained").worded(&wording);
    }
}

#[test]
fn a_simulated_node_serves_the_pods_of_one_block() {
    let command =
        "simulate --add-nodes 1 --pods-per-node 10 --node-labels kubernetes.io/os=windows";
    let (list, status) = listed(Some(&full()), command);
    assert_eq!(
        list["summary"]["after"]["podsWithoutAddress"], 6,
        "{list:#}"
    );
    assert_eq!(status, 2);
}

#[test]
fn a_drain_has_room_for_one_block_of_the_other_pool() {
    let cluster = full().pool("new", "10.1.0.0/24");
    let (list, _) = listed(Some(&cluster), "drain p --skip-templates --complete Pod");
    assert_eq!(
        list["summary"]["room"]["pods"],
        json!({"new": 4}),
        "{list:#}"
    );
}
