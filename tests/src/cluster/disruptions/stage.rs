//! Performs the steps that begin and end faults.

use http::Method;
use kube::Client;
use serde_json::{Value, json};
use tokio::sync::RwLockWriteGuard;
use tokio::task::block_in_place;

use super::{ServerState, Step};
use crate::cluster::TestCluster;
use crate::cluster::operators::NAME;
use crate::control_plane::{ControlPlane, Slow, create};
use crate::large::probe::ask;

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";

/// A cluster in which faults are injected.
pub struct Stage<'a> {
    /// The cluster.
    pub cluster: &'a TestCluster,
    /// Client of the JSON interface of etcd.
    pub etcd: Client,
    /// Whether the test fails if a fault has concerned no request.
    must_occur: bool,
    /// Keeps a process of the control plane slow.
    slow: Option<Slow>,
    /// Held while the control plane does not respond, so that no test client sends requests.
    plane: Option<RwLockWriteGuard<'a, ControlPlane>>,
    /// Subjects that have the permissions of the operator.
    subjects: Value,
    /// Deleted objects, each with the API path at which it is created.
    deleted: Vec<(String, Value)>,
}

impl<'a> Stage<'a> {
    /// Creates the stage of a cluster without faults. With `must_occur`, the test fails if a fault
    /// has concerned no request.
    pub async fn new(cluster: &'a TestCluster, must_occur: bool) -> Self {
        Self {
            cluster,
            etcd: cluster.plane.read().await.etcd_client(),
            must_occur,
            slow: None,
            plane: None,
            subjects: Value::Null,
            deleted: Vec::new(),
        }
    }

    /// Performs a step.
    ///
    /// # Panics
    /// The step fails, or ends a fault that should have concerned a request.
    pub async fn perform(&mut self, step: Step) {
        let proxy = self.cluster.proxy();
        match step {
            Step::Requests(fault) => {
                let concerned = proxy.disturb(fault);
                let occurred = concerned > 0 || !self.must_occur;
                assert!(fault.is_some() || occurred, "no request has failed");
            }
            Step::DelayedWrites => {
                let done = proxy.land().await;
                let occurred = !done.is_empty() || !self.must_occur;
                assert!(occurred, "no write was delayed");
            }
            Step::ReplaceCertificate => proxy.replace_certificate(),
            Step::TrustCertificate => proxy.trust_certificate(),
            Step::ReplaceToken => proxy.replace_token(),
            Step::RenewToken => proxy.renew_token(),
            Step::Permissions(granted) => self.permit(granted).await,
            Step::DeleteBlocks => self.delete_blocks().await,
            Step::RestoreBlocks => self.restore_blocks().await,
            Step::WallClock(seconds) => {
                let offset = self.cluster.operators().clock_offset();
                std::fs::write(offset, seconds.to_string()).expect("written");
            }
            Step::Disk(full) => {
                self.cluster.operators().disk_full = full;
                self.restart("-TERM").await;
            }
            Step::KillOperator => self.restart("-KILL").await,
            Step::FullEtcd(full) => {
                let action = if full { "ACTIVATE" } else { "DEACTIVATE" };
                let alarm = json!({ "action": action, "alarm": "NOSPACE" });
                // No test client sends requests in the meantime.
                let plane = self.silenced().await;
                create(&self.etcd, "/v3/maintenance/alarm", &alarm).await;
                self.plane = full.then_some(plane);
            }
            Step::Etcd(state) => self.change(state, false).await,
            Step::Server(state) => self.change(state, true).await,
        }
    }

    /// Ends the operator with a signal, and waits until a new process responds.
    async fn restart(&self, signal: &str) {
        let old = self.cluster.operators().replicas();
        self.cluster.operators().restart(signal);
        let responds = async || {
            let replicas = self.cluster.operators().replicas();
            let mut new = replicas.iter().filter(|replica| !old.contains(replica));
            new.any(|(_, port)| block_in_place(|| ask(*port, "/healthz")).is_ok())
        };
        self.cluster.until("a new process responds", responds).await;
    }

    /// Returns the control plane, to which no test client sends requests until it is dropped.
    async fn silenced(&mut self) -> RwLockWriteGuard<'a, ControlPlane> {
        match self.plane.take() {
            Some(plane) => plane,
            None => self.cluster.plane.write().await,
        }
    }

    /// Changes the state of the API server or of etcd.
    async fn change(&mut self, state: ServerState, server: bool) {
        let mut plane = self.silenced().await;
        match (state, server) {
            (ServerState::Running, _) => {
                match (self.slow.take(), server) {
                    (Some(slow), _) => drop(slow),
                    (None, true) => plane.start_server(),
                    (None, false) => plane.start_etcd(),
                }
                return plane.ready().await;
            }
            (ServerState::Killed, true) => plane.stop_server(),
            (ServerState::Killed, false) => plane.stop_etcd(),
            (ServerState::Paused, true) => self.slow = Some(plane.freeze_server()),
            (ServerState::Paused, false) => self.slow = Some(plane.freeze_etcd()),
            (ServerState::Slow, true) => self.slow = Some(plane.slow_server()),
            (ServerState::Slow, false) => self.slow = Some(plane.slow_etcd()),
        }
        self.plane = Some(plane);
    }

    async fn permit(&mut self, granted: bool) {
        let binding = format!("{BINDINGS}/{NAME}");
        if !granted {
            self.subjects = self.cluster.read(&binding).await["subjects"].take();
        }
        let subjects = if granted { &self.subjects } else { &json!([]) };
        let change = json!({ "subjects": subjects });
        self.cluster.send(Method::PATCH, &binding, change).await;
        // The API server checks permissions only when a watch begins.
        self.cluster.proxy().disturb(None);
    }

    /// Returns the API path of the blocks, and that of their definition.
    fn blocks(&self) -> (String, String) {
        let version = self.cluster.group.api_version();
        let group = version.split('/').next().unwrap_or_default();
        let definition = format!("{DEFINITIONS}/ipamblocks.{group}");
        (format!("/apis/{version}/ipamblocks"), definition)
    }

    async fn delete_blocks(&mut self) {
        let (blocks, definition) = self.blocks();
        let mut list = self.cluster.read(&blocks).await;
        let objects = list["items"].as_array_mut().map(std::mem::take);
        self.deleted = vec![(DEFINITIONS.into(), self.cluster.read(&definition).await)];
        let objects = objects.into_iter().flatten();
        self.deleted.extend(objects.map(|o| (blocks.clone(), o)));
        self.cluster.checker().restore(true);
        let none = json!({});
        self.cluster.send(Method::DELETE, &definition, none).await;
        let gone = async || self.cluster.get(&definition).await.is_none();
        self.cluster.until("the definition is deleted", gone).await;
    }

    async fn restore_blocks(&mut self) {
        let (blocks, _) = self.blocks();
        for (path, object) in std::mem::take(&mut self.deleted) {
            let metadata = &object["metadata"];
            let copy = json!({ "apiVersion": object["apiVersion"], "kind": object["kind"],
                "metadata": { "name": metadata["name"], "labels": metadata["labels"],
                    "annotations": metadata["annotations"] },
                "spec": object["spec"] });
            self.cluster.send(Method::POST, &path, copy).await;
            let served = async || self.cluster.get(&blocks).await.is_some();
            self.cluster.until("blocks are served", served).await;
        }
    }
}
