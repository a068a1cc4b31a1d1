//! Owners of allocations that a dump may lack although it has other objects of their kind, because
//! it was made of some namespaces or nodes only.
//!
//! | the dump contains | treated as unknown |
//! |---|---|
//! | no pod in a namespace that has allocations | the pods in that namespace |
//! | host-network pods, but no pod on a node that has allocations | the missing pods on that node |
//! | no virtual machine in a namespace that has allocations for one | the virtual machines in that namespace |
//! | unfinished pods on a node, but not the Node | that node |
//! | neither the Node nor a pod for most nodes that have blocks or allocations | those nodes and their pods |
//! | only one Node, and a host-network pod on it | all other nodes and their pods |

use std::collections::BTreeSet;

use hashbrown::HashSet;
use ipam::model::BlockKind;
use ipam::store::{Row, RowEvent};
use ipam::{BlockCidr, StoreError};
use ipam_accounting::facts::{Lookup, OwnerClass, classify};
use ipam_accounting::inventory::{Completeness, Trust};
use ipam_objects::update::{ResourceKind, Update};

use super::Loader;
use crate::notes::Topic;
use crate::objects::hash;
use crate::rows::DumpRows;

/// Number of names that a note lists.
const LISTED: usize = 5;

type Names = BTreeSet<String>;

/// Where pods and virtual machines are.
#[derive(Default)]
pub(super) struct Homes {
    /// Namespaces of pods.
    pub pods: Names,
    /// Namespaces of virtual machines and their instances.
    pub vms: Names,
    /// Nodes of pods.
    nodes: Names,
}

/// What the objects of a dump say about each other.
#[derive(Default)]
pub(super) struct Owners {
    /// Homes of the owners that allocations name.
    pub named: Homes,
    /// Homes of the objects of the dump.
    pub present: Homes,
    blocks: BTreeSet<BlockCidr>,
    /// Nodes that own a block or an allocation.
    hosts: Names,
    /// Names of the `Node` objects.
    nodes: Names,
    /// Nodes of unfinished pods. Every pod looks its node up here.
    busy: HashSet<String>,
    /// Namespaces with an opt-out.
    opted_out: Names,
    /// Whether a pod uses the host network. Every node has such a pod: Calico's own.
    host_network: bool,
}

fn add(names: &mut Names, name: &str) {
    if !names.contains(name) {
        names.insert(name.into());
    }
}

fn difference(names: &Names, others: &Names) -> Names {
    names.difference(others).cloned().collect()
}

/// Formats names for a note, such as `nodes a, b`.
fn format_names(noun: &str, names: &Names) -> String {
    let first: Vec<&str> = names.iter().take(LISTED).map(String::as_str).collect();
    match names.len() {
        1 => format!("{noun} {}", first[0]),
        n if n <= LISTED => format!("{noun}s {}", first.join(", ")),
        n => format!("{noun}s {} and {} more", first.join(", "), n - LISTED),
    }
}

/// A pod or virtual machine, by namespace and name.
type Owner<'a> = OwnerClass<(&'a str, &'a str), (&'a str, &'a str)>;

/// Returns the owner and the node of each attribute entry that is not cooling.
fn owners_of(block: &Row<BlockKind>) -> impl Iterator<Item = (Owner<'_>, Option<&str>)> {
    let entries = block.value.attributes.iter();
    let entries = entries.filter(|entry| entry.released_at.is_none());
    entries.map(|entry| classify(entry.handle.as_deref(), &entry.active, &entry.alternate))
}

impl Owners {
    /// Records an object of the dump.
    pub fn record(&mut self, update: &Update) {
        match update {
            Update::Block(RowEvent::Put(row)) => {
                self.blocks.insert(row.key);
                if let Some(ipam::Owner::Host(host)) = row.value.owner() {
                    self.hosts.insert(host);
                }
                // Most pods of a block are on one node, which need not be looked up for each.
                let mut node_of_last_pod = None;
                for (owner, node) in owners_of(row) {
                    let new_node = node.filter(|_| node != node_of_last_pod);
                    if let Some(node) = new_node {
                        add(&mut self.hosts, node);
                    }
                    match owner {
                        OwnerClass::Pod((namespace, _)) => {
                            add(&mut self.named.pods, namespace);
                            if let Some(node) = new_node {
                                add(&mut self.named.nodes, node);
                            }
                            node_of_last_pod = node;
                        }
                        OwnerClass::Vm(Some((namespace, _))) => add(&mut self.named.vms, namespace),
                        _ => {}
                    }
                }
            }
            Update::Pod(namespace, _, pod) => {
                add(&mut self.present.pods, namespace);
                if let Lookup::Seen(pod) = pod
                    && let Some(node) = &pod.node
                {
                    self.host_network |= pod.host_network;
                    if self.busy.contains(node) {
                        return;
                    }
                    add(&mut self.present.nodes, node);
                    if pod.finished.is_none() {
                        self.busy.insert(node.clone());
                    }
                }
            }
            Update::Vm(namespace, ..) | Update::Vmi(namespace, ..) => {
                add(&mut self.present.vms, namespace)
            }
            Update::Node(name, _) => add(&mut self.nodes, name),
            Update::OptOut(ResourceKind::Namespace, name, Some(says)) if says.holds() => {
                add(&mut self.opted_out, name)
            }
            _ => {}
        }
    }

    /// Returns the nodes that a selection of both Nodes and pods seems to have left out. Each of
    /// them looks like a deleted node, so only the numbers tell: they are the majority, or the dump
    /// has the form that the selection of a single node gives it.
    fn unselected_nodes(&self) -> Names {
        let shown = &self.nodes | &self.present.nodes;
        let absent = difference(&self.hosts, &shown);
        let is_of_one_node = shown.len() == 1 && self.host_network;
        if is_of_one_node || absent.len() > shown.len() {
            absent
        } else {
            Names::new()
        }
    }
}

