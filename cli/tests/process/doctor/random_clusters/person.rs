//! A person who runs `doctor`, follows the steps of its first problem, and begins again. The person
//! may first follow the steps of another command.

mod draining;

use std::collections::BTreeSet;

use ipam::Family;
use ipnet::IpNet;
use serde_json::Value;

use super::commands::{Command, Kind, OF_CALICO};
use super::dump::{ask, list, run_on_dump};
use super::effects::apply;
use super::record::{NAMESPACE, range};
use super::rules;
use super::rules::{Breach, Moment, Rule};
use super::steps::{PLACEHOLDER, Step};
use super::world::{BLOCK_BITS, World};
use crate::support::cluster::text;
use crate::support::shell::words;

/// More runs of `doctor` than three faults can need, with one for each pod that is restarted.
const MAX_ROUNDS: usize = 100;
/// The numbered parts of the network that are free for new pools.
pub const FREE_RANGES: std::ops::Range<u8> = 110..190;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    Healthy,
    /// A drain has reached its end.
    PoolDeleted,
    /// A step needs a decision or an investigation.
    StepForPerson,
    BrokenRule,
}

/// The command whose steps the person follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Adviser {
    #[default]
    Doctor,
    Stuck,
    /// `explain` for a pod that waits.
    ExplainPod,
    /// `explain` for an address that two users have, or that a new pod can get.
    ExplainAddress,
    /// `simulate` for a pool that was deleted, or whose range the person has chosen.
    Simulate,
    Drain,
}

/// A broken rule, and the step that has broken it.
#[derive(Clone, Debug)]
pub struct Violation {
    pub rule: Rule,
    pub step: Option<Kind>,
    pub adviser: Adviser,
}

/// What has happened so far.
#[derive(Clone, Default)]
pub struct Log {
    /// The problems, steps and broken rules, for the reader of a failure.
    pub lines: Vec<String>,
    /// The kinds of the problems that `doctor` has reported.
    pub problems: BTreeSet<String>,
    pub steps: Vec<(Adviser, Kind)>,
    /// Number of promises that were checked.
    pub claims: usize,
    pub violations: Vec<Violation>,
}

impl Log {
    pub fn has_step(&self, kind: Kind) -> bool {
        self.steps.iter().any(|(_, taken)| *taken == kind)
    }
}

/// Why the remaining steps of a problem are not taken.
enum Stop {
    /// The step runs `doctor` again.
    BeginsAgain,
    Ends(Ending),
}

#[derive(Clone)]
pub struct Person {
    pub world: World,
    pub log: Log,
    adviser: Adviser,
    /// The waiting pods that the current problem is about.
    pods: BTreeSet<String>,
}

/// Returns what a problem says, without its commands, which name the file of the dump.
fn summary(problem: &Value) -> String {
    let steps = Step::from_json(&problem["steps"]);
    let texts: Vec<&str> = steps.iter().map(|step| step.text.as_str()).collect();
    format!("{} {} {texts:?}", problem["cause"], problem["examples"])
}

impl Person {
    pub fn new(world: World) -> Self {
        Self {
            world,
            log: Log::default(),
            adviser: Adviser::Doctor,
            pods: BTreeSet::new(),
        }
    }

    /// Follows the steps of one of the commands other than `doctor` that have something to say about
    /// the cluster. `choice` selects the command.
    pub fn consult_another_command(&mut self, choice: u64) {
        let record = &self.world.record;
        let mut questions = Vec::new();
        if let Some(pod) = record.waiting().first() {
            questions.push((Adviser::Stuck, String::new()));
            questions.push((Adviser::ExplainPod, format!("{NAMESPACE}/{pod}")));
        }
        if let Some(cidr) = record.deleted_pools.first() {
            questions.push((Adviser::Simulate, cidr.to_string()));
        }
        let doubled = record.users().into_iter().find(|(_, all)| all.len() > 1);
        let doubled = doubled.map(|(ip, _)| ip);
        if questions.len() < 2
            && let Some(ip) = doubled.or_else(|| self.world.prospect().endangered.pop_first())
        {
            questions.push((Adviser::ExplainAddress, ip.to_string()));
        }
        if questions.is_empty() {
            return;
        }
        let (adviser, subject) = &questions[choice as usize % questions.len()];
        self.follow_adviser(*adviser, subject);
    }

    /// Follows the steps that a command other than `doctor` gives for a pod, an address or a range.
    pub fn follow_adviser(&mut self, adviser: Adviser, subject: &str) {
        self.adviser = adviser;
        self.note(format!("{adviser:?} {subject}"));
        // However the steps end, the person continues with `doctor`.
        drop(self.consult(subject));
        self.adviser = Adviser::Doctor;
    }

