//! Follows the manual's stop and start under another name, in a namespace with other Leases.

use super::Shell;
use super::incidents::{OPERATIONS, blocks_below, output};
use super::values_file::{apply_command, edit, permit, write};

/// Makes the changes that the manual asks of a reader with the release `net` in `kube-system`.
fn with_our_names(block: &str) -> String {
    block
        .replace("ns=ipam-operator", "ns=kube-system")
        .replace("name=ipam-operator", "name=net-ipam-operator")
        .replace("release=ipam-operator", "release=net")
        .replace("--install ipam-operator", "--install net")
        .replace("template ipam-operator", "template net")
        .replace("-n ipam-operator", "-n kube-system")
}

/// Returns the blocks that stop the operator, withdraw its permissions, and start it.
fn steps() -> [String; 3] {
    let blocks = blocks_below(OPERATIONS, "Stopping the operator");
    let blocks: [String; 3] = blocks.try_into().expect("three blocks");
    blocks.map(|block| with_our_names(&block))
}

/// Asserts the number of replicas, and waits until the operator may or may not release.
#[track_caller]
fn assert_state(shell: &Shell, replicas: &str, may_release: &str) {
    let get = "kubectl -n kube-system get deploy net-ipam-operator -o jsonpath='{.spec.replicas}'";
    assert_eq!(output(shell, get), replicas);
    let ask = "kubectl auth can-i update ipamblocks.projectcalico.org \
               --as system:serviceaccount:kube-system:net-ipam-operator";
    output(
        shell,
        &format!("until [[ $({ask}) == {may_release} ]]; do :; done"),
    );
}

/// Returns whether an operator with the installed configuration releases a leak of the example.
fn releases(shell: &Shell) -> bool {
    let script = r"
        kubectl -n kube-system get configmap net-ipam-operator -o jsonpath='{.data.config\.yaml}' > config.yaml
        ipam-operator run --config config.yaml --load examples/leaky-cluster.yaml --fast-forward --save after.yaml > /dev/null
        ipamctl diff examples/leaky-cluster.yaml after.yaml";
    let changes = output(shell, script);
    assert!(
        !changes.contains("10.48.46.128 "),
        "it is in use: {changes}"
    );
    changes.contains("10.48.7.10 ")
}

pub(super) fn follow_under_another_name(shell: &Shell) {
    shell.leave_a_lease("kube-system");
    stop_start_pause_and_permit_work_without_a_helm_release(shell);
    a_stop_lasts_until_the_documented_start(shell);
    output(shell, "kubectl -n kube-system delete lease ipam-operator");
}

fn stop_start_pause_and_permit_work_without_a_helm_release(shell: &Shell) {
    let template = &blocks_below("docs/install.md", "Argo CD, Flux and kustomize")[0];
    let apply = |values: &str| {
        let values = format!("--set config.mode=enforce,{values} |");
        output(shell, &with_our_names(template).replace('|', &values));
    };
    let [stop, withdraw, _] = steps();
    apply("replicaCount=2");
    output(shell, &stop);
    assert_state(shell, "0", "yes");
    output(shell, &withdraw);
    assert_state(shell, "0", "no");
    apply("replicaCount=0,config.mode=audit");
    assert_state(shell, "0", "no");
    apply("replicaCount=2,resources.limits.memory=2Gi");
    assert_state(shell, "2", "yes");
    assert!(releases(shell));

    apply("config.paused=true");
    assert!(!releases(shell));
    let tight = "config.brake.minAddresses=1,config.brake.maxShare=1%";
    apply(tight);
    assert!(!releases(shell));
    write(shell, &format!("config:\n{}", permit()));
    apply(tight);
    assert!(releases(shell));

    let remove = &blocks_below("docs/install.md", "Remove the operator")[1];
    output(shell, &with_our_names(remove));
}

fn a_stop_lasts_until_the_documented_start(shell: &Shell) {
    let [stop, withdraw, start] = steps();
    let apply = with_our_names(&apply_command());
    // Helm 3 applies on the client.
    for server_side in [true, false] {
        write(shell, "replicaCount: 2\nconfig: {mode: enforce}");
        output(shell, &format!("{apply} --server-side={server_side}"));
        // The stop's last command waits ten seconds, so this first stop omits it.
        output(shell, stop.rsplit_once('\n').expect("several lines").0);
        output(shell, &start);
        assert_state(shell, "2", "yes");

        output(shell, &stop);
        edit(shell, "replicaCount: 2", "replicaCount: 0");
        output(shell, &withdraw);
        edit(shell, "enforce", "audit");
        output(shell, &apply);
        assert_state(shell, "0", "no");
        edit(shell, "replicaCount: 0", "replicaCount: 2");
        output(shell, &start);
        assert_state(shell, "2", "no");

        edit(shell, "audit", "enforce");
        output(shell, &apply);
        assert_state(shell, "2", "yes");
        output(shell, "helm uninstall net -n kube-system");
    }
}
