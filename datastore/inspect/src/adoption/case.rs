//! Whether an address can be adopted, and otherwise who must give it up. Both reads decide here.

use std::fmt;
use std::net::IpAddr;

use ipam::BlockCidr;
use ipam::audit::FindingKind;
use ipam::handle_ids::Tunnel;
use ipam::pools::{Enabled, pool_for};
use ipam_accounting::facts::{NamespacedName, NodeFacts, OwnerClass, PodFacts};
use ipam_accounting::launchers::{LAUNCHER, is_launcher_of};
use ipam_client::object::Name;
use ipam_objects::facts::PodNetwork;
use ipam_objects::workloads::Workload;

use super::holder::Holder;

/// The tunnels in the order of [`TUNNEL_TYPES`](ipam_accounting::facts::TUNNEL_TYPES).
const TUNNELS: [Tunnel; 5] = [
    Tunnel::Ipip,
    Tunnel::VxlanV4,
    Tunnel::VxlanV6,
    Tunnel::WireguardV4,
    Tunnel::WireguardV6,
];

/// Why an address cannot be adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unadoptable {
    /// The address is allocated to another owner, which may be gone.
    Held,
    /// Several pods or nodes report the address.
    ReportedTwice,
    /// An annotation gives a pod the address without an allocation.
    NoIpam,
    /// Calico's IPAM does not serve the node of the pod.
    ForeignNode,
    /// The annotations of the pod show that another plugin has set up its network.
    OtherPlugin,
    /// The pod runs a virtual machine.
    VirtualMachine,
    /// The status of the pod has another address of this family.
    StaleAnnotation,
    /// The status of the pod still has the address of a sandbox that was replaced.
    StaleStatus,
    /// The status of the pod lacks the address.
    NotInStatus,
    /// The address is that of a secondary interface, which any IPAM may have assigned.
    SecondaryNetwork,
    /// No container of the pod runs.
    NotRunning,
    /// The pod asks for this address, and the handle of its sandbox is unknown.
    FixedAddress,
    /// The handle of the tunnel has another address.
    TunnelHandleTaken,
}

impl Unadoptable {
    /// Returns the name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Held => "held-by-other",
            Self::ReportedTwice => "reported-twice",
            Self::NoIpam => "bypasses-ipam",
            Self::ForeignNode => "foreign-node",
            Self::OtherPlugin => "other-plugin",
            Self::VirtualMachine => "virtual-machine",
            Self::StaleAnnotation => "stale-annotation",
            Self::StaleStatus => "stale-status",
            Self::NotInStatus | Self::SecondaryNetwork => "not-in-status",
            Self::NotRunning => "not-running",
            Self::FixedAddress => "fixed-address",
            Self::TunnelHandleTaken => "tunnel-handle-taken",
        }
    }

    /// Returns whether another plugin or IPAM has assigned the address, as far as can be told.
    pub fn is_of_other_ipam(self) -> bool {
        matches!(
            self,
            Self::ForeignNode | Self::OtherPlugin | Self::SecondaryNetwork
        )
    }
}

impl fmt::Display for Unadoptable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Held => "it is allocated to another owner",
            Self::ReportedTwice => "more than one pod or node reports it",
            Self::NoIpam => "the annotation ipAddrsNoIpam gives it to a pod without IPAM",
            Self::ForeignNode => "Calico's IPAM does not serve the node of the pod",
            Self::OtherPlugin => "Multus reports it for another plugin than Calico's",
            Self::VirtualMachine => "the pod runs a virtual machine",
            Self::StaleAnnotation => "only an outdated annotation of the pod names it",
            Self::StaleStatus => "the pod has a new sandbox, which its status does not show yet",
            Self::NotInStatus => "only an annotation of the pod names it, and not its status",
            Self::SecondaryNetwork => "it belongs to a secondary network of the pod",
            Self::NotRunning => "no container of the pod runs",
            Self::FixedAddress => {
                "the pod asks for it with ipAddrs, and the handle of its sandbox is unknown"
            }
            Self::TunnelHandleTaken => "the handle of the tunnel has another address",
        })
    }
}

/// A pod that reports an address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PodUser {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its UID; a cache does not have it.
    pub uid: Option<String>,
    /// Its controller; a cache does not have it.
    pub workload: Option<Workload>,
    /// Whether it is a static pod, which the deletion of its object does not restart.
    pub is_static: bool,
}

impl PodUser {
    /// Returns whether the pod runs a virtual machine.
    pub fn is_of_vm(&self) -> bool {
        self.name.starts_with(LAUNCHER) || self.instance().is_some()
    }

