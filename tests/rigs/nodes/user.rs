//! What a user does: the commands of the manual, as they are written there, and those of `doctor`.

use std::time::Duration;

use ipam_rigs::until;
use ipam_tests::repo;
use ipam_tests::terminal::{Ended, command_lines};

use crate::cluster::Cluster;

/// The leak grace period of the scenarios.
pub const GRACE: Duration = Duration::from_secs(10);
/// The name of the Helm release, and of its namespace, Deployment, ConfigMap and Lease.
pub const OPERATOR: &str = "ipam-operator";

/// Returns the first block of shell commands on a page of the manual that contains a text.
pub fn block(page: &str, text: &str) -> String {
    let page = std::fs::read_to_string(repo(page)).expect("a page");
    let starts = page.split("\n```sh\n").skip(1);
    let mut blocks = starts.filter_map(|rest| Some(rest.split_once("\n```")?.0));
    let found = blocks.find(|block| block.contains(text));
    found
        .unwrap_or_else(|| panic!("no block has {text}"))
        .into()
}

/// Returns the path of the chart, which is absolute or relative to the repository.
fn chart() -> String {
    std::env::var("IPAM_CHART").unwrap_or_else(|_| "charts/ipam-operator".into())
}

/// Returns a script that creates the values file with a short grace period, and runs the README's
/// installation command with additional options.
pub fn readme_install(options: &str) -> String {
    format!(
        "sed \"s/REGISTRY/images.invalid/; s/TAG/test/; s/15m/{}s/\" '{}' > values.yaml &&\n\
         {} {options}",
        GRACE.as_secs(),
        repo("examples/values.yaml").display(),
        documented_upgrade("README.md"),
    )
}

/// Returns the command on a page that applies the values file.
pub fn documented_upgrade(page: &str) -> String {
    with_tested_chart(&block(page, "helm upgrade "))
}

/// Replaces the chart in commands of the manual.
pub fn with_tested_chart(commands: &str) -> String {
    let chart = format!("'{}'", repo(&chart()).display());
    commands.replace("charts/ipam-operator", &chart)
}

/// Returns whether a text contains the kind of an address conflict.
fn is_about_conflict(text: &str) -> bool {
    ["used-twice", "used-by-other", "node-address-used"]
        .iter()
        .any(|kind| text.contains(kind))
}

impl Cluster {
    /// Installs the operator as the README says, with a short grace period and further options of
    /// Helm, and waits until it is in enforce mode.
    pub async fn install(&self, options: &str) {
        self.terminal.run(&readme_install(options)).await;
        self.enforce().await;
    }

    /// Switches to enforce mode as the manual says, and waits until that has taken effect.
    pub async fn enforce(&self) {
        // The file must also have the values that a scenario has passed as options.
        let save = block("docs/upgrading.md", "helm get values ");
        self.terminal.run(&save).await;
        self.edit_values("s/mode: audit/mode: enforce/").await;
        self.apply_values().await;
        self.until_in_mode("enforce").await;
    }

    /// Waits until the leader has read a configuration with this mode.
    pub async fn until_in_mode(&self, mode: &str) {
        let row = format!("leader {mode}");
        let has_read = async || self.terminal.shell("ipamctl status").await.says(&row);
        until(&format!("the leader is in {mode} mode"), has_read).await;
    }

    /// Edits the values file with a script for `sed`.
    pub async fn edit_values(&self, script: &str) {
        self.terminal
            .run(&format!("sed -i '{script}' values.yaml"))
            .await;
    }

    /// Applies the values file as the manual says.
    pub async fn apply_values(&self) {
        self.terminal
            .run(&documented_upgrade("docs/migration.md"))
            .await;
    }

    /// Waits until all pods of the operator are of its latest revision, and ready.
    pub async fn until_rolled_out(&self) {
        let command =
            format!("kubectl -n {OPERATOR} rollout status deploy/{OPERATOR} --timeout=5m");
        self.terminal.run(&command).await;
    }

    /// Returns the holder of the operator's Lease; empty if nobody has it.
    pub async fn leader(&self) -> String {
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/{OPERATOR}/leases/{OPERATOR}");
        let lease = self.get(&path).await;
        let holder = lease["spec"]["holderIdentity"].as_str();
        holder.unwrap_or_default().into()
    }

    /// Runs the commands of a screen from top to bottom.
    pub async fn follow(&self, screen: &Ended) {
        for command in command_lines(&screen.output) {
            self.terminal.run(&command).await;
        }
    }

    /// Returns the lines in which any replica of the operator has logged an address conflict.
    pub async fn logged_conflicts(&self) -> Vec<String> {
        let command =
            format!("kubectl -n {OPERATOR} logs -l app.kubernetes.io/name={OPERATOR} --tail=-1");
        let log = self.terminal.run(&command).await.output;
        assert!(log.contains("watching the cluster"), "no log: {log}");
        log.lines()
            .filter(|line| is_about_conflict(line))
            .map(String::from)
            .collect()
    }

    /// Returns whether the leader shows an address conflict now; `None` if its diagnosis is null.
    pub async fn shows_conflict(&self) -> Option<bool> {
        let status = self.terminal.shell("ipamctl status -o json").await.output;
        assert!(status.contains("\"diagnosis\""), "no diagnosis: {status}");
        let has_diagnosis = status.contains(r#""diagnosis": {"#);
        has_diagnosis.then(|| status.contains(r#""kind": "shared-address""#))
    }

    /// Runs `doctor`, which must find the cluster healthy.
    pub async fn expect_healthy(&self, when: &str) {
        let doctor = self.terminal.run("ipamctl doctor").await;
        self.expect(doctor.status == 0, &format!("doctor sees a problem {when}"));
    }
}
