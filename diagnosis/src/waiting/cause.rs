//! Causes for which a pod waits, other than a lack of room.

use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::audit::OtherIpam;
use ipam::pools::{Family, enabled, pool_for};
use ipam_accounting::launchers::LAUNCHER;
use ipam_objects::group::ApiGroup;
use ipam_objects::networks::networks_in_files;
use ipam_objects::requests::{ADDRESSES, InvalidAnnotation, NO_IPAM, PodRequest};
use ipam_objects::text::to_rfc3339;

use super::Pod;
use crate::calico_node::DaemonSet;
use crate::message::{LOCKED, is_ipam_error, lacks_calico_node, other_network};
use crate::trial::{Change, Trial};
use crate::{Command, Facts, Forecast, Step, changes, runbooks};

/// What a diagnosis cannot see, although it decides whether a pod gets an address.
const UNSEEN: &str = "the CNI configuration of the node cannot be seen from here, and may name \
                      other pools or IP families";

/// Kind of the problem of pods on a node that calico-node has not set up.
pub(crate) const WAITS_FOR_CALICO_NODE: &str = "waits-for-calico-node";

/// Age of an allocation from which the rule `pod-recreated` applies, with a minute to spare.
const RECREATED_AFTER: TimeDelta = TimeDelta::minutes(11);

/// Why a pod waits, and what can be done.
#[derive(Clone, Debug)]
pub(super) struct Cause {
    /// The kind of its problem.
    pub kind: &'static str,
    /// The cause in words that fit all pods that share it.
    pub summary: String,
    /// The cause in words about this pod.
    pub reason: String,
    /// Whether IPAM has addresses for the pod, and nothing that was read contradicts that.
    pub has_room: bool,
    /// Whether IPAM has no address for the pod, or refuses its request.
    pub is_shortage: bool,
    /// Whether IPAM or Calico is at fault, or may be.
    pub needs_person: bool,
    pub evidence: Vec<String>,
    pub steps: Vec<Step>,
}

/// Returns the step that shows the events of a pod.
fn describe(pod: &Pod<'_>, text: &str) -> Step {
    let command = Command::kubectl("describe pod -n").value(pod.namespace);
    Step::run(text, command.value(pod.name))
}

/// Returns the step that ends a pod which does not run.
fn end_pod(pod: &Pod<'_>, text: &str) -> Step {
    if pod.facts.mirror {
        Step::see("restart the static pod", runbooks::RESTART)
    } else if pod.name.starts_with(LAUNCHER) {
        Step::see("stop the virtual machine of the pod", runbooks::VMS)
    } else {
        Step::run(text, changes::delete_pod(pod.namespace, pod.name))
    }
}

impl Cause {
    /// Returns a cause for which IPAM refuses a pod.
    pub(super) fn refusal(kind: &'static str, reason: String, steps: Vec<Step>) -> Self {
        Self {
            kind,
            summary: reason.clone(),
            reason,
            has_room: false,
            is_shortage: true,
            needs_person: true,
            evidence: Vec::new(),
            steps,
        }
    }

    /// Returns a cause that lies outside of IPAM. It is harmless only if the sandbox does not fail.
    pub(super) fn elsewhere(kind: &'static str, pod: &Pod<'_>, reason: String) -> Self {
        Self {
            is_shortage: false,
            needs_person: pod.is_failing(),
            ..Self::refusal(
                kind,
                reason,
                vec![describe(pod, "read the events of the pod")],
            )
        }
    }

    /// Returns the cause for a pod about which too little is known.
    pub(super) fn unknown(pod: &Pod<'_>, reason: String) -> Self {
        Self {
            needs_person: true,
            ..Self::elsewhere("waits-unexplained", pod, reason)
        }
    }

    fn summed_up(mut self, summary: &str) -> Self {
        self.summary = summary.into();
        self
    }

    /// Adds the shortage, if any, that the pod meets under a condition.
    pub(super) fn with_shortage_if(mut self, condition: &str, refusal: Option<String>) -> Self {
        if let Some(refusal) = refusal {
            self.reason = format!("{}; {condition}: {refusal}", self.reason);
            self.summary = format!("{}; {condition}", self.summary);
            self.is_shortage = true;
            let text = "for the address, see what gives the node room";
            self.steps.push(Step::run(text, Command::ipamctl("doctor")));
        }
        self
    }

