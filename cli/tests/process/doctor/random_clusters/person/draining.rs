//! The person follows `drain` until the pool is deleted.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::super::commands::{Command, Kind};
use super::super::dump::{ask, list};
use super::super::effects::patch_pool;
use super::super::record::PROBE;
use super::super::rules::Rule;
use super::super::steps::{DATA_RUNBOOK, RUNBOOKS, Step};
use super::super::world::World;
use super::{Adviser, Ending, MAX_ROUNDS, Person, Stop};
use crate::support::cluster::text;

/// Returns the pool that a description tells the person to name with `--to`.
fn named_target(description: &str) -> Option<&str> {
    let (_, rest) = description.split_once("Add --to ")?;
    rest.split(' ').next()
}

/// Returns the rows of the table whose remedy a description names.
fn residents<'a>(plan: &'a Value, description: &str) -> Vec<&'a Value> {
    let is_named = |row: &&Value| description.contains(&format!("({})", text(&row["remedy"])));
    list(&plan["items"]).iter().filter(is_named).collect()
}

/// Returns whether a plan leaves a doubt or a decision to a person, and not only a wait.
fn addresses_person(plan: &Value) -> bool {
    let is_decision = |stage: &Value| {
        list(&stage["commands"]).is_empty()
            && residents(plan, text(&stage["description"])).is_empty()
    };
    let stages = list(&plan["summary"]["steps"]);
    let has_doubt = stages.is_empty() && !list(&plan["summary"]["reasons"]).is_empty();
    has_doubt || stages.iter().any(is_decision)
}

fn with_disabled(world: &World, pool: &str) -> World {
    let copy = world.clone();
    // The last step has deleted the pool.
    drop(patch_pool(
        &copy,
        pool,
        &json!({"spec": {"disabled": true}}),
    ));
    copy
}

impl Person {
    /// Drains a pool of the person's own choice, and follows `doctor` where the drain refers to it.
    pub fn follow_drain(&mut self, pool: &str) -> Ending {
        for _ in 0..MAX_ROUNDS {
            let earlier_steps = self.log.steps.len();
            match self.drain(pool) {
                Ok(()) => return Ending::PoolDeleted,
                Err(Stop::Ends(ending)) => return ending,
                Err(Stop::BeginsAgain) => {}
            }
            match self.follow_doctor() {
                Ending::Healthy if !self.world.has_pool(pool) => return Ending::PoolDeleted,
                Ending::Healthy if self.log.steps.len() == earlier_steps => break,
                Ending::Healthy => {}
                ending => return ending,
            }
        }
        self.fail(
            None,
            (
                Rule::NeverEnds,
                "doctor has nothing to do for the drain".into(),
            ),
        )
    }

    /// Succeeds once the pool is deleted.
    pub(super) fn drain(&mut self, pool: &str) -> Result<(), Stop> {
        let referrer = std::mem::replace(&mut self.adviser, Adviser::Drain);
        let result = self.repeat_drain(pool);
        self.adviser = referrer;
        result
    }

    fn repeat_drain(&mut self, pool: &str) -> Result<(), Stop> {
        let mut target: Option<String> = None;
        let mut seen = BTreeSet::new();
        for _ in 0..MAX_ROUNDS {
            let mut command = vec!["drain", pool, "--skip-templates"];
            command.extend(target.iter().flat_map(|name| ["--to", name]));
            self.note(command.join(" "));
            let plan = match ask(&self.world, &command) {
                Ok(plan) => plan,
                Err(why) => return Err(Stop::Ends(self.fail(None, (Rule::DoesNotWork, why)))),
            };
            if !seen.insert(format!("{target:?} {} {}", plan["summary"], plan["items"])) {
                break;
            }
            let progress = (self.log.steps.len(), target.clone());
            for stage in list(&plan["summary"]["steps"]) {
                self.take_stage(&plan, stage)?;
                target = named_target(text(&stage["description"]))
                    .map(Into::into)
                    .or(target);
            }
            if !self.world.has_pool(pool) {
                return Ok(());
            }
            if progress == (self.log.steps.len(), target.clone()) {
                if !addresses_person(&plan) {
                    break;
                }
                return Err(Stop::Ends(Ending::StepForPerson));
            }
        }
        let breach = (Rule::NeverEnds, "the drain does not advance".into());
        Err(Stop::Ends(self.fail(None, breach)))
    }

