//! Compact facts about pods, nodes, virtual machines and allocations.

mod vm_handles;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU32;

use chrono::{DateTime, FixedOffset, Utc};
use smallvec::SmallVec;

pub use self::vm_handles::vm_of_handle;
use crate::Time;
pub use crate::compat::facts::*;
pub use crate::fingerprint::EntryFingerprint;
pub use crate::host::HostFacts;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u32);
    };
}
id!(/// Interned pod key `namespace/name`.
    PodId);
id!(/// Interned node name.
    NodeId);
id!(/// Interned VM key `namespace/name`; a VM and its VM instance share the key.
    VmId);
id!(/// Interned, sanitised handle id.
    HandleKey);

/// A time in whole seconds since 1970, stored in four bytes because the cache keeps one for every
/// pod and every allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixSeconds(NonZeroU32);

impl UnixSeconds {
    /// Rounds a time down to the second. Returns `None` for a time before 1970 or after 2106.
    pub fn of(at: DateTime<Utc>) -> Option<Self> {
        u32::try_from(at.timestamp())
            .ok()
            .and_then(NonZeroU32::new)
            .map(Self)
    }

    /// Parses a time as written by Kubernetes (RFC 3339) or by Go (`2006-01-02 15:04:05.999999999
    /// -0700 MST`, optionally followed by the monotonic clock reading). Returns `None` for any
    /// other text.
    pub fn parse(text: &str) -> Option<Self> {
        // The parser for every form takes several times as long as that for the usual ones.
        let usual = match text.strip_suffix(" +0000 UTC") {
            Some(time) => DateTime::parse_from_rfc3339(&[time, "Z"].concat()),
            None => DateTime::parse_from_rfc3339(text),
        };
        if let Ok(time) = usual {
            return Self::of(time.to_utc());
        }
        // The offset is sufficient: the zone name and the monotonic clock reading after it are cut
        // off.
        let end = text
            .match_indices(' ')
            .nth(2)
            .map_or(text.len(), |(at, _)| at);
        Self::of(text[..end].parse::<DateTime<FixedOffset>>().ok()?.to_utc())
    }

    /// Returns the same time as a [`Time`].
    #[doc(hidden)]
    pub fn time(self) -> Option<Time> {
        DateTime::from_timestamp(self.0.get().into(), 0)
    }

    /// Returns the seconds from `earlier` to `self`, or zero if `earlier` is the later time.
    pub fn since(self, earlier: Self) -> u32 {
        self.0.get().saturating_sub(earlier.0.get())
    }
}

/// Result of looking up an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lookup<T> {
    /// The object exists, with these facts.
    Seen(T),
    /// The object certainly does not exist.
    Absent,
    /// Nothing certain is known: the kind is not served, its cache is not synced, or the object
    /// could not be decoded.
    Unsure,
}

impl<T> Lookup<T> {
    /// Converts the facts and keeps the kind of the result.
    pub fn map<U>(self, f: impl FnOnce(T) -> U) -> Lookup<U> {
        match self {
            Lookup::Seen(facts) => Lookup::Seen(f(facts)),
            Lookup::Absent => Lookup::Absent,
            Lookup::Unsure => Lookup::Unsure,
        }
    }

    /// Returns whether the object certainly does not exist.
    pub fn is_absent(&self) -> bool {
        matches!(self, Lookup::Absent)
    }
}

/// Why a pod counts as finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Finished {
    /// Phase `Succeeded` or `Completed`.
    Succeeded,
    /// Phase `Failed`, evicted or not.
    Failed,
    /// The pod is being deleted, and an annotation says that its network has already been removed.
    NetworkGone,
}

