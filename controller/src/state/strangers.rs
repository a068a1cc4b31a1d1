//! Strangers: pods and nodes that report an address without owning its allocation.
//!
//! Calico gives such an address to one pod after another, so it alternates between
//! [unallocated](super::unallocated) and [in conflict](super::conflicts). Each of these detectors
//! forgets the address at every change. This record lasts as long as the stranger, and gives them two
//! things: the start of the settling time, and a conflict that outlasts the other pods.
//!
//! It serves only reports. No adoption or release depends on it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, ObjectName};
use ipam::model::PoolKind;
use ipam::store::{Row, RowEvent};
use ipam_accounting::facts::{Lookup, NodeId, OwnerClass, PodId, UnixSeconds};
use ipam_accounting::inventory::{Reporter, Slot};
use ipam_accounting::{Evidence as _, Inventory, Time};
use ipam_client::object::Name;
use ipam_objects::Update;
use ipnet::IpNet;

use crate::state::unallocated::SETTLE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum User {
    /// The time of its creation distinguishes a pod from a successor with the same id.
    Pod(PodId, Option<UnixSeconds>),
    Node(NodeId),
}

impl User {
    fn owns(self, slot: &Slot, cache: &Inventory) -> bool {
        match (slot.class(), self) {
            (OwnerClass::Pod(owner), Self::Pod(pod, _)) => owner == pod,
            (OwnerClass::Vm(Some(vm)), Self::Pod(pod, _)) => cache.runs_vm(pod, vm),
            // The tunnel of a node that no longer exists is that of the same node under a new name.
            (OwnerClass::Tunnel, Self::Node(node)) => slot
                .node()
                .is_none_or(|owner| owner == node || cache.node(owner) != Lookup::Seen(())),
            (OwnerClass::Unowned | OwnerClass::Windows | OwnerClass::Vm(None), _) => true,
            (OwnerClass::Pod(_) | OwnerClass::Vm(_), Self::Node(_))
            | (OwnerClass::Tunnel, Self::Pod(..))
            | (OwnerClass::Other, _) => false,
        }
    }

    fn pod_name(self, cache: &Inventory) -> Option<Name> {
        let Self::Pod(pod, _) = self else {
            return None;
        };
        let (namespace, name) = cache.pod_name(pod);
        Some((namespace.into(), name.into()))
    }

    fn is_node_or_among(self, pods: &[Name], cache: &Inventory) -> bool {
        self.pod_name(cache).is_none_or(|name| pods.contains(&name))
    }

    fn reporter(self, cache: &Inventory) -> Reporter {
        match self {
            Self::Pod(pod, _) => Reporter::Pod(cache.pod_text(pod).into()),
            Self::Node(node) => Reporter::Node(cache.node_text(node).into()),
        }
    }
}

/// Returns whether some block allocates an address.
pub(crate) fn is_allocated(cache: &Inventory, ip: IpAddr) -> bool {
    cache.allocations_at(ip).next().is_some()
}

/// Returns the strangers that the cache shows at an address. An unallocated address has none outside
/// the `enabled` pools, because nobody else can get it.
fn strangers_at(cache: &Inventory, enabled: &[IpNet], ip: IpAddr) -> Vec<User> {
    if !is_allocated(cache, ip) && !enabled.iter().any(|pool| pool.contains(&ip)) {
        return Vec::new();
    }
    let pods = cache.reporters(ip).filter_map(|pod| match cache.pod(pod) {
        Lookup::Seen(facts) if facts.finished_from.is_none() => Some(User::Pod(pod, facts.created)),
        Lookup::Seen(_) | Lookup::Absent | Lookup::Unsure => None,
    });
    let nodes = cache.node_reporters(ip).iter().copied().map(User::Node);
    pods.chain(nodes)
        .filter(|user| {
            !cache
                .allocations_at(ip)
                .any(|(_, _, slot)| user.owns(slot, cache))
        })
        .collect()
}

/// What the last read has shown about a stranger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    Unread,
    Confirmed,
    /// It only seems to use the address, as the status of a pod does after a reboot.
    Refuted,
}

