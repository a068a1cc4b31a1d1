//! A pool that does not exist yet. Only a person knows which addresses are free in the network.

use std::net::IpAddr;

use ipam::model::{Allocatable, Pool, PoolKind};
use ipam::pools::{Family, Use, enabled};
use ipam::store::Row;
use ipam_accounting::facts::TUNNEL_TYPES;
use ipnet::IpNet;
use serde_json::{Map, Value, json};

use super::Trial;
use crate::{Command, Facts, Step};

/// Prefix length of the largest pool that is advised.
const LARGEST: u8 = 8;

/// The condition on the range of a new pool for pods. kube-proxy translates the traffic of other
/// addresses, which network policies then drop.
const CLUSTER_CIDR: &str = "within kube-proxy's cluster CIDR";

/// The condition on that of a pool for load balancers, whose clients are outside the cluster.
const ROUTED: &str = "in a network that is routed to the cluster";

/// A pool that a step adds.
#[derive(Clone, Debug)]
pub(crate) struct NewPool {
    pub name: String,
    /// Until a person has chosen one, a range of the same size that no network routes.
    pub cidr: IpNet,
    pub pool: Pool,
    range: Range,
}

/// What is known of the range of a new pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Range {
    /// A person has chosen it.
    Chosen,
    /// Any unused one will do.
    Unused,
    /// It is that of a deleted pool, which contained this block or address.
    OfDeleted(IpNet),
}

/// Returns a pool with Calico's defaults.
pub fn default_pool(cidr: IpNet, block_size: u8) -> Pool {
    let uses = [Use::Workload, Use::Tunnel].map(|purpose| purpose.as_str().to_owned());
    Pool {
        cidr: Ok(cidr),
        block_size,
        node_selector: "all()".into(),
        namespace_selector: String::new(),
        allowed_uses: uses.into(),
        manual: false,
        disabled: false,
        deleting: false,
        allocatable: Allocatable::Unstated,
    }
}

/// Returns the pool whose settings a new one gets: `zone-a` for the name `zone-a-2`.
pub fn model_of<'p>(
    pools: &'p [Row<PoolKind>],
    name: &str,
    family: Family,
) -> Option<&'p Row<PoolKind>> {
    let (stem, number) = name.rsplit_once('-')?;
    number.parse::<u32>().ok()?;
    let is_of_family = |cidr: &IpNet| Family::of(*cidr) == family;
    let mut pools = pools.iter();
    pools.find(|row| row.key == stem && row.value.cidr.as_ref().is_ok_and(is_of_family))
}

/// Returns a block, or else the address of a pod, that shows that a pool of the family was deleted.
fn remains_of_pool(facts: &Facts<'_>, family: Family) -> Option<IpNet> {
    let tracker = &facts.cache.tracker;
    let mut blocks = tracker.blocks();
    if let Some((cidr, _)) =
        blocks.find(|(cidr, pool)| pool.is_none() && Family::of(*cidr) == family)
    {
        return Some(cidr);
    }
    let pools = Vec::from_iter(tracker.pools().filter_map(|(_, _, cidr)| cidr));
    let is_outside = |ip: &IpAddr| !pools.iter().any(|pool| pool.contains(ip));
    let ips = facts.cache.reported().map(|(ip, _)| ip);
    let of_family = ips.filter(|ip| Family::of_ip(*ip) == family);
    of_family.filter(is_outside).min().map(IpNet::from)
}

fn disabled_pool_in_use<'a>(facts: &Facts<'a>, family: Family) -> Option<&'a Row<PoolKind>> {
    let is_in_use = |cidr: &IpNet| Family::of(*cidr) == family && facts.has_blocks(*cidr);
    let mut disabled = facts.pools.iter().filter(|row| row.value.disabled);
    disabled.find(|row| row.value.cidr.as_ref().is_ok_and(is_in_use))
}

impl NewPool {
    /// Returns a pool whose range and settings a person has chosen.
    pub(super) fn chosen(name: &str, cidr: IpNet, pool: Pool) -> Self {
        Self {
            name: name.into(),
            cidr,
            pool,
            range: Range::Chosen,
        }
    }

