//! The suggested steps for each [`Cause`].

use std::cell::OnceCell;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam_accounting::Time;
use ipam_accounting::facts::PodId;
use ipam_objects::requests::ADDRESSES;
use ipam_objects::text::to_rfc3339;

use super::Pod;
use super::cause::{Cause, FixedObstacle, PerPod};
use crate::calico_node::DaemonSet;
use crate::leaks::unready;
use crate::machines::VmPod;
use crate::restarts::{Restart, Restarts};
use crate::trial::{Change, Trial};
use crate::{Command, Facts, Fate, Forecast, Step, changes, runbooks};

/// Age of an allocation from which the rule `pod-recreated` applies, with a minute to spare.
const RECREATED_AFTER: TimeDelta = TimeDelta::minutes(11);

/// What the steps for all waiting pods are made from.
pub(super) struct Advisor<'a> {
    pub facts: &'a Facts<'a>,
    forecast: &'a Forecast<'a>,
    /// Made when it is first needed, because that copies the IPAM objects.
    restarts: OnceCell<Option<Restarts<'a>>>,
}

impl<'a> Advisor<'a> {
    pub(super) fn new(facts: &'a Facts<'a>, forecast: &'a Forecast<'a>) -> Self {
        Self {
            facts,
            forecast,
            restarts: OnceCell::new(),
        }
    }

    /// Returns the steps that take an address from a pod that did not request it.
    fn replace_holder(&self, holder: PodId, ip: IpAddr) -> Vec<Step> {
        let mut steps = Vec::new();
        if !self.facts.is_reserved(ip.into()) {
            let text = format!(
                "reserve {ip} with an IPReservation, so that only a pod that requests the address \
                 can get it"
            );
            steps.push(Step::see(text, runbooks::RESERVE));
        }
        let text = format!(
            "replace pod {}, so that it gets another address",
            self.facts.cache.pod_text(holder)
        );
        let restart = Restart {
            pods: vec![holder],
            manual_step: Some(Step::see(text, runbooks::FIXED_ADDRESS)),
            ..Restart::default()
        };
        match self.restarts.get_or_init(|| Restarts::new(self.facts)) {
            Some(restarts) => steps.extend(restarts.steps(restart)),
            None => steps.push(Step::ask_doctor(
                "find out whether the pod that has the address can be replaced",
            )),
        }
        steps
    }
}

impl Cause {
    /// Returns what to do for a pod that has this cause.
    pub(super) fn steps(&self, advisor: &Advisor<'_>, pod: &Pod<'_>) -> Vec<Step> {
        let facts = advisor.facts;
        let node = facts.cache.node_text(pod.node);
        match self {
            Self::InvalidAnnotation {
                of_namespace: true, ..
            } => {
                let command = changes::edit().words("namespace").value(pod.namespace);
                vec![Step::run("correct the namespace's annotation", command)]
            }
            Self::InvalidAnnotation { .. } => {
                vec![edit_pod(pod, "correct the pod's annotation")]
            }
            Self::RejectedAnnotation { .. } => {
                vec![edit_pod(pod, "remove the annotation from the pod")]
            }
            Self::NodeMissing(_) => vec![
                end_pod(
                    pod,
                    "delete the pod so that a replacement can be scheduled on another node",
                )
                .after_checking(format!("the machine behind node {node} no longer exists")),
            ],
            Self::NodeNotReady => vec![Step::run(
                "see why the node is not ready",
                Command::kubectl("describe node").value(node),
            )],
            Self::BeforeFirstPool => vec![read_log_of_calico_node(facts)],
            Self::OtherIpam {
                refusal: Some(_), ..
            } => vec![
                read_events(pod),
                Step::see(
                    "if the Events report a Calico IPAM error, follow the runbook",
                    runbooks::NO_ADDRESS,
                ),
            ],
            Self::HoldsAddress {
                refusal: Some(_), ..
            } => vec![
                read_events(pod),
                Step::run(
                    "see how to get a free address for a new sandbox",
                    Command::ipamctl("room -n").value(pod.namespace),
                ),
            ],
            Self::MachineWithoutPool { disabled_pool, .. } => {
                reopen_pool_of_machine(facts, disabled_pool.as_deref())
            }
            Self::MachineHandleLeft { .. } => delete_handle_of_machine(facts),
            Self::FixedAddress { ip, obstacle } => obstacle.steps(advisor, pod, *ip),
            Self::OldSandbox(ip) => release_old_sandbox(facts, pod, *ip),
            Self::SandboxesLeft { is_deadlocked, .. } => {
                let mut steps = vec![describe(
                    pod,
                    "check the pod's Events to find out why its sandbox fails",
                )];
                if *is_deadlocked {
                    steps.extend(release_all_sandboxes(facts, pod));
                } else {
                    steps.push(explain(
                        "see which addresses can be released",
                        format!("pod/{}/{}", pod.namespace, pod.name),
                    ));
                }
                steps
            }
            Self::Stalled { .. } => vec![
                read_events(pod),
                Step::see(
                    format!("look for CNI plugin errors in the kubelet log on node {node}"),
                    runbooks::NO_ADDRESS,
                ),
            ],
            Self::ReadsLockedGroup => vec![Step::run(
                format!(
                    "check whether Calico's migration to native v3 CRDs requires action from you \
                     (see {})",
                    runbooks::MIGRATION
                ),
                Command::kubectl("get datastoremigrations"),
            )],
            Self::OtherNetwork { pools: Some(_), .. } => vec![Step::run(
                "check how full the network's pools are, and how many addresses are leaked",
                Command::ipamctl("show"),
            )],
            Self::EarlierIpamError | Self::NoFailureReported | Self::EventsUnread => {
                vec![describe(
                    pod,
                    "check the pod's Events. If you have just fixed a problem, first wait a few \
                     seconds for the kubelet to retry",
                )]
            }
            Self::NodeNotSetUp { .. }
            | Self::OtherIpam { refusal: None, .. }
            | Self::HoldsAddress { refusal: None, .. }
            | Self::HasAddressOfMachine
            | Self::OtherNetwork { pools: None, .. }
            | Self::UnknownError
            | Self::UnrelatedError
            | Self::Uncertain(_) => vec![read_events(pod)],
        }
    }
}