/// Facts about a pod. `N` names a node: text while decoding, an interned id in the cache.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PodFacts<N = NodeId> {
    /// `spec.nodeName`.
    pub node: Option<N>,
    /// Every address that the object reports, including those of secondary interfaces.
    pub ips: SmallVec<[IpAddr; 1]>,
    /// Whether the pod status reports an address.
    pub reported: bool,
    /// `spec.hostNetwork`: the pod uses the addresses of its node.
    pub host_network: bool,
    /// Why the pod is finished, which means that it no longer uses any address; `None` while it is
    /// running or pending.
    pub finished: Option<Finished>,
    /// Time, by the API server's clock, from which the pod counts as finished although its phase
    /// does not say so. Set only for a pod that is being deleted, whose network has been removed,
    /// and that has no running container.
    pub finished_from: Option<Time>,
    /// Number of addresses at the start of `ips` that belong to the pod's primary interface; the
    /// remaining ones belong to secondary interfaces.
    pub primary: u16,
    /// Whether a part of the object could not be decoded; the other fields hold the decoded part.
    pub unclear: bool,
    /// `metadata.creationTimestamp`; `None` if missing or invalid.
    pub created: Option<UnixSeconds>,
    /// Whether the object mirrors a static pod. The kubelet creates such an object again without
    /// touching the pod's sandbox.
    pub mirror: bool,
    /// What is known about the sandbox of a pod whose reports may be incomplete; `None` for the
    /// many pods that have reported all of their addresses.
    pub sandbox: Option<Box<SandboxFacts>>,
}

/// Facts about the sandbox of a pod that may have more addresses than it reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SandboxFacts {
    /// Container id of the last sandbox that Calico's plugin has recorded on the pod.
    pub container: Option<Box<str>>,
    /// Whether the pod is `Pending`, and none of its containers runs.
    pub starting: bool,
    /// Whether the pod requests additional networks. Their addresses may be unreported even if the
    /// pod has a `network-status` annotation, because Multus can omit them.
    pub networks_unreported: bool,
    /// Whether an annotation gives the pod its addresses without an allocation.
    pub bypasses_ipam: bool,
}

/// Seconds for which a pod without an address counts as just starting.
// Public only for the other crates of this repository.
#[doc(hidden)]
pub const STARTING_SECONDS: u32 = 60;

impl<N> PodFacts<N> {
    /// Converts the reference to the node and keeps all other facts.
    pub fn map_node<M>(self, f: impl FnOnce(N) -> M) -> PodFacts<M> {
        let PodFacts {
            node,
            ips,
            reported,
            host_network,
            finished,
            finished_from,
            primary,
            unclear,
            created,
            mirror,
            sandbox,
        } = self;
        PodFacts {
            node: node.map(f),
            ips,
            reported,
            host_network,
            finished,
            finished_from,
            primary,
            unclear,
            created,
            mirror,
            sandbox,
        }
    }

    /// Updates whether the pod is finished at `now`, by the API server's clock. If the time is
    /// unknown, a pod that is being deleted does not count as finished.
    pub fn finish(&mut self, now: Option<Time>) {
        if let Some(from) = self.finished_from {
            self.finished = now
                .is_some_and(|now| now >= from)
                .then_some(Finished::NetworkGone);
        }
    }

    /// Returns whether the pod's report proves that its addresses are in use: the pod is not
    /// finished and does not use the host network, whose addresses belong to the node.
    pub fn vouches(&self) -> bool {
        self.finished.is_none() && !self.host_network
    }

    /// Returns whether the pod is so new that it may just be starting. A pod without an address
    /// hangs otherwise, also if its age is unknown.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn is_young(&self, now: Time) -> bool {
        let times = self.created.zip(UnixSeconds::of(now));
        times.is_some_and(|(created, now)| now.since(created) < STARTING_SECONDS)
    }
}

impl<N> Default for PodFacts<N> {
    fn default() -> Self {
        Self {
            node: None,
            ips: SmallVec::new(),
            reported: false,
            host_network: false,
            finished: None,
            finished_from: None,
            primary: 0,
            unclear: false,
            created: None,
            mirror: false,
            sandbox: None,
        }
    }
}

