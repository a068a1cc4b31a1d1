//! Pods that wait for an address, grouped by their cause.
//!
//! The cause is found by assigning an address to each pod in a copy of the IPAM objects, by the same
//! rules as in a cluster, and by comparing the result with the events of the pod.
//!
//! `attempts` makes the assignments, and `cause` has the causes other than a lack of room. `wording`
//! and `steps` turn such a cause into sentences and steps, and `reason` words a lack of room.
//!
//! Unless the IPAM objects explain its wait, a pod is a problem only if its own Events show a failing
//! network step: an error of a plugin (`Pod::is_failing`), or retries without progress (`stall`).
//! The kubelet records each failure of a plugin, whereas a wait for a volume can be silent.

mod attempts;
mod cause;
mod fixed;
mod reason;
pub(crate) mod stall;
mod steps;
mod wording;

use std::collections::{BTreeMap, BTreeSet};

use ipam::audit::{AnyFindingKind, FindingKind, OtherIpam};
use ipam_accounting::Inventory;
use ipam_accounting::facts::NodeId;
use ipam_accounting::plural::quantity;
use ipam_dump::Dump;
use ipam_objects::requests::PodRequest;

use self::attempts::{Attempts, Tried};
use self::cause::{Cause, PerPod};
use self::steps::Advisor;
use crate::need::Need;
use crate::pending::{Pod, pods_of, stuck_by_cache, waiting_pods};
use crate::placement::Host;
use crate::room::{Key, Lack, Shortages};
use crate::{
    Affected, Area, Facts, Forecast, Gap, Lock, Problem, Requests, Severity, Step, message,
};

/// A pod that waits for an address.
#[derive(Clone, Debug)]
pub struct WaitingPod {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its node.
    pub node: String,
    /// Whether it has waited for longer than a start takes, or an event reports a failure.
    pub is_stuck: bool,
    /// Whether IPAM has no address for it, or refuses its request.
    pub is_shortage: bool,
    /// Whether IPAM has addresses for it, and nothing that was read contradicts that.
    pub has_room: bool,
    /// Whether failed attempts to start it have left addresses behind.
    pub has_left_addresses: bool,
    /// Why it waits.
    pub reason: String,
    /// The message of the last failure of its sandbox.
    pub event: Option<String>,
    /// Index of its group in [`Waiting::groups`].
    pub group: usize,
    /// Steps that name this pod; `None` if those of its group apply.
    steps: Option<Vec<Step>>,
}

impl WaitingPod {
    /// Returns a pod for which the steps of its group apply.
    fn new(facts: &Facts<'_>, pod: &Pod<'_>, reason: String, group: usize) -> Self {
        Self {
            namespace: pod.namespace.into(),
            name: pod.name.into(),
            node: facts.cache.node_text(pod.node).into(),
            is_stuck: pod.is_stuck(),
            is_shortage: false,
            has_room: false,
            has_left_addresses: facts.cache.start_attempts(pod.id) > 1,
            reason,
            event: pod.event.map(|event| event.message.clone()),
            group,
            steps: None,
        }
    }

    /// Quotes the error of the first of these pods that has an Event.
    pub fn sample_event(pods: &[&Self]) -> Option<String> {
        pods.iter().find_map(|pod| {
            let error = message::of_plugin(pod.event.as_deref()?);
            Some(message::as_evidence(
                error,
                &pod.namespace,
                &pod.name,
                pods.len(),
            ))
        })
    }
}

/// The pods that wait for one cause.
#[derive(Clone, Debug)]
pub struct Group {
    /// The cause, in words that fit each of them.
    pub summary: String,
    /// What else bears on it.
    pub notes: Vec<String>,
    problem: Problem,
}

/// The pods that wait for an address.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    /// The pods, sorted by namespace and name.
    pub pods: Vec<WaitingPod>,
    /// Their causes. A lock and a lack of room have a group even if no pod waits.
    pub groups: Vec<Group>,
    /// Number of further stuck pods, whose requests are unknown.
    pub(crate) unexplained: usize,
}

impl Waiting {
    /// Returns whether `select` accepts a waiting pod. It is called with the name of a pod, as
    /// `namespace/name`, its node, and its request if that is valid.
    pub fn has_pods(
        cache: &Inventory,
        dump: &Dump,
        select: impl Fn(&str, &str, Option<&PodRequest>) -> bool,
    ) -> bool {
        pods_of(cache, dump).any(|pod| pod.is_selected(cache, &select))
    }

