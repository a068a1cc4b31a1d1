//! Compares the addresses that pods and nodes report with the allocations.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodFacts, PodId, TUNNEL_TYPES};
use ipam_accounting::inventory::{CachedBlock, Reporter, ServiceState, Slot};
use ipam_accounting::judge::InUse;
use ipam_accounting::set::{Ranges, number};
use ipam_accounting::{Evidence as _, Inventory, Verdict, judge};

use super::any_finding::AnyFinding;
use super::finding::{Finding, FindingKind};
use super::read::AuditSnapshot;
use super::scope::{IpamScope, bypasses_ipam, primary};
use super::unclear::MissingKinds;
use crate::capacity::{AssignmentRows, Capacity};
use crate::ids::BlockCidr;
use crate::model::{BlockKind, PoolKind, ReservationKind};
use crate::store::{Kind as _, Row};

/// Adds findings about reported addresses that contradict the allocations.
pub(super) fn check_used_addresses(
    snapshot: &AuditSnapshot,
    cluster: &Inventory,
    scope: &IpamScope,
    findings: &mut BTreeSet<Finding>,
) {
    let check = UsageCheck {
        snapshot,
        cluster,
        scope,
        space: AddressSpace::from_snapshot(snapshot),
    };
    for (_, block) in cluster.blocks() {
        for slot in &block.slots {
            check.check_allocation(block, slot, findings);
        }
    }
    check.check_node_addresses(findings);
    // In this order, the addresses of a block follow each other, which saves time in a large cache.
    let with_pods = |(ip, _)| (ip, cluster.reporters(ip).count());
    let mut reported: Vec<(IpAddr, usize)> = cluster.reported().map(with_pods).collect();
    reported.sort_unstable_by_key(|(ip, _)| (ip.is_ipv6(), number(*ip)));
    for (ip, pods) in reported {
        check.check_reported(ip, pods, findings);
    }
    for (ip, _) in cluster
        .reported_by_nodes()
        .filter(|(ip, _)| cluster.reporters(*ip).next().is_none())
    {
        check.check_reported(ip, 0, findings);
    }
}

impl IpamScope {
    /// Returns the findings of an audit about who uses these addresses, and about the addresses of
    /// all nodes. It needs no read of the store, and assumes that all objects can be decoded.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub fn usage_findings(
        &self,
        cluster: &Inventory,
        pools: Vec<Row<PoolKind>>,
        reservations: Vec<Row<ReservationKind>>,
        ips: &BTreeSet<IpAddr>,
    ) -> Vec<AnyFinding> {
        let rows = AssignmentRows {
            reservations,
            ..AssignmentRows::default()
        };
        let snapshot = &AuditSnapshot {
            findings: Vec::new(),
            released: Vec::new(),
            pools,
            bad: Vec::new(),
            missing: MissingKinds::default(),
            capacity: Capacity::new(rows, Vec::new()),
        };
        let check = UsageCheck {
            snapshot,
            cluster,
            scope: self,
            space: AddressSpace::from_snapshot(snapshot),
        };
        let mut findings = BTreeSet::new();
        check.check_node_addresses(&mut findings);
        for &ip in ips {
            for (_, block, slot) in cluster.allocations_at(ip) {
                check.check_allocation(block, slot, &mut findings);
            }
            let pods = cluster.reporters(ip).count();
            if pods + cluster.node_reporters(ip).len() > 0 {
                check.check_reported(ip, pods, &mut findings);
            }
        }
        findings.into_iter().map(AnyFinding::from).collect()
    }
}

/// Returns the namespaces and names of the pods that report an address, sorted.
pub(super) fn reporting_pods(cluster: &Inventory, ip: IpAddr) -> Vec<(String, String)> {
    let mut pods: Vec<(String, String)> = cluster
        .reporters(ip)
        .map(|pod| cluster.pod_name(pod))
        .map(|(namespace, name)| (namespace.to_owned(), name.to_owned()))
        .collect();
    pods.sort_unstable();
    pods
}

/// Returns whether a pod has addresses only in its annotations, and has not started. A backup or a
/// copied manifest has those of another pod. If they are true, the status will soon show them.
pub fn has_not_started(pod: &PodFacts) -> bool {
    let is_starting = pod.sandbox.as_ref().is_some_and(|s| s.starting);
    // The kubelet may never fill in the status of a mirror pod.
    is_starting && !pod.reported && !pod.mirror
}

