//! The commands run with exactly the roles that the manual links.

use std::time::Duration;

use clap::CommandFactory as _;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create};
use ipamctl::command_line::Cli;
use serde_json::json;
use tokio::time::interval;

use crate::support::lab::Lab;
use crate::support::roles::{OPERATOR_ROLE, ROLES, administer, authorized, kubeconfig_of};
use crate::support::shell::{repo, session};

/// Commands for which the role to read is enough.
const READING: [&str; 16] = [
    "check",
    "collect /dev/null",
    "diff examples/leaky-cluster.v3.yaml",
    "explain 10.48.7.10",
    "history 10.48.7.10",
    "show",
    "show --ip 10.48.7.13",
    "show --borrowed -n shop",
    "stuck",
    "doctor",
    "room -n shop",
    "top pools",
    "simulate --add-pods 1 --reclaim-leaks",
    "drain default-v4",
    "version",
    "release --all-leaked --dry-run",
];

/// Commands that also need the role to write. In this order, each finds something to do.
const WRITING: [&str; 8] = [
    "configure --ip-cooldown-seconds 5",
    "adopt --yes",
    "release 10.48.7.10 --yes",
    "release --all-leaked --yes --second-read-after 0s",
    "lock --reason test",
    "repair --yes --wait 0s",
    "split default-v4 4",
    "unlock",
];

/// One needs no cluster, and the other runs in the test of the CronJob, which has an operator.
const OTHERS: [&str; 2] = ["completion", "status"];

#[test]
fn every_command_is_tried() {
    let tried = [&READING[..], &WRITING, &OTHERS].concat();
    let tried = Vec::from_iter(tried.iter().filter_map(|line| line.split(' ').next()));
    let root = Cli::command();
    for command in root.get_subcommands().filter(|c| !c.is_hide_set()) {
        assert!(tried.contains(&command.get_name()), "{command}");
    }
}

#[test]
fn the_manual_links_each_role_to_its_file() {
    let read = |path: &str| std::fs::read_to_string(repo(path)).expect("found");
    let manual = read("docs/security.md");
    let mut roles = 0;
    for path in [ROLES, OPERATOR_ROLE] {
        let file = read(path);
        for role in file.lines().filter_map(|l| l.strip_prefix("  name: ")) {
            let link = format!("[`{role}`](../{path})");
            assert!(manual.contains(&link), "{link}");
            roles += 1;
        }
    }
    assert_eq!(roles, 3);
}

/// Creates a service account with these roles, and returns its kubeconfig. The last role must be
/// that to read.
async fn account(plane: &ControlPlane, name: &str, roles: &[&str]) -> String {
    administer(plane, &format!("-n default create serviceaccount {name}"));
    for role in roles {
        let bind = format!("create clusterrolebinding {name}-{role} --clusterrole={role}");
        administer(plane, &format!("{bind} --serviceaccount=default:{name}"));
    }
    authorized(plane, &format!("system:serviceaccount:default:{name}")).await;
    kubeconfig_of(plane, "default", name).await
}

/// The requests of service accounts for resources, from the audit log.
#[derive(Debug, Default)]
struct Requests {
    refused: Vec<String>,
    /// The writes that have succeeded.
    written: Vec<String>,
}

/// Runs a command, and returns what the user sees, and its requests.
async fn observed(plane: &ControlPlane, command: &str, kubeconfig: &str) -> (String, Requests) {
    let known = plane.audited().len();
    let text = session(&[command], &["--kubeconfig", kubeconfig], None);
    let mut ticks = interval(Duration::from_millis(200));
    // Without this, the first tick would come at once.
    ticks.reset();
    let mut all = plane.audited();
    for round in 0.. {
        assert!(round < 300, "no request within a minute: {text}");
        ticks.tick().await;
        let now = plane.audited();
        if now.len() == all.len() && now.len() > known {
            break;
        }
        all = now;
    }
    let mut requests = Requests::default();
    for (verb, _, resource, code) in all.drain(known..) {
        let is_read = matches!(&*verb, "get" | "list" | "watch") || resource.ends_with("reviews");
        if code == 403 {
            requests.refused.push(format!("{verb} {resource}"));
        } else if code < 300 && !is_read {
            requests.written.push(format!("{verb} {resource}"));
        }
    }
    (text, requests)
}

/// Runs a command that must get all that it asks for. Returns its writes.
async fn permitted(plane: &ControlPlane, command: &str, kubeconfig: &str) -> Vec<String> {
    let (text, requests) = observed(plane, command, kubeconfig).await;
    assert!(requests.refused.is_empty(), "{requests:?}\n{text}");
    assert!(!text.contains("[exit status 1]"), "{text}");
    requests.written
}

async fn the_roles_are_enough(group: ApiGroup) {
    let plane = Lab::new(group).await.plane;
    let _calico = ipam_tests::calico::pool_controller(&plane).await;
    administer(&plane, &format!("apply -f {ROLES}"));
    let reader = account(&plane, "reader", &["ipamctl-read"]).await;
    let writer = account(&plane, "writer", &["ipamctl-write", "ipamctl-read"]).await;
    for command in READING {
        let written = permitted(&plane, command, &reader).await;
        assert!(written.is_empty(), "{command}: {written:?}");
    }
    crate::support::lab::add_unallocated_pods(&plane).await;
    for command in WRITING {
        let (text, requests) = observed(&plane, command, &reader).await;
        assert!(requests.written.is_empty(), "{requests:?}\n{text}");
        assert!(!requests.refused.is_empty(), "{text}");
        assert!(!text.contains("[exit status 0]"), "{text}");
        let written = permitted(&plane, command, &writer).await;
        assert!(!written.is_empty(), "{command}");
    }
    // Both list the workloads once a pool is disabled.
    let pools = format!("/apis/{}/ippools", group.api_version());
    let disabled = json!({"apiVersion": group.api_version(), "kind": "IPPool",
        "metadata": {"name": "old"}, "spec": {"cidr": "10.99.0.0/24", "disabled": true}});
    create(&plane.client().await, &pools, &disabled).await;
    for command in ["collect /dev/null", "drain old"] {
        permitted(&plane, command, &reader).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_roles_are_enough_in_v1() {
    the_roles_are_enough(ApiGroup::V1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_roles_are_enough_in_v3() {
    the_roles_are_enough(ApiGroup::V3).await;
}