    /// Finds the waiting pods that `select` accepts, each with its cause.
    pub fn find(
        facts: &Facts<'_>,
        select: impl Fn(&str, &str, Option<&PodRequest>) -> bool,
    ) -> Self {
        let (Some(requests), Some(mut shortages)) = (facts.requests, Shortages::survey(facts))
        else {
            return Self::default();
        };
        let mut pods = waiting_pods(facts, requests);
        pods.retain(|pod| pod.is_selected(facts.cache, &select));
        let forecast = facts.forecast();
        let explained = try_all(facts, &forecast, requests, &mut shortages, &pods);
        let mut waiting = Self::group(facts, &forecast, &shortages, &pods, explained);
        waiting.protect_first(facts);
        waiting
    }

    /// Begins the steps for refused pods with the protection of the addresses in use, which these
    /// pods could otherwise get. A diagnosis lists that protection as an earlier problem instead.
    fn protect_first(&mut self, facts: &Facts<'_>) {
        let refused = self.pods.iter().filter(|pod| pod.is_shortage);
        let groups: BTreeSet<usize> = refused.map(|pod| pod.group).collect();
        // The steps that lift a lock have their own protection.
        if groups.is_empty() || facts.lock.cause().is_some() {
            return;
        }
        let protection = crate::unprotected::protection(facts);
        let prepend = |steps: &mut Vec<Step>| {
            let is_repeated = |step: &Step| {
                step.command.is_some() && protection.iter().any(|p| p.command == step.command)
            };
            steps.retain(|step| !is_repeated(step));
            *steps = [protection.as_slice(), steps.as_slice()].concat();
        };
        for (at, group) in self.groups.iter_mut().enumerate() {
            if groups.contains(&at) {
                prepend(&mut group.problem.steps);
            }
        }
        for pod in self.pods.iter_mut().filter(|pod| pod.is_shortage) {
            if let Some(steps) = &mut pod.steps {
                prepend(steps);
            }
        }
    }

    /// Adds the waiting pods that lack room to the shortages.
    pub(crate) fn add_to(
        facts: &Facts<'_>,
        forecast: &Forecast<'_>,
        shortages: &mut Shortages<'_>,
    ) {
        if let Some(requests) = facts.requests {
            let pods = waiting_pods(facts, requests);
            try_all(facts, forecast, requests, shortages, &pods);
        }
    }

    /// Finds all waiting pods, and adds those that lack room to the shortages.
    pub(crate) fn all(
        facts: &Facts<'_>,
        forecast: &Forecast<'_>,
        shortages: &mut Shortages<'_>,
    ) -> Self {
        if let Some(requests) = facts.requests {
            let pods = waiting_pods(facts, requests);
            let explained = try_all(facts, forecast, requests, shortages, &pods);
            return Self::group(facts, forecast, shortages, &pods, explained);
        }
        let mut pods = stuck_by_cache(facts);
        let all = pods.len();
        let mut explained = Vec::new();
        pods.retain(|pod| {
            let key = match facts.lock {
                Lock::Locked { .. } => Some(GroupKey::Lock),
                _ => shortages
                    .add_pod_on(pod.node, facts.cache.pod_text(pod.id))
                    .map(GroupKey::Room),
            };
            let has_cause = key.is_some();
            explained.extend(key.map(|key| Explanation::shared(key, String::new())));
            has_cause
        });
        Self {
            unexplained: all - pods.len(),
            ..Self::group(facts, forecast, shortages, &pods, explained)
        }
    }

    /// Says if there are pods whose cause is unknown.
    pub(crate) fn gap(&self, facts: &Facts<'_>) -> Option<Gap> {
        if self.unexplained > 0 {
            let pods = quantity(self.unexplained, "pod has", "pods have");
            let why = format!("{pods} no address. Run `ipamctl doctor` to find out why");
            return Some(Gap::new(Area::Pods, why));
        }
        // Only an Event shows that a plugin has refused a pod for which the trial finds no obstacle.
        let lacks_events = facts.requests.is_some_and(|r| r.events.is_none());
        let stuck = self
            .pods
            .iter()
            .filter(|pod| pod.is_stuck && !pod.is_shortage)
            .count();
        let why = format!("{stuck} stuck, and the cause is unknown because no Events were read");
        (lacks_events && stuck > 0).then(|| Gap::new(Area::Pods, why))
    }

    /// Returns what to do for a pod.
    pub fn steps<'a>(&'a self, pod: &'a WaitingPod) -> &'a [Step] {
        let of_group = || self.groups.get(pod.group).map(|g| &g.problem.steps[..]);
        pod.steps.as_deref().or_else(of_group).unwrap_or_default()
    }

