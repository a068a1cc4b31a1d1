//! The step that adds a pool. Only a person knows which addresses are free in the network.

use ipam::model::{Allocatable, Pool, PoolKind};
use ipam::pools::{Family, Use};
use ipam::store::Row;
use ipam_accounting::facts::TUNNEL_TYPES;
use ipnet::IpNet;
use serde_json::{Map, Value, json};

use crate::{Command, Facts, Step};

/// What a person replaces by the range of the pool.
const CIDR: &str = "CIDR";
/// Prefix length of the ranges from which the pool of a trial comes.
const LARGEST: u8 = 8;

/// A pool that does not exist yet.
pub(crate) struct NewPool<'a> {
    pub name: String,
    family: Family,
    /// The pool whose settings it gets.
    like: Option<&'a Row<PoolKind>>,
    /// A block of a deleted pool, whose place it takes.
    orphan: Option<IpNet>,
    block_size: u8,
    /// Length of its prefix; a shorter one does as well.
    prefix: u8,
}

/// Returns the step that adds a pool with the settings of the first of `like`, and at least so many
/// blocks. `achieves` is a clause that follows "which".
pub(crate) fn add_pool(
    facts: &Facts<'_>,
    family: Family,
    like: &[String],
    blocks: u128,
    achieves: &str,
) -> Step {
    NewPool::new(facts, family, like)
        .with_blocks(blocks)
        .step(facts, achieves)
}

/// Returns the first block of a family that lies in no pool.
fn first_orphan(facts: &Facts<'_>, family: Family) -> Option<IpNet> {
    let mut blocks = facts.cache.tracker.blocks();
    let (cidr, _) = blocks.find(|(cidr, pool)| pool.is_none() && Family::of(*cidr) == family)?;
    Some(cidr)
}

impl<'a> NewPool<'a> {
    /// Describes a pool of one block, with the settings of the first of `like`.
    pub fn new(facts: &Facts<'a>, family: Family, like: &[String]) -> Self {
        let find = |name: &String| facts.pools.iter().find(|row| row.key == *name);
        let like = like.iter().find_map(find);
        let orphan = match like {
            Some(_) => None,
            None => first_orphan(facts, family),
        };
        let block_size = match (like, orphan) {
            (Some(row), _) => row.value.block_size,
            (None, Some(block)) => block.prefix_len(),
            (None, None) => family.bits() - 6,
        };
        let stem = like.map_or_else(|| format!("ipv{}", family.number()), |row| row.key.clone());
        let mut names = (1 + usize::from(like.is_some())..).map(|n| format!("{stem}-{n}"));
        Self {
            name: names
                .find(|name| find(name).is_none())
                .unwrap_or(stem.clone()),
            family,
            like,
            orphan,
            block_size,
            prefix: block_size,
        }
    }

    /// Returns the number of addresses in each of its blocks.
    pub fn block_addresses(&self) -> u128 {
        1 << self.family.bits().saturating_sub(self.block_size).min(64)
    }

    /// Makes it large enough for so many blocks.
    pub fn with_blocks(mut self, blocks: u128) -> Self {
        let bits = blocks.clamp(1, 1 << 24).next_power_of_two().ilog2() as u8;
        self.prefix = self.block_size.saturating_sub(bits).max(LARGEST);
        self
    }

    /// Returns the pool for a trial, in a range that no network routes.
    pub fn for_trial(&self) -> Option<(IpNet, Pool)> {
        let first = match self.family {
            Family::V4 => [240, 0, 0, 0].into(),
            Family::V6 => [0x100, 0, 0, 0, 0, 0, 0, 0u16].into(),
        };
        let cidr = IpNet::new(first, self.prefix).ok()?;
        let like = self.like.map(|row| row.value.clone());
        let like = like.unwrap_or_else(|| Pool {
            cidr: Ok(cidr),
            block_size: self.block_size,
            node_selector: "all()".into(),
            namespace_selector: String::new(),
            allowed_uses: [Use::Workload, Use::Tunnel]
                .map(|u| u.as_str().into())
                .into(),
            manual: false,
            disabled: false,
            deleting: false,
            allocatable: Allocatable::True,
        });
        let pool = Pool {
            cidr: Ok(cidr),
            disabled: false,
            deleting: false,
            allocatable: Allocatable::True,
            ..like
        };
        Some((cidr, pool))
    }

    /// Returns the step that creates it. `achieves` is a clause that follows "which".
    pub fn step(&self, facts: &Facts<'_>, achieves: &str) -> Step {
        let settings = self.settings(facts);
        let settings = settings
            .iter()
            .map(|(key, value)| format!(", {}: {value}", json!(key)));
        let object = format!(
            r#"{{"apiVersion": "{}", "kind": "IPPool", "metadata": {{"name": {}}}, "spec": {{"cidr": "{CIDR}"{}}}}}"#,
            facts.group.api_version(),
            json!(self.name),
            String::from_iter(settings)
        );
        let command = Command::kubectl("create -f -").with_input(object);
        let step = Step::run(
            format!("add a pool, which {achieves}"),
            command.with_placeholder(CIDR),
        );
        let unused = format!(
            "{CIDR} is an IPv{} range that nothing else uses, /{} or larger",
            self.family.number(),
            self.prefix
        );
        step.after_checking(match (self.like, self.orphan) {
            (Some(_), _) => unused,
            (None, Some(block)) => format!(
                "{CIDR} and the settings are those of the deleted pool, which contained {block}"
            ),
            (None, None) => format!("{unused}, and that the settings suit your network"),
        })
    }

    /// Returns its fields other than the CIDR, without those that have their default.
    fn settings(&self, facts: &Facts<'_>) -> Map<String, Value> {
        let stored = self.like.and_then(|row| row.extra.text());
        let stored = stored.and_then(|text| serde_json::from_str::<Value>(text).ok());
        let stored = stored.and_then(|object| object["spec"].as_object().cloned());
        let mut spec = stored.unwrap_or_else(|| self.guessed_settings(facts));
        let defaults = [
            json!(null),
            json!(false),
            json!(""),
            json!("Never"),
            json!("all()"),
            json!("Automatic"),
            json!(["Workload", "Tunnel"]),
        ];
        spec.retain(|key, value| key != "cidr" && key != "disabled" && !defaults.contains(value));
        spec.insert("blockSize".into(), self.block_size.into());
        spec
    }

    /// Returns Calico's usual settings, with the encapsulation for which the nodes have tunnels.
    fn guessed_settings(&self, facts: &Facts<'_>) -> Map<String, Value> {
        let cache = facts.cache;
        let has_tunnel = |name: &str| {
            let nodes = cache.live_nodes().filter_map(|node| cache.node_facts(node));
            let mut tunnels = nodes.flat_map(|node| &node.tunnels);
            tunnels.any(|t| TUNNEL_TYPES.get(usize::from(t.tunnel)) == Some(&name))
        };
        let mode = match self.family {
            Family::V4 if has_tunnel("vxlanTunnelAddress") => Some("vxlanMode"),
            Family::V4 if has_tunnel("ipipTunnelAddress") => Some("ipipMode"),
            Family::V6 if has_tunnel("vxlanV6TunnelAddress") => Some("vxlanMode"),
            _ => None,
        };
        let mut spec = Map::from_iter(mode.map(|mode| (mode.into(), "Always".into())));
        spec.insert("natOutgoing".into(), (self.family == Family::V4).into());
        if let Some(Row { value: pool, .. }) = self.like {
            spec.insert("nodeSelector".into(), json!(pool.node_selector));
            spec.insert("namespaceSelector".into(), json!(pool.namespace_selector));
        }
        spec
    }
}
