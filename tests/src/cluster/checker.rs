//! Checks during the whole run that no address in use is released, that pods get addresses, and
//! that leaks are reclaimed in time.
//!
//! The checker decodes the stored objects itself and shares no code with the product, so that an
//! error of the product cannot hide itself.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use serde_json::Value;

use super::failure::History;
use super::stalls::Stalls;
use super::view::{NODE, ObservedAddress, ObservedBlock, Pod, VM, tunnels};
use super::writes::{Write, WrittenKind};

/// Age from which neither a disturbance of the operator nor a stall excuses a leak.
const LONGEST: Duration = Duration::from_secs(240);

/// Limits that the checker enforces.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum time until a leak is reclaimed, without the [`Stalls`] in it.
    pub reclaim: Duration,
    /// Time after a [disturbance](Checker::disturb) of the operator in which it may reclaim leaks
    /// later than that.
    pub recovery: Duration,
    /// Maximum time for which a pod waits although its pool has a free address.
    pub assign: Duration,
}

/// A leaked address.
#[derive(Clone, Debug)]
struct Leak {
    handle: String,
    owner: String,
    since: Duration,
}

/// A leaked address that was reclaimed by the operator alone.
#[derive(Clone, Copy, Debug)]
pub struct Reclaimed {
    /// The address.
    pub ip: IpAddr,
    /// Time at which the address was leaked.
    pub since: Duration,
    /// Time until the address was reclaimed.
    pub took: Duration,
    /// The same without the [`Stalls`] in that time.
    pub own_delay: Duration,
    /// Time from the last disturbance of the operator until the address was reclaimed; `None` if
    /// there was no disturbance.
    pub after_disturbance: Option<Duration>,
}

/// State of the cluster, and what was wrong with it at any time.
#[derive(Debug)]
pub struct Checker {
    /// The times in which the control plane kept the operator waiting.
    pub stalls: Stalls,
    pub(super) history: History,
    limits: Limits,
    now: Duration,
    pods: BTreeMap<String, Pod>,
    nodes: BTreeMap<String, BTreeSet<IpAddr>>,
    /// Existing virtual machines, as owners of addresses.
    machines: BTreeSet<String>,
    pools: BTreeMap<String, (IpNet, bool)>,
    blocks: BTreeMap<String, ObservedBlock>,
    handles: BTreeMap<String, u64>,
    slots: BTreeMap<IpAddr, ObservedAddress>,
    /// Addresses by the owner that their allocation names.
    owned: BTreeMap<String, BTreeSet<IpAddr>>,
    /// Pods, nodes and virtual machines by the address that they use.
    users: BTreeMap<IpAddr, BTreeSet<String>>,
    leaks: BTreeMap<IpAddr, Leak>,
    /// The `spec` of each block affinity.
    affinities: BTreeMap<String, Value>,
    /// Pods without an address, with the time since when they could have one.
    waiting: BTreeMap<String, Duration>,
    /// Number of reclaimed addresses by owner.
    collected: BTreeMap<String, usize>,
    reclaimed: Vec<(String, Reclaimed)>,
    /// Holder of the operator's Lease; `None` until there is a Lease.
    leader: Option<String>,
    /// Time of the last disturbance of the operator.
    disturbed: Option<Duration>,
    /// Beginnings of the owners whose leaks another program may release before the operator does.
    assisted: BTreeSet<String>,
    /// Whether deleted blocks are about to be restored.
    restoring: bool,
    violations: BTreeSet<String>,
}

impl Checker {
    /// Creates a checker of an empty cluster.
    pub fn new(limits: Limits) -> Self {
        Self {
            stalls: Stalls::default(),
            history: History::default(),
            limits,
            now: Duration::ZERO,
            pods: BTreeMap::new(),
            nodes: BTreeMap::new(),
            machines: BTreeSet::new(),
            pools: BTreeMap::new(),
            blocks: BTreeMap::new(),
            handles: BTreeMap::new(),
            slots: BTreeMap::new(),
            owned: BTreeMap::new(),
            users: BTreeMap::new(),
            leaks: BTreeMap::new(),
            affinities: BTreeMap::new(),
            waiting: BTreeMap::new(),
            collected: BTreeMap::new(),
            reclaimed: Vec::new(),
            leader: None,
            disturbed: None,
            assisted: BTreeSet::new(),
            restoring: false,
            violations: BTreeSet::new(),
        }
    }

