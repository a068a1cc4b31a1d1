//! The few objects that concern one address, pod, node or handle, read by name and by node.
//!
//! # Guarantees
//!
//! * All reads are consistent, and their number does not depend on the size of the cluster.
//! * The cache knows that its pods, nodes and affinities are incomplete.
//!
//! # Assumptions
//!
//! The caller draws no conclusion but [`is_in_use`]. Any pod or node that was not read may report an
//! address, so every other verdict needs the whole cluster.

mod opening;
mod plan;
mod query;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::{StreamExt as _, stream};
use ipam::audit::MissingKinds;
use ipam::model::{HandleKind, NodeKind};
use ipam::{HandleId, Row, StoreError};
use ipam_accounting::facts::{Lookup, OwnerClass, container_of_handle};
use ipam_accounting::inventory::{CachedBlock, Completeness, Services, Slot};
use ipam_accounting::judge::InUse;
use ipam_accounting::{Evidence as _, Inventory, Verdict, judge};
use ipam_client::store::KubeStore;
use ipam_client::times::{ObjectTimes, times};
use ipam_dump::{Dump, Loader};
use ipam_objects::facts::CoreObject;
use ipam_objects::requests::restrict_requests;
use ipam_objects::update::{ResourceKind, Update};
use ipam_objects::wire::{Wire, decode_item, field_error};
use serde::Deserialize as _;
use serde_json::Value;

pub use self::opening::{NarrowRead, read};
use self::query::{Key, Kind, Query};

/// Maximum number of concurrent requests.
const AT_ONCE: usize = 32;
/// Number of requests above which the lists of the whole cluster are the better choice.
const MAX_REQUESTS: usize = 200;

/// What a narrow read is about.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// Whether an address is in use, without the evidence.
    Verdict(IpAddr),
    /// An address, with the other addresses of its handle and pod.
    Address(IpAddr),
    /// A pod by namespace and name; without a namespace, all pods of the name.
    Pod(Option<String>, String),
    /// A node with its blocks and the addresses of its pods.
    Node(String),
    /// A handle.
    Handle(HandleId),
    /// The node of this name, or else the handle, or else the pods.
    Name(String),
    /// What decides whether the pods of a node get addresses, for a cache that has all blocks.
    Room(String),
}

/// The objects of a narrow read.
#[derive(Debug)]
pub struct Excerpt {
    store: KubeStore,
    answered: BTreeSet<Query>,
    objects: BTreeMap<Key, Value>,
}

/// Returns whether an allocation is in use, whatever the objects say that a narrow read has left
/// out.
pub fn is_in_use(cache: &Inventory, block: &CachedBlock, slot: &Slot) -> bool {
    match (judge(&cache.allocation(block, slot), cache), slot.class()) {
        // This verdict remains when no rule finds a leak. Those rules also look at the recorded
        // node, and at the allocations of a later sandbox, which may be in any block.
        (Verdict::InUse(InUse::NotReportedYet), OwnerClass::Pod(pod)) => {
            let Lookup::Seen(facts) = cache.pod(pod) else {
                return false;
            };
            let current = facts.sandbox.as_ref().and_then(|s| s.container.as_deref());
            let own = slot.handle().map(|handle| cache.handle_text(handle));
            let exists = |node| cache.node(node) == Lookup::Seen(());
            slot.node().is_none_or(exists)
                && current.is_none_or(|id| own.and_then(container_of_handle) == Some(id))
        }
        (verdict, _) => matches!(verdict, Verdict::InUse(_)),
    }
}

/// Returns whether a pod reports an address that Calico's IPAM has allocated to it. Without such a
/// pod, only all pods of the cluster show where addresses come from, and of which families.
pub fn has_served_pod(cache: &Inventory) -> bool {
    cache.live_pods().any(|(pod, facts)| {
        let allocations = cache.pod_allocations(pod).iter();
        let mut slots = allocations.filter_map(|at| cache.slot(*at));
        facts.vouches() && slots.any(|(block, slot)| facts.ips.contains(&block.ip(slot)))
    })
}

/// Reads one handle, with either of the permissions `get` and `list`.
///
/// # Errors
/// The handle cannot be read.
pub async fn handle(
    store: &KubeStore,
    id: &HandleId,
) -> Result<Option<Row<HandleKind>>, StoreError> {
    let mut excerpt = Excerpt::new(store);
    excerpt.send_all([Query::handle(id)].into()).await?;
    Ok(excerpt.handle(id))
}

impl Excerpt {
    /// Creates an excerpt without objects.
    pub fn new(store: &KubeStore) -> Self {
        Self {
            store: store.clone(),
            answered: BTreeSet::new(),
            objects: BTreeMap::new(),
        }
    }

    /// Reads the objects of a subject into a cache. Each round asks at once for everything that the
    /// objects so far lead to.
    ///
    /// # Errors
    /// An object cannot be read. [`StoreError::Cancelled`] if the subject has too many.
    pub async fn follow(
        &mut self,
        subject: &Subject,
        cache: &mut Inventory,
    ) -> Result<(), StoreError> {
        let mut new: Vec<Key> = self.objects.keys().cloned().collect();
        loop {
            let mut sink = |update: Update| update.apply(cache);
            self.load(&new, &mut Loader::new(&mut sink))?;
            cache.set_services(self.services());
            let queries = plan::next(self, cache, subject);
            if queries.is_empty() {
                self.settle_vms(cache);
                return Ok(());
            }
            if self.answered.len() + queries.len() > MAX_REQUESTS {
                return Err(StoreError::Cancelled);
            }
            new = self.send_all(queries).await?;
        }
    }

