//! Determines when leaked addresses may be released, grouped by handle and by node.
//!
//! The planner passes the times at which leaks were first seen; `ipamctl check` passes the same
//! time for all leaks.

use std::fmt;

use chrono::TimeDelta;

#[doc(hidden)]
pub use crate::Time;
pub use crate::compat::schedule::*;
use crate::facts::OwnerClass;
use crate::judge::{Leak, Verdict};

/// Grace periods of leaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GracePeriods {
    /// Time for which a leak must be observed before its release. Zero disables the release of
    /// every leak that has to wait.
    pub grace: TimeDelta,
    /// Minimum grace period of VM allocations.
    pub vm_floor: TimeDelta,
}

impl Default for GracePeriods {
    /// Returns a grace period of 15 minutes, and at least 5 minutes for VMs.
    fn default() -> Self {
        Self {
            grace: TimeDelta::minutes(15),
            vm_floor: TimeDelta::minutes(5),
        }
    }
}

/// What a leak must wait for before its release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Wait {
    /// Nothing: the node of the allocation has departed.
    Now,
    /// The grace period.
    Grace,
    /// The grace period or the VM minimum, whichever is longer, even on departed nodes.
    VmGrace,
    /// All other addresses of the departed node.
    WithNode,
}

/// Returns what a leak must wait for, depending on its reason, the kind of owner, whether the
/// allocation has a handle, and whether its node has departed.
pub fn wait(leak: Leak, class: OwnerClass, has_handle: bool, node_departed: bool) -> Wait {
    match (leak, class) {
        (Leak::NodeGone, _) => Wait::WithNode,
        (Leak::VmGone, _) | (_, OwnerClass::Vm(_)) => Wait::VmGrace,
        (Leak::PodUnscheduled | Leak::PodRecreated | Leak::SandboxReplaced, _) => Wait::Grace,
        _ if !has_handle || !node_departed => Wait::Grace,
        _ => Wait::Now,
    }
}

impl GracePeriods {
    /// Returns when the grace period of a leak first seen at `since` ends. Returns `None` if
    /// releases are disabled or depend on more than time.
    pub fn due(&self, wait: Wait, since: Time) -> Option<Time> {
        let is_disabled = self.grace <= TimeDelta::zero();
        match wait {
            Wait::Now => Some(since),
            Wait::WithNode => None,
            Wait::Grace | Wait::VmGrace if is_disabled => None,
            Wait::Grace => since.checked_add_signed(self.grace),
            Wait::VmGrace => since.checked_add_signed(self.grace.max(self.vm_floor)),
        }
    }

    /// Returns the later of `end` and the end of a member's grace period; `None` if one of them
    /// never comes.
    fn later_end(&self, end: Option<Time>, member: &Member) -> Option<Time> {
        let end = end?;
        let due = self.due(member.wait, member.since)?;
        Some(end.max(due))
    }

    /// Returns the state of a leak first seen at `since` that nothing holds back.
    pub fn leak_state(&self, wait: Wait, since: Time, now: Time) -> LeakState {
        if wait == Wait::WithNode {
            return LeakState::WithNode;
        }
        match self.due(wait, since) {
            None => LeakState::GcOff,
            Some(due) if due > now => LeakState::Grace,
            Some(_) => LeakState::Due,
        }
    }
}

/// One address of a handle or node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// Verdict on the address.
    pub verdict: Verdict,
    /// What the leak waits for; ignored unless the verdict is leaked.
    pub wait: Wait,
    /// Time at which the leak was first seen; ignored unless the verdict is leaked.
    pub since: Time,
    /// Whether the address is a host reservation, which does not prevent the clean-up of its node.
    pub host_reserved: bool,
}

/// Why a leaked address is kept. A handle is released with its whole pod sandbox or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HeldBy {
    /// Another address of the handle or sandbox is in use.
    InUse,
    /// It is uncertain whether another address of the handle or sandbox is in use.
    Unknown,
    /// The handle is in quarantine: an undecodable object may refer to the handle.
    BadObject,
    /// A user has excluded an address of the handle from release.
    OptedOut,
    /// The same address is also allocated in another block, where it is not leaked.
    OtherBlock,
}

