//! The steps and commands for the remedies of the residents.

use std::collections::BTreeSet;

use ipam_objects::networks::CONFIG_MAP;
use ipam_objects::text::escape_json;
use serde_json::{Value, json};

use super::super::residents::{Remedy, Resident, WorkloadName};
use super::data::names_of;
use super::{Plan, Stage, step};
use crate::cut_off::condition_of_replacement;
use crate::{Command, Step, changes, runbooks};

/// Maximum number of addresses in one command.
const ADDRESSES_PER_COMMAND: usize = 500;

/// What follows an edit that removes an annotation.
pub(super) const WITHOUT_ANNOTATION: &str = " Without the annotation, pods can get an address from \
    any pool. To request a specific pool instead, use --to.";

impl Resident {
    pub(super) fn workload_name(&self) -> Option<WorkloadName<'_>> {
        Some(WorkloadName {
            namespace: &self.namespace,
            workload: self.workload.as_ref()?,
        })
    }

    pub(super) fn is_calico_config(&self) -> bool {
        self.kind == CONFIG_MAP
    }

    pub(super) fn loses_an_annotation(&self) -> bool {
        self.edits.iter().any(|(_, value)| value.is_none())
    }
}

fn roll_out(name: WorkloadName<'_>) -> [Command; 2] {
    changes::roll_out(name.namespace, &changes::object_of(name.workload))
}