/// Returns whether an address has no allocation, and only pods name it that have not started.
pub(super) fn is_only_announced(cluster: &Inventory, ip: IpAddr) -> bool {
    let only_announces =
        |pod| matches!(cluster.pod(pod), Lookup::Seen(facts) if has_not_started(facts));
    cluster.reporters(ip).all(only_announces)
        && cluster.node_reporters(ip).is_empty()
        && cluster.allocations_at(ip).next().is_none()
}

/// The address space of the cluster.
struct AddressSpace {
    /// Addresses of enabled pools.
    enabled: Ranges,
    /// Addresses of all pools.
    pools: Ranges,
    /// Whether all pools are known.
    complete: bool,
    /// Blocks that cannot be decoded, and blocks that undecodable objects refer to.
    unclear: BTreeSet<BlockCidr>,
    /// Whether any address may be in an unknown block: blocks were not read at all, or one cannot
    /// be decoded and its CIDR is unknown.
    unclear_anywhere: bool,
}

impl AddressSpace {
    fn from_snapshot(snapshot: &AuditSnapshot) -> Self {
        let bad = |kind: &'static str| snapshot.bad.iter().filter(move |b| b.kind == kind);
        let enabled = snapshot
            .pools
            .iter()
            .filter(|p| !p.value.disabled && !p.value.deleting);
        let cidr = |pool: &Row<PoolKind>| pool.value.cidr.clone().ok();
        let readable = snapshot.pools.iter().all(|p| p.value.cidr.is_ok());
        Self {
            enabled: enabled.filter_map(cidr).collect(),
            pools: snapshot.pools.iter().filter_map(cidr).collect(),
            complete: !snapshot.pools.is_empty()
                && !snapshot.missing.pools
                && readable
                && bad(PoolKind::NAME).next().is_none(),
            unclear: snapshot.bad.iter().filter_map(|b| b.block).collect(),
            unclear_anywhere: snapshot.missing.blocks
                || bad(BlockKind::NAME).any(|b| b.block.is_none()),
        }
    }

    /// Returns whether `ip` may be allocated in a block that cannot be decoded.
    fn is_unclear(&self, ip: IpAddr) -> bool {
        self.unclear_anywhere || self.unclear.iter().any(|b| b.ordinal(ip).is_some())
    }
}

struct UsageCheck<'a> {
    snapshot: &'a AuditSnapshot,
    cluster: &'a Inventory,
    scope: &'a IpamScope,
    space: AddressSpace,
}

