//! The command line. The configuration flags are generated from the list of configuration keys.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use chrono::{DateTime, Utc};
use clap::{Arg, ArgMatches, Args, FromArgMatches, Parser, Subcommand, ValueEnum};
use ipam_dump::CompleteKind;
use ipam_objects::program::version_and_revision;
use ipam_objects::text::time;

use crate::config::Overrides;
use crate::config::keys::{KEYS, Key, ValueKind};

/// Releases leaked IP addresses and empty blocks in Calico IPAM, and frees addresses whose
/// cooldown has ended.
#[derive(Debug, Parser)]
#[command(name = "ipam-operator", version = version_and_revision())]
pub struct Cli {
    /// Command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// Commands of the operator.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run the operator.
    Run(Box<RunArgs>),
    /// Show the effective configuration and the source of each value.
    Config(Box<ConfigArgs>),
    /// Check the health of a running operator. Exits with status 0 if the operator is healthy, and
    /// with 1 otherwise.
    Healthcheck(HealthcheckArgs),
}

/// Arguments of `healthcheck`.
#[derive(Debug, Args)]
pub struct HealthcheckArgs {
    /// URL of the endpoint to check, such as http://ipam-operator:9094/readyz.
    #[arg(long, value_name = "URL")]
    pub url: String,

    /// Skip TLS certificate verification.
    #[arg(long)]
    pub insecure: bool,
}

/// Output format of a fast-forward simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TimelineFormat {
    /// Human-readable text.
    Text,
    /// A single JSON document.
    Json,
}

/// Output format of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ConfigFormat {
    /// A table.
    Table,
    /// A YAML list.
    Yaml,
    /// A JSON list.
    Json,
}

/// Sources of the configuration.
#[derive(Debug, Args)]
pub struct ConfigSources {
    /// Path to the configuration file. A running operator reloads the file when it changes.
    #[arg(long, value_name = "FILE", env = "IPAM_OPERATOR_CONFIG")]
    pub config: Option<PathBuf>,

    /// Values given as flags.
    #[command(flatten)]
    pub flags: Flags,
}

impl ConfigSources {
    /// Returns the values given by flags and environment variables.
    pub fn given(&self) -> Overrides {
        let text = |text: OsString| text.to_string_lossy().into_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        Overrides {
            flags: self.flags.0.clone(),
            variables: variables.collect(),
        }
    }

    /// Returns the path of the configuration file; `None` if none was given.
    pub fn file(&self) -> Option<PathBuf> {
        self.config
            .clone()
            .filter(|path| !path.as_os_str().is_empty())
    }
}

/// Selection of the cluster.
#[derive(Debug, Args)]
pub struct ClusterArgs {
    /// Path to the kubeconfig file. Default: KUBECONFIG, ~/.kube/config, or the pod's service
    /// account.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,

    /// Kubeconfig context to use. Default: the current context.
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
}

/// Arguments of `config`.
#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// Sources of the configuration.
    #[command(flatten)]
    pub sources: ConfigSources,

    /// Selection of the cluster, which is queried only if one of these flags is given.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output format.
    #[arg(short, long, value_enum, ignore_case = true, default_value_t = ConfigFormat::Table)]
    pub output: ConfigFormat,

    /// Print the JSON schema of the configuration file instead of the configuration.
    #[arg(long)]
    pub schema: bool,
}

/// Arguments of `run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// Run a simulation on dumps written by `kubectl get -o yaml` (or `-o json`) instead of
    /// connecting to a cluster. Accepts files, directories, archives and support bundles. Use `-`
    /// for standard input.
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["kubeconfig",
        "context"])]
    pub load: Vec<PathBuf>,

    /// Selection of the cluster.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Sources of the configuration.
    #[command(flatten)]
    pub sources: ConfigSources,

    /// When the simulation ends, write the resulting objects to this file.
    #[arg(long, value_name = "FILE", requires = "load")]
    pub save: Option<PathBuf>,

    /// Time at which the simulation starts (RFC 3339). Default: the system time.
    #[arg(long, value_name = "TIME", value_parser = time, requires = "load")]
    pub now: Option<DateTime<Utc>>,

    /// Assume that the dump contains every object of this kind, even if it has none at all, or none
    /// for some namespaces or nodes. Kinds: Pod, Node, VirtualMachine, VirtualMachineInstance.
    #[arg(long, value_name = "KIND", value_delimiter = ',', requires = "load")]
    pub complete: Vec<CompleteKind>,

    /// Skip the waiting time between actions in the simulation, and exit when no actions remain.
    #[arg(long, requires = "load")]
    pub fast_forward: bool,

    /// Output format of --fast-forward.
    #[arg(short, long, value_enum, ignore_case = true, default_value_t = TimelineFormat::Text,
        requires = "fast_forward")]
    pub output: TimelineFormat,
}

/// Values of the configuration flags, by configuration key.
#[derive(Clone, Debug, Default)]
pub struct Flags(BTreeMap<&'static str, String>);

/// Returns the flag of a configuration key, if the key has one.
fn flag_argument(key: &Key) -> Option<Arg> {
    let flag = key.flag?;
    let variable = key.variable().unwrap_or_default();
    let default = if key.default == "null" {
        String::new()
    } else {
        format!(" Default: {}.", key.default)
    };
    let help = format!(
        "{} ({}){default} [key: {}] [env: {variable}]",
        key.help,
        key.kind.allowed(),
        key.path
    );
    let arg = Arg::new(key.path)
        .long(flag)
        .help(help)
        .help_heading("Configuration");
    Some(match key.kind {
        ValueKind::Flag => arg
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .value_name("true|false"),
        _ => arg.value_name("VALUE"),
    })
}

impl Args for Flags {
    fn augment_args(command: clap::Command) -> clap::Command {
        command.args(KEYS.iter().filter_map(flag_argument))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = BTreeMap::new();
        for key in KEYS {
            if key.flag.is_some()
                && let Some(text) = matches.get_one::<String>(key.path)
            {
                flags.insert(key.path, text.clone());
            }
        }
        Ok(Self(flags))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
