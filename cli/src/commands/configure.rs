//! The command `configure`: changes the IPAM configuration.

use clap::{ArgGroup, Args, ValueEnum};
use ipam::model::{Config, ConfigKind};
use ipam::{Row, StoreError, Table};
use ipam_client::KubeStore;
use ipam_objects::capabilities::Feature;
use ipam_objects::text::{boolean, duration, integer};

use crate::Error;
use crate::args::ClusterArgs;
use crate::output::{CommandResult, OutputArgs};
use crate::settings::{Setting, feature_of, settings};
use crate::snapshot::ClusterClient;

/// Arguments of `configure`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true))]
pub struct ConfigureArgs {
    /// Whether nodes can use only addresses from their own blocks.
    #[arg(long, visible_alias = "strictaffinity", value_name = "BOOL", group = "settings",
        value_parser = boolean)]
    pub strict_affinity: Option<bool>,

    /// Maximum number of blocks per node and address family; 0 means the default of 20. Requires
    /// strict affinity.
    #[arg(long, value_name = "N", group = "settings", value_parser = integer::<u32>)]
    pub max_blocks_per_host: Option<u32>,

    /// Whether KubeVirt virtual machines keep their addresses. Disabling this also prevents live
    /// migration. Requires Calico v3.32.
    #[arg(long, value_enum, value_name = "MODE", group = "settings")]
    pub kubevirt_ip_persistence: Option<Persistence>,

    /// Seconds (0 to 1200) before a released address can be reassigned; 0 disables the cooldown.
    /// Requires Calico v3.33.
    #[arg(long, value_name = "SECONDS", group = "settings", value_parser = cooldown)]
    pub ip_cooldown_seconds: Option<u32>,

    /// Show the resulting configuration without applying it.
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

#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a duration from 0 to 1200 seconds, such as 30 or 5m")]
struct InvalidCooldown(String);

/// A configuration with the settings of the command line.
struct Applied {
    config: Config,
    /// Names of these settings.
    set: Vec<&'static str>,
}

/// Parses a cooldown: a number of seconds, or a duration.
fn cooldown(text: &str) -> Result<u32, InvalidCooldown> {
    let whole = duration(text).ok().filter(|d| d.subsec_nanos() == 0);
    let seconds = whole.and_then(|d| u32::try_from(d.num_seconds()).ok());
    match integer(text).ok().or(seconds) {
        Some(seconds) if seconds <= 1200 => Ok(seconds),
        _ => Err(InvalidCooldown(text.into())),
    }
}

impl ConfigureArgs {
    /// Returns the configuration with the given settings. All others keep their values.
    fn applied(&self, mut config: Config) -> Applied {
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
        Applied { config, set }
    }

    /// Requires that Calico has the features of the given settings. A newer CRD would store a
    /// setting that an older Calico ignores.
    fn require_features(&self, cluster: &ClusterClient) -> Result<(), Error> {
        let persistence = self.kubevirt_ip_persistence;
        let cooldown = self.ip_cooldown_seconds.filter(|seconds| *seconds > 0);
        if persistence.is_none() && cooldown.is_none() {
            return Ok(());
        }
        let calico = cluster.capabilities();
        let wanted = [
            persistence.map(|_| ("--kubevirt-ip-persistence", Feature::VmPersistence)),
            cooldown.map(|_| ("--ip-cooldown-seconds", Feature::Cooldown)),
        ];
        let lacking = |(flag, feature)| Some(format!("{flag} {}", calico.requirement(feature)?));
        let lacking: Vec<String> = wanted.into_iter().flatten().filter_map(lacking).collect();
        if lacking.is_empty() {
            Ok(())
        } else {
            Err(Error::Refused(format!(
                "{}; nothing was changed",
                lacking.join("; ")
            )))
        }
    }

    /// Writes the settings, unless this is a dry run. Returns the configuration that was sent.
    async fn write(&self, store: &KubeStore) -> Result<Applied, Error> {
        for _ in 0..ATTEMPTS {
            let row = Table::<ConfigKind>::get(store, &()).await?;
            let before = row.as_ref().map(|row| row.value.clone());
            let Applied { config, set } = self.applied(before.unwrap_or_default());
            config.validate().map_err(ipam::Error::InvalidConfig)?;
            let value = config.clone();
            let answer = match row {
                _ if self.dry_run => return Ok(Applied { config, set }),
                Some(row) => store.update(Row { value, ..row }).await,
                None => Table::<ConfigKind>::create(store, &(), value).await,
            };
            match answer {
                Ok(stored) => {
                    require_stored(&config, &stored.value)?;
                    return Ok(Applied { config, set });
                }
                // Another client has changed the object in the meantime.
                Err(StoreError::Conflict | StoreError::Absent | StoreError::Exists) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Err(StoreError::Conflict.into())
    }
}

/// Maximum number of attempts to write a configuration that others change.
const ATTEMPTS: usize = 10;

/// Requires that the server has stored what was sent.
fn require_stored(sent: &Config, stored: &Config) -> Result<(), Error> {
    let pairs = settings(sent).into_iter().zip(settings(stored));
    let differences: Vec<String> = pairs
        .filter(|(sent, stored)| sent.value != stored.value)
        .map(|(sent, stored)| {
            let needs = feature_of(&sent).map(|f| format!(" (needs Calico {})", f.since()));
            let needs = needs.unwrap_or_default();
            let Setting { property, value } = sent;
            format!("{property} as {}, not {value}{needs}", stored.value)
        })
        .collect();
    if differences.is_empty() {
        Ok(())
    } else {
        Err(Error::Refused(format!(
            "the API server stored {}. All other settings were stored as requested",
            differences.join(", and ")
        )))
    }
}

/// Runs the command.
///
/// # Errors
/// The settings contradict each other or need a newer Calico, or the configuration cannot be read
/// or written.
pub(crate) fn run(args: &ConfigureArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect_to_write(&args.cluster, args.dry_run)?;
    args.require_features(&cluster)?;
    let Applied { config, set } = cluster.wait(args.write(&cluster.store))?;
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
