//! Decides which allocations may be released.

use std::cell::RefCell;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::ids::CidrError;
use ipam::{BlockCidr, EntryFingerprint, Release};
use ipam_accounting::explain::{Explanation, UndecodableBlock};
use ipam_accounting::inventory::{AllocRef, CachedBlock, Slot};
use ipam_accounting::judge::{Leak, Unknown};
use ipam_accounting::schedule::{GracePeriods, HeldBy, Member};
use ipam_accounting::{Time, Verdict};
use ipam_inspect::by_unit::ByUnit;
use ipam_inspect::recheck::{LiveEvidence, Objection, REPORTED_AFTER, Terms, YoungUnits};
use ipam_inspect::release_rules::{self, Judged, Obstacle};
use ipam_objects::text::to_rfc3339;

use super::evidence::Circumstances;
use super::{ReleaseResult, ReleaseStatus};
use crate::snapshot::Loaded;

/// Why an allocation is kept.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the address was allocated again in the meantime")]
    AllocatedAgain,
    #[error(
        "the report has neither a handle nor a sequence number for the address, so the allocation \
         may be another one: write a new report, or run `ipamctl release {ip}`"
    )]
    Unidentified { ip: IpAddr },
    #[error(
        "the report has the sequence number {exact} rounded to {rounded}, as jq before 1.7 writes \
         it, so the allocation may be another one: write a new report, or run `ipamctl release {ip}`"
    )]
    RoundedSequenceNumber {
        ip: IpAddr,
        exact: i64,
        rounded: i64,
    },
    #[error("{0}")]
    InvalidBlock(CidrError),
    #[error("Service {0} uses the address")]
    UsedByService(String),
    #[error("{}", .0.reason())]
    Obstacle(Obstacle),
    #[error("{}: {}", .0.kind(), .0.reason())]
    NotLeaked(Verdict),
    #[error("the IPAM configuration is invalid")]
    InvalidConfig,
    #[error("{}", .0.reason())]
    Held(HeldBy),
    #[error(
        "allocated less than {} min ago, and its pod may not have reported it yet{}",
        REPORTED_AFTER / 60,
        .0.map(|until| format!("; try again from {} on", to_rfc3339(until))).unwrap_or_default()
    )]
    Young(Option<Time>),
    #[error("its node was missing a moment ago, and is no longer certain to have departed")]
    NodePresent,
    #[error("its node is one of {0} that are missing, which may be a mistake")]
    MassDeparture(usize),
}

impl Refusal {
    /// Returns whether a healthy cluster has such refusals: the address must be kept, and nobody
    /// needs to act.
    fn is_routine(&self) -> bool {
        !matches!(
            self,
            Self::InvalidBlock(_)
                | Self::InvalidConfig
                | Self::MassDeparture(_)
                | Self::NotLeaked(Verdict::Unknown(_))
                | Self::Held(HeldBy::Unknown)
        )
    }
}

/// An allocation with its place in the inventory.
#[derive(Clone, Copy)]
struct Allocation<'a> {
    at: AllocRef,
    block: &'a CachedBlock,
    slot: &'a Slot,
}

/// An address that the user wants to release, with what is known about its allocation.
#[derive(Clone, Debug)]
pub(super) struct Expected {
    /// The address.
    pub ip: IpAddr,
    /// The allocations that may be released, of which overlapping blocks have several; `None` accepts
    /// any.
    pub allocations: Option<Vec<Identity>>,
    /// Fingerprint of the attributes; `None` accepts any.
    pub entry: Option<EntryFingerprint>,
}

impl Expected {
    /// Accepts any allocation of an address.
    pub(super) fn any(ip: IpAddr) -> Self {
        Self {
            ip,
            allocations: None,
            entry: None,
        }
    }

    /// Requires that an allocation is an expected one.
    fn require(&self, handle: &Option<String>, slot: &Slot) -> Result<(), Refusal> {
        let Some(allocations) = &self.allocations else {
            return Ok(());
        };
        let seqs = allocations.iter().filter(|a| a.handle == *handle);
        let seqs: Vec<Option<i64>> = seqs.map(|a| a.seq).collect();
        if self.entry.is_some_and(|entry| entry != slot.entry) {
            return Err(Refusal::AllocatedAgain);
        }
        if seqs.contains(&Some(slot.seq)) || (seqs.contains(&None) && handle.is_some()) {
            return Ok(());
        }
        if seqs.contains(&None) {
            return Err(Refusal::Unidentified { ip: self.ip });
        }
        match seqs
            .into_iter()
            .flatten()
            .find(|seq| is_rounded(*seq, slot.seq))
        {
            Some(rounded) => Err(Refusal::RoundedSequenceNumber {
                ip: self.ip,
                exact: slot.seq,
                rounded,
            }),
            None => Err(Refusal::AllocatedAgain),
        }
    }
}

