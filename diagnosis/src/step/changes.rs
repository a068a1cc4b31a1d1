//! The closed list of commands that change a cluster. No other module can construct one.
//!
//! A caller may print such a command only if it has read or been given all of its inputs, and has
//! made the check in this table. Otherwise it explains the cause and links to a runbook.
//!
//! | command | required check |
//! |---|---|
//! | `adopt` | The pods were read the way `adopt` reads them. |
//! | `release`, `repair` | Calico's migration cannot be holding the lock. For a release, no pods are hidden, and the step warns if the operator is stopped or paused. |
//! | delete a block affinity | Its node exists, and another node owns the block. A needed `adopt` comes first. Calico's migration cannot be holding the lock. |
//! | create a pool | The simulation passes. The user chooses the range. Encapsulation, NAT and BGP export are copied from existing pools. |
//! | create a reservation, change settings | The simulation passes. A reservation for nodes never covers a whole pool. |
//! | enable or disable a pool | The simulation passes. The Tigera operator's Installation is changed first. Virtual machines that could not restart are listed. |
//! | state a missing mode of a pool | The encapsulation does not change. |
//! | delete a pool | `drain` reports that the deletion is safe. |
//! | change a pool annotation, start a probe pod | The pods can get addresses from the other pools. |
//! | delete a running pod, roll out a workload | The replacement pods can get addresses, and `Successors::harm` finds nothing. |
//! | delete a running pod that keeps data | In addition, it is not the only running pod of its Deployment or ReplicaSet. |
//! | roll out a workload, change its template | In addition, it is none of the `DataWorkloads`. |
//! | delete a pod that is not running | The pod is not static and does not belong to a virtual machine. |
//! | disable a pool, replace a running pod, restart calico-node | In addition, there is no `FatalReservation`. |

use ipam_objects::text::escape_json;
use ipam_objects::workloads::Workload;
use serde_json::{Value, json};

use super::Command;

fn ipamctl(words: &'static str) -> Command {
    Command::new("ipamctl").words(words)
}

fn kubectl(words: &'static str) -> Command {
    Command::new("kubectl").words(words)
}

fn in_namespace(namespace: &str, words: &'static str) -> Command {
    kubectl("-n").value(namespace).words(words)
}

// These commands check each object again before they write.

/// Allocates addresses to their users.
pub fn adopt() -> Command {
    ipamctl("adopt")
}

pub(crate) fn release() -> Command {
    ipamctl("release")
}

/// Releases the empty blocks of deleted nodes.
pub fn release_empty_blocks() -> Command {
    ipamctl("release --empty-blocks")
}

pub(crate) fn repair() -> Command {
    ipamctl("repair")
}

// This one changes no allocation.

/// Begins the command that deletes a BlockAffinity, which the operator may have done already.
pub(crate) fn delete_affinity() -> Command {
    kubectl("delete --ignore-not-found")
}

// These need a trial.

/// Creates a pool or a reservation from a line of JSON.
pub(crate) fn create(object: String) -> Command {
    Command {
        input: Some(object),
        ..kubectl("create -f -")
    }
}

/// Sets a field of a pool or of the IPAM configuration.
pub(crate) fn set_field(object: &str, field: &str, value: Value) -> Command {
    let patch = json!({"spec": {field: value}});
    kubectl("patch")
        .value(object)
        .words("--type merge -p")
        .value(patch)
}

pub(crate) fn delete_pool(object: &str) -> Command {
    kubectl("delete").value(object)
}

pub(crate) fn set_block_limit(limit: u32) -> Command {
    ipamctl("configure --max-blocks-per-host").value(limit)
}

pub(crate) fn set_strict_affinity(is_on: bool) -> Command {
    if is_on {
        ipamctl("configure --strict-affinity true")
    } else {
        ipamctl("configure --strict-affinity false")
    }
}

/// Begins the command that changes which pools namespaces or waiting pods name.
pub(crate) fn name_pools() -> Command {
    kubectl("annotate --overwrite")
}

/// Changes which pools the template of a workload names, and so rolls the workload out.
pub(crate) fn name_pools_in_template(
    namespace: &str,
    workload: &Workload,
    annotations: Value,
) -> Command {
    let template = json!({"metadata": {"annotations": annotations}});
    let path = workload.template_path().iter().rev();
    let patch = path.fold(template, |inner, key| json!({ *key: inner }));
    let command = in_namespace(namespace, "patch").value(object_of(workload));
    command
        .words("--type merge -p")
        .value(escape_json(&patch.to_string()))
}

/// Deletes one pod. No command deletes several.
pub(crate) fn delete_pod(namespace: &str, name: &str) -> Command {
    kubectl("delete pod -n").value(namespace).value(name)
}

/// Restarts a workload, and waits for the end of that.
pub(crate) fn roll_out(namespace: &str, object: &str) -> [Command; 2] {
    ["rollout restart", "rollout status"].map(|verb| in_namespace(namespace, verb).value(object))
}

/// Returns the name of a workload for kubectl.
pub(crate) fn object_of(
    Workload {
        kind, name, group, ..
    }: &Workload,
) -> String {
    let kind = kind.to_lowercase();
    match group.as_str() {
        "" | "apps" | "batch" => format!("{kind}/{name}"),
        group => format!("{kind}.{group}/{name}"),
    }
}

/// Starts a pod that does nothing, waits for it, and deletes it.
pub(crate) fn probe(namespace: &str) -> [Command; 3] {
    [
        "run ipamctl-probe --restart Never --image registry.k8s.io/pause:3.10",
        "wait pod/ipamctl-probe --for condition=Ready --timeout 2m",
        "delete pod/ipamctl-probe --now --ignore-not-found",
    ]
    .map(|words| in_namespace(namespace, words))
}

// No copy can show what these do, so their steps say what a person must know first.

pub(crate) fn unlock() -> Command {
    ipamctl("unlock")
}

/// Begins the command that opens an object in an editor.
pub(crate) fn edit() -> Command {
    kubectl("edit")
}

pub(crate) fn declare_out_of_service(node: &str) -> Command {
    let taint = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
    kubectl("taint node").value(node).words(taint)
}

pub(crate) fn delete_node(node: &str) -> Command {
    kubectl("delete node").value(node)
}

pub(crate) fn forget_tunnel(node: &str, annotation: &str) -> Command {
    kubectl("annotate node")
        .value(node)
        .value(format!("{annotation}-"))
}

pub(crate) fn restart_calico_node(node: &str) -> Command {
    kubectl("delete pod -A -l")
        .value("k8s-app in (calico-node,canal,calico-node-windows)")
        .words("--field-selector")
        .value(format!("spec.nodeName={node}"))
}

pub(crate) fn switch_off_default_pools(namespace: &str, daemon_set: &str) -> Command {
    in_namespace(namespace, "set env")
        .value(daemon_set)
        .words("NO_DEFAULT_POOLS=true CALICO_IPV4POOL_CIDR- CALICO_IPV6POOL_CIDR-")
}

pub(crate) fn restart_operator(namespace: &str, deployment: &str) -> Command {
    kubectl("rollout restart deployment -n")
        .value(namespace)
        .value(deployment)
}

pub(crate) fn stop_operator(namespace: &str, pod: &str) -> Command {
    kubectl("delete pod --wait=false --ignore-not-found -n")
        .value(namespace)
        .value(pod)
}
