//! Pools that a pod, its namespace or the CNI configuration names, and how to name others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ipam::Row;
use ipam::model::PoolKind;
use ipam::pools::{Family, PoolState, Use};
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_objects::networks::CALICO_CONFIG;
use ipam_objects::requests::{POOLS, PodGroup, pods_of_workload};
use ipam_objects::workloads::Workload;
use ipnet::IpNet;
use serde_json::json;

use crate::calico_node::DaemonSet;
use crate::fatal_reservation::FatalReservation;
use crate::rollout::needs_data_runbook;
use crate::{Affected, Facts, Step, changes, runbooks};

/// Maximum number of objects that one command names.
const PER_COMMAND: usize = 50;

/// What names the pools of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NamedBy {
    /// The annotation of this namespace.
    Namespace(String),
    /// The pod's own annotation.
    Pod {
        namespace: String,
        workload: Option<Workload>,
    },
    /// The ConfigMap from which Calico's manifests install the CNI configuration.
    CniConfig,
}

/// A list of pools of one family, and where it stands.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Naming {
    pub by: NamedBy,
    /// Names or CIDRs.
    pub entries: Vec<String>,
}

/// A named pool that makes the CNI plugin refuse a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Unusable {
    /// The pool as it is named.
    pub entry: String,
    pub why: Defect,
}

impl Unusable {
    fn new(entry: &str, why: Defect) -> Self {
        Self {
            entry: entry.into(),
            why,
        }
    }
}

/// What is wrong with a named pool. It is displayed as a clause that follows "which".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Defect {
    UnknownName,
    UnknownCidr,
    /// The pool does not have this family.
    WrongFamily(Family),
    Disabled,
    Deleting,
    Masked,
    NotForWorkloads,
    BlocksTooSmallForWindows,
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownName => f.write_str("does not exist"),
            Self::UnknownCidr => f.write_str("is not the CIDR of any pool"),
            Self::WrongFamily(family) => write!(f, "is not an IPv{} pool", family.number()),
            Self::Disabled => f.write_str("is disabled"),
            Self::Deleting => f.write_str("is being deleted"),
            Self::Masked => f.write_str("is masked"),
            Self::NotForWorkloads => f.write_str("does not list Workload in its allowedUses"),
            Self::BlocksTooSmallForWindows => {
                f.write_str("has blocks that are too small for a Windows node")
            }
        }
    }
}

impl Naming {
    /// Returns where the pools of a pod are named. `entries` are those of its request, and `group`
    /// is needed if it has annotations of its own.
    pub(crate) fn of_pod(
        facts: &Facts<'_>,
        namespace: &str,
        group: Option<&PodGroup>,
        family: Family,
        entries: &[String],
    ) -> Option<Self> {
        if entries.is_empty() {
            return Self::of_cni_config(facts, family);
        }
        let key = POOLS[usize::from(family == Family::V6)];
        let namespace = namespace.to_owned();
        let by = match group.filter(|group| !group.annotations.list(key).is_empty()) {
            Some(group) => NamedBy::Pod {
                namespace,
                workload: group.workload.clone(),
            },
            None => NamedBy::Namespace(namespace),
        };
        let entries = entries.to_vec();
        Some(Self { by, entries })
    }

    /// Returns the pools of a family that the CNI configuration names, if that is known.
    pub(crate) fn of_cni_config(facts: &Facts<'_>, family: Family) -> Option<Self> {
        let config = facts.cni_config()?;
        let is_of_family = |entry: &&String| {
            let cidrs = cidrs_of_pools(facts.pools, std::slice::from_ref(entry));
            let cidr = cidrs.ok().and_then(|cidrs| cidrs.first().copied());
            cidr.map_or(Family::V4, Family::of) == family
        };
        let entries: Vec<_> = config
            .pools
            .iter()
            .flatten()
            .filter(is_of_family)
            .cloned()
            .collect();
        let by = NamedBy::CniConfig;
        (!entries.is_empty()).then_some(Self { by, entries })
    }
}