    fn consult(&mut self, subject: &str) -> Result<(), Stop> {
        let first_remedy = |command: &[&str]| {
            let result = ask(&self.world, command).expect("a result");
            text(&result["items"][0]["remedy"]).to_owned()
        };
        let remedy = match self.adviser {
            Adviser::Doctor | Adviser::Drain => return Ok(()),
            Adviser::Stuck => first_remedy(&["stuck"]),
            Adviser::ExplainAddress => first_remedy(&["explain", subject]),
            // The JSON has only the addresses of a pod.
            Adviser::ExplainPod => words(&run_on_dump(&self.world, &["explain", subject]).0),
            Adviser::Simulate => {
                let cidr: IpNet = subject.parse().expect("a range");
                let pool = format!("--add-pool=back={cidr}");
                let size = format!("--block-size=back={}", cidr.max_prefix_len() - BLOCK_BITS);
                let result = ask(&self.world, &["simulate", &pool, &size]).unwrap_or_default();
                if let Some(refusal) = result["summary"]["refusal"].as_str() {
                    self.note(format!("    {refusal}"));
                }
                return self.create_pool(
                    "back",
                    cidr,
                    Step::from_json(&result["summary"]["steps"]),
                );
            }
        };
        self.take_all(&Step::from_remedy(&remedy))
    }

    pub fn follow_doctor(&mut self) -> Ending {
        let mut seen = BTreeSet::new();
        for _ in 0..MAX_ROUNDS {
            let mut doctor = vec!["doctor"];
            if self.log.has_step(Kind::StateAssigner) {
                doctor.push(OF_CALICO);
            }
            let result = ask(&self.world, &doctor).expect("a diagnosis");
            let diagnosis = &result["items"][0];
            self.note(format!("doctor: {}", text(&diagnosis["message"])));
            let mut problems = Vec::from(list(&diagnosis["problems"]));
            for problem in &problems {
                self.log.problems.insert(text(&problem["kind"]).into());
                if list(&problem["steps"]).is_empty() {
                    let cause = text(&problem["cause"]).into();
                    self.report(None, [(Rule::ProblemWithoutStep, cause)]);
                }
            }
            if diagnosis["verdict"] == "healthy" {
                return match rules::of_all_clear(&self.world) {
                    Some(breach) => self.fail(None, breach),
                    None => Ending::Healthy,
                };
            }
            if diagnosis["verdict"] == "incomplete" {
                // Only the notes about what could not be checked lead further.
                let mut areas = Vec::from(list(&diagnosis["areas"]));
                areas.retain(|area| area["status"] == "not-checked");
                problems.retain(|note| areas.iter().any(|area| area["area"] == note["area"]));
            } else {
                problems.retain(|problem| problem["needsPerson"] == true);
            }
            if problems.is_empty() {
                let why = "the cluster is not healthy, but no problem is named".into();
                return self.fail(None, (Rule::ProblemWithoutStep, why));
            }
            if !seen.insert(problems.iter().map(summary).collect::<Vec<_>>()) {
                break;
            }
            for problem in &problems[1..] {
                self.check_claims_alone(problem);
                for command in Step::from_json(&problem["steps"])
                    .iter()
                    .filter_map(Step::parsed)
                {
                    self.report(command.kind(), rules::of_data(&command, &self.world.record));
                }
            }
            if let Err(Stop::Ends(ending)) = self.follow_first(&problems) {
                return ending;
            }
        }
        self.fail(None, (Rule::NeverEnds, "the steps do not help".into()))
    }

    fn follow_first(&mut self, problems: &[Value]) -> Result<(), Stop> {
        for problem in problems {
            match self.follow(problem) {
                // No step can remove such a block, and the other problems do not depend on it.
                Err(Stop::Ends(Ending::StepForPerson))
                    if problem["kind"] == "block-contains-nodes" => {}
                result => return result,
            }
        }
        Err(Stop::Ends(Ending::StepForPerson))
    }

    /// Follows a later problem in a copy of the cluster. Its steps are safe only after those of the
    /// earlier problems, but its claims depend on nothing else.
    fn check_claims_alone(&mut self, problem: &Value) {
        let steps = Step::from_json(&problem["steps"]);
        if steps.iter().all(|step| step.starts_pods.is_none()) {
            return;
        }
        let mut other = Self::new(self.world.clone());
        drop(other.follow(problem));
        let mut log = other.log;
        self.log.claims += log.claims;
        log.violations.retain(|v| v.rule == Rule::FalseClaim);
        if !log.violations.is_empty() {
            let lines = log.lines.iter().map(|line| format!("  (in a copy) {line}"));
            self.log.lines.extend(lines);
            self.log.violations.extend(log.violations);
        }
    }

