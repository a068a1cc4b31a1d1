//! What pods, namespaces and templates request in annotations, and which pods wait for an address.
//! The annotations are read as Calico's CNI plugin reads them, so that a mistake has the same
//! consequence.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam_accounting::facts::PodFacts;
use serde_json::{Map, Value};

use crate::capabilities::Capabilities;
use crate::facts::{CoreObject, NETWORKS, Teardown};
use crate::networks::{Networks, only_addresses, secondary_addresses};
use crate::text::address;
use crate::workloads::{Template, Workload};

/// Annotations of a pod or namespace with a list of IPv4 pools, and of IPv6 pools.
pub const POOLS: [&str; 2] = [
    "cni.projectcalico.org/ipv4pools",
    "cni.projectcalico.org/ipv6pools",
];
/// Annotation of a pod or namespace with a list of IP families. Calico reads it from v3.30.
pub const FAMILIES: &str = "cni.projectcalico.org/ipFamilies";
/// Annotation of a pod with a list of addresses that IPAM allocates.
pub const ADDRESSES: &str = "cni.projectcalico.org/ipAddrs";
/// Annotation of a pod with a list of addresses that it uses without an allocation.
pub const NO_IPAM: &str = "cni.projectcalico.org/ipAddrsNoIpam";
/// Annotation of a pod with a list of further addresses that are translated to its own.
pub const FLOATING: &str = "cni.projectcalico.org/floatingIPs";

/// All annotations of a request.
pub(crate) const KEYS: [&str; 6] = [POOLS[0], POOLS[1], FAMILIES, ADDRESSES, NO_IPAM, FLOATING];

/// What a pod requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodRequest {
    /// Any address of each family.
    Any {
        /// Names or CIDRs of the IPv4 pools, and of the IPv6 pools; an empty list permits all.
        pools: [Vec<String>; 2],
        /// Whether the pod needs IPv4, and IPv6; `None` leaves that to the CNI configuration.
        families: Option<[bool; 2]>,
    },
    /// These addresses, which IPAM allocates.
    Fixed(Vec<IpAddr>),
    /// These addresses, without an allocation.
    Unallocated(Vec<IpAddr>),
}

/// An annotation for which the CNI plugin refuses to set up a pod.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the annotation {key} of {} {why}", if *.of_namespace { "its namespace" } else { "the pod" })]
#[non_exhaustive]
pub struct InvalidAnnotation {
    /// Key of the annotation.
    pub key: &'static str,
    /// Whether the annotation is that of the namespace, not of the pod.
    pub of_namespace: bool,
    /// What is wrong with the value.
    pub why: String,
}

/// The annotations of an object that request pools, families or addresses. An empty one counts as
/// missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestAnnotations(BTreeMap<&'static str, String>);

impl RequestAnnotations {
    pub(crate) fn among<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let secondary = value(NETWORKS).and_then(only_addresses);
        let secondary = secondary.map(|addresses| (NETWORKS, addresses));
        let value = |key| Some((key, value(key).filter(|v| !v.is_empty())?.into()));
        Self(
            KEYS.into_iter()
                .filter_map(value)
                .chain(secondary)
                .collect(),
        )
    }

    fn from_object(object: &CoreObject) -> Self {
        Self::among(|key| object.annotation(key))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(key, value)| (*key, value.as_str()))
    }

    fn get(&self, key: &'static str, of_namespace: bool) -> Option<Annotation<'_>> {
        Some(Annotation::new(key, self.0.get(key)?, of_namespace))
    }

    /// Returns the entries of an annotation; none if it is missing or invalid.
    pub fn list(&self, key: &'static str) -> Vec<String> {
        let list = self.get(key, false).and_then(|a| a.list().ok());
        list.unwrap_or_default()
    }

    /// Sets an annotation, or removes it.
    pub fn set(&mut self, key: &'static str, value: Option<String>) {
        self.0.remove(key);
        self.0.extend(value.map(|value| (key, value)));
    }

    /// Returns what a pod with these annotations requests. They take precedence over those of its
    /// namespace.
    ///
    /// # Errors
    /// The first annotation that the CNI plugin rejects.
    pub fn request(&self, namespace: Option<&Self>) -> Result<PodRequest, InvalidAnnotation> {
        let of_pod = |key| self.get(key, false);
        let of_either = |key| of_pod(key).or_else(|| namespace?.get(key, true));
        let pools = |key| of_either(key).map_or(Ok(Vec::new()), |a| a.list());
        let pools = [pools(POOLS[0])?, pools(POOLS[1])?];
        let chosen = of_either(FAMILIES);
        let families = chosen.as_ref().map(Annotation::families).transpose()?;
        match (of_pod(ADDRESSES), of_pod(NO_IPAM)) {
            (Some(both), Some(_)) => {
                Err(both.invalid(format!("cannot be combined with {NO_IPAM}")))
            }
            (Some(fixed), None) => fixed.addresses().map(PodRequest::Fixed),
            (None, Some(fixed)) => fixed.addresses().map(PodRequest::Unallocated),
            (None, None) => match chosen {
                Some(annotation) if families == Some([false; 2]) => {
                    Err(annotation.invalid("specifies no IP family".into()))
                }
                _ => Ok(PodRequest::Any { pools, families }),
            },
        }
    }
}

