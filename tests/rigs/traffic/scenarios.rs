//! What happens to the cluster, and what its user does. Felix restarts after each scenario, and so
//! do confd and BIRD in those whose names begin with `bgp-`.

use std::collections::BTreeSet;

use futures::future::LocalBoxFuture;
use ipam_rigs::until;
use ipam_tests::control_plane::Process;
use ipam_tests::terminal::{Ended, command_lines};
use serde_json::json;

use crate::cluster::{Cluster, MAIN, pool};

type Scenario = fn(&mut Cluster) -> LocalBoxFuture<'_, ()>;

pub const SCENARIOS: [(&str, Scenario); 13] = [
    ("release", |c| Box::pin(release(c))),
    ("replace", |c| Box::pin(replace(c, "main", OTHER))),
    ("replace-dual-stack", |c| Box::pin(replace_both(c))),
    ("missing-mode", |c| Box::pin(missing_mode(c))),
    ("restore", |c| Box::pin(restore(c))),
    ("restore-only-pool", |c| Box::pin(restore_only_pool(c))),
    ("disable", |c| Box::pin(disable(c))),
    ("no-tunnel-pool", |c| Box::pin(no_tunnel_pool(c))),
    ("adopt", |c| Box::pin(adopt(c))),
    ("split", |c| Box::pin(split(c))),
    ("bgp-release", |c| Box::pin(release(c))),
    ("bgp-interrupted", |c| Box::pin(interrupted(c))),
    ("bgp-claimed", |c| Box::pin(claimed(c))),
];

/// The range of a second pool.
const OTHER: &str = "10.71.0.0/24";

impl Cluster {
    /// Runs those printed commands that contain a text, of which there must be one.
    async fn follow(&self, printed: &Ended, text: &str) {
        let mut commands = command_lines(&printed.output);
        commands.retain(|command| command.contains(text));
        assert!(!commands.is_empty(), "no command contains {text}");
        for command in commands {
            self.terminal.run(&command).await;
        }
    }

    /// Causes an outage, and returns the diagnosis, which must mention it.
    async fn outage(&self, command: &str) -> Ended {
        self.terminal.run(command).await;
        self.until_traffic_stops().await;
        let doctor = self.terminal.run("ipamctl doctor").await;
        assert!(doctor.says("may be unreachable"), "doctor omits the outage");
        doctor
    }

    async fn assert_healthy(&self) {
        assert_eq!(self.terminal.run("ipamctl doctor").await.status, 0);
    }

    /// Returns the pods that have an allocation.
    async fn owners(&self) -> BTreeSet<String> {
        let read =
            "kubectl get ipamblocks -o jsonpath='{.items[*].spec.attributes[*].secondary.pod}'";
        self.shell(read)
            .await
            .split_whitespace()
            .map(Into::into)
            .collect()
    }

