//! What a pod asks of the pools, once its annotations are resolved, and what a tunnel asks.

use ipam::Row;
use ipam::assign::AutoAssign;
use ipam::audit::TunnelPools;
use ipam::capacity::{NodeRoom, Survey};
use ipam::model::PoolKind;
use ipam::pools::{Enabled, Family, Use, enabled};
use ipam::selector::Labels;
use ipam_accounting::facts::NodeId;
use ipam_inspect::tunnel_pools;
use ipam_objects::requests::PodRequest;
use ipnet::IpNet;

use crate::Facts;
use crate::naming::{Naming, Unusable, cidrs_of_entries, first_unusable};
use crate::placement::{FAMILIES, Host};

/// What a pod or tunnel asks of the pools of one family.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Need {
    /// The family.
    pub family: Family,
    purpose: Use,
    /// Labels of its namespace.
    pub(crate) namespace: Labels,
    /// The pools that it names; none if one of the names is wrong.
    pub(crate) named: Vec<IpNet>,
    /// Where these pools are named, if advice needs that.
    pub(crate) naming: Option<Naming>,
    /// The named pool for which the plugin refuses the pod.
    pub(crate) unusable: Option<Unusable>,
}

/// The needs of a pod on a node, one for each family. The pod starts only if all are met.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PodNeeds {
    /// The node.
    pub node: NodeId,
    /// IPv4 comes first.
    pub needs: Vec<Need>,
}

/// A need that a node can meet only so many more times.
#[derive(Clone)]
pub(crate) struct Tight {
    pub node: NodeId,
    pub need: Need,
    pub room: NodeRoom,
}

impl Tight {
    /// Returns whether fewer than so many pods get an address.
    pub(crate) fn is_short_of(&self, count: usize) -> bool {
        self.need.unusable.is_some() || self.room.total() < count as u128
    }
}

/// Returns the labels of a namespace if a pool selects by them, and otherwise none, so that the pods
/// of all namespaces have equal needs and can be placed together.
pub(crate) fn relevant_labels(pools: &[Row<PoolKind>], labels: Option<&Labels>) -> Labels {
    let selects = |row: &Row<PoolKind>| !row.value.namespace_selector.is_empty();
    match labels {
        Some(labels) if pools.iter().any(selects) => labels.clone(),
        _ => Labels::default(),
    }
}

/// Returns the index of a family in an array with an entry for each.
pub(crate) fn index_of(family: Family) -> usize {
    usize::from(family == Family::V6)
}

impl Need {
    /// Resolves the names or CIDRs in `entries`.
    pub(crate) fn new(
        pools: &[Row<PoolKind>],
        family: Family,
        namespace: Labels,
        entries: &[String],
    ) -> Self {
        let (named, unusable) = match cidrs_of_entries(pools, entries, family) {
            Ok(named) => {
                let unusable = first_unusable(pools, entries, &named);
                (named, unusable)
            }
            Err(mistake) => (Vec::new(), Some(mistake)),
        };
        Self {
            family,
            purpose: Use::Workload,
            namespace,
            named,
            naming: None,
            unusable,
        }
    }

    /// Does the same as [`Self::new`], and remembers where the pools are named.
    pub(crate) fn named_in(
        pools: &[Row<PoolKind>],
        family: Family,
        namespace: Labels,
        naming: Option<Naming>,
    ) -> Self {
        let entries = naming.as_ref().map(|naming| &naming.entries[..]);
        let need = Self::new(pools, family, namespace, entries.unwrap_or_default());
        Self { naming, ..need }
    }

    /// Returns the need of a tunnel for an address of the `named` pools, or else of any.
    pub(crate) fn of_tunnel(family: Family, named: Vec<IpNet>) -> Self {
        Self {
            family,
            purpose: Use::Tunnel,
            namespace: Labels::new(),
            named,
            naming: None,
            unusable: None,
        }
    }

    /// Returns the needs of a pod that gets the `usual` families unless its request chooses; none if
    /// it names its addresses.
    pub fn of_request(
        pools: &[Row<PoolKind>],
        request: &PodRequest,
        namespace: &Labels,
        usual: &[Family],
    ) -> Vec<Self> {
        let resolve = |family, entries: &_| Self::new(pools, family, namespace.clone(), entries);
        Self::of_families(request, usual, resolve)
    }