impl FixedObstacle {
    fn steps(&self, advisor: &Advisor<'_>, pod: &Pod<'_>, ip: IpAddr) -> Vec<Step> {
        let Advisor {
            facts, forecast, ..
        } = advisor;
        let correct = format!("correct the pod's {ADDRESSES} annotation");
        match self {
            Self::Taken => vec![edit_pod(
                pod,
                &format!("make sure that only one pod requests the address, or {correct}"),
            )],
            Self::Cooling(_) => vec![Step::say(
                "wait for the cooldown to end. The kubelet then starts the pod",
            )],
            Self::CoolingForGood => vec![Step::see("free the address", runbooks::COOLDOWN)],
            Self::OfMachine { .. } => vec![edit_pod(
                pod,
                &format!(
                    "{correct}, because a virtual machine keeps its address until it is deleted, \
                     even while it is stopped (to move the address, see {})",
                    runbooks::VMS
                ),
            )],
            Self::OutsidePools | Self::NotForWorkloads { .. } => vec![edit_pod(pod, &correct)],
            Self::HolderOnUnreadyNode { node, .. } => {
                let mut steps = unready::steps(&[facts.cache.node_text(*node)].into());
                steps.push(Step::ask_doctor(
                    "when the terminating pod is gone, check again, because its address may have \
                     leaked",
                ));
                steps
            }
            Self::HeldByChance { holder } => advisor.replace_holder(*holder, ip),
            Self::InUse { .. } => vec![edit_pod(
                pod,
                &format!(
                    "make sure that only one pod requests the address. If this pod replaces the \
                     current owner, stop that owner first (for a Deployment, use the Recreate \
                     strategy). Otherwise, {correct}"
                ),
            )],
            Self::ForeignBlock { .. } => vec![edit_pod(
                pod,
                &format!("run the pod on the node that owns the block, or {correct}"),
            )],
            Self::Refused(_) => vec![explain("see why the address cannot be assigned", ip)],
            Self::Leaked {
                leak: PerPod(leak), ..
            } => {
                let command = changes::release().value(ip);
                let release = forecast.release_of("release the address", &[leak], command);
                let cooldown = facts.config.map_or(0, |config| config.cooldown_seconds);
                if cooldown == 0 || release.command.is_none() {
                    return vec![release];
                }
                let effect = format!("lets the pod start after a cooldown of {cooldown} s");
                vec![release.with_effect(effect)]
            }
            Self::OnUnreadyNode {
                leak: PerPod(leak), ..
            } => forecast.steps_for(Fate::NodeNotReady, &[leak]),
            Self::Allocated { .. } => vec![explain("see whether the address can be released", ip)],
        }
    }
}

fn explain(text: &str, target: impl ToString) -> Step {
    Step::run(text, Command::ipamctl("explain").value(target))
}

/// Returns the step that shows the events of a pod.
fn describe(pod: &Pod<'_>, text: &str) -> Step {
    let command = Command::kubectl("describe pod -n")
        .value(pod.namespace)
        .value(pod.name);
    Step::run(text, command)
}

fn read_events(pod: &Pod<'_>) -> Step {
    describe(pod, "check the pod's Events")
}

/// Returns the step that changes an annotation of a pod. The plugin reads it for each attempt.
fn edit_pod(pod: &Pod<'_>, text: &str) -> Step {
    let command = changes::edit()
        .words("pod -n")
        .value(pod.namespace)
        .value(pod.name);
    let text = format!("{text}. Make the same change in the pod's template, if it has one");
    Step::run(text, command).with_data_link(pod.keeps_data)
}