    pub(super) fn invalid(pod: &Pod<'_>, annotation: &InvalidAnnotation) -> Self {
        let step = if annotation.of_namespace {
            let command = changes::edit().words("namespace").value(pod.namespace);
            Step::run("correct the annotation", command)
        } else {
            edit_pod(pod, "correct the annotation of the pod")
        };
        let summary = format!("in namespace {}, {annotation}", pod.namespace);
        Self::refusal("invalid-annotation", annotation.to_string(), vec![step]).summed_up(&summary)
    }

    pub(super) fn missing_node(pod: &Pod<'_>, node: &str) -> Self {
        let text = "delete the pod, so that it is scheduled again";
        let step = end_pod(pod, text);
        let step = step.after_checking(format!("the machine of node {node} is gone"));
        Self::refusal(
            "node-missing",
            format!("node {node} does not exist"),
            vec![step],
        )
    }

    pub(super) fn without_calico_node(pod: &Pod<'_>) -> Self {
        let reason = "IPAM has free addresses, but calico-node has not set up the node";
        Self {
            kind: WAITS_FOR_CALICO_NODE,
            ..Self::unknown(pod, reason.into())
        }
    }

    /// Returns the cause for a pod of an installation that calico-node has not completed.
    pub(super) fn before_calico_node(facts: &Facts<'_>, pod: &Pod<'_>) -> Self {
        let reason = "calico-node has not started on the node, and there is no pool yet";
        let DaemonSet { namespace, object } = DaemonSet::of(facts);
        let text = "see why calico-node fails; its first start usually creates the pool";
        Self {
            kind: WAITS_FOR_CALICO_NODE,
            steps: vec![Step::run(
                text,
                Command::kubectl("logs -n").value(namespace).value(object),
            )],
            ..Self::unknown(pod, reason.into())
        }
    }

    /// Returns the cause for a pod that does not get its address from Calico's IPAM.
    pub(super) fn other_ipam(facts: &Facts<'_>, pod: &Pod<'_>, other: OtherIpam) -> Self {
        let is_certain = other == OtherIpam::VirtualNode || facts.scope.assigner().is_some();
        let gets = if is_certain { "gets" } else { "seems to get" };
        let source = format!(
            "the pod {gets} its address from {}, not from Calico's IPAM",
            other.name()
        );
        let key = match pod.request {
            Ok(PodRequest::Fixed(_)) => Some(ADDRESSES),
            Ok(PodRequest::Unallocated(_)) => Some(NO_IPAM),
            _ => None,
        };
        match key {
            Some(key) if other == OtherIpam::HostLocal => Self::refusal(
                "invalid-annotation",
                format!("{source}, so Calico's plugin rejects the annotation {key}"),
                vec![edit_pod(pod, "remove the annotation from the pod")],
            ),
            _ => Self::elsewhere("waits-for-other-plugin", pod, source),
        }
    }

    /// Returns the cause for a pod whose sandbox has its address.
    pub(super) fn holds_address(pod: &Pod<'_>, ip: IpAddr) -> Self {
        let reason =
            format!("IPAM has given the pod {ip}, so a later step of its start fails or hangs");
        Self::elsewhere("waits-with-address", pod, reason)
            .summed_up("IPAM has assigned the address, so a later step of the start fails or hangs")
    }

