//! Depth-first search over every decision of a schedule.

use std::collections::HashSet;

use super::Explored;

/// A schedule whose next step is decided from outside.
pub(super) trait Schedule {
    /// A decision.
    type Choice: Copy;

    /// Returns the rule that the last decision has broken.
    fn wrong(&mut self) -> Option<String>;

    /// Returns a hash of the state. Two schedules that lead to the same state have the same future.
    fn state(&self) -> u64;

    /// Returns the possible next decisions. If there are none, the schedule must be
    /// [finished](Self::finish).
    fn choices(&self) -> Vec<Self::Choice>;

    /// Executes a decision.
    fn step(&mut self, choice: Self::Choice);

    /// Does the same as [`Self::step`] for a decision that was not tried in this state yet.
    fn try_step(&mut self, choice: Self::Choice) {
        self.step(choice);
    }

    /// Removes decisions that are known to break no rule and to lead to one of the `seen` states.
    /// This only saves time: to try another decision, the schedule must run again from its start.
    fn remove_known(&self, _choices: &mut Vec<Self::Choice>, _seen: &HashSet<u64>) {}

    /// Continues the schedule to its end without alternatives, and checks the result. Adds the
    /// decisions.
    fn finish(&mut self, decisions: &mut Vec<Self::Choice>) -> Result<(), String>;
}

/// Explores every schedule that begins with `start`, up to the first one that breaks a rule. `text`
/// formats its decisions. A state that was seen before is not explored again.
pub(super) fn search<S: Schedule>(
    start: impl Fn() -> S,
    text: impl Fn(&[S::Choice]) -> String,
) -> Explored {
    let (mut out, mut seen) = (Explored::default(), HashSet::new());
    let mut stack = vec![Vec::new()];
    while let (Some(mut decisions), None) = (stack.pop(), &out.violation) {
        let mut schedule = start();
        if let Some((new, tried)) = decisions.split_last() {
            tried.iter().for_each(|c| schedule.step(*c));
            schedule.try_step(*new);
        }
        let mut broken = schedule.wrong();
        while broken.is_none() && seen.insert(schedule.state()) {
            let mut choices = schedule.choices();
            if choices.is_empty() {
                out.schedules += 1;
                broken = schedule.finish(&mut decisions).err();
            }
            schedule.remove_known(&mut choices, &seen);
            let Some((first, others)) = choices.split_first() else {
                break;
            };
            let branch = |c: &S::Choice| decisions.iter().copied().chain([*c]).collect();
            stack.extend(others.iter().map(branch));
            schedule.try_step(*first);
            decisions.push(*first);
            broken = schedule.wrong();
        }
        out.violation = broken.map(|why| (text(&decisions), why));
    }
    out.states = seen.len();
    out
}
