//! Reads of the pods and nodes that use addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use ipam::StoreError;
use ipam_accounting::facts::NodeFacts;
use ipam_accounting::set::Ranges;
use ipam_client::lookup::NamedObjects;
use ipam_client::object::Name;
use ipam_client::store::KubeStore;
use ipam_dump::{Dump, read_core_objects};
use ipam_objects::facts::{CoreObject, PodNetwork};
use ipam_objects::resources::place;
use ipam_objects::update::ResourceKind;

use super::case::User;

/// Number of objects of a kind up to which they are read by name.
pub const MAX_READ_BY_NAME: usize = 32;

/// The pods and nodes that are to be read.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    pods: BTreeSet<Name>,
    /// The namespaces of nodes are empty.
    nodes: BTreeSet<Name>,
    /// Addresses of which every pod is wanted that reports one, together with all nodes.
    addresses: Option<Ranges>,
}

impl Wanted {
    /// Returns the pods and nodes of these users.
    pub fn named<'a>(users: impl IntoIterator<Item = &'a User>) -> Self {
        let mut wanted = Self::default();
        for user in users {
            match user.pod() {
                Some(pod) => wanted
                    .pods
                    .insert((pod.namespace.clone(), pod.name.clone())),
                None => wanted.nodes.insert((String::new(), user.node.clone())),
            };
        }
        wanted
    }

    pub(super) fn and_all_users_of(self, addresses: Ranges) -> Self {
        Self {
            addresses: Some(addresses),
            ..self
        }
    }
}

/// The pods and nodes that were read. A wanted object that is missing does not exist.
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub(super) pods: BTreeMap<Name, PodNetwork>,
    pub(super) nodes: BTreeMap<String, NodeFacts>,
    /// Objects that cannot be decoded.
    unsure: BTreeSet<Name>,
}

fn name_of(object: &CoreObject) -> Option<Name> {
    let metadata = object.metadata.as_ref()?;
    let namespace = metadata.namespace.clone().unwrap_or_default();
    Some((namespace, metadata.name.clone()?))
}

impl Found {
    fn add(&mut self, wanted: &Wanted, kind: &str, object: &CoreObject) {
        if let Some(name) = name_of(object) {
            self.add_named(wanted, kind, &name, object);
        }
    }

    /// Keeps an object if it is wanted. The items of a list no longer contain their names.
    fn add_named(&mut self, wanted: &Wanted, kind: &str, name: &Name, object: &CoreObject) {
        if kind == "Pod" {
            let facts = object.pod();
            let reports = |ranges: &Ranges| facts.ips.iter().any(|ip| ranges.contains(*ip));
            if wanted.pods.contains(name) || wanted.addresses.as_ref().is_some_and(reports) {
                let pod = PodNetwork::new(object, facts);
                self.pods.insert(name.clone(), pod);
            }
        } else if kind == "Node" && (wanted.addresses.is_some() || wanted.nodes.contains(name)) {
            self.nodes.insert(name.1.clone(), object.node());
        }
    }

    /// Returns the pod of a user; `None` for a tunnel, and for a pod that was not found.
    pub fn pod_of(&self, user: &User) -> Option<(&Name, &PodNetwork)> {
        let pod = user.pod()?;
        let name = (pod.namespace.clone(), pod.name.clone());
        self.pods.get_key_value(&name)
    }

    /// Returns whether the pod or node of a user was found.
    pub(super) fn has(&self, user: &User) -> bool {
        match user.pod() {
            Some(_) => self.pod_of(user).is_some(),
            None => self.nodes.contains_key(&user.node),
        }
    }

    /// Returns whether the object of a user exists, but says nothing certain.
    pub(super) fn is_unsure(&self, user: &User) -> bool {
        match user.pod() {
            Some(pod) => {
                self.unsure
                    .contains(&(pod.namespace.clone(), pod.name.clone()))
                    || self.pod_of(user).is_some_and(|(_, pod)| pod.facts.unclear)
            }
            None => {
                self.unsure.contains(&(String::new(), user.node.clone()))
                    || self.nodes.get(&user.node).is_some_and(|node| node.unclear)
            }
        }
    }

    /// Returns who reports each address: first the pods, then the nodes.
    pub(super) fn users(&self) -> BTreeMap<IpAddr, Vec<User>> {
        let mut users = BTreeMap::<IpAddr, Vec<User>>::new();
        for ((namespace, name), pod) in self.pods.iter().filter(|(_, pod)| pod.has_sandbox()) {
            for &ip in &pod.facts.ips {
                let user = User::of_pod(ip, (namespace, name), pod);
                users.entry(ip).or_default().push(user);
            }
        }
        for (name, node) in &self.nodes {
            for ip in BTreeSet::from_iter(node.tunnels.iter().map(|tunnel| tunnel.ip)) {
                let user = User::of_node(ip, name, node);
                users.entry(ip).or_default().extend(user);
            }
        }
        users
    }
}

/// Source of the current pods and nodes.
pub trait Users: Sync {
    /// Reads at least the wanted objects.
    fn read(&self, wanted: &Wanted) -> impl Future<Output = Result<Found, StoreError>> + Send;
}

/// Pods and nodes in memory, each with its kind.
impl Users for Vec<CoreObject> {
    async fn read(&self, wanted: &Wanted) -> Result<Found, StoreError> {
        let mut found = Found::default();
        for object in self {
            found.add(wanted, object.kind.as_deref().unwrap_or_default(), object);
        }
        Ok(found)
    }
}

/// The files of a dump.
impl Users for Dump {
    async fn read(&self, wanted: &Wanted) -> Result<Found, StoreError> {
        let found = Mutex::new(Found::default());
        let each = |object: &CoreObject| {
            let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
            found.add(wanted, object.kind.as_deref().unwrap_or_default(), object);
        };
        read_core_objects(self, &each).map_err(|e| StoreError::Unavailable(e.to_string()))?;
        Ok(found.into_inner().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Users for KubeStore {
    async fn read(&self, wanted: &Wanted) -> Result<Found, StoreError> {
        let mut found = Found::default();
        // Pods change faster, so they are read last.
        for (kind, names) in [
            (ResourceKind::Node, &wanted.nodes),
            (ResourceKind::Pod, &wanted.pods),
        ] {
            let (text, _) = place(kind, self.group());
            let mut take = |name: &Name, object: Option<&CoreObject>| match object {
                Some(object) => found.add_named(wanted, text, name, object),
                None => drop(found.unsure.insert(name.clone())),
            };
            let named = NamedObjects { kind, names };
            if wanted.addresses.is_some() {
                named.list(self, &mut take).await?;
            } else {
                named.read(self, MAX_READ_BY_NAME, &mut take).await?;
            }
        }
        Ok(found)
    }
}