    /// Returns the cause for the pod of a virtual machine, which gets the addresses of that.
    pub(super) fn of_machine(facts: &Facts<'_>, pod: &Pod<'_>, ips: &[IpAddr]) -> Self {
        let is_closed =
            |ip: &&IpAddr| pool_for(**ip, &enabled(facts.pools, Family::of_ip(**ip))).is_none();
        let Some(ip) = ips.iter().find(is_closed) else {
            let reason =
                "the pod gets the address of its virtual machine, so it waits for something else";
            return Self::elsewhere("waits-with-address", pod, reason.into());
        };
        let mut disabled = facts
            .pools
            .iter()
            .filter(|row| row.value.disabled && !row.value.deleting);
        let pool = disabled.find(|row| row.value.cidr.as_ref().is_ok_and(|cidr| cidr.contains(ip)));
        let (place, steps) = match pool.zip(Trial::new(facts)) {
            Some((row, mut trial)) => (
                format!("the disabled pool {}", row.key),
                trial.advise(
                    Change::Reopen(row.key.clone()),
                    "lets the machine start; new pods use the pool again, too",
                ),
            ),
            None => (
                "no enabled pool".into(),
                vec![Step::see(
                    "restore the pool, or give the machine another address",
                    runbooks::VMS,
                )],
            ),
        };
        let reason = format!("its virtual machine keeps address {ip}, which is in {place}");
        Self::refusal("vm-without-pool", reason, steps)
            .summed_up(&format!("the address of a virtual machine is in {place}"))
    }

    /// Returns the cause for a pod whose plugin has met a lock, although v3 is open.
    fn reads_locked_group(pod: &Pod<'_>) -> Self {
        let reason = "the plugin has met a lock, so unless one was just lifted, the node still reads the locked crd.projectcalico.org/v1";
        let text = format!(
            "see whether Calico's migration waits for you ({})",
            runbooks::MIGRATION
        );
        Self {
            steps: vec![Step::run(text, Command::kubectl("get datastoremigrations"))],
            ..Self::elsewhere("reads-locked-group", pod, reason.into())
        }
    }

    /// Returns the cause for a pod that gets no address on another network than the tried one.
    fn of_other_network(facts: &Facts<'_>, pod: &Pod<'_>, network: &str) -> Self {
        let mut cause = Self::elsewhere(
            "other-network",
            pod,
            format!("the IPAM of network {network} has given no address"),
        );
        let mut configs = facts
            .requests
            .iter()
            .flat_map(|requests| &networks_in_files(&requests.dump.requests).configs);
        if let Some(pools) = configs
            .find(|config| config.name == network)
            .and_then(|config| config.pools.as_ref())
        {
            cause.reason += &format!(" from pool {}", pools.join(", "));
            cause.summary.clone_from(&cause.reason);
            cause.steps = vec![Step::run(
                "see how full that is, and how much is leaked",
                Command::ipamctl("show"),
            )];
        }
        cause
    }

    /// Returns the cause for a fixed address that cannot be used. `why` follows "which".
    pub(super) fn fixed_address(ip: IpAddr, why: &str, step: Step) -> Self {
        let reason = format!("the pod requests address {ip}, which {why}");
        Self::refusal("fixed-address", reason, vec![step])
    }

    /// Returns the cause for a pod whose fixed address is still allocated to its own last sandbox.
    /// That allocation counts as in use for as long as the pod exists.
    pub(super) fn own_sandbox(facts: &Facts<'_>, pod: &Pod<'_>, ip: IpAddr) -> Self {
        let node = facts.cache.node_text(pod.node);
        let mut first = "a controller or you will create the pod again".to_owned();
        if pod.is_first_start() && pod.failure().is_none() {
            first = format!("the events of the pod report a failed sandbox, and that {first}");
        }
        let mut slots = facts.cache.allocations_at(ip);
        let recorded = slots.find_map(|(_, _, slot)| slot.recorded());
        if let Some(from) = recorded.and_then(|at| at.checked_add_signed(RECREATED_AFTER))
            && from > facts.now
        {
            first += &format!(
                ", and not under the same name before {}: the address would count as its own",
                to_rfc3339(from)
            );
        }
        let delete = end_pod(pod, "delete the pod");
        let release = Forecast::release_all().words("-n").value(pod.namespace);
        let steps = vec![
            delete.after_checking(first),
            Step::run(
                "release the address, which is leaked then",
                release.words("--node").value(node),
            ),
        ];
        let reason = format!(
            "an earlier sandbox of the pod still holds its fixed address {ip}, so each new one is \
             refused"
        );
        Self::refusal("old-sandbox", reason, steps)
    }

