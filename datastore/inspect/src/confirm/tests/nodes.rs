//! Findings about nodes, pools and namespaces are dropped if their state was a passing one.

use ipam::audit::AnyFinding;

use super::*;
use crate::all_findings;
use crate::named_pools::NamedPools;

const LONG_AGO: &str = "2025-01-01T00:00:00Z";
const TUNNEL: &str = "projectcalico.org/IPv4IPIPTunnelAddr";

/// Returns the findings that only an [`AnyFinding`] can express, as `check` confirms them on a
/// cluster that changes from `first` to `later` after a time.
async fn confirmed(first: &World, later: &World, after: Duration) -> Vec<String> {
    let check = async |store: KubeStore| {
        let mut cache = Inventory::new();
        let sink = &mut |update: Update| update.apply(&mut cache);
        let read = ClusterRead::of(Kinds::ALL)
            .unpacked()
            .run(&store, sink)
            .await;
        let dump = read.expect("read");
        let snapshot = AuditSnapshot::read_once(&dump.store, Vec::new(), dump.missing).await;
        let snapshot = snapshot.expect("read");
        let named = NamedPools::of(&dump.requests);
        let calico = dump.capabilities();
        let hints = ipam::audit::AssignerHints::default();
        let mut found = all_findings(&snapshot, &cache, &named, &calico, &hints, None, now());
        found.retain(|finding| finding.kind.basic().is_none());
        let suspects = Suspects::of_any(found, &cache, &snapshot.pools, now());
        suspects
            .confirm(&store, Duration::ZERO)
            .await
            .expect("read again")
    };
    let at_first = |_: &str| first.clone();
    let afterwards = |time| if time < after { first } else { later }.clone();
    let (confirmed, _) = Changing::new(&at_first, &afterwards).serve(check).await;
    let name = |f: &AnyFinding| format!("{} {}", f.kind.name(), f.object.name);
    confirmed.all_findings.iter().map(name).collect()
}

/// Asserts that a finding is confirmed while the cluster stays as it is, and not after a change.
async fn ends_with(world: &World, finding: &str, changed: World) {
    assert_eq!(confirmed(world, world, Duration::ZERO).await, [finding]);
    let left = confirmed(world, &changed, Duration::ZERO).await;
    assert_eq!(left, [""; 0], "{finding}");
}

fn node(name: &str, ready: &str) -> Value {
    json!({"metadata": {"name": name, "creationTimestamp": LONG_AGO},
        "status": {"conditions": [{"type": "Ready", "status": ready}]}})
}

fn pool(name: &str, cidr: &str) -> Value {
    row(name, &json!({"cidr": cidr, "blockSize": 30}))
}

#[tokio::test(start_paused = true)]
async fn a_tunnel_address_gets_five_seconds_to_appear() {
    let with_address = |ip: &'static str| {
        move |node: &mut Value| node["metadata"]["annotations"][TUNNEL] = ip.into()
    };
    let world = World::new()
        .edit("ippools", "p", |pool| {
            pool["spec"]["ipipMode"] = "Always".into()
        })
        .edit("nodes", "n", with_address("10.0.0.100"))
        .with("nodes", node("late", "True"));
    let finding = "tunnel-missing late";
    ends_with(&world, finding, world.clone().without("nodes", "late")).await;
    ends_with(
        &world,
        finding,
        world.clone().with("nodes", node("late", "False")),
    )
    .await;
    let assigned = world
        .clone()
        .edit("nodes", "late", with_address("10.0.0.101"));
    assert_eq!(confirmed(&world, &assigned, SETTLED).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_comes_back_or_leaves_is_not_reported_as_not_ready() {
    let world = World::new().with("nodes", node("n", "Unknown"));
    let finding = "node-not-ready n";
    ends_with(
        &world,
        finding,
        world.clone().with("nodes", node("n", "True")),
    )
    .await;
    ends_with(&world, finding, world.clone().without("nodes", "n")).await;
}

#[tokio::test(start_paused = true)]
async fn a_pool_that_is_being_replaced_is_not_missing() {
    ends_with(
        &World::new().without("ippools", "p"),
        "no-pool IPv4",
        World::new(),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_address_of_a_pool_that_is_newer_than_its_list_is_not_that_of_another_plugin() {
    let world = World::new().pod("new", "Running", "10.9.0.1");
    let world = world.edit("pods", "new", |pod| {
        pod["metadata"]["creationTimestamp"] = NOW.into()
    });
    let with_pool = world.clone().with("ippools", pool("q", "10.9.0.0/24"));
    ends_with(&world, "other-plugin n", with_pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_namespace_has_room_again_once_an_address_of_its_pool_is_released() {
    let namespace = json!({"metadata": {"name": "ns",
        "annotations": {"cni.projectcalico.org/ipv4pools": "[\"p\"]"}}});
    let world = World::new()
        .with("ippools", pool("p", "10.0.0.0/30"))
        .without("pods", "stray")
        .with("namespaces", namespace)
        .block(0, &["stable", "b", "c", "d"]);
    let released = world.clone().block(0, &["stable", "b", "c"]);
    ends_with(&world, "namespace-without-room ns", released).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_no_longer_has_to_borrow_once_its_pool_has_grown() {
    let world = World::new()
        .with("ippools", pool("p", "10.0.0.0/29"))
        .without("pods", "stray")
        .with("nodes", node("m", "True"))
        .owners(&[json!({"namespace": "ns", "pod": "guest", "node": "m"})]);
    let grown = world.clone().with("ippools", pool("p", "10.0.0.0/24"));
    ends_with(&world, "node-borrows m", grown).await;
}
