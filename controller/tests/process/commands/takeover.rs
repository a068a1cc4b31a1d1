//! Follows the manual from the installation to the removal, with one values file. After each step,
//! an operator starts with the installed ConfigMap and reports its effective configuration.

use serde_json::{Value, json};

use super::incidents::{blocks_below, output, section};
use super::values_file::{
    add_to_config, apply, apply_command, documented_lines, edit, pause, permit, write,
};
use super::{Shell, repo};
use crate::chart::until;
use crate::{Running, get, operator};

const INSTALLATION: &str = "docs/install.md";
const MIGRATION: &str = "docs/migration.md";
const UPGRADING: &str = "docs/upgrading.md";
const INTERRUPTED: &str = "If Helm was interrupted";
/// Differs from every default, so that the test notices a step that resets the grace period.
const GRACE: &str = "2h";

#[derive(Debug, PartialEq)]
struct Effective {
    image: String,
    mode: String,
    grace_period: String,
    is_paused: bool,
    excluded_namespaces: Value,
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
        is_paused: value("paused").as_bool().expect("a boolean"),
        excluded_namespaces: value("optOut.namespaces").clone(),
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

/// Replaces the clone's chart with that of a recorded version.
fn check_out_old_version(shell: &Shell) {
    let chart = repo("tests/compat/releases/08f7333/chart.tgz");
    output(
        shell,
        &format!(
            "mv charts new-charts; mkdir charts; tar -xzf '{}' -C charts",
            chart.display()
        ),
    );
}

async fn upgrade_pause_and_roll_back(shell: &Shell, expected: &mut Effective) {
    let old_image = expected.image.clone();
    edit(shell, "tag: first", "tag: second");
    let opt_outs = documented_lines("docs/configuration.md", "Exclude addresses from releases");
    add_to_config(shell, &opt_outs);
    follow(shell, UPGRADING, "Upgrade the operator");
    expected.image = "images.invalid/ipam-operator:second".into();
    expected.excluded_namespaces = json!(["shop"]);
    assert_eq!(effective(shell).await, *expected, "upgraded");

    add_to_config(shell, &pause());
    apply(shell);
    expected.is_paused = true;
    assert_eq!(effective(shell).await, *expected, "paused");

    // The section refers to the upgrade's commands, and has none of its own.
    assert_eq!(blocks_below(UPGRADING, "Roll back"), [""; 0]);
    check_out_old_version(shell);
    edit(shell, "tag: second", "tag: first");
    follow(shell, UPGRADING, "Upgrade the operator");
    expected.image = old_image;
    assert_eq!(effective(shell).await, *expected, "rolled back");

    edit(shell, &pause(), "");
    apply(shell);
    expected.is_paused = false;
    assert_eq!(effective(shell).await, *expected, "resumed");
    output(shell, "mv charts old-charts; mv new-charts charts");
}

/// Applies the file, and lets Helm wait for pods, which never start without a kubelet.
fn apply_until_timeout(shell: &Shell) {
    let done = shell.run(&format!("{} --wait=watcher --timeout 1s", apply_command()));
    assert!(!done.status.success(), "{done:?}");
    let status = output(shell, "helm status ipam-operator -n ipam-operator");
    assert!(status.contains("STATUS: failed"), "{status}");
}

async fn pause_and_permit_after_a_timeout(shell: &Shell, expected: &mut Effective) {
    edit(shell, "tag: first", "tag: missing");
    edit(shell, "mode: enforce", "mode: audit");
    edit(shell, "[shop]", "[batch]");
    apply_until_timeout(shell);
    expected.image = "images.invalid/ipam-operator:missing".into();
    expected.mode = "audit".into();
    expected.excluded_namespaces = json!(["batch"]);
    assert_eq!(effective(shell).await, *expected, "timed out");

    add_to_config(shell, &pause());
    apply(shell);
    expected.is_paused = true;
    assert_eq!(effective(shell).await, *expected, "paused after a timeout");

    edit(shell, &pause(), "");
    edit(shell, "mode: audit", "mode: enforce");
    edit(shell, "[batch]", "[shop]");
    apply_until_timeout(shell);
    expected.is_paused = false;
    expected.mode = "enforce".into();
    expected.excluded_namespaces = json!(["shop"]);
    assert_eq!(effective(shell).await, *expected, "timed out again");

    let permit = permit();
    add_to_config(shell, &permit);
    apply(shell);
    expected.has_permit = true;
    assert_eq!(
        effective(shell).await,
        *expected,
        "permitted after a timeout"
    );

    edit(shell, permit.lines().last().expect("a line"), "");
    apply(shell);
    expected.has_permit = false;
    assert_eq!(effective(shell).await, *expected, "permit withdrawn");
}

/// Kills Helm while it waits for the pods with the image `tag`, and checks that the file can no
/// longer be applied.
fn interrupt_helm(shell: &Shell, tag: &str, status: &str) {
    let apply = apply_command();
    let script = format!(
        "{apply} --wait=watcher --timeout 100s > /dev/null &
        until [[ $(kubectl -n ipam-operator get deploy -o yaml) == *ipam-operator:{tag}* ]]; do :; done
        kill -KILL $!
        wait $! || true
        helm status ipam-operator -n ipam-operator"
    );
    let found = output(shell, &script);
    assert!(found.contains(&format!("STATUS: {status}")), "{found}");
    let refused = shell.run(&apply);
    let error = String::from_utf8_lossy(&refused.stderr);
    let documented = "another operation (install/upgrade/rollback) is in progress";
    assert!(error.contains(documented), "{error}");
    assert!(section(UPGRADING, INTERRUPTED).contains(documented));
}

fn replicas(shell: &Shell) -> String {
    let get = "kubectl -n ipam-operator get deploy ipam-operator -o jsonpath='{.spec.replicas}'";
    output(shell, get)
}

async fn pause_after_an_interrupted_upgrade(shell: &Shell, expected: &mut Effective) {
    edit(shell, "tag: missing", "tag: interrupted");
    edit(shell, "[shop]", "[shop, batch]");
    interrupt_helm(shell, "interrupted", "pending-upgrade");

    // A reader without a file gets the values of the interrupted upgrade.
    let values = shell.folder.path().join("values.yaml");
    let original = std::fs::read_to_string(&values).expect("found");
    std::fs::remove_file(&values).expect("removed");
    follow(shell, UPGRADING, "Create a values file");
    add_to_config(shell, &pause());
    follow(shell, UPGRADING, INTERRUPTED);
    expected.image = "images.invalid/ipam-operator:interrupted".into();
    expected.excluded_namespaces = json!(["shop", "batch"]);
    expected.is_paused = true;
    assert_eq!(effective(shell).await, *expected, "interrupted upgrade");

    write(shell, &original);
    apply(shell);
    expected.is_paused = false;
    assert_eq!(effective(shell).await, *expected, "resumed again");
}

/// The chart recognises a stop only in an upgrade, so the values file must keep the operator stopped.
async fn stop_after_an_interrupted_installation(shell: &Shell, expected: &Effective) {
    interrupt_helm(shell, "interrupted", "pending-install");
    let scale = "kubectl -n ipam-operator scale deploy/ipam-operator --replicas=0";
    output(shell, scale);
    edit(shell, "config:\n", "replicaCount: 0\nconfig:\n");
    follow(shell, UPGRADING, INTERRUPTED);
    assert_eq!(replicas(shell), "0");
    assert_eq!(effective(shell).await, *expected, "interrupted install");
    edit(shell, "replicaCount: 0\n", "");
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
        is_paused: false,
        excluded_namespaces: json!([]),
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

    upgrade_pause_and_roll_back(shell, &mut expected).await;
    pause_and_permit_after_a_timeout(shell, &mut expected).await;
    pause_after_an_interrupted_upgrade(shell, &mut expected).await;

    std::fs::remove_file(values).expect("removed");
    follow(shell, UPGRADING, "Create a values file");

    edit(shell, "mode: enforce", "mode: audit");
    apply(shell);
    follow(shell, MIGRATION, "Going back");
    expected.mode = "audit".into();
    expected.calico_collects = true;
    assert_eq!(effective(shell).await, expected, "gone back");

    let [uninstall, delete] = &blocks_below(INSTALLATION, "Remove the operator")[..] else {
        panic!("one block is for Helm, and one for kubectl");
    };
    output(shell, uninstall);
    assert_removed(shell);

    stop_after_an_interrupted_installation(shell, &expected).await;
    output(shell, uninstall);
    assert_removed(shell);

    follow(shell, INSTALLATION, "Argo CD, Flux and kustomize");
    assert_eq!(effective(shell).await, expected, "applied with kubectl");
    output(shell, delete);
    assert_removed(shell);
}
