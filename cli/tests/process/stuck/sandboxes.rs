//! What `doctor` and `stuck` make of failed sandboxes. The errors are those of Calico's source.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, on_dump};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{SandboxEvents as _, roomy, waiting_for_host_local, young};
use crate::support::sandbox_errors::{
    ADDRESS_TAKEN, BLOCK_LIMIT, NO_DATASTORE, POOL_FULL, SANDBOX, of_calico,
};
use crate::support::wording::wording;

const NO_POOL: &str = "cannot find a qualified ippool";
const NO_NODENAME: &str = "stat /var/lib/calico/nodename: no such file or directory";
/// An error of host-local, which may serve a second network.
const RANGE_FULL: &str =
    "failed to allocate for range 0: no IP addresses available in range set: 10.9.0.1-10.9.0.6";

/// Returns the same behind the thin and behind the thick plugin of Multus.
fn of_multus(error: &str) -> [String; 2] {
    let failed = "name=\"multus-cni-network\" failed (add)";
    let inner = format!(
        "[ns/w/8aaace7d:k8s-pod-network]: error adding container to network \"k8s-pod-network\": \
         plugin type=\"calico\" failed (add): {error}"
    );
    let config = json!({"clusterNetwork": "/host/etc/cni/net.d/10-calico.conflist",
        "cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus-shim"});
    [
        format!("{SANDBOX}: plugin type=\"multus\" {failed}: {inner}"),
        format!(
            "{SANDBOX}: plugin type=\"multus-shim\" {failed}: CmdAdd (shim): CNI request failed \
             with status 400: 'ContainerID:\"cc39aedf1e61\" IfName:\"eth0\" Path:\"\" ERRORED: \
             error configuring pod [ns/w] networking: {inner}\n': StdinData: {config}"
        ),
    ]
}

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

/// Returns a cluster in which 10.0.0.8 is allocated to the waiting pod `w`, since 20:30.
fn holding() -> Cluster {
    holding_since("20:30:00")
}

fn holding_since(time: &str) -> Cluster {
    let timestamp = format!("2026-11-29 {time} +0000 UTC");
    let owner = json!({"namespace": "ns", "pod": "w", "node": "a", "timestamp": timestamp});
    let cluster = roomy().block("10.0.0.8/29", "a", &[owner]);
    cluster.waiting("w", "a")
}

#[test]
fn the_errors_of_ipam_are_recognised_also_behind_multus() {
    for error in [
        POOL_FULL,
        BLOCK_LIMIT,
        ADDRESS_TAKEN,
        NO_POOL,
        "no configured Calico pools for node a",
        "the given pool (10.9.0.0/29) does not exist, or is not enabled",
        "error parsing pool \"old\": invalid CIDR address: old",
        "global strict affinity should not be false for Windows node",
        "failed to find or claim a block",
        "Calico is currently not ready to process requests",
        RANGE_FULL,
    ] {
        for message in of_multus(error).into_iter().chain([of_calico(error)]) {
            let found = doctor(&roomy().waiting("w", "a").failing("w", &message));
            found.needs(&["ipam-error-despite-room"]);
            let evidence = found.problems()[0]["evidence"].as_array().expect("a list");
            // The second piece says that the CNI configuration cannot be seen.
            assert_eq!(evidence.len(), 2, "{evidence:?}");
            // Only the end of a long piece of evidence is shown.
            let event = &evidence[0];
            assert!(
                event.as_str().is_some_and(|e| e.ends_with(error)),
                "{event}"
            );
        }
    }
}

#[test]
fn an_unknown_error_is_never_harmless() {
    let wording = wording!();
    let message = format!(
        "{SANDBOX}: plugin type=\"multus-shim\" name=\"multus-cni-network\" failed (add): CmdAdd \
         (shim): failed to send CNI request: EOF"
    );
    let waiting = roomy().waiting("w", "a");
    let not_ready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    let recorded = annotated("podIP", "10.0.0.8/32");
    for (cluster, kind) in [
        (waiting.clone(), "sandbox-fails"),
        (waiting.clone().with(young()), "sandbox-fails"),
        (waiting.clone().change("Node", not_ready), "waits-for-node"),
        (holding().with(recorded), "waits-with-address"),
        (waiting_for_host_local(), "waits-for-other-plugin"),
    ] {
        doctor(&cluster.failing("w", &message)).needs(&[kind]);
    }
    let failing = waiting.failing("w", &message);
    failing.waits(0, "sandbox-fails").worded(&wording);
}

#[test]
fn a_failure_before_the_present_sandbox_is_over() {
    let cluster = holding().with(annotated("podIP", "10.0.0.8/32"));
    let cluster = cluster.failing("w", &of_calico(POOL_FULL));
    let failed_at = |time: &str| {
        let last = json!({"lastTimestamp": format!("2026-11-29T{time}Z")});
        doctor(&cluster.clone().with(last))
    };
    failed_at("20:29:59").needs(&[]);
    failed_at("20:30:00").needs(&["ipam-error-despite-room"]);
}

