//! What to do, in an order in which no new pod hangs: make room, change what requests the pool,
//! disable it, prove that a new pod starts, move what is in it, and delete it.

mod closing;
mod data;
mod deletion;
mod destination;
mod guard;
mod moving;
mod unready;

use std::collections::BTreeSet;

use super::pool::Drained;
use super::residents::{Remedy, Resident, Residents};
use super::room::Elsewhere;
use crate::calico_node::DaemonSet;
use crate::cut_off::{LastTunnelPool, LostTunnels};
use crate::drain::DrainInput;
use crate::pool_modes::{self, Incomplete};
use crate::trial::{Refusal, Trial};
use crate::{Command, Forecast, Step, capitalized, runbooks};

/// One step of a drain, which may take several commands.
#[derive(Clone, Debug)]
pub struct Stage {
    /// What to do, and why.
    pub description: String,
    /// None if the step needs a decision.
    pub commands: Vec<Command>,
    /// How to open the pool again if the step fails.
    pub way_back: Option<WayBack>,
    /// The description and the commands as steps, if they were made from some.
    pub steps: Vec<Step>,
}

/// Commands that undo a step.
#[derive(Clone, Debug)]
pub struct WayBack {
    /// When to run the commands, as a clause that follows "if".
    pub condition: &'static str,
    /// The commands, of which there is at least one.
    pub commands: Vec<Command>,
}

fn step(description: impl Into<String>, commands: impl IntoIterator<Item = Command>) -> Stage {
    Stage {
        description: description.into(),
        commands: commands.into_iter().collect(),
        way_back: None,
        steps: Vec::new(),
    }
}

impl Stage {
    /// Joins steps that every command words alike, between two sentences of the drain.
    fn from_steps(before: &str, steps: &[Step], after: &str) -> Self {
        let mut steps = [&[Step::say(before)], steps, &[Step::say(after.trim())]].concat();
        steps.retain(|step| !step.text.is_empty());
        let sentences: Vec<_> = steps
            .iter()
            .map(|step| sentence(&step.instruction()))
            .collect();
        let stage = step(
            sentences.join(" "),
            steps.iter().filter_map(|step| step.command.clone()),
        );
        Self { steps, ..stage }
    }

    /// Returns what is said in place of a step that would do harm.
    fn refused(refusal: &Refusal) -> Self {
        step(sentence(&refusal.to_string()), [])
    }
}

fn sentence(clause: &str) -> String {
    format!("{}.", capitalized(clause.trim_end_matches('.')))
}

/// Finds the steps for a pool.
pub(super) struct Plan<'a> {
    pub input: &'a DrainInput<'a>,
    pub pool: &'a Drained,
    pub residents: &'a Residents<'a>,
    pub forecast: &'a Forecast<'a>,
    /// The steps that disable the pool; none if it is closed.
    pub disabling: Result<Vec<Step>, Refusal>,
    /// The cluster after these steps.
    pub closed: Trial<'a>,
    /// The cluster as it is.
    pub trial: &'a Trial<'a>,
    /// The pools that need their missing mode before the deletion.
    pub incomplete: &'a [Incomplete<'a>],
    pub lost_tunnels: Option<LostTunnels<'a>>,
    pub last_tunnel_pool: Option<LastTunnelPool>,
    /// Pods that get no address for an unknown reason, as `namespace/name`.
    pub hanging: &'a [&'a str],
}

impl<'a> Plan<'a> {
    fn calico_node(&self) -> DaemonSet {
        DaemonSet::new(&self.input.facts)
    }

    fn residents_with(&self, remedy: Remedy) -> impl Iterator<Item = &'a Resident> + use<'a> {
        let all = self.residents.all.iter();
        all.filter(move |resident| resident.remedy == remedy)
    }

    fn check_again(&self) -> Stage {
        let mut command = Command::ipamctl("drain").value(&self.pool.name);
        if let Some(target) = &self.pool.target {
            command = command.words("--to").value(&target.name);
        }
        if self.input.skip_templates {
            command = command.words("--skip-templates");
        }
        step(
            "Check the pool again. When the pool is safe to delete, the output shows how to \
             delete it.",
            [command],
        )
    }

