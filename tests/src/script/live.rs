//! Answers that a script stages for the recheck before a release.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use ipam_accounting::facts::{Lookup, PodFacts, VmiFacts};
use ipam_operator::execute::recheck::{LiveNode, Recheck, WholeNode};

/// Results of the recheck before a release, where they differ from the view.
#[derive(Debug, Default)]
pub(super) struct Live {
    pub(super) pods: BTreeMap<(String, String), Lookup<PodFacts<String>>>,
    pub(super) nodes: BTreeMap<String, Lookup<WholeNode>>,
    pub(super) vms: BTreeMap<(String, String), Lookup<()>>,
    pub(super) vmis: BTreeMap<(String, String), Lookup<VmiFacts>>,
    /// Kinds and names of the objects for which no recheck has asked since they were set.
    pub(super) unread: Mutex<BTreeSet<String>>,
}

impl Live {
    /// Returns what the script has staged for a pod.
    pub(super) fn staged_pod(
        &self,
        namespace: &str,
        name: &str,
    ) -> Option<Lookup<PodFacts<String>>> {
        self.read(&format!("pod {namespace}/{name}"));
        self.pods.get(&(namespace.into(), name.into())).cloned()
    }

    fn read(&self, object: &str) {
        self.unread
            .lock()
            .expect("no test has panicked")
            .remove(object);
    }
}

impl Recheck for Live {
    async fn pod(&self, namespace: &str, name: &str) -> Option<Lookup<PodFacts<String>>> {
        self.staged_pod(namespace, name)
    }
    async fn node(&self, name: &str) -> Option<Lookup<LiveNode>> {
        Some(self.whole_node(name).await?.map(|node| node.live))
    }
    async fn whole_node(&self, name: &str) -> Option<Lookup<WholeNode>> {
        self.read(&format!("node {name}"));
        self.nodes.get(name).cloned()
    }
    async fn vm(&self, namespace: &str, name: &str) -> Option<Lookup<()>> {
        self.read(&format!("vm {namespace}/{name}"));
        self.vms.get(&(namespace.into(), name.into())).copied()
    }
    async fn vmi(&self, namespace: &str, name: &str) -> Option<Lookup<VmiFacts>> {
        self.read(&format!("vmi {namespace}/{name}"));
        self.vmis.get(&(namespace.into(), name.into())).copied()
    }
}
