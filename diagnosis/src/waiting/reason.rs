//! Why one pod gets no address from its pools, in words.

use ipam::capacity::{Capacity, Shortage};
use ipam::pools::{Enabled, PoolRequest, Use, qualify_borrowed};
use ipam_objects::capabilities::Feature;

use super::attempts::Attempts;
use super::fixed::block_with_owner;
use crate::Facts;
use crate::naming::NamedBy;
use crate::need::{Need, index_of};
use crate::placement::Host;
use crate::room::{Key, Lack};

/// Maximum number of empty blocks, and of unused pools, that are named.
const NAMED: usize = 3;

/// Returns what the assignment for a need reports.
pub(super) fn of_shortage(
    facts: &Facts<'_>,
    attempts: &mut Attempts<'_>,
    host: &Host,
    need: &Need,
    key: &Key,
    shortage: Option<&Shortage>,
) -> String {
    match (&key.lack, shortage) {
        (Lack::Unusable(unusable), _) => {
            let subject = match need.naming.as_ref().map(|naming| &naming.by) {
                Some(NamedBy::CniConfig) => "the CNI configuration in calico-config specifies",
                _ => "the pod requests",
            };
            format!("{subject} pool {}, which {}", unusable.entry, unusable.why)
        }
        (Lack::SingleBlock, _) => "the node's block is full. A Windows node gets only one block \
                                   because its CNI configuration sets windows_use_single_network"
            .into(),
        (_, Some(why @ Shortage::StrictAffinity)) => {
            format!(
                "{why}{}",
                empty_blocks(facts, &mut attempts.before, host, need)
            )
        }
        (_, Some(Shortage::Exhausted) | None) => format!(
            "no IPv{} address is free in {}{}",
            key.family.number(),
            key.pools_phrase(),
            unused_pools(facts, attempts, host, need, &key.pools)
        ),
        (_, Some(why)) => why.to_string(),
    }
}

/// Names the empty blocks that a later version of Calico would take over.
fn empty_blocks(facts: &Facts<'_>, before: &mut Capacity, host: &Host, need: &Need) -> String {
    let Some(needs) = facts.calico.requirement(Feature::EmptyBlockTakeOver) else {
        return String::new();
    };
    let request = need.request(host);
    let empty = before.withheld(
        &request,
        need.family,
        host.labels.clone(),
        NAMED,
        facts.observed_at(),
    );
    let empty: Vec<_> = empty
        .into_iter()
        .map(|cidr| block_with_owner(facts.cache, cidr))
        .collect();
    if empty.is_empty() {
        return String::new();
    }
    format!(
        ". Taking over an empty block ({}) {needs}",
        empty.join(", ")
    )
}

/// Returns one of the `used` pools, and as many others as are named. Both lists are sorted by name.
fn sample(enabled: &[Enabled], used: &[String]) -> Vec<Enabled> {
    let is_used = |pool: &&Enabled| used.binary_search(&pool.name).is_ok();
    let others = enabled.iter().filter(|pool| !is_used(pool)).take(NAMED);
    let first = used.first();
    let at = first.and_then(|name| enabled.binary_search_by(|pool| pool.name.cmp(name)).ok());
    others.chain(at.map(|at| &enabled[at])).cloned().collect()
}

/// Says why pools other than the `used` ones were not used.
fn unused_pools(
    facts: &Facts<'_>,
    attempts: &Attempts<'_>,
    host: &Host,
    need: &Need,
    used: &[String],
) -> String {
    let request = PoolRequest {
        family: need.family,
        intended_use: Use::Workload.as_str(),
        named: &need.named,
        host: &host.name,
        node: &host.labels,
        namespace: Some(&need.namespace),
        reserve: None,
    };
    let enabled = &attempts.enabled[index_of(need.family)];
    // Otherwise, all selectors would be matched again for each pod.
    let few = need.named.is_empty().then(|| sample(enabled, used));
    let enabled = few.as_ref().unwrap_or(enabled);
    let mut unused = Vec::new();
    let qualified = qualify_borrowed(facts.pools, enabled, &request, |pool, why| {
        if unused.len() < NAMED {
            unused.push(format!(". Pool {pool} was not used because {why}"));
        }
    });
    qualified.map(|_| unused.concat()).unwrap_or_default()
}
