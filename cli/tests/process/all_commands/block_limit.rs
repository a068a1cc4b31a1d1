//! Only the blocks that a request may use count towards the limit of a node, in both programs.

use ipam::Family;
use ipam::model::ConfigKind;
use ipam_inspect::block_limit::nodes_at_limit;
use ipam_tests::dumps::load;
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::Examined as _;

/// Returns a cluster with a limit of two blocks, whose node has one in each of two pools.
fn two_pools(red: Value, blue: Value) -> Cluster {
    Cluster::new("v3.32.1")
        .strict()
        .change("IPAMConfig", json!({"spec": {"maxBlocksPerHost": 2}}))
        .core("Namespace", "red")
        .labelled("team", "red")
        .core("Namespace", "blue")
        .labelled("team", "blue")
        .pool("red", "10.0.0.0/24")
        .spec(red)
        .pool("blue", "10.1.0.0/24")
        .spec(blue)
        .node("a")
        .used("10.0.0.0/29", "a", 1)
        .used("10.1.0.0/29", "a", 1)
}

/// Returns how many nodes the operator sees at the limit.
fn at_limit(cluster: &Cluster) -> usize {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": cluster.0});
    let mut session = load(&[&list.to_string()]).expect("loads");
    session.fast_forward(ipam_tests::lab::start());
    let view = &session.operator.view;
    let store = &session.dump.store;
    let config = store.rows::<ConfigKind>().remove(0).value;
    let namespaces = &view.named_pools.namespace_labels;
    nodes_at_limit(&view.cache, &store.rows(), namespaces, &config, Family::V4).len()
}

#[test]
fn the_limit_counts_the_blocks_of_the_pools_that_select_the_node_and_the_namespace() {
    let team = |name| json!({"namespaceSelector": format!("team == '{name}'")});
    for (red, blue, claimable, nodes) in [
        (json!({}), json!({}), 0, 1),
        (team("red"), team("blue"), 1, 0),
        (team("red"), team("red"), 0, 1),
        (json!({}), json!({"nodeSelector": "has(gpu)"}), 1, 0),
    ] {
        let case = format!("{red} {blue}");
        let cluster = two_pools(red, blue);
        let (items, _, _) = cluster.run(&["show", "--node", "a"]);
        assert_eq!(items[0]["claimableV4"], claimable, "{case}");
        assert_eq!(at_limit(&cluster), nodes, "{case}");
    }
}
