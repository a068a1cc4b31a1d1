//! Follows the manual through an incident, and checks the effect of its commands.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use ipam::{AutoAssign, Ipam, Outcome, Release, SystemClock, Use};
use ipam_client::KubeStore;
use ipam_monitoring::rules::ALERTS;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::ControlPlane;

use super::values_file::{add_to_config, apply, edit, pause, write};
use super::{Shell, blocks, emergencies, repo, start_cluster};

pub(super) const OPERATIONS: &str = "docs/operations.md";
pub(super) const RUNBOOKS: &str = "docs/runbooks.md";

/// An address of the example whose pod does not exist.
const LEAKED: &str = "10.48.7.10";
/// The IPv4 address of the running pod `shop/web-00`, which the runbook uses as its example.
const IN_USE: &str = "10.48.46.128";

/// Returns the text below a heading of the second level.
pub(super) fn section(page: &str, heading: &str) -> String {
    let text = std::fs::read_to_string(repo(page)).expect("found");
    let found = text
        .split("\n## ")
        .find(|section| section.lines().next() == Some(heading));
    found
        .unwrap_or_else(|| panic!("{page} has no section {heading}"))
        .to_owned()
}

/// Returns the shell code blocks of a [`section`].
pub(super) fn blocks_below(page: &str, heading: &str) -> Vec<String> {
    blocks(&section(page, heading))
}

/// Runs a script that must succeed, and returns its standard output.
pub(super) fn output(shell: &Shell, script: &str) -> String {
    let done = shell.run(script);
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{script}\n{errors}");
    String::from_utf8(done.stdout).expect("text")
}

/// Returns the addresses of the example that an operator with the installed configuration releases.
fn released_by_operator(shell: &Shell) -> BTreeSet<String> {
    let script = r"
        kubectl -n ipam-operator get configmap ipam-operator -o jsonpath='{.data.config\.yaml}' > config.yaml
        ipam-operator run --config config.yaml --load examples/leaky-cluster.yaml --fast-forward --save after.yaml > /dev/null
        ipamctl diff examples/leaky-cluster.yaml after.yaml --no-headers";
    let changes = output(shell, script);
    let mut released = BTreeSet::new();
    for line in changes.lines() {
        if let [ip, "released", ..] = line.split_whitespace().collect::<Vec<_>>()[..] {
            released.insert(ip.to_owned());
        }
    }
    released
}

fn manifest(shell: &Shell) -> String {
    output(shell, "helm get manifest ipam-operator -n ipam-operator")
}

fn pause_ends_releases_and_changes_nothing_else(shell: &Shell) {
    write(shell, "config:\n  mode: enforce\n");
    output(shell, &format!("{} -f values.yaml", super::INSTALL));
    let installed = manifest(shell);
    let leaks = released_by_operator(shell);
    let nothing = BTreeSet::new();
    assert!(leaks.contains(LEAKED), "{leaks:?}");
    assert!(!leaks.contains(IN_USE), "{leaks:?}");

    add_to_config(shell, &pause());
    apply(shell);
    assert_eq!(released_by_operator(shell), nothing);
    // Image, permissions and the template of the pods are unchanged, so nothing restarts.
    assert_eq!(manifest(shell).replace("    paused: true\n", ""), installed);

    edit(shell, &pause(), "");
    apply(shell);
    assert_eq!(released_by_operator(shell), leaks);

    output(shell, "helm uninstall ipam-operator -n ipam-operator");
}

fn replicas(shell: &Shell) -> String {
    let script = "kubectl -n ipam-operator get deploy ipam-operator -o jsonpath='{.spec.replicas}'";
    output(shell, script)
}

#[test]
fn every_alert_runbook_has_meaning_impact_diagnosis_and_fix() {
    let labels = ["**Meaning.**", "**Impact.**", "**Diagnosis.**", "**Fix.**"];
    let text = std::fs::read_to_string(repo(RUNBOOKS)).expect("found");
    for alert in ALERTS {
        let mut sections = text.split("\n## ");
        let section = sections.find(|section| section.lines().next() == Some(alert.name));
        let paragraphs = section.expect("a runbook").split("\n\n");
        let first_words = paragraphs.filter_map(|paragraph| paragraph.split(' ').next());
        let found: Vec<_> = first_words.filter(|word| labels.contains(word)).collect();
        assert_eq!(found, labels, "{}", alert.name);
    }
}

async fn runbook_finds_and_protects_a_wrongly_released_address(plane: &ControlPlane) {
    let shell = Shell::new(plane);
    let [first_aid, reserve] = &blocks_below(RUNBOOKS, "After a wrong release")[..] else {
        panic!("one block stops and adopts, and one reserves");
    };
    let adopt = first_aid.lines().last().expect("a command");
    shell.run_ok(Path::new(RUNBOOKS), super::INSTALL);
    output(&shell, "ipamctl configure --ip-cooldown-seconds 0");

    let store = KubeStore::new(plane.connection().await, ApiGroup::V3);
    let ipam = Ipam::new(store, SystemClock);
    let ip: IpAddr = IN_USE.parse().expect("an address");
    let seen = ipam.assignment_attributes(ip).await.expect("allocated");
    let release = Release::exact(ip, seen.handle.as_deref(), seen.seq, Some(seen.block));
    let done = ipam.release_ips(&[release]).await.expect("released");
    assert_eq!(done.outcomes[&ip], Outcome::Released);

    // A request for more addresses than a block has takes all that are free in the node's block.
    output(&shell, reserve);
    let request = AutoAssign::new("node-a", Use::Workload)
        .v4(64)
        .handle("new");
    let assigned = ipam.auto_assign(&request).await.expect("assigned");
    let assigned = assigned.v4.expect("IPv4 was requested").ips;
    assert_eq!(assigned.len(), 64);
    assert!(assigned.iter().any(|net| net.contains(&ip)), "{assigned:?}");
    assert!(assigned.iter().all(|net| net.addr() != ip), "{assigned:?}");

    let listed = output(&shell, first_aid);
    assert!(listed.contains(IN_USE), "{listed}");
    assert!(listed.contains("shop/web-00"), "{listed}");
    assert_eq!(replicas(&shell), "0");
    let adopted = ipam.assignment_attributes(ip).await.expect("allocated");
    assert!(adopted.handle.is_some());

    let listed = output(&shell, adopt);
    assert!(listed.contains("Nothing to adopt"), "{listed}");
}

/// The procedures share an API server, which is expensive to start. All but the last one remove
/// their installation and leave the IPAM objects unchanged.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn emergency_procedures_have_their_documented_effects() {
    let plane = start_cluster(ApiGroup::V3, "examples/leaky-cluster.v3.yaml").await;
    emergencies::follow_under_another_name(&Shell::new(&plane));
    pause_ends_releases_and_changes_nothing_else(&Shell::new(&plane));
    runbook_finds_and_protects_a_wrongly_released_address(&plane).await;
}