impl UsageCheck<'_> {
    /// Checks an allocation: whether another pod or node uses the address, and whether a tunnel
    /// address is the one that its node reports.
    fn check_allocation(&self, block: &CachedBlock, slot: &Slot, findings: &mut BTreeSet<Finding>) {
        let allocation = self.cluster.allocation(block, slot);
        let foreign = match judge(&allocation, self.cluster) {
            // Another IPAM does not look at the allocations that are left of earlier pods.
            Verdict::InUse(InUse::ReportedByOther) => {
                !(matches!(slot.class(), OwnerClass::Pod(_)) && self.is_foreign(allocation.ip))
            }
            Verdict::InUse(InUse::ReportedByNode) => self.is_of_somebody_else(slot),
            _ => false,
        };
        // An address with several reporters has a finding of its own.
        if foreign && let [reporter] = self.cluster.reporter_names(allocation.ip).as_slice() {
            let owner = self.describe_owner(slot);
            let hint = self.fixed_address_hint(allocation.ip);
            let message = format!("used by {reporter}, but allocated to {owner}{hint}");
            findings.insert(
                Finding::of_address(FindingKind::UsedByOther, allocation.ip, message)
                    .with_pods(reporting_pods(self.cluster, allocation.ip)),
            );
        }
        if allocation.class == OwnerClass::Tunnel
            && let Some(node) = allocation.node
        {
            self.check_tunnel(allocation.ip, node, slot, findings);
        }
        findings.extend(self.unused_by_service(allocation.ip, slot));
    }

    /// Reports an address whose Service is known not to use it.
    fn unused_by_service(&self, ip: IpAddr, slot: &Slot) -> Option<Finding> {
        let (service, state) = self.cluster.service_state(ip, slot)?;
        let is_unused = !state.is_in_use() && state != ServiceState::Unknown;
        is_unused.then(|| {
            let state = state.describe(service);
            let message = format!("allocated to Service {service}, which {state}");
            Finding::of_address(FindingKind::ServiceGone, ip, message)
        })
    }

    /// Reports the addresses of nodes that a pod, or the tunnel of another node, uses as well.
    fn check_node_addresses(&self, findings: &mut BTreeSet<Finding>) {
        let cluster = self.cluster;
        // A virtual node has the address of the pod that represents it.
        for node in cluster.live_nodes().filter(|n| !self.scope.is_virtual(*n)) {
            let facts = cluster.node_facts(node).into_iter();
            for &ip in facts.flat_map(|facts| &facts.host.addresses) {
                let name = cluster.node_text(node);
                let mut users = cluster.reporter_names(ip);
                // The kubelet may take the node's own tunnel address for that of the node.
                users.retain(|user| !matches!(user, Reporter::Node(own) if own == name));
                let is_ours = self.space.pools.contains(ip) || cluster.blocks_with(ip).count() > 0;
                if is_ours && !users.is_empty() && !is_only_announced(cluster, ip) {
                    let users = Reporter::join(&users, " and ");
                    let message =
                        format!("is the address of node {name}, but is also used by {users}");
                    let finding = Finding::of_address(FindingKind::NodeAddressUsed, ip, message);
                    findings.insert(finding.with_pods(reporting_pods(self.cluster, ip)));
                }
            }
        }
    }

    /// Returns the facts of the pods that report an address.
    fn reporter_facts(&self, ip: IpAddr) -> impl Iterator<Item = (PodId, &PodFacts)> {
        let pods = self.cluster.reporters(ip);
        pods.filter_map(|pod| match self.cluster.pod(pod) {
            Lookup::Seen(facts) => Some((pod, facts)),
            _ => None,
        })
    }

    /// Returns the end of a message about a conflict that a restart of one of its pods cannot end.
    fn fixed_address_hint(&self, ip: IpAddr) -> String {
        let fixed = self
            .reporter_facts(ip)
            .filter(|(_, facts)| bypasses_ipam(facts));
        let fixed = fixed.map(|(pod, _)| self.cluster.pod_text(pod)).min();
        fixed.map_or_else(String::new, |pod| {
            format!(
                "; the annotation ipAddrsNoIpam gives pod {pod} the same address after a restart"
            )
        })
    }

    /// Returns whether only pods that need no allocation report an address, as a primary one.
    fn is_only_of_exempt_pods(&self, ip: IpAddr) -> bool {
        self.is_only_primary_of(ip, |pod| self.scope.is_exempt(pod))
    }

    /// Returns whether only pods on nodes of another plugin report an address, as a primary one.
    fn is_only_of_foreign_nodes(&self, ip: IpAddr) -> bool {
        let is_foreign = |node| self.scope.is_foreign_node(node);
        self.is_only_primary_of(ip, |pod| pod.node.is_some_and(is_foreign))
    }

    /// Returns whether only secondary interfaces of pods have an address.
    fn is_only_secondary(&self, ip: IpAddr) -> bool {
        let mut pods = self.cluster.reporters(ip);
        self.cluster.node_reporters(ip).is_empty() && !pods.any(|pod| self.is_primary(pod, ip))
    }

    /// Returns whether an address belongs to a secondary network that pools must leave alone.
    fn is_of_reserved_network(&self, ip: IpAddr) -> bool {
        self.snapshot.capacity.reserved().contains(ip) && self.is_only_secondary(ip)
    }

    /// Returns whether only pods that meet a condition report an address, as a primary one.
    fn is_only_primary_of(&self, ip: IpAddr, condition: impl Fn(&PodFacts) -> bool) -> bool {
        let fits = |(_, pod): &(PodId, &PodFacts)| primary(pod).contains(&ip) && condition(pod);
        self.cluster.node_reporters(ip).is_empty()
            && self.reporter_facts(ip).filter(fits).count() == self.cluster.reporters(ip).count()
    }

    /// Returns whether an address needs no allocation, because another IPAM has assigned it. With
    /// host-local, a node may take its tunnel address from its pod CIDR, too.
    fn is_foreign(&self, ip: IpAddr) -> bool {
        let foreign = |node| self.scope.is_foreign(self.cluster, node, ip);
        let of_pod = |(_, pod): (PodId, &PodFacts)| primary(pod).contains(&ip) && foreign(pod.node);
        let mut nodes = self.cluster.node_reporters(ip).iter();
        self.scope.of_cluster().is_some()
            && self.reporter_facts(ip).all(of_pod)
            && nodes.all(|node| foreign(Some(*node)))
    }

    /// Returns whether an allocation that only nodes report belongs to another owner. A tunnel
    /// address of a node that no longer exists is assumed to belong to the reporting node, which
    /// was probably renamed. An allocation without owner attributes is assumed to belong to the
    /// reporting node, too.
    fn is_of_somebody_else(&self, slot: &Slot) -> bool {
        match slot.class() {
            OwnerClass::Tunnel => slot
                .node()
                .is_some_and(|node| matches!(self.cluster.node(node), Lookup::Seen(()))),
            OwnerClass::Unowned => false,
            _ => true,
        }
    }

    /// Reports a tunnel address whose node reports another address for the same tunnel.
    fn check_tunnel(
        &self,
        ip: IpAddr,
        node: NodeId,
        slot: &Slot,
        findings: &mut BTreeSet<Finding>,
    ) {
        let (Some(facts), Some(tunnel)) = (self.cluster.node_facts(node), slot.tunnel()) else {
            return;
        };
        if facts.tunnels.iter().any(|t| t.ip == ip) {
            return;
        }
        if let Some(reported) = facts
            .tunnels
            .iter()
            .find(|t| usize::from(t.tunnel) == tunnel)
        {
            let node = self.cluster.node_text(node);
            let message = format!(
                "allocated to node {node} as {}, and the node reports {} instead",
                TUNNEL_TYPES[tunnel], reported.ip
            );
            findings.insert(Finding::of_address(
                FindingKind::TunnelUnreported,
                ip,
                message,
            ));
        }
    }

    /// Checks an address that a pod or node reports.
    fn check_reported(&self, ip: IpAddr, pods: usize, findings: &mut BTreeSet<Finding>) {
        let nodes = self.cluster.node_reporters(ip).len();
        let allocated = self
            .cluster
            .allocations_at(ip)
            .next()
            .map(|(_, _, slot)| slot);
        // Networks that are not managed by Calico may use the same addresses on each node.
        let ours = allocated.is_some()
            || (self.space.pools.contains(ip) && !self.is_of_reserved_network(ip));
        if ours && pods + nodes > 1 && !self.is_a_migration(ip, allocated) {
            let kind = if pods == 0 {
                FindingKind::TunnelDuplicate
            } else {
                FindingKind::UsedTwice
            };
            let owner = allocated.map_or_else(
                || "not allocated".into(),
                |slot| format!("allocated to {}", self.describe_owner(slot)),
            );
            let message = format!(
                "used by {} ({owner}){}",
                self.join_reporters(ip),
                self.fixed_address_hint(ip)
            );
            findings.insert(
                Finding::of_address(kind, ip, message).with_pods(reporting_pods(self.cluster, ip)),
            );
        }
        if self.is_foreign(ip) {
            return;
        }
        if !self.space.enabled.contains(ip) {
            findings.extend(self.outside_pools(ip));
        } else if allocated.is_none() {
            findings.extend(self.assignable_again(ip));
        }
    }

    /// Reports an unallocated address of an enabled pool, if it can be assigned again.
    fn assignable_again(&self, ip: IpAddr) -> Option<Finding> {
        if self.space.is_unclear(ip) || self.is_ending(ip) {
            return None;
        }
        let bypasses = self.is_only_of_exempt_pods(ip)
            || self.is_only_of_foreign_nodes(ip)
            || self.is_only_secondary(ip);
        let finding = if !bypasses {
            let message = format!("used by {}, but not allocated", self.join_reporters(ip));
            Finding::of_address(FindingKind::UsedUnallocated, ip, message)
        } else if self.snapshot.capacity.reserved().contains(ip) {
            return None;
        } else {
            let reporters = self.join_reporters(ip);
            let message = format!("used by {reporters}, which bypasses IPAM, but not reserved");
            Finding::of_address(FindingKind::UsedUnreserved, ip, message)
        };
        Some(finding.with_pods(reporting_pods(self.cluster, ip)))
    }

    /// Reports an address that lies in no enabled pool, if a pod should have got it from one.
    fn outside_pools(&self, ip: IpAddr) -> Option<Finding> {
        let are_pools_known = self.space.complete || self.scope.is_lost;
        if !are_pools_known
            || self.is_only_of_exempt_pods(ip)
            || is_only_announced(self.cluster, ip)
        {
            return None;
        }
        if !self
            .cluster
            .reporters(ip)
            .any(|pod| self.is_primary(pod, ip))
        {
            return None;
        }
        let pools = self.snapshot.pools.iter();
        let around = pools.filter(|p| p.value.cidr.as_ref().is_ok_and(|cidr| cidr.contains(&ip)));
        let disabled = around.min_by_key(|pool| !pool.value.deleting);
        let place = match disabled {
            Some(pool) if pool.value.deleting => {
                format!("in pool {}, which is being deleted", pool.key)
            }
            Some(pool) => format!("in pool {}, which is disabled", pool.key),
            None if self.scope.is_lost => {
                "outside all pools. The pools and blocks may have been lost, so restore them \
                 before you restart any pod"
                    .into()
            }
            None => "outside all pools".into(),
        };
        let message = format!("used by {}, but {place}", self.join_reporters(ip));
        let finding = Finding::of_address(FindingKind::OutsidePools, ip, message);
        Some(finding.with_pods(reporting_pods(self.cluster, ip)))
    }

    /// Names the pods and nodes that report an address.
    fn join_reporters(&self, ip: IpAddr) -> String {
        Reporter::join(&self.cluster.reporter_names(ip), " and ")
    }

    /// Returns whether an address is reported only by pods that run the VM to which the address is
    /// allocated. There are two such pods during a live migration.
    fn is_a_migration(&self, ip: IpAddr, allocated: Option<&Slot>) -> bool {
        let Some(OwnerClass::Vm(Some(vm))) = allocated.map(Slot::class) else {
            return false;
        };
        let launcher = |pod| self.cluster.runs_vm(pod, vm);
        self.cluster.node_reporters(ip).is_empty() && self.cluster.reporters(ip).all(launcher)
    }

    /// Returns whether an address is reported only by pods that are being deleted and whose network
    /// has been removed. Their status still shows the address, which was rightly released.
    fn is_ending(&self, ip: IpAddr) -> bool {
        let ends = |pod| match self.cluster.pod(pod) {
            Lookup::Seen(facts) => facts.finished_from.is_some(),
            _ => false,
        };
        self.cluster.node_reporters(ip).is_empty() && self.cluster.reporters(ip).all(ends)
    }

    /// Returns whether an address belongs to the primary interface of a pod. Secondary interfaces
    /// may have addresses from any network.
    fn is_primary(&self, pod: PodId, ip: IpAddr) -> bool {
        let Lookup::Seen(facts) = self.cluster.pod(pod) else {
            return false;
        };
        primary(facts).contains(&ip)
    }

    /// Describes the owner of an allocation.
    fn describe_owner(&self, slot: &Slot) -> String {
        if let Some(service) = self.cluster.service_text(slot) {
            return format!("Service {service}");
        }
        if slot.class() == OwnerClass::Tunnel
            && let Some(node) = slot.node()
        {
            return format!("node {}", self.cluster.node_text(node));
        }
        match slot.class() {
            OwnerClass::Pod(pod) => format!("pod {}", self.cluster.pod_text(pod)),
            OwnerClass::Vm(Some(vm)) => format!("VM {}", self.cluster.vm_text(vm)),
            OwnerClass::Unowned => "an unnamed owner".into(),
            OwnerClass::Vm(None) | OwnerClass::Tunnel | OwnerClass::Windows | OwnerClass::Other => {
                "another kind of owner".into()
            }
        }
    }
}
