//! Everything that holds, reports or requests an address of a pool, grouped by workload.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodFacts, PodId};
use ipam_accounting::inventory::{BlockOwner, CachedBlock, Slot};
use ipam_accounting::set::overlap;
use ipam_accounting::{Evidence as _, Inventory, judge};
use ipam_objects::networks::Networks;
use ipam_objects::requests::PodGroup;
use ipam_objects::workloads::{Template, Workload};
use schemars::JsonSchema;
use serde::Serialize;

use super::pool::{Drained, Edits};
use crate::output::Item;
use crate::releasable::UnitStates;
use crate::snapshot::Loaded;

/// What moves a user of a pool to another one, in the order of the steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Remedy {
    /// The pods or tunnels are on nodes that are not ready.
    NodeNotReady,
    /// A CNI configuration names the pool.
    CniConfiguration,
    /// An annotation requests a certain address of the pool.
    FixedAddress,
    /// An annotation names the pool, and no template that can be changed has it.
    PodAnnotation,
    /// An annotation is invalid, or names another pool that is not enabled, so that a new pod would
    /// not start.
    InvalidAnnotation,
    /// The address is that of a secondary network, whose configuration may name the pool.
    SecondaryNetwork,
    /// An annotation of a Service names the pool or one of its addresses.
    ServiceAnnotation,
    /// An annotation of the namespace names the pool.
    NamespaceAnnotation,
    /// An annotation of the workload's template names the pool.
    TemplateAnnotation,
    /// A rolling restart moves the pods.
    Restart,
    /// The controller replaces deleted pods, but has no rolling restart.
    DeletePods,
    /// The pods end with their Job.
    Job,
    /// The pods are being deleted.
    Terminating,
    /// Nothing would replace the pod.
    NoController,
    /// The dump does not name the controller of the pod.
    UnknownController,
    /// The kubelet runs the pod from a file.
    StaticPod,
    /// The address belongs to a virtual machine.
    VirtualMachine,
    /// The address belongs to a Service.
    LoadBalancer,
    /// The addresses are tunnel addresses of nodes.
    Tunnel,
    /// Windows nodes keep the addresses in their blocks.
    WindowsBlock,
    /// The addresses are leaked.
    Leaked,
    /// The addresses are leaked, but something prevents their release.
    Kept,
    /// It is uncertain what uses the addresses.
    Unknown,
}

impl Remedy {
    /// Returns whether a new pod would hang once the pool is disabled, so that no command may
    /// replace the pods.
    pub(super) fn forbids_restart(self) -> bool {
        (Self::FixedAddress..=Self::SecondaryNetwork).contains(&self)
    }

    /// Returns whether the remedy ends pods, and relies on new ones to start.
    pub(super) fn replaces_pods(self) -> bool {
        matches!(
            self,
            Self::TemplateAnnotation
                | Self::Restart
                | Self::DeletePods
                | Self::NoController
                | Self::StaticPod
                | Self::VirtualMachine
        )
    }
}

/// Something that holds, reports or requests addresses of a pool.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Resident {
    /// Kind of the workload or other object; `Node` for nodes, and empty for addresses without an
    /// owner.
    pub kind: String,
    /// Namespace of the object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Name of the object; missing if the entry stands for several.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// What moves it.
    pub remedy: Remedy,
    /// Its addresses in the pool; none if it only requests the pool.
    pub addresses: BTreeSet<IpAddr>,
    /// Names of its pods, or of the nodes.
    pub members: BTreeSet<String>,
    #[serde(skip)]
    pub(super) workload: Option<Workload>,
    /// The changes that its annotations need.
    #[serde(skip)]
    pub(super) edits: Edits,
}

impl Item for Resident {
    const KIND: &'static str = "Resident";

    fn name(&self) -> String {
        let kind = self.kind.to_lowercase();
        let name = &self.name;
        match self.namespace.as_str() {
            _ if name.is_empty() => String::new(),
            "" => format!("{kind}/{name}"),
            namespace => format!("{kind}/{namespace}/{name}"),
        }
    }
}

/// The templates of workloads that request pools or addresses.
pub(super) struct Templates {
    pub known: Vec<Template>,
    /// Whether there are no others.
    pub are_all: bool,
    /// Why others may name the pool, unless the user has stated that none does.
    pub doubt: Option<String>,
}

/// The addresses that other pools have to supply.
#[derive(Default)]
pub(super) struct Moves<'a> {
    /// Numbers of pods, by node.
    pub pods: BTreeMap<(NodeId, &'a PodGroup), usize>,
    /// Nodes on which one of these pods has both families.
    pub dual_stack: BTreeSet<NodeId>,
    /// Tunnels, by node and type.
    pub tunnels: BTreeSet<(NodeId, usize)>,
    pub load_balancers: usize,
}

