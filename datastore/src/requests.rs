//! The pods that wait for an address, and what they request in annotations. The annotations are
//! read as Calico's CNI plugin reads them, so that a mistake has the same consequence.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam_accounting::facts::PodFacts;

use crate::facts::CoreObject;

/// Annotations of a pod or namespace with a list of IPv4 pools, and of IPv6 pools.
pub const POOLS: [&str; 2] = [
    "cni.projectcalico.org/ipv4pools",
    "cni.projectcalico.org/ipv6pools",
];
/// Annotation of a pod or namespace with a list of IP families.
pub const FAMILIES: &str = "cni.projectcalico.org/ipFamilies";
/// Annotation of a pod with a list of addresses that IPAM allocates.
pub const ADDRESSES: &str = "cni.projectcalico.org/ipAddrs";
/// Annotation of a pod with a list of addresses that it uses without an allocation.
pub const NO_IPAM: &str = "cni.projectcalico.org/ipAddrsNoIpam";

/// All annotations of a request.
pub(crate) const KEYS: [&str; 5] = [POOLS[0], POOLS[1], FAMILIES, ADDRESSES, NO_IPAM];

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

/// The annotations of an object that are among [`KEYS`]. An empty one counts as missing.
type Annotations = BTreeMap<&'static str, String>;

fn annotations(object: &CoreObject) -> Annotations {
    let value = |key| {
        Some((
            key,
            object.annotation(key).filter(|v| !v.is_empty())?.into(),
        ))
    };
    KEYS.into_iter().filter_map(value).collect()
}

/// The pods that wait for a sandbox, and the annotations that apply to them.
#[derive(Clone, Debug, Default)]
pub struct PodRequests {
    /// Waiting pods by `namespace/name`.
    waiting: BTreeMap<String, Annotations>,
    namespaces: BTreeMap<String, Annotations>,
    /// Families of the pods that do not choose any, by namespace.
    families: BTreeMap<String, [bool; 2]>,
}

/// What is kept of a pod or namespace.
#[derive(Debug)]
pub(crate) enum Requester {
    Namespace(Annotations),
    Waiting(Annotations),
    /// A pod that has got these families without choosing them.
    Served([bool; 2]),
}

impl Requester {
    pub(crate) fn of_namespace(namespace: &CoreObject) -> Self {
        Self::Namespace(annotations(namespace))
    }

    pub(crate) fn of_pod(pod: &CoreObject, facts: &PodFacts<String>) -> Option<Self> {
        let own = annotations(pod);
        if pod.needs_sandbox(facts) {
            return Some(Self::Waiting(own));
        }
        let chooses = [FAMILIES, ADDRESSES, NO_IPAM].map(|key| own.contains_key(key));
        let primary = || facts.ips.iter().take(facts.primary.into());
        let families = [false, true].map(|v6| primary().any(|ip| ip.is_ipv6() == v6));
        (facts.vouches() && !chooses.contains(&true)).then_some(Self::Served(families))
    }
}

impl PodRequests {
    pub(crate) fn add(&mut self, namespace: &str, name: &str, object: Requester) {
        match object {
            Requester::Namespace(own) => drop(self.namespaces.insert(name.into(), own)),
            Requester::Waiting(own) => {
                self.waiting.insert(format!("{namespace}/{name}"), own);
            }
            Requester::Served([v4, v6]) => {
                let known = self.families.entry(namespace.into()).or_default();
                *known = [known[0] || v4, known[1] || v6];
            }
        }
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
            |name: &str| (self.namespaces.get(name)).is_some_and(|a| a.contains_key(FAMILIES));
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
        let of_pod = |key| Some(Annotation::new(key, own?.get(key)?, false));
        let of_namespace = |key| {
            Some(Annotation::new(
                key,
                self.namespaces.get(namespace)?.get(key)?,
                true,
            ))
        };
        let of_either = |key| of_pod(key).or_else(|| of_namespace(key));
        let pools = |key| of_either(key).map_or(Ok(Vec::new()), |a| a.list());
        let pools = [pools(POOLS[0])?, pools(POOLS[1])?];
        let chosen = of_either(FAMILIES);
        let families = chosen.as_ref().map(Annotation::families).transpose()?;
        match (of_pod(ADDRESSES), of_pod(NO_IPAM)) {
            (Some(both), Some(_)) => Err(both.invalid(format!("excludes {NO_IPAM}"))),
            (Some(fixed), None) => fixed.addresses().map(PodRequest::Fixed),
            (None, Some(fixed)) => fixed.addresses().map(PodRequest::Unallocated),
            (None, None) => match chosen.filter(|_| families == Some([false; 2])) {
                Some(none) => Err(none.invalid("names no IP family".into())),
                None => Ok(PodRequest::Any { pools, families }),
            },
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
        let (list, known) = (self.list()?, ["IPv4", "IPv6"]);
        match list.iter().find(|name| !known.contains(&name.as_str())) {
            Some(other) => Err(self.invalid(format!("names {other:?} instead of IPv4 or IPv6"))),
            None => Ok(known.map(|family| list.iter().any(|name| name == family))),
        }
    }

    fn addresses(&self) -> Result<Vec<IpAddr>, InvalidAnnotation> {
        let mut addresses: Vec<IpAddr> = Vec::new();
        for text in self.list()? {
            let Ok(ip) = text.parse().map(|ip: IpAddr| ip.to_canonical()) else {
                return Err(self.invalid(format!("names {text:?}, which is not an IP address")));
            };
            if addresses
                .iter()
                .any(|other| other.is_ipv4() == ip.is_ipv4())
            {
                return Err(self.invalid("names more than one address of an IP family".into()));
            }
            addresses.push(ip);
        }
        match addresses.is_empty() {
            true => Err(self.invalid("names no address".into())),
            false => Ok(addresses),
        }
    }
}