    /// Returns the name of the VM instance that controls the pod; some dumps have an empty one.
    fn instance(&self) -> Option<&str> {
        let owner = self.workload.as_ref()?;
        (owner.kind == "VirtualMachineInstance").then_some(owner.name.as_str())
    }

    /// Returns whether the pod runs this virtual machine. Without a known controller, its name tells.
    /// Old pseudonymised dumps have neither, so there the pod of any VM may run it.
    fn runs(&self, (namespace, vm): NamespacedName<'_>) -> bool {
        match self.instance() {
            Some("") if !self.name.starts_with(LAUNCHER) => self.namespace == namespace,
            None | Some("") => is_launcher_of((&self.namespace, &self.name), (namespace, vm)),
            Some(instance) => self.namespace == namespace && instance == vm,
        }
    }
}

/// What uses an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserKind {
    /// A pod.
    Pod(PodUser),
    /// A tunnel of the node.
    Tunnel(Tunnel),
}

/// A pod or node that reports an address. Displayed as `pod namespace/name` or `node name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The node; empty for a pod that has none.
    pub node: String,
    /// The pod or tunnel.
    pub kind: UserKind,
    /// What keeps the address from being adopted even if it is free and nobody else reports it.
    pub(super) obstacle: Option<Unadoptable>,
    /// Whether the address is from another IPAM that serves the whole cluster.
    pub(super) is_foreign: bool,
    /// Whether only the annotations of the pod can tell if its node just looks foreign. A cache does
    /// not have them.
    pub(super) is_in_doubt: bool,
    /// Whether Calico's annotations and the status both have the address.
    is_annotated: bool,
    /// Whether the address is allocated to this user.
    is_owner: bool,
    /// Whether the Pod object was read, or found to be gone. A cache does not show whether a container runs.
    pub(super) is_read: bool,
}

impl User {
    fn new(node: &str, kind: UserKind, obstacle: Option<Unadoptable>) -> Self {
        Self {
            node: node.into(),
            kind,
            obstacle,
            is_foreign: false,
            is_in_doubt: false,
            is_annotated: false,
            is_owner: false,
            is_read: false,
        }
    }

    /// Returns a pod as a user of one of its addresses, as far as its facts tell.
    pub(super) fn of_facts<N>(
        ip: IpAddr,
        (namespace, name): NamespacedName<'_>,
        node: &str,
        facts: &PodFacts<N>,
    ) -> Self {
        let sandbox = facts.sandbox.as_deref();
        let primary = &facts.ips[..facts.ips.len().min(facts.primary.into())];
        // The addresses of the status come first.
        let first = primary.iter().find(|own| own.is_ipv4() == ip.is_ipv4());
        let obstacle = if !primary.contains(&ip) {
            Some(Unadoptable::SecondaryNetwork)
        } else if sandbox.is_some_and(|s| s.bypasses_ipam) {
            Some(Unadoptable::NoIpam)
        } else if !facts.reported || node.is_empty() {
            Some(Unadoptable::NotInStatus)
        } else if first != Some(&ip) {
            Some(Unadoptable::StaleAnnotation)
        } else if name.starts_with(LAUNCHER) {
            Some(Unadoptable::VirtualMachine)
        } else if sandbox.is_some_and(|s| s.starting) {
            Some(Unadoptable::NotRunning)
        } else {
            None
        };
        let pod = PodUser {
            namespace: namespace.into(),
            name: name.into(),
            uid: None,
            workload: None,
            is_static: facts.mirror,
        };
        Self::new(node, UserKind::Pod(pod), obstacle)
    }

    /// Returns a pod as a user of one of its addresses.
    pub(super) fn of_pod(ip: IpAddr, name: NamespacedName<'_>, pod: &PodNetwork) -> Self {
        let node = pod.facts.node.as_deref().unwrap_or_default();
        let mut user = Self::of_facts(ip, name, node, &pod.facts);
        let obstacle = if !pod.status.contains(&ip) {
            Some(Unadoptable::NotInStatus)
        } else if pod.is_of_vm {
            Some(Unadoptable::VirtualMachine)
        } else if !pod.runs {
            Some(Unadoptable::NotRunning)
        } else {
            None
        };
        user.obstacle = user.obstacle.or(obstacle);
        user.is_read = true;
        user.is_annotated = pod.status.contains(&ip) && pod.annotated.contains(&ip);
        if pod.status.contains(&ip) && pod.of_other_plugins.contains(&ip) {
            user.refuse_as_foreign(Unadoptable::OtherPlugin);
        }
        if let UserKind::Pod(known) = &mut user.kind {
            known.uid.clone_from(&pod.uid);
            known.workload.clone_from(&pod.workload);
        }
        user
    }

