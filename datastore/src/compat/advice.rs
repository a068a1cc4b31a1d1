//! A general sentence for each kind of finding, which only users of the library still ask for. The
//! programs give the steps of a diagnosis, which name the objects.

use ipam::audit::FindingKind;

/// Advice for findings that index repair corrects.
const REPAIR: &str = "run `ipamctl repair`; the operator repairs this only with `mode: enforce` \
                      and `gc.indexRepair: repair`";

/// Returns what can be done about a finding.
pub fn advice(kind: FindingKind) -> &'static str {
    match kind {
        FindingKind::HandleCount
        | FindingKind::HandleOrphan
        | FindingKind::HandleMissing
        | FindingKind::HalfDeleted
        | FindingKind::AffinityPendingWithoutBlock
        | FindingKind::AffinityWithoutBlock
        | FindingKind::AffinityStale
        | FindingKind::AffinityState
        | FindingKind::BlockWithoutAffinity
        | FindingKind::DuplicateAffinity => REPAIR,
        FindingKind::BlockUnownedEmpty => {
            "nothing is urgent: `ipamctl repair` deletes the block, as does the operator with \
             `mode: enforce` and `gc.indexRepair: repair`; from Calico v3.32, a node that needs a \
             block takes it over"
        }
        FindingKind::ReservedAllocated => {
            "nothing, if the reservation is newer than the allocation; otherwise restart the pod"
        }
        FindingKind::BlocksOverlap => {
            "do not delete a block; restart the pods of the smaller block, and wait until it is empty"
        }
        FindingKind::BlockInvalid => "check which program writes the block: its content is invalid",
        FindingKind::BadObject => {
            "correct the object with `kubectl edit`; while it cannot be decoded, nothing \
             related to it is released"
        }
        FindingKind::UsedUnallocated => {
            "run `ipamctl adopt` before any pod is restarted: another pod may receive the same \
             address"
        }
        FindingKind::UsedByOther | FindingKind::UsedTwice => {
            "restart the pod to which the address is not allocated; a restart of the owner would \
             free an address that the other pod still uses"
        }
        FindingKind::TunnelUnreported | FindingKind::TunnelDuplicate => {
            "restart calico-node on the node, which assigns its tunnel address again"
        }
        FindingKind::OutsidePools => {
            "restart the pod if it should use one of the enabled pools, for example after a migration"
        }
        FindingKind::SandboxesLeft => {
            "read the events of the pod with `kubectl describe pod`, and correct what makes its \
             sandbox fail; deleting the pod makes all of its addresses leaks, which can be released"
        }
        FindingKind::NodeNameUnknown => {
            "if the pod was moved from a deleted node, nothing; otherwise drain its node, and set \
             `nodename` in the CNI configuration there to the name of the Node"
        }
        FindingKind::OtherIpam => "nothing: those pods need no allocation",
        FindingKind::UsedUnreserved => {
            "add the address to an IPReservation, or another pod may receive it; a restart does \
             not help"
        }
        FindingKind::NodeAddressUsed => {
            "add the network of the nodes to an IPReservation, then restart the pod; for a tunnel, \
             remove its annotation from the Node and restart calico-node there"
        }
        FindingKind::PoolContainsNodes => "add the network of the nodes to an IPReservation",
        FindingKind::PoolUnusable => {
            "correct a selector with `kubectl edit`; for another CIDR or block size, create a new \
             pool and disable this one"
        }
        FindingKind::NodeWithoutRoom | FindingKind::TunnelWithoutRoom => {
            "release leaked addresses, or add a pool that selects the node; at the limit of \
             blocks, raise it with `ipamctl configure --max-blocks-per-host NUMBER`, which requires strict \
             affinity; a Windows node gets only one block, so see `ipamctl room` for its remedy"
        }
        FindingKind::StrictAffinityRequired => "run `ipamctl configure --strictaffinity=true`",
        FindingKind::TunnelUnused => {
            "restart calico-node on the node, which releases the tunnel addresses it does not need"
        }
        FindingKind::ServiceGone => {
            "check that calico-kube-controllers runs its controller `loadbalancer`, which releases \
             the address; or, unless it is the newest of the Service's several addresses, run \
             `ipamctl release --unowned ADDRESS`, and then restart calico-kube-controllers"
        }
    }
}