    /// Returns the steps for a pool that cannot be deleted yet. Adds the addresses that only its
    /// rollouts would lack to `room`.
    pub(super) fn drain(&self, room: &mut Elsewhere) -> Vec<Stage> {
        let mut steps = self.prepare_destination(room);
        if steps.is_empty() {
            steps.extend(self.disabling.as_ref().err().map(Stage::refused));
        }
        if steps.is_empty() {
            steps.extend(self.warn_of_differences(room));
            let mut obstacles = Vec::from_iter(self.postpone_calico_config());
            obstacles.extend(self.investigate_hanging_pods(
                "Do not restart anything until each waiting pod is running or has been deleted.",
            ));
            obstacles.extend(self.forbid_replacements(room));
            // Where a restart is forbidden, the remedy ends with one, which must wait as well.
            let may_apply = |remedy: Remedy| obstacles.is_empty() || !remedy.forbids_restart();
            steps.extend(self.remedy_steps(|r| r < Remedy::TemplateAnnotation && may_apply(r)));
            if obstacles.is_empty() {
                steps.extend(self.close_and_move());
            } else {
                steps.extend(obstacles);
            }
        }
        steps.splice(..0, self.restore_tunnels());
        steps.extend(self.state_missing_modes());
        steps.push(self.check_again());
        steps
    }

    fn restore_tunnels(&self) -> Option<Stage> {
        if let Some(last) = &self.last_tunnel_pool {
            let why = "A node without a tunnel address may not reach the pods of other nodes.";
            return Some(Stage::from_steps(why, &[last.step()], ""));
        }
        let impact = sentence(&self.lost_tunnels.as_ref()?.impact());
        let add = Step::see(
            "first add a VXLAN pool that allows tunnels",
            runbooks::TUNNEL_POOL,
        );
        Some(Stage::from_steps(&impact, &[add], ""))
    }

    fn state_missing_modes(&self) -> Option<Stage> {
        if self.incomplete.is_empty() {
            return None;
        }
        let why = format!(
            "Before you delete the pool, another pool with its encapsulation must state both \
             modes. Otherwise, {}.",
            pool_modes::HARM
        );
        let patches = pool_modes::patches(&self.input.facts, self.incomplete);
        Some(Stage::from_steps(&why, &patches, ""))
    }

    /// Returns the steps that disable the pool or replace pods, which need new pods to start.
    fn close_and_move(&self) -> Vec<Stage> {
        let templates = self.remedy_step(Remedy::TemplateAnnotation);
        let manual_edits = self.edit_templates_with_data();
        let mut steps = Vec::new();
        if self.pool.is_closed {
            let mut residents = self.residents.all.iter();
            if residents.any(|resident| resident.remedy.replaces_pods()) {
                steps.extend(self.prove_that_pods_start());
            }
            steps.extend(templates);
            steps.extend(manual_edits);
        } else if manual_edits.is_some() {
            // The pool must stay enabled for as long as a template requests it.
            steps.extend(templates);
            steps.extend(manual_edits);
            steps.extend(self.stalled_workloads());
            return steps;
        } else {
            steps.extend(templates);
            steps.extend(self.warn_of_unseen_configurations());
            steps.extend(self.warn_of_unfinished_rollout());
            steps.extend(self.disable());
            steps.extend(self.prove_that_pods_start());
        }
        steps.extend(self.remedy_steps(|remedy| remedy > Remedy::TemplateAnnotation));
        steps.extend(self.stalled_workloads());
        steps
    }

    /// Returns the steps for some of the remedies, in their order.
    fn remedy_steps(&self, is_wanted: impl Fn(Remedy) -> bool) -> Vec<Stage> {
        let mut remedies: BTreeSet<_> = self.residents.all.iter().map(|r| r.remedy).collect();
        // Pods whose template was changed may need a restart, too.
        remedies.insert(Remedy::Restart);
        let wanted = remedies.into_iter().filter(|remedy| is_wanted(*remedy));
        wanted.filter_map(|r| self.remedy_step(r)).collect()
    }
}
