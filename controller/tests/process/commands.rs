//! Runs every command of the documentation on a cluster with the example's objects. Commands in
//! code blocks run unchanged. Inline commands also run, or are at least parsed by their program.
//! The module `takeover` runs its commands first, and checks their effects. The remaining commands
//! run once each, even if several pages show them.
//!
//! Some commands differ from what a reader would run: `cargo run` starts the binaries built for the
//! tests, commands that run until Ctrl-C are interrupted after some seconds, and a free port
//! replaces the admin port. Without a kubelet, `helm --wait` does not wait, `helm test` starts no
//! pod, `kubectl port-forward` starts the operator on the forwarded port, and `kubectl exec` runs
//! the command here. The module `logs` runs `kubectl logs` against pods.

mod emergencies;
mod enforce_query;
mod incidents;
mod logs;
mod takeover;
mod values_file;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use clap::Parser as _;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, create, free_ports, tool};
use ipam_tests::crash::assert_no_crash;
use ipam_tests::say;
use serde_json::json;

use super::live::start_cluster;
use super::repo;

const INSTALL: &str =
    "helm upgrade --install ipam-operator charts/ipam-operator -n ipam-operator --create-namespace";
/// Default of the admin port, which a program of the developer may be using.
const ADMIN_PORT: &str = "9095";

fn pages() -> Vec<PathBuf> {
    let manual = ipam_tests::files("docs", &["md"]);
    let mut pages = Vec::from_iter(manual.into_iter().map(|(page, _)| page));
    pages.extend([repo("README.md"), repo("charts/ipam-operator/README.md")]);
    pages
}

/// Returns the shell code blocks of a text.
fn blocks(text: &str) -> Vec<String> {
    text.split("\n```sh\n")
        .skip(1)
        .map(|rest| rest.split("\n```").next().expect("an end").to_owned())
        .collect()
}

/// Returns the inline commands of a text: code spans that begin with the name of a program and
/// have arguments.
fn inline_commands(text: &str) -> Vec<String> {
    let prose: String = text.split("\n```").step_by(2).collect();
    let programs = ["kubectl ", "helm ", "ipamctl ", "ipam-operator ", "curl "];
    let spans = prose
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(|span| programs.iter().any(|p| span.starts_with(p)));
    spans
        .filter(|span| span.split_whitespace().count() > 2 || span.starts_with("ipamctl "))
        .map(str::to_owned)
        .collect()
}

#[test]
fn commands_are_found_in_blocks_and_in_prose() {
    let text = "Run `ipamctl top pools`, not `top`.\n\n```sh\nhelm list\nls\n```\n\n\
                ```text\n`kubectl get pods`\n```\nThen `kubectl get nodes` or `helm test`.\n";
    assert_eq!(blocks(text), ["helm list\nls"]);
    assert_eq!(
        inline_commands(text),
        ["ipamctl top pools", "kubectl get nodes"]
    );
}

struct Shell {
    folder: tempfile::TempDir,
    kubeconfig: PathBuf,
    admin_port: String,
    /// Scripts that have succeeded.
    history: RefCell<BTreeSet<String>>,
}

