//! What to do, in an order in which no new pod hangs: make room, change annotations, disable the
//! pool, move what is in it, and delete it.

use std::collections::BTreeSet;

use ipam::pools::PoolState;
use ipam_accounting::plural::quantity;
use ipam_accounting::set::overlap;
use ipam_datastore::ApiGroup;
use ipam_datastore::workloads::Workload;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::DrainArgs;
use super::commands::Command;
use super::pool::{Drained, NO_NODE};
use super::residents::{Remedy, Resident, rolls};
use super::room::RoomElsewhere;
use crate::snapshot::Loaded;

/// Maximum number of addresses in one command.
const ADDRESSES_PER_COMMAND: usize = 500;

/// One step of a drain.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Step {
    /// What to do, and why.
    pub description: String,
    /// Commands for a POSIX shell; none if the step needs a decision.
    #[schemars(with = "Vec<String>")]
    pub(super) commands: Vec<Command>,
}

fn step(description: impl Into<String>, commands: impl IntoIterator<Item = Command>) -> Step {
    Step {
        description: description.into(),
        commands: commands.into_iter().collect(),
    }
}

impl Remedy {
    /// Returns the name in outputs, and what to do.
    pub(super) fn texts(self) -> [&'static str; 2] {
        match self {
            Self::FixedAddress => [
                "fixed-address",
                "Give these pods and templates an address of another pool in the annotation \
                 ipAddrs, ipAddrsNoIpam or floatingIPs. Until then, do not restart them",
            ],
            Self::PodAnnotation => [
                "pod-annotation",
                "Replace these pods by ones that do not name the pool. No template that can be \
                 changed has their annotation: it comes from an earlier revision, a Job, a \
                 webhook, another controller or the pod's own manifest",
            ],
            Self::InvalidAnnotation => [
                "invalid-annotation",
                "Correct the annotations of Calico on these pods or their namespaces: a new pod \
                 would not start, because one is invalid or names another pool that is not enabled",
            ],
            Self::SecondaryNetwork => [
                "secondary-network",
                "Change the NetworkAttachmentDefinitions of these pods so that they do not name \
                 the pool, and restart the pods once it is disabled",
            ],
            Self::NamespaceAnnotation => [
                "namespace-annotation",
                "Change the namespaces that name the pool: their new pods would hang once it is \
                 disabled",
            ],
            Self::TemplateAnnotation => [
                "template-annotation",
                "Change the templates that name the pool, also where they are maintained, such as \
                 in Helm values. This replaces running pods",
            ],
            Self::Restart => [
                "restart",
                "Restart the workloads, one after the other. With the update strategy OnDelete, a \
                 partition or a paused rollout, delete the pods instead",
            ],
            Self::DeletePods => [
                "delete-pods",
                "Delete the pods of these controllers one at a time, and wait until each is \
                 replaced; `-o wide` names them",
            ],
            Self::Job => ["job", "Wait until these Jobs have finished"],
            Self::Terminating => [
                "terminating",
                "Wait until the pods that are being deleted have ended",
            ],
            Self::NoController => [
                "no-controller",
                "Save the manifests of these pods, then delete them and create them again: \
                 nothing else would",
            ],
            Self::UnknownController => [
                "unknown-controller",
                "Find the controllers of these pods in the cluster",
            ],
            Self::StaticPod => [
                "static-pod",
                "On the nodes of these static pods, move each manifest out of the kubelet's \
                 folder and back",
            ],
            Self::VirtualMachine => [
                "virtual-machine",
                "Restart these virtual machines, once their annotations name neither the pool nor \
                 one of its addresses. One that keeps its address across restarts must be deleted \
                 and created again: preserve its disks",
            ],
            Self::LoadBalancer => [
                "load-balancer",
                "Give these Services an address of another pool, for example with the annotation \
                 projectcalico.org/loadBalancerIPs. Their clients must follow",
            ],
            Self::Tunnel => [
                "tunnel",
                "calico-node moves tunnel addresses out of a disabled pool by itself, which \
                 interrupts traffic briefly. Only if they stay, restart it",
            ],
            Self::WindowsBlock => [
                "windows-block",
                "These Windows nodes use addresses of their blocks themselves. Move their pods, \
                 let the operator release the empty blocks, and restart Calico there",
            ],
            Self::Leaked => [
                "leaked",
                "Release the leaked addresses, or wait for the operator",
            ],
            Self::Kept => [
                "kept",
                "Neither the operator nor `ipamctl release` releases these leaked addresses. Find \
                 out what keeps them, and remove the cause",
            ],
            Self::Unknown => [
                "unknown",
                "Find out what uses the addresses without a known owner. If nothing does, \
                 `ipamctl release --unowned` releases them",
            ],
        }
    }
}