/// Returns the CIDRs of named pools. The plugin does that for both families, whichever it assigns.
pub(crate) fn cidrs_of_entries(
    pools: &[Row<PoolKind>],
    entries: &[String],
    family: Family,
) -> Result<Vec<IpNet>, Unusable> {
    let cidrs = cidrs_of_pools(pools, entries)
        .map_err(|entry| Unusable::new(entry, Defect::UnknownName))?;
    let mut all = entries.iter().zip(&cidrs);
    match all.find(|(_, cidr)| Family::of(**cidr) != family) {
        Some((entry, _)) => Err(Unusable::new(entry, Defect::WrongFamily(family))),
        None => Ok(cidrs),
    }
}

/// Returns the named pool that keeps a pod from getting an address. `cidrs` are those of `entries`.
pub(crate) fn first_unusable(
    pools: &[Row<PoolKind>],
    entries: &[String],
    cidrs: &[IpNet],
) -> Option<Unusable> {
    let mut serves_pods = false;
    for (entry, cidr) in entries.iter().zip(cidrs) {
        let has_cidr = |net: &IpNet| net.trunc() == cidr.trunc();
        let rows = pools
            .iter()
            .filter(|row| row.value.cidr.as_ref().is_ok_and(has_cidr));
        let states = rows.map(|row| (row, PoolState::of(pools, &row.key)));
        let defect = match states.min_by_key(|(_, state)| *state != PoolState::Enabled) {
            None => Defect::UnknownCidr,
            Some((_, PoolState::Disabled)) => Defect::Disabled,
            Some((_, PoolState::Deleting)) => Defect::Deleting,
            Some((_, PoolState::Masked)) => Defect::Masked,
            Some((row, PoolState::Enabled)) => {
                serves_pods |= row.value.allows(Use::Workload);
                continue;
            }
        };
        return Some(Unusable::new(entry, defect));
    }
    let first = entries.first().filter(|_| !serves_pods)?;
    Some(Unusable::new(first, Defect::NotForWorkloads))
}

/// The lists of pools that have to change together, each with the waiting pods that it applies to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namings(BTreeMap<Naming, Vec<String>>);

impl Namings {
    pub(crate) fn add(&mut self, naming: &Naming, pod: Option<&str>) {
        let pods = self.0.entry(naming.clone()).or_default();
        pods.extend(pod.map(str::to_owned));
    }

    pub(crate) fn has(&self, naming: &Naming) -> bool {
        self.0.contains_key(naming)
    }

    /// Returns whether a pod or namespace requests the pools, and not only the CNI configuration.
    pub(crate) fn has_annotation(&self) -> bool {
        self.0.keys().any(|naming| naming.by != NamedBy::CniConfig)
    }

