//! A dump leaves out a change that was under way, and keeps what the change does not concern.

use ipam_objects::facts::TUNNELS;

use super::*;

/// Asserts that one finding of `first` is not confirmed, and that the dump shows only the real
/// problems. Returns the addresses in use of the dump.
async fn in_use_after(first: &World, later: &World) -> Vec<String> {
    let at_first = |_: &str| first.clone();
    let afterwards = |_| later.clone();
    let outcome = Changing::new(&at_first, &afterwards).dumped().await;
    assert_eq!(outcome.problems, PLANTED);
    assert_eq!(outcome.changed, 1);
    outcome.in_use
}

fn of_pod(name: &str) -> Value {
    json!({"namespace": "ns", "pod": name, "node": "n"})
}

#[tokio::test(start_paused = true)]
async fn nothing_is_left_out_of_a_quiet_cluster() {
    let server = Changing::new(&|_| World::new(), &|_| World::new());
    assert_eq!(server.dumped().await.changed, 0);
}

#[tokio::test(start_paused = true)]
async fn an_address_that_changes_hands_stays_only_if_its_new_pod_reports_it() {
    for (reported, want) in [
        ("10.0.0.4", ["10.0.0.0", "10.0.0.4"].as_slice()),
        ("", &["10.0.0.0"]),
    ] {
        let later = World::new().owners(&[of_pod("new")]);
        let later = later.pod("new", "Pending", reported);
        let first = later.clone().pod("old", "Running", "10.0.0.4");
        assert_eq!(in_use_after(&first, &later).await, want);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_left_out_with_all_of_its_addresses() {
    let world = World::new().pod("p", "Running", "10.0.0.4");
    let world = world.edit("pods", "p", |pod| {
        pod["status"]["podIPs"] = json!([{"ip": "10.0.0.4"}, {"ip": "10.0.0.5"}]);
    });
    let first = world.clone().owners(&[of_pod("p")]);
    let later = world.owners(&[of_pod("p"), of_pod("p")]);
    assert_eq!(in_use_after(&first, &later).await, ["10.0.0.0"]);
}

/// The node `m` has its other tunnel address under a former name, so only its report keeps that.
#[tokio::test(start_paused = true)]
async fn a_tunnel_address_that_changes_hands_is_left_out_only_at_its_old_node() {
    let node =
        |name: &str, tunnels: Value| json!({"metadata": {"name": name, "annotations": tunnels}});
    let [ipip, vxlan, ..] = TUNNELS;
    let later = World::new()
        .with("nodes", node("n", json!({ ipip: "10.0.0.4" })))
        .with("nodes", node("m", json!({ vxlan: "10.0.0.5" })))
        .owners(&[
            json!({"node": "n", "type": "ipipTunnelAddress"}),
            json!({"node": "former", "type": "vxlanTunnelAddress"}),
        ]);
    let first = later.clone().edit("nodes", "m", |node| {
        node["metadata"]["annotations"][ipip] = "10.0.0.4".into();
    });
    let want = ["10.0.0.0", "10.0.0.4", "10.0.0.5"];
    assert_eq!(in_use_after(&first, &later).await, want);
}

#[tokio::test(start_paused = true)]
async fn a_handle_that_is_named_like_an_address_is_left_out_as_a_handle() {
    let first = World::new().handle("10.0.0.0", 0);
    assert_eq!(in_use_after(&first, &World::new()).await, ["10.0.0.0"]);
}
