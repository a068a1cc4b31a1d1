//! Who assigns the addresses of a cluster's pods: the input of the decision that both programs
//! leave to [`IpamScope`].

use ipam::audit::{AssignerHints, Installation, IpamScope, MissingKinds};
use ipam::model::PoolKind;
use ipam::{Inventory, Row};
use ipam_objects::capabilities::{Capabilities, is_type_unknown, uses_bgp};

use crate::tigera::{only_family, requires_dual_stack};

/// Returns which pods get their addresses from Calico's IPAM. `missing` are the kinds that the cache
/// may lack.
pub fn scope_of(
    cache: &Inventory,
    missing: MissingKinds,
    calico: &Capabilities,
    hints: &AssignerHints,
    pools: &[Row<PoolKind>],
) -> IpamScope {
    let installation = installation(cache, calico, hints, pools);
    IpamScope::of_installation(cache, missing, &installation).with_pools(cache, pools)
}

/// Returns the part of an installation that shows who assigns the addresses, and of which families.
pub(crate) fn installation(
    cache: &Inventory,
    calico: &Capabilities,
    hints: &AssignerHints,
    pools: &[Row<PoolKind>],
) -> Installation {
    let mut installation = Installation::default();
    installation.is_canal = calico.is_canal();
    installation.uses_bgp = uses_bgp(calico);
    installation.is_type_unknown = is_type_unknown(calico);
    installation.requires_dual_stack =
        requires_dual_stack(cache, calico, pools, &hints.pods_choosing_families);
    installation.only_family = only_family(cache, calico, pools);
    installation.hints = hints.clone();
    installation
}
