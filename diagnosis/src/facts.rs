//! What a diagnosis is made from.

use std::net::IpAddr;

use ipam::audit::{AnyFinding, FindingKind, IpamScope};
use ipam::capacity::Capacity;
use ipam::model::{Config, ConfigKind, PoolKind, ReservationKind};
use ipam::store::Kind as _;
use ipam::{Inventory, Row, Time};
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::{Lookup, NodeId, PodFacts, PodId};
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipam_accounting::tracker::{Counts, PoolId};
use ipam_dump::Dump;
use ipam_inspect::adoption::{Case, Reviewed};
use ipam_inspect::opt_outs::ActiveOptOuts;
use ipam_inspect::pod_events::PodEvents;
use ipam_inspect::release_rules::ReleaseRules;
use ipam_objects::ApiGroup;
use ipam_objects::capabilities::Capabilities;
use ipam_objects::networks::{CalicoConfig, NetworkConfig, networks_in_files};
use ipam_objects::requests::PodGroup;
use ipam_objects::update::ControllerSettings;
use ipnet::IpNet;

use crate::{Area, Forecast, Gap, Lock, OperatorPresence, ReleaseGuard};

/// What is known of a cluster. What depends on a part that is `None` is reported as not checked.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// The allocations and their owners, with the time set to [`Self::now`].
    pub cache: &'a Inventory,
    /// Time as of which the cluster is judged.
    pub now: Time,
    /// All pools, sorted by name.
    pub pools: &'a [Row<PoolKind>],
    /// The IPAM configuration, with a cooldown of 0 if Calico lacks the cooldown.
    pub config: Option<&'a Config>,
    /// What the cluster's Calico can do.
    pub calico: &'a Capabilities,
    /// The settings of Calico's own controller; `None` if the cluster has none.
    pub calico_controller: Option<ControllerSettings>,
    /// API group of the IPAM objects.
    pub group: ApiGroup,
    /// Which pods get their addresses from Calico's IPAM.
    pub scope: &'a IpamScope,
    /// Whether a proxy hides the pods of a namespace from the user.
    pub has_hidden_pods: bool,
    /// What must not be released.
    pub opt_outs: ActiveOptOuts<'a>,
    /// Whether the datastore is locked.
    pub lock: &'a Lock,
    /// What is known of the operator.
    pub operator: &'a OperatorPresence,
    /// The findings of an audit.
    pub findings: Option<&'a [AnyFinding]>,
    /// What a second read has found out about the free addresses in use.
    pub reviewed: Option<&'a Reviewed>,
    /// A copy of the objects that assignments read. Without it, no step changes pools, reservations
    /// or settings.
    pub capacity: Option<&'a Capacity>,
    /// What pods request.
    pub requests: Option<Requests<'a>>,
    /// What else the caller could not read.
    pub gaps: &'a [Gap],
}

impl<'a> Facts<'a> {
    /// Returns the time as of which waiting pods, their Events and the addresses that they could
    /// get are judged. Unlike [`Self::now`], it never decides about a leak.
    pub(crate) fn observed_at(&self) -> Time {
        self.requests
            .and_then(|requests| requests.collected_at)
            .unwrap_or(self.now)
    }

