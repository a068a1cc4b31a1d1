//! The sentence for each [`Doubt`].

use std::fmt;

use ipam_accounting::plural::quantity;

use super::Doubt;

/// Returns what to do about missing objects.
fn how_to_read_all(is_live: bool) -> &'static str {
    if is_live {
        "Check that the API server lists all of these objects"
    } else {
        "Run this command against the cluster, or create a complete dump with `ipamctl collect \
         FILE`"
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingKinds { kinds, is_live } => write!(
                f,
                "{} objects appear to be missing. {}",
                kinds.join(", "),
                how_to_read_all(*is_live)
            ),
            Self::UnnamedControllers { is_live } => write!(
                f,
                "the dump was created by an earlier version, which did not record the names of \
                 pod controllers. {}",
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
                    " cannot be fully decoded and may use the pool. Run `ipamctl check` for \
                     details",
                )
            }
            Self::Locked { origin } => write!(
                f,
                "the datastore is locked ({origin}), so pods cannot move to another pool. Run \
                 `ipamctl doctor` for details"
            ),
            Self::FatalReservation(reservation) => write!(
                f,
                "{reservation}, so pods and tunnels cannot move to another pool. Run `ipamctl \
                 doctor` to see how to correct the entry"
            ),
            Self::OverlappingPool(pool) => write!(
                f,
                "pool {pool} overlaps this pool and is not disabled. Calico can assign the same \
                 addresses again, and deleting this pool can release the blocks of both pools"
            ),
            Self::OtherIpam { other, is_certain } => write!(
                f,
                "pods {} addresses in this pool from {}, not from Calico IPAM. Restarting the \
                 pods does not move them to another pool, and this pool controls their routing and \
                 NAT",
                if *is_certain { "get" } else { "seem to get" },
                other.name()
            ),
            Self::ForbiddenKinds(kinds) => write!(
                f,
                "you are not allowed to read {} objects, which may use or request the pool. Run \
                 this command with the ipamctl-read role from docs/security.md",
                kinds.join(", ")
            ),
            Self::MissingServices => f.write_str(
                "the pool serves load balancers, and Services or their annotations may be \
                 missing from the dump. Run this command against the cluster, or create a new dump \
                 with `ipamctl collect FILE`",
            ),
            Self::InvalidPoolList(config) => write!(
                f,
                "ipv4_pools or ipv6_pools in {} {}/{} is not a valid list of pool names and \
                 CIDRs, so it may refer to this pool. Correct the list",
                config.kind, config.namespace, config.name
            ),
        }
    }
}
