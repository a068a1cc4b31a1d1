//! The steps for pods that keep data, and for their workloads that no command may roll out.

use std::collections::BTreeMap;

use ipam_objects::requests::keeps_data;

use super::super::pool::Edits;
use super::super::residents::{Remedy, Resident};
use super::moving::WITHOUT_ANNOTATION;
use super::{Plan, Stage, step};
use crate::{rollout, runbooks};

/// Lists all of these workloads, because the table does not show what a step says about each.
pub(super) fn names_of(workloads: &[&Resident]) -> String {
    let names: Vec<String> = workloads
        .iter()
        .map(|workload| format!("{} {}/{}", workload.kind, workload.namespace, workload.name))
        .collect();
    names.join(", ")
}

impl<'a> Plan<'a> {
    /// Returns whether a resident is a Deployment or StatefulSet that keeps data.
    pub(super) fn is_data_workload(&self, resident: &Resident) -> bool {
        let data_workloads = &self.residents.data_workloads;
        resident
            .workload_name()
            .is_some_and(|name| data_workloads.contains(name.namespace, name.workload))
    }

    /// Returns the sentences for a step in which the user replaces the pods of these residents, if
    /// any of the pods keeps data, whatever its controller.
    pub(super) fn warn_of_data(&self, residents: &[&Resident]) -> Option<String> {
        let requests = &self.input.dump.requests;
        let has_data = |resident: &&Resident| {
            let is_with_data = |pod: &String| keeps_data(requests, &resident.namespace, pod);
            self.is_data_workload(resident) || resident.members.iter().any(is_with_data)
        };
        residents.iter().any(has_data).then(|| {
            format!(
                " Before you replace a pod that keeps data, make sure that {}. Deleting a \
                 Deployment's only pod starts a second pod on the same data. For every pod that \
                 keeps data, follow {}.",
                rollout::STORAGE_HEALTH,
                runbooks::DATA
            )
        })
    }

    /// Splits the residents with a remedy into those that its step must leave out, and the others.
    ///
    /// The templates of workloads that keep data have a step of their own. The pods of such a
    /// workload must stay for as long as their replacements might not start.
    pub(super) fn split_by_step(&self, remedy: Remedy) -> (Vec<&'a Resident>, Vec<&'a Resident>) {
        let held = self.held_workloads();
        self.residents_with(remedy).partition(|resident| {
            let Some(name) = resident.workload_name() else {
                return false;
            };
            let is_stalled = self.residents.stalled.contains_key(&name);
            self.is_data_workload(resident)
                && (remedy == Remedy::TemplateAnnotation
                    || remedy.is_replacement_by_hand() && is_stalled
                    || remedy == Remedy::DeletePods && held.contains(&name))
        })
    }

    /// Returns the step for the templates of these workloads. It has no command, because a patch
    /// starts a rollout.
    pub(super) fn edit_templates_with_data(&self) -> Option<Stage> {
        let (workloads, _) = self.split_by_step(Remedy::TemplateAnnotation);
        if workloads.is_empty() {
            return None;
        }
        let mut by_edits = BTreeMap::<&Edits, Vec<&Resident>>::new();
        for workload in &workloads {
            by_edits.entry(&workload.edits).or_default().push(workload);
        }
        let mut description = format!(
            "Edit the pod templates of the workloads that keep data ({}). A changed template starts \
             a rollout, which bypasses disruption budgets.",
            Remedy::TemplateAnnotation.name()
        );
        description.extend(self.warn_of_data(&workloads));
        for (edits, workloads) in by_edits {
            description += &format!(" In {}, {}.", names_of(&workloads), describe(edits));
        }
        description += " Also update the sources of the templates, such as Helm values.";
        if workloads.iter().any(|r| r.loses_an_annotation()) {
            description += WITHOUT_ANNOTATION;
        }
        description.extend(self.check_before_replacement());
        if !self.pool.is_closed {
            description += " Keep the pool enabled until no template requests it.";
        }
        Some(step(description, []))
    }
}

fn describe(edits: &Edits) -> String {
    let clauses: Vec<String> = edits
        .iter()
        .map(|(key, value)| match value {
            Some(value) => format!("set the annotation {key} to {value}"),
            None => format!("remove the annotation {key}"),
        })
        .collect();
    clauses.join(", and ")
}
