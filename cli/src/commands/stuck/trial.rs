//! Assignments in a copy of the IPAM objects, which show why a pod has no address.

use std::net::IpAddr;

use futures::executor::block_on;
use ipam::assign::{AssignIp, AutoAssign};
use ipam::audit::{IpamScope, OtherIpam};
use ipam::block::BlockError;
use ipam::capacity::{Capacity, Survey, TrialClock, pod_request};
use ipam::error::chain;
use ipam::model::{Config, PoolKind};
use ipam::pools::{Family, PoolError, PoolState, enabled};
use ipam::selector::Labels;
use ipam::{BlockCidr, Error as IpamError, Ipam, MemStore, Row, StoreError, Time};
use ipam_accounting::facts::{NodeId, OwnerClass, PodFacts, PodId};
use ipam_accounting::inventory::BlockOwner;
use ipam_objects::ApiGroup;
use ipam_objects::capabilities::Feature;
use ipam_objects::requests::{ADDRESSES, InvalidAnnotation, NO_IPAM, PodRequest};
use ipam_objects::wire::ClusterDetails;
use ipnet::IpNet;

use super::cause::{Cause, remedy};
use crate::commands::lock::{lock_remedy, origin};
use crate::snapshot::Loaded;

const FAMILIES: [Family; 2] = [Family::V4, Family::V6];
/// Maximum number of empty blocks that are named.
const NAMED: usize = 3;

/// A pod for which the kubelet tries to set up a sandbox.
pub(super) struct Waiting<'a> {
    pub id: PodId,
    pub namespace: &'a str,
    pub name: &'a str,
    pub node: NodeId,
    pub facts: &'a PodFacts,
    pub request: Result<PodRequest, InvalidAnnotation>,
}

/// Assigns addresses to waiting pods in a copy of the IPAM objects, by the same rules as in a
/// cluster. The addresses stay assigned, so that several pods compete as they do in a cluster.
pub(super) struct Trial<'a> {
    loaded: &'a Loaded,
    scope: IpamScope,
    pools: Vec<Row<PoolKind>>,
    /// The objects before the first assignment.
    capacity: Capacity,
    /// The rooms before the first assignment, once they are needed.
    survey: Option<Survey>,
    ipam: Ipam<MemStore, TrialClock>,
    spare: Option<Spare>,
    /// Whether a pod needs IPv4, and IPv6, unless an annotation chooses.
    families: [bool; 2],
    now: Time,
    doubt: Option<Doubt<'a>>,
}

/// A second copy of the IPAM objects, for pods that hold an address.
struct Spare {
    ipam: Ipam<MemStore, TrialClock>,
    is_unchanged: bool,
}

/// Something that is unknown about Calico.
struct Doubt<'a> {
    unknown: &'static str,
    /// A trial that assumes the worst about it.
    worst: Box<Trial<'a>>,
}

/// The node of a pod.
struct Node<'a> {
    name: &'a str,
    labels: Labels,
    windows: bool,
}

impl<'a> Trial<'a> {
    /// Copies all rows that an assignment reads.
    ///
    /// # Errors
    /// The blocks cannot be read.
    pub fn new(loaded: &'a Loaded, now: Time) -> Result<Self, StoreError> {
        let capacity = loaded.capacity()?;
        let config = loaded.known_config();
        let takes_over = loaded.capabilities().known(Feature::EmptyBlockTakeOver);
        let unknown = match (takes_over, &config) {
            (Some(_), Some(_)) => return Ok(Self::from_capacity(loaded, capacity, now)),
            (Some(_), None) => "the IPAM configuration, which is unknown",
            (None, Some(_)) => "the version of Calico, which is unknown",
            (None, None) => "the version of Calico and the IPAM configuration, which are unknown",
        };
        let config = config.unwrap_or_else(|| Config {
            strict_affinity: true,
            ..Config::default()
        });
        let worst = capacity.clone().with_config(config);
        let worst = worst.with_take_over(takes_over.unwrap_or(false));
        Ok(Self {
            doubt: Some(Doubt {
                unknown,
                worst: Box::new(Self::from_capacity(loaded, worst, now)),
            }),
            ..Self::from_capacity(loaded, capacity, now)
        })
    }

