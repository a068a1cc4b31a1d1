//! The sentence for each [`Doubt`].

use std::fmt;

use ipam_accounting::plural::quantity;

use super::Doubt;

/// Returns what to do about missing objects.
fn how_to_read_all(is_live: bool) -> &'static str {
    if is_live {
        "check what the API server lists"
    } else {
        "use the cluster, or a whole dump of `ipamctl collect FILE`"
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingKinds { kinds, is_live } => write!(
                f,
                "objects of kind {} seem to be missing: {}",
                kinds.join(", "),
                how_to_read_all(*is_live)
            ),
            Self::UnnamedControllers { is_live } => write!(
                f,
                "the dump is from an earlier release, which left out the names of controllers: {}",
                how_to_read_all(*is_live)
            ),
            Self::Undecodable { first, others } => {
                f.write_str(first)?;
                if *others > 0 {
                    write!(
                        f,
                        " and {}",
                        quantity(*others, "other object", "other objects")
                    )?;
                }
                f.write_str(
                    " cannot be decoded completely, and may use the pool: see `ipamctl check`",
                )
            }
            Self::Locked { origin } => write!(
                f,
                "the datastore is locked ({origin}), so no pod can move: see `ipamctl doctor`"
            ),
            Self::OverlappingPool(pool) => write!(
                f,
                "pool {pool} overlaps it and is not disabled, so the same addresses can be \
                 assigned again, and a deletion can release the blocks of both pools"
            ),
            Self::OtherIpam { other, is_certain } => write!(
                f,
                "pods {} addresses of the pool from {}, not from Calico's IPAM, so a restart does \
                 not move them, and the pool decides about their routes and NAT",
                if *is_certain { "get" } else { "seem to get" },
                other.name()
            ),
            Self::ForbiddenKinds(kinds) => write!(
                f,
                "objects of kind {} may use or name the pool, and reading them was forbidden: \
                 read the cluster with the role ipamctl-read of docs/security.md",
                kinds.join(", ")
            ),
            Self::MissingServices => f.write_str(
                "the pool is for load balancers, and the dump may lack Services or their \
                 annotations: use the cluster, or a new dump of `ipamctl collect FILE`",
            ),
            Self::InvalidPoolList(config) => write!(
                f,
                "ipv4_pools or ipv6_pools in {} {}/{} is not a list of names and CIDRs, and may \
                 stand for the pool: correct it",
                config.kind, config.namespace, config.name
            ),
        }
    }
}
