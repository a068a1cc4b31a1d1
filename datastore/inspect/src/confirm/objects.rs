//! A second read of pods, nodes, VMs, pools and Services.

use std::collections::{BTreeMap, BTreeSet};

use ipam::model::PoolKind;
use ipam::store::Freshness;
use ipam::{Row, StoreError, Table};
use ipam_accounting::facts::{Lookup, NodeFacts, OwnerClass, PodFacts, VmiFacts};
use ipam_accounting::inventory::{Services, Slot, Trust};
use ipam_accounting::{Inventory, Time};
use ipam_client::lookup::NamedObjects;
use ipam_client::object::Name;
use ipam_client::reader::ObjectReader;
use ipam_client::store::KubeStore;
use ipam_objects::facts::{CoreObject, deleted_until, lacks_network};
use ipam_objects::services;
use ipam_objects::update::{ResourceKind, Update};

use crate::recheck::{LiveNode, Recheck};

/// Objects that are to be read again.
#[derive(Debug, Default)]
pub(super) struct WantedObjects {
    names: BTreeMap<ResourceKind, BTreeSet<Name>>,
    pub has_pools: bool,
    pub has_services: bool,
}

type Found<T> = BTreeMap<Name, Lookup<T>>;

/// A pod that was read again.
#[derive(Debug)]
pub(super) struct CurrentPod {
    pub facts: PodFacts<String>,
    /// Whether the plugin has removed the network of the pod, whose status may not show that yet.
    lacks_network: bool,
    /// Whether that is part of a deletion that is not overdue.
    pub is_leaving: bool,
}

/// The result of [`WantedObjects::read`].
#[derive(Debug)]
pub(super) struct CurrentObjects {
    pods: Found<CurrentPod>,
    nodes: Found<NodeFacts>,
    vms: Found<()>,
    vmis: Found<VmiFacts>,
    pub has_same_pools: bool,
    pub services: Services,
}

impl WantedObjects {
    pub fn add(&mut self, kind: ResourceKind, (namespace, name): (&str, &str)) {
        let names = self.names.entry(kind).or_default();
        names.insert((namespace.into(), name.into()));
    }

    /// Returns the largest number of objects of one kind.
    pub fn most(&self) -> usize {
        self.names.values().map(BTreeSet::len).max().unwrap_or(0)
    }

    /// Reads the objects. A kind of which more than `max_by_name` are wanted is listed.
    pub async fn read(
        &self,
        store: &KubeStore,
        max_by_name: usize,
        pools: &[Row<PoolKind>],
        now: Time,
    ) -> Result<CurrentObjects, StoreError> {
        let pod = |object: &CoreObject| {
            let mut facts = object.pod();
            facts.finish(Some(now));
            CurrentPod {
                lacks_network: facts.vouches() && lacks_network(object),
                is_leaving: deleted_until(object).is_some_and(|until| now < until),
                facts,
            }
        };
        let (pods, nodes, vms, vmis, has_same_pools, services) = futures::try_join!(
            self.read_kind(store, ResourceKind::Pod, max_by_name, &pod),
            self.read_kind(store, ResourceKind::Node, max_by_name, &CoreObject::node),
            self.read_kind(store, ResourceKind::Vm, max_by_name, &|_| ()),
            self.read_kind(store, ResourceKind::Vmi, max_by_name, &CoreObject::vmi),
            self.are_pools_unchanged(store, pools),
            self.read_services(store),
        )?;
        Ok(CurrentObjects {
            pods,
            nodes,
            vms,
            vmis,
            has_same_pools,
            services,
        })
    }

    async fn read_kind<T: Send>(
        &self,
        store: &KubeStore,
        kind: ResourceKind,
        max_by_name: usize,
        facts: &(dyn Fn(&CoreObject) -> T + Sync),
    ) -> Result<Found<T>, StoreError> {
        let Some(names) = self.names.get(&kind) else {
            return Ok(Found::new());
        };
        let absent = names.iter().map(|name| (name.clone(), Lookup::Absent));
        let mut found: Found<T> = absent.collect();
        let mut take = |name: &Name, object: Option<&CoreObject>| {
            if let Some(state) = found.get_mut(name) {
                *state = object.map_or(Lookup::Unsure, |object| Lookup::Seen(facts(object)));
            }
        };
        let named = NamedObjects { kind, names };
        named.read(store, max_by_name, &mut take).await?;
        Ok(found)
    }

