//! Counts the pods that are stuck because no node has a pool for an IP family that they need.
//!
//! The cache does not show why a pod waits, or which pools it requests. The count raises a critical
//! alert, so it is 0 as long as any node has a pool, even one that its pods request by name.

use std::collections::{BTreeMap, BTreeSet};

use ipam::capacity::by_name::serves_only_by_name;
use ipam::capacity::{Limit, NodeRoom};
use ipam::pools::Family;
use ipam::{Pool, Use};
use ipam_accounting::facts::{NodeId, PodFacts};
use ipam_accounting::{Inventory, Time};

use crate::state::strangers::is_allocated;

/// Which of the nodes that Calico's IPAM serves have a pool.
#[derive(Debug, Default)]
pub(super) struct PoolCoverage {
    /// The families for which some node has a pool.
    served: BTreeSet<Family>,
    nodes_without_pool: BTreeMap<Family, BTreeSet<NodeId>>,
}

impl PoolCoverage {
    /// In a cluster in which no pod has an allocated address yet, starts with the families whose
    /// pools are all meant to be requested by name. Until a pod has an address from such a pool, the
    /// rooms of the nodes do not include it.
    pub(super) fn new<'a>(cache: &Inventory, pools: impl Iterator<Item = &'a Pool>) -> Self {
        if cache.reported().any(|(ip, _)| is_allocated(cache, ip)) {
            return Self::default();
        }
        let mut by_name = BTreeSet::new();
        let mut others = BTreeSet::new();
        for pool in pools.filter(|pool| pool.allows(Use::Workload)) {
            let Ok(cidr) = pool.cidr else { continue };
            if serves_only_by_name(pool) && !pool.disabled {
                by_name.insert(Family::of(cidr));
            } else {
                others.insert(Family::of(cidr));
            }
        }
        Self {
            served: &by_name - &others,
            ..Self::default()
        }
    }

    /// Adds the room of a node for a family that its pods need.
    pub(super) fn add(&mut self, node: NodeId, family: Family, room: &NodeRoom) {
        if room.pools.is_empty() && matches!(room.limit, Limit::NoPool | Limit::Selector) {
            self.nodes_without_pool
                .entry(family)
                .or_default()
                .insert(node);
        } else {
            self.served.insert(family);
        }
    }

    /// Returns the number of stuck pods for each of the `required` families.
    pub(super) fn stuck_pods(
        &self,
        cache: &Inventory,
        required: &[Family],
        now: Time,
    ) -> BTreeMap<Family, u64> {
        let count = |family: &Family| match self.nodes_without_pool.get(family) {
            Some(nodes) if !self.served.contains(family) => cache
                .live_pods()
                .filter(|(_, pod)| pod.node.is_some_and(|node| nodes.contains(&node)))
                .filter(|(_, pod)| is_stuck(pod, now))
                .count() as u64,
            Some(_) | None => 0,
        };
        required
            .iter()
            .map(|family| (*family, count(family)))
            .collect()
    }
}