/// What the pods of a group have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct PodGroup {
    /// Namespace of the pods.
    pub namespace: String,
    /// Their controller, if they have one.
    pub workload: Option<Workload>,
    /// Their own annotations.
    pub annotations: RequestAnnotations,
    /// Whether they are being deleted.
    pub is_deleted: bool,
}

/// The pods that have or need a sandbox, and the annotations that apply to them.
#[derive(Clone, Debug, Default)]
pub struct PodRequests {
    /// Waiting pods by `namespace/name`.
    waiting: BTreeMap<String, PodGroup>,
    /// Pods whose sandboxes have to be removed, by `namespace/name`.
    teardowns: BTreeMap<String, Teardown>,
    namespaces: BTreeMap<String, RequestAnnotations>,
    /// Families of the pods that do not choose any, by namespace.
    families: BTreeMap<String, [bool; 2]>,
    /// Families of the pods that have the annotation [`FAMILIES`], by namespace.
    chosen_families: BTreeMap<String, [bool; 2]>,
    /// Names of pods, each followed by [`END`]. A list would take three times the memory.
    groups: BTreeMap<PodGroup, String>,
    /// The pods that keep data in a volume, as `namespace/name`.
    with_data: BTreeSet<String>,
    /// Those of them that are still starting, or whose containers are down.
    down_with_data: BTreeSet<String>,
    templates: BTreeSet<Template>,
    pub(crate) networks: Networks,
    has_undecodable_namespace: bool,
    /// The Events of files that are about the sandbox of a pod.
    start_events: Vec<Value>,
}

/// A character that no valid name contains.
const END: char = '\0';

/// What is kept of a namespace or pod, which may request pools or addresses.
#[derive(Debug)]
pub enum Requester {
    /// A namespace, with its annotations.
    Namespace(RequestAnnotations),
    /// A pod that has or needs a sandbox.
    Pod {
        /// What it shares with similar pods.
        group: PodGroup,
        /// Whether it waits for an address.
        waits: bool,
        /// Whether it has a `persistentVolumeClaim` or `hostPath` volume.
        keeps_data: bool,
        /// Whether it is still starting, or none of its containers runs.
        is_down: bool,
        /// Why its sandbox has to be removed, if it has to.
        teardown: Option<Teardown>,
        /// The families that the pod has got without naming its addresses.
        served: Option<[bool; 2]>,
    },
}

impl Requester {
    /// Reads a namespace.
    pub fn of_namespace(namespace: &CoreObject) -> Self {
        Self::Namespace(RequestAnnotations::from_object(namespace))
    }

    /// Reads a pod; `None` if it neither has nor needs a sandbox.
    pub fn of_pod(pod: &CoreObject, facts: &PodFacts<String>) -> Option<Self> {
        if !facts.vouches() {
            return None;
        }
        let annotations = RequestAnnotations::from_object(pod);
        let waits = pod.needs_sandbox(facts);
        let chooses = [ADDRESSES, NO_IPAM].map(|key| annotations.0.contains_key(key));
        let primary = || facts.ips.iter().take(facts.primary.into());
        let families = [false, true].map(|v6| primary().any(|ip| ip.is_ipv6() == v6));
        let namespace = pod.metadata.as_ref().and_then(|m| m.namespace.clone());
        Some(Self::Pod {
            group: PodGroup {
                namespace: namespace.unwrap_or_default(),
                workload: pod.workload(),
                annotations,
                is_deleted: pod.is_deleted(),
            },
            waits,
            keeps_data: pod.keeps_data(),
            is_down: pod.is_down(),
            teardown: Teardown::new(pod, facts),
            served: (!waits && !chooses.contains(&true)).then_some(families),
        })
    }
}

fn add_families(all: &mut BTreeMap<String, [bool; 2]>, namespace: String, [v4, v6]: [bool; 2]) {
    let known = all.entry(namespace).or_default();
    *known = [known[0] || v4, known[1] || v6];
}

