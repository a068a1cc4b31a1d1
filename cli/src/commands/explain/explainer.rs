//! Finds out the state of addresses. What several of them share is worked out once.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::audit::AddressUser;
use ipam::model::BlockKind;
use ipam::{BlockCidr, Use};
use ipam_accounting::explain::{ExplainedAllocation, Explanation};
use ipam_accounting::facts::OwnerClass;
use ipam_accounting::schedule::GracePeriods;
use ipam_accounting::{Inventory, Time, Verdict};
use ipam_client::times::{ObjectTimes, object_times};
use ipam_diagnosis::{COOLDOWN_RUNBOOK, Step, Target};
use ipam_inspect::adoption::pool_of;
use ipam_inspect::by_unit::ByUnit;
use ipam_inspect::client::has_cooldown;
use ipam_inspect::{MOST_RELATED, shortlist};
use ipam_objects::text::to_rfc3339;

use super::address::{ExplainedAddress, OptedOut, RelatedAddress};
use super::obstacles::obstacles;
use super::outlook::Outlook;
use crate::releasable::UnitStates;
use crate::snapshot::Loaded;

/// What the explanations of all addresses are based on.
pub(super) struct Explainer<'a> {
    pub loaded: &'a Loaded,
    pub limits: GracePeriods,
    pub now: Time,
    /// `None` if no address is leaked.
    pub outlook: Option<Outlook<'a>>,
    /// The users of each address.
    pub users: &'a BTreeMap<IpAddr, Vec<AddressUser<'a>>>,
    /// The steps for the addresses that are reported without an allocation.
    pub unallocated: &'a BTreeMap<IpAddr, Vec<Step>>,
    pub target: &'a Target,
}

/// The times of the pods and nodes that were read, by namespace and name.
type KnownTimes = BTreeMap<(String, String), Option<ObjectTimes>>;

/// What is found out for one address, and holds for others too.
#[derive(Default)]
struct Shared {
    units: UnitStates,
    times: KnownTimes,
}

/// Returns how many addresses are released together with the allocation of `ip`, including it.
fn unit_size(cache: &Inventory, sizes: &mut ByUnit<usize>, ip: IpAddr) -> usize {
    let allocation = cache.allocations_at(ip).next();
    allocation.map_or(1, |(at, ..)| {
        sizes.get_or_find(cache, at, |unit| unit.len())
    })
}

fn related(list: &[(IpAddr, Verdict)]) -> Vec<RelatedAddress> {
    let entry = |(ip, verdict): (IpAddr, Verdict)| RelatedAddress {
        ip,
        verdict: verdict.kind(),
        why: verdict.reason(),
    };
    shortlist(list).into_iter().map(entry).collect()
}

/// Returns the opt-out of an address, or else that of a listed address that is released with it.
fn opted_out(loaded: &Loaded, address: &ExplainedAddress) -> Option<OptedOut> {
    let opt_outs = loaded.active_opt_outs();
    let others = address
        .others_of_handle
        .iter()
        .chain(&address.others_of_sandbox);
    std::iter::once(address.ip)
        .chain(others.map(|other| other.ip))
        .flat_map(|ip| loaded.cache.allocations_at(ip))
        .find_map(|(_, block, slot)| {
            Some(OptedOut {
                by: opt_outs.allocation(block, slot)?.as_str(),
                ip: block.ip(slot),
            })
        })
}

