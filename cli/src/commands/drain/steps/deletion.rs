//! The steps that delete an unused pool, so that it stays deleted and new pods still start.

use ipam::pools::{PoolState, Use, enabled};
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipam_objects::ApiGroup;
use ipam_objects::capabilities::CalicoRelease;
use ipnet::IpNet;

use super::{Plan, Step, step};

/// Where the Tigera operator has its list of pools.
const POOL_LIST: &str =
    "spec.calicoNetwork.ipPools of the Installation, or the Helm values that it comes from";

impl Plan<'_> {
    /// Returns the steps for a pool that can be deleted.
    pub fn deletion(&self) -> Vec<Step> {
        if self.pool.state == PoolState::Deleting {
            return Vec::new();
        }
        let cidr = self.pool.cidr;
        let check = format!(
            "Check what this command cannot see: no CNI configuration on a node may name the pool, \
             and traffic from pods to {cidr} will no longer be exempt from natOutgoing."
        );
        let mut steps = Vec::from_iter(self.investigate_hanging_pods());
        steps.push(step(check, []));
        if self.pool.is_managed {
            let description = format!(
                "Remove {cidr} from {POOL_LIST}. Keep the list, even if it is empty. The Tigera \
                 operator then deletes the pool."
            );
            steps.push(step(description, [self.edit_installation()]));
            return steps;
        }
        if self.loaded.capabilities().is_operator_managed() {
            steps.push(self.change_entry_in_installation());
        } else {
            steps.extend(self.switch_off_default_pools());
        }
        let description = format!("Delete the pool.{}", self.blocks_left_behind());
        let delete = self.kubectl().words("delete").name(&self.pool_object());
        steps.push(step(description, [delete]));
        steps
    }

    /// Returns the step for a pool that the Installation may list, although it lacks the label of
    /// the Tigera operator.
    fn change_entry_in_installation(&self) -> Step {
        let cidr = self.pool.cidr;
        // An unknown version counts as old: its advice cannot stop new pods on any version.
        let is_old = self.loaded.capabilities().release() < CalicoRelease::parse("v3.28");
        let description = match self.successor() {
            Some(successor) if is_old => format!(
                "If {cidr} is in {POOL_LIST}, replace it there by {successor}, with the settings \
                 of that pool. Never remove the entry: before Calico v3.28, new pods get an \
                 address of a family only while it has an entry."
            ),
            _ => format!(
                "If {cidr} is in {POOL_LIST}, remove the entry first: otherwise the pool is \
                 created again. Keep the list, even if it is empty."
            ),
        };
        step(description, [self.edit_installation()])
    }

    /// Returns the CIDR of a pool that serves the pods of the family from now on.
    fn successor(&self) -> Option<IpNet> {
        if let Some(target) = &self.pool.target {
            let cidr = target.cidr;
            return Some(cidr);
        }
        let pools = enabled(&self.loaded.pools(), self.pool.family());
        let for_pods = pools.into_iter().filter(|other| {
            let mut uses = other.pool.allowed_uses.iter();
            uses.any(|purpose| purpose == Use::Workload.as_str())
        });
        let first = for_pods.min_by_key(|other| other.pool.manual);
        first.map(|other| other.cidr)
    }

    /// Returns a step if the pool is the last of its family. A disabled pool counts, too.
    fn switch_off_default_pools(&self) -> Option<Step> {
        let is_ipv4 = self.pool.cidr.addr().is_ipv4();
        let has_sibling = self.loaded.pools().iter().any(|row| {
            let cidr = row.value.cidr.as_ref();
            row.key != self.pool.name
                && !row.value.deleting
                && cidr.is_ok_and(|cidr| cidr.addr().is_ipv4() == is_ipv4)
        });
        if has_sibling {
            return None;
        }
        // calico-node does not start with both settings, and old versions refuse the CIDR `none`.
        let description = "When calico-node starts and finds no pool of a family, it can create an \
             enabled default pool, and this pool is the last of its family. Either leave it \
             disabled, or set NO_DEFAULT_POOLS and remove the CIDRs of the default pools, also \
             where the manifest is maintained. This restarts calico-node.";
        let set = self
            .for_calico_node("set env")
            .words("NO_DEFAULT_POOLS=true");
        let set = set.words("CALICO_IPV4POOL_CIDR- CALICO_IPV6POOL_CIDR-");
        Some(step(
            description,
            [set, self.for_calico_node("rollout status")],
        ))
    }

    /// Returns a sentence about the blocks that outlast a disabled pool.
    fn blocks_left_behind(&self) -> String {
        let blocks = self.loaded.cache.blocks();
        let count = blocks
            .filter(|(_, b)| overlap(b.cidr, self.pool.cidr))
            .count();
        if count == 0 {
            return String::new();
        }
        let alternative = if self.loaded.dump.group == Some(ApiGroup::V3) {
            ""
        } else {
            "; `calicoctl delete ippool` leaves none"
        };
        format!(
            " This leaves {} for the operator to release, and until then Calico refuses another \
             block size for the range{alternative}.",
            quantity(count, "empty block", "empty blocks")
        )
    }
}
