//! The pool that is drained, and annotations that name it.

use std::net::IpAddr;

use ipam::Row;
use ipam::model::PoolKind;
use ipam::pools::{Family, PoolState, Use, enabled};
use ipam_accounting::set::overlap;
use ipam_inspect::named_pools::cidrs_of_pools;
use ipam_inspect::tunnel_pools;
use ipam_objects::capabilities::closes_deleting_pools;
use ipam_objects::requests::{POOLS, PodRequest, RequestAnnotations, fixed_addresses};
use ipam_objects::wire::stored_spec;
use ipnet::IpNet;
use serde_json::Value;

use crate::drain::DrainInput;
use crate::placement::{FAMILIES, UnfitPool, find_pool};
use crate::trial::Change;

/// New values of annotations; `None` removes one.
pub(super) type Edits = Vec<(&'static str, Option<String>)>;

/// The pool that is drained.
#[derive(Clone)]
pub(super) struct Drained {
    pub name: String,
    pub cidr: IpNet,
    pub row: Row<PoolKind>,
    pub state: PoolState,
    /// Whether the Tigera operator manages the pool.
    pub is_managed: bool,
    /// Whether it assigns no more addresses.
    pub is_closed: bool,
    /// Name and CIDR of the pool to which the pods are to move.
    pub target: Option<Destination>,
    /// All pools of the cluster, and the CIDRs of the enabled ones.
    pub pools: Vec<Row<PoolKind>>,
    enabled: Vec<IpNet>,
}

impl Drained {
    pub(super) fn find(input: &DrainInput<'_>) -> Result<Self, UnfitPool> {
        let pools = input.facts.pools.to_vec();
        let mut bad = input.dump.bad.iter();
        if let Some(object) = bad.find(|b| b.kind == "IPPool" && b.name == input.pool) {
            let why = format!("{object} cannot be decoded: {}", object.message);
            return Err(UnfitPool(why));
        }
        let (row, cidr) = find_pool(&pools, input.pool)?;
        let target = input.to.map(|to| find_target(&pools, cidr, to));
        let open = FAMILIES.into_iter().flat_map(|f| enabled(&pools, f));
        let is_closed_by_deletion = row.value.deleting && closes_deleting_pools(input.facts.calico);
        Ok(Self {
            enabled: open.map(|pool| pool.cidr).collect(),
            name: row.key.clone(),
            state: PoolState::of(&pools, &row.key),
            is_managed: input.facts.is_managed(&row.key),
            is_closed: input.facts.is_closed(&row.key) || is_closed_by_deletion,
            target: target.transpose()?,
            cidr,
            row,
            pools,
        })
    }

    /// Returns the same pool with another target, among the pools of a trial.
    pub(super) fn towards(&self, target: Destination, pools: &[Row<PoolKind>]) -> Self {
        let mut pool = self.clone();
        pool.pools = pools.to_vec();
        pool.enabled.push(target.cidr);
        pool.target = Some(target);
        pool
    }

    pub(super) fn family(&self) -> Family {
        Family::of(self.cidr)
    }

    /// Returns the change that ends the assignments of the pool.
    pub(super) fn disabling(&self) -> Change {
        Change::Disable {
            pool: self.name.clone(),
            successor: self.target.as_ref().map(|target| target.cidr),
        }
    }

    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        self.cidr.contains(&ip)
    }

    pub(super) fn allows(&self, purpose: Use) -> bool {
        self.row.value.allows(purpose)
    }

    /// Returns whether an entry of a list of pools is the name or the CIDR of this pool.
    pub(super) fn is_named_by(&self, entry: &str) -> bool {
        entry == self.name
            || entry
                .parse()
                .is_ok_and(|cidr: IpNet| cidr.trunc() == self.cidr)
    }

    /// Returns whether all entries of a list of pools name an enabled one.
    pub(super) fn are_enabled(&self, entries: &[String]) -> bool {
        let is_enabled = |cidr: &IpNet| self.enabled.contains(&cidr.trunc());
        cidrs_of_pools(&self.pools, entries).is_ok_and(|cidrs| cidrs.iter().all(is_enabled))
    }

    /// Returns whether annotations request a certain address of the pool.
    pub(super) fn has_fixed(&self, annotations: &RequestAnnotations) -> bool {
        fixed_addresses(annotations).any(|ip| self.contains(ip))
    }

    /// Returns the changes after which annotations no longer name the pool. A list that names a
    /// disabled pool is refused as a whole, whatever else it names.
    pub(super) fn edits(&self, annotations: &RequestAnnotations) -> Edits {
        let is_this = |entry: &String| self.is_named_by(entry);
        let edit = |key| {
            let mut list = annotations.list(key);
            let at = list.iter().position(is_this)?;
            list.retain(|entry| !is_this(entry));
            if let Some(target) = &self.target
                && !list.contains(&target.name)
            {
                list.insert(at, target.name.clone());
            }
            Some((
                key,
                (!list.is_empty()).then(|| Value::from(list).to_string()),
            ))
        };
        POOLS.into_iter().filter_map(edit).collect()
    }

    /// Returns what a pod requests after the [`Self::edits`]. Returns `None` if it would not start,
    /// because an annotation is invalid, or names another pool that is not enabled.
    pub(super) fn next_request(
        &self,
        pod: &RequestAnnotations,
        namespace: Option<&RequestAnnotations>,
    ) -> Option<PodRequest> {
        let namespace = namespace.map(|annotations| self.edited(annotations));
        let request = self.edited(pod).request(namespace.as_ref()).ok()?;
        if let PodRequest::Any { pools, .. } = &request
            && !self.are_enabled(&pools.concat())
        {
            return None;
        }
        Some(request)
    }

    /// Returns the settings for the traffic of pods in which another pool differs.
    pub(super) fn differences(&self, other: &str) -> Vec<&'static str> {
        let tunnels = tunnel_pools(&self.pools).unwrap_or_default();
        let settings = |name: &str| {
            let row = self.pools.iter().find(|row| row.key == name);
            let spec = row.and_then(stored_spec).unwrap_or_default();
            let is_on = |field: &str| spec.get(field) == Some(&Value::Bool(true));
            [
                // Pools of early versions have the second spelling.
                ("natOutgoing", is_on("natOutgoing") || is_on("nat-outgoing")),
                ("encapsulation", tunnels.ipip.contains(name)),
                ("encapsulation", tunnels.vxlan.contains(name)),
                ("disableBGPExport", is_on("disableBGPExport")),
            ]
        };
        let pairs = settings(&self.name).into_iter().zip(settings(other));
        let differing = pairs.filter(|(ours, theirs)| ours != theirs);
        let mut names: Vec<_> = differing.map(|((name, _), _)| name).collect();
        names.dedup();
        names
    }

    /// Returns annotations after the [`Self::edits`].
    fn edited(&self, annotations: &RequestAnnotations) -> RequestAnnotations {
        let mut edited = annotations.clone();
        for (key, value) in self.edits(annotations) {
            edited.set(key, value);
        }
        edited
    }
}

/// The pool to which the users move.
#[derive(Clone)]
pub(super) struct Destination {
    pub name: String,
    pub cidr: IpNet,
}

/// Returns the pool `to`, if pods of the pool `from` can move there.
fn find_target(pools: &[Row<PoolKind>], from: IpNet, to: &str) -> Result<Destination, UnfitPool> {
    let (row, cidr) = find_pool(pools, to)?;
    let why = match PoolState::of(pools, &row.key) {
        _ if Family::of(cidr) != Family::of(from) => "belongs to the other address family".into(),
        _ if overlap(cidr, from) => "overlaps the pool that you are draining".into(),
        PoolState::Enabled => {
            return Ok(Destination {
                name: row.key,
                cidr,
            });
        }
        state => format!("is {}", state.as_str()),
    };
    Err(UnfitPool(format!(
        "--to specifies pool {}, which {why}",
        row.key
    )))
}
