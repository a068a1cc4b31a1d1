//! A person who runs `doctor`, follows the steps of its first problem, and begins again.

use std::collections::BTreeSet;

use ipam::Family;
use ipnet::IpNet;
use serde_json::Value;

use super::commands::{Command, Kind, OF_CALICO};
use super::dump::{ask, list};
use super::effects::apply;
use super::record::range;
use super::rules;
use super::rules::{Breach, Claim, Moment, Rule};
use super::world::{BLOCK_BITS, Prospect, World};
use crate::support::cluster::text;

/// More runs of `doctor` than three faults can need, with one for each pod that is restarted.
const MOST_ROUNDS: usize = 100;
/// The numbered parts of the network that are free for new pools.
const FREE_RANGES: std::ops::Range<u8> = 110..190;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    Healthy,
    /// A step needs a decision or an investigation.
    StepForPerson,
    BrokenRule,
}

/// A broken rule, and the step that has broken it.
#[derive(Clone, Debug)]
pub struct Violation {
    pub rule: Rule,
    pub step: Option<Kind>,
}

/// What has happened so far.
#[derive(Clone, Default)]
pub struct Log {
    /// The problems, steps and broken rules, for the reader of a failure.
    pub lines: Vec<String>,
    pub steps: BTreeSet<Kind>,
    /// Number of claims that were checked.
    pub claims: usize,
    pub violations: Vec<Violation>,
}

/// Why the remaining steps of a problem are not taken.
enum Stop {
    /// What the person is to make sure of is not true.
    ConditionFails,
    /// The step runs `doctor` in another way.
    BeginsAgain,
    Ends(Ending),
}

/// The problem whose steps are being followed, as it was before the first.
struct Task<'a> {
    problem: &'a Value,
    pods: BTreeSet<String>,
    prospect: Prospect,
}

#[derive(Clone)]
pub struct Person {
    pub world: World,
    pub log: Log,
}

fn instruction(step: &Value) -> String {
    match step["makeSure"].as_str() {
        Some(that) => format!("make sure that {that}; then {}", text(&step["text"])),
        None => text(&step["text"]).into(),
    }
}

/// Returns what a problem says, without its commands, which name the file of the dump.
fn summary(problem: &Value) -> String {
    let steps = Vec::from_iter(list(&problem["steps"]).iter().map(instruction));
    format!("{} {} {steps:?}", problem["cause"], problem["examples"])
}

/// Returns the first prefix length that a text states by itself, as in "/27 or larger".
fn prefix_in(text: &str) -> Option<u8> {
    let mut words = text.split([' ', ',', ';', '(', ')']);
    words.find_map(|word| word.strip_prefix('/')?.parse().ok())
}