    /// Records that Calico's IPAM has not assigned the address, which makes other obstacles moot.
    pub(super) fn refuse_as_foreign(&mut self, obstacle: Unadoptable) {
        if self.obstacle != Some(Unadoptable::NoIpam) {
            self.obstacle = Some(obstacle);
        }
    }

    /// Takes over what depends on the whole cluster, which only the first read has seen. A reserved
    /// address on a foreign node is protected, whoever has assigned it.
    pub(super) fn inherit(&mut self, earlier: &Self, is_reserved: bool) {
        self.is_foreign = earlier.is_foreign;
        let is_calicos = earlier.is_in_doubt && self.is_annotated && !is_reserved;
        let still_holds = matches!(
            earlier.obstacle,
            Some(Unadoptable::TunnelHandleTaken | Unadoptable::ForeignNode)
        );
        if still_holds && !is_calicos {
            self.obstacle = earlier.obstacle;
        }
    }

    /// Returns a node as a user of an address, if one of its tunnels has it.
    pub(super) fn of_node(ip: IpAddr, node: &str, facts: &NodeFacts) -> Option<Self> {
        let reported = facts.tunnels.iter().find(|tunnel| tunnel.ip == ip)?;
        let tunnel = *TUNNELS.get(usize::from(reported.tunnel))?;
        Some(Self::new(node, UserKind::Tunnel(tunnel), None))
    }

    /// Returns the pod; `None` for a tunnel.
    pub fn pod(&self) -> Option<&PodUser> {
        match &self.kind {
            UserKind::Pod(pod) => Some(pod),
            UserKind::Tunnel(_) => None,
        }
    }

    /// Returns whether both are the pod of one name on one node, or the same tunnel.
    pub(super) fn is(&self, other: &Self) -> bool {
        let is_same = match (self.pod(), other.pod()) {
            (Some(a), Some(b)) => a.namespace == b.namespace && a.name == b.name,
            _ => self.kind == other.kind,
        };
        is_same && self.node == other.node
    }

    /// Returns whether an allocation names this user.
    fn owns(&self, holder: &Holder) -> bool {
        match (&holder.class, self.pod()) {
            (OwnerClass::Pod((namespace, name)), Some(pod)) => {
                pod.namespace == *namespace && pod.name == *name
            }
            (OwnerClass::Vm(Some((namespace, name))), Some(pod)) => pod.runs((namespace, name)),
            (OwnerClass::Vm(None), Some(pod)) => pod.is_of_vm(),
            (OwnerClass::Tunnel, None) => holder.node.as_ref() == Some(&self.node),
            _ => false,
        }
    }
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pod() {
            Some(pod) => write!(f, "pod {}/{}", pod.namespace, pod.name),
            None => write!(f, "node {}", self.node),
        }
    }
}

/// An address that is reported, and is not allocated to the one pod or node that reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Case {
    /// The address.
    pub ip: IpAddr,
    /// Name of its pool; only an allocated address may have none.
    pub pool: Option<String>,
    /// Who reports it: first the pods, then the nodes, each sorted by name.
    pub users: Vec<User>,
    /// To whom it is allocated, such as `pod shop/web`.
    pub holder: Option<String>,
    /// The same for a review, which reads no block.
    pub(super) owner: Option<Holder>,
    /// Why it cannot be adopted; `None` if it can, as far as is known.
    pub obstacle: Option<Unadoptable>,
    /// The handle under which it is adopted, once that is chosen.
    pub handle: Option<String>,
    /// Its block, if a second read has found that it does not exist.
    pub lost_block: Option<BlockCidr>,
}

impl Case {
    /// Decides about an address. Returns `None` if nothing is wrong with it.
    pub(super) fn decide(
        ip: IpAddr,
        pool: Option<String>,
        mut users: Vec<User>,
        holder: Option<Holder>,
    ) -> Option<Self> {
        for user in &mut users {
            user.is_owner = holder.as_ref().is_some_and(|holder| user.owns(holder));
        }
        let is_in_order = match &holder {
            // A VM has two pods during a live migration.
            Some(_) if users.iter().all(|user| user.is_owner) => true,
            Some(holder) => users.len() == 1 && holder.is_anybodys(),
            None => pool.is_none() || users.iter().all(|user| user.is_foreign),
        };
        if is_in_order {
            return None;
        }
        let bypasses = |user: &User| user.obstacle == Some(Unadoptable::NoIpam);
        let obstacle = match users.as_slice() {
            _ if users.iter().any(bypasses) => Some(Unadoptable::NoIpam),
            [_] if holder.is_some() => Some(Unadoptable::Held),
            [user] => user.obstacle,
            _ => Some(Unadoptable::ReportedTwice),
        };
        Some(Self {
            ip,
            pool,
            users,
            holder: holder.as_ref().map(ToString::to_string),
            owner: holder,
            obstacle,
            handle: None,
            lost_block: None,
        })
    }