    /// Returns a pod that is known to exist.
    pub(crate) fn pod(&self, pod: PodId) -> Option<&'a PodFacts> {
        match self.cache.pod(pod) {
            Lookup::Seen(facts) => Some(facts),
            Lookup::Absent | Lookup::Unsure => None,
        }
    }

    pub(crate) fn node_of(&self, pod: PodId) -> Option<NodeId> {
        self.pod(pod)?.node
    }

    pub(crate) fn is_not_ready(&self, node: NodeId) -> bool {
        let facts = self.cache.node_facts(node);
        facts.is_some_and(|facts| facts.host.is_not_ready)
    }

    /// Returns what will happen to the leaks.
    pub fn forecast(&self) -> Forecast<'a> {
        let cooldown = self.config.map(Config::cooldown).unwrap_or_default();
        let rules = ReleaseRules::new(self.cache, self.opt_outs, cooldown);
        let mut bad = self.requests.iter().flat_map(|requests| &requests.dump.bad);
        let is_invalid = self
            .config
            .is_some_and(|config| config.validate_stored().is_err())
            || bad.any(|object| object.kind.starts_with(ConfigKind::NAME));
        Forecast::new(self.cache, rules, self.operator, self.now)
            .with_calico(self.cache, self.calico_controller, self.now)
            .with_invalid_config(is_invalid)
            .with_guard(self.release_guard())
    }

    /// Returns the check of every step that suggests a release.
    pub(crate) fn release_guard(&self) -> ReleaseGuard {
        ReleaseGuard::new(self.lock.clone(), self.operator, self.has_hidden_pods)
    }

    /// Returns whether the pods can be placed in the copy. The operator knows no requests, and its
    /// copy only counts the room.
    pub(crate) fn can_simulate(&self) -> bool {
        self.requests.is_some()
    }

    /// Returns the case of a free address as `adopt` decides it, if it was read again. Otherwise,
    /// `of_cache` decides.
    pub(crate) fn case(
        &self,
        ip: IpAddr,
        of_cache: fn(&Inventory, &IpamScope, IpAddr) -> Option<Case>,
    ) -> Option<Case> {
        let of_cache = || of_cache(self.cache, self.scope, ip);
        match self.reviewed {
            Some(reviewed) => reviewed.case_or(ip, of_cache),
            None => of_cache(),
        }
    }

    /// Returns all that cannot be checked with these facts.
    pub(crate) fn all_gaps(&self, forecast: &Forecast<'_>) -> Vec<Gap> {
        let mut gaps = self.gaps.to_vec();
        if self.findings.is_none() {
            gaps.push(Gap::new(
                Area::Conflicts,
                "no consistency check has run yet",
            ));
        }
        if let count @ 1.. = forecast.uncertain() {
            let addresses = quantity(count, "address", "addresses");
            gaps.push(Gap::new(
                Area::Leaks,
                format!("the owner of {addresses} could not be verified"),
            ));
        }
        if self.config.is_none() {
            let gap = |area| Gap::new(area, "the IPAM configuration is unknown");
            gaps.extend([Area::Pools, Area::Nodes].map(gap));
        }
        if *self.lock == Lock::Unknown {
            gaps.push(Gap::new(
                Area::Lock,
                "the ClusterInformation object is missing or unusable",
            ));
        }
        gaps.extend(self.operator.gap());
        gaps
    }

    /// Returns the CNI configuration in `calico-config`, if it was read and is in use.
    pub(crate) fn cni_config(&self) -> Option<&'a NetworkConfig> {
        match networks_in_files(&self.requests?.dump.requests).calico_config(self.calico) {
            CalicoConfig::InUse(config) => Some(config),
            CalicoConfig::Unused | CalicoConfig::Unread => None,
        }
    }

    /// Returns whether the cluster looks newly installed: it has no pool, and no pod or tunnel has an
    /// address that a new pool could assign again.
    pub(crate) fn is_before_first_pool(&self) -> bool {
        let cache = self.cache;
        let mut pods = cache.live_pods();
        let mut nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
        self.pools.is_empty()
            && !pods.any(|(_, pod)| pod.vouches() && !pod.ips.is_empty())
            && nodes.all(|node| node.tunnels.is_empty())
    }

    /// Counts the addresses of a pool. Those that the plugin would take from an ended cooldown are
    /// available.
    pub(crate) fn pool_counts(&self, pool: PoolId) -> Counts {
        let tracker = &self.cache.tracker;
        let mut counts = tracker.pool_counts(pool);
        if let Some(capacity) = self.capacity {
            counts.available += tracker
                .blocks_in_range_of(pool)
                .filter_map(|cidr| self.cache.block_of(cidr))
                .filter(|(_, block)| block.cooling > 0)
                .map(|(_, block)| capacity.cooled_in(block.cidr, self.observed_at()) as u128)
                .sum::<u128>();
        }
        counts
    }

    /// Returns whether a finding is about an entry of a reservation that is otherwise readable.
    pub(crate) fn is_invalid_entry(&self, finding: &AnyFinding) -> bool {
        finding.kind.basic() == Some(FindingKind::BadObject)
            && finding.object.kind == ReservationKind::NAME
            && !self
                .cache
                .holds
                .reservations
                .contains_key(&finding.object.name)
    }

    pub(crate) fn is_reserved(&self, net: IpNet) -> bool {
        self.capacity
            .is_some_and(|capacity| capacity.is_all_reserved(net))
    }

    /// Returns whether a block overlaps a range.
    pub(crate) fn has_blocks(&self, range: IpNet) -> bool {
        let mut blocks = self.cache.blocks();
        blocks.any(|(_, block)| overlap(block.cidr, range))
    }

    /// Returns the name of a resource of Calico for kubectl, such as `ippools.projectcalico.org`.
    pub fn resource(&self, plural: &str) -> String {
        let group = self.group.api_version().split('/').next();
        format!("{plural}.{}", group.unwrap_or_default())
    }
}

/// Returns the valid CIDRs of some pools, which may be those of a copy.
pub(crate) fn cidrs_of<'p>(pools: impl IntoIterator<Item = &'p Row<PoolKind>>) -> Vec<IpNet> {
    let cidrs = pools.into_iter().map(|row| row.value.cidr.clone());
    cidrs.filter_map(Result::ok).collect()
}

/// What pods request, and what has become of their requests.
#[derive(Clone, Copy)]
pub struct Requests<'a> {
    /// The requests of pods, the labels of namespaces and nodes, and what was not read.
    pub dump: &'a Dump,
    /// The Events of the waiting pods; `None` if they were not read.
    pub events: Option<&'a PodEvents>,
    /// The time of a dump, if its waiting pods are judged as of that time.
    pub collected_at: Option<Time>,
}

impl<'a> Requests<'a> {
    /// Returns each pod that has or needs a sandbox, with its group.
    pub(crate) fn pod_groups(
        self,
        cache: &Inventory,
    ) -> impl Iterator<Item = (PodId, &'a PodGroup)> {
        self.dump.requests.groups().flat_map(move |(group, names)| {
            names.filter_map(move |name| Some((cache.pod_id(&group.namespace, name)?, group)))
        })
    }
}