    /// Applies a write that was observed at this time since the start.
    pub fn apply(&mut self, at: Duration, write: &Write) {
        self.now = at;
        let (name, object) = (&write.name, write.object.as_ref());
        match write.kind {
            WrittenKind::Pod => self.pod(name, object.map(Pod::decode)),
            WrittenKind::Node => self.node(name, object),
            WrittenKind::Machine => self.machine(format!("{VM}{name}"), object.is_some()),
            WrittenKind::Block if object.is_none() && self.restoring => {}
            WrittenKind::Block => self.block(name, object.and_then(ObservedBlock::decode)),
            WrittenKind::Pool => {
                self.pools.remove(name);
                if let Some(spec) = object.map(|o| &o["spec"])
                    && let Some(net) = spec["cidr"].as_str().and_then(|c| c.parse().ok())
                {
                    self.pools
                        .insert(name.clone(), (net, spec["disabled"] == true));
                }
            }
            WrittenKind::Affinity => {
                self.affinities.remove(name);
                self.affinities
                    .extend(object.map(|o| (name.clone(), o["spec"].clone())));
            }
            WrittenKind::Handle => {
                self.handles.remove(name);
                if let Some(spec) = object.map(|o| &o["spec"]).filter(|s| s["deleted"] != true) {
                    let counts = spec["block"]
                        .as_object()
                        .into_iter()
                        .flat_map(|b| b.values());
                    let count = counts.filter_map(Value::as_u64).sum();
                    self.handles.insert(name.clone(), count);
                }
            }
            WrittenKind::Lease => {
                let holder = object.and_then(|lease| lease["spec"]["holderIdentity"].as_str());
                let holder = holder.unwrap_or_default();
                let before = self.leader.replace(holder.into());
                if before.is_some_and(|before| before != holder) {
                    self.disturb();
                }
            }
            WrittenKind::ConfigMap | WrittenKind::Namespace | WrittenKind::ClusterInformation => {}
        }
    }

    fn pod(&mut self, name: &str, new: Option<Pod>) {
        self.history.pod(self.now, name, new.as_ref());
        let old = self.pods.remove(name).unwrap_or_default();
        self.waiting.remove(name);
        let mut touched: BTreeSet<IpAddr> = old.reported().collect();
        self.uses(name, old.used(), false);
        if let Some(new) = new {
            touched.extend(new.reported());
            self.uses(name, new.used(), true);
            if new.waits() {
                self.waiting.insert(name.into(), self.now);
            }
            for missing in self.missing_families(&new.used()) {
                self.violations
                    .insert(format!("{name} runs without {missing}"));
            }
            self.pods.insert(name.into(), new);
        }
        let (tunnels, machine) = (format!("{NODE}{}", old.node), format!("{VM}{}", old.vm));
        for owner in [name, &tunnels, &machine] {
            touched.extend(self.owned.get(owner).into_iter().flatten());
        }
        touched.into_iter().for_each(|ip| self.check(ip));
    }

    fn node(&mut self, name: &str, object: Option<&Value>) {
        self.history.node(self.now, name, object);
        let user = format!("{NODE}{name}");
        let old = self.nodes.remove(name).unwrap_or_default();
        self.uses(&user, old.clone(), false);
        let new = object.map(tunnels);
        let mut touched = old;
        if let Some(new) = new {
            self.uses(&user, new.clone(), true);
            touched.extend(&new);
            self.nodes.insert(name.into(), new);
        }
        touched.extend(self.owned.get(&user).into_iter().flatten());
        touched.into_iter().for_each(|ip| self.check(ip));
    }

    /// Updates a virtual machine, which uses its addresses even while it has no pod.
    fn machine(&mut self, owner: String, exists: bool) {
        let ips = self.owned.get(&owner).cloned().unwrap_or_default();
        self.uses(&owner, ips.clone(), exists);
        if exists {
            self.machines.insert(owner);
        } else {
            self.machines.remove(&owner);
        }
        ips.into_iter().for_each(|ip| self.check(ip));
    }