/// Facts about a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeFacts {
    /// Whether the node is being migrated from flannel; its empty blocks are kept.
    pub migrating: bool,
    /// Tunnel addresses that the node reports.
    pub tunnels: SmallVec<[TunnelAddr; 1]>,
    /// Whether a reported tunnel address cannot be parsed, so that previously reported addresses
    /// may still be in use.
    pub unclear: bool,
    /// What decides which addresses the node can get.
    pub host: HostFacts,
}

/// A tunnel address that a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TunnelAddr {
    /// Type of the tunnel, as an index into [`TUNNEL_TYPES`].
    pub tunnel: u8,
    /// The address.
    pub ip: IpAddr,
}

/// Facts about a virtual machine instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct VmiFacts {
    /// Whether the owner is a `VirtualMachine`; the existence of the VM then decides, not that of
    /// the instance.
    pub owned_by_vm: bool,
}

/// Handle under which a Windows host reserves addresses in each of its blocks; compared ignoring
/// case.
pub const WINDOWS_HANDLE: &str = "windows-reserved-ipam-handle";

/// Returns whether a handle is that of a host reservation.
pub fn is_windows_handle(handle: &str) -> bool {
    handle.eq_ignore_ascii_case(WINDOWS_HANDLE)
}

/// Returns the part of a handle id before the first carriage return.
pub fn sanitise(handle: &str) -> &str {
    handle.split('\r').next().unwrap_or(handle)
}

/// Number of digits of a container id.
pub(crate) const CONTAINER_ID: usize = 64;

/// Returns the container id of a handle of the form `<network>.<container id>`, which the CNI
/// plugin uses for pods. Only an id of 64 hexadecimal digits is recognised.
pub fn container_of_handle(handle: &str) -> Option<&str> {
    let (network, id) = handle.split_at_checked(handle.len().checked_sub(CONTAINER_ID)?)?;
    // Branch-free on purpose: a loop without early exit can be vectorised.
    let hexadecimal = id.bytes().fold(true, |all, b| all & b.is_ascii_hexdigit());
    (network.ends_with('.') && hexadecimal).then_some(id)
}

/// Values of the attribute `type` that mark tunnel addresses.
pub const TUNNEL_TYPES: [&str; 5] = [
    "ipipTunnelAddress",
    "vxlanTunnelAddress",
    "vxlanV6TunnelAddress",
    "wireguardTunnelAddress",
    "wireguardV6TunnelAddress",
];

/// Owner attributes of an allocation.
pub type Attrs = BTreeMap<String, String>;

/// Kind of owner of an allocation. `P` and `V` name pods and VMs: text while decoding, interned ids
/// in the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OwnerClass<P = PodId, V = VmId> {
    /// A pod.
    Pod(P),
    /// A tunnel address of a node.
    Tunnel,
    /// A KubeVirt VM; `None` if the attributes and the handle do not identify the VM.
    Vm(Option<V>),
    /// A Windows host, which reserves the address for itself.
    Windows,
    /// No owner: the attributes name none. The address belongs to any pod or node that reports it,
    /// and is never released.
    Unowned,
    /// Any other owner; the address is never released.
    Other,
}

/// Namespace and name.
pub type NamespacedName<'a> = (&'a str, &'a str);

/// Returns an attribute. There are so few that a search by their order would be slower.
fn attribute<'a>(attrs: &'a Attrs, key: &str) -> Option<&'a str> {
    let (_, value) = attrs.iter().find(|(own, _)| *own == key)?;
    Some(value)
}

fn non_empty<'a>(attrs: &'a Attrs, key: &str) -> Option<&'a str> {
    attribute(attrs, key).filter(|v| !v.is_empty())
}

