//! Entry point of `ipamctl`.

use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory as _;
use clap::error::{ContextKind, ErrorKind};
use ipam_jemalloc as _;
use ipam_objects::text::duration;
use ipamctl::command_line::Cli;
use ipamctl::help::with_help;

/// Parses the command line. A program that is installed as `kubectl-ipam` is called as a plugin of
/// kubectl, and says so in its help.
fn parsed() -> Result<Cli, clap::Error> {
    let program = std::env::args_os().next().unwrap_or_default();
    let is_plugin = Path::new(&program).file_stem() == Some("kubectl-ipam".as_ref());
    let command = if is_plugin {
        with_help(Cli::command().bin_name("kubectl ipam"), "kubectl ipam")
    } else {
        with_help(Cli::command(), "ipamctl")
    };
    ipamctl::compat::parse(command)
}

/// Returns what to write instead of the argument that has caused an error.
fn replacement(e: &clap::Error) -> Option<&'static str> {
    let context = |kind| e.get(kind).map(ToString::to_string);
    if context(ContextKind::InvalidSubcommand).is_some_and(|word| word == "ipam") {
        return Some("omit the word ipam, as in `ipamctl show`");
    }
    let has = |wanted: &str| std::env::args_os().any(|word| word == wanted);
    let option = context(ContextKind::InvalidArg)?;
    match (e.kind(), option.split([' ', '=']).next()?) {
        (ErrorKind::UnknownArgument, "--config" | "-c") => Some(
            "instead of calicoctl's --config, select the cluster with --kubeconfig and --context",
        ),
        (ErrorKind::MissingRequiredArgument, "<ADDRESS>...") => {
            Some("to release all leaked addresses, run `ipamctl release --all-leaked`")
        }
        (ErrorKind::InvalidValue, "--output")
            if context(ContextKind::InvalidValue)?.contains(['.', '/']) =>
        {
            Some(
                "-o selects an output format. To write a calicoctl report, run `ipamctl check \
                 --report FILE`",
            )
        }
        (ErrorKind::UnknownArgument, word) if duration(word).is_ok() && has("--watch") => {
            Some("an interval needs an equals sign, as in --watch=5s")
        }
        (ErrorKind::UnknownArgument, "--as" | "--as-group" | "--as-uid") => {
            Some("to act as another user, set `as` for the user in a kubeconfig")
        }
        (ErrorKind::UnknownArgument, word) if word.starts_with('-') => None,
        (ErrorKind::UnknownArgument, word) if Path::new(word).exists() => {
            Some("to read a dump, put --from before the file name")
        }
        (ErrorKind::UnknownArgument, _) if has("explain") => {
            Some("join the kind and the name with a slash, as in `ipamctl explain pod/NAME`")
        }
        _ => None,
    }
}

fn main() -> ExitCode {
    ipam_objects::program::set_revision(ipam_revision::revision!());
    match parsed() {
        Ok(cli) => ipamctl::run(&cli),
        Err(e) => {
            drop(e.print());
            if let Some(text) = replacement(&e) {
                ipamctl::output::note(format_args!("note: {text}"));
            }
            // An invalid command line exits with `FAILED`, because clap's own status 2 means
            // `PROBLEMS` here.
            if e.use_stderr() {
                ipamctl::FAILED.into()
            } else {
                ExitCode::SUCCESS
            }
        }
    }
}
