//! Services, and the addresses that Calico has allocated to their load balancers.
//!
//! Such an address is never leaked, because Calico's own controller releases it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::{Inventory, Slot, Tag, Trust, id};

/// Facts about a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceFacts {
    /// Whether the type of the Service is `LoadBalancer`.
    pub is_load_balancer: bool,
    /// Addresses that the status shows.
    pub ingress: Vec<IpAddr>,
    /// Addresses that the specification names.
    pub requested: Vec<IpAddr>,
    /// Addresses that Kubernetes has given the Service inside the cluster.
    pub cluster_ips: Vec<IpAddr>,
    /// Names or CIDRs of the pools that annotations request from Calico.
    pub annotated_pools: Vec<String>,
    /// Addresses that an annotation requests from Calico.
    pub annotated_addresses: Vec<IpAddr>,
    /// Whether `spec.loadBalancerClass` names another implementation than Calico.
    pub has_other_class: bool,
    /// Whether the status shows a host name, which Calico never writes.
    pub has_host_name: bool,
}

/// The known Services of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Services {
    /// Scope in which all Services are known.
    pub trust: Trust,
    by_name: BTreeMap<String, ServiceFacts>,
    by_address: BTreeMap<IpAddr, String>,
}

impl Services {
    /// Adds a Service whose key is `namespace/name`.
    pub fn insert(&mut self, key: String, facts: ServiceFacts) {
        let addresses = facts.ingress.iter().chain(&facts.requested);
        self.by_address
            .extend(addresses.map(|ip| (*ip, key.clone())));
        self.by_name.insert(key, facts);
    }

    /// Returns all Services, sorted by their keys `namespace/name`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &ServiceFacts)> {
        let all = self.by_name.iter();
        all.map(|(key, facts)| (key.as_str(), facts))
    }

    /// Returns the namespace of each Service.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().filter_map(|key| key.split('/').next())
    }

    /// Returns the addresses that Services use, each with a Service as `namespace/name`.
    pub fn into_addresses(self) -> BTreeMap<IpAddr, String> {
        self.by_address
    }

    /// Returns what is known about an address that is allocated to the Service `owner`.
    pub fn state(&self, owner: &str, ip: IpAddr) -> ServiceState<'_> {
        if let Some(user) = self.by_address.get(&ip) {
            return ServiceState::UsedBy(user);
        }
        let is_known = match &self.trust {
            Trust::Full => true,
            Trust::Namespace(only) => owner.split('/').next() == Some(only),
            Trust::Nothing => false,
        };
        let is_same_family = |other: &IpAddr| other.is_ipv4() == ip.is_ipv4();
        match self.by_name.get(owner) {
            Some(facts) if !facts.is_load_balancer => ServiceState::OtherType,
            Some(facts) if facts.ingress.iter().any(is_same_family) => ServiceState::OtherAddress,
            Some(_) => ServiceState::Pending,
            None if is_known => ServiceState::Missing,
            None => ServiceState::Unknown,
        }
    }
}

/// What the Services show about an address that is allocated to one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServiceState<'a> {
    /// This Service, which need not be the owner, uses the address.
    UsedBy(&'a str),
    /// The owner has not reported an address of the family yet.
    Pending,
    /// The owner reports another address of the family.
    OtherAddress,
    /// The owner is no longer a load balancer.
    OtherType,
    /// The owner does not exist.
    Missing,
    /// The Services are not known.
    Unknown,
}

impl ServiceState<'_> {
    /// Returns whether a Service uses the address, or is about to.
    pub fn is_in_use(self) -> bool {
        matches!(self, Self::UsedBy(_) | Self::Pending)
    }

    /// Returns the state as text that can follow the name of the owner.
    pub fn describe(self, owner: &str) -> String {
        match self {
            Self::UsedBy(user) if user == owner => "reports the address".into(),
            Self::UsedBy(user) => {
                format!("is recorded as the owner, and Service {user} uses the address")
            }
            Self::Pending => "has not reported its address yet".into(),
            Self::OtherAddress => "reports another address".into(),
            Self::OtherType => "is no longer of the type LoadBalancer".into(),
            Self::Missing => "does not exist".into(),
            Self::Unknown => "may or may not exist (Services were not read)".into(),
        }
    }
}

impl Inventory {
    /// Replaces the known Services.
    pub fn set_services(&mut self, services: Services) {
        self.services = services;
    }

    /// Returns the known Services.
    pub fn services(&self) -> &Services {
        &self.services
    }

    /// Returns the Service, as `namespace/name`, to which an address is allocated.
    pub fn service_text(&self, slot: &Slot) -> Option<&str> {
        if slot.tag != Tag::Other {
            return None;
        }
        let service = id(slot.subject)?;
        Some(self.service_names.text(service))
    }

    /// Returns the Service that owns an allocation, as `namespace/name`, and whether that Service
    /// still uses the address. `slot` is the allocation of `ip`. Returns `None` for other owners.
    pub fn service_state(&self, ip: IpAddr, slot: &Slot) -> Option<(&str, ServiceState<'_>)> {
        let owner = self.service_text(slot)?;
        Some((owner, self.services.state(owner, ip)))
    }
}