impl<'a> Moves<'a> {
    fn add_pod(&mut self, group: &'a PodGroup, pod: &PodFacts) {
        let Some(node) = pod.node else { return };
        *self.pods.entry((node, group)).or_default() += 1;
        let primary = || pod.ips.iter().take(pod.primary.into());
        if primary().any(IpAddr::is_ipv4) && primary().any(IpAddr::is_ipv6) {
            self.dual_stack.insert(node);
        }
    }
}

/// A workload with its namespace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WorkloadName<'a> {
    pub namespace: &'a str,
    pub workload: &'a Workload,
}

/// All users of a pool.
pub(super) struct Residents<'a> {
    /// Sorted by remedy, namespace, kind and name.
    pub all: Vec<Resident>,
    /// Number of their addresses.
    pub addresses: usize,
    pub moves: Moves<'a>,
    /// Workloads whose rollout would wait for a pod on a node that is not ready.
    pub stalled: BTreeSet<WorkloadName<'a>>,
}

pub(super) fn is_not_ready(cache: &Inventory, node: NodeId) -> bool {
    let facts = cache.node_facts(node);
    facts.is_some_and(|facts| facts.host.is_not_ready)
}

/// Returns whether `kubectl rollout restart` replaces the pods of a workload.
pub(super) fn rolls(workload: &Workload) -> bool {
    let kinds = ["Deployment", "StatefulSet", "DaemonSet"];
    kinds.into_iter().any(|kind| workload.is("apps", kind))
}

struct Search<'a> {
    loaded: &'a Loaded,
    pool: &'a Drained,
    templates: &'a Templates,
    /// Whether the objects name the controllers of pods. Every cluster has some, so a dump without
    /// any has left them out.
    has_controllers: bool,
    found: BTreeMap<(Remedy, [String; 4]), Resident>,
    /// Every address that is allocated or reported, and those of each pod.
    used: BTreeSet<IpAddr>,
    of_pods: BTreeMap<PodId, BTreeSet<IpAddr>>,
    moves: Moves<'a>,
    units: UnitStates,
    stalled: BTreeSet<WorkloadName<'a>>,
}

impl<'a> Residents<'a> {
    pub fn find(
        loaded: &'a Loaded,
        pool: &'a Drained,
        templates: &'a Templates,
        networks: &Networks,
    ) -> Self {
        let mut groups = loaded.dump.requests.groups();
        let mut search = Search {
            has_controllers: loaded.cluster.is_some() || groups.any(|(g, _)| g.workload.is_some()),
            loaded,
            pool,
            templates,
            found: BTreeMap::new(),
            used: BTreeSet::new(),
            of_pods: BTreeMap::new(),
            moves: Moves::default(),
            units: UnitStates::new(),
            stalled: BTreeSet::new(),
        };
        for (_, block) in loaded
            .cache
            .blocks()
            .filter(|(_, b)| overlap(b.cidr, pool.cidr))
        {
            let slots = block.slots.iter().filter(|s| pool.contains(block.ip(s)));
            slots.for_each(|slot| search.allocation(block, slot));
        }
        search.reports();
        search.requests();
        search.requests_of_services();
        search.requests_of_networks(networks);
        for (group, names) in loaded.dump.requests.groups() {
            search.group(group, names);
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
            search.entry(Remedy::Unknown, ["", "", ""]).addresses = left;
        }
        Self {
            all: search.found.into_values().collect(),
            addresses,
            moves: search.moves,
            stalled: search.stalled,
        }
    }
}

impl<'a> Search<'a> {
    /// Returns the entry for a remedy and an object, and creates it if necessary.
    fn resident(
        &mut self,
        remedy: Remedy,
        [namespace, kind, name]: [&str; 3],
        workload: Option<&Workload>,
    ) -> &mut Resident {
        let group = workload.map_or("", |workload| &workload.group);
        let key = (remedy, [namespace, kind, name, group].map(str::to_owned));
        self.found.entry(key).or_insert_with(|| Resident {
            kind: kind.into(),
            namespace: namespace.into(),
            name: name.into(),
            remedy,
            addresses: BTreeSet::new(),
            members: BTreeSet::new(),
            workload: workload.cloned(),
            edits: Edits::new(),
        })
    }

