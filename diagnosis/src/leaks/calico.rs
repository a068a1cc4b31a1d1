//! What the node controller of calico-kube-controllers does with the leaks.
//!
//! It releases most of what is leaked by our rules, a grace period after it has first seen the leak,
//! and at once on a deleted node. It knows nothing of nodes that are not ready, opt-outs or the
//! circuit breaker. `docs/reference/rules.md` lists what it keeps.
//!
//! No object shows whether it works, or since when an address is leaked. But an operator knows when
//! it first saw a leak, and a leak is never older than its allocation. One of the two must show
//! that the controller is not late.
//!
//! # Why it is safe to release what calico-kube-controllers keeps
//!
//! * `pod-finished` with no address in the status, or with an invalid annotation: `Succeeded` and
//!   `Failed` are final, and the kubelet has stopped all containers.
//! * `pod-network-gone`: the CNI plugin has reported that the network was removed, no container is
//!   running, and the deletion timestamp has passed.
//! * `pod-recreated`: a sandbox is never older than its pod, except for static pods, which the rule
//!   skips. A node whose clock is more than ten minutes behind still has the grace period to
//!   report the address.
//! * `pod-unscheduled`: a pod without a node has no sandbox, the recorded node was deleted, and the
//!   grace period applies.
//! * `pod-sandbox-replaced`: the kubelet stops a sandbox before it creates the next one, and never
//!   returns to an earlier sandbox.
//! * `pod-has-other-address` with `podIP` but no `podIPs`, or with no node: the kubelet sets both
//!   fields for the current sandbox, and all addresses of that sandbox are kept together.
//! * An allocation without a handle or node still specifies its pod, which is rechecked as usual.
//!   The grace period always applies.
//! * A VM address that has only an alternate owner, only a handle, or no `pod` attribute: the
//!   recheck confirms that neither the VM nor a standalone instance exists.
//! * An empty block with only Windows host reservations, or a node's last block outside all pools:
//!   the block is kept if a pod or node reports any of its addresses.
//! * A node's last block whose release was interrupted: the write fails if an address has been
//!   assigned in the meantime.
//! * An unlabelled affinity of a deleted node: the recheck confirms that the node is absent, and
//!   the block is empty, missing or owned by another node.

use chrono::TimeDelta;
use ipam_accounting::facts::{Finished, Lookup, OwnerClass};
use ipam_accounting::inventory::{CachedBlock, Slot};
use ipam_accounting::judge::Leak as Rule;
use ipam_accounting::schedule::HeldBy;
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipam_inspect::release_rules::{Obstacle, keeps_leaks};
use ipam_objects::update::ControllerSettings;

use super::{Fate, Leak};
use crate::{OperatorPresence, OperatorState, Step};

/// Start of the names of its pods.
const POD: &str = "calico-kube-controllers-";
/// Its namespaces with the Tigera operator, and with Calico's manifests.
const NAMESPACES: [&str; 2] = ["calico-system", "kube-system"];

/// Number of grace periods after which the controller is late. It looks for leaks twice in each
/// grace period, which can delay both the start of the wait and the release.
const MAX_GRACE_PERIODS: i32 = 2;

/// The step that shows whether the controller is late.
pub(super) const CHECK_AGAIN: &str = "check again after twice the grace period (30 minutes by \
    default). If the same leaks remain, calico-kube-controllers may be failing";

/// A controller that is set to release leaks, and whose pod has started.
pub(super) struct CalicoController<'a> {
    cache: &'a Inventory,
    grace: TimeDelta,
    now: Time,
}

impl<'a> CalicoController<'a> {
    /// Returns `None` unless it runs.
    pub(super) fn find(
        cache: &'a Inventory,
        settings: Option<ControllerSettings>,
        now: Time,
    ) -> Option<Self> {
        let settings = settings?;
        let grace = settings.leak_grace.unwrap_or_default();
        (settings.other_collector && has_pod(cache)).then_some(Self { cache, grace, now })
    }