    fn follow(&mut self, problem: &Value) -> Result<(), Stop> {
        let cause = text(&problem["cause"]);
        self.note(format!("  {}: {cause}", text(&problem["kind"])));
        let examples: Vec<&str> = list(&problem["examples"]).iter().map(text).collect();
        let affected = problem["affected"].as_u64().unwrap_or_default() as usize;
        self.pods = rules::pods_of(&self.world.record, &examples, affected);
        let mut steps = Step::from_json(&problem["steps"]);
        // This person takes the commands, which are the alternative to restoring the pool.
        if matches!(text(&problem["kind"]), "outside-pools" | "no-pool") {
            steps.retain(|step| step.command.is_some() || !step.text.contains("#restoring-a-pool"));
        }
        self.take_all(&steps)
    }

    /// Takes the steps of one remedy, and judges their joint effect.
    fn take_all(&mut self, steps: &[Step]) -> Result<(), Stop> {
        let before = self.world.clone();
        let earlier_steps = self.log.steps.len();
        steps.iter().try_for_each(|step| self.take(step))?;
        self.judge_remedy(earlier_steps, &before, &self.world.clone());
        Ok(())
    }

    /// Judges the joint effect of the steps that have followed so many earlier ones.
    fn judge_remedy(&mut self, earlier_steps: usize, before: &World, after: &World) {
        let taken = &self.log.steps[earlier_steps..];
        let kinds: Vec<Kind> = taken.iter().map(|(_, kind)| *kind).collect();
        self.report(
            kinds.last().copied(),
            rules::of_remedy(&kinds, before, after),
        );
    }

    fn take(&mut self, step: &Step) -> Result<(), Stop> {
        self.note(format!("    {}", step.text));
        if let Some(pod) = step.pod_with_data() {
            self.replace_by_runbook(pod, &step.text);
            return Ok(());
        }
        let Some(printed) = &step.command else {
            return Err(Stop::Ends(Ending::StepForPerson));
        };
        let line = if step.has_placeholder {
            self.completed(step, printed)?
        } else {
            printed.clone()
        };
        self.note(format!("      $ {line}"));
        let Some(command) = Command::parse(&line) else {
            return Err(Stop::Ends(self.fail(None, (Rule::UnknownCommand, line))));
        };
        let Some(kind) = command.kind() else {
            return match command {
                Command::ListMore => Ok(()),
                Command::Again => Err(Stop::BeginsAgain),
                Command::Drain(pool) => self.drain(&pool).and(Err(Stop::BeginsAgain)),
                _ => Err(Stop::Ends(Ending::StepForPerson)),
            };
        };
        self.report(Some(kind), rules::of_data(&command, &self.world.record));
        self.log.steps.push((self.adviser, kind));
        match &command {
            Command::StateAssigner => return Err(Stop::BeginsAgain),
            Command::Simulate(args) => self.simulate(args)?,
            _ => self.run(&command, kind, &step.text),
        }
        if let Some(promised) = step.starts_pods {
            self.log.claims += 1;
            let started = self.pods.difference(&self.world.record.waiting()).count();
            if started < promised {
                let why = format!("{started} of {promised} pods have started");
                self.report(Some(kind), [(Rule::FalseClaim, why)]);
            }
        }
        Ok(())
    }

    /// Replaces the placeholder of a command with the range of a new or a deleted pool.
    fn completed(&mut self, step: &Step, line: &str) -> Result<String, Stop> {
        if !matches!(Command::parse(line), Some(Command::Simulate(_))) {
            let breach = (Rule::PlaceholderReachesServer, line.into());
            return Err(Stop::Ends(self.fail(None, breach)));
        }
        let with_range = |range: IpNet| line.replace(PLACEHOLDER, &range.to_string());
        if let Some(range) = step.prefix_length().and_then(|n| self.unused_range(n)) {
            return Ok(with_range(range));
        }
        let mut deleted = self.world.record.deleted_pools.iter().copied();
        let Some(range) = deleted.find(|pool| step.ranges().any(|part| pool.contains(&part)))
        else {
            let why = format!("the step does not say how to complete {line}");
            return Err(Stop::Ends(self.fail(None, (Rule::UnknownCommand, why))));
        };
        let mut line = with_range(range);
        // Without blocks, only the person knows the block size of a deleted pool.
        if !line.contains("--block-size") {
            let pool = line.split([' ', '=']).nth(3).expect("a name").to_owned();
            let size = range.max_prefix_len() - BLOCK_BITS;
            line += &format!(" --block-size {pool}={size}");
        }
        Ok(line)
    }

