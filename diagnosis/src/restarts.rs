//! The steps that give pods new sandboxes, and tunnels new addresses.

mod cases;

use std::collections::{BTreeMap, BTreeSet};

use ipam_accounting::Inventory;
use ipam_accounting::facts::{NamespacedName, PodFacts};
use ipam_accounting::launchers::LAUNCHER;
use ipam_accounting::plural::quantity;
use ipam_objects::capabilities::Capabilities;
use ipam_objects::workloads::Workload;

pub use self::cases::restart_steps;
use crate::{Affected, Command, Facts, Step};

/// Maximum number of names in one command or sentence.
pub(crate) const MOST_NAMES: usize = 10;

/// What decides how a pod gets another address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PodKind<'a> {
    /// The pod is deleted, and this controller replaces it.
    OfWorkload(&'a Workload),
    /// The pod is deleted; its controller is unknown, or it has none.
    Plain,
    /// The annotation `ipAddrsNoIpam` fixes the address.
    Fixed,
    /// The API server has only a mirror of the pod.
    Static,
    /// The pod runs a virtual machine.
    OfVm,
}

impl PodKind<'_> {
    /// Returns the kind of a pod of the cache, which knows no controllers.
    pub(crate) fn of(name: &str, pod: &PodFacts) -> Self {
        if pod.sandbox.as_ref().is_some_and(|s| s.bypasses_ipam) {
            Self::Fixed
        } else if pod.mirror {
            Self::Static
        } else if name.starts_with(LAUNCHER) {
            Self::OfVm
        } else {
            Self::Plain
        }
    }
}

/// Returns the step that ends a pod: its deletion, which `text` describes, if that is the way.
pub(crate) fn end_pod((namespace, name): NamespacedName<'_>, pod: &PodFacts, text: &str) -> Step {
    let mut restarts = PodRestarts::default();
    if let kind @ (PodKind::Static | PodKind::OfVm) = PodKind::of(name, pod) {
        restarts.add((namespace, name), kind);
    }
    let other_way = restarts.without_commands().pop();
    other_way.unwrap_or_else(|| Step::run(text, deletion(namespace).value(name)))
}

/// Pods that are restarted in the same way.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Group<'a> {
    kind: PodKind<'a>,
    namespace: &'a str,
}

/// Pods that need another address.
#[derive(Default)]
pub(crate) struct PodRestarts<'a>(BTreeMap<Group<'a>, BTreeSet<&'a str>>);

impl<'a> PodRestarts<'a> {
    /// Adds a pod.
    pub(crate) fn add(&mut self, (namespace, name): NamespacedName<'a>, kind: PodKind<'a>) {
        let group = Group { kind, namespace };
        self.0.entry(group).or_default().insert(name);
    }

    /// Returns the steps that delete the pods of known workloads.
    pub(crate) fn of_workloads(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (&Group { kind, namespace }, names) in &self.0 {
            let PodKind::OfWorkload(Workload { kind, name, .. }) = kind else {
                continue;
            };
            let count = quantity(names.len(), "pod", "pods");
            let text = format!("restart {count} of {kind} {namespace}/{name}");
            let step = Step::run(text, deletion(namespace).values(names));
            steps.push(if names.len() == 1 {
                step
            } else {
                step.after_checking("the workload can lose these pods at once")
            });
        }
        steps
    }

    /// Returns the steps that delete the plain pods. In the first one, `purpose` follows the names,
    /// and `also_check` the precondition.
    pub(crate) fn of_plain_pods(&self, purpose: &str, also_check: Option<&str>) -> Vec<Step> {
        let mut precondition = "a controller will replace each pod".to_owned();
        if let Some(that) = also_check {
            precondition += &format!(", and that {that}");
        }
        let mut steps = Vec::new();
        for (namespace, names) in self.groups(PodKind::Plain) {
            for names in Vec::from_iter(names).chunks(MOST_NAMES) {
                let command = deletion(namespace).values(names);
                let pods = Affected::of(names.iter().map(|name| format!("{namespace}/{name}")));
                let pods = pods.phrase(2);
                steps.push(if steps.is_empty() {
                    let text = format!("restart {pods}, {purpose}");
                    Step::run(text, command).after_checking(&precondition)
                } else {
                    Step::run(format!("likewise restart {pods}"), command)
                });
            }
        }
        steps
    }