impl Loader<'_> {
    /// Reports the owners as uncertain of which the dump proves nothing, with notes.
    ///
    /// # Errors
    /// The blocks cannot be read again.
    pub(super) fn doubt_owners(
        &mut self,
        trusted: &Completeness,
        rows: &DumpRows,
    ) -> Result<(), StoreError> {
        if trusted.nodes && !self.is_complete("Node") {
            self.doubt_nodes();
        }
        let mut unknown = Homes::default();
        if trusted.pods == Trust::Full && !self.is_complete("Pod") {
            (unknown.pods, unknown.nodes) = self.homes_without_pods();
        }
        // If either kind is complete, a node that has neither object was deleted.
        let may_be_selection = !self.is_complete("Node") && !self.is_complete("Pod");
        if may_be_selection && (trusted.nodes || trusted.pods != Trust::Nothing) {
            unknown.nodes.extend(self.doubt_unselected_nodes());
        }
        let vm_kinds = ["VirtualMachine", "VirtualMachineInstance"];
        let [vms, vmis] = vm_kinds.map(|kind| !self.is_complete(kind));
        if trusted.vms && trusted.vmis && (vms || vmis) {
            unknown.vms = difference(&self.owners.named.vms, &self.owners.present.vms);
        }
        if !unknown.vms.is_empty() {
            let note = format!(
                "the dump contains no virtual machines from {}, so the status of VM addresses \
                 there is unknown. If no virtual machines are missing from the dump, add \
                 `--complete VirtualMachine,VirtualMachineInstance`",
                format_names("namespace", &unknown.vms)
            );
            self.notes.push_about(Topic::AbsentOwners, note);
        }
        if unknown.pods.is_empty() && unknown.nodes.is_empty() && unknown.vms.is_empty() {
            return Ok(());
        }
        // Reading the blocks again in this case takes less memory than keeping all names.
        rows.some::<BlockKind>(&self.owners.blocks, &mut |row| {
            for (owner, node) in owners_of(&row) {
                match owner {
                    OwnerClass::Pod((namespace, name))
                        if (unknown.pods.contains(namespace)
                            || node.is_some_and(|node| unknown.nodes.contains(node)))
                            && !self.seen.contains_key(&hash(&("Pod", namespace, name))) =>
                    {
                        (self.sink)(Update::Pod(namespace.into(), name.into(), Lookup::Unsure))
                    }
                    OwnerClass::Vm(Some((namespace, name))) if unknown.vms.contains(namespace) => {
                        (self.sink)(Update::Vm(namespace.into(), name.into(), Lookup::Unsure))
                    }
                    _ => {}
                }
            }
        })
    }

    /// Reports the nodes as uncertain that the dump lacks although pods run on them.
    fn doubt_nodes(&mut self) {
        let busy = Names::from_iter(self.owners.busy.iter().cloned());
        let nodes = difference(&busy, &self.owners.nodes);
        if nodes.is_empty() {
            return;
        }
        self.gaps.insert("Node");
        self.notes.push_about(
            Topic::IncompleteOwners,
            format!(
                "the dump contains pods on {}, but no matching Node object. If the missing nodes \
                 were deleted, add `--complete Node`",
                format_names("node", &nodes)
            ),
        );
        for node in nodes {
            (self.sink)(Update::Node(node, Lookup::Unsure));
        }
    }

    /// Reports the nodes as uncertain that the dump seems to have left out together with their pods,
    /// and returns them.
    fn doubt_unselected_nodes(&mut self) -> Names {
        let nodes = self.owners.unselected_nodes();
        if nodes.is_empty() {
            return nodes;
        }
        self.gaps.extend(["Node", "Pod"]);
        let note = format!(
            "the dump contains no Node object or pods for {}, so the status of the addresses \
             there is unknown. The dump may be limited to some nodes. If the missing nodes were \
             deleted, add `--complete Node`",
            format_names("node", &nodes)
        );
        self.notes.push_about(Topic::AbsentOwners, note);
        for node in &nodes {
            (self.sink)(Update::Node(node.clone(), Lookup::Unsure));
        }
        nodes
    }

    /// Returns the namespaces and the nodes whose pods are unknown, and adds notes.
    fn homes_without_pods(&mut self) -> (Names, Names) {
        let Owners { named, present, .. } = &self.owners;
        // Nothing is released in a namespace with an opt-out, so its leaks can be shown as held.
        let (held, namespaces): (Names, Names) = difference(&named.pods, &present.pods)
            .into_iter()
            .partition(|namespace| self.owners.opted_out.contains(namespace));
        let mut nodes = difference(&named.nodes, &present.nodes);
        nodes.retain(|node| self.owners.host_network && self.owners.nodes.contains(node));
        let unknown = "the status of pod addresses there is unknown";
        let maybe = "addresses there that are shown as leaked may be in use (none is released)";
        for (noun, names, consequence) in [
            ("namespace", &namespaces, unknown),
            ("node", &nodes, unknown),
            ("the opted-out namespace", &held, maybe),
        ] {
            if !names.is_empty() {
                self.gaps.insert("Pod");
                self.notes.push_about(
                    Topic::AbsentOwners,
                    format!(
                        "the dump contains no pods from {}, so {consequence}. If the dump \
                         contains every pod in the cluster, add `--complete Pod`",
                        format_names(noun, names)
                    ),
                );
            }
        }
        (namespaces, nodes)
    }
}
