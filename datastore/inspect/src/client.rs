//! The library as both programs use it: it writes and predicts as the cluster's Calico does.

use ipam::capacity::Capacity;
use ipam::{Clock, Config, Datastore, Ipam};
use ipam_objects::capabilities::{Capabilities, Feature};

/// Returns a client that works under every configuration under which Calico assigns.
///
/// Before it releases anything, the caller must tell it what [`has_cooldown`] has told the planner.
pub fn like_calico<S: Datastore, C: Clock>(store: S, clock: C) -> Ipam<S, C> {
    Ipam::new(store, clock).accepting_limit_without_strict_affinity()
}

/// Returns whether the stored cooldown applies. It does if the version of Calico is unknown.
pub fn has_cooldown(calico: &Capabilities) -> bool {
    calico.has(Feature::Cooldown)
}

/// Returns the configuration by which the programs release and forecast. An invalid one stays invalid.
pub fn config_in_force(mut stored: Config, calico: &Capabilities) -> Config {
    if !has_cooldown(calico) && stored.validate_stored().is_ok() {
        stored.cooldown_seconds = 0;
    }
    stored
}

/// Makes a copy of the IPAM objects predict what the CNI plugin does.
pub fn like_plugin(capacity: Capacity, config: Config, calico: &Capabilities) -> Capacity {
    capacity
        .with_config(config)
        .accepting_limit_without_strict_affinity()
        .with_take_over(calico.has(Feature::EmptyBlockTakeOver))
        .freeing_cooled(has_cooldown(calico))
}
