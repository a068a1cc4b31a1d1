//! The API server, as a replica of the operator rechecks it.

use std::sync::{Arc, Mutex};

use ipam_accounting::facts::{Lookup, PodFacts};
use ipam_operator::execute::recheck::{LiveNode, Recheck, WholeNode};

use super::{Kubelet, State, lock};
use crate::gate::{Gated, OBJECTS};
use crate::operator::events::Pod;

/// The API server for one replica.
pub(in crate::operator) struct Server {
    pub(super) requests: Gated,
    pub(super) state: Arc<Mutex<State>>,
}

impl Recheck for Server {
    async fn pod(&self, _: &str, name: &str) -> Option<Lookup<PodFacts<String>>> {
        let pod = name.trim_start_matches('p').parse::<Pod>().ok();
        let read = || lock(&self.state).objects.pods.get(&pod?).cloned();
        Some(found(self.requests.ask(OBJECTS, read).await))
    }

    async fn node(&self, name: &str) -> Option<Lookup<LiveNode>> {
        Some(self.whole_node(name).await?.map(|node| node.live))
    }

    async fn whole_node(&self, name: &str) -> Option<Lookup<WholeNode>> {
        let read = || {
            let objects = &lock(&self.state).objects;
            let node = name.chars().next()?;
            Some((*objects.nodes.get(&node)?, objects.kubelet(node)))
        };
        let node = found(self.requests.ask(OBJECTS, read).await);
        Some(node.map(|(opted_out, kubelet)| WholeNode {
            live: LiveNode {
                opted_out,
                tunnels: Vec::new(),
            },
            keeps_leaks: Some(kubelet == Kubelet::Silent),
        }))
    }
}

/// Converts the result of a read; `None` if it failed.
fn found<T>(read: Option<Option<T>>) -> Lookup<T> {
    match read {
        Some(Some(object)) => Lookup::Seen(object),
        Some(None) => Lookup::Absent,
        None => Lookup::Unsure,
    }
}
