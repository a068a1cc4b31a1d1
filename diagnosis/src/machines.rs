//! Virtual machines whose addresses persist. Calico hands such an address to the next pod of its
//! machine only while its pool is enabled.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::{AnyFinding, FindingKind};
use ipam_accounting::facts::{OwnerClass, VmId};
use ipam_accounting::set::overlap;
use ipam_accounting::{Inventory, judge};
use ipnet::IpNet;

use crate::Facts;

use crate::{Affected, runbooks};

/// Returns the addresses that are allocated to existing machines, in blocks that are wanted.
pub(crate) fn persistent_addresses(
    cache: &Inventory,
    is_wanted: impl Fn(IpNet) -> bool,
) -> Vec<(VmId, IpAddr)> {
    let mut found = Vec::new();
    for (_, block) in cache.blocks().filter(|(_, block)| is_wanted(block.cidr)) {
        for slot in &block.slots {
            if let OwnerClass::Vm(Some(vm)) = slot.class()
                && judge(&cache.allocation(block, slot), cache)
                    .leak()
                    .is_none()
            {
                found.push((vm, block.ip(slot)));
            }
        }
    }
    found
}

/// Says which machines a pool strands while it is disabled; `None` if there are none.
pub fn stranded_machines(cache: &Inventory, pool: IpNet) -> Option<String> {
    let all = persistent_addresses(cache, |block| overlap(block, pool));
    let names: BTreeSet<_> = all.iter().map(|(vm, _)| cache.vm_text(*vm)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "while the pool is disabled, the following virtual machines cannot restart or migrate: \
             {} (see {})",
            Affected::of(names).phrase(usize::MAX),
            runbooks::VMS
        )
    })
}

/// The handle of a virtual machine that counts addresses, although none is allocated to it.
pub(crate) struct OrphanHandle<'a> {
    pub id: &'a str,
    /// Namespace and name of the machine.
    pub machine: (&'a str, &'a str),
}

/// Returns the orphan handles of virtual machines that `repair` would delete. A handle that is
/// shortened to a hash does not name its machine, and is left out.
pub(crate) fn orphan_handles<'a>(facts: &Facts<'a>) -> Vec<OrphanHandle<'a>> {
    let of_machine = |finding: &'a AnyFinding| {
        let id = finding.object.name.as_str();
        let (_, name) = id.split_once(".vmi.")?;
        let machine = name.split_once('.')?;
        let is_kept = facts.opt_outs.keeps(&finding.to_basic()?);
        (!is_kept).then_some(OrphanHandle { id, machine })
    };
    facts
        .findings
        .unwrap_or_default()
        .iter()
        .filter(|finding| finding.kind.basic() == Some(FindingKind::HandleOrphan))
        .filter_map(of_machine)
        .collect()
}
