//! An IPAM plugin for `ptp` on our library. It also does what Calico's main plugin does besides the
//! network: it obeys the lock, and annotates the pod.

use std::error::Error;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use ipam::{Attrs, AutoAssign, Clock as _, Family, HandleId, Ipam, SystemClock, Use, handle_ids};
use ipam_client::{Access, Connection, KubeStore};
use ipam_objects::ApiGroup;
use ipam_tests::cluster::agents;
use ipam_tests::cluster::plugin::{calico_error, calico_shortfall};
use ipam_tests::cluster::view::{CONTAINER, POD_IP, POD_IPS, annotation};
use ipam_tests::control_plane::get;
use ipam_tests::say;
use kube::Client;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cluster::{CALICO, POD_NETWORK};

const VERSION: &str = "0.3.1";
/// `ptp` needs a gateway in the network of the pods. No pool contains it.
const GATEWAY: &str = "10.0.0.1";

type Failure = Box<dyn Error>;

/// The part of the network configuration that this plugin reads.
#[derive(Deserialize)]
struct Configuration {
    name: String,
    nodename: String,
    kubernetes: Kubernetes,
}

#[derive(Deserialize)]
struct Kubernetes {
    kubeconfig: PathBuf,
}

/// A call of the plugin for a sandbox.
struct Call {
    client: Client,
    ipam: Ipam<KubeStore, SystemClock>,
    node: String,
    namespace: String,
    pod: String,
    sandbox: String,
    handle: String,
}

/// Answers a call of the container runtime.
pub async fn answer(command: &str) -> ExitCode {
    match perform(command).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            say(json!({"cniVersion": VERSION, "code": 999, "msg": why.to_string()}));
            ExitCode::FAILURE
        }
    }
}

async fn perform(command: &str) -> Result<(), Failure> {
    let call = Call::read().await?;
    call.check_the_lock().await?;
    match command {
        "ADD" => {
            let address = format!("{}/{}", call.add().await?, POD_NETWORK.prefix_len());
            say(json!({
                "cniVersion": VERSION,
                "ips": [{"version": "4", "address": address, "gateway": GATEWAY}],
                "routes": [{"dst": "0.0.0.0/0"}],
            }));
            Ok(())
        }
        "DEL" => call.del().await,
        _ => Err(format!("{command} is not supported").into()),
    }
}

/// Returns a value from `CNI_ARGS`.
fn argument(key: &str) -> Result<String, Failure> {
    let all = std::env::var("CNI_ARGS")?;
    let mut pairs = all.split(';').filter_map(|pair| pair.split_once('='));
    match pairs.find(|(other, _)| *other == key) {
        Some((_, value)) => Ok(value.into()),
        None => Err(format!("CNI_ARGS lacks {key}").into()),
    }
}

impl Call {
    async fn read() -> Result<Self, Failure> {
        let configuration: Configuration = serde_json::from_reader(std::io::stdin())?;
        let access = Access {
            kubeconfig: Some(configuration.kubernetes.kubeconfig),
            context: None,
        };
        let connection = Connection::new(access).await?;
        let sandbox = std::env::var("CNI_CONTAINERID")?;
        Ok(Self {
            client: connection.client(),
            ipam: Ipam::new(KubeStore::new(connection, ApiGroup::V1), SystemClock),
            node: configuration.nodename,
            namespace: argument("K8S_POD_NAMESPACE")?,
            pod: argument("K8S_POD_NAME")?,
            handle: handle_ids::pod(&configuration.name, &sandbox),
            sandbox,
        })
    }

    async fn check_the_lock(&self) -> Result<(), Failure> {
        let path = format!("{CALICO}/clusterinformations/default");
        let information: Value = self.client.request(get(&path)).await?;
        if information["spec"]["datastoreReady"] == false {
            return Err("Calico is currently not ready to process requests".into());
        }
        Ok(())
    }

    async fn add(&self) -> Result<IpAddr, Failure> {
        let now = SystemClock.now().format("%Y-%m-%d %H:%M:%S%.9f +0000 UTC");
        let attrs = Attrs::from([
            ("namespace".into(), self.namespace.clone()),
            ("pod".into(), self.pod.clone()),
            ("node".into(), self.node.clone()),
            ("timestamp".into(), now.to_string()),
        ]);
        let request = AutoAssign::new(&self.node, Use::Workload)
            .v4(1)
            .handle(&self.handle)
            .attrs(attrs);
        let assigned = self.ipam.auto_assign(&request).await;
        let assigned = assigned.map_err(|e| calico_error(&e))?;
        let assigned = assigned.v4.ok_or("no result for IPv4")?;
        if let Some(why) = calico_shortfall(&assigned, Family::V4) {
            return Err(why.into());
        }
        let ip = assigned.ips[0].addr();
        self.annotate(&format!("{ip}/32")).await?;
        Ok(ip)
    }

    async fn del(&self) -> Result<(), Failure> {
        match self.client.request::<Value>(get(&self.path())).await {
            Ok(pod) if annotation(&pod, CONTAINER) == self.sandbox => self.annotate("").await?,
            // The pod has a later sandbox, or is another one of the same name.
            Ok(_) => {}
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(other) => return Err(other.into()),
        }
        let handle = HandleId::new(&self.handle);
        match self.ipam.release_by_handle(&handle).await {
            Ok(_) | Err(ipam::Error::HandleNotFound(_)) => Ok(()),
            Err(other) => Err(other.into()),
        }
    }

    fn path(&self) -> String {
        agents::path(&format!("{}/{}", self.namespace, self.pod))
    }

    async fn annotate(&self, address: &str) -> Result<(), Failure> {
        let annotations = json!({ POD_IP: address, POD_IPS: address, CONTAINER: self.sandbox });
        let change = json!({"metadata": { "annotations": annotations }});
        let request = http::Request::patch(format!("{}/status", self.path()))
            .header("content-type", "application/merge-patch+json")
            .body(change.to_string().into_bytes())?;
        self.client.request_text(request).await?;
        Ok(())
    }
}
