//! Explores the schedules of the operator on small clusters, runs random ones on larger clusters, and
//! checks that each fault that can be injected into the operator is detected.

use ipam_explorer::operator::{Scenario, explore, explore_forgetful, replay, wander};
use ipam_explorer::random_schedules;
use ipam_operator::fault_injection::{InjectedFault, inject};
use ipam_tests::say;

macro_rules! scenario_tests {
    ($($test:ident: $scenario:ident;)*) => {
        $(#[test]
        fn $test() {
            let explored = explore(Scenario::$scenario);
            say(format_args!("{:?}: {explored}", Scenario::$scenario));
            assert_eq!(explored.violation, None);
        })*

        #[test]
        fn every_scenario_is_explored() {
            let covered = [$(Scenario::$scenario),*];
            assert!(Scenario::ALL.iter().all(|scenario| covered.contains(scenario)));
        }
    };
}
scenario_tests! {
    reassigned_address_is_kept: Reassigned;
    address_assigned_again_to_its_handle_is_kept: AssignedAgain;
    pod_on_a_new_node_keeps_its_address: NewNode;
    pod_deleted_by_force_keeps_its_address_while_it_runs: Forced;
    unreported_address_of_a_running_pod_is_kept: TwoAddresses;
    address_of_a_pod_with_an_undecodable_block_is_kept: Undecodable;
    reported_address_of_another_pod_is_kept: Adopted;
    leak_in_an_excluded_namespace_is_kept: ExcludedNamespace;
    leak_on_an_excluded_node_is_kept: ExcludedNode;
    only_the_replica_with_the_lease_writes: Lease;
    leak_is_reclaimed_after_a_restart: Restart;
    nothing_is_written_until_all_watches_are_synced: Watch;
    returning_node_keeps_its_block: ReturningNode;
    pods_that_vanish_by_mistake_keep_their_addresses: VanishedPods;
    nodes_that_vanish_by_mistake_keep_their_addresses: VanishedNodes;
    restart_and_failover_keep_the_addresses_of_vanished_nodes: VanishedNodesAndRestarts;
    restart_and_failover_do_not_reset_the_circuit_breaker: BrakeAndRestarts;
}

#[test]
fn replicas_that_forget_their_safeguards_are_detected() {
    for (scenario, rule) in [
        (Scenario::Restart, "grace period of a restart"),
        (Scenario::VanishedNodesAndRestarts, "running pod"),
        (Scenario::BrakeAndRestarts, "running pod"),
    ] {
        let violation = explore_forgetful(scenario).violation;
        let (_, why) = violation.unwrap_or_else(|| panic!("not detected with {scenario:?}"));
        assert!(why.contains(rule), "{scenario:?}: {why}");
    }
}

/// Runs random schedules. `EXPLORER_WALKS` sets their number, and `EXPLORER_FROM` the random seed of
/// the first.
#[test]
fn random_schedules_of_larger_clusters_keep_the_invariants() {
    let mut actions = 0;
    for number in random_schedules(300) {
        match wander(number) {
            Ok(completed) => actions += completed,
            Err((schedule, why)) => panic!("number {number}: {schedule}\n    {why}"),
        }
    }
    say(format_args!(
        "the operator completed {actions} actions in random schedules"
    ));
    assert!(actions > 0);
}

/// Random schedules that never led to a critical situation would keep the invariants, too.
#[test]
fn random_schedules_detect_injected_faults() {
    for fault in [
        InjectedFault::IgnoreGracePeriod,
        InjectedFault::ReleaseSingly,
        InjectedFault::ReleaseAnyHandle,
        InjectedFault::ForgetLeakTimer,
        InjectedFault::LoseUpdates,
        InjectedFault::IgnoreUnsynced,
    ] {
        inject(Some(fault));
        let found = (1..=200).find(|number| wander(*number).is_err());
        inject(None);
        say(format_args!(
            "{fault:?} is detected by random schedule {found:?}"
        ));
        assert!(found.is_some(), "{fault:?}");
    }
}

