//! What all commands tolerate: options before the name of the command, as in `kubectl --context
//! prod get pods`, spaces around a word, any case of a fixed value, and empty variables.

use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, Command};

/// Options with a value that may precede the command. They are not global options of the parser,
/// because not every command has them.
const WITH_VALUE: [&str; 5] = [
    "--kubeconfig",
    "--context",
    "--api-group",
    "--namespace",
    "-n",
];
/// The same for options without a value.
const FLAGS: [&str; 3] = ["--all-namespaces", "-A", "--allow-version-mismatch"];

/// Returns the command line of the process, with the name of the command before its options.
pub(crate) fn command_line() -> Vec<OsString> {
    command_first(std::env::args_os().map(trimmed).collect())
}

/// Removes the spaces around a word, such as the carriage return of a script from Windows, unless
/// they belong to the name of a file.
fn trimmed(word: OsString) -> OsString {
    let Some(text) = word.to_str().filter(|text| text.trim() != *text) else {
        return word;
    };
    let value = text.split_once('=').map_or(text, |(_, value)| value);
    if [text, value].iter().any(|name| Path::new(name).exists()) {
        word
    } else {
        text.trim().into()
    }
}

/// Makes the arguments of all commands ignore the case of fixed values, and empty variables.
pub(crate) fn tolerant(parser: Command) -> Command {
    let tolerate = |mut arg: Arg| {
        let variable = arg.get_env().and_then(std::env::var_os);
        if variable.is_some_and(|value| value.is_empty()) {
            arg = arg.env(None);
        }
        let takes_values = arg.get_action().takes_values();
        arg.ignore_case(takes_values)
    };
    parser.mut_subcommands(|command| command.mut_args(tolerate))
}

fn command_first(mut words: Vec<OsString>) -> Vec<OsString> {
    let mut at = 1;
    while let Some(word) = words.get(at) {
        let word = word.to_string_lossy().into_owned();
        at += match word.split_once('=') {
            Some((name, _)) if WITH_VALUE.contains(&name) => 1,
            None if WITH_VALUE.contains(&word.as_str()) => 2,
            None if FLAGS.contains(&word.as_str()) => 1,
            _ => {
                if word != "help" {
                    words[1..=at].rotate_right(1);
                }
                break;
            }
        };
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_moves_before_leading_options() {
        for (given, want) in [
            (
                "--kubeconfig k check -o json",
                "check --kubeconfig k -o json",
            ),
            ("--context=a -A -n b top", "top --context=a -A -n b"),
            ("--context show check", "check --context show"),
            ("--context a --help", "--help --context a"),
            ("show --context a", "show --context a"),
            ("--kubeconfig k", "--kubeconfig k"),
            ("--kubeconfig", "--kubeconfig"),
        ] {
            let words = |line: &str| {
                let words = std::iter::once("ipamctl").chain(line.split(' '));
                words.map(OsString::from).collect::<Vec<_>>()
            };
            assert_eq!(command_first(words(given)), words(want));
        }
    }
}