    /// Returns the names of the families of which a running pod has no address, although there are
    /// pools of both.
    fn missing_families(&self, ips: &BTreeSet<IpAddr>) -> Vec<&'static str> {
        let missing = |v6: bool| {
            !ips.is_empty()
                && !ips.iter().any(|ip| ip.is_ipv6() == v6)
                && self.pools.values().any(|(net, _)| is_v6(net) == v6)
        };
        let families = [(false, "an IPv4 address"), (true, "an IPv6 address")];
        let missing = families.into_iter().filter(|(v6, _)| missing(*v6));
        missing.map(|(_, name)| name).collect()
    }

    fn uses(&mut self, who: &str, ips: BTreeSet<IpAddr>, now: bool) {
        for ip in ips {
            let users = self.users.entry(ip).or_default();
            if now {
                users.insert(who.into());
            } else {
                users.remove(who);
            }
        }
    }

    fn block(&mut self, name: &str, new: Option<ObservedBlock>) {
        let old = self
            .blocks
            .remove(name)
            .map(|b| b.slots)
            .unwrap_or_default();
        let slots = new.as_ref().map(|b| b.slots.clone()).unwrap_or_default();
        let changed: BTreeSet<IpAddr> = old
            .keys()
            .chain(slots.keys())
            .filter(|ip| old.get(*ip) != slots.get(*ip))
            .copied()
            .collect();
        for ip in &changed {
            self.history.address(self.now, *ip, slots.get(ip));
            if let Some(ObservedAddress::Used { owner, .. }) = self.slots.remove(ip) {
                self.owned.entry(owner).or_default().remove(ip);
            }
            if let Some(slot) = slots.get(ip) {
                if let ObservedAddress::Used { owner, .. } = slot {
                    self.owned.entry(owner.clone()).or_default().insert(*ip);
                    if self.machines.contains(owner) {
                        self.uses(owner, [*ip].into(), true);
                    }
                }
                self.slots.insert(*ip, slot.clone());
            }
        }
        if let Some(block) = new {
            self.blocks.insert(name.into(), block);
        }
        changed.into_iter().for_each(|ip| self.check(ip));
    }

    /// Checks an address after a change of its allocation, its owner or its users.
    fn check(&mut self, ip: IpAddr) {
        let slot = self.slots.get(&ip);
        for user in self.users.get(&ip).into_iter().flatten() {
            let state = match slot {
                None => "free".to_owned(),
                Some(ObservedAddress::Used { handle, owner }) if self.owns(user, owner, handle) => {
                    continue;
                }
                Some(other) => other.to_string(),
            };
            let at = self.now.as_secs_f64();
            self.violations
                .insert(format!("{ip} of {user} is {state} at {at:.1} s"));
        }
        let current = match slot {
            Some(ObservedAddress::Used { handle, owner }) => Some((handle, owner)),
            _ => None,
        };
        let known = self.leaks.get(&ip);
        let leaked = current.filter(|(handle, owner)| {
            // A new pod of the same name does not inherit the addresses of the old one.
            let pod = self.pods.get(*owner);
            let is_new = pod.is_some_and(|pod| pod.reported().next().is_none());
            self.is_leaked(owner, ip) || (is_new && known.is_some_and(|l| l.handle == **handle))
        });
        if known.map(|l| &l.handle) == leaked.map(|(handle, _)| handle) {
            return;
        }
        let leak = leaked.map(|(handle, owner)| Leak {
            handle: handle.clone(),
            owner: owner.clone(),
            since: self.now,
        });
        let released = known.filter(|l| current.is_none_or(|(handle, _)| *handle != l.handle));
        if let Some(old) = released {
            *self.collected.entry(old.owner.clone()).or_default() += 1;
            if !self.assisted.iter().any(|own| old.owner.starts_with(own)) {
                let reclaimed = Reclaimed {
                    ip,
                    since: old.since,
                    took: self.now - old.since,
                    own_delay: self.stalls.own_delay(old.since..self.now),
                    after_disturbance: self.disturbed.map(|at| self.now - at),
                };
                self.reclaimed.push((old.owner.clone(), reclaimed));
            }
        }
        match leak {
            Some(leak) => self.leaks.insert(ip, leak),
            None => self.leaks.remove(&ip),
        };
    }

    /// Returns whether an allocation belongs to the pod, node or virtual machine that uses its
    /// address: to the current sandbox of a pod, and not to an earlier pod of the same name.
    fn owns(&self, user: &str, owner: &str, handle: &str) -> bool {
        match self.pods.get(user) {
            Some(pod) if !pod.vm.is_empty() => owner.strip_prefix(VM) == Some(&pod.vm),
            Some(pod) => owner == user && handle.ends_with(&pod.sandbox),
            None => owner == user,
        }
    }

    fn is_leaked(&self, owner: &str, ip: IpAddr) -> bool {
        if let Some(node) = owner.strip_prefix(NODE) {
            // Tunnel addresses are released after those of the pods.
            return !self.nodes.contains_key(node) && !self.pods.values().any(|p| p.node == node);
        }
        if let Some(vm) = owner.strip_prefix(VM) {
            return !self.machines.contains(owner) && !self.pods.values().any(|p| p.vm == vm);
        }
        match self.pods.get(owner) {
            None => !owner.is_empty(),
            // The network plugin is about to release the address.
            Some(pod) if pod.torn_down => false,
            Some(pod) => {
                let mut reported = pod.reported().peekable();
                pod.finished || (reported.peek().is_some() && !reported.any(|own| own == ip))
            }
        }
    }

    /// Checks how long pods have waited. Must be called regularly.
    pub fn tick(&mut self, at: Duration) {
        self.now = at;
        let waiting = std::mem::take(&mut self.waiting);
        if waiting.is_empty() {
            return;
        }
        let free = self.pools_with_free_addresses();
        for (name, since) in waiting {
            let pod = &self.pods[&name];
            let since = if self.can_start(pod, &free) {
                since
            } else {
                at
            };
            if at - since > self.limits.assign {
                let seconds = (at - since).as_secs();
                self.violations.insert(format!(
                    "{name} has no address after {seconds} s although its pool has free ones"
                ));
                continue;
            }
            self.waiting.insert(name, since);
        }
    }

    fn pools_with_free_addresses(&self) -> Vec<IpNet> {
        let has_free = |net: &IpNet| {
            let size = 1_u128 << (net.max_prefix_len() - net.prefix_len());
            (self.taken(*net) as u128) < size
        };
        let enabled = self.pools.values().filter(|(_, disabled)| !disabled);
        enabled.map(|(net, _)| *net).filter(has_free).collect()
    }

    /// Returns whether a pod that waits could have an address of each family. `free` are the pools
    /// with free addresses.
    fn can_start(&self, pod: &Pod, free: &[IpNet]) -> bool {
        if !self.nodes.contains_key(&pod.node) {
            return false;
        }
        if !pod.fixed.is_empty() {
            return pod.fixed.iter().all(|ip| !self.slots.contains_key(ip));
        }
        [false, true].into_iter().all(|v6| {
            let exists = self.pools.values().any(|(net, _)| is_v6(net) == v6);
            let chosen = pod.pools.iter().any(|net| is_v6(net) == v6);
            let mut usable = free.iter().filter(|net| is_v6(net) == v6);
            !exists || usable.any(|net| !chosen || pod.pools.contains(net))
        })
    }

    /// Returns the number of pods whose `namespace/name` begins with `prefix`, and that meet a
    /// condition.
    pub fn pods(&self, prefix: &str, condition: impl Fn(&Pod) -> bool) -> usize {
        let own = self
            .pods
            .iter()
            .filter(|(name, _)| name.starts_with(prefix));
        own.filter(|(_, pod)| condition(pod)).count()
    }

    /// Returns the numbers of current and reclaimed leaks whose owner begins with `prefix`.
    pub fn leaks(&self, prefix: &str) -> (usize, usize) {
        let own = |owner: &str| {
            let name = owner.strip_prefix(VM).unwrap_or(owner);
            name.starts_with(prefix)
        };
        let open = self.leaks.values().filter(|leak| own(&leak.owner));
        let reclaimed = self.collected.iter().filter(|(owner, _)| own(owner));
        (open.count(), reclaimed.map(|(_, n)| n).sum())
    }

    /// Records that from now on, another program may release the leaks whose owner begins with
    /// `prefix`. The time until such a leak is reclaimed shows nothing about the operator, and is not
    /// judged.
    pub fn assist(&mut self, prefix: &str) {
        self.assisted.insert(prefix.into());
    }

    /// Records that the operator could not work until now: the leader has changed, or the API server
    /// has restarted.
    pub fn disturb(&mut self) {
        self.disturbed = Some(self.now);
    }

    /// Sets whether all blocks are deleted and restored, as from a backup. Their deletion then does
    /// not count as a release.
    pub fn restore(&mut self, restoring: bool) {
        self.restoring = restoring;
    }

    /// Returns the number of addresses of a pool that are not free.
    pub fn taken(&self, pool: IpNet) -> usize {
        self.slots.range(pool.network()..=pool.broadcast()).count()
    }

    /// Returns the sorted times until leaks were reclaimed.
    pub fn times_to_reclaim(&self) -> Vec<Duration> {
        let mut times: Vec<_> = self.reclaimed().map(|leak| leak.took).collect();
        times.sort();
        times
    }

    /// Returns the leaks that the operator has reclaimed alone.
    pub fn reclaimed(&self) -> impl Iterator<Item = &Reclaimed> {
        self.reclaimed.iter().map(|(_, leak)| leak)
    }

    /// Returns everything that was wrong at any time.
    pub fn errors(&self) -> Vec<String> {
        let mut found: Vec<String> = self.violations.iter().cloned().collect();
        let limits = self.limits;
        let slow = self.reclaimed.iter().filter(|(_, leak)| {
            let recovered = leak
                .after_disturbance
                .is_none_or(|time| time > limits.recovery);
            let is_late = leak.own_delay > limits.reclaim && recovered;
            is_late || leak.took > limits.reclaim.max(LONGEST)
        });
        found.extend(slow.map(|(owner, leak)| {
            let took = leak.took.as_secs_f64();
            format!("a leak of {owner} was reclaimed after {took:.1} s")
        }));
        found
    }

    /// Returns everything that was wrong at any time, and what is wrong in a cluster at rest.
    pub fn finish(&self) -> Vec<String> {
        let mut found = self.errors();
        found.extend(self.leaks.iter().map(|(ip, leak)| {
            let age = (self.now - leak.since).as_secs_f64();
            format!("{ip} of {} is still leaked after {age:.1} s", leak.owner)
        }));
        found.extend(self.spare_blocks());
        found.extend(self.wrong_indexes());
        found
    }

    /// Returns what interrupted clients have left behind for index repair.
    pub fn wrong_indexes(&self) -> Vec<String> {
        [self.wrong_handles(), self.orphans()].concat()
    }

    /// Returns the affinities without a block of their node, and the empty blocks without a node.
    fn orphans(&self) -> Vec<String> {
        let blocks = || self.blocks.values();
        let owned: BTreeSet<_> = blocks()
            .map(|block| (block.host.as_deref(), Some(block.net)))
            .collect();
        let affinities = self.affinities.iter().filter(|(_, spec)| {
            let net = spec["cidr"].as_str().and_then(|cidr| cidr.parse().ok());
            !owned.contains(&(spec["node"].as_str(), net))
        });
        let unowned = blocks().filter(|block| block.host.is_none() && block.slots.is_empty());
        affinities
            .map(|(name, spec)| format!("affinity {name} has no block: {spec}"))
            .chain(unowned.map(|block| format!("empty block {} has no node", block.net)))
            .collect()
    }

    /// Returns the handles whose count differs from the number of their addresses. If the client
    /// that allocated or released an address was interrupted, the count stays too high until the
    /// operator repairs it.
    fn wrong_handles(&self) -> Vec<String> {
        let mut used = BTreeMap::<&str, u64>::new();
        for slot in self.slots.values() {
            if let ObservedAddress::Used { handle, .. } = slot {
                *used.entry(handle).or_default() += 1;
            }
        }
        let all = self.handles.keys().map(String::as_str);
        let all: BTreeSet<&str> = all.chain(used.keys().copied()).collect();
        let wrong = all.into_iter().filter_map(|handle| {
            let counted = self.handles.get(handle).copied().unwrap_or_default();
            let has = used.get(handle).copied().unwrap_or_default();
            let text = || format!("handle {handle} counts {counted} addresses but has {has}");
            (counted != has).then(text)
        });
        wrong.collect()
    }

    fn spare_blocks(&self) -> Vec<String> {
        let mut spare = BTreeMap::<&str, Vec<&str>>::new();
        for (name, block) in &self.blocks {
            if let Some(host) = &block.host
                && block.slots.is_empty()
            {
                spare.entry(host).or_default().push(name);
            }
        }
        let allowed = |host| usize::from(self.nodes.contains_key(host));
        spare
            .into_iter()
            .filter(|(host, names)| names.len() > allowed(*host))
            .map(|(host, names)| format!("{host} keeps the empty blocks {names:?}"))
            .collect()
    }
}

fn is_v6(net: &IpNet) -> bool {
    net.addr().is_ipv6()
}

#[cfg(test)]
mod tests;