impl Shell {
    fn new(plane: &ControlPlane) -> Self {
        let shell = Self {
            folder: tempfile::tempdir().expect("a folder"),
            kubeconfig: plane.access().kubeconfig.expect("a file"),
            admin_port: free_ports()[0].to_string(),
            history: RefCell::default(),
        };
        let bin = shell.folder.path().join("bin");
        std::fs::create_dir(&bin).expect("made");
        symlink(
            env!("CARGO_BIN_EXE_ipam-operator"),
            bin.join("ipam-operator"),
        )
        .expect("linked");
        let ipamctl = Path::new(env!("CARGO_BIN_EXE_ipam-operator")).with_file_name("ipamctl");
        assert!(
            ipamctl.exists(),
            "cargo test --workspace builds ipamctl, too"
        );
        // Status 2 of `check` and `doctor` means that they found problems, and the example has some.
        // The option stands for the answer to the question of `adopt`.
        shell.script(
            "ipamctl",
            &format!(
                "[[ $* == adopt ]] && set -- adopt --yes\n\
                 '{}' \"$@\" || [[ $? == 2 && $1 =~ ^(check|doctor)$ ]]",
                ipamctl.display()
            ),
        );
        for name in ["examples", "charts", "release", "Cargo.toml"] {
            symlink(
                repo(name).canonicalize().expect("found"),
                shell.folder.path().join(name),
            )
            .expect("linked");
        }
        std::fs::write(
            shell.folder.path().join(".curlrc"),
            "retry = 20\nretry-delay = 1\nretry-connrefused\nfail\nsilent\n",
        )
        .expect("written");
        shell.script(
            "cargo",
            "[[ $1 == install || $1 == test ]] && exit\n\
             program=ipam-operator; [[ \" $* \" == *' --bin ipamctl '* ]] && program=ipamctl\n\
             while [[ $1 != -- ]]; do shift; done; shift\n\
             if [[ $1 == run && \" $* \" != *' --fast-forward '* && ${!#} != --fast-forward ]]; then exec timeout -s INT --preserve-status 5 $program \"$@\" --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0; fi\n\
             exec $program \"$@\"",
        );
        let values = "image: {registry: images.invalid, tag: any}";
        std::fs::write(shell.folder.path().join("values.yaml"), values).expect("written");
        // `tests/run` cannot run inside itself; `readme.rs` tests how it is called.
        std::fs::create_dir(shell.folder.path().join("tests")).expect("made");
        shell.script("../tests/run", "");
        // Helm spends most of its time on the OpenAPI schemas. The tests of the chart validate the
        // same objects.
        let helm = tool("helm").display().to_string();
        shell.script(
            "helm",
            &format!(
                "for word; do shift; [[ $word == --wait ]] || set -- \"$@\" \"$word\"; done\n\
                 [[ $1 == test ]] && set -- \"$@\" --filter name=none\n\
                 [[ $1 =~ ^(install|upgrade)$ ]] && set -- \"$@\" --disable-openapi-validation\n\
                 exec {helm} \"$@\""
            ),
        );
        // The test of the image builds it.
        shell.script("docker", "[[ $1 == buildx ]]");
        let kubectl = tool("kubectl").display().to_string();
        let port = &shell.admin_port;
        shell.script(
            "kubectl",
            &format!(
                "if [[ \" $* \" == *' port-forward '* ]]; then {kubectl} -n ipam-operator get deploy ipam-operator > /dev/null && \
                 exec timeout 60 ipam-operator run --mode audit --leader-elect=false --listen 127.0.0.1:0 --admin-listen 127.0.0.1:{port}; fi\n\
                 if [[ \" $* \" == *' exec '* ]]; then exec run-in-pod \"$@\"; fi\n\
                 exec {kubectl} \"$@\""
            ),
        );
        // The command gets the permissions of the operator.
        shell.script(
            "run-in-pod",
            "token=$(kubectl -n ipam-operator create token ipam-operator)\n\
             sed \"s/\\\"user\\\":{[^}]*}/\\\"user\\\":{\\\"token\\\":\\\"$token\\\"}/\" $KUBECONFIG > in-pod\n\
             while [[ $1 != -- ]]; do shift; done; shift\n\
             KUBECONFIG=in-pod \"$@\"",
        );
        shell
    }

