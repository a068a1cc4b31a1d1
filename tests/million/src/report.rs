//! Table of checks with expected and measured values.

/// One row of the table.
struct Check {
    what: String,
    found: String,
    wanted: String,
    holds: bool,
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

    /// Adds a check that a number is at most `most`; a missing number fails.
    pub fn at_most(&mut self, what: impl Into<String>, found: Option<f64>, most: f64, unit: &str) {
        let text = found.map_or_else(|| "none".into(), |n| format!("{n:.2} {unit}"));
        self.lines.push(Check {
            what: what.into(),
            found: text,
            wanted: format!("≤ {most:.2} {unit}"),
            holds: found.is_some_and(|n| n <= most),
        });
    }

    /// Adds a number without a requirement.
    pub fn note(&mut self, what: impl Into<String>, found: impl std::fmt::Display) {
        self.lines.push(Check {
            what: what.into(),
            found: found.to_string(),
            wanted: "–".into(),
            holds: true,
        });
    }

    /// Adds a check that two texts are equal.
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
            holds,
        });
    }

    /// Prints the table.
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
                if line.holds { "pass" } else { "FAIL" }
            );
        }
    }

    /// Returns the numbers of passed and failed checks.
    pub fn count(&self) -> (usize, usize) {
        let passed = self.lines.iter().filter(|line| line.holds).count();
        (passed, self.lines.len() - passed)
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
}
