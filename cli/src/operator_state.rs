//! Finds out whether the operator is installed, and what it does.
//!
//! Its configuration, its pods and its Lease show most of that. Only its admin port shows its
//! conditions, and many users may not forward that port.

mod leak_ages;
mod leftover_lease;
mod releases;
mod reported;

use std::collections::BTreeMap;
use std::time::Duration;

use ipam::{Clock as _, StoreError, Time};
use ipam_client::admin::{OperatorPod, read_admin_port};
use ipam_diagnosis::{Condition, Health, OperatorPresence, OperatorState};
use ipam_dump::config_file;
use ipam_inspect::installed::{ConfiguredValues, Installation, InstalledOperators, InstalledPod};
use ipam_inspect::remembered::Lease;
use ipam_objects::update::ControllerSettings;
use serde_json::Value;
use tokio::time::timeout;

use self::leftover_lease::expires_unrenewed;
use self::releases::idle_leader;
pub(crate) use self::releases::with_overdue;
pub(crate) use self::reported::{AuditRecord, Reported};
use crate::opt_outs::find_operators;
use crate::snapshot::{ClusterClient, Loaded};

/// Time limit for finding the operator, which takes lists of Deployments and pods.
const SEARCH_LIMIT: Duration = Duration::from_secs(20);
/// Time limit for a Lease, and for the admin port: the node of the leader may be unreachable.
const READ_LIMIT: Duration = Duration::from_secs(3);

/// Returns what is known of the operator. The file of `--config` stands in for a configuration that
/// cannot be read from the cluster. After `OptOutArgs::apply`, its search is not repeated.
pub(crate) fn read(loaded: &Loaded) -> OperatorPresence {
    let config = loaded
        .opt_out_args
        .as_ref()
        .and_then(|args| args.config.as_deref());
    // `OptOutArgs::apply` refuses a file that cannot be read.
    let file = config.and_then(|path| config_file::parse(&config_file::read(path).ok()?).ok());
    let given = file.map(ConfiguredValues::of_file);
    let calico = loaded.dump.settings;
    let Some(cluster) = &loaded.cluster else {
        return of_dump(given.as_ref(), calico);
    };
    let reader = Reader {
        cluster,
        given,
        calico,
        now: loaded.clock().now(),
    };
    cluster.wait(async {
        if let Some(found) = &loaded.installed {
            return reader.operator(found).await;
        }
        match timeout(SEARCH_LIMIT, find_operators(cluster)).await {
            Ok(found) => reader.operator(&found).await,
            Err(_) => OperatorPresence::Unknown(format!(
                "the search for the operator got {}",
                silence(SEARCH_LIMIT)
            )),
        }
    })
}

fn of_dump(
    given: Option<&ConfiguredValues>,
    calico: Option<ControllerSettings>,
) -> OperatorPresence {
    match given.map(|values| values.state(calico)) {
        None => OperatorPresence::Unknown("dumps do not include the operator".into()),
        Some(Err(why)) => OperatorPresence::Unknown(why.to_string()),
        Some(Ok(state)) => OperatorPresence::Present(OperatorState {
            health: Health::Unverified("a dump does not show whether it is running".into()),
            ..state
        }),
    }
}

/// Reads the state of the operator of a cluster.
struct Reader<'a> {
    cluster: &'a ClusterClient,
    /// The values of `--config`.
    given: Option<ConfiguredValues>,
    calico: Option<ControllerSettings>,
    /// The time of the API server.
    now: Time,
}

