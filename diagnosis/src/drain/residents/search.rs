//! Finds the users of a pool, and chooses the remedy for each.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::{NamespacedName, NodeId, OwnerClass, PodFacts, PodId};
use ipam_accounting::inventory::{BlockOwner, CachedBlock, Slot};
use ipam_accounting::set::overlap;
use ipam_accounting::{Evidence as _, judge};
use ipam_objects::networks::Networks;
use ipam_objects::requests::PodGroup;
use ipam_objects::workloads::Workload;

use super::secondary::is_secondary;
use super::{Moves, Remedy, Resident, Residents, Templates, WorkloadName, rolls};
use crate::Forecast;
use crate::drain::DrainInput;
use crate::drain::pool::{Drained, Edits};
use crate::machines::{INSTANCE, VmPod};
use crate::rollout::DataWorkloads;

/// What tells residents with the same remedy apart. They are listed in the order of the fields.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    namespace: String,
    kind: String,
    name: String,
    /// API group of a workload; empty for other objects.
    group: String,
}

impl Object {
    fn namespaced(kind: &str, namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            kind: kind.into(),
            name: name.into(),
            group: String::new(),
        }
    }

    fn cluster_wide(kind: &str, name: &str) -> Self {
        Self::namespaced(kind, "", name)
    }

    fn workload(namespace: &str, workload: &Workload) -> Self {
        Self {
            group: workload.group.clone(),
            ..Self::namespaced(&workload.kind, namespace, &workload.name)
        }
    }

    /// Stands for all nodes with the same remedy.
    fn nodes() -> Self {
        Self::cluster_wide("Node", "")
    }

    /// Stands for addresses without an owner.
    fn nobody() -> Self {
        Self::default()
    }
}

struct Search<'a> {
    input: &'a DrainInput<'a>,
    pool: &'a Drained,
    templates: &'a Templates,
    /// Whether the objects name the controllers of pods. Every cluster has some, so a dump without
    /// any has left them out.
    has_controllers: bool,
    /// The name of the virtual machine of each launcher pod, as far as its controller shows it.
    machines: BTreeMap<NamespacedName<'a>, &'a str>,
    found: BTreeMap<(Remedy, Object), Resident>,
    /// Every address that is allocated or reported, and those of each pod.
    used: BTreeSet<IpAddr>,
    addresses_by_pod: BTreeMap<PodId, BTreeSet<IpAddr>>,
    moves: Moves<'a>,
    forecast: &'a Forecast<'a>,
    stalled: BTreeMap<WorkloadName<'a>, BTreeSet<&'a str>>,
    data_workloads: DataWorkloads<'a>,
}

fn machines_by_launcher<'a>(input: &DrainInput<'a>) -> BTreeMap<NamespacedName<'a>, &'a str> {
    let mut machines = BTreeMap::new();
    for (group, pods) in input.dump.requests.groups() {
        if let Some(owner) = &group.workload
            && owner.kind == INSTANCE
            && !owner.name.is_empty()
        {
            machines.extend(pods.map(|pod| ((group.namespace.as_str(), pod), owner.name.as_str())));
        }
    }
    machines
}

impl<'a> Residents<'a> {
    pub(crate) fn find(
        input: &'a DrainInput<'a>,
        pool: &'a Drained,
        forecast: &'a Forecast<'a>,
    ) -> Self {
        let mut groups = input.dump.requests.groups();
        let mut search = Search {
            has_controllers: input.is_live || groups.any(|(g, _)| g.workload.is_some()),
            input,
            pool,
            templates: input.templates,
            machines: machines_by_launcher(input),
            found: BTreeMap::new(),
            used: BTreeSet::new(),
            addresses_by_pod: BTreeMap::new(),
            moves: Moves::default(),
            forecast,
            stalled: BTreeMap::new(),
            data_workloads: DataWorkloads::new(&input.dump.requests),
        };
        let blocks = input.facts.cache.blocks().map(|(_, block)| block);
        for block in blocks.filter(|block| overlap(block.cidr, pool.cidr)) {
            for slot in &block.slots {
                if pool.contains(block.ip(slot)) {
                    search.add_allocation(block, slot);
                }
            }
        }
        search.add_reported_addresses();
        search.add_requests_of_future_pods();
        search.add_requests_of_services();
        search.add_requests_of_networks(input.networks);
        for (group, names) in input.dump.requests.groups() {
            search.add_pods(group, names);
        }
        // Whatever the steps above have missed still counts.
        let mut left = std::mem::take(&mut search.used);
        let addresses = left.len();
        for ip in search
            .found
            .values()
            .flat_map(|resident| &resident.addresses)
        {
            left.remove(ip);
        }
        if !left.is_empty() {
            search.entry(Remedy::Unknown, Object::nobody()).addresses = left;
        }
        Self {
            all: search.found.into_values().collect(),
            addresses,
            moves: search.moves,
            stalled: search.stalled,
            data_workloads: search.data_workloads,
        }
    }
}

