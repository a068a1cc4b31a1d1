//! What happens to the cluster. Meanwhile, the [oracle](crate::oracle) checks that every address in
//! use is allocated to its pod, and to no other.

mod churn;
mod full_pool;
mod restore;
mod settings;
mod silent_node;

use futures::future::LocalBoxFuture;

use crate::cluster::Cluster;

pub type Scenario = for<'a> fn(&'a mut Cluster) -> LocalBoxFuture<'a, ()>;

pub const SCENARIOS: [(&str, Scenario); 7] = [
    ("full-of-leaks", |c| Box::pin(full_pool::of_leaks(c))),
    ("full-of-pods", |c| Box::pin(full_pool::of_pods(c))),
    ("churn", |c| Box::pin(churn::with_a_reboot(c))),
    ("silent-node", |c| Box::pin(silent_node::keeps_leaks(c))),
    ("silent-leader", |c| Box::pin(silent_node::leader_stops(c))),
    ("settings", |c| Box::pin(settings::take_effect(c))),
    ("restore", |c| Box::pin(restore::by_the_runbook(c))),
];

/// The option of Helm that keeps the operator's pods on a node.
fn operator_on(node: &str) -> String {
    format!("--set 'nodeSelector.kubernetes\\.io/hostname={node}'")
}