impl Explainer<'_> {
    /// Explains these addresses, in their order.
    pub(super) fn all(&self, ips: &BTreeSet<IpAddr>) -> Vec<ExplainedAddress> {
        let cache = &self.loaded.cache;
        let mut shared = Shared::default();
        let mut sizes = ByUnit::default();
        let mut all = Vec::new();
        for &ip in ips {
            let others = unit_size(cache, &mut sizes, ip) - 1;
            // Judging all others again for each address would take the square of their number.
            let explanation = if ips.len() > 1 && others > MOST_RELATED {
                Explanation::without_others(cache, ip)
            } else {
                Explanation::of(cache, ip)
            };
            let mut address = self.one(self.loaded.qualified(explanation), &mut shared);
            let listed = address.others_of_handle.len() + address.others_of_sandbox.len();
            address.others_omitted = others - listed;
            all.push(address);
        }
        all
    }

    /// Returns the pool of an address if that is being deleted, and so is not in the cache.
    fn deleting_pool(&self, ip: IpAddr) -> Option<String> {
        let mut deleting = self
            .loaded
            .pools()
            .into_iter()
            .filter(|row| row.value.deleting);
        Some(
            deleting
                .find(|row| row.value.cidr.as_ref().is_ok_and(|cidr| cidr.contains(&ip)))?
                .key,
        )
    }

    fn one(&self, e: Explanation, shared: &mut Shared) -> ExplainedAddress {
        let ip = e.ip;
        let (verdict, why) = e.verdict();
        let reported = e
            .reported_by
            .iter()
            .map(|who| format!("{who} reports the address"));
        let mut out = ExplainedAddress {
            block: e.block.map(|block| block.to_string()),
            block_owner: e.block_owner,
            pool: e
                .pool
                .or_else(|| pool_of(&self.loaded.cache, ip))
                .or_else(|| self.deleting_pool(ip)),
            evidence: reported.collect(),
            ..ExplainedAddress::new(ip, verdict, why.into_owned())
        };
        let users = self.users.get(&ip).map_or(&[][..], Vec::as_slice);
        if let Some(allocation) = &e.allocation {
            self.add_allocation(&mut out, allocation, shared);
        } else if let Some(block) = e.undecodable_block {
            out.obstacles.push(block.reason());
        } else {
            self.add_availability(&mut out);
            self.add_users(&mut out, users);
        }
        out.evidence
            .extend(users.iter().filter_map(describe_external));
        out
    }

    fn add_allocation(
        &self,
        out: &mut ExplainedAddress,
        a: &ExplainedAllocation,
        shared: &mut Shared,
    ) {
        let loaded = self.loaded;
        let since = loaded
            .cache
            .slot(a.at)
            .and_then(|(_, slot)| slot.recorded());
        out.rule = Some(a.verdict.rule());
        out.handle.clone_from(&a.handle);
        out.seq = Some(a.seq);
        out.owner.clone_from(&a.owner);
        out.since = since.map(to_rfc3339);
        out.node.clone_from(&a.node);
        out.evidence.clone_from(&a.evidence);
        out.evidence
            .extend(read_times(loaded, a, &mut shared.times));
        out.others_of_handle = related(&a.others);
        out.others_of_sandbox = related(&a.sandbox);
        out.would_change = Some(a.verdict.changes());
        out.obstacles.push("the address is allocated".into());
        let Some(wait) = a.wait else { return };
        let units = &mut shared.units;
        let (state, _) = loaded.leak_state_with(units, a.at, wait, &self.limits, self.now);
        out.state = Some(state);
        out.opted_out = opted_out(loaded, out);
        if let Some(outlook) = &self.outlook
            && let Some(prospect) = outlook.of(a.at, wait)
        {
            out.release = Some(prospect.release);
            out.fate = Some(prospect.fate);
            out.advise(prospect.steps, self.target);
        }
    }

    /// Adds whether IPAM would assign an address that nobody has allocated.
    fn add_availability(&self, out: &mut ExplainedAddress) {
        if let Some(released) = cooling_since(self.loaded, out.ip) {
            add_cooldown(out, released);
            out.obstacles.extend(self.obstacle_of_cooldown(released));
        } else if out.block.is_some() {
            out.why = "the address is unallocated in its block".into();
        }
        out.obstacles.extend(obstacles(self.loaded, out.ip));
        out.is_assignable = out.obstacles.is_empty();
    }

    /// Returns why the plugin does not yet free an address that was released at a time.
    fn obstacle_of_cooldown(&self, released: Time) -> Option<String> {
        if !has_cooldown(self.loaded.capabilities()) {
            return Some(format!(
                "this version of Calico never ends a cooldown (see {COOLDOWN_RUNBOOK})"
            ));
        }
        let cooldown = self.loaded.config().cooldown();
        let end = released + cooldown;
        (!cooldown.is_zero() && end > self.now)
            .then(|| format!("the cooldown ends at {}", to_rfc3339(end)))
    }

    /// Adds who uses an address that nobody has allocated.
    fn add_users(&self, out: &mut ExplainedAddress, users: &[AddressUser<'_>]) {
        // A pod with a stale status is no user, but there is advice for its address.
        let steps = self.unallocated.get(&out.ip);
        if let Some(steps) = steps {
            out.advise(steps.clone(), self.target);
        }
        if users.is_empty() {
            return;
        }
        out.used_by = users.iter().map(ToString::to_string).collect();
        out.used_by.dedup();
        out.why = format!(
            "in use by {}, although {}",
            out.used_by.join(" and "),
            out.why
        );
        let conflict = "the address is in use but not allocated, so assigning it to a new pod \
                        would cause a conflict";
        if out.is_assignable || out.verdict == Verdict::Cooling.kind() {
            out.obstacles.push(conflict.into());
        }
        let is_diagnosed = |user| self.is_diagnosed(out.ip, user);
        if steps.is_none() && out.is_assignable && users.iter().any(is_diagnosed) {
            let step = Step::ask_doctor("find out how to prevent pods from getting this address");
            out.advise(vec![step], self.target);
        }
    }

    /// Returns whether `doctor` reports that a node or Service uses an assignable address. It does
    /// not check a pool that is only for load balancers against the addresses of load balancers.
    fn is_diagnosed(&self, ip: IpAddr, user: &AddressUser<'_>) -> bool {
        if !matches!(user, AddressUser::LoadBalancer(_)) {
            return user.is_external();
        }
        self.loaded.pools().iter().any(|row| {
            let pool = &row.value;
            pool.cidr.as_ref().is_ok_and(|cidr| cidr.contains(&ip))
                && (pool.allows(Use::Workload) || pool.allows(Use::Tunnel))
        })
    }
}

