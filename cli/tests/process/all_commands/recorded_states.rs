//! The answers for states that the real Calico has written.

use crate::support::shell::{assert_says, run};

/// Runs a command on files of `tests/data/recorded/states`, as of the time of their recording.
#[track_caller]
fn says(state: &str, time: &str, command: &str, parts: &[&str]) {
    let line =
        format!("{command} -o wide --now 2026-12-29T{time}Z --from {STATES}/{state}.yaml.gz");
    let (out, notes, _) = run(&Vec::from_iter(line.split(' ')));
    assert_says(&(out + &notes), parts);
}

const STATES: &str = "tests/data/recorded/states";

#[test]
fn default_installations_are_healthy() {
    for (state, time) in [
        ("tigera-healthy", "05:30:59"),
        ("tigera-v3-healthy", "05:45:11"),
        ("manifest-taken-over", "05:24:07"),
        ("migration-complete", "05:28:37"),
        ("tigera-drained", "05:36:00"),
    ] {
        says(state, time, "doctor", &["IPAM is healthy"]);
    }
    says(
        "tigera-drained",
        "05:36:00",
        "drain default-ipv4-ippool",
        &["Safe: pool"],
    );
}

#[test]
fn addresses_of_nodes_that_may_still_run_are_kept() {
    says(
        "tigera-node-not-ready",
        "05:38:38",
        "explain 192.168.1.73",
        &["leaked", "not ready", "!ipamctl release"],
    );
    says(
        "tigera-node-deleted",
        "05:39:03",
        "explain node/n1",
        &["vxlanTunnelAddress", "!ipamctl release"],
    );
}

#[test]
fn a_deleted_pool_gets_no_guessed_settings() {
    let simulate = "simulate --add-pool ipv4-1=172.16.0.0/16";
    says(
        "vxlan-pool-deleted",
        "05:47:44",
        simulate,
        &["encapsulation", "#restoring-a-pool", "!kubectl create"],
    );
    // Nothing shows that this pool should have had an encapsulation.
    says(
        "vxlan-pool-recreated",
        "05:48:49",
        "doctor",
        &["IPAM is healthy"],
    );
}

#[test]
fn pools_of_the_tigera_operator_are_changed_without_its_api_server() {
    says(
        "tigera-full-apiserver-down",
        "05:32:54",
        "doctor",
        &["--add-pool", "!Installation"],
    );
    says(
        "tigera-pool-added-in-installation",
        "05:34:22",
        "doctor",
        &["n4", "tunnel", "!Installation"],
    );
    says(
        "tigera-pool-disabled-apiserver-down",
        "05:40:01",
        "doctor",
        &["kubectl edit installation", "kubectl patch ippools"],
    );
}

#[test]
fn a_pool_that_is_being_deleted_is_seen() {
    says("v3-pools-terminating", "05:54:19", "show", &["deleting"]);
    says(
        "v3-pools-terminating",
        "05:54:19",
        "doctor",
        &["is being deleted", "--add-pool", "!the pool again"],
    );
    says(
        "tigera-v3-after-split-advice",
        "05:45:44",
        "doctor",
        &["drained: default-ipv4-ippool-2"],
    );
    says(
        "tigera-v3-terminating-pool-called-healthy",
        "05:46:47",
        "doctor",
        &["not healthy", "14 addresses", "drain default-ipv4-ippool-2"],
    );
}

#[test]
fn the_middle_of_a_migration_is_recognised() {
    let doctor = format!("doctor --from {STATES}/migration-converged.events.json.gz");
    says(
        "migration-converged",
        "05:27:51",
        &doctor,
        &["still reads the locked", "get datastoremigrations"],
    );
    for command in ["doctor", "check"] {
        says(
            "migration-stalled",
            "05:25:55",
            command,
            &["migration", "!ipamctl repair", "!ipamctl release"],
        );
    }
}

#[test]
fn the_users_of_pools_are_named() {
    says(
        "loadbalancer-full",
        "05:24:15",
        "doctor",
        &["shop/s5", "pool lb is full"],
    );
    says(
        "before-split",
        "05:24:28",
        "drain default-ipv4-ippool",
        &["namespace/batch"],
    );
    says("before-split", "05:24:28", "drain lb", &["service/s1"]);
    says("v3-after-split", "05:52:33", "doctor", &["ipamctl adopt"]);
}