    /// Returns the namespaces whose annotations name the pools.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.0.keys().filter_map(|naming| match &naming.by {
            NamedBy::Namespace(name) => Some(name.as_str()),
            _ => None,
        })
    }

    /// Returns who names the pools, with the verb; `None` if nobody does.
    pub(crate) fn subject(&self) -> Option<String> {
        let mut namespaces = BTreeSet::new();
        let mut others = BTreeSet::new();
        for naming in self.0.keys() {
            match &naming.by {
                NamedBy::Namespace(name) => namespaces.insert(name),
                NamedBy::Pod { namespace, .. } => {
                    others.insert(format!("a pod annotation in namespace {namespace}"))
                }
                NamedBy::CniConfig => {
                    others.insert(format!("the CNI configuration in {CALICO_CONFIG}"))
                }
            };
        }
        let verb = match namespaces.len() + others.len() {
            0 => return None,
            1 => "specifies",
            _ => "specify",
        };
        let mut all: Vec<_> = others.into_iter().collect();
        if !namespaces.is_empty() {
            let noun = if namespaces.len() == 1 {
                "namespace"
            } else {
                "namespaces"
            };
            all.insert(0, format!("{noun} {}", Affected::of(namespaces).phrase(3)));
        }
        Some(format!("{} {verb}", Affected::of(all).phrase(2)))
    }

    /// Returns the steps that replace each list by what `new` makes of it.
    ///
    /// # Errors
    /// They would restart pods or calico-node, which a reservation forbids.
    pub(crate) fn steps(
        &self,
        facts: &Facts<'_>,
        family: Family,
        new: impl Fn(&[String]) -> Vec<String>,
    ) -> Result<Vec<Step>, FatalReservation> {
        let needs_restart = self.0.iter().any(|(naming, pods)| match naming.by {
            NamedBy::Namespace(_) => false,
            NamedBy::CniConfig => true,
            NamedBy::Pod { .. } => pods.is_empty(),
        });
        if needs_restart && let Some(reservation) = FatalReservation::find(facts) {
            return Err(reservation);
        }
        let key = POOLS[usize::from(family == Family::V6)];
        let mut namespaces = BTreeMap::<String, Vec<&str>>::new();
        let mut steps = Vec::new();
        for (naming, pods) in &self.0 {
            let list = json!(new(&naming.entries)).to_string();
            match &naming.by {
                NamedBy::Namespace(name) => namespaces.entry(list).or_default().push(name),
                NamedBy::CniConfig => steps.extend(in_cni_config(facts, family, &list)),
                NamedBy::Pod {
                    namespace,
                    workload,
                } => {
                    let workload = workload.as_ref();
                    let has_data = workload.is_some_and(|w| keeps_data(facts, namespace, w));
                    let edits = in_pods(namespace, workload, pods, key, &list).into_iter();
                    steps.extend(edits.map(|step| step.with_data_link(has_data)));
                }
            }
        }
        let of_namespaces = namespaces.iter().flat_map(|(list, names)| {
            names.chunks(PER_COMMAND).map(move |names| {
                let command = changes::name_pools().words("namespace").values(names);
                let command = command.value(format!("{key}={list}"));
                Step::run("specify the pool in the namespace's annotation", command)
            })
        });
        Ok(of_namespaces.chain(steps).collect())
    }
}

/// Returns the namespaces whose pools a step of [`Namings::steps`] changes; none for another step.
pub(crate) fn namespaces_of(step: &Step) -> &[String] {
    let start = changes::name_pools().words("namespace").argv;
    let command = step.command.as_ref();
    match command.and_then(|command| command.argv.strip_prefix(&start[..])) {
        Some([names @ .., _annotation]) => names,
        _ => &[],
    }
}

/// Returns whether a workload of any kind has a pod that keeps data.
fn keeps_data(facts: &Facts<'_>, namespace: &str, workload: &Workload) -> bool {
    facts.requests.is_some_and(|requests| {
        let requests = &requests.dump.requests;
        pods_of_workload(requests, namespace, workload)
            .any(|pod| needs_data_runbook(requests, namespace, pod, Some(workload)))
    })
}

fn in_cni_config(facts: &Facts<'_>, family: Family, list: &str) -> [Step; 2] {
    let version = family.number();
    [
        Step::run(
            format!("set ipv{version}_pools in the CNI configuration to {list}"),
            changes::edit()
                .words("-n kube-system configmap")
                .value(CALICO_CONFIG),
        ),
        DaemonSet::new(facts)
            .restart()
            .with_effect("installs the new CNI configuration on every node"),
    ]
}

fn in_pods(
    namespace: &str,
    workload: Option<&Workload>,
    pods: &[String],
    key: &str,
    list: &str,
) -> Vec<Step> {
    // A change of the template would also replace running pods, whose successors were not tried.
    let text = match workload {
        Some(Workload { kind, name, .. }) => {
            // An instance has no template, and bears the name of its virtual machine.
            let kind = match kind.as_str() {
                "VirtualMachineInstance" => "VirtualMachine",
                other => other,
            };
            format!(
                "specify the pool in the pods' annotation. Later, make the same change in the pod \
                 template of {kind} {name}"
            )
        }
        None => "specify the pool in the pod's annotation".into(),
    };
    if pods.is_empty() {
        return vec![Step::see(
            format!(
                "set the annotation {key} to {list} in the pod template. This restarts the pods, \
                 and bypasses disruption budgets"
            ),
            runbooks::RESTART,
        )];
    }
    let annotate = |pods: &[String]| {
        let command = changes::name_pools().words("-n").value(namespace);
        let command = command.words("pod").values(pods);
        Step::run(&text, command.value(format!("{key}={list}")))
    };
    pods.chunks(PER_COMMAND).map(annotate).collect()
}