    /// Returns the entry with a namespace, kind and name.
    fn entry(&mut self, remedy: Remedy, object: [&str; 3]) -> &mut Resident {
        self.resident(remedy, object, None)
    }

    fn workload(&mut self, remedy: Remedy, namespace: &str, workload: &Workload) -> &mut Resident {
        self.resident(
            remedy,
            [namespace, &workload.kind, &workload.name],
            Some(workload),
        )
    }

    fn of_node(&mut self, remedy: Remedy, node: NodeId, ip: IpAddr) {
        let name = self.loaded.cache.node_text(node).to_owned();
        let remedy = if is_not_ready(&self.loaded.cache, node) {
            Remedy::NodeNotReady
        } else {
            remedy
        };
        let entry = self.entry(remedy, ["", "Node", ""]);
        entry.addresses.insert(ip);
        entry.members.insert(name);
    }

    fn of_service(&mut self, service: &str, ip: IpAddr) {
        let (namespace, name) = service.split_once('/').unwrap_or_default();
        let entry = self.entry(Remedy::LoadBalancer, [namespace, "Service", name]);
        entry.addresses.insert(ip);
    }

    fn allocation(&mut self, block: &CachedBlock, slot: &Slot) {
        let cache = &self.loaded.cache;
        let ip = block.ip(slot);
        let is_leaked = judge(&cache.allocation(block, slot), cache)
            .leak()
            .is_some();
        match (slot.class(), block.owner) {
            (OwnerClass::Windows, BlockOwner::Host(node)) if !cache.node(node).is_absent() => {
                self.of_node(Remedy::WindowsBlock, node, ip);
            }
            // The reservation ends with its node.
            (OwnerClass::Windows, _) => return,
            _ if is_leaked && self.loaded.keeps(&mut self.units, ip) => {
                self.entry(Remedy::Kept, ["", "", ""]).addresses.insert(ip);
            }
            _ if is_leaked => drop(
                self.entry(Remedy::Leaked, ["", "", ""])
                    .addresses
                    .insert(ip),
            ),
            // An address that another pod reports is that pod's.
            (OwnerClass::Pod(pod), _) if cache.reporters(ip).next().is_none() => {
                self.of_pods.entry(pod).or_default().insert(ip);
            }
            (OwnerClass::Vm(Some(vm)), _) => {
                let (namespace, name) = cache.vm_name(vm);
                let object = [namespace, "VirtualMachine", name];
                self.entry(Remedy::VirtualMachine, object)
                    .addresses
                    .insert(ip);
            }
            (OwnerClass::Tunnel, _) => {
                if let Some((node, tunnel)) = slot.node().zip(slot.tunnel()) {
                    self.of_node(Remedy::Tunnel, node, ip);
                    self.moves.tunnels.insert((node, tunnel));
                }
            }
            _ => {
                if let Some(service) = cache.service_text(slot) {
                    self.of_service(service, ip);
                    self.moves.load_balancers += 1;
                }
            }
        }
        self.used.insert(ip);
    }

    /// Adds the addresses that pods, nodes and Services report, with or without an allocation.
    fn reports(&mut self) {
        let cache = &self.loaded.cache;
        let pool = self.pool;
        for (ip, _) in cache.reported().filter(|(ip, _)| pool.contains(*ip)) {
            self.used.insert(ip);
            for pod in cache.reporters(ip) {
                self.of_pods.entry(pod).or_default().insert(ip);
            }
        }
        for (ip, nodes) in cache
            .reported_by_nodes()
            .filter(|(ip, _)| pool.contains(*ip))
        {
            self.used.insert(ip);
            for node in nodes {
                self.of_node(Remedy::Tunnel, *node, ip);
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
                self.of_service(service, *ip);
            }
        }
    }

    /// Adds the load balancers whose annotations request the pool or one of its addresses.
    fn requests_of_services(&mut self) {
        let pool = self.pool;
        for (service, facts) in self.loaded.cache.services().iter() {
            let names_pool = facts.annotated_pools.iter().any(|p| pool.is_named_by(p));
            let names_address = facts.annotated_addresses.iter().any(|a| pool.contains(*a));
            if facts.is_load_balancer && (names_pool || names_address) {
                let (namespace, name) = service.split_once('/').unwrap_or_default();
                self.entry(Remedy::ServiceAnnotation, [namespace, "Service", name]);
            }
        }
    }

    /// Adds the CNI configurations that name the pool.
    fn requests_of_networks(&mut self, networks: &Networks) {
        for config in &networks.configs {
            let mut named = config.pools.iter().flatten();
            if named.any(|entry| self.pool.is_named_by(entry)) {
                let object = [config.namespace.as_str(), config.kind, &config.name];
                self.entry(Remedy::CniConfiguration, object);
            }
        }
    }