    fn script(&self, name: &str, body: &str) {
        let path = self.folder.path().join("bin").join(name);
        std::fs::write(&path, format!("#!/usr/bin/env bash\n{body}\n")).expect("written");
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).expect("may be run");
    }

    fn run(&self, script: &str) -> Output {
        let path = std::env::var("PATH").unwrap_or_default();
        let adapted = script.replace(ADMIN_PORT, &self.admin_port);
        let done = Command::new("timeout")
            .args([
                "120",
                "bash",
                "-euo",
                "pipefail",
                "-c",
                &format!("trap 'kill $(jobs -p) 2> /dev/null || true' EXIT\n{adapted}\n"),
            ])
            .current_dir(self.folder.path())
            .env(
                "PATH",
                format!("{}:{path}", self.folder.path().join("bin").display()),
            )
            .env("HOME", self.folder.path())
            .env("KUBECONFIG", &self.kubeconfig)
            .output()
            .expect("bash runs");
        assert_no_crash(&done);
        if done.status.success() {
            self.history.borrow_mut().insert(script.to_owned());
        }
        done
    }

    /// Runs a script that must succeed, unless it has succeeded before.
    fn run_once(&self, page: &Path, script: &str) {
        if !self.history.borrow().contains(script) {
            self.run_ok(page, script);
        }
    }

    /// Runs an operator until it has created its Lease.
    fn leave_a_lease(&self, namespace: &str) {
        let script = format!(
            "ipam-operator run --mode audit --lease-namespace {namespace} --listen 127.0.0.1:0 --admin-listen '' &
            kubectl -n {namespace} wait --for=create lease/ipam-operator --timeout=100s"
        );
        self.run_ok(Path::new("Lease"), &script);
    }

    fn run_ok(&self, page: &Path, script: &str) {
        let done = self.run(script);
        let output = String::from_utf8_lossy(&done.stdout).into_owned()
            + &String::from_utf8_lossy(&done.stderr);
        assert!(
            done.status.success(),
            "{}:\n{script}\n{output}",
            page.display()
        );
    }
}

/// Creates the Deployment of Calico's kube-controllers, as Calico's manifest installs it.
async fn install_kube_controllers(plane: &ControlPlane) {
    let container = json!({ "name": "calico-kube-controllers", "image": "x",
        "env": [{ "name": "ENABLED_CONTROLLERS", "value": "node,loadbalancer" }] });
    let labels = json!({ "k8s-app": "calico-kube-controllers" });
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {
            "name": "calico-kube-controllers", "namespace": "kube-system", "labels": labels },
        "spec": { "selector": { "matchLabels": labels },
            "template": { "metadata": { "labels": labels },
            "spec": { "containers": [container] } } },
    });
    let client = plane.client().await;
    create(
        &client,
        "/apis/apps/v1/namespaces/kube-system/deployments",
        &deployment,
    )
    .await;
    let settings = json!({
        "apiVersion": ApiGroup::V3.api_version(), "kind": "KubeControllersConfiguration",
            "metadata": { "name": "default" },
        "spec": { "controllers": { "node": { "leakGracePeriod": "15m0s" } } },
    });
    create(
        &client,
        &format!(
            "/apis/{}/kubecontrollersconfigurations",
            ApiGroup::V3.api_version()
        ),
        &settings,
    )
    .await;
}

fn run_inline(shell: &Shell, page: &Path, command: &str) {
    if command.starts_with("ipam-operator ") {
        let first = command.split('|').next().expect("a part");
        ipam_operator::args::Cli::try_parse_from(first.split_whitespace())
            .unwrap_or_else(|e| panic!("{}: {command}: {e}", page.display()));
    } else if command.starts_with("ipamctl ") && command.split(' ').count() == 2 {
        // The text only names the command.
        shell.run_once(page, &format!("{command} --help"));
    } else if command.contains(" port-forward ") {
        // The command runs until it is interrupted, and must have served its port by then.
        let script = format!("{command} &\ncurl --output /dev/null localhost:{ADMIN_PORT}/");
        shell.run_once(page, &script);
    } else {
        shell.run_once(page, command);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn documented_commands_succeed() {
    let plane = start_cluster(ApiGroup::V3, "examples/leaky-cluster.v3.yaml").await;
    install_kube_controllers(&plane).await;
    let shell = Shell::new(&plane);
    takeover::from_installation_to_removal(&shell).await;

    shell.run_ok(&repo("README.md"), INSTALL);
    shell.leave_a_lease("ipam-operator");
    for page in pages() {
        for block in blocks(&std::fs::read_to_string(&page).expect("found")) {
            shell.run_once(&page, &block);
        }
    }
    // The inline commands of these pages lock and split; the tests of `ipamctl` parse them.
    let is_parsed = |page: &Path| page.ends_with("ipamctl.md") || page.ends_with("commands.md");
    for page in pages().into_iter().filter(|page| !is_parsed(page)) {
        for command in inline_commands(&std::fs::read_to_string(&page).expect("found")) {
            run_inline(&shell, &page, &command);
        }
    }
    say(format_args!("ran {} scripts", shell.history.borrow().len()));
}
