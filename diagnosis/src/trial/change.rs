//! Changes as data, and what each does to a copy of the IPAM objects.

use std::collections::BTreeSet;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::Time;
use ipam::adopt::Adopt;
use ipam::capacity::Capacity;
use ipam::model::{Allocatable, Config, Pool};
use ipam_accounting::set::Ranges;
use ipam_inspect::client::like_plugin;
use ipnet::IpNet;

use super::users::Protection;
use super::{NewPool, Trial};
use crate::facts::cidrs_of;
use crate::naming::first_unusable;
use crate::need::{Need, PodNeeds};
use crate::placement::Host;

/// What a step does to IPAM.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// All cooling addresses become free.
    Cool,
    /// These leaks are released, and their cooldown ends.
    Release(Vec<IpAddr>),
    /// These empty blocks are released.
    FreeBlocks(Vec<IpNet>),
    /// The addresses that pods and tunnels use in any pool are allocated to them.
    Adopt,
    AddPool(NewPool),
    /// A pool is enabled, of which nobody has said what it is for.
    Enable(String),
    /// A pool is enabled that the user has disabled, or has created disabled, on our advice.
    Reopen(String),
    /// A pool is disabled, once all lists that name it have its successor in its place.
    Disable {
        pool: String,
        successor: Option<IpNet>,
    },
    /// A pool that is disabled and unused is deleted.
    Delete(String),
    /// An IPReservation is created, whose name begins with the prefix.
    Reserve {
        prefix: &'static str,
        nets: Vec<IpNet>,
    },
    Configure(Setting),
}

/// A change of the IPAM configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Setting {
    StrictAffinity(bool),
    /// A limit requires strict affinity, so this switches that on, too.
    BlockLimit(u32),
    PermitNewBlocks,
}

impl Setting {
    pub(crate) fn applied_to(self, mut config: Config) -> Config {
        match self {
            Self::StrictAffinity(is_strict) => config.strict_affinity = is_strict,
            Self::BlockLimit(limit) => {
                config.strict_affinity = true;
                config.max_blocks_per_host = limit;
            }
            Self::PermitNewBlocks => config.auto_allocate_blocks = true,
        }
        config
    }

    /// Returns whether it forbids an assignment that `config` permits.
    pub(crate) fn restricts(self, config: &Config) -> bool {
        match self {
            Self::StrictAffinity(is_strict) => is_strict && !config.strict_affinity,
            Self::BlockLimit(new) => !config.strict_affinity || new < config.block_limit(),
            Self::PermitNewBlocks => false,
        }
    }
}

impl Change {
    /// Returns the reservation of single addresses.
    pub(crate) fn reserve(prefix: &'static str, ips: impl IntoIterator<Item = IpAddr>) -> Self {
        let nets = IpNet::aggregate(&ips.into_iter().map(IpNet::from).collect());
        Self::Reserve { prefix, nets }
    }

    /// Returns whether it can change which of the existing pools serve a request.
    fn regroups_pools(&self) -> bool {
        matches!(
            self,
            Self::Adopt
                | Self::Enable(_)
                | Self::Reopen(_)
                | Self::Disable { .. }
                | Self::Delete(_)
        )
    }
}