/// Returns the step that ends a pod which does not run.
fn end_pod(pod: &Pod<'_>, text: &str) -> Step {
    if pod.facts.mirror {
        return Step::see("restart the static pod", runbooks::RESTART)
            .with_data_link(pod.keeps_data);
    }
    match VmPod::classify(pod.name, pod.controller) {
        Some(VmPod::Launcher) => Step::see(
            "stop the virtual machine that runs in the pod",
            runbooks::VMS,
        ),
        Some(VmPod::OfLauncher(_)) => Step::see(
            "stop the virtual machine to which the pod belongs",
            runbooks::VMS,
        ),
        None => Step::run(text, changes::delete_pod(pod.namespace, pod.name))
            .with_data_link(pod.keeps_data),
    }
}

fn read_log_of_calico_node(facts: &Facts<'_>) -> Step {
    let DaemonSet { namespace, object } = DaemonSet::new(facts);
    Step::run(
        "find out why calico-node is failing. calico-node usually creates the default pool when it \
         first starts",
        Command::kubectl("logs -n").value(namespace).value(object),
    )
}

fn delete_handle_of_machine(facts: &Facts<'_>) -> Vec<Step> {
    let stop = "first stop the virtual machine. Otherwise, Calico may give it one address for \
        each failed attempt";
    let repair = Step::run("delete the handle", changes::repair()).with_effect(
        "takes 15 minutes, because `repair` confirms the findings before changing anything",
    );
    vec![
        Step::see(stop, runbooks::VMS),
        facts.release_guard().apply(repair),
        Step::say("start the virtual machine again"),
    ]
}

fn reopen_pool_of_machine(facts: &Facts<'_>, disabled_pool: Option<&str>) -> Vec<Step> {
    match disabled_pool.zip(Trial::new(facts)) {
        Some((pool, mut trial)) => trial.advise(
            Change::Reopen(pool.into()),
            "lets the virtual machine start. New pods will also use the pool again",
        ),
        None => vec![Step::see(
            "restore the pool, or give the virtual machine a different address",
            runbooks::VMS,
        )],
    }
}

/// Returns the steps that free the fixed address of a pod from the pod's own last sandbox.
fn release_old_sandbox(facts: &Facts<'_>, pod: &Pod<'_>, ip: IpAddr) -> Vec<Step> {
    let mut delete = end_pod(pod, "delete the pod");
    if pod.is_first_start() && pod.failure().is_none() {
        delete = delete.after_checking("the pod's Events report a failed sandbox");
    }
    let allocated = facts
        .cache
        .allocations_at(ip)
        .find_map(|(_, _, slot)| slot.recorded());
    vec![
        delete.after_checking(recreation_condition(facts, allocated)),
        release_leaks(
            facts,
            pod,
            "release the address, which becomes a leak when the pod is deleted",
        ),
    ]
}

/// Returns the steps that free the addresses of all sandboxes of a pod.
fn release_all_sandboxes(facts: &Facts<'_>, pod: &Pod<'_>) -> [Step; 2] {
    let last_allocated = facts
        .cache
        .pod_allocations(pod.id)
        .iter()
        .filter_map(|at| facts.cache.slot(*at))
        .filter_map(|(_, slot)| slot.recorded())
        .max();
    let delete = "delete the pod, because its sandboxes keep the addresses that it needs. \
        A bare pod is not recreated automatically";
    [
        end_pod(pod, delete).after_checking(recreation_condition(facts, last_allocated)),
        release_leaks(
            facts,
            pod,
            "release the addresses, which become leaks when the pod is deleted",
        ),
    ]
}

/// Returns the condition for deleting a pod in order to free an address that was `allocated` then.
fn recreation_condition(facts: &Facts<'_>, allocated: Option<Time>) -> String {
    let name_is_free_at = allocated
        .and_then(|at| at.checked_add_signed(RECREATED_AFTER))
        .filter(|from| *from > facts.now);
    let is_recreated = "the pod will be recreated, either by a controller or by you";
    match name_is_free_at {
        Some(from) => format!(
            "{is_recreated}. The new pod must not reuse the name before {}, or the old allocation \
             will count as belonging to the new pod",
            to_rfc3339(from)
        ),
        None => is_recreated.into(),
    }
}

/// Returns the step that releases the leaks of a pod's namespace on its node.
fn release_leaks(facts: &Facts<'_>, pod: &Pod<'_>, text: &str) -> Step {
    let release = Forecast::release_all()
        .words("-n")
        .value(pod.namespace)
        .words("--node")
        .value(facts.cache.node_text(pod.node));
    facts.release_guard().apply(Step::run(text, release))
}