#[derive(Debug)]
struct Stranger {
    user: User,
    /// When the first review saw it, by the steady clock.
    since: Time,
    /// Whether a review has seen it for the settling time.
    is_settled: bool,
    proof: Proof,
    /// The kind of its conflict; `None` until somebody else has had the address.
    conflict: Option<FindingKind>,
}

impl Stranger {
    /// Records a conflict. Its kind changes at most once, because an alert has a timer for each kind.
    fn meet(&mut self, kind: FindingKind) {
        if matches!(self.conflict, None | Some(FindingKind::UsedByOther)) {
            self.conflict = Some(kind);
        }
    }
}

/// Compares the known strangers of an address with the cache.
fn refresh(known: &mut Vec<Stranger>, cache: &Inventory, enabled: &[IpNet], ip: IpAddr) {
    let current = strangers_at(cache, enabled, ip);
    known.retain(|stranger| current.contains(&stranger.user));
    if is_allocated(cache, ip) {
        for stranger in known {
            stranger.meet(FindingKind::UsedByOther);
        }
    }
}

/// Returns the kind of a finding that is a conflict about the ownership of an address.
fn conflict_kind(finding: &AnyFinding) -> Option<FindingKind> {
    use FindingKind::{TunnelDuplicate, UsedByOther, UsedTwice};
    let kind = finding.kind.basic()?;
    matches!(kind, UsedByOther | UsedTwice | TunnelDuplicate).then_some(kind)
}

/// The strangers at the addresses that either detector has reviewed.
#[derive(Debug, Default)]
pub(crate) struct Strangers {
    /// The strangers of each address, the oldest first.
    by_address: BTreeMap<IpAddr, Vec<Stranger>>,
    /// The ranges of the enabled pools.
    enabled: Vec<IpNet>,
}