impl<'a> Search<'a> {
    /// Returns the entry for a remedy and an object, and creates it if necessary.
    fn resident(
        &mut self,
        remedy: Remedy,
        object: Object,
        workload: Option<&Workload>,
    ) -> &mut Resident {
        let key = (remedy, object.clone());
        self.found.entry(key).or_insert_with(|| Resident {
            kind: object.kind,
            namespace: object.namespace,
            name: object.name,
            remedy,
            addresses: BTreeSet::new(),
            members: BTreeSet::new(),
            workload: workload.cloned(),
            edits: Edits::new(),
            names_pool: matches!(
                remedy,
                Remedy::CniConfiguration
                    | Remedy::PodAnnotation
                    | Remedy::NamespaceAnnotation
                    | Remedy::TemplateAnnotation
            ),
        })
    }

    /// Returns the entry for an object that is no workload.
    fn entry(&mut self, remedy: Remedy, object: Object) -> &mut Resident {
        self.resident(remedy, object, None)
    }

    fn workload_entry(
        &mut self,
        remedy: Remedy,
        namespace: &str,
        workload: &Workload,
    ) -> &mut Resident {
        self.resident(
            remedy,
            Object::workload(namespace, workload),
            Some(workload),
        )
    }

    /// Returns the entry for the virtual machine or the workload of a pod, or else for the pod.
    fn pod_entry(
        &mut self,
        remedy: Remedy,
        group: &'a PodGroup,
        name: &'a str,
        pod: &PodFacts,
    ) -> &mut Resident {
        let namespace = group.namespace.as_str();
        let launcher = match VmPod::classify(name, group.workload.as_ref()) {
            Some(VmPod::OfLauncher(launcher)) => launcher,
            Some(VmPod::Launcher) | None => name,
        };
        match (self.machines.get(&(namespace, launcher)), &group.workload) {
            (Some(&vm), _) => {
                self.entry(remedy, Object::namespaced("VirtualMachine", namespace, vm))
            }
            (None, Some(workload)) if !workload.name.is_empty() && !pod.mirror => {
                self.workload_entry(remedy, namespace, workload)
            }
            (None, _) => self.entry(remedy, Object::namespaced("Pod", namespace, name)),
        }
    }

    fn add_node_address(&mut self, remedy: Remedy, node: NodeId, ip: IpAddr) {
        let name = self.input.facts.cache.node_text(node).to_owned();
        let remedy = if self.input.facts.is_not_ready(node) {
            Remedy::NodeNotReady
        } else {
            remedy
        };
        let entry = self.entry(remedy, Object::nodes());
        entry.addresses.insert(ip);
        entry.members.insert(name);
    }

    fn add_service_address(&mut self, service: &str, ip: IpAddr) {
        let (namespace, name) = service.split_once('/').unwrap_or_default();
        let entry = self.entry(
            Remedy::LoadBalancer,
            Object::namespaced("Service", namespace, name),
        );
        entry.addresses.insert(ip);
    }

    /// Returns whether something keeps a leaked allocation of an address.
    fn is_kept(&self, ip: IpAddr) -> bool {
        let allocations = self.input.facts.cache.allocations_at(ip);
        let mut leaks = allocations.filter_map(|(at, ..)| self.forecast.leak(at));
        leaks.any(|leak| leak.obstacle.is_some())
    }