    /// Does the same with another way to `resolve` the entries of a family. A mistake in those of a
    /// family that the pod does not need counts, too, because the plugin resolves both.
    pub(crate) fn of_families(
        request: &PodRequest,
        usual: &[Family],
        resolve: impl Fn(Family, &[String]) -> Self,
    ) -> Vec<Self> {
        let PodRequest::Any { pools, families } = request else {
            return Vec::new();
        };
        let mut needs = Vec::new();
        for family in FAMILIES {
            let at = index_of(family);
            let is_needed = families.map_or(usual.contains(&family), |chosen| chosen[at]);
            let need = resolve(family, &pools[at]);
            if is_needed || need.mistake().is_some() {
                needs.push(need);
            }
        }
        needs
    }

    pub(crate) fn is_of_tunnel(&self) -> bool {
        self.purpose == Use::Tunnel
    }

    /// Returns the entry that is no pool of the family, and ends the request before IPAM is asked.
    pub(crate) fn mistake(&self) -> Option<&Unusable> {
        self.unusable.as_ref().filter(|_| self.named.is_empty())
    }

    /// Returns the request of the CNI plugin or calico-node, without the numbers of addresses.
    pub(crate) fn request(&self, host: &Host) -> AutoAssign {
        host.request(self.purpose)
            .namespace(self.namespace.clone())
            .pools(self.family, &self.named)
    }

    /// Returns the room that a node has for this need.
    pub fn room(&self, survey: &mut Survey, host: &Host) -> NodeRoom {
        survey.node(&self.request(host), self.family, host.labels.clone())
    }
}

/// Finds the needs of tunnels. calico-node names the pools that have the encapsulation of a tunnel,
/// so room for the pods of a node need not be room for its tunnel.
pub(crate) struct TunnelNeeds {
    pub modes: TunnelPools,
    /// The enabled pools that allow tunnels.
    pools: Vec<Enabled>,
}

impl TunnelNeeds {
    pub(crate) fn new(rows: &[Row<PoolKind>]) -> Self {
        let mut pools = FAMILIES.map(|family| enabled(rows, family)).concat();
        pools.retain(|pool| pool.pool.allows(Use::Tunnel));
        Self {
            modes: tunnel_pools(rows).unwrap_or_default(),
            pools,
        }
    }

    /// Returns `None` if no pool gives the node such a tunnel. `tunnel` is an index into
    /// [`TUNNEL_TYPES`](ipam_accounting::facts::TUNNEL_TYPES).
    pub(crate) fn get(&self, host: &Host, tunnel: usize) -> Option<Need> {
        let named = self
            .modes
            .of_node(tunnel, &self.pools, &host.labels, host.wireguard);
        Some(Need::of_tunnel(Family::of(*named.first()?), named))
    }
}

/// Returns whether `calico-config` states that pods get an address of a family.
pub(crate) fn is_configured(facts: &Facts<'_>, family: Family) -> bool {
    let families = facts.cni_config().and_then(|config| config.families);
    families.is_some_and(|families| families[index_of(family)])
}

/// Returns the families that a pod needs unless an annotation chooses.
pub(crate) fn usual_families(facts: &Facts<'_>) -> Vec<Family> {
    if facts.scope.requires_dual_stack() {
        return FAMILIES.into();
    }
    let of_pods = || facts.requests?.dump.requests.default_families();
    let of_config = facts.cni_config().and_then(|config| config.families);
    // A cluster may have pools of a family that its pods do not use.
    let is_usual = of_config.or_else(of_pods).unwrap_or_else(|| {
        let [v4, v6] = FAMILIES.map(|family| !enabled(facts.pools, family).is_empty());
        [v4 || !v6, v6]
    });
    let used = FAMILIES
        .into_iter()
        .filter(|family| is_usual[index_of(*family)])
        .collect();
    facts.scope.still_requested(used)
}

/// Returns whether the Tigera operator has stopped requesting a family. Any pool of it, even one
/// only for tunnels, would make every new pod request it again.
pub(crate) fn is_unwanted(facts: &Facts<'_>, family: Family) -> bool {
    let requested = facts.scope.still_requested(FAMILIES.into());
    !requested.contains(&family) && !usual_families(facts).contains(&family)
}