    async fn are_pools_unchanged(
        &self,
        store: &KubeStore,
        before: &[Row<PoolKind>],
    ) -> Result<bool, StoreError> {
        if !self.has_pools {
            return Ok(true);
        }
        let now = Table::<PoolKind>::list(store, &(), Freshness::Latest).await?;
        let is_known = |pool: &Row<PoolKind>| {
            (before.iter()).any(|old| old.key == pool.key && old.value == pool.value)
        };
        Ok(now.len() == before.len() && now.iter().all(is_known))
    }

    async fn read_services(&self, store: &KubeStore) -> Result<Services, StoreError> {
        let mut all = Services::default();
        if self.has_services {
            let mut take = |service: serde_json::Value| {
                let (key, facts) = services::facts(&service);
                all.insert(key, facts);
            };
            let kind = services::KIND;
            let path = services::PATH;
            ObjectReader::new(store)
                .each_trimmed(kind, path, &mut take)
                .await?;
            all.trust = Trust::Full;
        }
        Ok(all)
    }
}

fn get<'a, T>(found: &'a Found<T>, namespace: &str, name: &str) -> Option<Lookup<&'a T>> {
    Some(match found.get(&(namespace.into(), name.into()))? {
        Lookup::Seen(facts) => Lookup::Seen(facts),
        Lookup::Absent => Lookup::Absent,
        Lookup::Unsure => Lookup::Unsure,
    })
}

impl CurrentObjects {
    /// Returns whether a pod exists and passes a test, or cannot be decoded.
    pub fn pod_is(&self, name: &Name, test: impl Fn(&CurrentPod) -> bool) -> bool {
        match self.pods.get(name) {
            Some(Lookup::Seen(pod)) => test(pod),
            Some(Lookup::Absent) => false,
            Some(Lookup::Unsure) | None => true,
        }
    }

    pub fn node_facts(&self, name: &str) -> Lookup<&NodeFacts> {
        get(&self.nodes, "", name).unwrap_or(Lookup::Unsure)
    }

    /// Returns the updates that tell a cache the current owner and node of an allocation.
    pub fn owner_of(&self, cache: &Inventory, slot: &Slot) -> Vec<Update> {
        let mut updates = Vec::new();
        if let Some(name) = slot.node().map(|node| cache.node_text(node)) {
            let facts = get(&self.nodes, "", name);
            updates.extend(facts.map(|f| Update::Node(name.into(), f.map(Clone::clone))));
        }
        match slot.class() {
            OwnerClass::Pod(pod) => {
                let (ns, name) = cache.pod_name(pod);
                let facts = get(&self.pods, ns, name).map(|f| f.map(|pod| pod.facts.clone()));
                updates.extend(facts.map(|f| Update::Pod(ns.into(), name.into(), f)));
            }
            OwnerClass::Vm(Some(vm)) => {
                let (ns, name) = cache.vm_name(vm);
                let vm = get(&self.vms, ns, name);
                let vmi = get(&self.vmis, ns, name);
                updates.extend(vm.map(|f| Update::Vm(ns.into(), name.into(), f.map(|()| ()))));
                updates.extend(vmi.map(|f| Update::Vmi(ns.into(), name.into(), f.map(|f| *f))));
            }
            _ => {}
        }
        updates
    }

    /// Returns whether the kubelet is about to report the end of a sandbox.
    pub fn has_pod_without_network(&self) -> bool {
        let mut pods = self.pods.values();
        pods.any(|pod| matches!(pod, Lookup::Seen(pod) if pod.lacks_network))
    }
}

impl Recheck for CurrentObjects {
    async fn pod(&self, namespace: &str, name: &str) -> Option<Lookup<PodFacts<String>>> {
        Some(get(&self.pods, namespace, name)?.map(|pod| pod.facts.clone()))
    }

    async fn node(&self, name: &str) -> Option<Lookup<LiveNode>> {
        Some(get(&self.nodes, "", name)?.map(|facts| LiveNode {
            opted_out: false,
            tunnels: facts.tunnels.iter().map(|tunnel| tunnel.ip).collect(),
        }))
    }

    async fn vm(&self, namespace: &str, name: &str) -> Option<Lookup<()>> {
        Some(get(&self.vms, namespace, name)?.map(|()| ()))
    }

    async fn vmi(&self, namespace: &str, name: &str) -> Option<Lookup<VmiFacts>> {
        Some(get(&self.vmis, namespace, name)?.map(|facts| *facts))
    }
}