    fn add_allocation(&mut self, block: &CachedBlock, slot: &Slot) {
        let cache = self.input.facts.cache;
        let ip = block.ip(slot);
        let is_leaked = judge(&cache.allocation(block, slot), cache)
            .leak()
            .is_some();
        match (slot.class(), block.owner) {
            (OwnerClass::Windows, BlockOwner::Host(node)) if !cache.node(node).is_absent() => {
                self.add_node_address(Remedy::WindowsBlock, node, ip);
            }
            // The reservation ends with its node.
            (OwnerClass::Windows, _) => return,
            _ if is_leaked && self.is_kept(ip) => {
                self.entry(Remedy::Kept, Object::nobody())
                    .addresses
                    .insert(ip);
            }
            _ if is_leaked => {
                self.entry(Remedy::Leaked, Object::nobody())
                    .addresses
                    .insert(ip);
            }
            // An address that another pod reports is that pod's.
            (OwnerClass::Pod(pod), _) if cache.reporters(ip).next().is_none() => {
                self.addresses_by_pod.entry(pod).or_default().insert(ip);
            }
            (OwnerClass::Vm(Some(vm)), _) => {
                let (namespace, name) = cache.vm_name(vm);
                let object = Object::namespaced("VirtualMachine", namespace, name);
                self.entry(Remedy::VirtualMachine, object)
                    .addresses
                    .insert(ip);
            }
            (OwnerClass::Tunnel, _) => {
                if let Some((node, tunnel)) = slot.node().zip(slot.tunnel()) {
                    self.add_node_address(Remedy::Tunnel, node, ip);
                    self.moves.tunnels.insert((node, tunnel));
                }
            }
            _ => {
                if let Some(service) = cache.service_text(slot) {
                    self.add_service_address(service, ip);
                    self.moves.load_balancers += 1;
                }
            }
        }
        self.used.insert(ip);
    }

    /// Adds the addresses that pods, nodes and Services report, with or without an allocation.
    fn add_reported_addresses(&mut self) {
        let cache = self.input.facts.cache;
        let pool = self.pool;
        for (ip, _) in cache.reported().filter(|(ip, _)| pool.contains(*ip)) {
            self.used.insert(ip);
            for pod in cache.reporters(ip) {
                self.addresses_by_pod.entry(pod).or_default().insert(ip);
            }
        }
        for (ip, nodes) in cache
            .reported_by_nodes()
            .filter(|(ip, _)| pool.contains(*ip))
        {
            self.used.insert(ip);
            for node in nodes {
                self.add_node_address(Remedy::Tunnel, *node, ip);
                let tunnels = cache.node_facts(*node).into_iter().flat_map(|f| &f.tunnels);
                let tunnels = tunnels.filter(|tunnel| tunnel.ip == ip);
                self.moves
                    .tunnels
                    .extend(tunnels.map(|t| (*node, t.tunnel.into())));
            }
        }
        for (service, facts) in cache.services().iter() {
            let addresses = facts.ingress.iter().chain(&facts.requested);
            for ip in addresses.filter(|ip| pool.contains(**ip)) {
                self.used.insert(*ip);
                self.add_service_address(service, *ip);
            }
        }
    }

    /// Adds the load balancers whose annotations request the pool or one of its addresses.
    fn add_requests_of_services(&mut self) {
        let pool = self.pool;
        for (service, facts) in self.input.facts.cache.services().iter() {
            let names_pool = facts.annotated_pools.iter().any(|p| pool.is_named_by(p));
            let names_address = facts.annotated_addresses.iter().any(|a| pool.contains(*a));
            if facts.is_load_balancer && (names_pool || names_address) {
                let (namespace, name) = service.split_once('/').unwrap_or_default();
                self.entry(
                    Remedy::ServiceAnnotation,
                    Object::namespaced("Service", namespace, name),
                )
                .names_pool = names_pool;
            }
        }
    }

    /// Adds the CNI configurations that name the pool.
    fn add_requests_of_networks(&mut self, networks: &Networks) {
        for config in &networks.configs {
            let mut named = config.pools.iter().flatten();
            if named.any(|entry| self.pool.is_named_by(entry)) {
                let object = Object::namespaced(config.kind, &config.namespace, &config.name);
                self.entry(Remedy::CniConfiguration, object);
            }
        }
    }

    /// Adds the namespaces and templates that request the pool for future pods.
    fn add_requests_of_future_pods(&mut self) {
        let pool = self.pool;
        let templates = self.templates;
        for (name, annotations) in self.input.dump.requests.namespaces() {
            let edits = pool.edits(annotations);
            if !edits.is_empty() {
                self.entry(
                    Remedy::NamespaceAnnotation,
                    Object::cluster_wide("Namespace", name),
                )
                .edits = edits;
            }
        }
        for template in &templates.known {
            let edits = pool.edits(&template.annotations);
            let remedy = match &template.workload {
                _ if pool.has_fixed(&template.annotations) => Remedy::FixedAddress,
                _ if edits.is_empty() => continue,
                // The template of a Job cannot be changed.
                workload if workload.is("batch", "Job") => Remedy::PodAnnotation,
                _ => Remedy::TemplateAnnotation,
            };
            self.workload_entry(remedy, &template.namespace, &template.workload)
                .edits = edits;
        }
    }