    /// Returns a pool of one block, with the settings of the first of `like`. Without such a pool, it
    /// takes the place of a deleted one, or else of a disabled one that is in use.
    pub(crate) fn like(trial: &Trial<'_>, family: Family, like: &[String]) -> Self {
        let facts = trial.facts();
        let find = |name: &String| facts.pools.iter().find(|row| row.key == *name);
        let model = like.iter().find_map(find);
        let remains = match model {
            Some(_) => None,
            None => remains_of_pool(facts, family),
        };
        let model = match (model, remains) {
            (None, None) => disabled_pool_in_use(facts, family),
            _ => model,
        };
        let block_size = match (model, remains) {
            (Some(row), _) => row.value.block_size,
            (None, Some(block)) if facts.cache.block_of(block).is_some() => block.prefix_len(),
            (None, _) => family.bits() - 6,
        };
        let stem = model.map_or_else(|| format!("ipv{}", family.number()), |row| row.key.clone());
        let mut names = (1 + usize::from(model.is_some())..).map(|n| format!("{stem}-{n}"));
        let name = names.find(|name| trial.pool(name).is_none());
        let earlier = trial.new_pools().count() as u8;
        let first: IpAddr = match family {
            Family::V4 => [240u8.saturating_add(earlier), 0, 0, 0].into(),
            Family::V6 => [0x100, earlier.into(), 0, 0, 0, 0, 0, 0u16].into(),
        };
        let cidr = IpNet::new(first, block_size).unwrap_or(first.into());
        let settings =
            model.map_or_else(|| default_pool(cidr, block_size), |row| row.value.clone());
        Self {
            name: name.unwrap_or_default(),
            cidr,
            pool: Pool {
                cidr: Ok(cidr),
                disabled: false,
                deleting: false,
                allocatable: Allocatable::True,
                ..settings
            },
            range: remains.map_or(Range::Unused, Range::OfDeleted),
        }
    }

    /// Makes it large enough to give each node blocks for its number of pods, and to have at least
    /// so many addresses.
    pub(crate) fn for_nodes(mut self, pods: impl Iterator<Item = usize>, addresses: u128) -> Self {
        let per_block = self.block_addresses();
        // Windows keeps four addresses of its block, and a tunnel takes one.
        let for_nodes = pods.map(|pods| (pods as u128 + 5).div_ceil(per_block));
        let blocks = for_nodes.sum::<u128>().max(addresses.div_ceil(per_block));
        let bits = blocks.clamp(1, 1 << 24).next_power_of_two().ilog2() as u8;
        let prefix = self.pool.block_size.saturating_sub(bits).max(LARGEST);
        self.cidr = IpNet::new(self.cidr.addr(), prefix).unwrap_or(self.cidr);
        self.pool.cidr = Ok(self.cidr);
        self
    }

    pub(super) fn disabled(mut self) -> Self {
        self.pool.disabled = true;
        self
    }

    pub(super) fn is_chosen(&self) -> bool {
        self.range == Range::Chosen
    }

    /// Returns whether it takes the place of a deleted pool, whose size is unknown.
    pub(crate) fn is_deleted_one(&self) -> bool {
        matches!(self.range, Range::OfDeleted(_))
    }

    /// Returns the number of addresses in each of its blocks.
    pub(crate) fn block_addresses(&self) -> u128 {
        let host_bits = self.family().bits().saturating_sub(self.pool.block_size);
        1 << host_bits.min(64)
    }

    fn family(&self) -> Family {
        Family::of(self.cidr)
    }

