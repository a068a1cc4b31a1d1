//! Pods of other plugins whose addresses lie in a pool, beside pods that Calico serves.

use ipam_diagnosis::Target;

use super::*;

const OWN: &str = "10.0.0.200 h";

fn on(node: &str, mut pod: Value) -> Value {
    pod["spec"]["nodeName"] = node.into();
    pod
}

/// Returns the node `b`, which has nothing but its pod CIDR.
fn bare_node() -> Value {
    let mut node = node("b");
    node["spec"]["podCIDR"] = "10.0.0.16/28".into();
    node
}

/// Returns a cluster in which Calico's IPAM serves a pod on node `a`.
fn mixed(objects: impl IntoIterator<Item = Value>) -> Cluster {
    let cluster = Cluster::new(objects.into_iter().chain([pod("own", &["10.0.0.200"])]));
    cluster.allocate("10.0.0.200", "own", "h");
    cluster
}

fn unprotected(report: &Report) -> Vec<String> {
    let cases = report.addresses.iter().map(|row| &row.case);
    let cases = cases.filter(|case| case.is_unprotected());
    cases.map(|case| case.ip.to_string()).collect()
}

#[test]
fn a_pod_on_a_node_without_calico_is_refused_until_its_address_is_reserved() {
    let alien = on("b", pod("alien", &["10.0.0.17"]));
    let cluster = mixed([bare_node(), alien, pod("web", &["10.0.0.1"])]);
    let report = cluster.adopt();
    assert_eq!(
        lines(&report),
        ["10.0.0.1 Adopted", "10.0.0.17 foreign-node: "]
    );
    assert_eq!(unprotected(&report), ["10.0.0.1"]);
    assert_eq!(cluster.held(), ["10.0.0.1 adopted.uid-web", OWN]);
    let cases = Vec::from_iter(report.addresses.iter().map(|row| row.case.clone()));
    let steps = ipam_diagnosis::steps_without_restart(&cases);
    assert_eq!(
        Vec::from_iter(steps.iter().map(|step| step.clause(&Target::default()))),
        [
            "reserve 10.0.0.17. This command only checks the range and prints the steps. Creating \
             the reservation protects the addresses of pods that bypass IPAM. Restarting those \
             pods would not help. Command: `ipamctl simulate --reserve 10.0.0.17/32`"
        ]
    );
    cluster.lab.reserve("r", &["10.0.0.17"]);
    assert_eq!(lines(&cluster.adopt()), ["10.0.0.17 Changed"]);
}

/// After a restore, the pod has no annotation and no block, and may well lie in the pod CIDR.
#[test]
fn any_sign_of_calico_on_the_node_lets_its_pods_be_adopted() {
    let web = || on("b", pod("web", &["10.0.0.17"]));
    let mut started = bare_node();
    started["metadata"]["annotations"]["projectcalico.org/IPv4Address"] = "192.0.2.2/24".into();
    let outside = on("b", pod("outside", &["10.0.0.33"]));
    let with_affinity = mixed([bare_node(), web()]);
    with_affinity.lab.node("b");
    let request = AssignIp::new(ip("10.0.0.65"), "b");
    block_on(with_affinity.lab.ipam.assign_ip(&request)).expect("assigned");
    let block = ipam_lab::cidr("10.0.0.64/29");
    with_affinity.lab.store.take::<BlockKind>(&block);
    for (sign, cluster) in [
        ("calico-node", mixed([started, web()])),
        (
            "tunnel",
            mixed([with_tunnel(bare_node(), "10.0.0.16"), web()]),
        ),
        (
            "pod outside of the pod CIDR",
            mixed([bare_node(), web(), outside]),
        ),
        ("no pod CIDR", mixed([node("b"), web()])),
        ("affinity", with_affinity),
    ] {
        cluster.adopt();
        let held = cluster.held();
        assert!(
            held.contains(&"10.0.0.17 adopted.uid-web".into()),
            "{sign}: {held:?}"
        );
    }
}