    fn take_stage(&mut self, plan: &Value, stage: &Value) -> Result<(), Stop> {
        let description = text(&stage["description"]);
        let steps = Step::from_commands(description, &stage["commands"]);
        let command = steps.first().and_then(Step::parsed);
        match command {
            None if steps.is_empty() => self.act_without_command(plan, description),
            // This step only begins the next round.
            Some(Command::Drain(_)) => Ok(()),
            Some(Command::StartProbe) => {
                self.take(&steps[0])?;
                if !self.world.record.waiting().contains(PROBE) {
                    return steps[1..].iter().try_for_each(|step| self.take(step));
                }
                let way_back = Step::from_commands(description, &stage["wayBack"]);
                way_back.iter().try_for_each(|step| self.take(step))?;
                Err(Stop::Ends(Ending::StepForPerson))
            }
            _ => self.run_stage(text(&plan["summary"]["pool"]), &steps),
        }
    }

    /// Runs the commands of a step. What they add counts as it will be once the pool is disabled,
    /// because its blocks then no longer count against the limit of a node.
    fn run_stage(&mut self, pool: &str, steps: &[Step]) -> Result<(), Stop> {
        let before = with_disabled(&self.world, pool);
        let earlier_steps = self.log.steps.len();
        for step in steps {
            // `simulate` prints the adoption that a new pool needs, too.
            let is_adopted = self.log.steps[earlier_steps..].contains(&(self.adviser, Kind::Adopt));
            if !(is_adopted && matches!(step.parsed(), Some(Command::Adopt(_)))) {
                self.take(step)?;
            }
        }
        let after = with_disabled(&self.world, pool);
        // Everything moves at once, so a step may help although no single node gains room for pods.
        if after.joint_room() <= before.joint_room() {
            self.judge_remedy(earlier_steps, &before, &after);
        }
        Ok(())
    }

    /// Applies the remedies that the model has. The person reads a mere warning and continues, as
    /// one who intends the change would.
    fn act_without_command(&mut self, plan: &Value, description: &str) -> Result<(), Stop> {
        self.note(format!("    {description}"));
        // Of all runbooks, the model follows only those for pods without a controller or with data.
        let is_replacement =
            description.contains("(no-controller)") || description.contains("(delete-pods)");
        let is_modelled = |anchor: &str| {
            is_replacement
                && (anchor.starts_with("#restarting-pods") || anchor.starts_with(DATA_RUNBOOK))
        };
        if !description.split(RUNBOOKS).skip(1).all(is_modelled) {
            return Err(Stop::Ends(Ending::StepForPerson));
        }
        for resident in residents(plan, description) {
            match text(&resident["remedy"]) {
                // The tunnels have moved with the last command, if they can.
                "tunnel" => {}
                "no-controller" => {
                    for pod in list(&resident["members"]) {
                        let command = Command::DeletePods(vec![text(pod).into()]);
                        self.note(format!("      {command:?}"));
                        self.log.steps.push((self.adviser, Kind::RestartPods));
                        self.run(&command, Kind::RestartPods, description);
                    }
                }
                "delete-pods" if description.contains(DATA_RUNBOOK) => {
                    for pod in list(&resident["members"]) {
                        self.replace_by_runbook(text(pod), description);
                    }
                }
                _ => return Err(Stop::Ends(Ending::StepForPerson)),
            }
        }
        Ok(())
    }
}
