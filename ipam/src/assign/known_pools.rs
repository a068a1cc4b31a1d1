//! Pools that do not change, for a caller that asks about many requests.
//!
//! Each namespace may have its own pool, so the pools are qualified once for all requests that
//! match the same selectors.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use ipnet::IpNet;

use super::request::AutoAssign;
use crate::ids::Owner;
use crate::model::PoolKind;
use crate::per_family::PerFamily;
use crate::pools::{
    Enabled, Family, PoolError, QualifiedPools, Use, enabled, qualify_among, without_uncertain,
};
use crate::selector::{Labels, Selector, SelectorError};
use crate::store::{Listing, Row};

/// Number of selectors up to which evaluating them costs less than remembering the result.
const FEW_SELECTORS: usize = 8;

/// The numbers of addresses that a host reserves at the start and at the end of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReserveSize {
    first: u32,
    last: u32,
}

impl ReserveSize {
    pub(super) fn of(args: &AutoAssign, family: Family) -> Option<Self> {
        let reserve = args.reserve[family].as_ref()?;
        Some(Self {
            first: reserve.first,
            last: reserve.last,
        })
    }
}

/// All that the qualification of pools reads of a request and of its node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PoolCriteria {
    family: Family,
    intended_use: Use,
    named: Vec<IpNet>,
    reserve: Option<ReserveSize>,
    windows: bool,
    /// The selectors that match the node, by their index.
    node: Vec<usize>,
    /// The same for the namespace.
    namespace: Vec<usize>,
}

/// All that the room for a request depends on, apart from the rows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RoomQuestion {
    owner: Owner,
    criteria: PoolCriteria,
    single_block: bool,
    max_blocks: u32,
}

/// The different valid selectors that pools have for nodes, or for namespaces.
#[derive(Debug)]
struct Selectors {
    all: Vec<Selector>,
    known: Mutex<BTreeMap<Labels, Vec<usize>>>,
}

impl Selectors {
    /// Takes selectors, each with its text.
    fn new<'a>(
        all: impl Iterator<Item = (&'a String, &'a Result<Selector, SelectorError>)>,
    ) -> Self {
        let by_text = BTreeMap::from_iter(all);
        Self {
            all: by_text.into_values().flatten().cloned().collect(),
            known: Mutex::default(),
        }
    }

    /// Returns the indices of those that match.
    fn matching(&self, labels: &Labels) -> Vec<usize> {
        let evaluate =
            || Vec::from_iter((0..self.all.len()).filter(|at| self.all[*at].matches(labels)));
        if self.all.len() <= FEW_SELECTORS {
            return evaluate();
        }
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.entry(labels.clone()).or_insert_with(evaluate).clone()
    }
}

type Qualification = Result<Arc<QualifiedPools>, PoolError>;

/// All pools, with their selectors parsed. They are qualified once for all requests with the same
/// [`PoolCriteria`].
#[derive(Debug)]
pub(crate) struct KnownPools {
    listing: Listing<PoolKind>,
    enabled: PerFamily<Arc<[Enabled]>>,
    of_nodes: Selectors,
    of_namespaces: Selectors,
    qualified: Mutex<BTreeMap<PoolCriteria, Qualification>>,
}

impl KnownPools {
    pub(crate) fn new(listing: Listing<PoolKind>) -> Self {
        let [v4, v6] = [Family::V4, Family::V6].map(|f| enabled(&without_uncertain(&listing), f));
        let all = || v4.iter().chain(&v6);
        let of_nodes = all().map(|p| (&p.pool.node_selector, &p.node_selector));
        let of_namespaces = all().map(|p| (&p.pool.namespace_selector, &p.namespace_selector));
        Self {
            of_nodes: Selectors::new(of_nodes),
            of_namespaces: Selectors::new(of_namespaces),
            enabled: PerFamily {
                v4: v4.into(),
                v6: v6.into(),
            },
            listing,
            qualified: Mutex::default(),
        }
    }

    /// Returns all pools that can be decoded, enabled or not.
    pub(crate) fn rows(&self) -> &[Row<PoolKind>] {
        &self.listing.rows
    }

    pub(super) fn listing(&self) -> &Listing<PoolKind> {
        &self.listing
    }

    /// Returns the enabled pools: those of IPv4 first, and then by name.
    pub(crate) fn enabled(&self) -> impl Iterator<Item = &Enabled> {
        self.enabled.v4.iter().chain(self.enabled.v6.iter())
    }

    pub(super) fn criteria(
        &self,
        args: &AutoAssign,
        family: Family,
        node: &Labels,
    ) -> PoolCriteria {
        let mut criteria = PoolCriteria {
            family,
            intended_use: args.intended_use,
            named: args.pools[family].clone(),
            reserve: ReserveSize::of(args, family),
            windows: args.windows,
            node: Vec::new(),
            namespace: Vec::new(),
        };
        // The selectors of named pools are ignored.
        if criteria.named.is_empty() {
            let no_labels = Labels::new();
            let namespace = args.namespace.as_ref().unwrap_or(&no_labels);
            criteria.node = self.of_nodes.matching(node);
            criteria.namespace = self.of_namespaces.matching(namespace);
        }
        criteria
    }

    /// Returns a key that is equal for requests which have the same room.
    pub(crate) fn question(
        &self,
        args: &AutoAssign,
        family: Family,
        node: &Labels,
    ) -> RoomQuestion {
        RoomQuestion {
            owner: args.owner(),
            criteria: self.criteria(args, family, node),
            single_block: args.single_block,
            max_blocks: args.max_blocks,
        }
    }

    /// Returns the pools of a request, without the list of the rejected ones. Requests with the same
    /// criteria get the same pointer.
    pub(crate) fn qualify(
        &self,
        args: &AutoAssign,
        family: Family,
        node: &Labels,
    ) -> Qualification {
        let criteria = self.criteria(args, family, node);
        let mut all = self
            .qualified
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let known = all.entry(criteria).or_insert_with(|| {
            let wanted = args.pool_request(family, node);
            qualify_among(&self.enabled[family], &wanted, &mut |_, _| {}).map(Arc::new)
        });
        match known {
            Err(PoolError::NoneForNode(_)) => Err(PoolError::NoneForNode(args.host.clone())),
            known => known.clone(),
        }
    }
}
