//! Alarms and findings decide about an address as an adoption does.

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, ObjectName};
use ipam_objects::facts::pruned;

use super::*;

const IP: &str = "10.0.0.1";

/// Returns a pod whose sandbox has ended, and whose status still has the address.
fn without_sandbox(name: &str) -> Value {
    stopped(with_sandbox(pod(name, &[IP]), "", 'a'))
}

fn obstacles(cases: &[Case]) -> Vec<&'static str> {
    let name = |case: &Case| case.obstacle.map_or("none", Unadoptable::name);
    cases.iter().map(name).collect()
}

#[test]
fn every_second_read_finds_the_same_obstacle() {
    let mut of_vm = pod("vm", &[IP]);
    of_vm["metadata"]["ownerReferences"] = json!([{"kind": "VirtualMachineInstance"}]);
    let fixed = annotated(pod("fixed", &[IP]), "ipAddrs", r#"["10.0.0.1"]"#);
    for (pods, want) in [
        (vec![pod("web", &[IP])], &["none"][..]),
        (vec![without_sandbox("db")], &[]),
        (vec![without_sandbox("db"), pod("web", &[IP])], &["none"]),
        (vec![stopped(pod("crashed", &[IP]))], &["not-running"]),
        (vec![of_vm], &["virtual-machine"]),
        (vec![fixed], &["fixed-address"]),
    ] {
        let cluster = Cluster::new(pods);
        let store = &cluster.lab.store;
        let users = decoded(&cluster.objects);
        let planned = block_on(plan(store, &users, cluster.survey())).expect("readable");
        assert_eq!(obstacles(&planned.cases), want);
        let alarm = block_on(confirm(store, &users, cluster.survey())).expect("readable");
        assert_eq!(obstacles(&alarm.cases), want);
        let reviewed = block_on(review(store, &users, cluster.survey().cases));
        assert_eq!(obstacles(&reviewed.expect("readable")), want);
    }
}

/// Returns the findings of these kinds that are left if a review finds the pods `later`.
fn corrected(cluster: &Cluster, kinds: &[FindingKind], later: &[Value]) -> Vec<String> {
    let audited = case_of(&cluster.cache(), &cluster.scope(), ip(IP)).expect("a case");
    let finding = |kind: &FindingKind| {
        let object = ObjectName::of_address(ip(IP));
        let mut finding =
            AnyFinding::new(AnyFindingKind::Basic(*kind), object, "as audited".into());
        finding.pods = audited.pods();
        finding
    };
    let findings = Vec::from_iter(kinds.iter().map(finding));
    let missing = MissingKinds::default();
    let review = FindingReview::new(&findings, &cluster.cache(), missing, &cluster.scope());
    let reviewed = block_on(review.read(&cluster.lab.store, &decoded(later), &findings));
    let left = reviewed.expect("readable").correct(findings);
    let line = |finding: &AnyFinding| format!("{}: {}", finding.kind.name(), finding.message);
    left.iter().map(line).collect()
}

#[test]
fn only_a_pod_that_is_seen_without_a_sandbox_disproves_its_finding() {
    let unallocated = [FindingKind::UsedUnallocated];
    let alone = Cluster::new([without_sandbox("db")]);
    assert_eq!(corrected(&alone, &unallocated, &alone.objects), [""; 0]);
    assert_eq!(
        corrected(&alone, &unallocated, &[]),
        ["used-unallocated: used by pod ns/db, but not allocated"]
    );

    let twice = [FindingKind::UsedUnallocated, FindingKind::UsedTwice];
    let shared = Cluster::new([without_sandbox("db"), pod("web", &[IP])]);
    assert_eq!(
        corrected(&shared, &twice, &shared.objects),
        ["used-unallocated: used by pod ns/web, but not allocated"]
    );
    let doubled = Cluster::new([pod("db", &[IP]), pod("web", &[IP])]);
    assert_eq!(
        corrected(&doubled, &twice, &doubled.objects),
        ["used-unallocated: as audited", "used-twice: as audited"]
    );
    let tripled = Cluster::new([without_sandbox("old"), pod("db", &[IP]), pod("web", &[IP])]);
    assert_eq!(
        corrected(&tripled, &[FindingKind::UsedTwice], &tripled.objects),
        ["used-twice: used by pod ns/db and pod ns/web, but not allocated"]
    );
}

#[test]
fn an_address_stays_outside_the_pools_when_only_its_owner_is_left() {
    let cluster = Cluster::new([without_sandbox("db"), pod("web", &[IP])]);
    cluster.allocate(IP, "web", "h");
    let kinds = [FindingKind::UsedTwice, FindingKind::OutsidePools];
    assert_eq!(
        corrected(&cluster, &kinds, &cluster.objects),
        ["outside-pools: as audited"]
    );
}

#[test]
fn a_pod_of_another_plugin_needs_a_reservation_and_no_allocation() {
    let cluster = Cluster::new([with_multus(pod("alien", &[IP]), IP)]);
    assert_eq!(
        corrected(&cluster, &[FindingKind::UsedUnallocated], &cluster.objects),
        ["used-unreserved: used by pod ns/alien, which bypasses IPAM, but not reserved"]
    );
}

#[test]
fn the_finding_of_a_tunnel_is_not_reviewed() {
    let cluster = Cluster::new([with_tunnel(node("b"), IP)]);
    assert_eq!(
        corrected(&cluster, &[FindingKind::UsedUnallocated], &[node("b")]),
        ["used-unallocated: as audited"]
    );
}

#[test]
fn a_confirmed_case_replaces_that_of_the_cache() {
    let confirmed = Cluster::new([pod("web", &[IP])]).survey().cases;
    let reviewed = Reviewed::from_iter(confirmed.clone());
    assert_eq!(
        reviewed.case_or(ip(IP), || None).as_ref(),
        Some(&confirmed[0])
    );
}

/// From Kubernetes 1.36, the kubelet calls the new sandbox ready while the status still has the old
/// address. After a restore, the annotations and their allocation are the older ones instead.
#[test]
fn a_status_is_stale_if_the_annotated_address_is_not_older_than_the_end_of_the_containers() {
    let ended =
        |second: u32| json!({"terminated": {"finishedAt": format!("2026-01-01T10:00:{second}Z")}});
    let waiting = |last: Value| json!({"state": {"waiting": {}}, "lastState": last});
    let running = json!({"state": {"running": {}}, "lastState": ended(10)});
    for (owner, containers, want) in [
        ("web", json!([{"state": ended(29)}]), "stale-status"),
        ("web", json!([waiting(ended(30))]), "stale-status"),
        ("web", json!([{"state": ended(31)}]), "not-running"),
        (
            "web",
            json!([{"state": ended(10)}, waiting(ended(31))]),
            "not-running",
        ),
        ("web", json!([waiting(json!({}))]), "not-running"),
        ("web", json!([running]), "none"),
        ("other", json!([{"state": ended(29)}]), "not-running"),
    ] {
        let mut web = with_sandbox(pod("web", &[IP]), "10.0.0.2/32", 'b');
        web["status"]["containerStatuses"] = containers.clone();
        web["status"]["conditions"] =
            json!([{"type": "PodReadyToStartContainers", "status": "True"}]);
        // A dump keeps what decides this.
        for web in [pruned(&web), web] {
            let cluster = Cluster::new([web]);
            let attributes = [
                ("namespace", "ns"),
                ("pod", owner),
                ("node", "a"),
                ("timestamp", "2026-01-01 10:00:30.4 +0000 UTC"),
            ];
            let attributes = Attrs::from(attributes.map(|(key, value)| (key.into(), value.into())));
            let request = AssignIp::new(ip("10.0.0.2"), "a")
                .handle("h")
                .attrs(attributes);
            block_on(cluster.lab.ipam.assign_ip(&request)).expect("assigned");

            let users = decoded(&cluster.objects);
            let alarm = block_on(confirm(&cluster.lab.store, &users, cluster.survey()));
            let alarm = alarm.expect("readable").cases;
            assert_eq!(obstacles(&alarm[..1]), [want], "{containers}");
            let left = corrected(&cluster, &[FindingKind::UsedUnallocated], &cluster.objects);
            assert_eq!(left.is_empty(), want == "stale-status", "{containers}");
        }
    }
}