/// Finds the steps for a pool.
pub(super) struct Plan<'a> {
    args: &'a DrainArgs,
    loaded: &'a Loaded,
    pool: &'a Drained,
    residents: &'a [Resident],
    /// Workloads whose pods no command may replace, with their namespaces.
    held: BTreeSet<(&'a str, &'a Workload)>,
}

impl<'a> Plan<'a> {
    pub fn new(
        args: &'a DrainArgs,
        loaded: &'a Loaded,
        pool: &'a Drained,
        residents: &'a [Resident],
    ) -> Self {
        let held = residents.iter().filter(|r| r.remedy.forbids_restart());
        let held = held.filter_map(|r| Some((r.namespace.as_str(), r.workload.as_ref()?)));
        Self {
            args,
            loaded,
            pool,
            residents,
            held: held.collect(),
        }
    }

    fn kubectl(&self) -> Command {
        Command::new("kubectl", &self.args.source.cluster)
    }

    fn ipamctl(&self, command: &str) -> Command {
        let cluster = &self.args.source.cluster;
        let command = Command::new(&format!("ipamctl {command}"), cluster);
        match cluster.api_group.filter(|_| cluster.names_group()) {
            Some(group) => command.option("--api-group", group.api_version()),
            None => command,
        }
    }

    /// Returns the pool for kubectl. Both API groups may be served, so the name has the group.
    fn pool_object(&self) -> String {
        let version = self.loaded.dump.group.unwrap_or(ApiGroup::V1).api_version();
        let (group, _) = version.split_once('/').unwrap_or_default();
        format!("ippools.{group}/{}", self.pool.name)
    }

    fn on(&self, verb: &str, namespace: &str, workload: &Workload) -> Command {
        let kind = workload.kind.to_lowercase();
        let object = match workload.group.as_str() {
            "" | "apps" | "batch" => format!("{kind}/{}", workload.name),
            group => format!("{kind}.{group}/{}", workload.name),
        };
        self.kubectl()
            .option("-n", namespace)
            .words(verb)
            .name(&object)
    }

    fn with(&self, remedy: Remedy) -> impl Iterator<Item = &'a Resident> + use<'a> {
        self.residents.iter().filter(move |r| r.remedy == remedy)
    }

    /// Returns the workloads with a remedy whose pods may be replaced.
    fn workloads(&self, remedy: Remedy) -> impl Iterator<Item = (&'a Resident, &'a Workload)> {
        let all = self
            .with(remedy)
            .filter_map(|r| Some((r, r.workload.as_ref()?)));
        all.filter(|(r, workload)| !self.held.contains(&(r.namespace.as_str(), *workload)))
    }

    fn annotate(&self, namespace: &Resident) -> Command {
        let command = self.kubectl().words("annotate --overwrite");
        let command = command.name(&format!("namespace/{}", namespace.name));
        (namespace.edits.iter()).fold(command, |command, (key, value)| match value {
            Some(value) => command.json(&format!("{key}={value}")),
            None => command.words(&format!("{key}-")),
        })
    }

    fn patch(&self, (resident, workload): (&Resident, &Workload)) -> Vec<Command> {
        let edits = resident
            .edits
            .iter()
            .map(|(key, value)| (*key, json!(value)));
        let template = json!({"metadata": {"annotations": Value::from_iter(edits)}});
        let patch = (workload.template_path().iter().rev())
            .fold(template, |inner, key| json!({ *key: inner }));
        let command = self.on("patch", &resident.namespace, workload);
        let mut commands = vec![command.words("--type merge -p").json(&patch.to_string())];
        commands.extend(
            rolls(workload).then(|| self.on("rollout status", &resident.namespace, workload)),
        );
        commands
    }

    /// Returns the workloads to restart. A changed template replaces the pods by itself, but they
    /// may come back to the pool if it is still enabled and they name no other.
    fn restarted(&self) -> BTreeSet<(&'a str, &'a Workload)> {
        let may_return =
            |r: &Resident| !self.pool.is_closed && r.edits.iter().any(|(_, value)| value.is_none());
        let patched = self.workloads(Remedy::TemplateAnnotation);
        let patched = patched
            .filter(|(r, workload)| rolls(workload) && !r.members.is_empty() && may_return(r));
        let all = self.workloads(Remedy::Restart).chain(patched);
        all.map(|(r, workload)| (r.namespace.as_str(), workload))
            .collect()
    }