    /// Returns what the annotations of pods need, if they request the pool.
    fn remedy_of_annotations(&mut self, group: &PodGroup) -> Option<Remedy> {
        let edits = self.pool.edits(&group.annotations);
        if self.pool.has_fixed(&group.annotations) {
            return Some(Remedy::FixedAddress);
        }
        if edits.is_empty() {
            return None;
        }
        let Some(workload) = &group.workload else {
            return Some(Remedy::PodAnnotation);
        };
        let key = (
            Remedy::TemplateAnnotation,
            Object::workload(&group.namespace, workload),
        );
        if self.found.contains_key(&key) {
            return Some(Remedy::TemplateAnnotation);
        }
        if self.templates.are_all || !rolls(workload) {
            return Some(Remedy::PodAnnotation);
        }
        // The template is unknown, and probably has what its pods have.
        self.workload_entry(Remedy::TemplateAnnotation, &group.namespace, workload)
            .edits = edits;
        Some(Remedy::TemplateAnnotation)
    }

    /// Returns what moves a pod whose annotations do not request the pool.
    fn remedy_of_pod(
        &self,
        group: &PodGroup,
        pod: &PodFacts,
        addresses: &BTreeSet<IpAddr>,
    ) -> Remedy {
        let cache = self.input.facts.cache;
        match &group.workload {
            _ if addresses.iter().any(|ip| is_secondary(cache, pod, *ip)) => {
                Remedy::SecondaryNetwork
            }
            _ if pod.mirror => Remedy::StaticPod,
            None if self.has_controllers => Remedy::NoController,
            None => Remedy::UnknownController,
            Some(workload) if workload.name.is_empty() => Remedy::UnknownController,
            Some(workload) if workload.is("batch", "Job") => Remedy::Job,
            Some(workload)
                if self
                    .data_workloads
                    .permit_rollout(&group.namespace, workload) =>
            {
                Remedy::Restart
            }
            Some(_) => Remedy::DeletePods,
        }
    }

    /// Adds the pods of a group that have an address of the pool, or request one.
    fn add_pods(&mut self, group: &'a PodGroup, names: impl Iterator<Item = &'a str>) {
        let cache = self.input.facts.cache;
        let namespace = group.namespace.as_str();
        let requested = if group.is_deleted {
            None
        } else {
            self.remedy_of_annotations(group)
        };
        let inherited = self.input.dump.requests.namespaces().get(namespace);
        let next_request = self.pool.next_request(&group.annotations, inherited);
        let hangs = next_request.is_none();
        for name in names {
            let Some(id) = cache.pod_id(namespace, name) else {
                continue;
            };
            let Some(pod) = self.input.facts.pod(id) else {
                continue;
            };
            let unready_node = pod.node.filter(|node| self.input.facts.is_not_ready(*node));
            // A Deployment does not wait for its old pods to end.
            if let Some(workload) = &group.workload
                && let Some(node) = unready_node
                && !workload.is("apps", "Deployment")
            {
                let stalled = WorkloadName {
                    namespace,
                    workload,
                };
                let nodes = self.stalled.entry(stalled).or_default();
                nodes.insert(cache.node_text(node));
            }
            let addresses = self.addresses_by_pod.remove(&id).unwrap_or_default();
            if addresses.is_empty() && requested.is_none() {
                continue;
            }
            let vm_pod = VmPod::classify(name, group.workload.as_ref());
            let remedy = match requested {
                _ if group.is_deleted => Remedy::Terminating,
                _ if vm_pod.is_some() => Remedy::VirtualMachine,
                None | Some(Remedy::TemplateAnnotation) if hangs => Remedy::InvalidAnnotation,
                Some(remedy) => remedy,
                None => self.remedy_of_pod(group, pod, &addresses),
            };
            if !addresses.is_empty() && !group.is_deleted && remedy != Remedy::SecondaryNetwork {
                self.moves.add_pod(group, pod);
            }
            if let Some(node) = unready_node
                && !addresses.is_empty()
                && !remedy.forbids_restart()
            {
                for ip in addresses {
                    self.add_node_address(Remedy::NodeNotReady, node, ip);
                }
                continue;
            }
            let entry = self.pod_entry(remedy, group, name, pod);
            entry.addresses.extend(addresses);
            entry.members.insert(name.into());
            entry.names_pool |= matches!(
                requested,
                Some(Remedy::PodAnnotation | Remedy::TemplateAnnotation)
            );
        }
    }
}
