//! Who assigns the addresses of a cluster's pods: the input of the decision that both programs
//! leave to [`IpamScope`].

use ipam::audit::{AssignerHints, Installation, IpamScope, MissingKinds};
use ipam::model::PoolKind;
use ipam::{Inventory, Row};
use ipam_objects::capabilities::{Capabilities, is_type_unknown, uses_bgp};

/// Returns which pods get their addresses from Calico's IPAM. `missing` are the kinds that the cache
/// may lack.
pub fn scope_of(
    cache: &Inventory,
    missing: MissingKinds,
    calico: &Capabilities,
    hints: &AssignerHints,
    pools: &[Row<PoolKind>],
) -> IpamScope {
    IpamScope::of_installation(cache, missing, &installation(calico, hints))
        .with_pools(cache, pools)
}

/// Returns the part of an installation that shows who assigns the addresses.
pub(crate) fn installation(calico: &Capabilities, hints: &AssignerHints) -> Installation {
    let mut installation = Installation::default();
    installation.is_canal = calico.is_canal();
    installation.uses_bgp = uses_bgp(calico);
    installation.is_type_unknown = is_type_unknown(calico);
    installation.hints = hints.clone();
    installation
}
