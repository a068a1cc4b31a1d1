//! The runbooks that take over where a remedy cannot be tried.

pub(crate) const NO_ADDRESS: &str = "docs/runbooks.md#pods-without-an-address";
pub(crate) const FIXED_ADDRESS: &str = "docs/runbooks.md#fixed-addresses";
pub(crate) const RESERVE: &str = "docs/runbooks.md#reserving-an-address";
pub(crate) const SERVICES: &str = "docs/runbooks.md#services-without-an-address";
pub(crate) const TEARDOWN: &str = "docs/runbooks.md#sandboxes-that-cannot-be-removed";
pub(crate) const ADD_POOL: &str = "docs/runbooks.md#adding-a-pool";
pub(crate) const REQUESTED_POOL: &str = "docs/runbooks.md#a-requested-pool-is-full";
pub(crate) const TUNNEL_POOL: &str = "docs/runbooks.md#a-pool-for-vxlan-tunnels";
pub(crate) const SPARE_TUNNEL: &str = "docs/runbooks.md#spare-tunnel-addresses";
pub(crate) const STALE_AFFINITIES: &str = "docs/runbooks.md#stale-block-affinities";
pub(crate) const CHANGE_POOL: &str = "docs/runbooks.md#changing-a-pool";
pub(crate) const RESERVED_POOL: &str = "docs/runbooks.md#a-reserved-pool";
pub(crate) const LOST_POOL: &str = "docs/runbooks.md#restoring-a-pool";
pub(crate) const OTHER_NETWORK: &str = "docs/runbooks.md#a-pool-over-another-network";
pub(crate) const RESTART: &str = "docs/runbooks.md#restarting-pods";
pub(crate) const DATA: &str = "docs/runbooks.md#pods-that-keep-data";
pub(crate) const VMS: &str = "docs/runbooks.md#virtual-machines";
pub(crate) const OTHER_PLUGIN: &str = "docs/runbooks.md#pods-of-another-plugin";
pub(crate) const OVERLAP: &str = "docs/runbooks.md#overlapping-blocks";
pub(crate) const OVERLAPPING_POOLS: &str = "docs/runbooks.md#overlapping-pools";
pub(crate) const NODE_NAME: &str = "docs/runbooks.md#unknown-node-names";
pub(crate) const LOW_ROOM: &str = "docs/runbooks.md#ipamnodeslowonroom";
pub(crate) const KEPT_BLOCKS: &str = "docs/runbooks.md#blocks-of-replaced-nodes";
pub(crate) const MIGRATION: &str = "docs/runbooks.md#during-the-migration-to-v3";
pub(crate) const RESTORE: &str = "docs/runbooks.md#after-a-restore-of-etcd";
pub(crate) const FILTERED_LISTS: &str = "docs/reference/rules.md#filtered-lists-of-pods";
pub(crate) const PERMIT: &str = "docs/operations.md#permit-a-mass-release";
pub(crate) const START_AGAIN: &str = "docs/operations.md#starting-it-again";
pub(crate) const OPERATOR_ABSENT: &str = "docs/runbooks.md#ipamoperatorabsent";
pub(crate) const LEADERLESS: &str = "docs/runbooks.md#ipamoperatorleaderless";
pub(crate) const TIGERA_FAMILIES: &str = "docs/capacity.md#ip-families-under-the-tigera-operator";
/// The runbook for addresses that Calico does not free after their cooldown.
pub const COOLDOWN: &str = "docs/runbooks.md#addresses-lost-in-their-cooldown";
