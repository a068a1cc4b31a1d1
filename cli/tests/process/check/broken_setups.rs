//! Broken nodes, other plugins, missing pools and pools that namespaces name: what `check` and
//! `room` find, and that it is gone once their advice is followed.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::shell::{NOW, dump, name, run};
use crate::support::simulated::prefix_lengths;
use crate::support::wording::wording;

const LONG_AGO: &str = "2026-01-01T00:00:00Z";
/// Nine and ten minutes before [`NOW`].
const JOINING: &str = "2026-11-29T20:26:20Z";
const JOINED: &str = "2026-11-29T20:25:20Z";
const IPIP: &str = "projectcalico.org/IPv4IPIPTunnelAddr";

fn created(at: &str) -> Value {
    json!({"metadata": {"creationTimestamp": at}})
}

fn with_annotation(key: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {key: value}}})
}

fn machine(ip: &str, ready: &str) -> Value {
    json!({"metadata": {"creationTimestamp": LONG_AGO}, "status": {
        "addresses": [{"type": "InternalIP", "address": ip}],
        "conditions": [{"type": "Ready", "status": ready}]}})
}

/// Returns what a command prints to a pipe.
fn output(cluster: &Cluster, command: &[&str]) -> String {
    let file = dump(&cluster.0);
    let further = ["--from", name(&file), "--now", NOW, "--complete", "Pod"];
    run(&[command, &further].concat()).0
}

/// Returns the commands of kubectl that `check` prints.
fn kubectl(cluster: &Cluster) -> Vec<String> {
    let text = output(cluster, &["check"]);
    let lines = text
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("kubectl "));
    lines.map(Into::into).collect()
}

fn without(mut cluster: Cluster, kind: &str, name: &str) -> Cluster {
    let before = cluster.0.len();
    cluster
        .0
        .retain(|o| o["kind"] != kind || o["metadata"]["name"] != name);
    assert_eq!(cluster.0.len(), before - 1, "{kind} {name}");
    cluster
}

/// Returns a cluster with IP in IP, whose node `a` has its tunnel address and a pod.
fn overlay() -> Cluster {
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    let web = json!({"namespace": "ns", "pod": "web", "node": "a"});
    Cluster::new("v3.30.0")
        .pool("p", "10.0.0.0/24")
        .with(json!({"spec": {"ipipMode": "Always"}}))
        .node("a")
        .with(machine("192.0.2.1", "True"))
        .with(with_annotation(IPIP, "10.0.0.0"))
        .block("10.0.0.0/29", "a", &[tunnel, web])
        .pod("web", "a", "10.0.0.1")
        .with(created(LONG_AGO))
}

const RESTART_ON_B: &str = "delete pod -A -l 'k8s-app in (calico-node,canal,calico-node-windows)' --field-selector spec.nodeName=b";

#[test]
fn a_node_without_its_tunnel_address_is_a_problem_once_it_has_joined() {
    let wording = wording!();
    let cluster = overlay().node("b").with(machine("192.0.2.2", "True"));
    cluster.clone().with(created(JOINING)).finds(0, &[]);
    cluster
        .clone()
        .with(machine("192.0.2.2", "False"))
        .finds(0, &[]);
    let joined = cluster.with(created(JOINED));
    joined.finds(2, &["tunnel-missing Node/b"]).worded(&wording);
    assert_eq!(kubectl(&joined), [RESTART_ON_B]);
    let tunnel = json!({"node": "b", "type": "ipipTunnelAddress"});
    // A Node that was registered again has lost only its annotation.
    let lost = joined
        .clone()
        .block("10.0.0.8/29", "b", std::slice::from_ref(&tunnel));
    lost.finds(2, &["tunnel-missing Node/b"]);
    let restarted = joined.with(with_annotation(IPIP, "10.0.0.8"));
    restarted.block("10.0.0.8/29", "b", &[tunnel]).finds(0, &[]);
}

