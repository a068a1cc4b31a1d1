//! What each command reads of a cluster, and that a narrow read answers as the whole cluster does.

use std::collections::BTreeSet;
use std::process::{Child, Stdio};
use std::time::Duration;

use http::Method;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::ControlPlane;
use ipam_tests::lab::cluster::{Cluster, annotated};
use ipam_tests::proxy::{Proxy, Spoil};
use serde_json::{Value, json};

use crate::support::lab::Lab;
use crate::support::roles::lister;
use crate::support::shell::{NOTE, NOW, dump, golden, ipamctl, name, result};

/// Commands that a narrow read answers: pods with both families, a tunnel, a stopped VM, and of
/// [`more`] a borrowed address, blocks that fit no pool, and nodes without leaks.
const NARROW: [&str; 20] = [
    "show --ip 10.48.7.0",
    "show --ip 10.48.46.135",
    "show --ip 10.48.7.15",
    "show --ip 10.70.0.0",
    "show --node plain",
    "show --node full",
    "show --node empty",
    "explain 10.48.7.0",
    "explain fd00:10:48::e80",
    "explain 10.48.46.135",
    "explain 10.48.7.15",
    "explain 10.60.0.1",
    "explain 10.61.0.0",
    "explain shop/web-02",
    "explain web-02",
    "explain handle/k8s-pod-network.0000000000000000000000000000000000000000000000000000000000abc003",
    "explain vm:vms/vm-alive",
    "explain plain",
    "explain node/full",
    "explain ns/waits",
];

/// Commands that need the whole cluster.
const WHOLE: [&str; 16] = [
    // Leaked, cooling, free, in no block, and reported only by a pod of another node.
    "show --ip 10.48.7.10",
    "show --ip 10.48.7.16",
    "show --ip 10.48.50.9",
    "show --ip 192.0.2.1",
    "show --ip 10.60.0.16",
    "explain 10.60.0.16",
    // In use twice, so that the remedy depends on all other addresses.
    "explain 10.60.0.56",
    "explain shared",
    // In use, with a leak of the same pod, handle or node.
    "explain shop/db-1",
    "explain 10.48.46.142",
    "explain node-a",
    "show --node node-a",
    "explain k8s-pod-network.dead0000",
    "explain nobody",
    // The pods of these nodes do not show which addresses a pod gets.
    "show --node chooser",
    "show --node virtual",
];

/// Commands that list some kinds.
const LISTS: [&str; 11] = [
    "show",
    "show --blocks",
    "show --no-pods",
    "show --no-pods --blocks",
    "show --borrowed",
    "show --configuration",
    "top nodes",
    "top pools -n shop",
    "stuck",
    "room",
    "diff examples/leaky-cluster.yaml",
];

fn of_pod(pod: &str, node: &str) -> Value {
    json!({"namespace": "ns", "pod": pod, "node": node})
}

