//! Checks that the schedule explorer detects each injected fault, with a pair of operations that
//! exposes the fault.

use ipam::fault_injection::{InjectedFault, inject};
use ipam_explorer::ops::Op;
use ipam_explorer::seeds::Seed;
use ipam_explorer::{FaultLimit, explore, replay};
use ipam_tests::say;

/// Explores a group of operations with the fault injected, and replays the violation with and
/// without the fault.
fn assert_detected(fault: InjectedFault, seed: Seed, ops: &[Op]) {
    let faults = if ops.len() > 2 {
        FaultLimit::None
    } else {
        FaultLimit::One
    };
    assert_eq!(
        explore(seed, ops, faults).violation,
        None,
        "no violation without the fault"
    );
    inject(Some(fault));
    let found = explore(seed, ops, faults).violation;
    let (schedule, why) =
        found.unwrap_or_else(|| panic!("{fault:?} is not detected with {seed:?} {ops:?}"));
    let again = replay(&schedule);
    inject(None);
    say(format_args!(
        "{fault:?} is detected with {seed:?} {ops:?}: {schedule}: {why}"
    ));
    assert_eq!(
        again,
        Err(why),
        "the printed schedule reproduces the violation"
    );
    assert_eq!(
        replay(&schedule),
        Ok(()),
        "no violation in the same schedule without the fault"
    );
}

macro_rules! detection_tests {
    ($($test:ident: $fault:ident by $seed:ident $($op:ident)+;)*) => {
        $(#[test]
        fn $test() {
            assert_detected(InjectedFault::$fault, Seed::$seed, &[$(Op::$op),+]);
        })*

        #[test]
        fn every_injected_fault_is_detected_by_a_test() {
            let covered = [$(InjectedFault::$fault),*];
            assert!(covered.len() >= 25 && InjectedFault::ALL.iter().all(|f| covered.contains(f)),
                "{covered:?}");
        }
    };
}
detection_tests! {
    detects_a_release_without_the_sequence_number: ReleaseWithoutSequence by Used Release Reuse;
    detects_a_handle_counted_after_the_block_write: CountAfterWrite by Used AssignA AssignB;
    detects_an_existing_handle_that_is_not_counted: CountOnce by Used AssignA AssignMore;
    detects_a_second_family_that_is_not_counted: CountSecondOnce by Dual AssignBoth AssignA;
    detects_a_handle_decremented_before_the_release: LowerBeforeRelease by Used AssignA Release;
    detects_a_handle_deleted_while_it_has_addresses: LowerDeletes by Used AssignA AssignMore;
    detects_a_reverted_write_with_unknown_outcome: UndoUnknown by Used AssignA AssignB;
    detects_an_unknown_outcome_treated_as_success: UnknownIsDone by Used AssignA AssignB;
    detects_an_old_decision_written_after_a_conflict: WriteOldDecision by Used AssignA Release;
    detects_a_block_deleted_without_reading_it_again: DeleteUnread by Free AssignA AssignB;
    detects_a_deletion_of_a_block_with_addresses: DeleteFull by Used AssignA ReleaseHost;
    detects_counts_dropped_by_a_release_by_handle: DropCounts by Used AssignMore ReleaseHandle;
    detects_a_move_without_a_check_of_the_owner: MoveAnything by Used Reuse Move;
    detects_a_release_by_handle_of_other_addresses: ReleaseOthers by Used AssignA ReleaseHandle;
    detects_a_deletion_reported_by_two_clients: GoneIsDeleted by Orphan Release ReleaseHandle;
    detects_a_mark_that_a_failed_release_leaves: LeaveMark by Free AssignA ReleaseAffinity;
    detects_a_decrement_of_a_recreated_handle: LowerAnyRow by Orphan Release ReleaseHandle
        AssignMore;
    detects_an_affinity_confirmed_before_its_block_exists: ConfirmFirst by Nothing ClaimA Collect;
    detects_a_new_claim_beyond_the_limits_after_a_lost_one: UnlimitedClaims by Limited AssignA ClaimB;
    detects_a_confirmed_affinity_demoted_after_a_failed_read: DemoteUnread by Used ClaimA Release;
    detects_a_failed_read_treated_as_a_missing_row: UnreadIsMissing by Used Release AssignB;
    detects_a_failed_read_reported_as_an_unknown_write: UnreadIsUnknown by Used SetOwner AssignB;
    detects_an_undecodable_block_treated_as_missing: UndecodableIsMissing by BadBlock
        ReleaseAffinity AssignA;
    detects_a_claim_over_an_undecodable_block: ClaimOverUndecodable by BadOverlap AssignA AssignB;
    detects_a_claim_while_a_block_may_be_anywhere: ClaimAnywhere by BadBlockAnywhere AssignA Release;
    detects_a_release_of_the_blocks_of_other_hosts: ReleaseOtherHosts by Free AssignB ReleaseHost;
    detects_a_release_of_a_block_that_is_not_empty: ReleaseNonEmpty by Used ReleaseAffinity AssignA;
    detects_failures_left_out_of_a_result: OmitFailures by BadBlock ReleaseHost AssignA;
    detects_an_audit_that_ignores_undecodable_blocks: AuditUndecodable by BadBlock AssignA Collect;
    detects_an_undo_of_the_allocation_of_another_client: UndoAnyAllocation by LastOfOthers TwoOrNone
        ReleaseHandle AssignB;
    detects_a_cooldown_of_an_unused_address: CoolUnused by DualFull BothOrNone Collect;
    detects_an_address_reported_after_its_undo: KeepUndone by DualFull BothOrNone AssignB;
}