#[test]
fn wireguard_needs_an_address_only_where_another_node_has_one() {
    let wording = wording!();
    let key = with_annotation("projectcalico.org/WireguardPublicKey", "key");
    let host_encryption = Cluster::new("v3.30.0")
        .pool("p", "10.0.0.0/24")
        .node("a")
        .with(machine("192.0.2.1", "True"))
        .with(key.clone())
        .node("b")
        .with(machine("192.0.2.2", "True"))
        .with(key);
    host_encryption.finds(0, &[]);
    let tunnel = json!({"node": "b", "type": "wireguardTunnelAddress"});
    let address = with_annotation("projectcalico.org/IPv4WireguardInterfaceAddr", "10.0.0.0");
    let cluster = host_encryption
        .with(address)
        .block("10.0.0.0/29", "b", &[tunnel]);
    cluster
        .finds(2, &["tunnel-missing Node/a"])
        .worded(&wording);
}

#[test]
fn a_dead_node_is_no_problem_unless_a_new_one_has_its_address() {
    let wording = wording!();
    let dead = overlay().change("Node", machine("192.0.2.1", "Unknown"));
    let not_ready = "node-not-ready Node/a";
    dead.finds(0, &[not_ready]).worded(&wording);
    let replaced = dead.node("b").with(machine("192.0.2.1", "True"));
    let found = replaced.finds(2, &["tunnel-missing Node/b", not_ready]);
    found.worded(&wording);
    wording.add_field(&found[..1], "advice");
    assert_eq!(kubectl(&replaced), ["delete node a", RESTART_ON_B]);
}

#[test]
fn of_two_pods_with_one_address_only_the_stranger_is_restarted() {
    for stranger in ["alien", "zealot"] {
        let shared = overlay().pod(stranger, "a", "10.0.0.1");
        shared.finds(2, &["used-twice IP/10.0.0.1"]);
        assert_eq!(kubectl(&shared), [format!("delete pod -n ns {stranger}")]);
        without(shared, "Pod", stranger).finds(0, &[]);
    }
    let on_the_tunnel = overlay().pod("alien", "a", "10.0.0.0");
    assert_eq!(kubectl(&on_the_tunnel), ["delete pod -n ns alien"]);
    let tunnel_on_the_pod = overlay().node("b").with(with_annotation(IPIP, "10.0.0.1"));
    assert_eq!(kubectl(&tunnel_on_the_pod), [RESTART_ON_B]);
}

