//! The arguments of `simulate`, and the limits of a simulation.

use clap::{ArgGroup, Args};
use ipam::assign::DEFAULT_MAX_BLOCKS;
use ipam::model::Config;
use ipam::pools::Family;
use ipam::selector::Selector;
use ipam_objects::text::{boolean, cidr, integer, ip, namespace_name, pool_or_cidr};
use ipnet::IpNet;

use super::refused;
use crate::Error;
use crate::args::{GracePeriodArgs, InputArgs};
use crate::assigner::AssignerArgs;
use crate::output::OutputArgs;
use crate::snapshot::has_configuration;

/// Limits of a simulation, well above the largest clusters. It needs about 3 kB for each block.
const MAX_NODES: usize = 10_000;
const MAX_PODS: usize = 2_000_000;
const MAX_BLOCKS: usize = 600_000;

/// Arguments of `simulate`.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("changes").required(true).multiple(true),
    group = ArgGroup::new("new_nodes").args(["add_nodes", "nodes"]),
    group = ArgGroup::new("plan").args(["new_cluster", "cidr"]).multiple(true)
        .conflicts_with_all(["from", "kubeconfig", "context", "complete", "node_labels", "on_nodes",
            "namespace", "add_pool", "pool_selector", "disable_pool", "reclaim_leaks"]),
    after_long_help = "\
Changes to pools, reservations and settings apply first, followed by waiting pods, new nodes \
     and added pods. If new pools and reservations are safe to create, the commands are printed. \
     The exit status is 2 if a new pool or reservation is unsafe, or if a pod or tunnel gets no \
     address. It is also 2 if the changes cause a finding about a pool. For a planned cluster, the \
     exit status is 2 if no block size works."
)]
pub struct SimulateArgs {
    /// Number of nodes to add, at most 10000.
    #[arg(long, value_name = "N", group = "changes",
        value_parser = count::<1, MAX_NODES>, allow_negative_numbers = true)]
    pub add_nodes: Option<usize>,

    /// Like --add-nodes, but implies --new-cluster if there is no kubeconfig or --from.
    #[arg(long, value_name = "N", group = "changes", value_parser = count::<1, MAX_NODES>,
        allow_negative_numbers = true)]
    pub nodes: Option<usize>,

    /// Labels of the new nodes, separated by commas.
    #[arg(long, value_name = "KEY=VALUE", requires = "new_nodes", value_delimiter = ',',
        value_parser = label)]
    pub node_labels: Vec<(String, String)>,

    /// Pods on each new node. Default: the cluster average. For a planned cluster: 110, or 0 with
    /// --add-pods.
    #[arg(long, value_name = "N", requires = "new_nodes", value_parser = count::<0, 10_000>,
        allow_negative_numbers = true)]
    pub pods_per_node: Option<usize>,

    /// Number of pods to add, spread evenly across existing and new nodes.
    #[arg(long, visible_alias = "pods", value_name = "N", group = "changes",
        value_parser = count::<1, MAX_PODS>, allow_negative_numbers = true)]
    pub add_pods: Option<usize>,

    /// Place the --add-pods pods only on nodes that match this Calico selector.
    #[arg(long, value_name = "SELECTOR", requires = "add_pods", value_parser = selector)]
    pub on_nodes: Option<Selector>,

    /// Namespace of the new pods, whose labels and annotations select pools. Default: a namespace
    /// without either.
    #[arg(short, long, value_name = "NAME", value_parser = namespace_name)]
    pub namespace: Option<String>,

    /// Add a pool with the existing pools' encapsulation. A name such as POOL-2 copies all settings
    /// from POOL. Nodes try pools in name order. Default names: new-pool, new-pool-2 and so on.
    #[arg(long, value_name = "[NAME=]CIDR", group = "changes", value_parser = new_pool)]
    pub add_pool: Vec<(Option<String>, IpNet)>,

    /// Set the node selector of a pool.
    #[arg(long, value_name = "POOL=SELECTOR", group = "changes", value_parser = pool_selector)]
    pub pool_selector: Vec<(String, String)>,

    /// Disable a pool. Its pods keep their addresses, and its tunnels move.
    #[arg(long, value_name = "POOL", group = "changes", value_parser = pool_or_cidr)]
    pub disable_pool: Vec<String>,

    /// Block size (prefix length) of a new or existing pool. An existing pool's addresses are
    /// reassigned. For a planned cluster: comma-separated sizes to compare.
    #[arg(long, value_name = "[POOL=]SIZE", group = "changes", value_delimiter = ',',
        value_parser = block_size)]
    pub block_size: Vec<(Option<String>, u8)>,

    /// Reserve addresses or CIDRs, separated by commas.
    #[arg(long, value_name = "CIDR", group = "changes", value_delimiter = ',',
        value_parser = reserved)]
    pub reserve: Vec<IpNet>,

    /// Turn strict affinity on, or off with `false`.
    #[arg(long, value_name = "BOOL", group = "changes", num_args = 0..=1,
        default_missing_value = "true", value_parser = boolean)]
    pub strict_affinity: Option<bool>,

    /// Maximum blocks per node and address family; 0 means the default of 20. Requires strict
    /// affinity.
    #[arg(long, value_name = "N", group = "changes", value_parser = integer::<u32>,
        allow_negative_numbers = true)]
    pub max_blocks_per_host: Option<u32>,

    /// Release the leaked addresses that no safeguard protects, and the empty blocks of deleted
    /// nodes.
    #[arg(long, group = "changes")]
    pub reclaim_leaks: bool,

    /// Plan a new cluster, and recommend IPv4 and IPv6 pool sizes and a block size.
    #[arg(long, group = "changes")]
    pub new_cluster: bool,

    /// Plan a new cluster, and compare block sizes for a pool with this CIDR.
    #[arg(long, value_name = "CIDR", group = "changes", value_parser = cidr)]
    pub cidr: Option<IpNet>,

    /// Tunnel addresses per node in a planned cluster, one each for IP in IP, VXLAN and WireGuard.
    /// Default: 1.
    #[arg(long, value_name = "N", value_parser = count::<0, 3>, allow_negative_numbers = true)]
    pub tunnels: Option<usize>,

    /// Options for verdicts and grace periods.
    #[command(flatten)]
    pub judging: GracePeriodArgs,

    /// Who assigns the addresses.
    #[command(flatten)]
    pub assigner: AssignerArgs,

    /// Source of the objects.
    #[command(flatten)]
    pub source: InputArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Why the value of an option is invalid.