    fn commands(&self, remedy: Remedy) -> Vec<Command> {
        let addresses = || {
            self.with(remedy)
                .flat_map(|r| &r.addresses)
                .map(ToString::to_string)
        };
        match remedy {
            Remedy::NamespaceAnnotation => self.with(remedy).map(|r| self.annotate(r)).collect(),
            Remedy::TemplateAnnotation => {
                self.workloads(remedy).flat_map(|w| self.patch(w)).collect()
            }
            Remedy::Restart => (self.restarted().into_iter())
                .flat_map(|(namespace, w)| {
                    ["rollout restart", "rollout status"].map(|verb| self.on(verb, namespace, w))
                })
                .collect(),
            // Directly after the pool is disabled, calico-node is about to move them.
            Remedy::Tunnel if self.pool.is_closed && addresses().next().is_some() => {
                let namespace = match self.loaded.capabilities().is_operator_managed() {
                    true => "calico-system",
                    false => "kube-system",
                };
                let command = self.kubectl().option("-n", namespace);
                vec![command.words("rollout restart daemonset/calico-node")]
            }
            Remedy::Leaked => (Vec::from_iter(addresses()).chunks(ADDRESSES_PER_COMMAND))
                .map(|ips| {
                    ips.iter()
                        .fold(self.ipamctl("release"), |c, ip| c.words(ip))
                })
                .collect(),
            Remedy::Kept | Remedy::Unknown => Vec::from_iter(
                addresses()
                    .next()
                    .map(|ip| self.ipamctl("explain").words(&ip)),
            ),
            _ => Vec::new(),
        }
    }

    /// Returns the step for a remedy, if anything needs it.
    fn remedy(&self, remedy: Remedy) -> Option<Step> {
        let ([name, text], commands) = (remedy.texts(), self.commands(remedy));
        let is_removed = self
            .with(remedy)
            .flat_map(|r| &r.edits)
            .any(|(_, value)| value.is_none());
        let further = match remedy {
            Remedy::NamespaceAnnotation | Remedy::TemplateAnnotation if is_removed => {
                " Without the annotation, pods get an address of any pool; --to names one instead."
            }
            _ => "",
        };
        // Without a command, the step would advise a restart of the workloads that are held.
        let is_manual = remedy != Remedy::Restart && self.with(remedy).next().is_some();
        let is_needed = !commands.is_empty() || is_manual;
        is_needed.then(|| step(format!("{text} ({name}).{further}"), commands))
    }

    fn edit_installation(&self) -> Command {
        self.kubectl()
            .words("edit installation.operator.tigera.io/default")
    }