    /// Returns the cause for a pod whose sandbox fails again and again. `refusal` is what the next
    /// attempt would meet.
    pub(super) fn failing_sandbox(pod: &Pod<'_>, attempts: usize, refusal: Option<String>) -> Self {
        let mut reason = format!(
            "its sandbox fails repeatedly, and {attempts} attempts still hold their addresses"
        );
        if let Some(refusal) = &refusal {
            reason += &format!("; the next attempt gets no address: {refusal}");
        }
        let target = format!("pod/{}/{}", pod.namespace, pod.name);
        let steps = vec![
            describe(pod, "find the cause in the events of the pod"),
            Step::run(
                "see which addresses can be released",
                Command::ipamctl("explain").value(target),
            ),
        ];
        Self {
            is_shortage: refusal.is_some(),
            ..Self::refusal("sandbox-fails", reason, steps)
        }
        .summed_up("sandboxes fail repeatedly, and still hold their addresses")
    }

    /// Returns the cause for a pod that has got its addresses in the trial. That does not clear
    /// IPAM unless the events of the pod agree.
    pub(super) fn despite_room(facts: &Facts<'_>, pod: &Pod<'_>, has_events: bool) -> Self {
        Self {
            has_room: pod.failure().is_none(),
            ..Self::of_node_or_events(facts, pod, has_events)
        }
    }

    /// Returns what its node and its events say about a pod for which IPAM has addresses.
    fn of_node_or_events(facts: &Facts<'_>, pod: &Pod<'_>, has_events: bool) -> Self {
        let free = "IPAM has free addresses for the pod";
        let node = facts.cache.node_facts(pod.node);
        if node.is_some_and(|node| node.host.is_not_ready) {
            let name = facts.cache.node_text(pod.node);
            let command = Command::kubectl("describe node").value(name);
            let reason = format!("{free}, but node {name} is not ready");
            return Self {
                steps: vec![Step::run("see why the node is not ready", command)],
                ..Self::elsewhere("waits-for-node", pod, reason)
            }
            .summed_up("the node is not ready");
        }
        let retry = "if a cause was just removed, wait for the retry, which the kubelet makes \
                     within seconds; otherwise read the events of the pod";
        let unseen = |cause: Self| Self {
            evidence: vec![UNSEEN.into()],
            steps: vec![describe(pod, retry)],
            ..cause
        };
        if let Some(error) = pod.failure().filter(|error| is_ipam_error(error)) {
            if error.contains(LOCKED) && facts.group == ApiGroup::V3 {
                return Self::reads_locked_group(pod);
            }
            if let Some(network) = other_network(error) {
                return Self::of_other_network(facts, pod, network);
            }
        }
        match pod.failure() {
            Some(message) if lacks_calico_node(message) => Self {
                needs_person: pod.is_failing(),
                ..Self::without_calico_node(pod)
            },
            Some(message) if is_ipam_error(message) => {
                let but = "but the last attempt failed in IPAM";
                let kind = "ipam-error-despite-room";
                let cause = Self::elsewhere(kind, pod, format!("{free} now, {but}"));
                unseen(cause.summed_up("the last attempt failed in IPAM, although it has room now"))
            }
            Some(_) => {
                let fails = "the sandbox fails with an unknown error";
                let reason =
                    format!("{fails}, so IPAM may be the cause despite its free addresses");
                Self {
                    evidence: vec![UNSEEN.into()],
                    ..Self::elsewhere("sandbox-fails", pod, reason)
                }
            }
            None if has_events => {
                let and = "and no Event reports a failed sandbox";
                let cause = Self::elsewhere("waits-elsewhere", pod, format!("{free}, {and}"));
                unseen(
                    cause.summed_up(
                        "no Event reports a failed sandbox, and IPAM has free addresses",
                    ),
                )
            }
            None => {
                let but = "but it is unknown what the Events report";
                let cause = Self::unknown(pod, format!("{free}, {but}"));
                unseen(cause.summed_up(
                    "the cause is unknown: IPAM has free addresses, and no Events were read",
                ))
            }
        }
    }
}

/// Returns the step that changes an annotation of a pod. The plugin reads it for each attempt.
pub(super) fn edit_pod(pod: &Pod<'_>, text: &str) -> Step {
    let command = changes::edit().words("pod -n").value(pod.namespace);
    let text = format!("{text}, and of the template from which it was made");
    Step::run(text, command.value(pod.name))
}