impl Person {
    pub fn follow_the_advice(&mut self) -> Ending {
        let mut seen = BTreeSet::new();
        for _ in 0..MOST_ROUNDS {
            let mut doctor = vec!["doctor"];
            if self.log.steps.contains(&Kind::StateAssigner) {
                doctor.push(OF_CALICO);
            }
            let result = ask(&self.world, &doctor).expect("a diagnosis");
            let diagnosis = &result["items"][0];
            self.note(format!("doctor: {}", text(&diagnosis["message"])));
            let mut problems = Vec::from(list(&diagnosis["problems"]));
            for problem in problems.iter().filter(|p| list(&p["steps"]).is_empty()) {
                let cause = text(&problem["cause"]).into();
                self.report(None, [(Rule::ProblemWithoutStep, cause)]);
            }
            if diagnosis["verdict"] == "healthy" {
                return match rules::harm(&Moment::of(&self.world)) {
                    Some(harm) => self.fail(None, (Rule::FalseAllClear, harm)),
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
            let summary = Vec::from_iter(problems.iter().map(summary));
            if !seen.insert(summary) {
                break;
            }
            for problem in &problems[1..] {
                self.check_claims_alone(problem);
            }
            if let Err(Stop::Ends(ending)) = self.follow_first(&problems) {
                return ending;
            }
        }
        self.fail(None, (Rule::NeverEnds, "the steps do not help".into()))
    }

    /// Follows the first problem whose conditions are true.
    fn follow_first(&mut self, problems: &[Value]) -> Result<(), Stop> {
        for problem in problems {
            let before = self.world.now;
            match self.follow(problem) {
                Err(Stop::ConditionFails) if self.world.now == before => {}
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
        let mut claims = list(&problem["steps"]).iter();
        if !claims.any(|step| matches!(Claim::of(text(&step["text"])), Ok(Some(Claim::Starts(_)))))
        {
            return;
        }
        let mut other = Self {
            world: self.world.clone(),
            log: Log::default(),
        };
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
        let examples = Vec::from_iter(list(&problem["examples"]).iter().map(text));
        let affected = problem["affected"].as_u64().unwrap_or_default() as usize;
        let task = Task {
            problem,
            pods: rules::pods_of(&self.world.record, &examples, affected),
            prospect: self.world.prospect(),
        };
        let mut steps = list(&problem["steps"]).iter();
        steps.try_for_each(|step| self.take(&task, step, 0))
    }

    /// Takes a step. `depth` counts the runs of `simulate` that have led to it.
    fn take(&mut self, task: &Task<'_>, step: &Value, depth: usize) -> Result<(), Stop> {
        let instruction = instruction(step);
        self.note(format!("    {instruction}"));
        if !self.is_true(task, step) {
            self.note("      (that is not so)".into());
            return Err(Stop::ConditionFails);
        }
        let Some(printed) = step["command"].as_str() else {
            if let Some(command) = Command::of_text(text(&step["text"])) {
                self.log.steps.insert(Kind::RestorePool);
                self.run(&command, Kind::RestorePool, &instruction);
                return Ok(());
            }
            if !instruction.starts_with("wait") {
                return Err(Stop::Ends(Ending::StepForPerson));
            }
            self.world.settle();
            return Ok(());
        };
        let line = self.completed(task, step, printed)?;
        self.note(format!("      $ {line}"));
        let Some(command) = Command::parse(&line) else {
            return Err(Stop::Ends(self.fail(None, (Rule::UnknownCommand, line))));
        };
        let Some(kind) = command.kind() else {
            return match command {
                Command::ListMore => Ok(()),
                Command::Again => Err(Stop::BeginsAgain),
                _ => Err(Stop::Ends(Ending::StepForPerson)),
            };
        };
        self.log.steps.insert(kind);
        if line != printed && kind != Kind::Simulate {
            let breach = (Rule::PlaceholderReachesServer, printed.into());
            self.report(Some(kind), [breach]);
        }
        match &command {
            Command::StateAssigner => return Err(Stop::BeginsAgain),
            Command::Simulate(args) => self.simulate(task, args, depth)?,
            _ => self.run(&command, kind, &instruction),
        }
        self.check_claim(task, &command, text(&step["text"]));
        Ok(())
    }

    /// Returns whether a condition of a step is true. The person agrees to all that the record does
    /// not contradict, which leaves the most to the program.
    fn is_true(&self, task: &Task<'_>, step: &Value) -> bool {
        if !text(&step["makeSure"]).contains("new pods get addresses again") {
            return true;
        }
        let steps = list(&task.problem["steps"]).iter();
        let mut restarts = 0;
        for later in steps.skip_while(|other| *other != step) {
            restarts += match Command::parse(text(&later["command"])) {
                Some(Command::DeletePods(names)) => names.len(),
                Some(Command::RestartCalicoNode(_)) => 1,
                _ => 0,
            };
        }
        let room = self.world.prospect().room;
        room.values().all(|room| *room >= restarts)
    }

    /// Replaces the placeholders of a command.
    fn completed(&mut self, task: &Task<'_>, step: &Value, line: &str) -> Result<String, Stop> {
        let range = match list(&step["placeholders"]) {
            [] => return Ok(line.into()),
            [word] if word == "CIDR" => self.range_for(task, &instruction(step), line),
            _ => None,
        };
        let Some(range) = range else {
            let why = format!("the step does not say how to complete {line}");
            return Err(Stop::Ends(self.fail(None, (Rule::UnknownCommand, why))));
        };
        // The name of a field of a reservation contains the word, too.
        let parts = line.split("reservedCIDRs");
        let parts = Vec::from_iter(parts.map(|part| part.replace("CIDR", &range.to_string())));
        let mut line = parts.join("reservedCIDRs");
        // Without blocks, only the person knows the block size of a deleted pool.
        if text(&step["makeSure"]).contains("block size") {
            let bits = range.max_prefix_len();
            let guess = format!("={} ", bits - 6);
            line = line.replace(&guess, &format!("={} ", bits - BLOCK_BITS));
            if !line.contains("--block-size") {
                let pool = line.split([' ', '=']).nth(3).expect("a name").to_owned();
                line += &format!(" --block-size {pool}={}", bits - BLOCK_BITS);
            }
        }
        Ok(line)
    }

    /// Returns the range that an instruction asks for. A new one is as small as it may be.
    fn range_for(&self, task: &Task<'_>, instruction: &str, line: &str) -> Option<IpNet> {
        let record = &self.world.record;
        if line.to_lowercase().contains("reserv") {
            let networks = if instruction.contains("Service") {
                &record.service_networks
            } else {
                &record.node_networks
            };
            // The problem names the pool or an address, and so the family.
            let about = task.problem.to_string();
            let is_of_v6 = ["v6", "fd00:"].iter().any(|part| about.contains(part));
            let networks = networks.iter().copied();
            return networks.min_by_key(|net| net.addr().is_ipv6() != is_of_v6);
        }
        if instruction.contains("deleted pool") {
            let is_of_v6 = instruction.contains("fd00:");
            let mut deleted = record.deleted_pools.iter().copied();
            return deleted.find(|cidr| cidr.addr().is_ipv6() == is_of_v6);
        }
        let prefix = prefix_in(instruction)?;
        let family = if instruction.contains("IPv6") {
            Family::V6
        } else {
            Family::V4
        };
        let host_bits = family.bits().checked_sub(prefix)?;
        let pools = self.world.pools();
        let mut ranges = FREE_RANGES.map(|number| range(family, number, host_bits));
        ranges.find(|range| pools.iter().all(|pool| pool.addr() != range.addr()))
    }

    /// Runs `simulate`, and takes the steps that it prints.
    fn simulate(&mut self, task: &Task<'_>, args: &[String], depth: usize) -> Result<(), Stop> {
        let kind = Some(Kind::Simulate);
        if depth > 2 {
            let why = "simulate only leads to itself".into();
            return Err(Stop::Ends(self.fail(kind, (Rule::NeverEnds, why))));
        }
        let args = Vec::from_iter(args.iter().map(String::as_str));
        let result = ask(&self.world, &args).unwrap_or_else(Value::from);
        if let Some(refusal) = result["summary"]["refusal"].as_str() {
            return Err(Stop::Ends(
                self.fail(kind, (Rule::DoesNotWork, refusal.into())),
            ));
        }
        let steps = list(&result["summary"]["steps"]);
        if steps.is_empty() {
            let why = format!("simulate gives no step: {}", text(&result));
            return Err(Stop::Ends(self.fail(kind, (Rule::DoesNotWork, why))));
        }
        let mut steps = steps.iter();
        steps.try_for_each(|step| self.take(task, step, depth + 1))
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
        self.report(Some(kind), rules::of_command(&before, &after, instruction));
        self.world.settle();
        let breaches = rules::of_consequences(kind, &before.record, &self.world.record);
        self.report(Some(kind), breaches);
    }

    fn check_claim(&mut self, task: &Task<'_>, command: &Command, text: &str) {
        let claim = match Claim::of(text) {
            Ok(Some(claim)) => claim,
            Ok(None) => return,
            Err(breach) => return self.report(command.kind(), [breach]),
        };
        self.log.claims += 1;
        let record = &self.world.record;
        let started = task.pods.difference(&record.waiting()).count();
        let failure = match (claim, command) {
            (Claim::Starts(count), _) if started < count => format!("{started} have started"),
            (Claim::MakesRoom, _) if started == 0 => {
                let room = self.world.prospect().room;
                if room.iter().any(|(n, room)| *room > task.prospect.room[n]) {
                    return;
                }
                "no node has more room".into()
            }
            (Claim::GivesTunnel, Command::RestartCalicoNode(node))
                if record.node(node).is_some_and(|node| node.tunnel.is_none()) =>
            {
                format!("{node} has no tunnel address")
            }
            _ => return,
        };
        self.report(command.kind(), [(Rule::FalseClaim, failure)]);
    }

    fn note(&mut self, line: String) {
        self.log.lines.push(line);
    }

    fn report(&mut self, step: Option<Kind>, breaches: impl IntoIterator<Item = Breach>) {
        for (rule, why) in breaches {
            self.note(format!("      !!! {rule:?}: {why}"));
            self.log.violations.push(Violation { rule, step });
        }
    }

    fn fail(&mut self, step: Option<Kind>, breach: Breach) -> Ending {
        self.report(step, [breach]);
        Ending::BrokenRule
    }
}