    /// Returns whether the address is in use, should have an allocation, and has none.
    pub fn is_unprotected(&self) -> bool {
        let needs_allocation = |user: &User| {
            !user.is_foreign
                && !user.obstacle.is_some_and(Unadoptable::is_of_other_ipam)
                && !matches!(
                    user.obstacle,
                    Some(
                        Unadoptable::NoIpam
                            | Unadoptable::StaleAnnotation
                            | Unadoptable::StaleStatus
                    )
                )
        };
        self.holder.is_none() && self.users.iter().any(needs_allocation)
    }

    /// Returns whether the case was decided from the Pod objects, as an adoption decides it.
    /// Otherwise, an adoption may refuse the address although the case has no obstacle.
    pub fn are_pods_read(&self) -> bool {
        self.users
            .iter()
            .all(|user| user.is_read || user.pod().is_none())
    }

    /// Returns whether a second read may show that the address is unprotected, although its node
    /// looks foreign.
    pub fn is_in_doubt(&self) -> bool {
        self.holder.is_none() && self.users.iter().any(|user| user.is_in_doubt)
    }

    /// Returns whether an IPReservation ends the case, also for an audit.
    pub(super) fn needs_only_reservation(&self) -> bool {
        let bypasses =
            |obstacle: Unadoptable| obstacle == Unadoptable::NoIpam || obstacle.is_of_other_ipam();
        self.obstacle.is_some_and(bypasses)
    }

    /// Returns whether the address is free, and only secondary interfaces have it.
    pub fn is_only_secondary(&self) -> bool {
        let is_secondary = |user: &User| user.obstacle == Some(Unadoptable::SecondaryNetwork);
        self.holder.is_none() && self.users.iter().all(is_secondary)
    }

    /// Returns the pool for which the address counts: of several that contain it, the one that can
    /// assign it.
    pub fn pool_at_risk<'a>(&'a self, enabled: &'a [Enabled]) -> Option<&'a str> {
        let assigning = pool_for(self.ip, enabled).map(|pool| pool.name.as_str());
        assigning.or(self.pool.as_deref())
    }

    /// Returns the namespaces and names of the pods that report the address.
    pub fn pods(&self) -> Vec<Name> {
        let pods = self.users.iter().filter_map(User::pod);
        pods.map(|pod| (pod.namespace.clone(), pod.name.clone()))
            .collect()
    }

    /// Returns the kind of finding under which `check` lists the address.
    pub fn finding_kind(&self) -> FindingKind {
        match self.users.as_slice() {
            [_] if self.holder.is_some() => FindingKind::UsedByOther,
            [_] if self.needs_only_reservation() => FindingKind::UsedUnreserved,
            [_] => FindingKind::UsedUnallocated,
            users if users.iter().all(|user| user.pod().is_none()) => FindingKind::TunnelDuplicate,
            _ => FindingKind::UsedTwice,
        }
    }

    /// Returns why the address cannot be adopted, with its owner if it has one.
    pub fn reason(&self) -> Option<String> {
        Some(match (self.obstacle?, &self.holder) {
            (Unadoptable::Held, Some(holder)) => format!("it is allocated to {holder}"),
            (obstacle, Some(holder)) => format!("{obstacle}, and it is allocated to {holder}"),
            (obstacle, None) => obstacle.to_string(),
        })
    }

    /// Returns who must get another address, so that the case ends; nobody if it is adoptable.
    ///
    /// Without an owner, these are all pods: the successor of one could get the address again.
    pub fn to_restart(&self) -> impl Iterator<Item = &User> {
        let is_unowned_pod = |user: &User| user.pod().is_some() && !user.is_owner;
        let tunnels = Vec::from_iter(self.users.iter().filter(|user| user.pod().is_none()));
        let is_adoptable = matches!(tunnels[..], [tunnel] if tunnel.obstacle.is_none());
        // A single tunnel is adopted once the pods have left.
        let tunnel_stays =
            self.holder.is_none() && is_adoptable && self.users.iter().any(is_unowned_pod);
        self.users.iter().filter(move |user| match self.obstacle {
            None | Some(Unadoptable::StaleStatus) => false,
            Some(obstacle) if obstacle.is_of_other_ipam() => false,
            Some(Unadoptable::NoIpam) => user.obstacle != Some(Unadoptable::NoIpam),
            Some(_) => is_unowned_pod(user) || !(user.is_owner || tunnel_stays),
        })
    }
}