/// Classifies an allocation by its active owner, otherwise by its alternate owner, otherwise by the
/// VM that its handle names. Also returns the node that the owner attributes name.
pub fn classify<'a>(
    handle: Option<&'a str>,
    active: &'a Attrs,
    alternate: &'a Attrs,
) -> (
    OwnerClass<NamespacedName<'a>, NamespacedName<'a>>,
    Option<&'a str>,
) {
    if handle.is_some_and(is_windows_handle) {
        return (OwnerClass::Windows, None);
    }
    let owner = if active.is_empty() { alternate } else { active };
    let node = non_empty(owner, "node");
    let namespace = non_empty(owner, "namespace");
    if let Some(name) = attribute(owner, "vmi-name") {
        let vm = match namespace {
            Some(namespace) if !name.is_empty() => Some((namespace, name)),
            _ => None,
        };
        return (OwnerClass::Vm(vm), node);
    }
    if attribute(owner, "type").is_some_and(|t| TUNNEL_TYPES.contains(&t)) {
        return (OwnerClass::Tunnel, node);
    }
    if let (Some(namespace), Some(pod)) = (namespace, non_empty(owner, "pod")) {
        return (OwnerClass::Pod((namespace, pod)), node);
    }
    if owner.is_empty() && handle.is_some_and(|h| h.contains(".vmi.")) {
        return (OwnerClass::Vm(handle.and_then(vm_of_handle)), None);
    }
    // A node and a timestamp do not identify an owner.
    let names_nobody = owner.keys().all(|key| key == "node" || key == "timestamp");
    if names_nobody {
        (OwnerClass::Unowned, node)
    } else {
        (OwnerClass::Other, node)
    }
}