impl<'a> Plan<'a> {
    /// Returns the workloads whose pods must not be replaced.
    pub(super) fn held_workloads(&self) -> BTreeSet<WorkloadName<'a>> {
        let residents = self.residents.all.iter();
        let held = residents.filter(|resident| resident.remedy.forbids_restart());
        held.filter_map(Resident::workload_name).collect()
    }

    /// Returns the workloads with a remedy whose pods may be replaced.
    fn replaceable(&self, remedy: Remedy) -> Vec<(&'a Resident, WorkloadName<'a>)> {
        let held = self.held_workloads();
        self.residents_with(remedy)
            .filter_map(|resident| Some((resident, resident.workload_name()?)))
            .filter(|(_, name)| !held.contains(name))
            .collect()
    }

    fn can_roll_out(&self, name: WorkloadName<'a>) -> bool {
        let data_workloads = &self.residents.data_workloads;
        data_workloads.permit_rollout(name.namespace, name.workload)
            && !self.residents.stalled.contains_key(&name)
    }

    fn edit_configurations(&self) -> Vec<Command> {
        let mut commands = Vec::new();
        for config in self.residents_with(Remedy::CniConfiguration) {
            let edit = changes::edit().words("-n").value(&config.namespace);
            if !config.is_calico_config() {
                let kind = "network-attachment-definitions.k8s.cni.cncf.io";
                commands.push(edit.value(format!("{kind}/{}", config.name)));
            } else if self.nodes_that_stall_calico().is_none() {
                commands.push(edit.value(format!("configmap/{}", config.name)));
                commands.extend(self.calico_node().roll_out());
            }
        }
        commands
    }

    fn annotate_namespace(&self, namespace: &Resident) -> Command {
        let command = changes::name_pools().value(format!("namespace/{}", namespace.name));
        (namespace.edits.iter()).fold(command, |command, (key, value)| match value {
            Some(value) => command.value(format!("{key}={}", escape_json(value))),
            None => command.value(format!("{key}-")),
        })
    }

    fn patch_templates(&self) -> Vec<Command> {
        let mut commands = Vec::new();
        for (resident, name) in self.replaceable(Remedy::TemplateAnnotation) {
            if self.is_data_workload(resident) {
                continue;
            }
            let edits = resident.edits.iter();
            let edits = Value::from_iter(edits.map(|(key, value)| (*key, json!(value))));
            commands.push(changes::name_pools_in_template(
                name.namespace,
                name.workload,
                edits,
            ));
            if self.can_roll_out(name) {
                let [_, wait] = roll_out(name);
                commands.push(wait);
            }
        }
        commands
    }

    /// A changed template replaces the pods by itself, but they may come back to the pool if it is
    /// still enabled and they name no other.
    fn restart_workloads(&self) -> Vec<Command> {
        let mut all = self.replaceable(Remedy::TemplateAnnotation);
        all.retain(|(resident, _)| {
            !self.pool.is_closed && resident.loses_an_annotation() && !resident.members.is_empty()
        });
        all.extend(self.replaceable(Remedy::Restart));
        let names: BTreeSet<_> = all.into_iter().map(|(_, name)| name).collect();
        let mut commands = Vec::new();
        for name in names.into_iter().filter(|name| self.can_roll_out(*name)) {
            commands.extend(roll_out(name));
        }
        commands
    }

    fn remedy_commands(&self, remedy: Remedy) -> Vec<Command> {
        let addresses = || {
            self.residents_with(remedy)
                .flat_map(|r| &r.addresses)
                .map(ToString::to_string)
        };
        match remedy {
            Remedy::CniConfiguration => self.edit_configurations(),
            Remedy::NamespaceAnnotation => {
                let namespaces = self.residents_with(remedy);
                namespaces.map(|r| self.annotate_namespace(r)).collect()
            }
            Remedy::TemplateAnnotation => self.patch_templates(),
            Remedy::Restart => self.restart_workloads(),
            // Directly after the pool is disabled, calico-node is about to move them.
            Remedy::Tunnel
                if self.pool.is_closed
                    && addresses().next().is_some()
                    && self.nodes_that_stall_calico().is_none() =>
            {
                Vec::from_iter(self.calico_node().restart().command)
            }
            Remedy::Kept | Remedy::Unknown => Vec::from_iter(
                addresses()
                    .next()
                    .map(|ip| Command::ipamctl("explain").value(ip)),
            ),
            _ => Vec::new(),
        }
    }

    /// Returns the step for the leaks of the pool, with the conditions of every release.
    fn release_leaks(&self) -> Option<Stage> {
        let cache = self.input.facts.cache;
        let ips: Vec<_> = self
            .residents_with(Remedy::Leaked)
            .flat_map(|r| &r.addresses)
            .collect();
        let allocations = ips.iter().flat_map(|ip| cache.allocations_at(**ip));
        let leaks: Vec<_> = allocations
            .filter_map(|(at, ..)| self.forecast.leak(at))
            .collect();
        let chunks = ips.chunks(ADDRESSES_PER_COMMAND);
        let mut commands = chunks.map(|ips| changes::release().values(ips));
        let text = Remedy::Leaked.text().labelled();
        let first = self.forecast.release_of(text, &leaks, commands.next()?);
        let is_permitted = first.command.is_some();
        let mut steps = vec![first];
        if is_permitted {
            steps.extend(
                commands.map(|command| {
                    Step::run("release the next batch of leaked addresses", command)
                }),
            );
        }
        Some(Stage::from_steps("", &steps, ""))
    }

    /// Returns the sentence with the condition for replacing any pod of this cluster, if it has one.
    pub(super) fn check_before_replacement(&self) -> Option<String> {
        let condition = condition_of_replacement(&self.input.facts)?;
        Some(format!(
            " Before you replace a pod, make sure that {condition}."
        ))
    }

    /// Returns the step for a remedy, if anything needs it.
    pub(super) fn remedy_step(&self, remedy: Remedy) -> Option<Stage> {
        if remedy == Remedy::Leaked {
            return self.release_leaks();
        }
        let commands = self.remedy_commands(remedy);
        // Without a command, the step would advise a restart or an edit that has to wait.
        let needs_command = matches!(remedy, Remedy::Restart | Remedy::CniConfiguration);
        let (left_out, residents) = self.split_by_step(remedy);
        // This step begins with an edit that is needed even if no pod may be replaced.
        let has_other_use = remedy == Remedy::SecondaryNetwork && !left_out.is_empty();
        let is_manual = !needs_command && (!residents.is_empty() || has_other_use);
        if commands.is_empty() && !is_manual {
            return None;
        }
        let mut instruction = Step::say(remedy.text().labelled());
        // This instruction mentions a release.
        if remedy == Remedy::Unknown {
            instruction = self.input.facts.release_guard().before_release(instruction);
        }
        let mut description = format!("{}.", instruction.instruction());
        let is_edit = matches!(
            remedy,
            Remedy::NamespaceAnnotation | Remedy::TemplateAnnotation
        );
        if is_edit && residents.iter().any(|r| r.loses_an_annotation()) {
            description += WITHOUT_ANNOTATION;
        }
        if matches!(remedy, Remedy::Restart | Remedy::TemplateAnnotation) {
            description += &format!(" First make sure that {}.", crate::rollout::STRATEGY);
            let mut workloads = residents.iter().flat_map(|r| &r.workload);
            if workloads.any(|workload| workload.is("apps", "StatefulSet")) {
                description += " Also make sure that each StatefulSet can tolerate losing one \
                    pod, because a StatefulSet stops each pod before it starts the replacement.";
            }
            description += &format!(" Stop if a rollout fails (see {}).", runbooks::RESTART);
        }
        if remedy.leaves_replacement_to_user() {
            description.extend(self.warn_of_data(&residents));
        }
        if remedy != Remedy::TemplateAnnotation && !left_out.is_empty() {
            description += &format!(" Do not replace the pods of {} yet.", names_of(&left_out));
        }
        if remedy.replaces_pods() {
            description.extend(self.check_before_replacement());
        }
        if remedy == Remedy::Tunnel
            && let Some(nodes) = self.nodes_that_stall_calico()
        {
            description += &format!(
                " A calico-node rollout cannot finish while {nodes}. To restart calico-node, \
                 delete its pods one at a time on the nodes that have these tunnel addresses. Use \
                 `-o wide` to list the nodes."
            );
        }
        if remedy == Remedy::CniConfiguration && self.postpone_calico_config().is_some() {
            description += " Do not change calico-config yet.";
        }
        Some(step(description, commands))
    }
}