    fn from_capacity(loaded: &'a Loaded, capacity: Capacity, now: Time) -> Self {
        let pools = loaded.pools();
        // A cluster may have pools of a family that its pods do not use.
        let families = loaded.dump.requests.default_families().unwrap_or_else(|| {
            let [v4, v6] = FAMILIES.map(|family| !enabled(&pools, family).is_empty());
            [v4 || !v6, v6]
        });
        Self {
            loaded,
            scope: loaded.scope(),
            ipam: capacity.trial(loaded.dump.store.rows(), now),
            pools,
            capacity,
            families,
            now,
            doubt: None,
            spare: None,
            survey: None,
        }
    }

    /// Returns why a pod waits, after `attempts` sandboxes that still hold addresses.
    pub fn cause(&mut self, pod: &Waiting<'_>, attempts: usize) -> Cause {
        let other = self.scope.of_node(pod.node);
        let is_calico = matches!(other, None | Some(OtherIpam::HostLocal));
        if let Some(origin) = locked_by(self.loaded)
            && is_calico
        {
            return Cause::locked(&origin, lock_remedy(self.loaded));
        }
        if let Some(other) = other {
            let refusal = self.refusal_beside(pod, other);
            let condition = "that is inferred from the running pods, and if the node uses \
                             Calico's IPAM, the pod gets no address";
            return cause_with_other_ipam(pod, other).with_shortage_if(condition, refusal);
        }
        let request = match &pod.request {
            Ok(request) => request,
            Err(annotation) => return Cause::invalid(pod, annotation),
        };
        if let Some(ip) = self.held_address(pod)
            && attempts <= 1
        {
            let reason =
                format!("IPAM has given the pod {ip}, so a later step of its start fails or hangs");
            let refusal = self.refusal_of_next_sandbox(pod, request);
            let condition = "if its sandbox must be created again, the pod gets no address";
            return Cause::other(pod, reason).with_shortage_if(condition, refusal);
        }
        let doubt = self.doubt.as_mut().and_then(|doubt| {
            let refusal = doubt.worst.refusal(pod, request)?;
            refusal.is_shortage.then_some(doubt.unknown)
        });
        let refusal = self.refusal(pod, request);
        refusal.unwrap_or_else(|| self.cause_despite_free_address(pod, doubt))
    }

    /// Returns what a pod would meet on a node that has just changed from another plugin to Calico.
    fn refusal_beside(&mut self, pod: &Waiting<'_>, other: OtherIpam) -> Option<Cause> {
        let has_pool = FAMILIES
            .into_iter()
            .any(|family| !enabled(&self.pools, family).is_empty());
        if other != OtherIpam::Plugin || !has_pool || self.loaded.capabilities().is_canal() {
            return None;
        }
        self.refusal(pod, pod.request.as_ref().ok()?)
    }

    /// Returns what another sandbox of a pod that holds an address would meet. Most such pods need
    /// none, so they take no address from the pods that wait.
    fn refusal_of_next_sandbox(
        &mut self,
        pod: &Waiting<'_>,
        request: &PodRequest,
    ) -> Option<Cause> {
        if !matches!(request, PodRequest::Any { .. }) {
            return None;
        }
        // A copy is expensive, so it serves further pods until it refuses one after a change.
        loop {
            let mut spare = self.spare.take().unwrap_or_else(|| {
                let nodes = self.loaded.dump.store.rows();
                Spare {
                    ipam: self.capacity.trial(nodes, self.now),
                    is_unchanged: true,
                }
            });
            std::mem::swap(&mut self.ipam, &mut spare.ipam);
            let refusal = self.refusal(pod, request);
            std::mem::swap(&mut self.ipam, &mut spare.ipam);
            if spare.is_unchanged || refusal.is_none() {
                spare.is_unchanged = refusal.is_some();
                self.spare = Some(spare);
                return refusal;
            }
        }
    }