/// Returns when an address was allocated, according to the same owner attributes that [`classify`]
/// uses. Returns `None` if `timestamp` is missing or invalid.
pub fn allocated_at(active: &Attrs, alternate: &Attrs) -> Option<UnixSeconds> {
    let owner = if active.is_empty() { alternate } else { active };
    UnixSeconds::parse(non_empty(owner, "timestamp")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attrs(pairs: &[(&str, &str)]) -> Attrs {
        pairs
            .iter()
            .map(|(k, v)| ((*k).into(), (*v).into()))
            .collect()
    }

    #[test]
    fn owners_are_active_then_alternate_then_handle() {
        let none = Attrs::new();
        let pod = attrs(&[("namespace", "n"), ("pod", "p"), ("node", "a")]);
        let vm = attrs(&[
            ("namespace", "n"),
            ("pod", "virt-launcher-x"),
            ("vmi-name", "v"),
            ("node", "b"),
        ]);
        assert_eq!(
            classify(Some("h"), &pod, &vm),
            (OwnerClass::Pod(("n", "p")), Some("a"))
        );
        assert_eq!(
            classify(Some("h"), &none, &vm),
            (OwnerClass::Vm(Some(("n", "v"))), Some("b"))
        );
        assert_eq!(
            classify(Some("net.vmi.ns.name.with.dots"), &none, &none),
            (OwnerClass::Vm(Some(("ns", "name.with.dots"))), None)
        );
        assert_eq!(
            classify(Some("net.vmi._hash"), &none, &none),
            (OwnerClass::Vm(None), None)
        );
        assert_eq!(
            classify(Some("net.container"), &none, &none),
            (OwnerClass::Unowned, None)
        );
        assert_eq!(
            classify(None, &attrs(&[("node", "a"), ("timestamp", "t")]), &none),
            (OwnerClass::Unowned, Some("a"))
        );
        assert_eq!(
            classify(None, &attrs(&[("node", "a"), ("note", "x")]), &none),
            (OwnerClass::Other, Some("a"))
        );
    }

    #[test]
    fn a_vm_needs_no_pod_attribute() {
        let vm = attrs(&[("namespace", "n"), ("vmi-name", "v")]);
        assert_eq!(
            classify(None, &vm, &Attrs::new()).0,
            OwnerClass::Vm(Some(("n", "v")))
        );
        let nameless = attrs(&[("namespace", "n"), ("vmi-name", ""), ("pod", "p")]);
        assert_eq!(
            classify(None, &nameless, &Attrs::new()).0,
            OwnerClass::Vm(None)
        );
    }

    #[test]
    fn the_reserved_handle_is_known_in_any_case() {
        assert_eq!(
            classify(
                Some("Windows-Reserved-IPAM-Handle"),
                &Attrs::new(),
                &Attrs::new()
            )
            .0,
            OwnerClass::Windows
        );
    }

    #[test]
    fn five_types_are_tunnels_and_others_are_not() {
        for t in TUNNEL_TYPES {
            let a = attrs(&[("type", t), ("node", "n")]);
            assert_eq!(
                classify(Some("h"), &a, &Attrs::new()),
                (OwnerClass::Tunnel, Some("n")),
                "{t}"
            );
        }
        let lb = attrs(&[
            ("type", "loadBalancer"),
            ("namespace", "n"),
            ("service", "s"),
        ]);
        assert_eq!(classify(Some("h"), &lb, &Attrs::new()).0, OwnerClass::Other);
    }

    #[test]
    fn container_ids_are_64_hexadecimal_digits_after_the_last_dot() {
        let id = "0123456789abcdef".repeat(4);
        assert_eq!(
            container_of_handle(&format!("k8s-pod-network.{id}")),
            Some(id.as_str())
        );
        assert_eq!(
            container_of_handle(&format!("a.dotted.network.{id}")),
            Some(id.as_str())
        );
        for other in [
            id.clone(),
            format!("net.{id}0"),
            format!("net.{}", &id[1..]),
            format!("net.g{}", &id[1..]),
            format!("net.gg{}", &id[2..]),
            "net.vmi.ns.vm".into(),
        ] {
            assert_eq!(container_of_handle(&other), None, "{other}");
        }
    }

    #[test]
    fn times_are_read_as_go_and_as_kubernetes_write_them() {
        let at =
            |seconds: i64| UnixSeconds::of(DateTime::from_timestamp(seconds, 0).expect("a time"));
        for text in [
            "2026-11-29 19:06:20.1 +0000 UTC",
            "2026-11-29 19:06:20 +0000 UTC",
            "2026-11-29 19:06:20.999999999 +0000 UTC m=+0.000000001",
            "2026-11-29 21:06:20.5 +0200 CEST",
            "2026-11-29 19:06:20.1 +0000",
            "2026-11-29T19:06:20Z",
            "2026-11-29T21:06:20.25+02:00",
        ] {
            assert_eq!(UnixSeconds::parse(text), at(1_795_979_180), "{text}");
        }
        for text in [
            "",
            "yesterday",
            "2026-11-29",
            "2026-11-29 19:06:20",
            "2026-13-29 19:06:20 +0000 UTC",
            "1969-12-31T23:59:59Z",
            "9999-01-01T00:00:00Z",
        ] {
            assert_eq!(UnixSeconds::parse(text), None, "{text}");
        }
        let early = at(100).expect("fits");
        let late = at(700).expect("fits");
        assert_eq!((late.since(early), early.since(late)), (600, 0));
    }

    #[test]
    fn an_allocation_time_is_that_of_the_owner_that_counts() {
        let at = |text: &str| attrs(&[("pod", "p"), ("timestamp", text)]);
        let one = at("2026-01-01 00:00:00 +0000 UTC");
        let other = at("2026-02-01 00:00:00 +0000 UTC");
        assert_eq!(
            allocated_at(&one, &other),
            UnixSeconds::parse("2026-01-01T00:00:00Z")
        );
        assert_eq!(
            allocated_at(&Attrs::new(), &other),
            UnixSeconds::parse("2026-02-01T00:00:00Z")
        );
        assert_eq!(
            allocated_at(&attrs(&[("pod", "p")]), &other),
            None,
            "the time of one owner does not apply to another"
        );
    }

    #[test]
    fn handles_are_cut_at_a_carriage_return() {
        assert_eq!(sanitise("abc\r\neth0"), "abc");
        assert_eq!(sanitise("abc"), "abc");
    }
}