impl HeldBy {
    /// Returns the reason as text for people.
    pub fn reason(self) -> &'static str {
        match self {
            HeldBy::InUse => {
                "another address of the same handle or pod sandbox is in use, \
                 and all of them are released together"
            }
            HeldBy::Unknown => {
                "another address of the same handle or pod sandbox may be in use, \
                 and all of them are released together"
            }
            HeldBy::BadObject => "an object that cannot be decoded may refer to the same handle",
            HeldBy::OptedOut => {
                "the address, or another address of the same handle, is excluded from releases"
            }
            HeldBy::OtherBlock => {
                "the address, or another address of the same handle, is also allocated \
                 in another block, where it is not leaked"
            }
        }
    }
}

/// Release state of a handle together with its pod sandbox, which are released as a whole or not at
/// all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseState {
    /// No address is leaked.
    Quiet,
    /// Some addresses are leaked, but the release is prevented.
    Held(HeldBy),
    /// All addresses are leaked and can be released together.
    Open {
        /// End of the last grace period; `None` if releases are disabled.
        due: Option<Time>,
        /// Whether the release must also wait for all other addresses of the node.
        with_node: bool,
    },
}

/// Returns the release state of a handle, given all addresses of its pod sandbox.
pub fn release_state(
    members: impl IntoIterator<Item = Member>,
    limits: &GracePeriods,
) -> ReleaseState {
    let mut leaked = false;
    let mut held = None::<HeldBy>;
    let mut due = Some(Time::MIN_UTC);
    let mut with_node = false;
    for member in members {
        match member.verdict {
            Verdict::Leaked(_) => {
                leaked = true;
                if member.wait == Wait::WithNode {
                    with_node = true;
                } else {
                    due = limits.later_end(due, &member);
                }
            }
            Verdict::InUse(_) => held = Some(HeldBy::InUse),
            Verdict::Unknown(_) => held = held.or(Some(HeldBy::Unknown)),
            Verdict::Cooling => {}
        }
    }
    if !leaked {
        return ReleaseState::Quiet;
    }
    match held {
        Some(by) => ReleaseState::Held(by),
        None => ReleaseState::Open { due, with_node },
    }
}

/// Returns the release state of a handle, given all addresses of its pod sandbox and the
/// allocations of the same addresses in other blocks (`rivals`). The rivals must be leaked, too,
/// and their grace periods must have ended.
pub fn release_state_with_rivals(
    members: &[Member],
    rivals: &[Member],
    limits: &GracePeriods,
) -> ReleaseState {
    let alone = release_state(members.iter().copied(), limits);
    if !matches!(alone, ReleaseState::Open { .. }) || rivals.is_empty() {
        return alone;
    }
    match release_state(members.iter().chain(rivals).copied(), limits) {
        ReleaseState::Held(_) => ReleaseState::Held(HeldBy::OtherBlock),
        state => state,
    }
}

/// Progress of the clean-up of a departed node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// Every address of the node is cooling or a leak whose grace period has ended, even if its
    /// release is prevented. Tunnel addresses and blocks can be released.
    Ready,
    /// Some leak is still in its grace period. Contains the end of the last grace period, or `None`
    /// if releases are disabled.
    Waits(Option<Time>),
    /// Some address is in use, or nothing certain is known about an address.
    Occupied,
}

/// Returns the state of a departed node at `now`, given all addresses that name the node.
pub fn departed(
    members: impl IntoIterator<Item = Member>,
    limits: &GracePeriods,
    now: Time,
) -> NodeState {
    let mut last = Some(Time::MIN_UTC);
    for member in members.into_iter().filter(|member| !member.host_reserved) {
        match member.verdict {
            Verdict::InUse(_) | Verdict::Unknown(_) => return NodeState::Occupied,
            Verdict::Leaked(_) if member.wait != Wait::WithNode => {
                last = limits.later_end(last, &member);
            }
            Verdict::Leaked(_) | Verdict::Cooling => {}
        }
    }
    if last.is_some_and(|end| end <= now) {
        NodeState::Ready
    } else {
        NodeState::Waits(last)
    }
}