#[test]
fn a_pod_is_refused_if_only_multus_knows_its_address() {
    let alien = with_multus(pod("alien", &["10.0.0.1"]), "10.0.0.1");
    let current = with_sandbox(pod("current", &["10.0.0.2"]), "10.0.0.2/32", 'a');
    let cleared = with_sandbox(pod("cleared", &["10.0.0.3"]), "", 'b');
    let rolled_back = with_multus(pod("rolled-back", &["10.0.0.4"]), "192.0.2.4");
    let cluster = mixed([
        alien,
        with_multus(current, "10.0.0.2"),
        with_multus(cleared, "10.0.0.3"),
        rolled_back,
    ]);
    let report = cluster.adopt();
    let want = [
        "10.0.0.1 other-plugin: ",
        "10.0.0.2 Adopted",
        "10.0.0.3 Adopted",
        "10.0.0.4 Adopted",
    ];
    assert_eq!(lines(&report), want);
    assert_eq!(unprotected(&report), ["10.0.0.2", "10.0.0.3", "10.0.0.4"]);
}

#[test]
fn pods_of_other_plugins_give_their_node_no_claim_to_a_lost_block() {
    let of_multus = |name, ip| on("c", with_multus(pod(name, &[ip]), ip));
    let cluster = mixed([
        bare_node(),
        on("b", pod("b-1", &["10.0.0.16"])),
        on("b", pod("b-2", &["10.0.0.17"])),
        node("c"),
        of_multus("c-1", "10.0.0.18"),
        of_multus("c-2", "10.0.0.19"),
        pod("web", &["10.0.0.20"]),
    ]);
    let report = cluster.adopt();
    let owners = Vec::from_iter(report.blocks.iter().map(|block| &block.node));
    assert_eq!(owners, ["a"]);
    assert_eq!(cluster.held(), ["10.0.0.20 adopted.uid-web", OWN]);
    let block = cluster.lab.block("10.0.0.16/29").expect("restored");
    assert_eq!(block.unallocated, [5, 6, 7, 0, 1, 2, 3]);
}

#[test]
fn a_reservation_ends_the_case_of_a_pod_that_only_multus_knows() {
    let cluster = mixed([with_multus(pod("alien", &["10.0.0.1"]), "10.0.0.1")]);
    cluster.lab.reserve("r", &["10.0.0.1"]);
    assert_eq!(lines(&cluster.adopt()), ["10.0.0.1 Changed"]);
}

/// The operator's alarm takes its cases from `confirm`.
#[test]
fn the_annotation_of_calico_outweighs_a_label_that_was_rolled_back() {
    let mut rolled_back = bare_node();
    rolled_back["metadata"]["labels"]["projectcalico.org/node-network-during-migration"] =
        "flannel".into();
    let web = with_sandbox(pod("web", &["10.0.0.17"]), "10.0.0.17/32", 'a');
    let moved = with_sandbox(pod("moved", &["10.0.0.18"]), "192.0.2.1/32", 'b');
    let cluster = mixed([rolled_back, on("b", web), on("b", moved)]);
    let survey = cluster.survey();
    assert!(survey.cases.iter().all(Case::is_in_doubt));
    let of_finding = case_of_finding(&cluster.cache(), &cluster.scope(), ip("10.0.0.17"));
    assert_eq!(of_finding.expect("a case").obstacle, None);
    let alarm = block_on(confirm(
        &cluster.lab.store,
        &decoded(&cluster.objects),
        survey,
    ));
    let alarm = alarm.expect("readable").cases;
    let alarm = Vec::from_iter(alarm.iter().map(Case::is_unprotected));
    assert_eq!(alarm, [true, false]);
    let report = cluster.adopt();
    assert_eq!(
        lines(&report),
        ["10.0.0.17 Adopted", "10.0.0.18 foreign-node: "]
    );
    let owners = Vec::from_iter(report.blocks.iter().map(|block| &block.node));
    assert_eq!(owners, ["b"]);
}