    /// Assigns the addresses of a request. Returns why that fails, or cannot be tried.
    fn refusal(&mut self, pod: &Waiting<'_>, request: &PodRequest) -> Option<Cause> {
        match request {
            PodRequest::Unallocated(_) => Some(Cause::other(
                pod,
                format!(
                    "the pod bypasses IPAM with the annotation {NO_IPAM}, which works only if the \
                     CNI configuration enables feature_control.ip_addrs_no_ipam"
                ),
            )),
            _ if self.loaded.dump.missing.pools => Some(cause_with_missing_kind(pod, "IPPool")),
            _ if self.lacks_node(pod) => Some(cause_with_missing_kind(pod, "Node")),
            PodRequest::Fixed(ips) => ips.iter().find_map(|ip| self.assign_fixed(pod, *ip)),
            PodRequest::Any { pools, families } => {
                self.assign_any(pod, pools, families.unwrap_or(self.families))
            }
        }
    }

    /// Returns whether a dump has left out the node of a pod.
    fn lacks_node(&self, pod: &Waiting<'_>) -> bool {
        let Loaded {
            dump,
            cache,
            cluster,
            ..
        } = self.loaded;
        cluster.is_none() && !dump.completeness.nodes && cache.node_facts(pod.node).is_none()
    }

    /// Returns an address that the plugin has recorded on a pod, and that is still allocated to it.
    fn held_address(&self, pod: &Waiting<'_>) -> Option<IpAddr> {
        pod.facts.ips.iter().copied().find(|ip| {
            let mut slots = self.loaded.cache.allocations_at(*ip);
            slots.any(|(_, _, slot)| slot.class() == OwnerClass::Pod(pod.id))
        })
    }

    /// Returns the cause for a pod that has got its addresses in the trial. `doubt` is the
    /// unknown fact on which that depends.
    fn cause_despite_free_address(&self, pod: &Waiting<'_>, doubt: Option<&str>) -> Cause {
        let dump = &self.loaded.dump;
        if dump.missing.blocks {
            return cause_with_missing_kind(pod, "IPAMBlock");
        }
        if let Some(doubt) = doubt {
            let reason = format!("whether IPAM has an address for the pod depends on {doubt}");
            return Cause::other(pod, reason);
        }
        let reason = if dump.namespaces.contains_key(pod.namespace) {
            "IPAM has free addresses for the pod, so it waits for something else"
        } else {
            "IPAM has free addresses for the pod, unless a label or an annotation of its \
             namespace, which is unknown, restricts it to other pools"
        };
        Cause::other(pod, reason.into())
    }

