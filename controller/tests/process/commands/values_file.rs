//! Edits and applies the values file, as a reader of the manual does.

use ipam::{Clock as _, SystemClock};
use ipam_inspect::brake::proposed_permit;

use super::Shell;
use super::incidents::{OPERATIONS, blocks_below, output, section};

pub(super) fn write(shell: &Shell, values: &str) {
    std::fs::write(shell.folder.path().join("values.yaml"), values).expect("written");
}

/// Drops the comments, and replaces a text that occurs once in the rest.
pub(super) fn edit(shell: &Shell, old: &str, new: &str) {
    let values = std::fs::read_to_string(shell.folder.path().join("values.yaml")).expect("found");
    let values: String = values
        .split_inclusive('\n')
        .filter(|line| !line.trim_start().starts_with('#'))
        .collect();
    assert_eq!(values.matches(old).count(), 1, "{old} in {values}");
    write(shell, &values.replace(old, new));
}

pub(super) fn add_to_config(shell: &Shell, lines: &str) {
    edit(shell, "config:\n", &format!("config:\n{lines}"));
}

/// Returns the first YAML block of a section.
pub(super) fn documented_lines(page: &str, heading: &str) -> String {
    let text = section(page, heading);
    let (_, rest) = text.split_once("```yaml\n").expect("a YAML block");
    rest.split_once("```").expect("an end").0.to_owned()
}

pub(super) fn pause() -> String {
    documented_lines(OPERATIONS, "Pausing the operator")
}

/// Returns the manual's example of a permit, with the line that the programs suggest now.
pub(super) fn permit() -> String {
    let example = documented_lines(OPERATIONS, "Permit a mass release");
    let (parent, _) = example.split_once("allow:").expect("a permit");
    format!("{parent}{}\n", proposed_permit(800, SystemClock.now()))
}

pub(super) fn apply_command() -> String {
    blocks_below(OPERATIONS, "Changing one setting").concat()
}

pub(super) fn apply(shell: &Shell) {
    output(shell, &apply_command());
}