#[test]
fn a_failure_after_calico_is_over_only_once_an_allocation_has_outlived_an_attempt() {
    let timeout = format!(
        "{SANDBOX}: error adding container to network \"macvlan\": context deadline exceeded"
    );
    let retrying = |allocated: &str, pod: Value, message: &str| {
        let cluster = holding_since(allocated).with(annotated("podIP", "10.0.0.8/32"));
        let cluster = cluster.with(pod).failing("w", message);
        doctor(&cluster.with(json!({"lastTimestamp": "2026-11-29T20:30:00Z"})))
    };
    // It is 20:35:20.
    for pod in [json!({}), annotated("ipAddrs", r#"["10.0.0.8"]"#)] {
        retrying("20:30:21", pod.clone(), &timeout)
            .needs(&["waits-with-address"])
            .mentions(&["context deadline exceeded"]);
        retrying("20:30:20", pod.clone(), &timeout).needs(&[]);
        // The allocation disproves these errors.
        for error in [POOL_FULL, ADDRESS_TAKEN, NO_NODENAME, NO_DATASTORE] {
            retrying("20:35:10", pod.clone(), &of_calico(error)).needs(&[]);
        }
        let of_second = timeout.replace("context deadline exceeded", NO_DATASTORE);
        retrying("20:35:10", pod, &of_second).needs(&["waits-with-address"]);
    }
    retrying("20:35:10", json!({}), &of_calico(RANGE_FULL)).needs(&["waits-with-address"]);
    // The Event is about an earlier pod of this name.
    let successor = json!({"metadata": {"creationTimestamp": "2026-11-29T20:31:00Z"}});
    retrying("20:35:10", successor, &timeout).needs(&[]);
}

#[test]
fn calico_node_gets_time_to_set_up_a_new_node() {
    let created =
        |time: &str| json!({"metadata": {"creationTimestamp": format!("2026-11-29T{time}Z")}});
    let starting = |node: &str, pod: &str, error: &str| {
        let cluster = roomy().node("new").with(created(node));
        let cluster = cluster.waiting("w", "new").with(created(pod));
        doctor(&cluster.failing("w", &of_calico(error)))
    };
    // It is 20:35:20.
    starting("20:00:00", "20:34:21", NO_NODENAME).needs(&[]);
    // An autoscaler adds a node for pods that exist already.
    starting("20:25:21", "20:20:00", NO_NODENAME).needs(&[]);
    starting("20:25:20", "20:34:20", NO_NODENAME).needs(&["waits-for-calico-node"]);
    starting("20:35:00", "20:35:00", "unheard of").needs(&["sandbox-fails"]);
}

#[test]
fn an_old_sandbox_is_the_cause_whatever_the_annotations_say() {
    let wording = wording!();
    let fixed = holding().with(annotated("ipAddrs", r#"["10.0.0.8"]"#));
    for recorded in [
        json!({}),
        annotated("podIP", ""),
        annotated("podIP", "10.0.0.8/32"),
    ] {
        let pending = fixed.clone().with(recorded);
        let restarted = pending
            .clone()
            .with(json!({"status": {"phase": "Running"}}));
        let refused = pending.clone().failing("w", &of_calico(ADDRESS_TAKEN));
        for cluster in [&pending, &restarted, &refused] {
            cluster.waits(2, "old-sandbox").mentions(&["10.0.0.8"]);
            let found = doctor(cluster);
            let commands = found.needs(&["old-sandbox"]).commands();
            assert_eq!(commands[0], "kubectl delete pod -n ns w");
        }
        // Without Events, it may as well pull its image.
        doctor(&pending).worded(&wording);
        doctor(&pending.with(young())).needs(&[]);
    }
}

#[test]
fn the_families_of_the_cni_configuration_need_pools() {
    let wording = wording!();
    let configured = |v6: &str| {
        let ipam = json!({"type": "calico-ipam", "assign_ipv4": "true", "assign_ipv6": v6});
        let config = json!({"plugins": [{"type": "calico", "ipam": ipam}]}).to_string();
        roomy()
            .core("ConfigMap", "calico-config")
            .with(json!({"metadata": {"namespace": "kube-system"},
                "data": {"cni_network_config": config}}))
    };
    doctor(&configured("false")).needs(&[]);
    let dual = configured("true");
    doctor(&dual).needs(&["no-pool"]).affects(&["a"]);
    let by_tigera = json!({"spec": {"clusterType": "k8s,kdd,operator"}});
    doctor(&dual.clone().change("ClusterInformation", by_tigera)).needs(&[]);

    let waiting = dual.waiting("w", "a").with(young());
    let waiting = waiting.failing("w", &of_calico(NO_POOL));
    waiting.waits(2, "no-pool").worded(&wording);
    let found = doctor(&waiting);
    found.needs(&["no-pool"]).mentions(&["assign_ipv6"]);
    found.suggests(&["--add-pool ipv6-1="]);
    doctor(&waiting.pool("six", "fd00::/120")).needs(&[]);
}

#[test]
fn an_unreachable_datastore_is_not_a_stage_after_ipam() {
    let cluster = holding().with(annotated("podIP", "10.0.0.8/32"));
    doctor(&cluster.failing("w", &of_calico(NO_DATASTORE))).needs(&["sandbox-fails"]);
}

#[test]
fn the_error_of_one_pod_among_several_is_attributed_to_that_pod() {
    let wording = wording!();
    let first = "a-controller-with-a-long-name-7d9c5b8f6d-x2x7k";
    let [error, _] = of_multus(NO_DATASTORE);
    let cluster = roomy()
        .waiting(first, "a")
        .failing(first, &error)
        .waiting("w", "a")
        .failing("w", &of_calico("Unauthorized"));
    doctor(&cluster).needs(&["sandbox-fails"]).affects_count(2);
    for command in ["doctor", "stuck"] {
        let (output, _) = on_dump(&cluster.complete(), &[command]);
        wording.add(&output);
    }
}
