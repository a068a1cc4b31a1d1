//! Table of checks with expected and measured values.
//!
//! A wrong result is a fault of the product on any machine. A missed limit is a regression of its
//! speed or memory, or a busy machine. A goal is only printed.

/// What a row of the table says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Figure,
    Pass,
    GoalMet,
    GoalMissed,
    LimitMissed,
    WrongResult,
}

impl Verdict {
    fn text(self) -> &'static str {
        match self {
            Self::Figure => "",
            Self::Pass => "pass",
            Self::GoalMet => "goal met",
            Self::GoalMissed => "goal not met",
            Self::LimitMissed => "LIMIT MISSED",
            Self::WrongResult => "WRONG RESULT",
        }
    }
}

/// One row of the table.
struct Check {
    what: String,
    found: String,
    wanted: String,
    verdict: Verdict,
}

/// Checks of one variant.
pub struct Checks {
    variant: String,
    lines: Vec<Check>,
}

impl Checks {
    /// Creates an empty table.
    pub fn new(variant: impl Into<String>) -> Self {
        Self {
            variant: variant.into(),
            lines: Vec::new(),
        }
    }

    /// Adds a limit: a number must be at most `most`; a missing number fails.
    pub fn at_most(&mut self, what: impl Into<String>, found: Option<f64>, most: f64, unit: &str) {
        let text = found.map_or_else(|| "none".into(), |n| format!("{n:.2} {unit}"));
        let holds = found.is_some_and(|n| n <= most);
        self.lines.push(Check {
            what: what.into(),
            found: text,
            wanted: format!("≤ {most:.2} {unit}"),
            verdict: if holds {
                Verdict::Pass
            } else {
                Verdict::LimitMissed
            },
        });
    }

    /// Adds a number that should be at most `most`, and never fails.
    pub fn goal(&mut self, what: impl Into<String>, found: f64, most: f64, unit: &str) {
        self.lines.push(Check {
            what: what.into(),
            found: format!("{found:.2} {unit}"),
            wanted: format!("– (goal: {most:.2} {unit})"),
            verdict: if found <= most {
                Verdict::GoalMet
            } else {
                Verdict::GoalMissed
            },
        });
    }

    /// Adds a number without a requirement.
    pub fn note(&mut self, what: impl Into<String>, found: impl std::fmt::Display) {
        self.lines.push(Check {
            what: what.into(),
            found: found.to_string(),
            wanted: "–".into(),
            verdict: Verdict::Figure,
        });
    }

    /// Adds a check of a result: two texts must be equal.
    pub fn is(
        &mut self,
        what: impl Into<String>,
        found: impl Into<String>,
        wanted: impl Into<String>,
    ) {
        let (found, wanted) = (found.into(), wanted.into());
        let holds = found == wanted;
        self.lines.push(Check {
            what: what.into(),
            found,
            wanted,
            verdict: if holds {
                Verdict::Pass
            } else {
                Verdict::WrongResult
            },
        });
    }

    /// Prints the table, and then the rows that fail.
    pub fn print(&self) {
        println!(
            "\n{}\n\n| | measured | required | |\n|---|---|---|---|",
            self.variant
        );
        for line in &self.lines {
            println!(
                "| {} | {} | {} | {} |",
                line.what,
                line.found,
                line.wanted,
                line.verdict.text()
            );
        }
        println!();
        for verdict in [Verdict::LimitMissed, Verdict::WrongResult] {
            for line in self.with(verdict) {
                println!("{}: {}: {}", verdict.text(), line.what, line.found);
            }
        }
    }

    fn with(&self, verdict: Verdict) -> impl Iterator<Item = &Check> {
        self.lines
            .iter()
            .filter(move |line| line.verdict == verdict)
    }

    /// Returns the numbers of passed and failed checks.
    pub fn count(&self) -> (usize, usize) {
        let failed = self
            .with(Verdict::WrongResult)
            .chain(self.with(Verdict::LimitMissed));
        let failed = failed.count();
        (self.lines.len() - failed, failed)
    }

    /// Returns 1 for a wrong result, otherwise 3 for a missed limit, otherwise 0.
    pub fn exit_status(&self) -> u8 {
        if self.with(Verdict::WrongResult).next().is_some() {
            1
        } else if self.with(Verdict::LimitMissed).next().is_some() {
            3
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_above_its_limit_or_missing_fails() {
        let mut checks = Checks::new("x");
        checks.at_most("a", Some(2.0), 2.0, "s");
        checks.at_most("b", Some(2.1), 2.0, "s");
        checks.at_most("c", None, 2.0, "s");
        checks.is("d", "1", "2");
        assert_eq!(checks.count(), (1, 3));
    }

    #[test]
    fn a_goal_never_fails_and_a_missed_limit_does_not_hide_a_wrong_result() {
        let mut checks = Checks::new("x");
        checks.goal("a", 4.0, 2.5, "×");
        checks.is("b", "none", "none");
        assert_eq!((checks.exit_status(), checks.count()), (0, (2, 0)));
        checks.at_most("c", Some(751.0), 750.0, "MB");
        assert_eq!(checks.exit_status(), 3);
        checks.is("d", "1", "none");
        assert_eq!(checks.exit_status(), 1);
    }
}
