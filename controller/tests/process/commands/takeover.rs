//! Follows the manual from the installation to the removal, with one values file. After each step,
//! an operator starts with the installed ConfigMap and reports its effective configuration.

use serde_json::Value;

use super::incidents::{OPERATIONS, blocks_below, output};
use super::{Shell, repo};
use crate::chart::until;
use crate::{Running, get, operator};

const INSTALLATION: &str = "docs/install.md";
const MIGRATION: &str = "docs/migration.md";
const UPGRADING: &str = "docs/upgrading.md";
/// Differs from every default, so that the test notices a step that resets the grace period.
const GRACE: &str = "2h";

#[derive(Debug, PartialEq)]
struct Effective {
    image: String,
    mode: String,
    grace_period: String,
    has_permit: bool,
    calico_collects: bool,
}

/// Returns the object in a JSON list whose `field` is `name`.
fn entry<'a>(list: &'a Value, field: &str, name: &str) -> Option<&'a Value> {
    list.as_array()?.iter().find(|entry| entry[field] == name)
}

fn text(value: &Value) -> String {
    value.as_str().expect("text").to_owned()
}

async fn effective(shell: &Shell) -> Effective {
    let read = "kubectl -n ipam-operator get configmap/ipam-operator deploy/ipam-operator -o json";
    let objects: Value = serde_json::from_str(&output(shell, read)).expect("JSON");
    let file = shell.folder.path().join("config.yaml");
    std::fs::write(&file, text(&objects["items"][0]["data"]["config.yaml"])).expect("written");

    let mut command = operator(&["run", "--listen", "127.0.0.1:0", "--log-format", "text"]);
    command.arg("--config").arg(file);
    command.arg("--kubeconfig").arg(&shell.kubeconfig);
    let mut running = Running::start(&mut command);
    let probes = running.address();
    let admin = running.address();
    until("the operator is ready", async || {
        get(&probes, "/readyz").is_some_and(|(status, _)| status.contains(" 200 "))
    })
    .await;
    let [config, status] = ["/config", "/status"].map(|path| {
        let (_, body) = get(&admin, path).expect("answers");
        serde_json::from_str::<Value>(&body).expect("JSON")
    });
    running.stop("-TERM");

    let value = |key| &entry(&config, "key", key).expect("a key")["value"];
    let collector = entry(&status["conditions"], "type", "OtherCollectorActive");
    Effective {
        image: text(&objects["items"][1]["spec"]["template"]["spec"]["containers"][0]["image"]),
        mode: text(value("mode")),
        grace_period: text(value("gc.leakGracePeriod")),
        has_permit: !value("brake.allow").is_null(),
        calico_collects: collector.expect("a condition")["status"] == "True",
    }
}

/// Runs all blocks of a section, and returns their output.
fn follow(shell: &Shell, page: &str, heading: &str) -> String {
    let blocks = blocks_below(page, heading);
    assert!(!blocks.is_empty(), "{page}: {heading} has no commands");
    blocks.iter().map(|block| output(shell, block)).collect()
}

/// Changes one line of the values file.
fn edit(shell: &Shell, old: &str, new: &str) {
    let file = shell.folder.path().join("values.yaml");
    let values = std::fs::read_to_string(&file).expect("found");
    assert_eq!(values.matches(old).count(), 1, "{old} in {values}");
    std::fs::write(file, values.replace(old, new)).expect("written");
}

fn assert_removed(shell: &Shell) {
    let list = "kubectl get deploy,configmap,serviceaccount,clusterrole,clusterrolebinding -A \
                -l app.kubernetes.io/name=ipam-operator -o name";
    assert_eq!(output(shell, list), "");
}

pub(super) async fn from_installation_to_removal(shell: &Shell) {
    let values = shell.folder.path().join("values.yaml");
    std::fs::copy(repo("examples/values.yaml"), &values).expect("copied");
    edit(shell, "REGISTRY", "images.invalid");
    edit(shell, "TAG", "first");
    assert_eq!(follow(shell, MIGRATION, "Choose a grace period"), "15m0s");
    edit(shell, "15m", GRACE);
    follow(shell, INSTALLATION, "Install the chart");
    let mut expected = Effective {
        image: "images.invalid/ipam-operator:first".into(),
        mode: "audit".into(),
        grace_period: GRACE.into(),
        has_permit: false,
        calico_collects: true,
    };
    assert_eq!(effective(shell).await, expected, "installed");

    edit(shell, "mode: audit", "mode: enforce");
    follow(shell, MIGRATION, "Switch to enforce mode");
    expected.mode = "enforce".into();
    assert_eq!(effective(shell).await, expected, "enforcing");

    follow(shell, MIGRATION, "Turn off Calico's garbage collection");
    expected.calico_collects = false;
    assert_eq!(effective(shell).await, expected, "taken over");

    edit(shell, "tag: first", "tag: second");
    follow(shell, UPGRADING, "Upgrade the operator");
    expected.image = "images.invalid/ipam-operator:second".into();
    assert_eq!(effective(shell).await, expected, "upgraded");

    // Emergency commands need no values file, and the file can be created again afterwards.
    std::fs::remove_file(values).expect("removed");
    let [permit, withdraw] = &blocks_below(OPERATIONS, "Permit a mass release")[..] else {
        panic!("one block permits, and one withdraws the permit");
    };
    for (block, has_permit) in [(permit, true), (withdraw, false)] {
        let printed = output(shell, block);
        let reminder = printed.lines().last().expect("a line");
        assert!(reminder.contains("values file"), "{printed}");
        expected.has_permit = has_permit;
        assert_eq!(effective(shell).await, expected, "{block}");
    }
    follow(shell, UPGRADING, "Create a values file");

    edit(shell, "mode: enforce", "mode: audit");
    follow(shell, OPERATIONS, "Changing one setting");
    follow(shell, MIGRATION, "Going back");
    expected.mode = "audit".into();
    expected.calico_collects = true;
    assert_eq!(effective(shell).await, expected, "gone back");

    let [uninstall, delete] = &blocks_below(INSTALLATION, "Remove the operator")[..] else {
        panic!("one block is for Helm, and one for kubectl");
    };
    output(shell, uninstall);
    assert_removed(shell);

    follow(shell, INSTALLATION, "Argo CD, Flux and kustomize");
    assert_eq!(effective(shell).await, expected, "applied with kubectl");
    output(shell, delete);
    assert_removed(shell);
}
