//! The steps that delete an unused pool, so that it stays deleted and new pods still start.
//!
//! | installation | additional step | reason |
//! |---|---|---|
//! | Tigera operator, Calico v3.28 or later, pool without its label | Remove the pool from the Installation. | The pool would be recreated. |
//! | Tigera operator before Calico v3.28 | Replace the entry's CIDR with that of the replacement pool. | Without an entry, no new pod gets an address in that family. |
//! | manifests, last pool in its family | Set `NO_DEFAULT_POOLS`, and remove `CALICO_IPV4POOL_CIDR` and `CALICO_IPV6POOL_CIDR`. | calico-node would create a default pool, and does not start with both settings. |

use ipam::pools::{Enabled, PoolState, Use, enabled};
use ipam_accounting::inventory::BlockOwner;
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipam_objects::capabilities::CalicoRelease;
use ipam_objects::text::quoted;
use ipnet::IpNet;

use super::unready::REPAIR;
use super::{Plan, Stage, step};
use crate::changes;
use crate::trial::{Change, POOL_LIST, edit_installation};

/// What has to wait while pods hang.
const KEEP_THE_POOL: &str = "Do not delete the pool until each waiting pod is running, has been \
    deleted, or is known to be waiting for another reason. Deleting the pool cannot be undone.";

/// Why the last pool of a family needs a further step.
const DEFAULT_POOL: &str = "This is the last pool of its address family. If calico-node starts \
    and finds no pool for a family, it can create an enabled default pool.";

/// Why an entry in the Installation is replaced on old versions.
const KEEP_THE_ENTRY: &str = "Do not remove the entry. Before Calico v3.28, new pods get an IPv4 \
    or IPv6 address only if the list has an entry for that address family.";

/// What keeps a pool from being created again.
enum Preparation {
    Unnecessary,
    /// The deletion follows this step.
    Possible(Stage),
    /// The plan ends with this step.
    Blocked(Stage),
}