#[derive(Debug, thiserror::Error)]
enum InvalidValue {
    #[error("expected a whole number from {least} to {most}")]
    Count { least: usize, most: usize },
    #[error("expected a label such as zone=a")]
    Label,
    #[error("{0}; expected a Calico selector such as \"zone == 'a'\"")]
    Selector(<Selector as std::str::FromStr>::Err),
    #[error("expected a pool and its selector, such as \"new-pool=zone == 'a'\"")]
    PoolSelector,
    #[error("expected a prefix length from 20 to 32 for IPv4, or from 116 to 128 for IPv6")]
    BlockSize,
    /// The message of the parser of a pool's name, an address or a CIDR.
    #[error("{0}")]
    Syntax(String),
}

fn count<const LEAST: usize, const MOST: usize>(text: &str) -> Result<usize, InvalidValue> {
    let number = integer::<usize>(text).ok();
    let number = number.filter(|n| (LEAST..=MOST).contains(n));
    number.ok_or(InvalidValue::Count {
        least: LEAST,
        most: MOST,
    })
}

fn label(text: &str) -> Result<(String, String), InvalidValue> {
    match text.split_once('=').map(|(k, v)| (k.trim(), v.trim())) {
        Some((key, value)) if !key.is_empty() && !value.contains('=') => {
            Ok((key.into(), value.into()))
        }
        _ => Err(InvalidValue::Label),
    }
}

fn selector(text: &str) -> Result<Selector, InvalidValue> {
    text.parse().map_err(InvalidValue::Selector)
}

/// Splits `[POOL=]VALUE`.
fn split_pool(text: &str) -> Result<(Option<String>, &str), InvalidValue> {
    match text.split_once('=') {
        Some((pool, value)) => {
            let pool = pool_or_cidr(pool).map_err(InvalidValue::Syntax)?;
            Ok((Some(pool), value))
        }
        None => Ok((None, text)),
    }
}

fn new_pool(text: &str) -> Result<(Option<String>, IpNet), InvalidValue> {
    let (name, value) = split_pool(text)?;
    let net = cidr(value).map_err(InvalidValue::Syntax)?;
    Ok((name, net.trunc()))
}

fn pool_selector(text: &str) -> Result<(String, String), InvalidValue> {
    match split_pool(text) {
        // Otherwise the first sign of `==` would have ended the name.
        Ok((Some(pool), value)) if !value.starts_with('=') && !pool.ends_with('!') => {
            selector(value).map(|_| (pool, value.into()))
        }
        _ => Err(InvalidValue::PoolSelector),
    }
}