    /// Groups pods by their explanations.
    fn group(
        facts: &Facts<'_>,
        forecast: &Forecast<'_>,
        shortages: &Shortages<'_>,
        pods: &[Pod<'_>],
        explained: Vec<Explanation>,
    ) -> Self {
        let mut waiting = Self::default();
        let mut indices = BTreeMap::new();
        if let Some(problem) = crate::unlocking::problem(facts) {
            indices.insert(GroupKey::Lock, waiting.add(problem.cause.clone(), problem));
        }
        for (key, problem) in shortages.problems(forecast) {
            let summary = shortages.all[key].summary(facts, key);
            indices.insert(GroupKey::Room(key.clone()), waiting.add(summary, problem));
        }
        let advisor = Advisor::new(facts, forecast);
        for (pod, explanation) in pods.iter().zip(explained) {
            let waiting_pod = match explanation {
                // A shortage with a waiting pod always has a problem, and so a group.
                Explanation::Shared {
                    key,
                    reason,
                    is_shortage,
                } => WaitingPod {
                    is_shortage,
                    ..WaitingPod::new(facts, pod, reason, indices[&key])
                },
                Explanation::Own(cause) => waiting.join_group(&mut indices, &advisor, pod, cause),
            };
            waiting.pods.push(waiting_pod);
        }
        let mut members = vec![Vec::new(); waiting.groups.len()];
        for pod in &waiting.pods {
            members[pod.group].push(pod);
        }
        for (key, index) in indices {
            waiting.groups[index].count(&key, &members[index]);
        }
        waiting
    }

    /// Returns a pod that has a cause of its own. The first pod with a cause creates its group.
    fn join_group(
        &mut self,
        indices: &mut BTreeMap<GroupKey, usize>,
        advisor: &Advisor<'_>,
        pod: &Pod<'_>,
        cause: Cause,
    ) -> WaitingPod {
        let facts = advisor.facts;
        let assessment = cause.assess(facts, pod);
        let wording = cause.wording(facts, pod);
        let steps = cause.steps(advisor, pod);
        let kind = cause.kind();
        let key = GroupKey::Other {
            cause,
            needs_person: assessment.needs_person,
            is_stuck: pod.is_stuck(),
        };
        let group = *indices.entry(key).or_insert_with(|| {
            let problem = Problem {
                needs_person: assessment.needs_person,
                evidence: wording.evidence,
                steps: steps.clone(),
                ..Problem::new(kind, Area::Pods, Severity::Outage, &wording.summary)
            };
            self.add(wording.summary, problem)
        });
        WaitingPod {
            is_shortage: assessment.is_shortage,
            has_room: assessment.has_room,
            steps: Some(steps),
            ..WaitingPod::new(facts, pod, wording.reason, group)
        }
    }

    /// Adds a group, and returns its index.
    fn add(&mut self, summary: String, mut problem: Problem) -> usize {
        let index = self.groups.len();
        problem.group = Some(index);
        self.groups.push(Group {
            summary,
            notes: problem.evidence.clone(),
            problem,
        });
        index
    }

    /// Returns the problems. Pods that have only just begun to wait are none, unless they lack room.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let stuck = self.pods.iter().filter(|pod| pod.is_stuck);
        let with_stuck_pods: BTreeSet<_> = stuck.map(|pod| pod.group).collect();
        let groups = self.groups.iter().enumerate();
        groups
            .filter(|(at, group)| group.problem.area != Area::Pods || with_stuck_pods.contains(at))
            .map(|(_, group)| group.problem.clone())
            .collect()
    }
}

impl Group {
    /// Names the pods in the problem. A shortage has counted its own.
    fn count(&mut self, key: &GroupKey, pods: &[&WaitingPod]) {
        if pods.is_empty() || matches!(key, GroupKey::Room(_)) {
            return;
        }
        let problem = &mut self.problem;
        let subject = if pods
            .iter()
            .any(|pod| pod.is_shortage || pod.event.is_some())
        {
            quantity(pods.len(), "pod cannot start", "pods cannot start")
        } else {
            quantity(pods.len(), "pod is not starting", "pods are not starting")
        };
        problem.set_cause(subject, &self.summary);
        let names = pods
            .iter()
            .map(|pod| format!("{}/{}", pod.namespace, pod.name));
        problem.affected = Affected::of(names);
        // The steps of the problem name its first pod.
        if pods
            .iter()
            .any(|p| p.is_shortage && p.steps != pods[0].steps)
        {
            let others = quantity(pods.len() - 1, "more pod", "more pods");
            let text = format!(
                "repeat these steps for {others}. The `stuck` command lists all waiting pods"
            );
            problem.steps.push(Step::say(text));
        }
        if *key == GroupKey::Lock {
            problem.also.push(Area::Pods);
        } else if let Some(event) = WaitingPod::sample_event(pods) {
            problem.evidence.insert(0, event);
        }
    }
}