    fn disable(&self) -> Step {
        let (pool, object) = (self.pool, self.pool_object());
        if !pool.is_managed {
            let patch = self.kubectl().words("patch").name(&object);
            let patch = patch
                .words("--type merge -p")
                .json(r#"{"spec":{"disabled":true}}"#);
            return step(
                "Disable the pool. Running pods keep their addresses.",
                [patch],
            );
        }
        let (setting, result) = match pool.can_be_disabled {
            true => (
                "disableNewAllocations: true".into(),
                "{.spec.disabled}=true".into(),
            ),
            false => (
                format!("nodeSelector: \"{NO_NODE}\""),
                format!("{{.spec.nodeSelector}}={NO_NODE}"),
            ),
        };
        let wait = self.kubectl().words("wait").name(&object);
        step(
            format!(
                "The Tigera operator manages the pool, and would undo a direct change. Set `{setting}` \
                 for {} in spec.calicoNetwork.ipPools of the Installation, or in the Helm values \
                 that it comes from. Go on only when the pool has changed: the operator needs \
                 Calico's API server for that.",
                pool.cidr
            ),
            [
                self.edit_installation(),
                wait.json(&format!("--for=jsonpath={result}")),
            ],
        )
    }

    /// Returns the step that must precede all others, if pods would get no address or a wrong one.
    fn make_room(&self, room: &RoomElsewhere) -> Option<Step> {
        if !room.shortfalls.is_empty() {
            let place = match self.pool.is_managed {
                true => " to spec.calicoNetwork.ipPools of the Installation",
                false => "",
            };
            return Some(step(
                format!(
                    "Make room first: add a pool{place} that selects the same nodes and has the \
                     same encapsulation, NAT and allowed uses. A pool for pods belongs within the \
                     cluster CIDR of Kubernetes. `ipamctl simulate` tries such changes."
                ),
                [],
            ));
        }
        let (target, _) = self.pool.target.as_ref()?;
        let others = room.pods.iter().filter(|(name, _)| *name != target);
        let (count, names) = (
            others.clone().map(|(_, n)| n).sum::<usize>(),
            others.map(|(name, _)| name.as_str()),
        );
        let (pods, names) = (
            quantity(count, "pod", "pods"),
            Vec::from_iter(names).join(", "),
        );
        let description = format!(
            "{pods} would move to {names} instead of {target}, because a node takes the first pool \
             with room that selects it. Change the selectors of the pools, name {target} in an \
             annotation of the namespaces, or leave out --to."
        );
        (count > 0).then(|| step(description, []))
    }

    /// Returns a warning if pods would move to a pool that treats their traffic differently.
    fn compare(&self, room: &RoomElsewhere) -> Option<Step> {
        let differs = |name: &String| {
            let settings = self.pool.differences(name).join(" and ");
            (!settings.is_empty()).then(|| format!("{name} has another {settings}"))
        };
        let all = Vec::from_iter(room.pods.keys().filter_map(differs)).join(", ");
        let description = format!(
            "Pods that move may lose their connectivity: {all}. Unless that is intended, correct \
             it before you go on."
        );
        (!all.is_empty()).then(|| step(description, []))
    }

    fn again(&self) -> Step {
        let mut command = self.ipamctl("drain").name(&self.pool.name);
        if let Some((target, _)) = &self.pool.target {
            command = command.option("--to", target);
        }
        if self.args.skip_templates {
            command = command.words("--skip-templates");
        }
        step(
            "Check again. The command for the deletion follows once that is safe.",
            [command],
        )
    }

    /// Returns the steps for a pool that is enabled or in use.
    pub fn drain(&self, room: Option<&RoomElsewhere>) -> Vec<Step> {
        if let Some(first) = room.and_then(|room| self.make_room(room)) {
            return vec![first, self.again()];
        }
        let mut remedies: BTreeSet<Remedy> = self.residents.iter().map(|r| r.remedy).collect();
        remedies.insert(Remedy::Restart);
        let later = remedies.split_off(&Remedy::Restart);
        let steps =
            |remedies: BTreeSet<Remedy>| remedies.into_iter().filter_map(|r| self.remedy(r));
        (room.and_then(|room| self.compare(room)).into_iter())
            .chain(steps(remedies))
            .chain((!self.pool.is_closed).then(|| self.disable()))
            .chain(steps(later))
            .chain([self.again()])
            .collect()
    }

    /// Returns a sentence about the blocks that outlast the pool: in this API group, only Calico's
    /// own client releases them.
    fn left_behind(&self) -> String {
        let blocks = self.loaded.cache.blocks();
        let count = blocks
            .filter(|(_, b)| overlap(b.cidr, self.pool.cidr))
            .count();
        if count == 0 || self.loaded.dump.group == Some(ApiGroup::V3) {
            return String::new();
        }
        format!(
            " This leaves {} for the operator to release, and until then Calico refuses another \
             block size for the range; `calicoctl delete ippool` leaves none.",
            quantity(count, "empty block", "empty blocks")
        )
    }

    /// Returns the steps for a pool that can be deleted.
    pub fn deletion(&self) -> Vec<Step> {
        let (pool, cidr) = (self.pool, self.pool.cidr);
        if pool.state == PoolState::Deleting {
            return Vec::new();
        }
        let check = format!(
            "Check what this command cannot see: no CNI configuration or NetworkAttachmentDefinition \
             may name the pool, and traffic from pods to {cidr} will no longer be exempt from \
             natOutgoing."
        );
        let delete = if pool.is_managed {
            let description = format!(
                "Remove {cidr} from spec.calicoNetwork.ipPools of the Installation, or from the Helm \
                 values that it comes from. The Tigera operator then deletes the pool."
            );
            step(description, [self.edit_installation()])
        } else {
            let description = match self.loaded.capabilities().is_operator_managed() {
                true => "Delete the pool, and its entry in the Installation if it has one.",
                false => "Delete the pool.",
            };
            step(
                format!("{description}{}", self.left_behind()),
                [self.kubectl().words("delete").name(&self.pool_object())],
            )
        };
        vec![step(check, []), delete]
    }
}