impl Reader<'_> {
    async fn operator(&self, found: &InstalledOperators) -> OperatorPresence {
        let mut by_namespace = BTreeMap::new();
        for installation in &found.installations {
            let operator = self.installed(installation).await;
            let known = by_namespace.get(&installation.namespace);
            if known.is_none_or(|known| influence(known) <= influence(&operator)) {
                by_namespace.insert(installation.namespace.clone(), operator);
            }
        }
        if by_namespace.len() > 1 {
            return OperatorPresence::Several(by_namespace);
        }
        if let Some((_, operator)) = by_namespace.pop_first() {
            return operator;
        }
        if let Some(operator) = self.outside().await {
            return operator;
        }
        match &found.failed_search {
            Some(why) => OperatorPresence::Unknown(why.clone()),
            None if found.configs.may_be_stopped => OperatorPresence::Unknown(
                "no operator pod was found, and you are not allowed to list Deployments".into(),
            ),
            None => OperatorPresence::Absent,
        }
    }

    async fn installed(&self, installation: &Installation) -> OperatorPresence {
        let values = match (&installation.unread_file, &self.given) {
            (None, _) => &installation.values,
            (Some(_), Some(given)) => given,
            (Some(why), None) => {
                return OperatorPresence::Unknown(format!(
                    "the operator's configuration cannot be read ({why})"
                ));
            }
        };
        let mut state = match values.state(self.calico) {
            Ok(state) => state,
            Err(why) => return OperatorPresence::Unknown(why.to_string()),
        };
        let election = if values.elects() {
            let name = values.lease(&installation.namespace);
            match promptly(Lease::read(&self.cluster.store, &name)).await {
                Ok(lease) => Election::Read(lease),
                Err(e) => Election::Unread(e.to_string()),
            }
        } else {
            Election::Off
        };
        let leader = election.leader(&installation.pods);
        state.namespace.clone_from(&installation.namespace);
        state.deployment.clone_from(&installation.deployment);
        state.is_scaled_down = installation.is_scaled_down;
        state.health = health(installation, &election, self.now);
        let pods = &installation.pods;
        if !pods.iter().any(|pod| pod.is_running) {
            state.unstarted_pods = pods.iter().map(|pod| pod.name.clone()).collect();
        }
        if let Election::Read(Some(lease)) = &election {
            add_history(&mut state, lease, self.now);
        }
        // A leader that is being stopped still answers.
        if installation.is_scaled_down {
            if matches!(state.health, Health::Adrift { .. }) {
                state.conditions_unread = Some(SCALED_DOWN.into());
            }
            return OperatorPresence::Present(state);
        }
        let port = values.admin_port();
        match self.status(&installation.namespace, leader, port).await {
            Ok(status) => {
                add_status(&mut state, &status);
                state.idle_leader = leader.and_then(|pod| idle_leader(&pod.name, port, &status));
                if let Some(leader) = leader
                    && self.calico.is_some_and(|settings| settings.other_collector)
                {
                    let namespace = &installation.namespace;
                    state.leak_ages =
                        leak_ages::read(self.cluster, namespace, &leader.name, port).await;
                }
            }
            Err(why) => state.conditions_unread = Some(why),
        }
        OperatorPresence::Present(state)
    }

    /// Reads the status of the leader from its admin port.
    async fn status(
        &self,
        namespace: &str,
        leader: Option<&InstalledPod>,
        port: u16,
    ) -> Result<Reported, String> {
        let leader = leader.ok_or("the leader's pod is unknown")?;
        let status = ask(self.cluster, namespace, &leader.name, port, "/status").await?;
        let status = Reported::decode(&status)?;
        if status.leader {
            Ok(status)
        } else {
            Err("the leader has just changed".into())
        }
    }

    /// Looks for an operator that runs outside of the cluster, which only its Lease shows.
    async fn outside(&self) -> Option<OperatorPresence> {
        let name = self.given.clone().unwrap_or_default().lease("");
        let leases = promptly(Lease::list(&self.cluster.store, &name)).await;
        let is_held = |lease: &Lease| lease.holder.is_some() && lease.is_fresh(self.now);
        let mut held = leases.ok()?.into_iter().filter(is_held);
        let lease = held.next()?;
        let Some(given) = &self.given else {
            let is_only_lease = held.next().is_none();
            if is_only_lease && expires_unrenewed(self.cluster, &lease, self.now).await {
                return None;
            }
            return Some(OperatorPresence::Unknown(format!(
                "an operator holds the Lease {} but has no pod. Specify its configuration with \
                 --config",
                lease.name
            )));
        };
        Some(match given.state(self.calico) {
            Ok(mut state) => {
                add_history(&mut state, &lease, self.now);
                state.conditions_unread = Some("it runs outside the cluster".into());
                OperatorPresence::Present(state)
            }
            Err(why) => OperatorPresence::Unknown(why.to_string()),
        })
    }
}

/// Reads a path of the admin port of a pod.
async fn ask(
    cluster: &ClusterClient,
    namespace: &str,
    pod: &str,
    port: u16,
    path: &str,
) -> Result<Value, String> {
    let pod = OperatorPod {
        namespace: namespace.into(),
        name: pod.into(),
        phase: String::new(),
        images: Vec::new(),
    };
    let read = read_admin_port(cluster.store.connection(), &pod, port, path);
    let answer = timeout(READ_LIMIT, read).await;
    answer.unwrap_or_else(|_| Err(silence(READ_LIMIT)))
}

fn silence(limit: Duration) -> String {
    format!("no response within {} s", limit.as_secs())
}

async fn promptly<T>(read: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    let ended = timeout(READ_LIMIT, read).await;
    ended.unwrap_or_else(|_| Err(StoreError::Unavailable(silence(READ_LIMIT))))
}

