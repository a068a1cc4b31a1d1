//! The command `status`: shows the state of the operator in a cluster, and its verdict on IPAM.

mod text;

use clap::Args;
use ipam_client::admin::{
    OPERATOR, OperatorPod, operator_pods, read_admin_address, read_admin_port,
};
use ipam_diagnosis::Command;
use ipam_objects::text::{integer, namespace_name, url};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::Error;
use crate::args::ClusterArgs;
use crate::operator_state::Reported;
use crate::output::{CommandResult, Item, OutputArgs, Screen};
use crate::snapshot::ClusterClient;

/// Path of the status. Earlier versions ignore the parameter.
const STATUS: &str = "/status?diagnosis=true";

/// Arguments of `status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Namespace of the operator.
    #[arg(short, long, value_name = "NAME", value_parser = namespace_name)]
    pub namespace: Option<String>,

    /// Search all namespaces for the operator. This is the default.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    pub all_namespaces: bool,

    /// Label selector for the operator's pods.
    #[arg(short = 'l', long, value_name = "SELECTOR", default_value = OPERATOR)]
    pub selector: String,

    /// Admin port of the operator's pods.
    #[arg(long, value_name = "PORT", default_value_t = 9095, value_parser = integer::<u16>)]
    pub port: u16,

    /// Connect directly to the admin port at this address, such as 127.0.0.1:9095. Default:
    /// port-forward to the pods.
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port,
        conflicts_with_all = ["namespace", "selector", "port"])]
    pub address: Option<String>,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a host and port such as localhost:9095")]
struct InvalidAddress(String);

/// Parses the address of an admin port, which users also copy from their browser.
fn host_and_port(text: &str) -> Result<String, InvalidAddress> {
    let url = url(text)
        .ok()
        .filter(|url| url.scheme_str() == Some("http"));
    let found = url.and_then(|url| Some(format!("{}:{}", url.host()?, url.port_u16()?)));
    found.ok_or_else(|| InvalidAddress(text.into()))
}

/// State of one replica of the operator.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct Replica {
    /// Pod as `namespace/name`, or the address at which the operator was read.
    pub replica: String,
    /// Phase of the pod, such as `Running`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// Why the state could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What the pod itself says at `/status` of its admin port. That of the leader has the field
    /// `diagnosis`, if it could make one. Anybody's pod can have the labels of the operator, so do
    /// not run commands from this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Value>,
    #[serde(skip)]
    reported: Option<Reported>,
}

impl Item for Replica {
    const KIND: &'static str = "Replica";

    fn name(&self) -> String {
        format!("pod/{}", self.replica)
    }
}

impl Replica {
    fn new(replica: String, phase: String, read: Result<Value, String>) -> Self {
        let decoded = read
            .as_ref()
            .map_err(String::clone)
            .and_then(Reported::decode);
        Self {
            replica,
            phase,
            error: decoded.as_ref().err().cloned(),
            status: read.ok(),
            reported: decoded.ok(),
        }
    }

    /// Returns the namespace of its pod; `None` if it was reached by its address.
    fn namespace(&self) -> Option<&str> {
        Some(self.replica.split_once('/')?.0)
    }

    /// Returns whether its pod has ended for good, as after the shutdown of a node.
    fn is_finished(&self) -> bool {
        matches!(&*self.phase, "Succeeded" | "Failed")
    }

    /// Returns whether it is a pod that has not answered because it does not run.
    fn is_not_running(&self) -> bool {
        self.status.is_none() && (self.phase == "Pending" || self.is_finished())
    }

    fn is_leader(&self) -> bool {
        self.reported.as_ref().is_some_and(|status| status.leader)
    }

    fn is_normal(&self) -> bool {
        let status = self.reported.as_ref();
        status.is_some_and(|status| status.bad_conditions().next().is_none())
    }
}

/// Returns whether the replicas of one namespace have nothing to report, and a leader if any is left.
fn is_healthy(replicas: &[Replica]) -> bool {
    (replicas.iter().any(Replica::is_leader) || replicas.iter().all(Replica::is_finished))
        && replicas.iter().all(|r| r.is_normal() || r.is_finished())
}

/// Runs the command.
///
/// # Errors
/// The pods of the operator cannot be listed, or there are none.
pub(crate) fn run(args: &StatusArgs) -> Result<CommandResult, Error> {
    let replicas = match &args.address {
        Some(address) => {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(Error::Runtime)?;
            let status = runtime.block_on(read_admin_address(address, STATUS));
            vec![Replica::new(address.into(), String::new(), status)]
        }
        None => in_cluster(args)?,
    };
    let namespaces = Vec::from_iter(replicas.chunk_by(|a, b| a.namespace() == b.namespace()));
    let healthy =
        replicas.iter().any(Replica::is_leader) && namespaces.iter().copied().all(is_healthy);
    let target = args.cluster.target();
    let whole = |screen: &Screen| text::all(&namespaces, &target, screen);
    Ok(CommandResult {
        text: args.output.render(&replicas, whole)?,
        problems: !healthy,
    })
}

fn in_cluster(args: &StatusArgs) -> Result<Vec<Replica>, Error> {
    let cluster = ClusterClient::connect(&args.cluster)?;
    let namespace = args.namespace.as_deref();
    let mut pods = cluster.wait(operator_pods(&cluster.store, namespace, &args.selector))?;
    if pods.is_empty() {
        let doctor = Command::ipamctl("doctor").line(&args.cluster.target());
        return Err(Error::NoOperator(args.selector.clone(), doctor));
    }
    pods.sort_by(|a, b| a.namespace.cmp(&b.namespace));
    let connection = cluster.store.connection();
    let read = |pod: &OperatorPod| {
        let status = cluster.wait(read_admin_port(connection, pod, args.port, STATUS));
        let name = format!("{}/{}", pod.namespace, pod.name);
        let mut replica = Replica::new(name, pod.phase.clone(), status);
        if replica.is_not_running() {
            // The API server only says "pod not found".
            replica.error = Some("the pod is not running".into());
        }
        replica
    };
    Ok(pods.iter().map(read).collect())
}
