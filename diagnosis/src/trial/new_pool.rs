//! A pool that does not exist yet. Only a person knows which addresses are free in the network.

use std::net::IpAddr;

use ipam::capacity::by_name::serves_only_by_name;
use ipam::model::{Allocatable, Pool, PoolKind};
use ipam::pools::{Family, Use};
use ipam::store::Row;
use ipam_accounting::set::overlap;
use ipam_objects::wire::{state_modes, stored_spec};
use ipnet::IpNet;
use serde_json::{Map, Value, json};

use super::Trial;
use crate::facts::cidrs_of;
use crate::{Command, Facts, Step, changes, runbooks};

/// Prefix length of the largest pool that is advised.
const LARGEST: u8 = 8;

/// The fields for encapsulation, NAT and the export of routes, also as early versions spell them.
const NETWORK_SETTINGS: [&str; 6] = [
    "ipipMode",
    "vxlanMode",
    "natOutgoing",
    "disableBGPExport",
    "ipip",
    "nat-outgoing",
];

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
    OfDeleted { remains: IpNet, is_block: bool },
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

/// Returns the number of addresses in a block with this prefix length.
pub(crate) fn block_addresses(family: Family, block_size: u8) -> u128 {
    1 << family.bits().saturating_sub(block_size).min(64)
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
    pools
        .iter()
        .find(|row| row.key == stem && row.value.cidr.as_ref().is_ok_and(is_of_family))
}

/// Returns a block, or else the address of a pod, that shows that a pool of the family was deleted.
fn remains_of_pool(facts: &Facts<'_>, family: Family) -> Option<IpNet> {
    let pools = cidrs_of(facts.pools);
    let is_outside = |net: &IpNet| {
        Family::of(*net) == family && !pools.iter().any(|pool| pool.contains(&net.addr()))
    };
    let blocks = facts.cache.blocks().map(|(_, block)| block.cidr);
    let ips = facts.cache.reported().map(|(ip, _)| IpNet::from(ip));
    blocks
        .filter(is_outside)
        .min()
        .or_else(|| ips.filter(is_outside).min())
}