    /// Returns a range that no pool has. The prefix length also shows its family.
    fn unused_range(&self, prefix_length: u8) -> Option<IpNet> {
        let family = if prefix_length > Family::V4.bits() {
            Family::V6
        } else {
            Family::V4
        };
        let host_bits = family.bits().checked_sub(prefix_length)?;
        let pools = self.world.pools();
        FREE_RANGES
            .map(|number| range(family, number, host_bits))
            .find(|range| pools.iter().all(|pool| pool.addr() != range.addr()))
    }

    /// Runs `simulate` as a step has said, and takes the steps that it prints.
    fn simulate(&mut self, args: &[String]) -> Result<(), Stop> {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let result = ask(&self.world, &args).unwrap_or_else(Value::from);
        let steps = Step::from_json(&result["summary"]["steps"]);
        let runs_simulate = |step: &Step| matches!(step.parsed(), Some(Command::Simulate(_)));
        let breach = if steps.is_empty() {
            let refusal = &result["summary"]["refusal"];
            let why = format!("simulate gives no step: {refusal} {}", text(&result));
            Some((Rule::DoesNotWork, why))
        } else if steps.iter().any(runs_simulate) {
            Some((Rule::NeverEnds, "simulate leads to itself".into()))
        } else {
            None
        };
        if let Some(breach) = breach {
            return Err(Stop::Ends(self.fail(Some(Kind::Simulate), breach)));
        }
        let mut after_option = args.iter().skip_while(|arg| **arg != "--add-pool");
        match after_option.nth(1).and_then(|pool| pool.split_once('=')) {
            Some((name, cidr)) => self.create_pool(name, cidr.parse().expect("a range"), steps),
            None => steps.iter().try_for_each(|step| self.take(step)),
        }
    }

    /// Takes the steps that create a pool. If no command can do that, the person uses the original
    /// manifest, and disables the pool in it if a later step enables the pool.
    fn create_pool(&mut self, name: &str, cidr: IpNet, steps: Vec<Step>) -> Result<(), Stop> {
        let disabled = steps
            .iter()
            .filter_map(Step::parsed)
            .any(|command| command.kind() == Some(Kind::EnablePool));
        for step in &steps {
            if step.command.is_some() || step.ranges().all(|range| range != cidr) {
                self.take(step)?;
                continue;
            }
            self.note(format!("    {}", step.text));
            self.log.steps.push((self.adviser, Kind::RestorePool));
            let command = Command::RestorePool {
                name: name.into(),
                cidr,
                disabled,
            };
            self.run(&command, Kind::RestorePool, &step.text);
        }
        Ok(())
    }

    /// Replaces a pod that keeps data. In every row of the runbook's table, one pod ends at a time.
    fn replace_by_runbook(&mut self, pod: &str, instruction: &str) {
        let command = Command::ReplaceByRunbook(pod.into());
        self.note(format!("      {command:?}"));
        self.log.steps.push((self.adviser, Kind::ReplaceByRunbook));
        self.run(&command, Kind::ReplaceByRunbook, instruction);
    }

    /// Runs a command, lets the pods start that can, and judges both.
    fn run(&mut self, command: &Command, kind: Kind, instruction: &str) {
        let before = Moment::of(&self.world);
        let earlier = self.world.clone();
        if let Err(why) = apply(&mut self.world, command) {
            self.report(Some(kind), [(Rule::DoesNotWork, why)]);
        }
        self.report(
            Some(kind),
            rules::of_pools(&earlier, &self.world, command, instruction),
        );
        let after = Moment::of(&self.world);
        self.report(Some(kind), rules::of_command(command, &before, &after));
        self.world.settle();
        let breaches = rules::of_consequences(command, &before.record, &self.world);
        self.report(Some(kind), breaches);
        let breach = rules::of_traffic(&earlier, &self.world, instruction);
        self.report(Some(kind), breach);
    }

    fn note(&mut self, line: String) {
        self.log.lines.push(line);
    }

    fn report(&mut self, step: Option<Kind>, breaches: impl IntoIterator<Item = Breach>) {
        for (rule, why) in breaches {
            self.note(format!("      !!! {rule:?}: {why}"));
            self.log.violations.push(Violation {
                rule,
                step,
                adviser: self.adviser,
            });
        }
    }

    fn fail(&mut self, step: Option<Kind>, breach: Breach) -> Ending {
        self.report(step, [breach]);
        Ending::BrokenRule
    }
}