#[test]
fn a_restart_is_not_advised_where_it_changes_nothing() {
    let wording = wording!();
    let shared = overlay().pod("alien", "a", "10.0.0.1");
    for more in [
        annotated("ipAddrsNoIpam", r#"["10.0.0.1"]"#),
        with_annotation("kubernetes.io/config.mirror", "m"),
    ] {
        let cluster = shared.clone().with(more);
        assert_eq!(kubectl(&cluster), [""; 0]);
        wording.add_field(&cluster.finds(2, &["used-twice IP/10.0.0.1"]), "advice");
    }
}

#[test]
fn a_pod_of_another_plugin_is_restarted_only_after_calico_serves_its_node() {
    let foreign = |at| overlay().pod("alien", "a", "172.31.0.2").with(created(at));
    let outside = "outside-pools IP/172.31.0.2";
    let early = foreign("2025-12-31T00:00:00Z");
    early.finds(2, &[outside]);
    assert!(!output(&early, &["check"]).contains("/etc/cni/net.d"));
    assert_eq!(kubectl(&early), ["delete pod -n ns alien"]);

    let found = foreign(JOINED).finds(2, &[outside, "other-plugin Node/a"]);
    for finding in found.iter() {
        let advice = text(&finding["advice"]);
        let order = [
            "#pods-of-another-plugin",
            "/etc/cni/net.d",
            "kubectl delete",
        ]
        .map(|part| advice.find(part));
        assert!(order[0].is_some() && order.is_sorted(), "{advice}");
    }
    // The blocks of a deleted pool show that its addresses are Calico's.
    let deleted = overlay().used("172.31.0.0/29", "a", 1);
    let deleted = deleted.change("Pod", created("2025-12-31T00:00:00Z"));
    deleted.finds(2, &["outside-pools IP/172.31.0.0"]);
}

#[test]
fn another_plugin_for_all_pods_is_a_problem_if_calico_routes() {
    let policy_only = Cluster::new("v3.30.0")
        .pool("p", "10.0.0.0/24")
        .node("a")
        .pod("alien", "a", "172.31.0.2");
    policy_only.finds(0, &["other-ipam"]);
    let bgp = json!({"spec": {"clusterType": "k8s,bgp,kdd"}});
    let tunnel = json!({"node": "a", "type": "ipipTunnelAddress"});
    let tunnelled = (policy_only.clone())
        .change("IPPool", json!({"spec": {"ipipMode": "Always"}}))
        .change("Node", with_annotation(IPIP, "10.0.0.0"))
        .block("10.0.0.0/29", "a", &[tunnel]);
    let routed = policy_only
        .change("ClusterInformation", bgp)
        .used("10.0.0.0/29", "a", 0);
    // Only the tunnel shows that calico-node runs on the node.
    for (cluster, restarts) in [
        (&routed, vec![]),
        (&tunnelled, vec!["delete pod -n ns alien"]),
    ] {
        cluster.finds(2, &["other-ipam", "other-plugin Node/a"]);
        assert_eq!(kubectl(cluster), restarts);
        assert!(output(cluster, &["check"]).contains("#pods-of-another-plugin"));
    }
    let intended = routed.change("IPPool", json!({"spec": {"disabled": true}}));
    intended.finds(0, &["other-ipam"]);
}

#[test]
fn calico_with_host_local_is_not_another_plugin() {
    let cluster = Cluster::new("v3.30.0")
        .pool("p", "10.0.0.0/24")
        .with(json!({"spec": {"ipipMode": "Always"}}))
        .node("a")
        .with(json!({"spec": {"podCIDR": "10.244.0.0/24", "podCIDRs": ["10.244.0.0/24"]}}))
        .with(with_annotation(IPIP, "10.244.0.1"))
        .used("10.0.0.0/29", "a", 0)
        .pod("web", "a", "10.244.0.5");
    cluster.finds(0, &["other-ipam"]);
}

#[test]
fn a_family_in_use_without_a_pool_is_a_problem_that_no_restart_mends() {
    let deleted = without(overlay(), "IPPool", "p").pool("six", "fd00::/120");
    let (items, _, status) = deleted.run(&["check", "--kind", "no-pool"]);
    assert_eq!((text(&items[0]["object"]), status), ("IPFamily/IPv4", 2));
    let advice = output(&deleted, &["check"]);
    assert!(advice.contains("simulate --add-pool"), "{advice}");
    assert!(!advice.contains("delete pod"), "{advice}");
    deleted
        .pool("again", "10.0.0.0/24")
        .with(json!({"spec": {"ipipMode": "Always"}}))
        .finds(0, &[]);
}

#[test]
fn a_node_that_lives_on_borrowed_addresses_is_told_to_add_a_pool() {
    let wording = wording!();
    let borrowed = json!({"namespace": "ns", "pod": "guest", "node": "b"});
    let cluster = Cluster::new("v3.30.0")
        .pool("p", "10.0.0.0/29")
        .node("a")
        .with(json!({"status": {"allocatable": {"pods": "2"}}}))
        .node("b")
        .with(json!({"status": {"allocatable": {"pods": "2"}}}))
        .block("10.0.0.0/29", "a", &[borrowed])
        .pod("guest", "b", "10.0.0.0");
    let found = cluster.finds(0, &["node-borrows Node/b"]);
    found.worded(&wording);
    assert!(
        text(&found[0]["advice"]).contains("--add-pool"),
        "{found:?}"
    );
    assert!(output(&cluster, &["room"]).contains("--add-pool"));
    let followed = cluster.pool("q", "10.1.0.0/24");
    followed.finds(0, &[]);
    assert!(!output(&followed, &["room"]).contains("--add-pool"));
}

/// Returns a cluster whose pods have filled pool `small`, and in which pool `large` has room.
fn filled() -> Cluster {
    let cluster = Cluster::new("v3.30.0").pool("small", "10.0.0.0/29");
    let cluster = cluster.pool("large", "10.1.0.0/24").node("a");
    cluster.used("10.0.0.0/29", "a", 8)
}

#[test]
fn a_full_pool_is_a_problem_of_the_namespaces_that_name_it() {
    let wording = wording!();
    filled().finds(0, &[]);
    let small = annotated("ipv4pools", r#"["small"]"#);
    let by_itself = filled().change("Namespace", small.clone());
    let by_others = filled().core("Namespace", "team").with(small);
    for (cluster, namespace) in [(by_itself, "ns"), (by_others, "team")] {
        let finding = format!("namespace-without-room Namespace/{namespace}");
        let found = cluster.finds(2, &[&finding]);
        found.worded(&wording);
        let advice = text(&found[0]["advice"]);
        assert!(
            advice.contains("cni.projectcalico.org/ipv4pools"),
            "{advice}"
        );
        for filter in [["-n", namespace], ["--pool", "small"], ["--node", "a"]] {
            assert_eq!(
                cluster.run(&[&["check"], &filter[..]].concat()).2,
                2,
                "{filter:?}"
            );
        }
        assert_eq!(cluster.run(&["room"]).2, 2);
        wording.add(&output(&cluster, &["room"]));
    }
    let followed = filled().change("Namespace", annotated("ipv4pools", r#"["small", "large"]"#));
    followed.finds(0, &[]);
    assert_eq!(followed.run(&["room"]).2, 0);
}

#[test]
fn a_namespace_needs_room_only_where_it_has_pods() {
    let wording = wording!();
    let confined = Cluster::new("v3.30.0")
        .strict()
        .change("Namespace", annotated("ipv4pools", r#"["10.0.0.0/29"]"#))
        .pool("small", "10.0.0.0/29")
        .pool("large", "10.1.0.0/24")
        .node("a")
        .node("b")
        .used("10.0.0.0/29", "a", 2)
        .core("Namespace", "unused")
        .with(annotated("ipv4pools", r#"["deleted"]"#));
    confined.finds(0, &[]);
    confined
        .waiting("spread", "b")
        .finds(2, &["namespace-without-room Namespace/ns"])
        .worded(&wording);
}

#[test]
fn the_advised_pool_is_large_enough_for_the_waiting_pods_and_is_given_once() {
    let wording = wording!();
    let mut cluster = without(filled(), "IPPool", "large").node("b");
    for n in 0..20 {
        cluster = cluster.waiting(&format!("w{n}"), "a");
    }
    for command in ["check", "room"] {
        let text = output(&cluster, &[command]);
        assert!(prefix_lengths(&text).contains(&26), "{text}");
        wording.add(&text);
        assert_eq!(text.matches("--add-pool").count(), 1, "{text}");
    }
}

fn locked(cluster: Cluster) -> Cluster {
    cluster.change(
        "ClusterInformation",
        json!({"spec": {"datastoreReady": false}}),
    )
}

#[test]
fn the_last_line_of_check_names_a_lock_and_waiting_pods() {
    let wording = wording!();
    let waits = |at| overlay().waiting("next", "a").with(created(at));
    for (cluster, refers_to_doctor) in [
        (waits(NOW), false),
        (waits(JOINED), true),
        (locked(overlay()), true),
        (locked(waits(JOINED)), true),
    ] {
        cluster.finds(0, &[]);
        let text = output(&cluster, &["check"]);
        let last = text.lines().last().expect("a line");
        assert_eq!(last.contains("ipamctl doctor"), refers_to_doctor, "{text}");
        wording.add(last);
    }
}

#[test]
fn room_gives_no_all_clear_under_a_lock_or_for_fewer_addresses_than_pods_wait_for() {
    let wording = wording!();
    let one_free = Cluster::new("v3.30.0").pool("p", "10.0.0.0/29").node("a");
    let one_free = one_free.used("10.0.0.0/29", "a", 7).waiting("first", "a");
    // Only the first of these clusters gets the all-clear.
    for cluster in [
        one_free.clone(),
        one_free.clone().waiting("second", "a"),
        locked(one_free),
    ] {
        wording.add(&output(&cluster, &["room"]));
        assert_eq!(cluster.run(&["room"]).2, 0);
    }
}

/// Returns a cluster in which pod `heir` uses the address of a pod that is gone.
fn taken_over() -> Cluster {
    without(overlay(), "Pod", "web").pod("heir", "a", "10.0.0.1")
}

#[track_caller]
fn adopts_before_the_restart(text: &str) {
    let order = ["ipamctl adopt", "kubectl delete pod -n ns heir"].map(|part| text.find(part));
    assert!(order[0].is_some() && order[0] < order[1], "{text}");
}

#[test]
fn check_advises_adoption_before_any_restart() {
    let restored = taken_over().pod("late", "a", "10.0.0.2");
    adopts_before_the_restart(&output(&restored, &["check"]));
}

#[test]
fn the_user_of_the_address_of_another_is_named_with_a_remedy() {
    let restored = taken_over().pod("late", "a", "10.0.0.2");
    for command in [&["explain", "10.0.0.1"][..], &["show", "--ip", "10.0.0.1"]] {
        let text = output(&taken_over(), command);
        assert!(text.contains("pod ns/heir"), "{text}");
        assert!(text.contains("kubectl delete pod -n ns heir"), "{text}");
        assert!(!text.contains("ipamctl adopt"), "{text}");
        adopts_before_the_restart(&output(&restored, command));
        assert!(!output(&overlay(), command).contains("kubectl"));
    }
}

#[test]
fn the_old_address_of_a_pod_whose_network_was_removed_is_not_unprotected() {
    let in_state = |state: Value| {
        overlay()
            .pod("late", "a", "10.0.0.2")
            .with(annotated("podIP", ""))
            .with(json!({"status": {"containerStatuses": [{"name": "c", "state": state}]}}))
    };
    let ended = in_state(json!({"terminated": {}}));
    // A restore may have rolled the annotation back.
    let running = in_state(json!({"running": {}}));
    for command in ["doctor", "check", "show"] {
        let text = output(&ended, &[command]);
        assert!(
            !text.is_empty() && !text.contains("ipamctl adopt"),
            "{text}"
        );
        let text = output(&running, &[command]);
        assert!(text.contains("ipamctl adopt"), "{text}");
    }
}

#[test]
fn a_second_pool_with_the_same_namespace_selector_gives_room() {
    let wording = wording!();
    let selector = json!({"spec": {"namespaceSelector": "has(team)"}});
    let full = Cluster::new("v3.32.0")
        .change("Namespace", json!({"metadata": {"labels": {"team": "x"}}}))
        .core("Namespace", "other")
        .pool("p", "10.0.0.0/29")
        .with(selector.clone())
        .node("a")
        .used("10.0.0.0/29", "a", 8);
    assert_eq!(full.run(&["room"]).2, 2);
    let followed = full.pool("q", "10.1.0.0/28").with(selector);
    let text = output(&followed, &["room"]);
    assert_eq!(followed.run(&["room"]).2, 0, "{text}");
    assert!(!text.contains("ipamctl explain"), "{text}");
    wording.add(&text);
}