/// State of a leaked address. If several apply, the first one is reported.
///
/// Metrics, the status page and `ipamctl` show the same names. `ipamctl` does not know the state of
/// the operator, and reports [`Due`](Self::Due) instead of the three states before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LeakState {
    /// The address is excluded from releases.
    OptedOut,
    /// The handle or pod sandbox of the address is kept, for example because another of its
    /// addresses is in use.
    HandleHeld,
    /// The address is a tunnel address, which is released after all other addresses of its node.
    WithNode,
    /// The grace period has not ended.
    Grace,
    /// The grace period is 0, which disables the release.
    GcOff,
    /// The operator is in audit mode.
    Audit,
    /// The operator is paused.
    Paused,
    /// The circuit breaker is engaged.
    Brake,
    /// The address will be released next.
    Due,
}

impl LeakState {
    /// All states.
    pub const ALL: [Self; 9] = [
        Self::OptedOut,
        Self::HandleHeld,
        Self::WithNode,
        Self::Grace,
        Self::GcOff,
        Self::Audit,
        Self::Paused,
        Self::Brake,
        Self::Due,
    ];

    /// Returns the name of the state in all outputs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::OptedOut => "opted-out",
            Self::HandleHeld => "handle-held",
            Self::WithNode => "with-node",
            Self::Grace => "grace",
            Self::GcOff => "gc-off",
            Self::Audit => "audit",
            Self::Paused => "paused",
            Self::Brake => "brake",
            Self::Due => "due",
        }
    }

    /// Returns whether the address must be kept, for a reason that no time ends.
    pub fn is_held(self) -> bool {
        matches!(self, Self::OptedOut | Self::HandleHeld)
    }
}

