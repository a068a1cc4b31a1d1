//! The client of the library with which both programs write.

use ipam::{Clock, Datastore, Ipam};

/// Returns a client that works under every configuration under which Calico assigns.
pub fn like_calico<S: Datastore, C: Clock>(store: S, clock: C) -> Ipam<S, C> {
    Ipam::new(store, clock).accepting_limit_without_strict_affinity()
}