    /// Corrects the forecast of a leak, which so far knows only the operator. `age` is the time
    /// since the operator first saw the leak.
    pub(super) fn revise(&self, leak: &mut Leak, age: Option<TimeDelta>) {
        let Some((block, slot)) = self.cache.slot(leak.at) else {
            return;
        };
        if !self.releases(block, slot) {
            return;
        }
        match leak.fate {
            Fate::Released
            | Fate::UnreadOperator
            | Fate::Calico
            | Fate::CalicoAgeUnknown
            | Fate::CalicoLate => {}
            Fate::NoGracePeriod
            | Fate::Audit
            | Fate::Paused
            | Fate::Stopped
            | Fate::NoOperator
            | Fate::UnknownOperator => leak.fate = self.fate(slot, age),
            Fate::Breaker
            | Fate::UnknownOperatorBreaker
            | Fate::MassDeparture
            | Fate::NodeNotReady => leak.is_released_despite_hold = true,
            Fate::Kept => {
                leak.is_released_despite_hold = matches!(
                    leak.obstacle,
                    Some(Obstacle::Unit(HeldBy::OptedOut) | Obstacle::NodeOptedOut)
                );
            }
        }
        // Even with a grace period of 0, it cleans up a deleted node.
        let node = slot.node().map(|node| self.cache.node(node));
        leak.is_kept_by_switch_off =
            leak.is_released_despite_hold && !matches!(node, Some(Lookup::Absent));
    }

    /// Returns whether an allocation is leaked by its rules, too.
    fn releases(&self, block: &CachedBlock, slot: &Slot) -> bool {
        if slot.handle().is_none() || slot.node().is_none() {
            return false;
        }
        let Some(rule) = self.cache.member(block, slot, self.now).verdict.leak() else {
            return false;
        };
        match rule {
            Rule::PodGone | Rule::PodOtherNode | Rule::NodeGone | Rule::VmGone => true,
            Rule::PodOtherAddress | Rule::PodFinished(Finished::Succeeded | Finished::Failed) => {
                self.pod_reports_an_address(slot)
            }
            Rule::PodFinished(Finished::NetworkGone)
            | Rule::PodRecreated
            | Rule::PodUnscheduled
            | Rule::SandboxReplaced => false,
        }
    }

    fn pod_reports_an_address(&self, slot: &Slot) -> bool {
        let OwnerClass::Pod(pod) = slot.class() else {
            return false;
        };
        matches!(self.cache.pod(pod), Lookup::Seen(facts) if facts.reported)
    }

    fn fate(&self, slot: &Slot, age: Option<TimeDelta>) -> Fate {
        // A time in the future comes from a wrong clock, and proves nothing.
        let is_recent = |time: Time| time <= self.now && self.now - time < self.grace;
        if slot.recorded().is_some_and(is_recent) {
            return Fate::Calico;
        }
        match age {
            Some(age) if age / MAX_GRACE_PERIODS < self.grace => Fate::Calico,
            Some(_) => Fate::CalicoLate,
            None => Fate::CalicoAgeUnknown,
        }
    }
}

/// Returns whether a pod of the controller has started on a node that is ready.
fn has_pod(cache: &Inventory) -> bool {
    cache.live_pods().any(|(id, pod)| {
        let (namespace, name) = cache.pod_name(id);
        name.starts_with(POD)
            && NAMESPACES.contains(&namespace)
            && pod.reported
            && pod.finished.is_none()
            && pod.node.is_some_and(|node| !keeps_leaks(cache, node))
    })
}

/// Returns the step for leaks that it releases although they are held back. Without an operator
/// that takes over, a stop would let the pools fill up.
pub(super) fn switch_off(operator: &OperatorPresence) -> Step {
    if operator.state().is_some_and(OperatorState::writes) {
        Step::say(
            "stop calico-kube-controllers from releasing leaks, because it ignores the operator's \
             safeguards. See docs/migration.md",
        )
    } else {
        Step::say(
            "keep calico-kube-controllers releasing leaks until the operator is running in enforce \
             mode. Otherwise, nothing would release leaks. See docs/migration.md for the takeover",
        )
    }
}