/// What tells groups apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum GroupKey {
    Lock,
    Room(Key),
    Other {
        cause: Cause,
        needs_person: bool,
        is_stuck: bool,
    },
}

/// Why a pod waits.
enum Explanation {
    /// The pod meets a lock or a shortage, whose group exists and has the steps.
    Shared {
        key: GroupKey,
        reason: String,
        is_shortage: bool,
    },
    Own(Cause),
}

impl Explanation {
    fn shared(key: GroupKey, reason: String) -> Self {
        Self::Shared {
            key,
            reason,
            is_shortage: true,
        }
    }
}

/// Explains each pod, and adds those that lack room to the shortages.
fn try_all(
    facts: &Facts<'_>,
    forecast: &Forecast<'_>,
    requests: Requests<'_>,
    shortages: &mut Shortages<'_>,
    pods: &[Pod<'_>],
) -> Vec<Explanation> {
    let (Some(capacity), [_, ..]) = (facts.capacity, pods) else {
        return Vec::new();
    };
    let without_tunnel = nodes_without_tunnel(facts);
    let mut attempts = Attempts::new(facts, forecast, requests, capacity);
    let lock = facts.lock.cause();
    let mut explained = Vec::new();
    let mut served = Vec::new();
    let mut refused = BTreeSet::new();
    for (at, pod) in pods.iter().enumerate() {
        let other = facts.scope.of_node(pod.node);
        if let Some(lock) = &lock
            && matches!(other, None | Some(OtherIpam::HostLocal))
        {
            explained.push(Explanation::shared(GroupKey::Lock, lock.clone()));
            continue;
        }
        explained.push(match attempts.run(pod) {
            Tried::Other(cause) => Explanation::Own(cause.or_stall(facts, pod)),
            Tried::Served(_) if without_tunnel.contains(facts.cache.node_text(pod.node)) => {
                Explanation::Own(Cause::NodeNotSetUp {
                    lacks_tunnel: PerPod(true),
                })
            }
            Tried::Served(needs) => {
                served.push((at, needs));
                let cause = Cause::despite_room(facts, requests, pod);
                Explanation::Own(cause.or_stall(facts, pod))
            }
            Tried::Short {
                needs,
                at,
                shortage,
            } => {
                let name = facts.cache.pod_text(pod.id);
                let key = shortages.add_pod(pod.node, &needs, at, name, pod.is_stuck());
                let host = Host::of(facts.cache, pod.node);
                let reason = reason::of_shortage(
                    facts,
                    &mut attempts,
                    &host,
                    &needs[at],
                    &key,
                    shortage.as_ref(),
                );
                refused.insert(Competitors::new(key.clone(), pod.node));
                Explanation::shared(GroupKey::Room(key), reason)
            }
        });
    }
    if refused.is_empty() {
        return explained;
    }
    // The order of the trial decides which pods get the last addresses, so all have one problem.
    for (at, needs) in served {
        let pod = &pods[at];
        let competes = |need: &Need| {
            refused.contains(&Competitors::new(shortages.key(pod.node, need), pod.node))
        };
        if let Some(lacking) = needs.iter().position(competes) {
            let name = facts.cache.pod_text(pod.id);
            let key = shortages.add_pod(pod.node, &needs, lacking, name, pod.is_stuck());
            let reason = "IPAM has free addresses for the pod, but not enough for all waiting pods";
            explained[at] = Explanation::Shared {
                key: GroupKey::Room(key),
                reason: reason.into(),
                is_shortage: false,
            };
        }
    }
    explained
}

/// Pods that compete for the same addresses.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Competitors {
    key: Key,
    /// Their node, unless all nodes can use all addresses.
    node: Option<NodeId>,
}

impl Competitors {
    fn new(key: Key, node: NodeId) -> Self {
        let node = (key.lack != Lack::Full).then_some(node);
        Self { key, node }
    }
}

/// Returns the nodes on which calico-node has not set up a tunnel.
fn nodes_without_tunnel<'a>(facts: &Facts<'a>) -> BTreeSet<&'a str> {
    let kinds = [
        AnyFindingKind::TunnelMissing,
        AnyFindingKind::Basic(FindingKind::TunnelWithoutRoom),
    ];
    let findings = facts
        .findings
        .unwrap_or_default()
        .iter()
        .filter(|finding| kinds.contains(&finding.kind));
    findings
        .map(|finding| finding.object.name.as_str())
        .collect()
}
