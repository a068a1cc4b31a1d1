//! The command `configure`: changes the IPAM configuration.

use clap::{ArgGroup, Args, ValueEnum};
use ipam::model::{Config, ConfigKind};
use ipam::{Change, modify};

use crate::Error;
use crate::args::ClusterArgs;
use crate::commands::show::{Setting, settings};
use crate::output::{CommandResult, OutputArgs};
use crate::snapshot::ClusterClient;

/// Arguments of `configure`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true))]
pub struct ConfigureArgs {
    /// Whether nodes may use only addresses of their own blocks.
    #[arg(long, visible_alias = "strictaffinity", value_name = "BOOL", group = "settings",
        value_parser = boolean)]
    pub strict_affinity: Option<bool>,

    /// Maximum number of blocks per node and address family; 0 means the default of 20. Requires
    /// strict affinity.
    #[arg(long, value_name = "N", group = "settings")]
    pub max_blocks_per_host: Option<u32>,

    /// Whether KubeVirt virtual machines keep their addresses.
    #[arg(long, value_enum, value_name = "MODE", group = "settings")]
    pub kubevirt_ip_persistence: Option<Persistence>,

    /// Time in seconds, from 0 to 1200, during which a released address cannot be assigned again.
    #[arg(long, value_name = "SECONDS", group = "settings",
        value_parser = clap::value_parser!(u32).range(0..=1200))]
    pub ip_cooldown_seconds: Option<u32>,

    /// Show the resulting configuration, and write nothing.
    #[arg(long)]
    pub dry_run: bool,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Whether virtual machines keep their addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum Persistence {
    /// Virtual machines keep their addresses.
    Enabled,
    /// Virtual machines receive a new address when they start.
    Disabled,
}

/// Parses a boolean in the forms that calicoctl accepts.
fn boolean(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Ok(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Ok(false),
        _ => Err("expected true or false".into()),
    }
}

impl ConfigureArgs {
    /// Returns the configuration with the given settings, and the names of these settings. All
    /// others keep their values.
    fn applied(&self, mut config: Config) -> (Config, Vec<&'static str>) {
        let mut set = Vec::new();
        if let Some(strict) = self.strict_affinity {
            config.strict_affinity = strict;
            set.push("StrictAffinity");
        }
        if let Some(max) = self.max_blocks_per_host {
            config.max_blocks_per_host = max;
            set.push("MaxBlocksPerHost");
        }
        if let Some(persistence) = self.kubevirt_ip_persistence {
            config.vm_address_persistence = persistence == Persistence::Enabled;
            set.push("KubeVirtVMAddressPersistence");
        }
        if let Some(seconds) = self.ip_cooldown_seconds {
            config.cooldown_seconds = seconds;
            set.push("IPCooldownSeconds");
        }
        (config, set)
    }
}

/// Runs the command.
///
/// # Errors
/// The settings contradict each other, or the configuration cannot be read or written.
pub fn run(args: &ConfigureArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect(&args.cluster)?;
    let done = cluster.wait(modify::<ConfigKind, _, _, _, _>(
        &cluster.store,
        &(),
        |row| {
            let stored = row.map_or_else(Config::default, |row| row.value.clone());
            let (config, set) = args.applied(stored);
            config.validate().map_err(ipam::Error::InvalidConfig)?;
            let result = (config.clone(), set);
            Ok::<_, ipam::Error>(if args.dry_run {
                Change::Keep(result)
            } else {
                Change::Write(config, result)
            })
        },
    ));
    let (config, set) = done.map_err(ipam::Error::from)?;
    let changed: Vec<Setting> = settings(&config)
        .into_iter()
        .filter(|setting| set.contains(&setting.property))
        .collect();
    let verb = if args.dry_run {
        "Would set"
    } else {
        "Successfully set"
    };
    let line = |s: &Setting| format!("{verb} {} to: {}\n", s.property, s.value);
    let text = args
        .output
        .render(&changed, |_| changed.iter().map(line).collect())?;
    Ok(CommandResult::done(text))
}
