//! The objects that were read, and the state of a leak among them.

use std::net::IpAddr;
use std::sync::OnceLock;

use ipam::audit::{Assigner, AssignerHints};
use ipam::capacity::Capacity;
use ipam::model::{ClusterKind, Config, ConfigKind, HandleKind, PoolKind};
use ipam::{HandleId, Row};
use ipam_accounting::explain::{Explanation, UNREPORTED};
use ipam_accounting::inventory::AllocRef;
use ipam_accounting::schedule::{GracePeriods, LeakState, Wait};
use ipam_accounting::{Inventory, Time};
use ipam_client::discovery::with_served_schemas;
use ipam_client::lookup::PodAccess;
use ipam_diagnosis::{OperatorPresence, Unlock};
use ipam_dump::{Dump, DumpRows};
use ipam_inspect::adoption::Reviewed;
use ipam_inspect::client::config_in_force;
use ipam_inspect::installed::InstalledOperators;
use ipam_inspect::narrow::Excerpt;
use ipam_inspect::opt_outs::{
    ActiveOptOuts, OptOutAnnotations, OptOutReview, OptOuts, namespace_of,
};
use ipam_inspect::release_rules::{AnyLeakState, Obstacle};
use ipam_objects::capabilities::Capabilities;

use super::ClusterClient;
use crate::args::NamespaceArgs;
use crate::opt_outs::OptOutArgs;
use crate::output::note;
use crate::releasable::UnitStates;

/// What was read by name.
#[derive(Debug, Default)]
pub(crate) struct ByName {
    /// The objects of a narrow read; `None` if all pods were read.
    pub excerpt: Option<Excerpt>,
    /// The handle that a question is about, in place of the list of all handles.
    pub handle: Option<Row<HandleKind>>,
}

/// Loaded objects, and the cache built from them.
#[derive(Debug)]
pub struct Loaded {
    /// Stored objects.
    pub dump: Dump,
    /// Cache of allocations and their owners.
    pub cache: Inventory,
    /// Annotations that exclude addresses from releases.
    pub opt_outs: OptOutAnnotations,
    /// Cluster from which the objects were read; `None` for files.
    pub cluster: Option<ClusterClient>,
    /// Opt-outs of the operator's configuration; empty until `OptOutArgs::apply` has read them.
    pub configured: OptOuts,
    /// Whether opt-outs of an installed operator may be missing in `configured`.
    pub(crate) configured_partly: bool,
    /// The operators that `OptOutArgs::apply` has found; `None` if it has not looked for them.
    pub(crate) installed: Option<InstalledOperators>,
    /// The options with which `OptOutArgs::apply` was called, if it was.
    pub(crate) opt_out_args: Option<OptOutArgs>,
    /// What [`Self::prepare_advice`] has found out about the operator.
    pub(crate) operator: Option<OperatorPresence>,
    /// What is needed to find opt-outs without effect.
    pub review: OptOutReview,
    /// Who assigns the addresses according to an option or a configuration.
    pub(super) stated: Option<Assigner>,
    /// What else shows who assigns the addresses.
    pub(super) hints: OnceLock<AssignerHints>,
    capabilities: OnceLock<Capabilities>,
    /// What assignments read, if an audit has read it.
    pub(super) audited: OnceLock<Capacity>,
    /// What the first audit has found out about free addresses in use.
    pub(crate) reviewed: OnceLock<Reviewed>,
    /// The result of [`Self::review_unallocated`].
    pub(super) reviewed_unallocated: OnceLock<Reviewed>,
    pub(crate) may_unlock: OnceLock<Unlock>,
    pub(crate) by_name: ByName,
    /// Whether the pods that the list lacks are known to be gone.
    pub(crate) pod_access: PodAccess,
    /// The time that [`Self::use_collection_time`] has chosen for waiting pods.
    pub(crate) collected_at: Option<Time>,
}

impl Loaded {
    /// Combines a dump with the cache that was built from it.
    pub fn new(dump: Dump, cache: Inventory) -> Self {
        Self {
            dump,
            cache,
            opt_outs: OptOutAnnotations::default(),
            cluster: None,
            configured: OptOuts::default(),
            configured_partly: false,
            installed: None,
            opt_out_args: None,
            operator: None,
            review: OptOutReview::default(),
            stated: None,
            hints: OnceLock::new(),
            capabilities: OnceLock::new(),
            audited: OnceLock::new(),
            reviewed: OnceLock::new(),
            reviewed_unallocated: OnceLock::new(),
            may_unlock: OnceLock::new(),
            by_name: ByName::default(),
            pod_access: PodAccess::default(),
            collected_at: None,
        }
    }