impl fmt::Display for LeakState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{PodId, VmId};
    use crate::judge::{InUse, Unknown};

    fn at(minute: i64) -> Time {
        Time::UNIX_EPOCH + TimeDelta::minutes(minute)
    }

    fn member(verdict: Verdict, wait: Wait) -> Member {
        Member {
            verdict,
            wait,
            since: at(0),
            host_reserved: false,
        }
    }

    const LEAKED: Verdict = Verdict::Leaked(Leak::PodGone);
    const USED: Verdict = Verdict::InUse(InUse::ReportedByPod);

    #[test]
    fn what_each_leak_waits_for() {
        let pod = OwnerClass::Pod(PodId(0));
        let vm = OwnerClass::Vm(Some(VmId(0)));
        assert_eq!(wait(Leak::PodGone, pod, true, false), Wait::Grace);
        assert_eq!(wait(Leak::PodGone, pod, true, true), Wait::Now);
        assert_eq!(
            wait(Leak::PodGone, pod, false, true),
            Wait::Grace,
            "no handle always waits"
        );
        assert_eq!(wait(Leak::PodUnscheduled, pod, true, true), Wait::Grace);
        assert_eq!(
            wait(Leak::PodRecreated, pod, true, true),
            Wait::Grace,
            "a pod of that name exists"
        );
        assert_eq!(
            wait(Leak::VmGone, vm, true, true),
            Wait::VmGrace,
            "on departed nodes too"
        );
        assert_eq!(
            wait(Leak::NodeGone, OwnerClass::Tunnel, true, true),
            Wait::WithNode
        );
    }

    #[test]
    fn grace_zero_confirms_nothing_that_waits() {
        let off = GracePeriods {
            grace: TimeDelta::zero(),
            ..GracePeriods::default()
        };
        assert_eq!(off.due(Wait::Grace, at(0)), None);
        assert_eq!(off.due(Wait::VmGrace, at(0)), None);
        assert_eq!(off.due(Wait::Now, at(0)), Some(at(0)));
    }

    #[test]
    fn states_of_leaks_that_nothing_holds_back() {
        let limits = GracePeriods::default();
        let off = GracePeriods {
            grace: TimeDelta::zero(),
            ..limits
        };
        for (limits, wait, minute, state) in [
            (limits, Wait::Grace, 14, "grace"),
            (limits, Wait::Grace, 15, "due"),
            (limits, Wait::Now, 0, "due"),
            (limits, Wait::WithNode, 99, "with-node"),
            (off, Wait::Grace, 99, "gc-off"),
            (off, Wait::Now, 0, "due"),
            (off, Wait::WithNode, 99, "with-node"),
        ] {
            let found = limits.leak_state(wait, at(0), at(minute));
            assert_eq!(found.to_string(), state, "{wait:?} after {minute} min");
        }
    }

    #[test]
    fn leaks_are_due_after_their_grace_period() {
        let limits = GracePeriods::default();
        assert_eq!(limits.due(Wait::Grace, at(0)), Some(at(15)));
        assert_eq!(limits.due(Wait::VmGrace, at(0)), Some(at(15)));
        let short = GracePeriods {
            grace: TimeDelta::minutes(1),
            ..limits
        };
        assert_eq!(short.due(Wait::Grace, at(0)), Some(at(1)));
        assert_eq!(short.due(Wait::VmGrace, at(0)), Some(at(5)));
    }

    #[test]
    fn all_or_none() {
        let limits = GracePeriods::default();
        let leaked = member(LEAKED, Wait::Grace);
        assert_eq!(
            release_state([leaked, member(USED, Wait::Now)], &limits),
            ReleaseState::Held(HeldBy::InUse)
        );
        let unknown = member(Verdict::Unknown(Unknown::PodUnsure), Wait::Now);
        assert_eq!(
            release_state([unknown, leaked], &limits),
            ReleaseState::Held(HeldBy::Unknown)
        );
        assert_eq!(
            release_state([unknown, leaked, member(USED, Wait::Now)], &limits),
            ReleaseState::Held(HeldBy::InUse)
        );
        let late = Member {
            since: at(3),
            ..leaked
        };
        assert_eq!(
            release_state([leaked, late], &limits),
            ReleaseState::Open {
                due: Some(at(18)),
                with_node: false
            }
        );
        assert_eq!(
            release_state([member(USED, Wait::Now)], &limits),
            ReleaseState::Quiet
        );
    }

    #[test]
    fn the_same_address_in_another_block_holds_only_what_nothing_else_holds() {
        let limits = GracePeriods::default();
        let leaked = member(LEAKED, Wait::Grace);
        let used = member(USED, Wait::Now);
        let late = Member {
            since: at(3),
            ..leaked
        };
        let open = |minute| ReleaseState::Open {
            due: Some(at(minute)),
            with_node: false,
        };
        for (members, rivals, state) in [
            (&[leaked][..], &[][..], open(15)),
            (&[leaked], &[used], ReleaseState::Held(HeldBy::OtherBlock)),
            (&[leaked], &[late], open(18)),
            (
                &[leaked, used],
                &[leaked],
                ReleaseState::Held(HeldBy::InUse),
            ),
            (&[used], &[leaked], ReleaseState::Quiet),
        ] {
            assert_eq!(
                release_state_with_rivals(members, rivals, &limits),
                state,
                "{members:?} beside {rivals:?}"
            );
        }
    }

    #[test]
    fn a_departed_node_waits_for_its_slowest_leak() {
        let limits = GracePeriods::default();
        let now_leak = member(LEAKED, Wait::Now);
        let slow = member(LEAKED, Wait::Grace);
        let tunnel = member(Verdict::Leaked(Leak::NodeGone), Wait::WithNode);
        assert_eq!(departed([tunnel], &limits, at(0)), NodeState::Ready);
        assert_eq!(
            departed([now_leak, tunnel, slow], &limits, at(14)),
            NodeState::Waits(Some(at(15)))
        );
        assert_eq!(
            departed([now_leak, tunnel, slow], &limits, at(15)),
            NodeState::Ready
        );
        assert_eq!(
            departed([tunnel, member(USED, Wait::Now)], &limits, at(99)),
            NodeState::Occupied
        );
        let windows = Member {
            host_reserved: true,
            ..member(USED, Wait::Now)
        };
        assert_eq!(
            departed([windows], &limits, at(0)),
            NodeState::Ready,
            "host reservations do not block"
        );
        let off = GracePeriods {
            grace: TimeDelta::zero(),
            ..limits
        };
        assert_eq!(departed([slow], &off, at(99)), NodeState::Waits(None));
    }
}