fn is_stuck(pod: &PodFacts, now: Time) -> bool {
    let bypasses_ipam = pod.sandbox.as_ref().is_some_and(|s| s.bypasses_ipam);
    pod.vouches() && pod.ips.is_empty() && !bypasses_ipam && !pod.is_young(now)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use ipam_tests::dumps;
    use ipam_tests::lab::cluster::Cluster;
    use ipam_tests::script::start;
    use serde_json::{Value, json};

    use crate::clocks::Now;
    use crate::config::OperatorConfig;
    use crate::observe::room::Rooms;
    use crate::operator::session::Session;

    /// Returns a node whose two pods have addresses from a pool with these settings.
    fn running(pool: Value) -> Cluster {
        Cluster::new("v3.32.1")
            .node("a")
            .labelled("zone", "a")
            .pool("p", "10.0.0.0/24")
            .spec(pool)
            .used("10.0.0.0/29", "a", 2)
    }

    fn of_type(cluster: Cluster, name: &str) -> Cluster {
        cluster.change("ClusterInformation", json!({"spec": {"clusterType": name}}))
    }

    /// Returns the labels and values of the samples that are not 0.
    fn raised(cluster: &Cluster) -> Vec<String> {
        let dump = dumps::file(&json!({"items": cluster.complete().0}).to_string());
        let config = OperatorConfig::default();
        let mut session =
            Session::load(&[dump.path().into()], &[], &config, &mut |_| {}).expect("a dump");
        session.fast_forward(start());
        let policy = session.operator.policy();
        let recent = VecDeque::new();
        let state = session
            .operator
            .snapshot(&policy, Now::both(start()), &recent);
        let text = Rooms::count(&state).expect("all objects").samples().text();
        text.lines()
            .filter_map(|line| line.strip_prefix("ipam_pods_without_pool"))
            .filter(|sample| !sample.ends_with(" 0"))
            .map(Into::into)
            .collect()
    }

    #[test]
    fn a_disabled_pool_counts_only_with_a_stuck_pod() {
        let disabled = running(json!({"disabled": true}));
        assert_eq!(raised(&disabled), [""; 0]);
        let stuck = disabled.waiting("web", "a");
        assert_eq!(raised(&stuck), ["{ip_version=\"4\"} 1"]);
        let young = stuck.with(json!({"metadata": {"creationTimestamp": start().to_rfc3339()}}));
        assert_eq!(raised(&young), [""; 0]);
    }

    #[test]
    fn a_selector_that_matches_no_node_counts() {
        let cluster = running(json!({"nodeSelector": "zone == 'typo'"})).waiting("web", "a");
        assert_eq!(raised(&cluster), ["{ip_version=\"4\"} 1"]);
    }

    #[test]
    fn a_family_counts_only_if_it_is_required() {
        let cluster = running(json!({}))
            .pool("balancers", "fd00::/120")
            .spec(json!({"allowedUses": ["LoadBalancer"]}))
            .waiting("web", "a");
        assert_eq!(raised(&cluster), [""; 0]);
        let tigera = of_type(cluster, "k8s,operator,kdd");
        assert_eq!(raised(&tigera), ["{ip_version=\"6\"} 1"]);
    }

    #[test]
    fn an_unused_pool_for_selected_pods_excuses_only_a_new_cluster() {
        for spec in [
            json!({"assignmentMode": "Manual"}),
            json!({"nodeSelector": "!all()"}),
        ] {
            let with_ipv6 = |cluster: Cluster| {
                let cluster = cluster.pool("selected", "fd00::/120").spec(spec.clone());
                of_type(cluster.waiting("web", "a"), "k8s,operator,kdd")
            };
            assert_eq!(
                raised(&with_ipv6(running(json!({})))),
                ["{ip_version=\"6\"} 1"]
            );
            let new = Cluster::new("v3.32.1").node("a").pool("p", "10.0.0.0/24");
            assert_eq!(raised(&with_ipv6(new)), [""; 0]);
        }
    }

    #[test]
    fn requested_pools_one_unlabelled_node_and_canal_do_not_count() {
        let canal = Cluster::new("v3.32.1")
            .node("a")
            .spec(json!({"podCIDR": "10.0.0.0/25"}))
            .pool("p", "10.0.0.0/24")
            .disabled()
            .pod("db", "a", "10.0.0.2");
        for cluster in [
            running(json!({"assignmentMode": "Manual"})),
            running(json!({"nodeSelector": "!all()"})),
            running(json!({"nodeSelector": "zone == 'a'"})),
            Cluster::new("v3.32.1")
                .node("a")
                .pool("unused", "10.0.0.0/24")
                .spec(json!({"assignmentMode": "Manual"})),
            of_type(canal, "k8s,canal,kdd"),
        ] {
            let cluster = cluster.node("b").waiting("web", "a").waiting("job", "b");
            assert_eq!(raised(&cluster), [""; 0], "{:?}", cluster.0);
        }
    }
}