/// Explores a scenario with the fault injected, which must break the rule.
fn assert_detected(fault: InjectedFault, scenario: Scenario, rule: &str) {
    inject(Some(fault));
    let found = explore(scenario).violation;
    let again = found
        .as_ref()
        .map(|(schedule, _)| replay(scenario, schedule));
    inject(None);
    let (schedule, why) =
        found.unwrap_or_else(|| panic!("{fault:?} is not detected with {scenario:?}"));
    say(format_args!(
        "{fault:?} is detected with {scenario:?}: {schedule}: {why}"
    ));
    assert!(why.contains(rule), "another rule is broken: {why}");
    assert_eq!(
        again,
        Some(Err(why.clone())),
        "the printed schedule reproduces the violation"
    );
    assert_ne!(
        replay(scenario, &schedule),
        Err(why),
        "only the fault causes the violation"
    );
}

macro_rules! detection_tests {
    ($($test:ident: $fault:ident by $scenario:ident, $rule:literal;)*) => {
        $(#[test]
        fn $test() {
            assert_detected(InjectedFault::$fault, Scenario::$scenario, $rule);
        })*

        #[test]
        fn every_injected_fault_is_detected_by_a_test() {
            let covered = [$(InjectedFault::$fault),*];
            assert!(InjectedFault::ALL.iter().all(|fault| covered.contains(fault)), "{covered:?}");
        }
    };
}
detection_tests! {
    detects_a_release_without_recheck: SkipRecheck by NewNode, "running pod";
    detects_a_failed_read_treated_as_absence: UnreadIsAbsent by NewNode, "running pod";
    detects_a_returned_node_ignored_by_the_recheck: IgnoreReturnedNode by NewNode, "running pod";
    detects_an_opt_out_ignored_by_the_recheck: IgnoreLiveOptOut by ExcludedNode, "excluded";
    detects_a_release_without_the_sequence_number: ReleaseAnySequence by AssignedAgain,
        "running pod";
    detects_a_release_without_the_handle: ReleaseAnyHandle by Reassigned, "running pod";
    detects_a_release_within_the_grace_period: IgnoreGracePeriod by Forced, "running pod";
    detects_the_grace_period_of_an_earlier_allocation: KeepLeakTimer by Forced, "running pod";
    detects_a_leak_that_is_never_checked_again: ForgetLeakTimer by Forced, "nothing is due";
    detects_a_release_of_half_a_handle: ReleaseSingly by TwoAddresses, "running pod";
    detects_an_ignored_quarantine: IgnoreQuarantine by Undecodable, "running pod";
    detects_an_ignored_opt_out: IgnoreOptOuts by ExcludedNamespace, "excluded";
    detects_an_ignored_report_during_a_pass: IgnoreLaterReport by Adopted, "running pod";
    detects_an_ignored_opt_out_during_a_pass: IgnoreChangedBasis by ExcludedNamespace, "excluded";
    detects_updates_lost_during_a_pass: LoseUpdates by Adopted, "running pod";
    detects_writes_after_the_loss_of_the_lease: IgnoreLostLease by Lease, "without the lease";
    detects_a_new_leader_that_does_not_scan: SkipTakeOverScan by Lease, "nothing is due";
    detects_writes_before_all_watches_are_synced: IgnoreUnsynced by Watch, "not synced";
    detects_a_released_block_of_a_returned_node: SkipNodeRecheck by ReturningNode, "last block";
    detects_a_circuit_breaker_that_never_engages: IgnoreBrake by VanishedPods, "running pod";
    detects_an_ignored_mass_departure: IgnoreMassDeparture by VanishedNodes, "running pod";
    detects_a_failed_release_that_is_not_retried: ForgetFailure by ExcludedNamespace,
        "nothing is due";
}