    /// Returns the steps for the pods that must not simply be deleted.
    pub(crate) fn without_commands(&self) -> Vec<Step> {
        let fixed = self.names(PodKind::Fixed).map(|pods| {
            format!(
                "give {pods} another address in the annotation ipAddrsNoIpam: a restart alone \
                 changes nothing"
            )
        });
        let mirrors = self.names(PodKind::Static).map(|pods| {
            format!(
                "restart the static pod {pods} by moving its manifest away and back: kubectl \
                 deletes only its mirror"
            )
        });
        let launchers = self.names(PodKind::OfVm);
        let vms =
            launchers.map(|pods| format!("restart the virtual machines of these pods: {pods}"));
        let texts = [fixed, mirrors, vms].into_iter().flatten();
        texts.map(Step::say).collect()
    }

    /// Returns the names of the pods of a kind, by namespace.
    fn groups(&self, kind: PodKind<'a>) -> Vec<(&'a str, &BTreeSet<&'a str>)> {
        let own = self.0.iter().filter(|(group, _)| group.kind == kind);
        own.map(|(group, names)| (group.namespace, names)).collect()
    }

    /// Names the pods of a kind; `None` if there are none.
    fn names(&self, kind: PodKind<'a>) -> Option<String> {
        let mut pods = Vec::new();
        for (namespace, names) in self.groups(kind) {
            pods.extend(names.iter().map(|name| format!("{namespace}/{name}")));
        }
        (!pods.is_empty()).then(|| Affected::of(pods).phrase(MOST_NAMES))
    }
}

fn deletion(namespace: &str) -> Command {
    Command::kubectl("delete pod -n").value(namespace)
}

/// The pods of calico-node, whose names depend on how Calico was installed.
#[derive(Clone, Copy)]
pub struct CalicoNodes<'a> {
    cache: &'a Inventory,
    namespace: &'static str,
    name: &'static str,
}

impl<'a> CalicoNodes<'a> {
    /// Finds them in a cluster with this Calico.
    pub fn new(cache: &'a Inventory, calico: &Capabilities) -> Self {
        let namespace = if calico.is_operator_managed() {
            "calico-system"
        } else {
            "kube-system"
        };
        let name = if calico.is_canal() {
            "canal"
        } else {
            "calico-node"
        };
        Self {
            cache,
            namespace,
            name,
        }
    }

    pub(crate) fn of(facts: &Facts<'a>) -> Self {
        Self::new(facts.cache, facts.calico)
    }

    /// Returns a command for the DaemonSet of the Linux nodes.
    pub(crate) fn daemon_set(self, verb: &'static str) -> Command {
        let command = Command::kubectl("-n").value(self.namespace).words(verb);
        command.value(format!("daemonset/{}", self.name))
    }

    /// Returns the step that restarts the pod on a node. `purpose` follows the name of the node.
    pub(crate) fn restart(self, node: &str, purpose: &str) -> Step {
        let facts = self
            .cache
            .node_id(node)
            .and_then(|id| self.cache.node_facts(id));
        let is_windows = facts.is_some_and(|facts| facts.host.windows);
        let name = if is_windows {
            "calico-node-windows"
        } else {
            self.name
        };
        let command = Command::kubectl("delete pod -A -l")
            .value(format!("k8s-app={name}"))
            .words("--field-selector")
            .value(format!("spec.nodeName={node}"));
        Step::run(format!("restart {name} on {node}, {purpose}"), command)
    }
}