    fn node(&self, pod: &Waiting<'_>) -> Node<'a> {
        let cache = &self.loaded.cache;
        let host = cache.node_facts(pod.node).map(|facts| &facts.host);
        let labels = host.map(|host| host.labels()).unwrap_or_default();
        Node {
            name: cache.node_text(pod.node),
            labels,
            windows: host.is_some_and(|host| host.windows),
        }
    }

    fn cause_from_error(&self, e: &IpamError, node: &str) -> Cause {
        let group = self.loaded.dump.group.unwrap_or(ApiGroup::V1);
        Cause::shortage(chain(e), remedy(e, node, group))
    }

    /// Assigns the address that a pod requests. Returns why that fails.
    fn assign_fixed(&self, pod: &Waiting<'_>, ip: IpAddr) -> Option<Cause> {
        let cache = &self.loaded.cache;
        let node = self.node(pod).name;
        let request = AssignIp::new(ip, node);
        let error = block_on(self.ipam.assign_ip(&request)).err()?;
        let explain =
            format!("run `ipamctl explain {ip}` to see whether the address can be released");
        let correct = format!("correct the annotation {ADDRESSES} of the pod");
        let (why, remedy) = match (cache.allocations_at(ip).next(), &error) {
            (Some((_, _, slot)), _) => {
                let owner = cache.owner_text(slot);
                let owner = owner.unwrap_or_else(|| "an unknown owner".into());
                (format!("is allocated to {owner}"), explain)
            }
            (_, IpamError::AlreadyAssigned(_)) => (
                "is in its cooldown, or goes to another waiting pod".into(),
                format!("run `ipamctl explain {ip}` to see the cooldown and the waiting pods"),
            ),
            (_, IpamError::Pool(PoolError::NotInPool(_))) => {
                ("lies in no enabled pool".into(), correct)
            }
            (_, IpamError::Block(BlockError::NotOwner(block, _))) => (
                format!(
                    "lies in block {}, and strict affinity keeps it from node {node}",
                    self.describe_block(*block)
                ),
                format!("run the pod on the node of the block, or {correct}"),
            ),
            _ => return Some(self.cause_from_error(&error, node)),
        };
        Some(Cause::shortage(
            format!("the pod requests address {ip}, which {why}"),
            remedy,
        ))
    }

    /// Returns the CIDR of a block with its owner.
    fn describe_block(&self, cidr: BlockCidr) -> String {
        let cache = &self.loaded.cache;
        match cache.block_of(cidr.net()).map(|(_, block)| block.owner) {
            Some(BlockOwner::Host(node)) => format!("{cidr} of node {}", cache.node_text(node)),
            _ => cidr.to_string(),
        }
    }

    /// Assigns any address of each family to a pod. Returns why that fails.
    fn assign_any(
        &mut self,
        pod: &Waiting<'_>,
        named: &[Vec<String>; 2],
        families: [bool; 2],
    ) -> Option<Cause> {
        let Node {
            name: node,
            labels,
            windows,
        } = self.node(pod);
        let [needs_v4, needs_v6] = families;
        let namespace = self.loaded.dump.namespaces.get(pod.namespace).cloned();
        let mut request = pod_request(node, windows)
            .v4(needs_v4.into())
            .v6(needs_v6.into())
            .namespace(namespace.unwrap_or_default());
        // The plugin resolves the pools of both families, whichever it assigns.
        for (family, named) in FAMILIES.into_iter().zip(named) {
            match named_pools(&self.pools, named) {
                Ok(pools) => request = request.pools(family, &pools),
                Err(name) => return Some(Cause::unusable_pool(name, "does not exist")),
            }
        }
        let assigned = match block_on(self.ipam.auto_assign(&request)) {
            Ok(assigned) => assigned,
            Err(IpamError::BlockLimit(1)) if windows => {
                let first = if needs_v4 { Family::V4 } else { Family::V6 };
                return Some(self.cause_with_full_block(&request, first, labels));
            }
            Err(e) => return Some(self.cause_of_failed_request(&e, node)),
        };
        for (family, got) in FAMILIES.into_iter().zip([assigned.v4, assigned.v6]) {
            let Some(got) = got else { continue };
            let Some(reason) = got.shortfall(family) else {
                continue;
            };
            return Some(match got.stopped {
                Some(IpamError::BlockLimit(1)) if windows => {
                    self.cause_with_full_block(&request, family, labels)
                }
                Some(e) => self.cause_of_failed_request(&e, node),
                None => self.cause_with_exhausted_pools(reason, &request, family, labels),
            });
        }
        None
    }

    /// Returns the cause for a Windows node whose block is full.
    fn cause_with_full_block(
        &mut self,
        request: &AutoAssign,
        family: Family,
        labels: Labels,
    ) -> Cause {
        let survey = self
            .survey
            .get_or_insert_with(|| self.capacity.survey(self.now));
        let room = survey.node(request, family, labels);
        let reason = format!("the block of the node is full: {}", room.reason());
        Cause::shortage(reason, room.remedy().into())
    }

    fn cause_of_failed_request(&self, e: &IpamError, node: &str) -> Cause {
        self.cause_in_requested_pool(e)
            .unwrap_or_else(|| self.cause_from_error(e, node))
    }

    /// Returns the cause if an error is about a pool that the pod requests.
    fn cause_in_requested_pool(&self, e: &IpamError) -> Option<Cause> {
        let IpamError::Pool(PoolError::Unknown(cidr) | PoolError::WrongFamily(cidr, _)) = e else {
            return None;
        };
        let Some(pool) = self.pools.iter().find(|row| row.value.cidr == Ok(*cidr)) else {
            return Some(Cause::unusable_pool(
                &cidr.to_string(),
                "is not the CIDR of any pool",
            ));
        };
        let why = match (e, PoolState::of(&self.pools, &pool.key)) {
            (IpamError::Pool(PoolError::WrongFamily(_, n)), _) => format!("is not an IPv{n} pool"),
            (_, PoolState::Enabled) => "has blocks that are too small for a Windows node".into(),
            (_, state) => format!("is {}", state.as_str()),
        };
        Some(Cause::unusable_pool(&pool.key, &why))
    }

    /// Returns the cause for a request that has found no free address.
    fn cause_with_exhausted_pools(
        &mut self,
        reason: String,
        request: &AutoAssign,
        family: Family,
        labels: Labels,
    ) -> Cause {
        if !self.loaded.config().strict_affinity {
            let remedy = "run `ipamctl check --only leaked` to find addresses that can be released, \
                          or add a pool";
            return Cause::shortage(reason, remedy.into());
        }
        let empty = self
            .capacity
            .withheld(request, family, labels, NAMED, self.now);
        let empty: Vec<String> = empty
            .into_iter()
            .map(|cidr| self.describe_block(cidr))
            .collect();
        match self.loaded.capabilities().requirement(Feature::EmptyBlockTakeOver) {
            Some(needs) if !empty.is_empty() => Cause::shortage(
                format!("{reason}; taking over an empty block ({}) {needs}", empty.join(", ")),
                "add a pool, or upgrade Calico: a node keeps its last block even if it is empty".into(),
            ),
            _ => Cause::shortage(
                reason,
                "run `ipamctl top nodes` to see which nodes have free addresses that only they can \
                 use, or add a pool"
                    .into(),
            ),
        }
    }
}

/// Returns the cause for a pod about which a dump says too little.
fn cause_with_missing_kind(pod: &Waiting<'_>, kind: &str) -> Cause {
    let reason =
        format!("it is unknown whether IPAM has an address: the dump lacks objects of kind {kind}");
    Cause::other(pod, reason)
}

/// Returns the cause for a pod that does not get its address from Calico's IPAM.
fn cause_with_other_ipam(pod: &Waiting<'_>, other: OtherIpam) -> Cause {
    let source = format!(
        "the pod gets its address from {}, not from Calico's IPAM",
        other.name()
    );
    let key = match pod.request {
        Ok(PodRequest::Fixed(_)) => Some(ADDRESSES),
        Ok(PodRequest::Unallocated(_)) => Some(NO_IPAM),
        _ => None,
    };
    match key {
        Some(key) if other == OtherIpam::HostLocal => Cause::shortage(
            format!("{source}, so Calico's plugin rejects the annotation {key}"),
            "remove the annotation from the pod".into(),
        ),
        _ => Cause::other(pod, source),
    }
}

/// Returns who has locked the datastore, and why, if it is locked.
pub(crate) fn locked_by(loaded: &Loaded) -> Option<String> {
    let information = loaded.information()?;
    let is_locked = information.value.ready == Some(false);
    is_locked.then(|| origin(&ClusterDetails::of(&information).lock_reason))
}

/// Returns the pools that a pod requests by CIDR or name.
///
/// # Errors
/// The name of a pool that does not exist.
pub(crate) fn named_pools<'a>(
    pools: &[Row<PoolKind>],
    requested: &'a [String],
) -> Result<Vec<IpNet>, &'a str> {
    let cidr = |text: &'a String| {
        let pool = pools.iter().find(|row| row.key == *text);
        let named = pool.and_then(|row| row.value.cidr.clone().ok());
        named.or_else(|| text.parse().ok()).ok_or(text.as_str())
    };
    requested.iter().map(cidr).collect()
}
