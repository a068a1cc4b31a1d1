//! Several files after one `--from`, also where a version took the second word as another argument.

use clap::error::ErrorKind;
use clap::{Command as Parser, FromArgMatches as _};

use crate::command_line::{Cli, Command};
use crate::leading::{command_line, tolerant};

/// Parses the command line of the process with `parser`, the parser of [`Cli`].
///
/// # Errors
/// The command line is invalid, or asks for help.
pub fn parse(parser: Parser) -> Result<Cli, clap::Error> {
    let mut parser = tolerant(parser);
    for name in ["check", "explain", "show"] {
        // `mut_subcommand` would move the command to the end of the list.
        if let Some(command) = parser.find_subcommand_mut(name) {
            *command = command.clone().mut_arg("from", |from| from.num_args(1..));
        }
    }
    match parser.clone().try_get_matches_from(command_line()) {
        Err(e) if e.kind() == ErrorKind::MissingRequiredArgument => {
            target_after_files(parser).ok_or(e)
        }
        // The other commands take further files only where these cannot be anything else.
        Err(e) if e.use_stderr() => {
            let parser = parser.mut_subcommands(|command| {
                command.mut_args(|arg| {
                    if arg.get_id() == "from" {
                        arg.num_args(1..)
                    } else {
                        arg
                    }
                })
            });
            Cli::from_arg_matches(&parser.try_get_matches_from(command_line()).or(Err(e))?)
        }
        matches => Cli::from_arg_matches(&matches?),
    }
}

/// Parses `explain --from FILE TARGET`, in which `--from` takes the target as a further file.
fn target_after_files(parser: Parser) -> Option<Cli> {
    let optional = |explain: Parser| {
        explain.mut_arg("target", |target| target.required(false).default_value(""))
    };
    let parser = parser.mut_subcommand("explain", optional);
    let matches = parser.try_get_matches_from(command_line()).ok()?;
    let mut files = 0;
    let mut target = None;
    let explain = matches.subcommand_matches("explain")?;
    for values in explain.get_raw_occurrences("from")? {
        files += values.len();
        if values.len() > 1 {
            target = Some(files - 1);
        }
    }
    let mut cli = Cli::from_arg_matches(&matches).ok()?;
    if let Command::Explain(args) = &mut cli.command {
        let files = &mut args.common.source.from;
        args.target = files.remove(target?).to_str()?.into();
    }
    Some(cli)
}