    /// Sends queries side by side. Returns the keys of the objects that are new: an object that
    /// several queries return counts once, because it may have changed in between.
    async fn send_all(&mut self, queries: BTreeSet<Query>) -> Result<Vec<Key>, StoreError> {
        let answers = stream::iter(&queries).map(|query| query.send(&self.store));
        // No request is abandoned after an error: its connection serves the next round.
        let answers: Vec<_> = answers.buffered(AT_ONCE).collect().await;
        let answers: Vec<_> = answers.into_iter().collect::<Result<_, _>>()?;
        let mut new = Vec::new();
        for (key, object) in answers.into_iter().flatten() {
            if let Entry::Vacant(entry) = self.objects.entry(key) {
                new.push(entry.key().clone());
                entry.insert(object);
            }
        }
        self.answered.extend(queries);
        Ok(new)
    }

    fn objects_of_kind(&self, kind: Kind) -> impl Iterator<Item = (&Key, &Value)> {
        self.objects.iter().filter(move |(key, _)| key.kind == kind)
    }

    /// Returns the rows of a kind that can be decoded.
    fn rows<K: Wire>(&self, kind: Kind) -> impl Iterator<Item = Row<K>> {
        self.objects_of_kind(kind).filter_map(|(_, object)| {
            let decoded = decode_item::<K>(object.as_object()?.clone(), self.store.group()).ok()?;
            (!decoded.half_deleted).then_some(decoded.row)
        })
    }

    /// Returns a handle, if it was read and exists.
    pub fn handle(&self, id: &HandleId) -> Option<Row<HandleKind>> {
        let mut rows = self.rows::<HandleKind>(Kind::Handle);
        rows.find(|row| row.key == *id)
    }

    fn services(&self) -> Services {
        let mut services = Services::default();
        for (_, object) in self.objects_of_kind(Kind::Service) {
            let (key, facts) = ipam_objects::services::facts(object);
            services.insert(key, facts);
        }
        services
    }

    fn load(&self, keys: &[Key], loader: &mut Loader<'_>) -> Result<(), StoreError> {
        let group = self.store.group();
        for (key, object) in keys.iter().filter_map(|k| self.objects.get_key_value(k)) {
            let (kind, _) = key.kind.place(group);
            if key.kind.is_row() {
                let fields = object.as_object().cloned().unwrap_or_default();
                let loaded = loader.row(kind, group, fields);
                loaded.map_err(|e| StoreError::Invalid(e.to_string()))?;
            } else if key.kind != Kind::Service {
                match CoreObject::deserialize(object) {
                    Ok(core) => loader.core(&core),
                    Err(e) => loader.bad_core(kind, object, &field_error("object", e.to_string())),
                }
            }
        }
        Ok(())
    }

    /// Makes the absence of the VMs count that were asked for, because a stopped VM has no instance.
    /// All others become uncertain one by one.
    fn settle_vms(&self, cache: &mut Inventory) {
        let slots = cache.blocks().flat_map(|(_, block)| block.slots.iter());
        let named = slots.filter_map(|slot| match slot.class() {
            OwnerClass::Vm(vm) => vm.map(|vm| cache.vm_name(vm)),
            _ => None,
        });
        let (asked, others): (Vec<_>, Vec<_>) = named
            .map(|(namespace, name)| (namespace.to_owned(), name.to_owned()))
            .partition(|(ns, name)| {
                self.answered
                    .contains(&Query::object(ResourceKind::Vm, ns, name))
            });
        if asked.is_empty() {
            return;
        }
        for (namespace, name) in others {
            cache.put_vm(&namespace, &name, Lookup::Unsure);
            cache.put_vmi(&namespace, &name, Lookup::Unsure);
        }
        cache.set_completeness(Completeness {
            vms: true,
            vmis: true,
            ..cache.completeness().clone()
        });
    }

    /// Returns the objects as a dump that has all pools, and a part of everything else. `sink`
    /// receives each object once more.
    ///
    /// # Errors
    /// The objects contradict the API group.
    pub fn dump(&self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<Dump, StoreError> {
        let mut of_objects = |update: Update| {
            if !matches!(update, Update::Completeness(_)) {
                sink(update);
            }
        };
        let mut loader = Loader::new(&mut of_objects);
        self.load(&Vec::from_iter(self.objects.keys().cloned()), &mut loader)?;
        let mut dump = loader.finish(Vec::new(), &[]);
        // The loader guesses from the content what a file lacks. Here that is known.
        dump.notes.clear();
        dump.completeness = Completeness::default();
        dump.missing = MissingKinds {
            blocks: true,
            affinities: true,
            handles: true,
            pools: false,
        };
        Ok(dump)
    }

    /// Adds the namespaces, nodes and waiting pods to a dump that has none of these kinds.
    ///
    /// # Errors
    /// Those of [`Self::dump`].
    pub fn add_to(&self, dump: &mut Dump) -> Result<(), StoreError> {
        let part = self.dump(&mut |_| {})?;
        for node in part.store.rows::<NodeKind>() {
            dump.store.put(node, false);
        }
        dump.namespaces = part.namespaces;
        dump.requests = part.requests;
        let calico = dump.capabilities();
        restrict_requests(&mut dump.requests, &calico);
        Ok(())
    }

    /// Returns the times of a pod, or of a node if `namespace` is empty, if the object was read.
    pub fn times(&self, namespace: &str, name: &str) -> Option<ObjectTimes> {
        let kind = match namespace {
            "" => ResourceKind::Node,
            _ => ResourceKind::Pod,
        };
        let key = Key::new(Kind::Watched(kind), namespace, name);
        self.objects.get(&key).map(times)
    }
}

#[cfg(test)]
mod tests;
