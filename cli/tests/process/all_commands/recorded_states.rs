//! The answers for states that the real Calico has written.

use serde_json::Value;

use crate::support::diagnosed::Diagnosed;
use crate::support::printed::Printed;
use crate::support::shell::run;
use crate::support::wording::wording;

/// Runs a command on files of `tests/data/recorded/states`, as of the time of their recording.
fn on_state(state: &str, time: &str, command: &str) -> Printed {
    let line =
        format!("{command} -o wide --now 2026-12-29T{time}Z --from {STATES}/{state}.yaml.gz");
    Printed::by(&line.split(' ').collect::<Vec<_>>())
}

/// Returns what `doctor` reports for such a state.
fn diagnosed(state: &str, time: &str) -> Diagnosed {
    let line = format!("doctor -o json --now 2026-12-29T{time}Z --from {STATES}/{state}.yaml.gz");
    let (out, notes, status) = run(&line.split(' ').collect::<Vec<_>>());
    let list: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{notes}"));
    Diagnosed {
        item: list["items"][0].clone(),
        status: status.expect("not killed"),
    }
}

const STATES: &str = "tests/data/recorded/states";

#[test]
fn default_installations_are_healthy() {
    let wording = wording!();
    for (state, time) in [
        ("tigera-healthy", "05:30:59"),
        ("tigera-v3-healthy", "05:45:11"),
        ("manifest-taken-over", "05:24:07"),
        ("migration-complete", "05:28:37"),
        ("tigera-drained", "05:36:00"),
    ] {
        diagnosed(state, time).needs(&[]);
    }
    on_state("tigera-drained", "05:36:00", "drain default-ipv4-ippool").worded(&wording);
}

#[test]
fn addresses_of_nodes_that_may_still_run_are_kept() {
    let wording = wording!();
    on_state("tigera-node-not-ready", "05:38:38", "explain 192.168.1.73")
        .never_suggests(&["ipamctl release"])
        .mentions(&["leaked"])
        .worded(&wording);
    on_state("tigera-node-deleted", "05:39:03", "explain node/n1")
        .never_suggests(&["ipamctl release"])
        .mentions(&["vxlanTunnelAddress"]);
}

#[test]
fn a_deleted_pool_gets_no_guessed_settings() {
    let wording = wording!();
    let simulate = "simulate --add-pool ipv4-1=172.16.0.0/16";
    on_state("vxlan-pool-deleted", "05:47:44", simulate)
        .never_suggests(&["kubectl create"])
        .mentions(&["#restoring-a-pool"])
        .worded(&wording);
    // Nothing shows that this pool should have had an encapsulation.
    diagnosed("vxlan-pool-recreated", "05:48:49").needs(&[]);
}

#[test]
fn pools_of_the_tigera_operator_are_changed_without_its_api_server() {
    let wording = wording!();
    on_state("tigera-full-apiserver-down", "05:32:54", "doctor")
        .suggests(&["--add-pool"])
        .omits(&["Installation"]);
    on_state("tigera-pool-added-in-installation", "05:34:22", "doctor")
        .mentions(&["n4"])
        .omits(&["Installation"])
        .worded(&wording);
    on_state("tigera-pool-disabled-apiserver-down", "05:40:01", "doctor")
        .suggests(&["kubectl edit installation", "kubectl patch ippools"]);
}

#[test]
fn a_pool_that_is_being_deleted_is_seen() {
    let wording = wording!();
    on_state("v3-pools-terminating", "05:54:19", "show").mentions(&["deleting"]);
    on_state("v3-pools-terminating", "05:54:19", "doctor")
        .suggests(&["--add-pool"])
        .worded(&wording);
    on_state("tigera-v3-after-split-advice", "05:45:44", "doctor")
        .mentions(&["default-ipv4-ippool-2"])
        .worded(&wording);
    diagnosed("tigera-v3-terminating-pool-called-healthy", "05:46:47")
        .needs(&["deleting-pool"])
        .affects_count(14)
        .suggests(&["drain default-ipv4-ippool-2"]);
}

#[test]
fn the_middle_of_a_migration_is_recognised() {
    let wording = wording!();
    let doctor = format!("doctor --from {STATES}/migration-converged.events.json.gz");
    on_state("migration-converged", "05:27:51", &doctor)
        .suggests(&["get datastoremigrations"])
        .worded(&wording);
    for command in ["doctor", "check"] {
        on_state("migration-stalled", "05:25:55", command)
            .never_suggests(&["ipamctl repair", "ipamctl release"])
            .mentions(&["#during-the-migration-to-v3"]);
    }
}

#[test]
fn the_users_of_pools_are_named() {
    diagnosed("loadbalancer-full", "05:24:15")
        .needs(&["load-balancer-pool-full"])
        .affects(&["shop/s5"])
        .suggests(&["--add-pool lb-2="]);
    on_state("before-split", "05:24:28", "drain default-ipv4-ippool")
        .mentions(&["namespace/batch"]);
    on_state("before-split", "05:24:28", "drain lb").mentions(&["service/s1"]);
    on_state("v3-after-split", "05:52:33", "doctor").suggests(&["ipamctl adopt"]);
}