impl Plan<'_> {
    /// Returns the steps for a pool that can be deleted.
    pub(crate) fn deletion(&self) -> Vec<Stage> {
        if self.pool.state == PoolState::Deleting {
            return Vec::new();
        }
        let cidr = self.pool.cidr;
        let check = format!(
            "Check that no CNI configuration file on a node lists the pool, because this command \
             cannot read those files. After you delete the pool, pod traffic to {cidr} \
             will no longer be exempt from natOutgoing."
        );
        let mut steps = Vec::from_iter(self.investigate_hanging_pods(KEEP_THE_POOL));
        steps.push(step(check, []));
        let deletion = match self
            .closed
            .clone()
            .take(Change::Delete(self.pool.name.clone()))
        {
            Ok(deletion) => deletion,
            Err(refusal) => return vec![Stage::refused(&refusal)],
        };
        if self.pool.is_managed {
            steps.push(Stage::from_steps("", &deletion, ""));
            return steps;
        }
        let preparation = if self.input.facts.calico.is_operator_managed() {
            self.change_entry_in_installation()
        } else {
            self.switch_off_default_pools()
        };
        match preparation {
            Preparation::Unnecessary => {}
            Preparation::Possible(first) => steps.push(first),
            Preparation::Blocked(last) => {
                steps.push(last);
                return steps;
            }
        }
        let (of_balancers, of_nodes): (Vec<_>, Vec<_>) = self
            .input
            .facts
            .cache
            .blocks()
            .filter(|(_, block)| overlap(block.cidr, cidr))
            .partition(|(_, block)| block.owner == BlockOwner::Virtual);
        steps.push(if of_balancers.is_empty() {
            Stage::from_steps("", &deletion, &blocks_left_behind(of_nodes.len()))
        } else {
            Stage::from_steps(
                &prefer_calicoctl(&self.pool.name, of_balancers.len()),
                &deletion,
                "",
            )
        });
        steps
    }

    /// Returns the step for a pool that the Installation may list, although it lacks the label of
    /// the Tigera operator.
    fn change_entry_in_installation(&self) -> Preparation {
        let cidr = self.pool.cidr;
        // An unknown version counts as old: its advice cannot stop new pods on any version.
        let is_old = self.input.facts.calico.release() < CalicoRelease::parse("v3.28");
        let description = if !is_old {
            format!(
                "If {cidr} is listed in {POOL_LIST}, remove the entry first. Otherwise, the \
                 Tigera operator recreates the pool. Keep the list itself, even if it is empty."
            )
        } else if let Some(successor) = self.successor() {
            format!(
                "If {cidr} is listed in {POOL_LIST}, replace that entry with {successor} and the \
                 settings of that pool. {KEEP_THE_ENTRY}"
            )
        } else {
            let description = format!(
                "If {cidr} is listed in {POOL_LIST}, you must replace that entry with the pool \
                 that now serves the pods. This command cannot determine which pool that is. \
                 {KEEP_THE_ENTRY} Run this command again with --to, and specify a pool that has \
                 Workload in allowedUses and selects at least one node. If no such pool exists, \
                 add one, or leave this pool disabled."
            );
            return Preparation::Blocked(step(description, []));
        };
        Preparation::Possible(step(description, [edit_installation()]))
    }

    /// Returns the CIDR of the pool that serves the pods of the family from now on: the one that
    /// the user has named, or else the only one with the most addresses of pods.
    fn successor(&self) -> Option<IpNet> {
        let mut candidates = enabled(self.input.facts.pools, self.pool.family());
        candidates.retain(|other| match &self.pool.target {
            Some(target) => other.cidr == target.cidr,
            None => !other.pool.manual,
        });
        candidates.retain(|other| self.can_serve_pods(other));
        let pod_addresses = |other: &Enabled| {
            let reported = self.input.facts.cache.reported();
            reported.filter(|(ip, _)| other.cidr.contains(ip)).count()
        };
        let most = candidates.iter().map(pod_addresses).max()?;
        candidates.retain(|other| pod_addresses(other) == most);
        match &candidates[..] {
            [only] => Some(only.cidr),
            _ => None,
        }
    }

    /// Returns whether a pool is one for pods, and selects a node.
    fn can_serve_pods(&self, other: &Enabled) -> bool {
        let Ok(selector) = &other.node_selector else {
            return false;
        };
        let cache = self.input.facts.cache;
        let mut nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
        other.pool.allows(Use::Workload) && nodes.any(|node| selector.matches(&node.host.labels()))
    }

    /// Returns a step if the pool is the last of its family. A disabled pool counts, too.
    fn switch_off_default_pools(&self) -> Preparation {
        let is_ipv4 = self.pool.cidr.addr().is_ipv4();
        let has_sibling = self.input.facts.pools.iter().any(|row| {
            let cidr = row.value.cidr.as_ref();
            row.key != self.pool.name
                && !row.value.deleting
                && cidr.is_ok_and(|cidr| cidr.addr().is_ipv4() == is_ipv4)
        });
        if has_sibling {
            return Preparation::Unnecessary;
        }
        if let Some(nodes) = self.nodes_that_stall_calico() {
            let description = format!(
                "{DEFAULT_POOL} Turning off default pools requires a calico-node rollout, which \
                 cannot finish while {nodes}. {REPAIR}. Leave the pool disabled until then, and \
                 run this command again afterwards."
            );
            return Preparation::Blocked(step(description, []));
        }
        // calico-node does not start with both settings, and old versions refuse the CIDR `none`.
        let description = format!(
            "{DEFAULT_POOL} To prevent that, either keep this pool and leave it disabled, or set \
             NO_DEFAULT_POOLS on calico-node and remove its default pool CIDRs. Changing these \
             variables restarts calico-node. Make the same change in the source manifest."
        );
        let calico = self.calico_node();
        let set = changes::switch_off_default_pools(calico.namespace, calico.object);
        let [_, wait] = calico.roll_out();
        Preparation::Possible(step(description, [set, wait]))
    }
}

/// Returns the advice for a pool with blocks of load balancers. calicoctl releases all blocks.
fn prefer_calicoctl(pool: &str, blocks: usize) -> String {
    format!(
        "Use `calicoctl delete ippool {}` instead of the following command, with the same \
         kubeconfig and context. kubectl leaves {} that the operator never releases.",
        quoted(pool),
        quantity(
            blocks,
            "empty load balancer block",
            "empty load balancer blocks"
        )
    )
}

/// Returns a sentence about the blocks of nodes, if any outlast a pool.
fn blocks_left_behind(count: usize) -> String {
    if count == 0 {
        return String::new();
    }
    format!(
        "The deletion leaves {} for the operator to release. Until then, Calico does not accept a \
         different block size for this range, and BGP, if you use it, still routes the blocks.",
        quantity(count, "empty block", "empty blocks")
    )
}