/// Describes the use of an address by a node or Service, which no allocation shows.
fn describe_external(user: &AddressUser<'_>) -> Option<String> {
    match user {
        AddressUser::Pod(_) | AddressUser::Tunnel(_) => None,
        AddressUser::Node(_) => Some(format!("it is the address of {user}")),
        AddressUser::ClusterIp(_) => Some(format!("it is the cluster IP of {user}")),
        AddressUser::LoadBalancer(_) => Some(format!("it is the load balancer address of {user}")),
    }
}

fn add_cooldown(out: &mut ExplainedAddress, released: Time) {
    let verdict = Verdict::Cooling;
    out.verdict = verdict.kind();
    out.rule = Some(verdict.rule());
    out.why = verdict.reason().into();
    out.would_change = Some(verdict.changes());
    out.evidence
        .push(format!("released at {}", to_rfc3339(released)));
}

/// Returns when a cooling address was released.
fn cooling_since(loaded: &Loaded, ip: IpAddr) -> Option<Time> {
    loaded.cache.blocks_with(ip).find_map(|(_, block)| {
        let cidr = BlockCidr::new(block.cidr).ok()?;
        let row = loaded.rows().find::<BlockKind>(&cidr)?;
        row.value.entry(cidr.ordinal(ip)?)?.released_at
    })
}

/// Reads since when the owner of an allocation is being deleted, and its node is not ready. Only a
/// live cluster is asked.
fn read_times(loaded: &Loaded, a: &ExplainedAllocation, known: &mut KnownTimes) -> Vec<String> {
    let Some(cluster) = &loaded.cluster else {
        return Vec::new();
    };
    let cache = &loaded.cache;
    let mut found = Vec::new();
    let read = |namespace: &str, name: &str| match &loaded.by_name.excerpt {
        Some(excerpt) => excerpt.times(namespace, name),
        None => cluster.wait(object_times(cluster.store.connection(), namespace, name)),
    };
    let mut times_of = |namespace: &str, name: &str| {
        let entry = known.entry((namespace.to_owned(), name.to_owned()));
        *entry.or_insert_with(|| read(namespace, name))
    };
    let pod = cache.slot(a.at).and_then(|(_, slot)| match slot.class() {
        OwnerClass::Pod(pod) => Some(cache.pod_name(pod)),
        _ => None,
    });
    if let Some((namespace, name)) = pod
        && let Some(times) = times_of(namespace, name)
        && let Some(at) = times.deleted
    {
        let at = to_rfc3339(at);
        found.push(format!(
            "pod {namespace}/{name} is terminating, and its deletion is due at {at}"
        ));
    }
    if let Some(node) = &a.node
        && let Some(times) = times_of("", node)
        && let Some(since) = times.not_ready
    {
        let since = to_rfc3339(since);
        found.push(format!("node {node} has not been ready since {since}"));
    }
    found
}
