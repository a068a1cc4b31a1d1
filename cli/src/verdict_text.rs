//! Verdicts as text for people. JSON and YAML show the original reasons, which scripts compare.

use ipam_accounting::VerdictKind;

/// Beginnings of the reasons that are not full clauses or that use an old term, each with its
/// replacement.
const BEGINNINGS: [(&str, &str); 12] = [
    (
        "released, and available again after its cooldown",
        "it was released but is not available again yet",
    ),
    ("reserved by", "it is reserved by"),
    ("reported by its pod", "its pod reports the address"),
    (
        "reported by a pod to which it is not allocated",
        "a pod other than its owner reports the address",
    ),
    ("reported by a node as its", "a node reports it as its"),
    (
        "tunnel address of a departed",
        "it is the tunnel address of a deleted",
    ),
    ("tunnel address of", "it is the tunnel address of"),
    ("load-balancer address", "it is the load balancer address"),
    (
        "the allocation names no pod, tunnel or VM as its owner",
        "its recorded owner is not a pod, tunnel or VM",
    ),
    (
        "its node has departed, and the pod of that name has neither a node nor an address",
        "its node was deleted, and the current pod with that name has no node or address",
    ),
    (
        "allocated more than 10 minutes before the pod of that name was created, and that pod",
        "it was allocated over 10 minutes before its pod was recreated, and the new pod",
    ),
    ("left by", "it was left behind by"),
];

/// Returns the reason for a verdict as a full clause about the address.
pub(crate) fn clause(reason: &str) -> String {
    for (old, new) in BEGINNINGS {
        if let Some(rest) = reason.strip_prefix(old) {
            return format!("{new}{rest}");
        }
    }
    reason.to_owned()
}

/// Returns a verdict together with its reason.
pub(crate) fn with_reason(verdict: VerdictKind, reason: &str) -> String {
    if let Some(rest) = reason.strip_prefix("in use by ") {
        return format!("{verdict}. It is in use by {rest}");
    }
    format!("{verdict}, because {}", clause(reason))
}