/// Ranks several operators of one namespace: that which may release addresses counts.
fn influence(operator: &OperatorPresence) -> u8 {
    match operator.state() {
        Some(state) if state.writes() => 3,
        None => 2,
        Some(state) if state.health == Health::Working => 1,
        Some(_) => 0,
    }
}

/// What is known of leader election.
enum Election {
    /// Every replica acts.
    Off,
    /// The Lease cannot be read, for this reason.
    Unread(String),
    /// The Lease, if it exists.
    Read(Option<Lease>),
}

impl Election {
    /// Returns the running pod that leads, as far as can be told.
    fn leader<'a>(&self, pods: &'a [InstalledPod]) -> Option<&'a InstalledPod> {
        let mut running = pods.iter().filter(|pod| pod.is_running);
        match self {
            Self::Off | Self::Unread(_) => running.next(),
            Self::Read(lease) => {
                let holder = lease.as_ref()?.holder.as_ref()?;
                running.find(|pod| pod.name == *holder)
            }
        }
    }
}

const SCALED_DOWN: &str = "its Deployment is scaled to 0";
const SILENT_NODE: &str = "its node is not ready";

/// Judges an operator by its Lease and its pods. A Lease that is renewed counts for more: what
/// Kubernetes says of a pod depends on a kubelet.
fn health(installation: &Installation, election: &Election, now: Time) -> Health {
    let stopped = |why: &str| Health::Stopped(why.into());
    let lease = match election {
        Election::Read(Some(lease)) if lease.is_fresh(now) => Some(lease),
        _ => None,
    };
    if let Some(holder) = lease.and_then(|lease| lease.holder.as_ref()) {
        return health_of_holder(installation, holder);
    }
    let running = Vec::from_iter(installation.pods.iter().filter(|pod| pod.is_running));
    if !matches!(election, Election::Read(_)) {
        for pod in &running {
            if let Some(although) = sign_of_a_stop(installation, Some(pod)) {
                let name = &pod.name;
                return Health::Unverified(format!(
                    "{name} may still be running, although {although}"
                ));
            }
        }
    }
    if installation.is_scaled_down {
        return stopped(SCALED_DOWN);
    }
    if running.is_empty() {
        return stopped("none of its pods is running");
    }
    if running.iter().all(|pod| pod.is_unready) {
        return stopped("none of its pods is ready");
    }
    match election {
        Election::Off => Health::Working,
        Election::Unread(why) => Health::Unverified(format!("its Lease cannot be read ({why})")),
        Election::Read(_) if lease.is_none() => stopped("no replica is the leader"),
        // A Lease that was just given up is about to be taken by a pod that is ready.
        Election::Read(_) => Health::Working,
    }
}

/// Judges an operator whose Lease a replica renews.
fn health_of_holder(installation: &Installation, holder: &str) -> Health {
    let mut pods = installation.pods.iter();
    let pod = pods.find(|pod| pod.is_running && pod.name == holder);
    if let Some(although) = sign_of_a_stop(installation, pod) {
        let pod = holder.into();
        return Health::Adrift { pod, although };
    }
    if pod.is_some_and(|pod| pod.is_unready) {
        // The replica itself has told its kubelet so.
        return Health::Stopped(format!("its leader {holder} is not ready"));
    }
    Health::Working
}

/// Returns what suggests that a replica has stopped, but does not prove it.
fn sign_of_a_stop(installation: &Installation, pod: Option<&InstalledPod>) -> Option<&'static str> {
    if installation.is_scaled_down {
        Some(SCALED_DOWN)
    } else if pod.is_some_and(InstalledPod::is_on_silent_node) {
        Some(SILENT_NODE)
    } else {
        None
    }
}

/// Adds the releases that the circuit breaker has counted.
fn add_history(state: &mut OperatorState, lease: &Lease, now: Time) {
    let breaker = &mut state.breaker;
    let start = now.checked_sub_signed(breaker.limit.window);
    breaker.released = start.map_or(0, |start| lease.released_since(start));
    breaker.allow = breaker.allow.map(|allow| lease.rest_of(allow));
}

/// Adds what the leader reports at `/status`, in any version. A change of the configuration takes
/// minutes to reach it.
fn add_status(state: &mut OperatorState, status: &Reported) {
    if !status.mode.is_empty() {
        state.enforces = status.mode == "enforce";
        state.paused = status.paused;
    }
    state.conditions = Vec::from_iter(status.bad_conditions().map(|condition| Condition {
        name: condition.name.clone(),
        is_true: condition.status == "True",
        message: condition.message.clone(),
    }));
    state.health = Health::of_leader(status.unready.as_deref(), &state.conditions);
    state.breaker.engaged = status.engaged();
    state.breaker.released = state.breaker.released.max(status.released());
}

#[cfg(test)]
mod tests;