impl PodRequests {
    /// Returns the names of all pods that have not finished and do not use the host's network, in
    /// groups. A pod that a dump contains twice is named twice.
    pub fn groups(&self) -> impl Iterator<Item = (&PodGroup, impl Iterator<Item = &str>)> {
        let groups = self.groups.iter();
        groups.map(|(group, names)| (group, names.split_terminator(END)))
    }

    /// Returns the annotations of all namespaces, by name.
    pub fn namespaces(&self) -> &BTreeMap<String, RequestAnnotations> {
        &self.namespaces
    }

    /// Returns whether a namespace cannot be decoded, so that its annotations are unknown.
    pub fn has_undecodable_namespace(&self) -> bool {
        self.has_undecodable_namespace
    }

    /// Returns the templates of workloads that files contain. Those of a cluster are read with
    /// `ipam_datastore::live::templates::templates`.
    pub fn templates(&self) -> impl Iterator<Item = &Template> {
        self.templates.iter()
    }

    /// Returns the namespaces and names of the pods for which the kubelet tries to set up a sandbox,
    /// sorted by `namespace/name`.
    pub fn waiting(&self) -> impl Iterator<Item = (&str, &str)> {
        self.waiting.keys().filter_map(|key| key.split_once('/'))
    }

    /// Returns whether pods get IPv4, and IPv6, if no annotation chooses. The CNI configuration
    /// decides that, which only the addresses of other pods reveal; `None` if there are none.
    pub fn default_families(&self) -> Option<[bool; 2]> {
        let chooses =
            |name: &str| (self.namespaces.get(name)).is_some_and(|a| a.0.contains_key(FAMILIES));
        let seen = || self.families.iter().filter(|(name, _)| !chooses(name));
        let families = [0, 1].map(|at| seen().any(|(_, families)| families[at]));
        families.contains(&true).then_some(families)
    }

    /// Returns what a waiting pod requests. Its own annotations take precedence over those of its
    /// namespace.
    ///
    /// # Errors
    /// The first annotation that the CNI plugin rejects.
    pub fn of(&self, namespace: &str, pod: &str) -> Result<PodRequest, InvalidAnnotation> {
        let own = self.waiting.get(&format!("{namespace}/{pod}"));
        let none = RequestAnnotations::default();
        let own = own.map_or(&none, |group| &group.annotations);
        own.request(self.namespaces.get(namespace))
    }
}

/// Forgets the annotations that the CNI plugin of this Calico does not read.
pub fn restrict_requests(requests: &mut PodRequests, calico: &Capabilities) {
    if calico.reads_ip_families() {
        return;
    }
    for annotations in requests
        .waiting
        .values_mut()
        .map(|group| &mut group.annotations)
        .chain(requests.namespaces.values_mut())
    {
        annotations.set(FAMILIES, None);
    }
    for (mut group, names) in std::mem::take(&mut requests.groups) {
        group.annotations.set(FAMILIES, None);
        requests.groups.entry(group).or_default().push_str(&names);
    }
    for (namespace, served) in std::mem::take(&mut requests.chosen_families) {
        add_families(&mut requests.families, namespace, served);
    }
}

/// Returns the controller of a pod that waits for an address, if it has one.
pub fn controller_of_waiting<'a>(
    requests: &'a PodRequests,
    namespace: &str,
    pod: &str,
) -> Option<&'a Workload> {
    let group = requests.waiting.get(&format!("{namespace}/{pod}"))?;
    group.workload.as_ref()
}

/// Returns the names of the pods of a workload that have or need a sandbox.
pub fn pods_of_workload<'a>(
    requests: &'a PodRequests,
    namespace: &'a str,
    workload: &'a Workload,
) -> impl Iterator<Item = &'a str> {
    // The groups are sorted by namespace and workload, and none of a workload precedes this one.
    let first = PodGroup {
        namespace: namespace.into(),
        workload: Some(workload.clone()),
        annotations: RequestAnnotations::default(),
        is_deleted: false,
    };
    requests
        .groups
        .range(first..)
        .take_while(move |(group, _)| {
            group.namespace == namespace && group.workload.as_ref() == Some(workload)
        })
        .flat_map(|(_, names)| names.split_terminator(END))
}

/// Returns whether a pod has a `persistentVolumeClaim` or `hostPath` volume. The dumps of version
/// 0.1.11 and earlier do not show that.
pub fn keeps_data(requests: &PodRequests, namespace: &str, pod: &str) -> bool {
    requests.with_data.contains(&format!("{namespace}/{pod}"))
}

/// Returns whether a pod [keeps data](keeps_data), but is still starting or has no running container.
pub fn is_down_with_data(requests: &PodRequests, namespace: &str, pod: &str) -> bool {
    requests
        .down_with_data
        .contains(&format!("{namespace}/{pod}"))
}

