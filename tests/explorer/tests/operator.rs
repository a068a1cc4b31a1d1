//! Explores the schedules of the operator on small clusters, and runs random ones on larger ones.

use ipam_explorer::operator::{Scenario, explore, explore_forgetful, wander};
use ipam_explorer::random_schedules;
use ipam_tests::say;

// With the word `fn`, tests/tools/ignored-tests finds the names.
macro_rules! scenario_tests {
    ($($(#[$attribute:meta])* fn $test:ident: $scenario:ident;)*) => {
        $(#[test]
        $(#[$attribute])*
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
    #[ignore = "needs optimisation"]
    fn reassigned_address_is_kept: Reassigned;
    #[ignore = "needs optimisation"]
    fn address_assigned_again_to_its_handle_is_kept: AssignedAgain;
    #[ignore = "needs optimisation"]
    fn pod_on_a_new_node_keeps_its_address: NewNode;
    #[ignore = "needs optimisation"]
    fn pod_deleted_by_force_keeps_its_address_while_it_runs: Forced;
    fn pod_of_a_silent_kubelet_keeps_its_address_while_it_runs: SilentKubelet;
    fn unreported_address_of_a_running_pod_is_kept: TwoAddresses;
    fn address_of_a_pod_with_an_undecodable_block_is_kept: Undecodable;
    #[ignore = "needs optimisation"]
    fn reported_address_of_another_pod_is_kept: Adopted;
    fn leak_in_an_excluded_namespace_is_kept: ExcludedNamespace;
    fn leak_on_an_excluded_node_is_kept: ExcludedNode;
    #[ignore = "needs optimisation"]
    fn only_the_replica_with_the_lease_writes: Lease;
    #[ignore = "needs optimisation"]
    fn leak_is_reclaimed_after_a_restart: Restart;
    fn nothing_is_written_until_all_watches_are_synced: Watch;
    #[ignore = "needs optimisation"]
    fn returning_node_keeps_its_block: ReturningNode;
    #[ignore = "needs optimisation"]
    fn release_of_a_spare_block_leaves_no_affinity: SpareBlock;
    fn pods_that_vanish_by_mistake_keep_their_addresses: VanishedPods;
    #[ignore = "needs optimisation"]
    fn nodes_that_vanish_by_mistake_keep_their_addresses: VanishedNodes;
    #[ignore = "needs optimisation"]
    fn restart_and_failover_keep_the_addresses_of_vanished_nodes: VanishedNodesAndRestarts;
    #[ignore = "needs optimisation"]
    fn restart_and_failover_do_not_reset_the_circuit_breaker: BrakeAndRestarts;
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
#[ignore = "needs optimisation"]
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