fn more() -> Cluster {
    let other_size = json!({"cidr": "10.61.0.0/24", "blockSize": 26});
    Cluster(Vec::new())
        .core("Namespace", "ns")
        .pool("more", "10.60.0.0/16")
        .calico("IPPool", "other-size", other_size)
        .node("plain")
        .node("full")
        .node("empty")
        .node("odd")
        .pod("own", "plain", "10.60.0.0")
        .pod("guest", "odd", "10.60.0.1")
        .block(
            "10.60.0.0/29",
            "plain",
            &[of_pod("own", "plain"), of_pod("guest", "odd")],
        )
        .used("10.60.0.8/29", "full", 8)
        .waiting("waits", "full")
        .block("10.60.0.16/29", "odd", &[of_pod("gone", "odd")])
        .pod("squatter", "node-b", "10.60.0.16")
        .used("10.61.0.0/29", "odd", 1)
        .used("10.70.0.0/29", "odd", 1)
        .node("shared")
        .pod("first", "shared", "10.60.0.56")
        .pod("twin", "shared", "10.60.0.56")
        .block("10.60.0.56/29", "shared", &[of_pod("first", "shared")])
        .node("chooser")
        .pod("picky", "chooser", "10.60.0.24")
        .with(annotated("ipFamilies", r#"["IPv4"]"#))
        .block("10.60.0.24/29", "chooser", &[of_pod("picky", "chooser")])
        .node("virtual")
        .with(json!({"metadata": {"labels": {"type": "virtual-kubelet"}}}))
}

async fn add(plane: &ControlPlane, cluster: Cluster) {
    let file = dump(&cluster.0);
    let fit = |object: &mut Value| match object["kind"].as_str() {
        Some("Pod") => object["spec"]["containers"] = json!([{"name": "c", "image": "i"}]),
        Some("Node" | "Namespace") => {}
        kind => {
            if kind == Some("BlockAffinity") && plane.group == ApiGroup::V3 {
                object["spec"]["deleted"] = false.into();
            }
            object["apiVersion"] = plane.group.api_version().into();
        }
    };
    plane.fill_with(name(&file), fit).await;
}

fn start(kubeconfig: &str, command: &str) -> Child {
    let mut args: Vec<&str> = command.split_whitespace().collect();
    args.extend(["--kubeconfig", kubeconfig]);
    if !command.starts_with("diff") {
        args.extend(["--now", NOW]);
    }
    let mut call = ipamctl(&args);
    let child = call.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    child.expect("runs")
}

/// Returns the output and exit status of a command, and whether its read was narrow.
fn end(child: Child) -> (String, Option<i32>, bool) {
    let (out, err, code) = result(&child.wait_with_output().expect("ends"));
    assert!(code != Some(1) || err.contains("named nobody"), "{err}");
    (out, code, err.contains(NOTE))
}

fn answer(kubeconfig: &str, command: &str) -> (String, Option<i32>, bool) {
    end(start(kubeconfig, command))
}

/// The commands run side by side, because a full read waits to confirm new leaks.
fn agrees_with_the_full_read(kubeconfig: &str, commands: &[&str], is_narrow: bool) {
    let started = Vec::from_iter(commands.iter().map(|command| {
        let is_data = command.contains("--node");
        let command = format!("{command}{}", if is_data { " -o json" } else { "" });
        let both = ["", "--full"].map(|flag| start(kubeconfig, &format!("{command} {flag}")));
        (command, both)
    }));
    for (command, both) in started {
        let [(out, code, was_narrow), full] = both.map(end);
        assert_eq!(was_narrow, is_narrow, "{command}");
        assert!(
            !is_narrow || !out.contains("pod or node reports the address\n"),
            "{out}"
        );
        // A narrow read lists no Events, and says so.
        let out = out.replace(
            ". No Events were read, so the cause is unknown",
            ", and no Event reports a failed sandbox",
        );
        assert_eq!(
            (out.replace(" (only some were read)", ""), code, false),
            full,
            "{command}"
        );
    }
}

/// Returns the requests of the narrow reads, and the kinds that the other commands read.
fn requests(proxy: &Proxy, commands: &[&str]) -> String {
    let kubeconfig = proxy.access().kubeconfig.expect("a file");
    let mut text = String::new();
    for command in commands {
        answer(kubeconfig.to_str().expect("text"), command);
        let mut seen = proxy.seen();
        assert!(
            !seen.iter().any(|r| r.contains("resourceVersion")),
            "{seen:?}"
        );
        if LISTS.contains(command) {
            let lists = seen.iter().filter_map(|request| request.split_once('?'));
            let kinds = lists.filter_map(|(path, _)| path.rsplit('/').next());
            seen = vec![Vec::from_iter(BTreeSet::from_iter(kinds)).join(", ")];
        }
        seen.sort();
        text += &format!("$ ipamctl {command}\n{}\n\n", seen.join("\n"));
    }
    text
}

/// The room of a node with pods needs no pods of other nodes, and is the same as among all nodes.
fn room_of_one_node_agrees(proxy: &Proxy) {
    let kubeconfig = proxy.access().kubeconfig.expect("a file");
    let rows = |command: &str| {
        let (out, ..) = answer(kubeconfig.to_str().expect("text"), command);
        let list: Value = serde_json::from_str(&out).expect("JSON");
        let is_whole = |r: &String| r.contains("/v1/pods?") && !r.contains("nodeName");
        let reads_all_pods = proxy.seen().iter().any(is_whole);
        let mut items = list["items"].as_array().expect("a list").clone();
        // A remedy serves all nodes that are shown, and only a whole read knows the leaks.
        items.iter_mut().for_each(|row| drop(row["remedy"].take()));
        (items, reads_all_pods)
    };
    let (all, _) = rows("room -n ns -o json");
    for (node, reads_all_pods) in [("full", false), ("node-a", false), ("empty", true)] {
        let own = Vec::from_iter(all.iter().filter(|row| row["node"] == node).cloned());
        assert!(!own.is_empty(), "{node}");
        let alone = rows(&format!("room -n ns -o json --node {node}"));
        assert_eq!(alone, (own, reads_all_pods), "{node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn narrow_and_full_reads_agree() {
    let lab = Lab::new(ApiGroup::V1).await;
    add(&lab.plane, more()).await;
    agrees_with_the_full_read(&lab.kubeconfig, &NARROW, true);
    agrees_with_the_full_read(&lab.kubeconfig, &WHOLE, false);
    let (out, ..) = answer(&lab.kubeconfig, "explain 10.60.0.56");
    assert!(out.contains("ns/first"), "{out}");
    // Pool `other-size` can assign an address in use, which rules out every restart.
    assert!(out.contains("runbooks.md#restarting-pods"), "{out}");
    assert!(!out.contains("kubectl delete"), "{out}");
    let (out, ..) = answer(&lab.kubeconfig, "show --ip 10.60.0.16");
    assert!(out.starts_with("IP 10.60.0.16 is in use"), "{out}");
    let (out, ..) = answer(&lab.kubeconfig, "explain k8s-pod-network.dead0000");
    assert!(out.contains("according to the IPAMHandle object"), "{out}");

    let lister = lister(&lab.plane).await;
    for command in [
        "show --ip 10.48.7.0",
        "show --node plain",
        "explain 10.48.7.0",
        "explain k8s-pod-network.dead0000",
    ] {
        assert_eq!(
            answer(&lister, command),
            answer(&lab.kubeconfig, command),
            "{command}"
        );
    }
}

/// A script does not read the note on what a narrow read has left out.
async fn scripts_get_everything(lab: &Lab) {
    let elsewhere = Cluster(Vec::new())
        .pod("far-twin", "odd", "10.60.0.8")
        .waiting("wants-it", "odd")
        .with(annotated("ipAddrs", r#"["10.60.0.8"]"#))
        .block("10.60.0.32/29", "odd", &[of_pod("p-10.60.0.9", "odd")]);
    add(&lab.plane, elsewhere).await;
    let (out, ..) = answer(&lab.kubeconfig, "explain 10.60.0.8 -o json");
    let list: Value = serde_json::from_str(&out).expect("JSON");
    assert_eq!(list["items"][0]["waitingPods"], json!(["ns/wants-it"]));
    assert!(list["reportedBy"].to_string().contains("far-twin"), "{out}");
    let (out, ..) = answer(&lab.kubeconfig, "explain ns/p-10.60.0.8 -o yaml");
    assert!(out.contains("pod ns/far-twin reports the address"), "{out}");
    let (out, ..) = answer(&lab.kubeconfig, "explain ns/p-10.60.0.9 -o name");
    assert_eq!(out, "ip/10.60.0.9\nip/10.60.0.32\n");
}

/// The pod of an address appears between the list of pods and the second read.
async fn an_address_that_turns_out_to_be_in_use_is_not_free(lab: &Lab) {
    let block = Cluster(Vec::new()).block("10.60.0.40/29", "odd", &[of_pod("late", "odd")]);
    add(&lab.plane, block).await;
    let proxy = Proxy::start(lab.plane.client().await).await;
    let kubeconfig = proxy.access().kubeconfig.expect("a file");
    proxy.spoil(Method::GET, "/pods/late", Spoil::LandLate);
    let mut child = start(
        kubeconfig.to_str().expect("text"),
        "show --ip 10.60.0.40 --full",
    );
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    while !proxy.done() && child.try_wait().expect("a status").is_none() {
        ticks.tick().await;
    }
    let pod = Cluster(Vec::new()).pod("late", "odd", "10.60.0.40");
    add(&lab.plane, pod).await;
    // This cuts the connection, so that the request is repeated.
    proxy.disturb(None);
    let (out, ..) = end(child);
    assert!(out.starts_with("IP 10.60.0.40 is in use"), "{out}");
}

/// A second read may take seconds, and other leaks do not change the answer.
async fn only_a_leak_that_is_shown_needs_a_second_look(lab: &Lab) {
    let proxy = Proxy::start(lab.plane.client().await).await;
    let kubeconfig = proxy.access().kubeconfig.expect("a file");
    for (command, looks) in [
        ("show --ip 10.48.50.9", false),
        ("explain 10.48.7.0 --full", false),
        ("show --ip 10.48.7.10 --full", true),
    ] {
        answer(kubeconfig.to_str().expect("text"), command);
        let seen = proxy.seen();
        let is_of_leak = |request: &String| request.ends_with("/pods/lost");
        assert_eq!(seen.iter().any(is_of_leak), looks, "{command}: {seen:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn full_reads_for_one_subject() {
    let lab = Lab::new(ApiGroup::V1).await;
    let gone = Cluster(Vec::new()).block("10.60.0.48/29", "odd", &[of_pod("lost", "odd")]);
    add(&lab.plane, more()).await;
    add(&lab.plane, gone).await;
    an_address_that_turns_out_to_be_in_use_is_not_free(&lab).await;
    only_a_leak_that_is_shown_needs_a_second_look(&lab).await;
    scripts_get_everything(&lab).await;
}

/// With v1, the requests for v3 are abandoned, and need not reach the server.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn requests_do_not_depend_on_the_size_of_the_cluster() {
    let lab = Lab::new(ApiGroup::V3).await;
    add(&lab.plane, more()).await;
    agrees_with_the_full_read(&lab.kubeconfig, &["explain 10.48.7.0"], true);
    let proxy = Proxy::start(lab.plane.client().await).await;
    let before = requests(&proxy, &NARROW);
    let grown = (1..=20).fold(Cluster(Vec::new()), |cluster, n| {
        let node = format!("further-{n}");
        cluster
            .node(&node)
            .used(&format!("10.60.{n}.0/29"), &node, 4)
    });
    add(&lab.plane, grown).await;
    let after = requests(&proxy, &NARROW);
    for (before, after) in before.split("\n\n").zip(after.split("\n\n")) {
        assert_eq!(before, after);
    }
    room_of_one_node_agrees(&proxy);
    golden("live/requests.txt", after + &requests(&proxy, &LISTS));
}
