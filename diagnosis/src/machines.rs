//! Virtual machines, their pods and their persistent addresses. Calico hands such an address to the
//! next pod of its machine only while its pool is enabled.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam::audit::{AnyFinding, FindingKind};
use ipam_accounting::facts::{OwnerClass, VmId, vm_of_handle};
use ipam_accounting::launchers::LAUNCHER;
use ipam_accounting::set::overlap;
use ipam_accounting::{Inventory, judge};
use ipam_objects::workloads::Workload;
use ipnet::IpNet;

use crate::rollout::rolls;
use crate::{Affected, Facts, runbooks};

/// The kind of the controller of a launcher pod.
pub(crate) const INSTANCE: &str = "VirtualMachineInstance";

/// A pod that belongs to a virtual machine, and that no step may delete.
#[derive(Clone, Copy)]
pub(crate) enum VmPod<'a> {
    /// The pod runs the machine.
    Launcher,
    /// The launcher with this name controls the pod, for example to attach a hot-plugged disk.
    OfLauncher(&'a str),
}

impl<'a> VmPod<'a> {
    /// Returns `None` if the pod with this name and controller belongs to no virtual machine.
    pub(crate) fn classify(name: &str, controller: Option<&'a Workload>) -> Option<Self> {
        match controller {
            Some(owner) if owner.kind == INSTANCE => Some(Self::Launcher),
            Some(owner) if owner.is("", "Pod") && owner.name.starts_with(LAUNCHER) => {
                Some(Self::OfLauncher(&owner.name))
            }
            // A DaemonSet that pulls the launcher's image can have a similar name.
            Some(owner) if rolls(owner) => None,
            _ => name.starts_with(LAUNCHER).then_some(Self::Launcher),
        }
    }
}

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
/// ambiguous or shortened to a hash does not name its machine, and is left out.
pub(crate) fn orphan_handles<'a>(facts: &Facts<'a>) -> Vec<OrphanHandle<'a>> {
    let of_machine = |finding: &'a AnyFinding| {
        let id = finding.object.name.as_str();
        let machine = vm_of_handle(id)?;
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
