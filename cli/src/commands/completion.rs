//! The commands `completion` and `man`: completion scripts and manual pages.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use ipam_dump::files::write_file;

use crate::Error;
use crate::output::CommandResult;

/// Arguments of `completion`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Load the completions in the current shell:
  bash: source <(ipamctl completion bash)
  zsh:  source <(ipamctl completion zsh)
  fish: ipamctl completion fish | source")]
pub struct CompletionArgs {
    /// Shell to print the script for.
    #[arg(value_enum)]
    pub shell: Shell,
}

/// Arguments of `man`.
#[derive(Debug, Args)]
pub struct ManArgs {
    /// Directory to write the man pages to.
    #[arg(value_name = "DIRECTORY")]
    pub folder: PathBuf,
}

/// Runs the command `completion` for the command line `cli`.
pub(crate) fn run(args: &CompletionArgs, mut cli: Command) -> CommandResult {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut cli, "ipamctl", &mut script);
    CommandResult::done(String::from_utf8_lossy(&script))
}

/// Runs the command `man` for the command line `cli`.
///
/// # Errors
/// A page cannot be written.
pub(crate) fn man(args: &ManArgs, cli: Command) -> Result<CommandResult, Error> {
    let failed = |e| Error::File(args.folder.display().to_string(), e);
    std::fs::create_dir_all(&args.folder).map_err(failed)?;
    let mut cli = cli.disable_help_subcommand(true);
    cli.build();
    pages(&cli, &args.folder)?;
    Ok(CommandResult::default())
}

/// Writes the pages of a command and its subcommands.
fn pages(command: &Command, folder: &Path) -> Result<(), Error> {
    let page = Man::new(command.clone());
    let path = folder.join(page.get_filename());
    let failed = |e: io::Error| Error::File(path.display().to_string(), e);
    write_file(&path, &[], failed, |out| page.render(out).map_err(failed))?;
    let mut shown = command.get_subcommands().filter(|c| !c.is_hide_set());
    shown.try_for_each(|subcommand| pages(subcommand, folder))
}
