//! The steps of several remedies, of which one command may end several problems.

use std::cell::RefCell;

use ipam_diagnosis::{Command, Step, Target};

use crate::commands::doctor::steps_text;
use crate::output::Screen;

/// Formats steps, and each command only once: a second `kubectl create` would fail.
#[derive(Default)]
pub(crate) struct StepPrinter {
    printed: RefCell<Vec<Command>>,
}

impl StepPrinter {
    /// Formats the steps of the next remedy.
    pub fn text(&self, steps: &[Step], target: &Target, screen: &Screen) -> String {
        let mut printed = self.printed.borrow_mut();
        let mut steps = steps.to_vec();
        for step in &mut steps {
            match step.command.take() {
                Some(command) if printed.contains(&command) => {
                    step.text = format!("as above, {}", step.text);
                    // What a placeholder must be can differ, such as the size of a pool.
                    if command.placeholders.is_empty() {
                        step.first = None;
                    }
                }
                command => {
                    printed.extend(command.clone());
                    step.command = command;
                }
            }
        }
        steps_text(&steps, target, 3, screen)
    }
}
