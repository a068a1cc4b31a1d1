//! Assertions on the commands and the objects in the text that a command prints.

use crate::support::shell::{run, words};
use crate::support::wording::Wording;

/// What a suggested command begins with.
const PROGRAMS: [&str; 4] = ["ipamctl ", "kubectl ", "helm ", "echo '"];

/// The standard output and the standard error of a command.
pub struct Printed(pub String);

impl Printed {
    /// Runs the program.
    pub fn by(args: &[&str]) -> Self {
        let (out, notes, _) = run(args);
        Self(out + &notes)
    }

    /// Returns the suggested commands, which have a line of their own or stand between backticks.
    pub fn commands(&self) -> Vec<&str> {
        self.0
            .split(['\n', '`'])
            .map(str::trim)
            .filter(|part| PROGRAMS.iter().any(|program| part.starts_with(program)))
            .collect()
    }

    /// Asserts that commands with these parts are suggested, in this order.
    #[track_caller]
    pub fn suggests(&self, parts: &[&str]) -> &Self {
        let mut commands = self.commands().into_iter();
        for part in parts {
            let is_next = commands.any(|command| command.contains(part));
            assert!(is_next, "no further command with {part}: {}", self.0);
        }
        self
    }

    /// Asserts that these parts of commands occur nowhere, not even within a sentence.
    #[track_caller]
    pub fn never_suggests(&self, parts: &[&str]) -> &Self {
        self.omits(parts)
    }

    /// Asserts that the text has these identifiers, such as objects, addresses, kinds, settings or
    /// anchors of runbooks. Sentences belong in [`Self::worded`].
    #[track_caller]
    pub fn mentions(&self, identifiers: &[&str]) -> &Self {
        let text = words(&self.0);
        for identifier in identifiers {
            assert!(text.contains(identifier), "no {identifier}: {}", self.0);
        }
        self
    }

    /// Asserts that the text has none of these identifiers.
    #[track_caller]
    pub fn omits(&self, identifiers: &[&str]) -> &Self {
        let text = words(&self.0);
        for identifier in identifiers {
            assert!(!text.contains(identifier), "{identifier}: {}", self.0);
        }
        self
    }

    /// Records the text in the golden file of the test.
    pub fn worded(&self, wording: &Wording) -> &Self {
        wording.add(&self.0);
        self
    }
}