    async fn until_tunnels_leave(&self, pool: &str) {
        let drain = format!("ipamctl drain {pool} -o json");
        let have_left = async || {
            !self
                .terminal
                .shell(&drain)
                .await
                .says(r#""remedy": "tunnel""#)
        };
        until(&format!("no tunnel uses {pool}"), have_left).await;
        self.until_traffic_flows().await;
    }

    /// Disables a pool as `drain` says, and replaces all pods.
    async fn vacate(&mut self, pool: &str) {
        let plan = self.terminal.run(&format!("ipamctl drain {pool}")).await;
        self.follow(&plan, r#""disabled":true"#).await;
        self.until_tunnels_leave(pool).await;
        for pod in self.pods.keys().cloned().collect::<Vec<_>>() {
            self.replace_pod(&pod).await;
        }
        self.until_traffic_flows().await;
    }

    /// Runs `drain` for an unused pool, and then its commands that contain a text.
    async fn retire(&self, pool: &str, text: &str) {
        let plan = self.terminal.run(&format!("ipamctl drain {pool}")).await;
        self.without_loss(self.follow(&plan, text)).await;
    }

    fn start_operator(&self) -> Process {
        let arguments = [
            "run",
            "--mode=enforce",
            "--leader-elect=false",
            "--leak-grace-period=5s",
            "--kubeconfig",
            &self.kubeconfig,
        ];
        Process::start(
            &self.folders.programs.join("ipam-operator"),
            &arguments.map(String::from),
            &self.folders.logs.join("operator.log"),
        )
    }

    async fn has(&self, kind: &str, name: &str) -> bool {
        let read = format!("kubectl get {kind} {name} --ignore-not-found -o name");
        !self.shell(&read).await.is_empty()
    }

    /// Adds a pod on n1, and one on n2 that borrows an address from the block of the first.
    async fn add_borrower(&mut self) {
        self.add_pod("lender", "n1", Some("10.70.0.21")).await;
        self.add_pod("borrower", "n2", Some("10.70.0.22")).await;
    }
}

async fn release(cluster: &mut Cluster) {
    cluster.add_borrower().await;
    cluster.add_pod("neighbour", "n2", Some("10.70.0.23")).await;
    cluster.add_pod("alone", "n2", Some("10.70.0.149")).await;
    cluster.until_traffic_flows().await;
    for pod in ["lender", "neighbour", "alone"] {
        cluster.lose_pod(pod).await;
    }
    let _operator = cluster.start_operator();
    let is_clean = async || {
        let blocks = cluster.shell("kubectl get ipamblocks -o name").await;
        cluster.owners().await.iter().eq(cluster.pods.keys()) && !blocks.contains("10-70-0-144-29")
    };
    cluster
        .without_loss(until(
            "exactly the leaks and their empty block are released",
            is_clean,
        ))
        .await;
}

async fn replace(cluster: &mut Cluster, old: &str, range: &str) {
    let simulate = format!("ipamctl simulate --add-pool {old}-2={range}");
    let steps = cluster.terminal.run(&simulate).await;
    cluster
        .without_loss(cluster.follow(&steps, "kubectl create"))
        .await;
    cluster.vacate(old).await;
    cluster.retire(old, "kubectl delete").await;
    cluster.assert_healthy().await;
}

async fn replace_both(cluster: &mut Cluster) {
    replace(cluster, "main", OTHER).await;
    replace(cluster, "main-v6", "fd71::/120").await;
}

/// The successor already exists, and lacks a mode.
async fn missing_mode(cluster: &mut Cluster) {
    let mut successor = pool("main-2", OTHER);
    successor["spec"]["ipipMode"].take();
    cluster.create(&successor).await;
    cluster.vacate("main").await;
    cluster.retire("main", "kubectl patch").await;
    cluster.retire("main", "kubectl delete").await;
}

/// Follows the runbook "Restoring a pool" with the original manifest.
async fn restore_main(cluster: &Cluster) {
    let simulate = format!("ipamctl simulate --add-pool main={MAIN} --block-size main=29");
    let steps = cluster.terminal.run(&simulate).await;
    assert!(steps.says("disabled set to false") && steps.says("original manifest"));
    cluster.create(&pool("main", MAIN)).await;
    cluster.until_traffic_flows().await;
    cluster.assert_healthy().await;
}

async fn restore(cluster: &mut Cluster) {
    cluster.create(&pool("other", OTHER)).await;
    // Calico's own clients also release the affinities of the blocks.
    let deletion = r#"kubectl patch $(kubectl get ipamblocks -o name) --type merge -p '{"spec":{"affinity":null}}' &&
        kubectl delete blockaffinities --all && kubectl delete ippool main"#;
    let doctor = cluster.outage(deletion).await;
    assert!(doctor.says("#restoring-a-pool"));
    restore_main(cluster).await;
}

async fn restore_only_pool(cluster: &mut Cluster) {
    cluster.outage("kubectl delete ippool main").await;
    restore_main(cluster).await;
}

/// The last VXLAN pool is disabled beside a pool without encapsulation.
async fn disable(cluster: &mut Cluster) {
    let mut plain = pool("plain", OTHER);
    plain["spec"]["vxlanMode"] = "Never".into();
    cluster.create(&plain).await;
    let disable = r#"kubectl patch ippool main --type merge -p '{"spec":{"disabled":true}}'"#;
    let doctor = cluster.outage(disable).await;
    cluster.follow(&doctor, "kubectl").await;
    cluster.until_traffic_flows().await;
    cluster.assert_healthy().await;
}

/// The only VXLAN pool allows no tunnels. The user adds the pool of the runbook.
async fn no_tunnel_pool(cluster: &mut Cluster) {
    let restrict =
        r#"kubectl patch ippool main --type merge -p '{"spec":{"allowedUses":["Workload"]}}'"#;
    let doctor = cluster.outage(restrict).await;
    assert!(doctor.says("#a-pool-for-vxlan-tunnels"));
    let mut tunnels = pool("tunnels", OTHER);
    tunnels["spec"]["allowedUses"] = json!(["Tunnel"]);
    cluster.create(&tunnels).await;
    cluster.until_traffic_flows().await;
    cluster.assert_healthy().await;
}

/// All blocks are lost twice. The second time, the user takes the runbook's lock.
async fn adopt(cluster: &mut Cluster) {
    const LOSS: &str = "kubectl delete ipamblocks,ipamhandles,blockaffinities --all";
    cluster.add_borrower().await;
    cluster.until_traffic_flows().await;
    let doctor = cluster.outage(LOSS).await;
    cluster.follow(&doctor, "ipamctl").await;
    cluster.until_traffic_flows().await;

    cluster.outage(LOSS).await;
    for command in ["ipamctl lock", "ipamctl adopt", "ipamctl unlock"] {
        cluster.terminal.run(command).await;
    }
    cluster.until_traffic_flows().await;
    cluster.assert_healthy().await;
}

async fn split(cluster: &mut Cluster) {
    let steps = async {
        for command in ["ipamctl lock", "ipamctl split main 2", "ipamctl unlock"] {
            cluster.terminal.run(command).await;
        }
    };
    cluster.without_loss(steps).await;
    let pools = "kubectl get ippools -o jsonpath='{.items[*].metadata.name}'";
    assert_eq!(cluster.shell(pools).await, "split-main-0 split-main-1");
    cluster.assert_healthy().await;
}

/// The API server refuses the last write of the release of n1's spare block, and the operator
/// restarts. Then n2 claims the range.
async fn interrupted(cluster: &mut Cluster) {
    const BLOCK: &str = "10-70-0-96-29";
    let affinity = format!("n1-{BLOCK}");
    cluster.add_pod("spare", "n1", Some("10.70.0.97")).await;
    cluster.remove_pod("spare").await;
    refuse_deletion_of_affinities(cluster, &affinity).await;
    let operator = cluster.start_operator();
    let is_deleted = async || !cluster.has("ipamblock", BLOCK).await;
    until("the spare block is deleted", is_deleted).await;
    drop(operator);
    assert!(cluster.has("blockaffinity", &affinity).await);
    cluster
        .shell("kubectl delete validatingadmissionpolicybinding fault")
        .await;

    let _operator = cluster.start_operator();
    cluster.add_pod("heir", "n2", Some("10.70.0.97")).await;
    cluster.until_traffic_flows().await;
    assert!(!cluster.has("blockaffinity", &affinity).await);
    cluster.assert_healthy().await;
}

/// Makes the API server refuse to delete affinities, and waits until it does so for this one.
async fn refuse_deletion_of_affinities(cluster: &Cluster, affinity: &str) {
    let object = |kind: &str, spec| {
        json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind,
            "metadata": {"name": "fault"}, "spec": spec})
    };
    let rule = json!({"apiGroups": ["crd.projectcalico.org"], "apiVersions": ["v1"],
        "operations": ["DELETE"], "resources": ["blockaffinities"]});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "false"}]});
    let binding = json!({"policyName": "fault", "validationActions": ["Deny"]});
    cluster
        .create(&object("ValidatingAdmissionPolicy", policy))
        .await;
    cluster
        .create(&object("ValidatingAdmissionPolicyBinding", binding))
        .await;
    let attempt = format!("kubectl delete blockaffinity {affinity} --dry-run=server");
    let is_refused = async || {
        cluster
            .terminal
            .shell(&attempt)
            .await
            .errors
            .contains("denied")
    };
    until("the deletion of affinities is refused", is_refused).await;
}

/// A block of n2 is lost, and n1 claims its range before anybody runs `adopt`.
async fn claimed(cluster: &mut Cluster) {
    cluster.add_pod("old", "n2", Some("10.70.0.194")).await;
    cluster.until_traffic_flows().await;
    cluster
        .shell("kubectl delete ipamblock 10-70-0-192-29")
        .await;
    cluster.add_pod("new", "n1", Some("10.70.0.197")).await;
    let doctor = cluster.outage("ipamctl adopt").await;
    let lost = cluster.lost().await;
    assert!(lost.contains("first-n2 to 10.70.0.197"), "{lost}");
    cluster.follow(&doctor, "kubectl delete").await;
    cluster.until_traffic_flows().await;
    cluster.assert_healthy().await;
}