impl Strangers {
    /// Follows a change of the pools.
    pub(super) fn set_pools<'a>(&mut self, pools: impl Iterator<Item = &'a Row<PoolKind>>) {
        self.enabled = pools
            .filter(|row| !row.value.disabled && !row.value.deleting)
            .filter_map(|row| row.value.cidr.clone().ok())
            .collect();
    }

    /// Follows a change of a block, because an allocation may begin and end between two reviews.
    pub(super) fn apply(&mut self, update: &Update, cache: &Inventory) {
        if let Update::Block(RowEvent::Put(row)) = update {
            let block = row.key.net();
            for (ip, known) in self
                .by_address
                .range_mut(block.network()..=block.broadcast())
            {
                refresh(known, cache, &self.enabled, *ip);
            }
        }
    }

    /// Drops the strangers that `cache` no longer shows.
    pub(super) fn review(&mut self, cache: &Inventory) {
        self.by_address.retain(|ip, known| {
            refresh(known, cache, &self.enabled, *ip);
            !known.is_empty()
        });
    }

    /// Follows the strangers at an address. Returns when the oldest that no read has refuted was
    /// first seen, or else `now`.
    pub(super) fn follow(&mut self, ip: IpAddr, cache: &Inventory, now: Time) -> Time {
        let mut oldest = now;
        for user in strangers_at(cache, &self.enabled, ip) {
            let known = self
                .by_address
                .entry(ip)
                .or_insert_with(|| Vec::with_capacity(1));
            match known.iter_mut().find(|stranger| stranger.user == user) {
                Some(stranger) => {
                    stranger.is_settled = now - stranger.since >= SETTLE;
                    if stranger.proof != Proof::Refuted {
                        oldest = oldest.min(stranger.since);
                    }
                }
                None => known.push(Stranger {
                    user,
                    since: now,
                    is_settled: false,
                    proof: Proof::Unread,
                    conflict: is_allocated(cache, ip).then_some(FindingKind::UsedByOther),
                }),
            }
        }
        oldest
    }

    /// Returns whether one of these pods, or a node, has been a stranger for the settling time.
    pub(crate) fn has_settled(&self, ip: IpAddr, pods: &[Name], cache: &Inventory) -> bool {
        self.by_address
            .get(&ip)
            .into_iter()
            .flatten()
            .any(|stranger| stranger.is_settled && stranger.user.is_node_or_among(pods, cache))
    }

    /// Stops following an address whose users need no allocation.
    pub(crate) fn dismiss(&mut self, ip: IpAddr) {
        self.by_address.remove(&ip);
    }

    /// Records that a read has found nothing wrong with the settled pods of an address. The cache
    /// knows all about a node, so a read can only have missed it because the allocation changed.
    pub(crate) fn refute(&mut self, ip: IpAddr) {
        for stranger in self.by_address.get_mut(&ip).into_iter().flatten() {
            if stranger.is_settled && matches!(stranger.user, User::Pod(..)) {
                stranger.proof = Proof::Refuted;
            }
        }
    }

    /// Records that a read has confirmed the use of an address by these pods, and by its nodes.
    pub(crate) fn confirm(&mut self, ip: IpAddr, pods: &[Name], cache: &Inventory) {
        let Some(known) = self.by_address.get_mut(&ip) else {
            return;
        };
        refresh(known, cache, &self.enabled, ip);
        for stranger in known {
            stranger.proof = if stranger.user.is_node_or_among(pods, cache) {
                Proof::Confirmed
            } else {
                Proof::Refuted
            };
        }
    }

    /// Records what confirmed findings show about strangers.
    pub(crate) fn confirm_findings(
        &mut self,
        findings: &[AnyFinding],
        cache: &Inventory,
        now: Time,
    ) {
        for finding in findings {
            let conflict = conflict_kind(finding);
            if conflict.is_none() && finding.kind.basic() != Some(FindingKind::UsedUnallocated) {
                continue;
            }
            let Ok(ip) = finding.object.name.parse() else {
                continue;
            };
            self.follow(ip, cache, now);
            self.confirm(ip, &finding.pods, cache);
            if let Some(kind) = conflict {
                for stranger in self.by_address.get_mut(&ip).into_iter().flatten() {
                    stranger.meet(kind);
                }
            }
        }
    }

    /// Returns whether an address has a stranger about which no read has decided.
    pub(super) fn has_unread(&self, ip: IpAddr) -> bool {
        self.by_address
            .get(&ip)
            .is_some_and(|known| known.iter().any(|stranger| stranger.proof == Proof::Unread))
    }

    /// Makes `findings` contain the conflict of every confirmed stranger, with its recorded kind.
    pub(crate) fn keep_conflicts(&self, findings: &mut Vec<AnyFinding>, cache: &Inventory) {
        let mut missing: BTreeMap<ObjectName, AnyFinding> = self
            .by_address
            .iter()
            .filter_map(|(ip, known)| lasting_conflict(*ip, known, cache, &self.enabled))
            .map(|finding| (finding.object.clone(), finding))
            .collect();
        findings.retain(|finding| {
            let lasting = missing.get(&finding.object);
            conflict_kind(finding).is_none() || lasting.is_none_or(|it| it.kind == finding.kind)
        });
        for finding in findings.iter().filter(|f| conflict_kind(f).is_some()) {
            missing.remove(&finding.object);
        }
        findings.extend(missing.into_values());
    }
}

/// Returns the conflict of the confirmed strangers at an address. It names only them, because the
/// other pods may be gone, and a suggested step restarts the pods that a finding names.
fn lasting_conflict(
    ip: IpAddr,
    known: &[Stranger],
    cache: &Inventory,
    enabled: &[IpNet],
) -> Option<AnyFinding> {
    let confirmed: Vec<&Stranger> = known
        .iter()
        .filter(|stranger| stranger.proof == Proof::Confirmed && stranger.conflict.is_some())
        .filter(|stranger| strangers_at(cache, enabled, ip).contains(&stranger.user))
        .collect();
    let kind = AnyFindingKind::Basic(confirmed.first()?.conflict?);
    let users = confirmed.iter().map(|stranger| stranger.user);
    let reporters: Vec<Reporter> = users.clone().map(|user| user.reporter(cache)).collect();
    let names = Reporter::join(&reporters, " and ");
    let message = format!("used by {names} without owning it");
    let mut finding = AnyFinding::new(kind, ObjectName::of_address(ip), message);
    finding.pods = users.filter_map(|user| user.pod_name(cache)).collect();
    Some(finding)
}