/// What tells an allocation from later ones of the same address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    /// Handle, sanitised.
    pub handle: Option<String>,
    /// Sequence number; `None` in the report of an old calicoctl.
    pub seq: Option<i64>,
}

/// Returns whether a program that keeps numbers as doubles would write `exact` as `given`.
fn is_rounded(given: i64, exact: i64) -> bool {
    let double = exact as f64;
    given == double as i64 || given.to_string() == double.to_string()
}

/// An allocation that may be released.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// The address.
    pub ip: IpAddr,
    /// Owner that the allocation names.
    pub owner: Option<String>,
    /// Node that the allocation names.
    pub node: Option<String>,
    /// Reason why the address is leaked.
    pub why: String,
    /// Facts that were examined.
    pub evidence: String,
    block: BlockCidr,
    handle: Option<String>,
    seq: i64,
    entry: EntryFingerprint,
}

impl Candidate {
    /// Returns the release of exactly this allocation.
    pub(super) fn release(&self) -> Release {
        Release::exact(self.ip, self.handle.as_deref(), self.seq, Some(self.block))
            .judged(self.entry)
    }

    /// Returns the condition that the allocation is still this one.
    pub(super) fn expected(&self) -> Expected {
        Expected {
            ip: self.ip,
            allocations: Some(vec![Identity {
                handle: self.handle.clone(),
                seq: Some(self.seq),
            }]),
            entry: Some(self.entry),
        }
    }
}

/// Decision about an allocation.
#[derive(Clone, Debug)]
pub(super) enum Decision {
    /// The allocation is leaked, and nothing prevents its release.
    Release(Candidate),
    /// The allocation is kept, for the reason in the result.
    Keep(ReleaseResult),
}

/// Decides about every allocation of the addresses.
pub(super) fn decide(
    loaded: &Loaded,
    fresh: &LiveEvidence<'_>,
    wanted: &[Expected],
    circumstances: &Circumstances,
) -> Vec<Decision> {
    let judge = Judge {
        loaded,
        fresh,
        circumstances,
        cooldown: loaded.config_in_force().cooldown(),
        young: RefCell::default(),
    };
    let mut units = ByUnit::default();
    let mut known = Judged::default();
    let mut decisions = Vec::new();
    for expected in wanted {
        let ip = expected.ip;
        let allocations: Vec<_> = loaded.cache.allocations_at(ip).collect();
        if allocations.is_empty() {
            let result = match UndecodableBlock::of(&loaded.cache, ip) {
                Some(block) => ReleaseResult::new(ip, ReleaseStatus::Refused, block.reason()),
                None => ReleaseResult::new(
                    ip,
                    ReleaseStatus::NotAssigned,
                    format!("IP address {ip} is not assigned"),
                ),
            };
            decisions.push(Decision::Keep(result));
        }
        decisions.extend(allocations.into_iter().map(|(at, block, slot)| {
            let allocation = Allocation { at, block, slot };
            let judge_unit = |members: &[AllocRef]| judge.unit(members, &mut known);
            let unit = units.get_or_find(&loaded.cache, at, judge_unit);
            let judged = Candidate::new(loaded, allocation)
                .and_then(|candidate| judge.candidate(candidate, expected, allocation, unit));
            match judged {
                Ok(candidate) => Decision::Release(candidate),
                Err(refusal) => Decision::Keep(ReleaseResult {
                    owner: loaded.cache.owner_text(slot),
                    is_routine: refusal.is_routine(),
                    ..ReleaseResult::new(ip, ReleaseStatus::Refused, refusal.to_string())
                }),
            }
        }));
    }
    decisions
}

impl Candidate {
    fn new(loaded: &Loaded, allocation: Allocation<'_>) -> Result<Self, Refusal> {
        let Allocation { at, block, slot } = allocation;
        let cache = &loaded.cache;
        let ip = block.ip(slot);
        let explained = Explanation::without_others(cache, ip).allocation;
        let evidence = explained
            .filter(|a| a.at == at)
            .map(|a| a.evidence.join("; "));
        Ok(Self {
            ip,
            owner: cache.owner_text(slot),
            node: slot.node().map(|node| cache.node_text(node).into()),
            why: String::new(),
            evidence: evidence.unwrap_or_default(),
            block: BlockCidr::new(block.cidr).map_err(Refusal::InvalidBlock)?,
            handle: slot.handle().map(|handle| cache.handle_text(handle).into()),
            seq: slot.seq,
            entry: slot.entry,
        })
    }
}

/// What speaks against the release of the allocations that are released together.
#[derive(Clone)]
struct UnitVerdict {
    decision: release_rules::Decision,
    /// The first objection to one of them.
    objection: Option<Objection>,
}

