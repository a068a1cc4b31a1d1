//! Arguments that several commands share.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;

use chrono::{DateTime, TimeDelta, Utc};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};
use ipam::{Clock as _, SystemClock};
use ipam_accounting::schedule::GracePeriods;
use ipam_dump::CompleteKind;
use ipam_objects::ApiGroup;
use ipam_objects::text::{duration, ip, namespace_name, time};

use crate::Error;
use crate::output::OutputArgs;
use crate::snapshot::Source;

/// The options that are on the command line, and do not come from a variable or a default.
///
/// It must be the first field of a struct, because the later ones remove their options.
#[derive(Clone, Debug, Default)]
pub struct Given(BTreeSet<String>);

impl Given {
    /// Returns whether the option of the field with this name is on the command line.
    pub(crate) fn has(&self, field: &str) -> bool {
        self.0.contains(field)
    }
}

impl FromArgMatches for Given {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let ids = matches.ids().map(clap::Id::as_str);
        let given = ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
        Ok(Self(given.map(str::to_owned).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

impl Args for Given {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// The cluster to connect to.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Cluster")]
pub struct ClusterArgs {
    /// Which options are on the command line.
    #[command(flatten)]
    pub given: Given,

    /// Path to the kubeconfig file. Default: KUBECONFIG, ~/.kube/config, or the pod's service
    /// account.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,

    /// Kubeconfig context to use. Default: the current context.
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,

    /// API group of the cluster's IPAM objects: projectcalico.org/v3 or crd.projectcalico.org/v1.
    /// Default: detected from the cluster.
    #[arg(long, value_name = "GROUP", env = "CALICO_API_GROUP", value_parser = ApiGroup::named)]
    pub api_group: Option<ApiGroup>,
}

impl ClusterArgs {
    /// Returns whether the command line names the API group.
    pub(crate) fn names_group(&self) -> bool {
        self.given.has("api_group")
    }
}

/// Source of the objects: files or a cluster.
#[derive(Clone, Debug, Default, Args)]
pub struct InputArgs {
    /// Read a dump instead of a cluster. Accepts the output of `ipamctl collect FILE` or `kubectl
    /// get -o yaml` as files, directories, archives or support bundles. `-` reads standard input.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["kubeconfig", "context", "api_group"])]
    pub from: Vec<PathBuf>,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

/// Options that determine which addresses are leaked, and when the operator would release them.
#[derive(Clone, Debug, Args)]
pub struct GracePeriodArgs {
    /// How long an address must be leaked before the operator releases it, such as 90s or 1h. With
    /// 0, the operator releases only leaked addresses on deleted nodes.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "15m")]
    pub leak_grace_period: TimeDelta,

    /// Assume that the dump contains every object of this kind, so that a missing object counts as
    /// deleted. Kinds: Pod, Node, VirtualMachine, VirtualMachineInstance.
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub complete: Vec<CompleteKind>,

    /// Time to use as the current time, in RFC 3339 format. Default: now, but `stuck`, `check` and
    /// `explain` diagnose the waiting pods in a dump from `collect` as of its time.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub now: Option<DateTime<Utc>>,
}

impl GracePeriodArgs {
    /// Returns the grace periods.
    pub fn limits(&self) -> GracePeriods {
        GracePeriods {
            grace: self.leak_grace_period,
            ..GracePeriods::default()
        }
    }

    /// Returns the time as of which the addresses are judged.
    pub fn now(&self) -> DateTime<Utc> {
        self.now.unwrap_or_else(|| SystemClock.now())
    }
}

/// The options of the commands that judge a cluster or dump, and print the result. `O` is
/// `OptOutArgs` for those that have the option `--config`.
#[derive(Debug, Args)]
pub struct CommonArgs<O: Args = ()> {
    /// Options for verdicts and grace periods.
    #[command(flatten)]
    pub judging: GracePeriodArgs,

    /// Further opt-outs.
    #[command(flatten)]
    pub opt_outs: O,

    /// Source of the objects.
    #[command(flatten)]
    pub source: InputArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

impl<O: Args> CommonArgs<O> {
    /// Returns the files or the cluster that the options name.
    pub(crate) fn input(&self) -> Source<'_> {
        Source::input(&self.source, &self.judging.complete)
    }

    /// Returns the time as of which the addresses are judged.
    pub(crate) fn now(&self) -> DateTime<Utc> {
        self.judging.now()
    }
}

/// The namespace whose addresses a command shows.
#[derive(Clone, Debug, Default, Args)]
pub struct NamespaceArgs {
    /// Select only the pods and virtual machines in this namespace, and their addresses.
    #[arg(short, long, value_name = "NAME", value_parser = namespace_name)]
    pub namespace: Option<String>,

    /// Select all namespaces. This is the default.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    pub all_namespaces: bool,
}

impl NamespaceArgs {
    /// Returns whether an owner in this namespace is shown. `None` is an owner without a namespace,
    /// such as a node.
    pub fn selects(&self, namespace: Option<&str>) -> bool {
        self.namespace
            .as_deref()
            .is_none_or(|wanted| namespace == Some(wanted))
    }
}

/// Options of commands that write to the cluster.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct WriteArgs {
    /// Show the changes without applying them.
    #[arg(long)]
    pub dry_run: bool,

    /// Apply the changes without asking for confirmation.
    #[arg(short, long, conflicts_with = "dry_run")]
    pub yes: bool,
}

/// Parses an address, as [`ip`] does.
///
/// # Errors
/// The text is not an address.
pub fn address_of(text: &str) -> Result<IpAddr, Error> {
    ip(text).map_err(|_| Error::Address(text.into()))
}

/// Parses addresses, of which each text may have several between commas or spaces.
///
/// # Errors
/// A part is not an address, or a text is empty.
pub(crate) fn addresses_of<'a>(
    texts: impl Iterator<Item = &'a String>,
) -> Result<Vec<IpAddr>, Error> {
    let separates = |c: char| c == ',' || c.is_whitespace();
    let parts = texts.flat_map(|text| {
        let parts = text.split(separates).filter(|part| !part.is_empty());
        parts.chain(text.chars().all(separates).then_some(text.as_str()))
    });
    parts.map(address_of).collect()
}
