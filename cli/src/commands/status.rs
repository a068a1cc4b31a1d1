//! The command `status`: shows the state of the operator in a cluster, and its verdict on IPAM.

use clap::Args;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::plural::quantity;
use ipam_client::admin::{
    OPERATOR, OperatorPod, operator_pods, read_admin_address, read_admin_port,
};
use ipam_diagnosis::{Area, ClusterVerdict, Command, Diagnosis, Step, Target};
use ipam_inspect::brake::allowance_command;
use ipam_objects::text::{integer, namespace_name, one_line, url};
use schemars::JsonSchema;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

use crate::Error;
use crate::args::ClusterArgs;
use crate::output::{CommandResult, Item, OutputArgs, Screen, TextTable, text as column};
use crate::snapshot::ClusterClient;
use crate::steps::{problem_text, steps_text};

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

    /// Label selector of the operator's pods.
    #[arg(short = 'l', long, value_name = "SELECTOR", default_value = OPERATOR)]
    pub selector: String,

    /// Admin port of the operator's pods.
    #[arg(long, value_name = "PORT", default_value_t = 9095, value_parser = integer::<u16>)]
    pub port: u16,

    /// Read the admin port at this address, such as 127.0.0.1:9095, instead of through a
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
    /// State as the operator reports it at `/status` of its admin port. That of the leader has
    /// the field `diagnosis`, if it could make one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Value>,
}

impl Item for Replica {
    const KIND: &'static str = "Replica";

    fn name(&self) -> String {
        format!("pod/{}", self.replica)
    }
}

impl Replica {
    fn new(replica: String, phase: String, read: Result<Value, String>) -> Self {
        let (status, error) = match read {
            Ok(status) => (Some(status), None),
            Err(error) => (None, Some(error)),
        };
        Self {
            replica,
            phase,
            error,
            status,
        }
    }

    /// Returns the conditions that deviate from their normal status.
    fn bad_conditions(&self) -> impl Iterator<Item = &Value> {
        let conditions = self
            .status
            .as_ref()
            .and_then(|s| s["conditions"].as_array());
        let conditions = conditions.into_iter().flatten();
        conditions.filter(|condition| condition["reason"] != "AsExpected")
    }

    /// Returns the diagnosis of the leader, unless its version has none or another form of it.
    fn diagnosis(&self) -> Option<Diagnosis> {
        Diagnosis::deserialize(&self.status.as_ref()?["diagnosis"]).ok()
    }

    /// Formats the passes of the leader, and everything that is not normal.
    fn details(&self, status: &Value, screen: &Screen) -> String {
        let name = &self.replica;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut lines = Vec::new();
        if self.is_leader() {
            lines.push(passes(
                &text(&status["lastPass"]),
                &text(&status["nextDue"]),
            ));
        }
        if self.is_leader() && self.bad_conditions().next().is_none() {
            lines.push(match self.diagnosis().map(|found| found.verdict) {
                Some(ClusterVerdict::Unhealthy) => "The operator itself has no problem.".into(),
                _ => "All conditions are normal.".into(),
            });
        }
        if self.is_leader()
            && let Some(note) = status["note"].as_str()
        {
            lines.push(format!("Note: {note}."));
        }
        let unready = status["unready"].as_str();
        lines.extend(unready.map(|why| format!("{name}: not ready: {why}")));
        lines.extend(self.bad_conditions().map(|condition| {
            let kind = text(&condition["type"]);
            let status = text(&condition["status"]);
            let since = text(&condition["since"]);
            let message = text(&condition["message"]);
            format!("{name}: {kind} is {status} since {since}: {message}")
        }));
        // A normal status does not mean that Calico leaves deleted nodes alone.
        let conditions = status["conditions"].as_array().into_iter().flatten();
        let caveats = conditions
            .filter(|c| c["type"] == "OtherCollectorActive" && c["reason"] == "AsExpected")
            .map(|c| text(&c["message"]))
            .filter(|message| self.is_leader() && message.contains("deleted node"));
        lines.extend(caveats.map(|message| format!("{name}: note: {message}")));
        // A replica that was reached by its URL has no known namespace.
        let namespace = match self.replica.split_once('/') {
            Some((namespace, _)) if !namespace.contains(':') => namespace,
            _ => "",
        };
        let folded = lines.iter().map(|line| screen.fold(line, 0));
        folded.chain(brake(status, namespace, screen)).collect()
    }

    /// Returns whether it is a pod that has not answered because it does not run.
    fn is_not_running(&self) -> bool {
        self.status.is_none() && matches!(&*self.phase, "Pending" | "Succeeded" | "Failed")
    }

    fn is_leader(&self) -> bool {
        self.status.as_ref().is_some_and(|s| s["leader"] == true)
    }
}

