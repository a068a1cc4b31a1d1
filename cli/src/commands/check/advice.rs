//! What a user can do about a leaked or unknown address.

use ipam_accounting::VerdictKind;
use ipam_accounting::schedule::LeakState;

use super::CheckedAllocation;

/// Returns what can be done about an address.
pub(super) fn for_allocation(a: &CheckedAllocation) -> &'static str {
    match (a.verdict, a.state) {
        (VerdictKind::Leaked, _) if a.is_kept => {
            "run `ipamctl explain` with the address to see what keeps it"
        }
        (VerdictKind::Leaked, Some(LeakState::GcOff)) => {
            "run `ipamctl release`: with a leak grace period of 0, the operator keeps the address"
        }
        (VerdictKind::Leaked, _) => {
            "the operator releases the address in enforce mode; otherwise run `ipamctl release`"
        }
        (VerdictKind::Unknown, _) => {
            "run `ipamctl explain` with the address to see what is uncertain"
        }
        _ => "",
    }
}