    /// Adds the namespaces and templates that request the pool for future pods.
    fn requests(&mut self) {
        let pool = self.pool;
        let templates = self.templates;
        for (name, annotations) in self.loaded.dump.requests.namespaces() {
            let edits = pool.edits(annotations);
            if !edits.is_empty() {
                self.entry(Remedy::NamespaceAnnotation, ["", "Namespace", name])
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
            self.workload(remedy, &template.namespace, &template.workload)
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
        let key = [
            &group.namespace,
            &workload.kind,
            &workload.name,
            &workload.group,
        ];
        let key = (Remedy::TemplateAnnotation, key.map(String::clone));
        if self.found.contains_key(&key) {
            return Some(Remedy::TemplateAnnotation);
        }
        if self.templates.are_all || !rolls(workload) {
            return Some(Remedy::PodAnnotation);
        }
        // The template is unknown, and probably has what its pods have.
        self.workload(Remedy::TemplateAnnotation, &group.namespace, workload)
            .edits = edits;
        Some(Remedy::TemplateAnnotation)
    }

    /// Returns what moves a pod whose annotations do not request the pool.
    fn remedy_of_pod(&self, group: &PodGroup, pod: &PodFacts) -> Remedy {
        let mut secondary = pod.ips.iter().skip(pod.primary.into());
        match &group.workload {
            _ if secondary.any(|ip| self.pool.contains(*ip)) => Remedy::SecondaryNetwork,
            _ if pod.mirror => Remedy::StaticPod,
            None if self.has_controllers => Remedy::NoController,
            None => Remedy::UnknownController,
            Some(workload) if workload.name.is_empty() => Remedy::UnknownController,
            Some(workload) if workload.is("batch", "Job") => Remedy::Job,
            Some(workload) if rolls(workload) => Remedy::Restart,
            Some(_) => Remedy::DeletePods,
        }
    }

    /// Adds the pods of a group that have an address of the pool, or request one.
    fn group(&mut self, group: &'a PodGroup, names: impl Iterator<Item = &'a str>) {
        let cache = &self.loaded.cache;
        let namespace = group.namespace.as_str();
        let vm = group
            .workload
            .as_ref()
            .filter(|w| w.kind == "VirtualMachineInstance");
        let requested = if group.is_deleted {
            None
        } else {
            self.remedy_of_annotations(group)
        };
        let inherited = self.loaded.dump.requests.namespaces().get(namespace);
        let hangs = (self.pool.next_request(&group.annotations, inherited)).is_none();
        for name in names {
            let Some(id) = cache.pod_id(namespace, name) else {
                continue;
            };
            let Lookup::Seen(pod) = cache.pod(id) else {
                continue;
            };
            let unready_node = pod.node.filter(|node| is_not_ready(cache, *node));
            // A Deployment does not wait for its old pods to end.
            if let Some(workload) = &group.workload
                && unready_node.is_some()
                && !workload.is("apps", "Deployment")
            {
                self.stalled.insert(WorkloadName {
                    namespace,
                    workload,
                });
            }
            let addresses = self.of_pods.remove(&id).unwrap_or_default();
            if addresses.is_empty() && requested.is_none() {
                continue;
            }
            let remedy = match requested {
                _ if group.is_deleted => Remedy::Terminating,
                _ if vm.is_some() => Remedy::VirtualMachine,
                None | Some(Remedy::TemplateAnnotation) if hangs => Remedy::InvalidAnnotation,
                Some(remedy) => remedy,
                None => self.remedy_of_pod(group, pod),
            };
            if !addresses.is_empty() && !group.is_deleted && remedy != Remedy::SecondaryNetwork {
                self.moves.add_pod(group, pod);
            }
            if let Some(node) = unready_node
                && !addresses.is_empty()
                && !remedy.forbids_restart()
            {
                for ip in addresses {
                    self.of_node(Remedy::NodeNotReady, node, ip);
                }
                continue;
            }
            let entry = match (vm, &group.workload) {
                (Some(vm), _) if !vm.name.is_empty() => {
                    self.entry(remedy, [namespace, "VirtualMachine", &vm.name])
                }
                (_, Some(workload)) if !workload.name.is_empty() && !pod.mirror => {
                    self.workload(remedy, namespace, workload)
                }
                _ => self.entry(remedy, [namespace, "Pod", name]),
            };
            entry.addresses.extend(addresses);
            entry.members.insert(name.into());
        }
    }
}