    /// Returns where its range must lie.
    fn place(&self) -> &'static str {
        if self.pool.allows(Use::LoadBalancer) && !self.pool.allows(Use::Workload) {
            ROUTED
        } else {
            CLUSTER_CIDR
        }
    }

    /// Returns the command that tries the range which a person has chosen.
    pub(crate) fn check_command(&self) -> Command {
        let name = &self.name;
        let command = Command::simulate_pool(name);
        if !self.is_deleted_one() {
            return command;
        }
        let size = format!("{name}={}", self.pool.block_size);
        command.words("--block-size").value(size)
    }

    pub(super) fn step(&self, facts: &Facts<'_>) -> Step {
        let name = &self.name;
        let model = model_of(facts.pools, name, self.family());
        let elsewhere = match model {
            Some(row) if facts.is_managed(&row.key) => {
                " (or add it to spec.calicoNetwork.ipPools of the Installation, if the Tigera \
                 operator is to manage it)"
            }
            _ => "",
        };
        let simulate = self.check_command();
        match self.range {
            Range::Unused => {
                let version = self.family().number();
                let prefix = self.cidr.prefix_len();
                Step::run(
                    format!("check it, and run what this prints to add a pool{elsewhere}"),
                    simulate,
                )
                .after_checking(format!(
                    "CIDR is an IPv{version} range that nothing else uses, /{prefix} or larger, {}",
                    self.place()
                ))
            }
            Range::OfDeleted(remains) => {
                let text = "check them, and run what this prints to create the pool again";
                Step::run(text, simulate).after_checking(format!(
                    "CIDR and the block size are those of the deleted pool, which contained {remains}"
                ))
            }
            Range::Chosen => {
                let state = if self.pool.disabled {
                    ", at first disabled"
                } else {
                    ""
                };
                let create = Command::kubectl("create -f -").with_input(self.object(facts));
                Step::run(format!("create pool {name}{state}{elsewhere}"), create)
                    .after_checking(self.conditions(facts, model.is_some()))
            }
        }
    }

    /// Returns what no trial can find out about a chosen range.
    fn conditions(&self, facts: &Facts<'_>, has_model: bool) -> String {
        let mut nobody = "nothing outside the cluster".to_owned();
        if let Some(unseen) = facts.unseen_users() {
            nobody += &format!(" and no {unseen} that was not read");
        }
        let settings = if has_model {
            ""
        } else {
            "the settings suit your network, that "
        };
        format!(
            "{settings}{nobody} uses {}, and that it lies {}",
            self.cidr,
            self.place()
        )
    }

    /// Returns the IPPool as a line of JSON.
    fn object(&self, facts: &Facts<'_>) -> String {
        let settings = self.settings(facts);
        let settings = settings
            .iter()
            .map(|(key, value)| format!(", {}: {value}", json!(key)));
        format!(
            r#"{{"apiVersion": "{}", "kind": "IPPool", "metadata": {{"name": {}}}, "spec": {{"cidr": "{}"{}}}}}"#,
            facts.group.api_version(),
            json!(self.name),
            self.cidr,
            String::from_iter(settings)
        )
    }

    /// Returns its fields other than the CIDR, without those that have their default.
    fn settings(&self, facts: &Facts<'_>) -> Map<String, Value> {
        let model = model_of(facts.pools, &self.name, self.family());
        let mut spec = model
            .and_then(stored_spec)
            .unwrap_or_else(|| self.usual_settings(facts));
        spec.insert("blockSize".into(), self.pool.block_size.into());
        spec.insert("nodeSelector".into(), json!(self.pool.node_selector));
        spec.insert("disabled".into(), self.pool.disabled.into());
        let defaults = [
            json!(null),
            json!(false),
            json!(""),
            json!("Never"),
            json!("all()"),
            json!("Automatic"),
            json!(["Workload", "Tunnel"]),
        ];
        spec.retain(|key, value| key != "cidr" && !defaults.contains(value));
        spec
    }

    /// Returns the encapsulation and the NAT of an enabled pool for pods, or else a guess.
    fn usual_settings(&self, facts: &Facts<'_>) -> Map<String, Value> {
        let mut pools = enabled(facts.pools, self.family()).into_iter();
        let sibling = pools.find(|other| other.pool.allows(Use::Workload));
        let row = sibling.and_then(|pool| facts.pools.iter().find(|row| row.key == pool.name));
        let Some(mut spec) = row.and_then(stored_spec) else {
            return self.guessed_settings(facts);
        };
        spec.retain(|key, _| ["ipipMode", "vxlanMode", "natOutgoing"].contains(&key.as_str()));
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
        let mode = match self.family() {
            Family::V4 if has_tunnel("vxlanTunnelAddress") => Some("vxlanMode"),
            Family::V4 if has_tunnel("ipipTunnelAddress") => Some("ipipMode"),
            Family::V6 if has_tunnel("vxlanV6TunnelAddress") => Some("vxlanMode"),
            _ => None,
        };
        let mut spec = Map::from_iter(mode.map(|mode| (mode.into(), "Always".into())));
        spec.insert("natOutgoing".into(), (self.family() == Family::V4).into());
        spec
    }
}

fn stored_spec(row: &Row<PoolKind>) -> Option<Map<String, Value>> {
    let object: Value = serde_json::from_str(row.extra.text()?).ok()?;
    object["spec"].as_object().cloned()
}
