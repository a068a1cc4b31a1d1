//! What a split does to others.

use ipam::error::chain;
use ipam_objects::group::ApiGroup;

use crate::args::ClusterArgs;
use crate::output::{Item as _, note};
use crate::pool_users::objects_naming;
use crate::snapshot::ClusterClient;

/// Prints the warnings, also for a dry run.
pub(super) fn before_split(cluster: &ClusterClient, args: &ClusterArgs, pool: &str) {
    let unknown = "warning: cannot determine what else refers to the pool";
    match objects_naming(args, pool) {
        Ok((found, unread)) => {
            let names = Vec::from_iter(found.iter().map(|object| object.name())).join(", ");
            if !found.is_empty() {
                note(format_args!(
                    "warning: the split deletes pool {pool}. Objects that request this pool \
                     ({names}) get no new addresses until you change them to request the new pools"
                ));
            }
            if !unread.is_empty() {
                note(format_args!(
                    "{unknown} (cannot read {})",
                    unread.join(", ")
                ));
            }
        }
        Err(e) => note(format_args!("{unknown} ({})", chain(&e))),
    }
    if cluster.store.group() == ApiGroup::V3 {
        note(
            "warning: calico-node can lose its tunnel address during the split. Run `ipamctl \
             doctor` before you unlock the datastore",
        );
    }
}