fn disabled_pool_in_use<'a>(facts: &Facts<'a>, family: Family) -> Option<&'a Row<PoolKind>> {
    let is_in_use = |cidr: &IpNet| Family::of(*cidr) == family && facts.has_blocks(*cidr);
    let mut disabled = facts.pools.iter().filter(|row| {
        (row.value.disabled || row.value.deleting) && row.value.allows(Use::Workload)
    });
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
            range: remains.map_or(Range::Unused, |remains| Range::OfDeleted {
                remains,
                is_block: facts.cache.block_of(remains).is_some(),
            }),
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
        matches!(self.range, Range::OfDeleted { .. })
    }

    /// Returns the number of addresses in each of its blocks.
    pub(crate) fn block_addresses(&self) -> u128 {
        block_addresses(self.family(), self.pool.block_size)
    }

    pub(super) fn family(&self) -> Family {
        Family::of(self.cidr)
    }

    /// Returns where its range must lie. kube-proxy translates the traffic of other addresses, which
    /// network policies then drop.
    fn place(&self) -> String {
        if self.pool.allows(Use::LoadBalancer) && !self.pool.allows(Use::Workload) {
            return "in a network that is routed to the cluster".into();
        }
        format!(
            "within kube-proxy's cluster CIDR (to extend it, see {})",
            runbooks::ADD_POOL
        )
    }

    /// Returns the command that tries the range which a person has chosen.
    pub(crate) fn check_command(&self) -> Command {
        let name = &self.name;
        let command = Command::simulate_pool(name);
        if !matches!(self.range, Range::OfDeleted { is_block: true, .. }) {
            return command;
        }
        let size = format!("{name}={}", self.pool.block_size);
        command.words("--block-size").value(size)
    }

    pub(super) fn step(&self, facts: &Facts<'_>) -> Step {
        let version = self.family().number();
        match self.range {
            Range::Unused => {
                let text = format!(
                    "add an IPv{version} pool. This command only checks the range and prints the \
                     steps"
                );
                let prefix = self.cidr.prefix_len();
                Step::run(text, self.check_command()).after_checking(format!(
                    "CIDR is an unused /{prefix} or larger range {}",
                    self.place()
                ))
            }
            Range::OfDeleted { remains, is_block } => {
                let options = if is_block {
                    "If that pool had a nodeSelector, pass it with --pool-selector"
                } else {
                    "Pass that pool's block size with --block-size, and its nodeSelector, if it \
                     had one, with --pool-selector"
                };
                let text = "recreate the deleted pool. This command only checks the range and \
                    prints the steps";
                Step::run(text, self.check_command()).after_checking(format!(
                    "CIDR is the range of the deleted pool, which contained {remains}. {options}"
                ))
            }
            Range::Chosen => self
                .conditions(facts)
                .into_iter()
                .fold(self.creation(facts), Step::after_checking),
        }
    }

    fn creation(&self, facts: &Facts<'_>) -> Step {
        let Self {
            name, cidr, pool, ..
        } = self;
        let state = if pool.disabled {
            ", initially disabled"
        } else {
            ""
        };
        if let Some(settings) = self.settings(facts) {
            let step = Step::run(
                format!("create pool {name}{state}"),
                changes::create(self.object(facts, &settings)),
            );
            return match model_of(facts.pools, name, self.family()) {
                Some(_) => step,
                None => step.after_checking(
                    "the new pool should have the same encapsulation and NAT settings as the other \
                     pools",
                ),
            };
        }
        let text = format!(
            "create pool {name} with cidr {cidr}, blockSize {}, nodeSelector `{}` and disabled set \
             to {}. Its encapsulation and NAT settings cannot be inferred from other pools, so use \
             its original manifest or the template in the runbook",
            pool.block_size, pool.node_selector, pool.disabled
        );
        Step::see(text, runbooks::LOST_POOL)
    }

    /// Returns what no trial can find out about a chosen range.
    fn conditions(&self, facts: &Facts<'_>) -> [String; 2] {
        let cidr = self.cidr;
        let is_unused = match facts.unseen_users() {
            Some(unseen) => {
                format!(
                    "nothing outside the cluster uses {cidr}, and that no {unseen} uses it either, \
                     as not all of them could be checked"
                )
            }
            None => format!("nothing outside the cluster uses {cidr}"),
        };
        [is_unused, format!("the range is {}", self.place())]
    }

    /// Returns the IPPool as a line of JSON.
    fn object(&self, facts: &Facts<'_>, settings: &Map<String, Value>) -> String {
        let settings = settings
            .iter()
            .map(|(key, value)| format!(", {}: {value}", json!(key)));
        format!(
            r#"{{"apiVersion": "{}", "kind": "IPPool", "metadata": {{"name": {}}}, "spec": {{"cidr": "{}"{}}}}}"#,
            facts.group.api_version(),
            json!(self.name),
            self.cidr,
            settings.collect::<String>()
        )
    }

    /// Returns its fields other than the CIDR; `None` if there is no pool to copy them from. A copy
    /// keeps the defaults that its model states, because some components of Calico assume none.
    fn settings(&self, facts: &Facts<'_>) -> Option<Map<String, Value>> {
        // The pods of a deleted pool depend on its own settings.
        let pools = cidrs_of(facts.pools);
        let is_without_pool = |ip: &IpAddr| !pools.iter().any(|pool| pool.contains(ip));
        if facts
            .cache
            .reported()
            .any(|(ip, _)| self.cidr.contains(&ip) && is_without_pool(&ip))
        {
            return None;
        }
        let model = model_of(facts.pools, &self.name, self.family());
        let mut spec = model
            .and_then(spec_with_modes)
            .or_else(|| self.usual_settings(facts))?;
        spec.retain(|key, _| key != "cidr" && key != "disabled");
        spec.insert("blockSize".into(), self.pool.block_size.into());
        let copied_selector = spec.get("nodeSelector").and_then(Value::as_str);
        let copied_selector = copied_selector.filter(|selector| !selector.is_empty());
        if self.pool.node_selector != copied_selector.unwrap_or("all()") {
            spec.insert("nodeSelector".into(), json!(self.pool.node_selector));
        }
        if self.pool.disabled {
            spec.insert("disabled".into(), true.into());
        }
        Some(spec)
    }

    /// Returns the [`NETWORK_SETTINGS`] of the pools that pods use, if they agree.
    fn usual_settings(&self, facts: &Facts<'_>) -> Option<Map<String, Value>> {
        let is_used = |row: &&Row<PoolKind>| {
            let pool = &row.value;
            pool.allows(Use::Workload)
                && !serves_only_by_name(pool)
                && pool.cidr.as_ref().is_ok_and(|cidr| {
                    Family::of(*cidr) == self.family()
                        && (!pool.disabled || facts.has_blocks(*cidr) && !overlap(*cidr, self.cidr))
                })
        };
        let mut all = facts.pools.iter().filter(is_used).map(|row| {
            let mut spec = spec_with_modes(row)?;
            spec.retain(|key, value| {
                let is_off = matches!(value, Value::Null | Value::Bool(false));
                NETWORK_SETTINGS.contains(&key.as_str()) && !is_off
            });
            Some(spec)
        });
        let first = all.next()??;
        all.all(|other| other.as_ref() == Some(&first))
            .then_some(first)
    }
}

fn spec_with_modes(row: &Row<PoolKind>) -> Option<Map<String, Value>> {
    let mut spec = stored_spec(row)?;
    state_modes(&mut spec);
    Some(spec)
}
