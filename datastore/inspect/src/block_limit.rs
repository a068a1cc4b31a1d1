//! Which nodes have reached their limit of blocks. Only the blocks that a request may use count, so
//! the answer depends on the selectors of the pools.

use std::collections::{BTreeMap, BTreeSet};

use ipam::model::{Config, PoolKind};
use ipam::pools::{Enabled, Family, PoolRequest, QualifiedPools, deselects, enabled, qualify};
use ipam::selector::Labels;
use ipam::{BlockCidr, Row, Use};
use ipam_accounting::Inventory;
use ipam_accounting::facts::NodeId;

/// Returns the labels of one namespace for each set of pools that select some. If no namespace is
/// known, one without labels stands in.
pub fn distinct_namespaces<'a>(
    pools: &[Enabled],
    namespaces: impl IntoIterator<Item = &'a Labels>,
) -> Vec<Labels> {
    let mut seen = BTreeSet::new();
    let mut distinct = Vec::new();
    for labels in namespaces {
        let selectors = pools.iter().flat_map(|pool| &pool.namespace_selector);
        if seen.insert(Vec::from_iter(selectors.map(|s| s.matches(labels)))) {
            distinct.push(labels.clone());
        }
    }
    if distinct.is_empty() {
        distinct.push(Labels::new());
    }
    distinct
}

/// Returns the nodes that may claim no further block for the pods of some namespace, each with the
/// number of blocks that count. Pods that name their pools are left out.
pub fn nodes_at_limit(
    cache: &Inventory,
    rows: &[Row<PoolKind>],
    namespaces: &[Labels],
    config: &Config,
    family: Family,
) -> Vec<(NodeId, u64)> {
    let limit = config.block_limit() as usize;
    let has_enough = |node: &NodeId| cache.owned_blocks(*node).count() >= limit;
    let candidates = Vec::from_iter(cache.live_nodes().filter(has_enough));
    if candidates.is_empty() {
        return Vec::new();
    }
    let pools = enabled(rows, family);
    let namespaces = distinct_namespaces(&pools, namespaces);
    let qualify_all = |node: &Labels| {
        let requests = namespaces.iter().map(|namespace| PoolRequest {
            family,
            intended_use: Use::Workload.as_str(),
            named: &[],
            host: "",
            node,
            namespace: Some(namespace),
            reserve: None,
        });
        Vec::from_iter(requests.filter_map(|request| qualify(rows, &request).ok()))
    };
    // Nodes that the same pools select share their answers.
    let mut answers = BTreeMap::new();
    let mut at_limit = Vec::new();
    for node in candidates {
        let labels = cache.node_facts(node).map(|facts| facts.host.labels());
        let labels = labels.unwrap_or_default();
        let selection = Vec::from_iter(pools.iter().map(|pool| deselects(pool, &labels)));
        let qualified = answers
            .entry(selection)
            .or_insert_with(|| qualify_all(&labels));
        let usable = |pools: &QualifiedPools| {
            let blocks = cache
                .owned_blocks(node)
                .filter_map(|(net, _)| BlockCidr::new(net).ok());
            blocks.filter(|block| pools.may_use(*block)).count()
        };
        let most = qualified.iter().map(usable).max().unwrap_or_default();
        if most >= limit {
            at_limit.push((node, most as u64));
        }
    }
    at_limit
}
