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

use super::view::{NODE, ObservedAddress, ObservedBlock, Pod, VM, tunnels};
use super::writes::{Write, WrittenKind};

/// Limits that the checker enforces.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum time until a leak is reclaimed.
    pub reclaim: Duration,
    /// Maximum part of this time after the last [disturbance](Checker::disturb) of the operator.
    pub undisturbed: Duration,
    /// Maximum time for which a pod waits although its pool has a free address.
    pub assign: Duration,
    /// Maximum time for which a node keeps a second empty block.
    pub spare_block: Duration,
}

/// A leaked address.
#[derive(Clone, Debug)]
struct Leak {
    handle: String,
    owner: String,
    since: Duration,
    /// Whether another collector may reclaim the address before the operator does.
    assisted: bool,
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
    /// Part of this time after the last disturbance of the operator.
    pub undisturbed: Duration,
}

/// State of the cluster, and what was wrong with it at any time.
#[derive(Debug)]
pub struct Checker {
    limits: Limits,
    now: Duration,
    pods: BTreeMap<String, Pod>,
    nodes: BTreeMap<String, BTreeSet<IpAddr>>,
    /// Existing virtual machines, as owners of addresses.
    machines: BTreeSet<String>,
    pools: BTreeMap<String, (IpNet, bool)>,
    blocks: BTreeMap<String, (ObservedBlock, Duration)>,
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
    /// Holder of the operator's Lease.
    leader: String,
    /// Time of the last disturbance of the operator.
    disturbed: Duration,
    assisted: bool,
    /// Whether deleted blocks are about to be restored.
    restoring: bool,
    violations: BTreeSet<String>,
}

impl Checker {
    /// Creates a checker of an empty cluster.
    pub fn new(limits: Limits) -> Self {
        Self {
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
            leader: String::new(),
            disturbed: Duration::ZERO,
            assisted: false,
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
                if self.leader != holder {
                    self.leader = holder.into();
                    self.disturb();
                }
            }
            WrittenKind::ConfigMap => {}
        }
    }

    fn pod(&mut self, name: &str, new: Option<Pod>) {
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
            .map(|(b, _)| b.slots)
            .unwrap_or_default();
        let slots = new.as_ref().map(|b| b.slots.clone()).unwrap_or_default();
        let changed: BTreeSet<IpAddr> = old
            .keys()
            .chain(slots.keys())
            .filter(|ip| old.get(*ip) != slots.get(*ip))
            .copied()
            .collect();
        for ip in &changed {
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
            self.blocks.insert(name.into(), (block, self.now));
        }
        changed.into_iter().for_each(|ip| self.check(ip));
    }

    /// Checks an address after a change of its allocation, its owner or its users.
    fn check(&mut self, ip: IpAddr) {
        let slot = self.slots.get(&ip);
        for user in self.users.get(&ip).into_iter().flatten() {
            let state = match slot {
                None => "free".to_owned(),
                Some(ObservedAddress::Cooling) => "cooling down".to_owned(),
                Some(ObservedAddress::Used { handle, owner }) if self.owns(user, owner, handle) => {
                    continue;
                }
                Some(ObservedAddress::Used { handle, owner }) => {
                    format!("allocated to {owner} as {handle}")
                }
            };
            let at = self.now.as_secs_f64();
            self.violations
                .insert(format!("{ip} of {user} is {state} at {at:.1} s"));
        }
        let current = match slot {
            Some(ObservedAddress::Used { handle, owner }) => Some((handle, owner)),
            _ => None,
        };
        let leaked = current.filter(|(_, owner)| self.is_leaked(owner, ip));
        let known = self.leaks.get(&ip);
        if known.map(|l| &l.handle) == leaked.map(|(handle, _)| handle) {
            return;
        }
        let leak = leaked.map(|(handle, owner)| Leak {
            handle: handle.clone(),
            owner: owner.clone(),
            since: self.now,
            assisted: self.assisted,
        });
        let released = known.filter(|l| current.is_none_or(|(handle, _)| *handle != l.handle));
        if let Some(old) = released {
            *self.collected.entry(old.owner.clone()).or_default() += 1;
            if !old.assisted {
                let reclaimed = Reclaimed {
                    ip,
                    since: old.since,
                    took: self.now - old.since,
                    undisturbed: self.now - old.since.max(self.disturbed),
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

    /// Returns the names of the pods in a namespace that begin with `prefix` and have no address.
    pub fn without_address(&self, namespace: &str, prefix: &str) -> usize {
        let start = format!("{namespace}/{prefix}");
        self.waiting
            .keys()
            .filter(|name| name.starts_with(&start))
            .count()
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

    /// Sets whether another collector reclaims leaks, too. The time until a leak is reclaimed then
    /// shows nothing about the operator, and is not judged.
    pub fn assist(&mut self, assisted: bool) {
        self.assisted = assisted;
        for leak in self.leaks.values_mut() {
            // Without the other collector, the time begins again.
            (leak.assisted, leak.since) = (assisted, self.now);
        }
    }

    /// Records that the operator could not work until now: a replica has become the leader, or the
    /// API server has started.
    pub fn disturb(&mut self) {
        self.disturbed = self.now;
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
            leak.took > limits.reclaim || leak.undisturbed > limits.undisturbed
        });
        found.extend(slow.map(|(owner, leak)| {
            let [took, undisturbed] = [leak.took, leak.undisturbed].map(|time| time.as_secs_f64());
            format!(
                "a leak of {owner} was reclaimed after {took:.1} s, {undisturbed:.1} s after the \
                 last disturbance"
            )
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
        let blocks = || self.blocks.values().map(|(block, _)| block);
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
        for (name, (block, since)) in &self.blocks {
            if let Some(host) = &block.host
                && block.slots.is_empty()
            {
                let known = self.nodes.contains_key(host);
                let names = spare.entry(host).or_default();
                // The last block of a node may stay, and the first one that is old may be the last.
                if !known || self.now - *since > self.limits.spare_block {
                    names.push(name);
                }
            }
        }
        let allowed = |host| usize::from(self.nodes.contains_key(host));
        spare
            .into_iter()
            .filter(|(host, names)| names.len() > allowed(*host))
            .map(|(host, names)| format!("{host} keeps the empty blocks {names:?}"))
            .collect()
    }

    /// Returns the number of pods in a namespace that use an address.
    pub fn running(&self, namespace: &str) -> usize {
        let own = format!("{namespace}/");
        let pods = self.pods.iter().filter(|(name, _)| name.starts_with(&own));
        pods.filter(|(_, pod)| !pod.used().is_empty()).count()
    }
}

fn is_v6(net: &IpNet) -> bool {
    net.addr().is_ipv6()
}

#[cfg(test)]
mod tests;