/// Returns the addresses that annotations request, on any network and with or without IPAM.
pub fn fixed_addresses(annotations: &RequestAnnotations) -> impl Iterator<Item = IpAddr> {
    [ADDRESSES, NO_IPAM, FLOATING]
        .into_iter()
        .flat_map(|key| annotations.list(key))
        .filter_map(|entry| address(&entry))
        .chain(secondary_addresses(annotations))
}

/// Records that the annotations of a namespace are unknown.
pub fn add_undecodable_namespace(requests: &mut PodRequests) {
    requests.has_undecodable_namespace = true;
}

/// Returns the namespaces and names of the pods whose sandboxes the kubelet has to remove.
pub fn teardowns(requests: &PodRequests) -> impl Iterator<Item = ((&str, &str), Teardown)> {
    requests
        .teardowns
        .iter()
        .filter_map(|(key, teardown)| Some((key.split_once('/')?, *teardown)))
}

/// Records an Event about the sandbox of a pod.
pub fn add_start_event(requests: &mut PodRequests, event: Map<String, Value>) {
    requests.start_events.push(event.into());
}

/// Returns the Events about the start of pods that the files of a dump contain.
pub fn start_events(requests: &PodRequests) -> &[Value] {
    &requests.start_events
}

/// Records CNI configurations.
pub fn add_networks(requests: &mut PodRequests, networks: Networks) {
    requests.networks.merge(networks);
}

/// Records the template of a workload.
pub fn add_template(requests: &mut PodRequests, template: Template) {
    requests.templates.insert(template);
}

/// Records what a namespace or pod requests.
pub fn add_requester(requests: &mut PodRequests, namespace: &str, name: &str, object: Requester) {
    match object {
        Requester::Namespace(own) => drop(requests.namespaces.insert(name.into(), own)),
        Requester::Pod {
            group,
            waits,
            keeps_data,
            is_down,
            teardown,
            served,
        } => {
            if keeps_data {
                requests.with_data.insert(format!("{namespace}/{name}"));
            }
            if keeps_data && is_down {
                requests
                    .down_with_data
                    .insert(format!("{namespace}/{name}"));
            }
            if waits {
                requests
                    .waiting
                    .insert(format!("{namespace}/{name}"), group.clone());
            }
            if let Some(teardown) = teardown {
                requests
                    .teardowns
                    .insert(format!("{namespace}/{name}"), teardown);
            }
            if let Some(served) = served {
                let known = if group.annotations.0.contains_key(FAMILIES) {
                    &mut requests.chosen_families
                } else {
                    &mut requests.families
                };
                add_families(known, namespace.into(), served);
            }
            let names = requests.groups.entry(group).or_default();
            names.push_str(name);
            names.push(END);
        }
    }
}

/// An annotation that applies to a pod.
struct Annotation<'a> {
    key: &'static str,
    value: &'a str,
    of_namespace: bool,
}

impl<'a> Annotation<'a> {
    fn new(key: &'static str, value: &'a str, of_namespace: bool) -> Self {
        Self {
            key,
            value,
            of_namespace,
        }
    }

    fn invalid(&self, why: String) -> InvalidAnnotation {
        InvalidAnnotation {
            key: self.key,
            of_namespace: self.of_namespace,
            why,
        }
    }

    fn list(&self) -> Result<Vec<String>, InvalidAnnotation> {
        let list = serde_json::from_str::<Option<Vec<String>>>(self.value);
        list.map(Option::unwrap_or_default)
            .map_err(|_| self.invalid(r#"is not a JSON list of strings, such as ["a"]"#.into()))
    }

    fn families(&self) -> Result<[bool; 2], InvalidAnnotation> {
        let list = self.list()?;
        let known = ["IPv4", "IPv6"];
        match list.iter().find(|name| !known.contains(&name.as_str())) {
            Some(other) => {
                Err(self.invalid(format!("specifies {other:?} instead of IPv4 or IPv6")))
            }
            None => Ok(known.map(|family| list.iter().any(|name| name == family))),
        }
    }

    fn addresses(&self) -> Result<Vec<IpAddr>, InvalidAnnotation> {
        let mut addresses: Vec<IpAddr> = Vec::new();
        for text in self.list()? {
            let Ok(ip) = text.parse().map(|ip: IpAddr| ip.to_canonical()) else {
                return Err(self.invalid(format!("specifies {text:?}, which is not an IP address")));
            };
            if addresses
                .iter()
                .any(|other| other.is_ipv4() == ip.is_ipv4())
            {
                return Err(self.invalid("specifies more than one address of an IP family".into()));
            }
            addresses.push(ip);
        }
        if addresses.is_empty() {
            Err(self.invalid("specifies no address".into()))
        } else {
            Ok(addresses)
        }
    }
}