/// Judges allocations.
struct Judge<'a> {
    loaded: &'a Loaded,
    fresh: &'a LiveEvidence<'a>,
    circumstances: &'a Circumstances,
    cooldown: TimeDelta,
    young: RefCell<YoungUnits>,
}

impl Judge<'_> {
    /// Returns the candidate with the reason for its release, or the reason why it must be kept.
    fn candidate(
        &self,
        mut candidate: Candidate,
        expected: &Expected,
        allocation: Allocation<'_>,
        unit: UnitVerdict,
    ) -> Result<Candidate, Refusal> {
        let Allocation { at, block, slot } = allocation;
        expected.require(&candidate.handle, slot)?;
        let services = self.circumstances.services.as_ref();
        if let Some(service) = services.and_then(|services| services.get(&candidate.ip)) {
            return Err(Refusal::UsedByService(service.clone()));
        }
        let verdict = self
            .loaded
            .cache
            .member(block, slot, Time::UNIX_EPOCH)
            .verdict;
        match unit.decision {
            release_rules::Decision::Open { .. } => {}
            release_rules::Decision::Kept(obstacle) => return Err(Refusal::Obstacle(obstacle)),
            release_rules::Decision::NotLeaked => return Err(Refusal::NotLeaked(verdict)),
        }
        if self.loaded.has_invalid_config() {
            return Err(Refusal::InvalidConfig);
        }
        let departed = &self.circumstances.departed_together;
        if slot.node().is_some_and(|node| departed.contains(&node)) {
            return Err(Refusal::MassDeparture(departed.len()));
        }
        if let Some(of_unit) = unit.objection {
            return Err(match self.objection(at) {
                Some(own) => self.refusal_for(own, false, allocation),
                None => self.refusal_for(of_unit, true, allocation),
            });
        }
        candidate.why = match verdict {
            Verdict::Unknown(_) => "no pod, node or Service reports the address".into(),
            verdict => verdict.reason().into(),
        };
        Ok(candidate)
    }

    fn unit(&self, members: &[AllocRef], known: &mut Judged) -> UnitVerdict {
        let unowned = self.accepts_unowned();
        UnitVerdict {
            decision: decide_by_release_rules(self.loaded, members, unowned, known),
            objection: members.iter().find_map(|member| self.objection(*member)),
        }
    }

    fn objection(&self, at: AllocRef) -> Option<Objection> {
        let cache = &self.loaded.cache;
        let (block, slot) = cache.slot(at)?;
        let terms = Terms {
            scheduled: false,
            unowned: self.accepts_unowned(),
            cooldown: self.cooldown,
        };
        let wait = cache.member(block, slot, Time::UNIX_EPOCH).wait;
        self.fresh.objection(at, wait, terms)
    }

    fn accepts_unowned(&self) -> bool {
        self.circumstances.services.is_some()
    }

    /// Describes an objection to the release of an allocation, or to that of another address of its
    /// sandbox.
    fn refusal_for(
        &self,
        objection: Objection,
        is_about_sibling: bool,
        allocation: Allocation<'_>,
    ) -> Refusal {
        let Allocation { at, block, slot } = allocation;
        match objection {
            Objection::NotLeaked(Verdict::Unknown(_)) if is_about_sibling => {
                Refusal::Held(HeldBy::Unknown)
            }
            Objection::NotLeaked(_) if is_about_sibling => Refusal::Held(HeldBy::InUse),
            Objection::NotLeaked(verdict) => Refusal::NotLeaked(verdict),
            Objection::Young => {
                Refusal::Young(self.young.borrow_mut().until(&self.loaded.cache, at))
            }
            Objection::OptedOut => Refusal::Held(HeldBy::OptedOut),
            Objection::NodePresent => match self.fresh.unready_node_at(block.ip(slot)) {
                Some(node) => Refusal::Obstacle(Obstacle::NodeNotReady(node)),
                None => Refusal::NodePresent,
            },
            Objection::FreesUsed => Refusal::Obstacle(Obstacle::FreesUsed(block.cidr)),
        }
    }
}

/// Returns the operator's decision about a release unit. Grace periods do not apply, because a user
/// has decided. With `unowned`, an allocation without a known owner counts as leaked if no pod or
/// node reports its address.
fn decide_by_release_rules(
    loaded: &Loaded,
    unit: &[AllocRef],
    unowned: bool,
    known: &mut Judged,
) -> release_rules::Decision {
    let cache = &loaded.cache;
    let member = |block: &CachedBlock, slot: &Slot| {
        let member = cache.member(block, slot, Time::UNIX_EPOCH);
        match member.verdict {
            Verdict::Unknown(Unknown::NoOwner) if unowned => Member {
                verdict: Verdict::Leaked(Leak::PodGone),
                ..member
            },
            _ => member,
        }
    };
    loaded
        .release_rules()
        .decide(unit, member, &GracePeriods::default(), known)
}