    /// Returns whether only some pods and nodes of a cluster were read.
    pub(crate) fn is_narrow(&self) -> bool {
        self.by_name.excerpt.is_some()
    }

    /// Explains an address, with evidence that claims nothing about objects that were not read.
    pub(crate) fn explanation(&self, ip: IpAddr) -> Explanation {
        self.qualified(Explanation::of(&self.cache, ip))
    }

    /// Limits the evidence of an explanation to the objects that were read.
    pub(crate) fn qualified(&self, mut explanation: Explanation) -> Explanation {
        if let Some(allocation) = &mut explanation.allocation
            && self.is_narrow()
        {
            let facts = allocation.evidence.iter_mut();
            let unreported = facts.filter(|fact| *fact == UNREPORTED);
            unreported.for_each(|fact| fact.push_str(" (only some were read)"));
        }
        explanation
    }

    /// Returns a handle. Of a cluster, only those are known that the question is about.
    pub(crate) fn handle(&self, id: &HandleId) -> Option<Row<HandleKind>> {
        let named = self.by_name.handle.clone().filter(|row| row.key == *id);
        named.or_else(|| self.rows().find(id))
    }

    /// Returns the opt-outs of annotations and of the operator's configuration.
    pub(crate) fn active_opt_outs(&self) -> ActiveOptOuts<'_> {
        ActiveOptOuts::new(&self.cache, &self.opt_outs, &self.configured)
    }

    /// Returns the IPAM configuration: the stored one, or the defaults if there is none.
    pub fn config(&self) -> Config {
        let row = self.dump.store.rows::<ConfigKind>().into_iter().next();
        row.map_or_else(Config::default, |row| row.value)
    }

    /// Returns the configuration by which addresses are released, whose cooldown may differ.
    pub(crate) fn config_in_force(&self) -> Config {
        config_in_force(self.config(), &self.dump.capabilities())
    }

    /// Returns the pools, sorted by name.
    pub fn pools(&self) -> Vec<Row<PoolKind>> {
        self.dump.store.rows()
    }

    /// Returns all rows, including those that are not in memory.
    pub fn rows(&self) -> DumpRows {
        self.dump.rows()
    }

    /// Returns the cluster information, if there is one.
    pub fn information(&self) -> Option<Row<ClusterKind>> {
        self.dump.store.rows::<ClusterKind>().into_iter().next()
    }

    /// Returns what the cluster's Calico can do. The first call reads the schemas of a live cluster.
    pub fn capabilities(&self) -> &Capabilities {
        self.capabilities.get_or_init(|| {
            let known = self.dump.capabilities();
            match &self.cluster {
                Some(cluster) => cluster.wait(with_served_schemas(&cluster.store, known)),
                None => known,
            }
        })
    }

    /// Prints a note if no object is in the selected namespace, whose name may be misspelled.
    pub fn note_unknown(&self, scope: &NamespaceArgs) {
        let Some(name) = scope.namespace.as_deref() else {
            return;
        };
        let cache = &self.cache;
        let of_pods = cache.live_pods().map(|(pod, _)| cache.pod_name(pod).0);
        let slots = cache.blocks().flat_map(|(_, block)| block.slots.iter());
        let of_slots = slots.filter_map(|slot| namespace_of(cache, slot));
        let mut used = of_pods.chain(of_slots);
        if !self.dump.namespaces.contains_key(name) && !used.any(|other| other == name) {
            note(format_args!("note: there is no namespace named {name}"));
        }
    }

    /// Returns the state of a leaked address and what holds it back, as if every leak had first
    /// been seen at `now`. `wait` is what the leak waits for.
    pub fn leak_state(
        &self,
        at: AllocRef,
        wait: Wait,
        limits: &GracePeriods,
        now: Time,
    ) -> (AnyLeakState, Option<Obstacle>) {
        self.leak_state_with(&mut UnitStates::default(), at, wait, limits, now)
    }

    /// Does the same as [`Self::leak_state`], and judges the addresses of a handle only once for all
    /// calls with the same `units`: there may be thousands.
    pub(crate) fn leak_state_with(
        &self,
        units: &mut UnitStates,
        at: AllocRef,
        wait: Wait,
        limits: &GracePeriods,
        now: Time,
    ) -> (AnyLeakState, Option<Obstacle>) {
        let obstacle = self.obstacle(units, at);
        let opt_outs = self.active_opt_outs();
        let is_opted_out = |(block, slot)| opt_outs.allocation(block, slot).is_some();
        let state = match obstacle {
            Some(_) if self.cache.slot(at).is_some_and(is_opted_out) => LeakState::OptedOut.into(),
            Some(obstacle) => obstacle.state(wait),
            None => limits.leak_state(wait, now, now).into(),
        };
        (state, obstacle)
    }
}
