//! The permissions that each command needs, from the audit log of an API server.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use clap::CommandFactory as _;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create};
use ipam_tests::golden::golden_tables;
use ipamctl::command::Cli;
use serde_json::json;
use tokio::time::interval;

use crate::shell::{GROUPS, session};

/// Commands with their names in the table. Each finds something to do.
const COMMANDS: [(&str, &str); 20] = [
    ("check", "check"),
    ("collect", "collect /dev/null"),
    ("diff", "diff examples/leaky-cluster.v3.yaml"),
    ("explain", "explain 10.48.7.10"),
    ("history", "history 10.48.7.10"),
    ("show", "show"),
    ("stuck", "stuck"),
    ("doctor", "doctor"),
    ("room", "room -n shop"),
    ("top", "top pools"),
    ("simulate", "simulate --add-pods 1 --reclaim-leaks"),
    ("drain", "drain default-v4"),
    ("version", "version"),
    ("configure", "configure --ip-cooldown-seconds 5"),
    ("adopt", "adopt --yes"),
    ("release", "release 10.48.7.10 --yes"),
    ("lock", "lock --reason test"),
    ("repair", "repair --yes --wait 0s"),
    ("split", "split default-v4 4"),
    ("unlock", "unlock"),
];

/// Commands that are not in the table: one needs no cluster, the other is described below the table.
const OTHERS: [&str; 2] = ["completion", "status"];

#[test]
fn every_command_is_tried() {
    let root = Cli::command();
    for command in root.get_subcommands().filter(|c| !c.is_hide_set()) {
        let name = command.get_name();
        let known = COMMANDS.iter().any(|(tried, _)| *tried == name);
        assert!(known || OTHERS.contains(&name), "{name}");
    }
}

/// Waits until the audit log has all requests, and returns their verbs and resources.
async fn requests(plane: &ControlPlane, known: &mut usize) -> BTreeMap<String, BTreeSet<String>> {
    let mut ticks = interval(Duration::from_millis(200));
    // Without this, the first tick would come at once.
    ticks.reset();
    let mut all = plane.audited();
    loop {
        ticks.tick().await;
        let now = plane.audited();
        if now.len() == all.len() && now.len() > *known {
            break;
        }
        all = now;
    }
    let mut verbs = BTreeMap::<String, BTreeSet<String>>::new();
    for (verb, _, resource, code) in all.drain(std::mem::replace(known, all.len())..) {
        assert_ne!(code, 403, "{verb} {resource}");
        if !resource.is_empty() {
            verbs.entry(verb).or_default().insert(resource);
        }
    }
    verbs
}

/// Waits until a user may list pods. The API server applies a new role binding with a delay.
pub async fn authorized(plane: &ControlPlane, user: &str) {
    let client = plane.client().await;
    let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let review = json!({ "spec": { "user": user,
        "resourceAttributes": { "verb": "list", "resource": "pods" } } });
    let mut ticks = interval(Duration::from_millis(100));
    for _ in 0..600 {
        ticks.tick().await;
        if create(&client, path, &review).await["status"]["allowed"] == true {
            return;
        }
    }
    panic!("{user} is not authorized after one minute");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn permissions_of_every_command_are_documented() {
    let plane = ControlPlane::start(ApiGroup::V3).await;
    plane.fill(GROUPS[1]).await;
    let client = plane.client().await;
    let _calico = ipam_tests::calico::pool_controller(&plane).await;
    let account = json!({ "metadata": { "name": "user" } });
    let path = "/api/v1/namespaces/default/serviceaccounts";
    create(&client, path, &account).await;
    let binding = json!({ "metadata": { "name": "user" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole",
            "name": "cluster-admin" },
        "subjects": [{ "kind": "ServiceAccount", "name": "user", "namespace": "default" }] });
    let path = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    create(&client, path, &binding).await;
    authorized(&plane, "system:serviceaccount:default:user").await;
    let access = plane.access_as(&plane.token_of("default", "user").await);
    let kubeconfig = access.kubeconfig.expect("a file").display().to_string();

    let mut table = String::from("| Command | Permissions |\n|---|---|\n");
    // Several commands read the whole cluster, as `check` does.
    let (mut known, mut all) = (0, BTreeSet::new());
    for (name, command) in COMMANDS {
        if name == "adopt" {
            crate::adopt::add_unallocated_pods(&plane).await;
        }
        let text = session(&[command], &["--kubeconfig", &kubeconfig], None);
        assert!(!text.contains("[exit status 1]"), "{text}");
        let mut verbs = requests(&plane, &mut known).await;
        let mut texts = Vec::new();
        if let Some(listed) = verbs.get_mut("list") {
            if name == "check" {
                all.clone_from(listed);
            } else if listed.is_superset(&all) {
                texts.push("the lists of `check`".to_owned());
                listed.retain(|resource| !all.contains(resource));
            }
        }
        verbs.retain(|_, resources| !resources.is_empty());
        texts.extend(verbs.into_iter().map(|(verb, resources)| {
            let resources: Vec<String> = resources.into_iter().collect();
            format!("{verb} {}", resources.join(", "))
        }));
        let _ = writeln!(table, "| `{name}` | {} |", texts.join("; "));
    }
    golden_tables(
        "docs/security.md",
        &[("the audit log of an API server", table)],
    );
}