/// Formats the verdict of the leader on the cluster, with the worst problem.
fn verdict(replicas: &[Replica], target: &Target, screen: &Screen) -> String {
    let doctor = Command::ipamctl("doctor").line(target);
    if let Some(first) = replicas.first()
        && let Some((namespace, name)) = first.replica.split_once('/')
        && replicas.iter().all(Replica::is_not_running)
    {
        let describe = Command::kubectl("describe pod -n").value(namespace);
        let steps = [
            Step::run(
                "see whether its pods wait for an address",
                Command::ipamctl("doctor"),
            ),
            Step::run(
                "for any other cause, read the events of a pod",
                describe.value(name),
            ),
        ];
        return screen.fold(NO_POD_RUNS, 0) + &steps_text(&steps, target, 0, screen);
    }
    let Some(diagnosis) = replicas.iter().find_map(Replica::diagnosis) else {
        return format!("For a verdict on pools and pods, run `{doctor}`.\n");
    };
    let mut text = screen.fold(&diagnosis.headline(), 0);
    // The problems of the operator follow below the table.
    let mut problems = diagnosis.problems.iter();
    if let Some(worst) = problems.find(|p| p.needs_person && p.area != Area::Operator) {
        text += &problem_text("", worst, target, screen);
    }
    if diagnosis.verdict != ClusterVerdict::Healthy {
        text += &format!("For a check of everything as it is now, run `{doctor}`.\n");
    }
    text
}

fn text(replicas: &[Replica], screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("REPLICA", 0),
        column("ROLE", 0),
        column("MODE", 1),
        column("PHASE", 3),
    ]);
    let mut details = String::new();
    for replica in replicas {
        let Some(status) = &replica.status else {
            let error = replica.error.clone().unwrap_or_default();
            table.row([
                replica.replica.clone(),
                "unknown".into(),
                String::new(),
                replica.phase.clone(),
            ]);
            details += &screen.fold(&format!("{}: {error}", replica.replica), 0);
            continue;
        };
        let field = |name: &str| status[name].as_str().unwrap_or_default().to_owned();
        let role = if replica.is_leader() {
            "leader"
        } else {
            "standby"
        };
        let mode = if status["paused"] == true {
            format!("{} (paused)", field("mode"))
        } else {
            field("mode")
        };
        table.row([
            replica.replica.clone(),
            role.into(),
            mode,
            replica.phase.clone(),
        ]);
        details += &replica.details(status, screen);
    }
    if replicas.iter().all(|r| r.error.is_none() && !r.is_leader()) {
        details += &screen.fold(NO_LEADER, 0);
    }
    format!("{}\n{details}", table.render(screen))
}

const NO_POD_RUNS: &str = "No pod of the operator runs, so it releases no address.";

/// Text if all replicas are standbys.
const NO_LEADER: &str = "No replica is the leader, so no address is released.";

/// Describes the last pass of the leader, and when it is going to act; the times may be empty.
fn passes(last: &str, next: &str) -> String {
    let last = match last {
        "" => "The leader has not finished a pass yet.".into(),
        last => format!("The leader finished its last pass at {last}."),
    };
    let next = match next {
        "" => "No action is due.".into(),
        next => format!("The next action is due at {next}."),
    };
    format!("{last} {next}")
}

/// Describes the engaged circuit breaker, with the command that permits the releases.
fn brake(status: &Value, namespace: &str, screen: &Screen) -> Option<String> {
    let brake = Some(&status["brake"]).filter(|brake| brake["state"] == "Engaged")?;
    let due = brake["due"].as_u64()?;
    let total = quantity(&brake["total"], "address", "addresses");
    let earlier = match brake["window"].as_u64() {
        Some(released @ 1..) => format!(", after {released} within its window"),
        _ => String::new(),
    };
    let text = format!(
        "The circuit breaker holds back the release of {due} of {total}{earlier}. If the releases \
         are correct, permit them for an hour, with the installed version of the chart as CHART:"
    );
    let command = allowance_command(due, namespace, SystemClock.now());
    Some(format!(
        "{}  {}\n",
        screen.fold(&text, 0),
        one_line(&command)
    ))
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
    let healthy = replicas.iter().any(Replica::is_leader)
        && replicas
            .iter()
            .all(|r| r.error.is_none() && r.bad_conditions().next().is_none());
    let target = args.cluster.target();
    let whole = |screen: &Screen| {
        let verdict = verdict(&replicas, &target, screen);
        format!("{verdict}\n{}", text(&replicas, screen))
    };
    Ok(CommandResult {
        text: args.output.render(&replicas, whole)?,
        problems: !healthy,
    })
}

fn in_cluster(args: &StatusArgs) -> Result<Vec<Replica>, Error> {
    let cluster = ClusterClient::connect(&args.cluster)?;
    let namespace = args.namespace.as_deref();
    let pods = cluster.wait(operator_pods(&cluster.store, namespace, &args.selector))?;
    if pods.is_empty() {
        let doctor = Command::ipamctl("doctor").line(&args.cluster.target());
        return Err(Error::NoOperator(args.selector.clone(), doctor));
    }
    let connection = cluster.store.connection();
    let read = |pod: &OperatorPod| {
        let status = cluster.wait(read_admin_port(connection, pod, args.port, STATUS));
        let name = format!("{}/{}", pod.namespace, pod.name);
        let mut replica = Replica::new(name, pod.phase.clone(), status);
        if replica.is_not_running() {
            // The API server only says "pod not found".
            replica.error = Some("the pod does not run".into());
        }
        replica
    };
    Ok(pods.iter().map(read).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_missing_leader_is_reported_only_if_all_replicas_are_known() {
        let standby = || Replica::new("a".into(), String::new(), Ok(json!({"leader": false})));
        let unknown = || Replica::new("b".into(), String::new(), Err("refused".into()));
        let shown = |replicas: &[Replica]| text(replicas, &Screen::default());
        assert!(shown(&[standby(), standby()]).contains(NO_LEADER));
        let text = shown(&[standby(), unknown()]);
        assert!(
            !text.contains(NO_LEADER) && text.contains("b: refused"),
            "{text}"
        );
    }
}