impl Trial<'_> {
    /// Returns the time after the changes.
    pub(crate) fn now(&self) -> Time {
        let now = self.facts().observed_at();
        if !self.changes.iter().any(|c| matches!(c, Change::Cool)) {
            return now;
        }
        let cooldown = self.config().cooldown();
        now.checked_add_signed(cooldown + cooldown).unwrap_or(now)
    }

    /// Returns the IPAM configuration after the changes.
    pub(crate) fn config(&self) -> Config {
        let mut config = self.facts().config.cloned().unwrap_or_default();
        for change in &self.changes {
            if let Change::Configure(setting) = change {
                config = setting.applied_to(config);
            }
        }
        config
    }

    /// Returns the pools that the changes add.
    pub(crate) fn new_pools(&self) -> impl Iterator<Item = &NewPool> {
        self.changes.iter().filter_map(|change| match change {
            Change::AddPool(pool) => Some(pool),
            _ => None,
        })
    }

    /// Returns the settings with which a pool exists or is added.
    pub(super) fn pool(&self, name: &str) -> Option<&Pool> {
        let existing = self.facts().pools.iter().find(|row| row.key == name);
        let added = || self.new_pools().find(|new| new.name == name);
        existing
            .map(|row| &row.value)
            .or_else(|| Some(&added()?.pool))
    }

    pub(super) fn cidr_of(&self, pool: &str) -> Option<IpNet> {
        Some(self.pool(pool)?.cidr.as_ref().ok()?.trunc())
    }

    /// Returns the addresses that the changes release.
    pub(crate) fn released(&self) -> impl Iterator<Item = IpAddr> {
        self.changes.iter().flat_map(|change| match change {
            Change::Release(ips) => ips.clone(),
            _ => Vec::new(),
        })
    }

    /// Returns the ranges that the changes reserve.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = &IpNet> {
        self.changes.iter().flat_map(|change| match change {
            Change::Reserve { nets, .. } => nets.as_slice(),
            _ => &[],
        })
    }

    /// Returns those of the addresses that are not reserved, neither already nor by the changes.
    pub(crate) fn unreserved(
        &self,
        ips: impl Iterator<Item = IpAddr>,
    ) -> impl Iterator<Item = IpAddr> {
        let planned = Ranges::from_iter(self.reservations().copied());
        ips.filter(move |ip| !self.is_reserved(*ip) && !planned.contains(*ip))
    }

    /// Returns a need as it is once no list names a pool that the changes disable.
    pub(crate) fn redirected(&self, need: &Need) -> Need {
        let mut need = need.clone();
        for change in &self.changes {
            if let Change::Disable { pool, successor } = change
                && let Some(cidr) = self.cidr_of(pool)
                && need.named.iter().any(|named| named.trunc() == cidr)
            {
                need.named.retain(|named| named.trunc() != cidr);
                need.named.extend(*successor);
                let entries: Vec<String> = need.named.iter().map(IpNet::to_string).collect();
                need.unusable = first_unusable(self.facts().pools, &entries, &need.named);
            }
        }
        need
    }

    /// Returns the IPAM objects after the changes.
    pub(crate) fn copy(&self) -> Capacity {
        self.apply(self.subject.capacity.clone())
    }

    /// Returns as much of [`Self::copy`] as decides about these pods. A cluster may have a shortage
    /// in each of a thousand pools.
    pub(crate) fn copy_for<'p>(&self, pods: impl Iterator<Item = &'p PodNeeds>) -> Capacity {
        if self.changes.iter().any(Change::regroups_pools) {
            return self.copy();
        }
        let mut requests = Vec::new();
        for PodNeeds { node, needs } in pods {
            let host = Host::of(self.facts().cache, *node);
            let request = |need: &Need| (need.request(&host), need.family, host.labels.clone());
            requests.extend(needs.iter().map(request));
        }
        let planned: Vec<_> = self.new_pools().map(|pool| pool.cidr).collect();
        self.apply(self.subject.capacity.excerpt(&requests, &planned))
    }

    fn apply(&self, capacity: Capacity) -> Capacity {
        let mut capacity = capacity.with_config(self.config());
        for change in &self.changes {
            match change {
                Change::Release(ips) if self.facts().can_simulate() => {
                    capacity.free(ips.iter().copied(), self.now());
                }
                Change::Cool => capacity = capacity.freeing_cooled(true),
                Change::Release(_) | Change::Configure(_) => {}
                Change::FreeBlocks(cidrs) => {
                    let cidrs: BTreeSet<_> = cidrs.iter().collect();
                    capacity.remove_blocks(|block| cidrs.contains(&block.cidr.net()));
                }
                Change::Adopt => capacity = self.adopt_in(capacity),
                Change::AddPool(new) => capacity.put_pool(&new.name, new.pool.clone()),
                Change::Enable(pool) | Change::Reopen(pool) => {
                    self.set_disabled(&mut capacity, pool, false);
                }
                Change::Disable { pool, .. } | Change::Delete(pool) => {
                    self.set_disabled(&mut capacity, pool, true);
                }
                Change::Reserve { nets, .. } => capacity.reserve(nets),
            }
        }
        capacity
    }

    fn set_disabled(&self, capacity: &mut Capacity, name: &str, disabled: bool) {
        if let Some(pool) = self.pool(name) {
            let changed = Pool {
                disabled,
                allocatable: Allocatable::Unstated,
                ..pool.clone()
            };
            capacity.put_pool(name, changed);
        }
    }

    /// Runs the real adoption, which also decides who gets a lost block.
    fn adopt_in(&self, mut capacity: Capacity) -> Capacity {
        let facts = self.facts();
        let pools = cidrs_of(capacity.pool_rows());
        let mut request = Adopt::default();
        let mut adopted = Vec::new();
        for (ip, user) in self.subject.users_in(&pools) {
            if let Protection::Adoption(adoption) = &user.protection {
                request.add(adoption.clone());
                adopted.push(IpNet::from(ip));
            }
        }
        let ipam = capacity.trial(Vec::new(), facts.observed_at());
        if facts.can_simulate()
            && block_on(ipam.adopt(&request)).is_ok()
            && let Ok(after) = block_on(Capacity::read(ipam.store(), Vec::new()))
        {
            return like_plugin(after, self.config(), facts.calico);
        }
        // For a count of the room, it is enough that the addresses are not free.
        capacity.reserve(&adopted);
        capacity
    }
}