fn block_size(text: &str) -> Result<(Option<String>, u8), InvalidValue> {
    let (pool, value) = split_pool(text)?;
    match integer::<u8>(value.trim().trim_start_matches('/')) {
        Ok(size @ (20..=32 | 116..=128)) => Ok((pool, size)),
        _ => Err(InvalidValue::BlockSize),
    }
}

fn reserved(text: &str) -> Result<IpNet, InvalidValue> {
    let net = ip(text).map(IpNet::from).or_else(|_| cidr(text));
    net.map(|net| net.trunc()).map_err(InvalidValue::Syntax)
}

/// Returns the family of the pools that can have a block size.
pub(super) fn family_of(block_size: u8) -> Family {
    if block_size <= 32 {
        Family::V4
    } else {
        Family::V6
    }
}

/// Requires that a pool can have a block size.
pub(super) fn check_block_size(cidr: IpNet, size: u8) -> Result<(), Error> {
    if family_of(size) != Family::of(cidr) {
        let family = family_of(size).number();
        return refused(format!(
            "block size {size} is for IPv{family}, not for {cidr}"
        ));
    }
    if size < cidr.prefix_len() {
        return refused(format!(
            "{cidr} is smaller than one /{size} block. Choose another --block-size"
        ));
    }
    Ok(())
}

impl SimulateArgs {
    /// Returns the number of new nodes.
    pub(super) fn new_nodes(&self) -> Option<usize> {
        self.add_nodes.or(self.nodes)
    }

    /// Returns whether `--nodes` can only mean a planned cluster, because there is none to read.
    /// `--add-nodes` never does: a script that has lost its kubeconfig must fail.
    pub(super) fn has_only_a_plan(&self) -> bool {
        let changes_a_cluster = self.reclaim_leaks
            || self.namespace.is_some()
            || self.on_nodes.is_some()
            || !self.node_labels.is_empty()
            || !self.add_pool.is_empty()
            || !self.pool_selector.is_empty()
            || !self.disable_pool.is_empty();
        let cluster = &self.source.cluster;
        let has_input = !self.source.from.is_empty()
            || cluster.kubeconfig.is_some()
            || cluster.context.is_some()
            || has_configuration();
        self.nodes.is_some() && !changes_a_cluster && !has_input
    }

    /// Returns an IPAM configuration with the changes.
    pub(super) fn config(&self, mut config: Config) -> Result<Config, Error> {
        config.strict_affinity = self.strict_affinity.unwrap_or(config.strict_affinity);
        config.max_blocks_per_host =
            (self.max_blocks_per_host).unwrap_or(config.max_blocks_per_host);
        let is_stored = self.strict_affinity.is_none() && self.max_blocks_per_host.is_none();
        let checked = if is_stored {
            config.validate_stored()
        } else {
            config.validate()
        };
        let Err(why) = checked else {
            return Ok(config);
        };
        let is_limit = config.max_blocks_per_host > 0 && !config.strict_affinity;
        let remedy = match self.strict_affinity {
            None if is_limit => ". Add --strict-affinity",
            Some(false) if is_limit => ". Use --max-blocks-per-host 0",
            _ => "",
        };
        refused(format!(
            "the IPAM configuration would be invalid, because {why}{remedy}"
        ))
    }
}

/// Refuses a simulation that would take minutes or gigabytes. `host_bits` are those of the smallest
/// blocks.
pub(super) fn check_size(
    nodes: usize,
    pods: usize,
    host_bits: u8,
    config: &Config,
) -> Result<(), Error> {
    if pods > MAX_PODS {
        return refused(format!(
            "cannot simulate {pods} new pods, because the limit is {MAX_PODS}"
        ));
    }
    let limit = config.max_blocks_per_host.max(DEFAULT_MAX_BLOCKS) as usize;
    let blocks = (pods >> host_bits.min(16)).min(nodes.saturating_mul(limit));
    if blocks > MAX_BLOCKS {
        return refused(format!(
            "cannot simulate {blocks} new blocks, because the limit is {MAX_BLOCKS}. Choose \
             larger blocks or fewer pods"
        ));
    }
    Ok(())
}

/// Returns how many of `pods` the node at an index gets, if they are spread over `nodes`.
pub(super) fn share(pods: usize, nodes: usize, index: usize) -> usize {
    pods / nodes + usize::from(index < pods % nodes)
}
